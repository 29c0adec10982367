//! Builds the rustls configurations of listeners and of connections to other nodes.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::crypto::CryptoProvider;
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, ServerConfig};

use super::files::{Bundle, setting_error};
use super::options::TlsOptions;

/// The kind of listener, which determines client authentication and ALPN.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListenerKind {
    /// A listener for clients, which may present a certificate.
    Clients,
    /// Like `Clients`, but it serves HTTP/1.1 as well as HTTP/2.
    GrpcAndHttp,
    /// A listener for the console and other HTTP endpoints. No client certificate is requested.
    Http,
    /// A listener for other nodes, which must present a certificate if `tls.authority_file` is set.
    Nodes,
}

/// The TLS configurations for one version of the files.
#[derive(Debug)]
pub(super) struct TlsConfigs {
    pub(super) clients: Arc<ServerConfig>,
    pub(super) grpc_and_http: Arc<ServerConfig>,
    pub(super) http: Arc<ServerConfig>,
    pub(super) nodes: Arc<ServerConfig>,
    pub(super) dial: Arc<ClientConfig>,
    pub(super) bundle: Bundle,
}

impl TlsConfigs {
    pub(super) fn new(options: &TlsOptions, bundle: Bundle) -> Result<Self, String> {
        Ok(Self {
            clients: server_config(options, &bundle, ListenerKind::Clients, &["h2"])?,
            grpc_and_http: server_config(
                options,
                &bundle,
                ListenerKind::GrpcAndHttp,
                &["h2", "http/1.1"],
            )?,
            http: server_config(options, &bundle, ListenerKind::Http, &["http/1.1"])?,
            nodes: server_config(options, &bundle, ListenerKind::Nodes, &["h2"])?,
            dial: client_config(&bundle)?,
            bundle,
        })
    }
}

#[expect(deprecated, reason = "ring merely lacks post-quantum algorithms")]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn server_config(
    options: &TlsOptions,
    bundle: &Bundle,
    kind: ListenerKind,
    protocols: &[&str],
) -> Result<Arc<ServerConfig>, String> {
    let builder = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default TLS versions");
    let builder = if bundle.files.authority.is_none() || kind == ListenerKind::Http {
        builder.with_no_client_auth()
    } else {
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&bundle.roots), provider());
        let verifier =
            if kind == ListenerKind::Nodes { verifier } else { verifier.allow_unauthenticated() };
        builder.with_client_cert_verifier(verifier.build().map_err(|error| error.to_string())?)
    };
    let config = builder.with_single_cert(bundle.chain.clone(), bundle.key.clone_key());
    let mut config = config.map_err(|error| {
        let why = format!("key does not match the certificate: {error}");
        setting_error("key_file", options.key_file.as_deref(), &why)
    })?;
    config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    Ok(Arc::new(config))
}

fn client_config(bundle: &Bundle) -> Result<Arc<ClientConfig>, String> {
    let roots = Arc::clone(&bundle.roots);
    let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider()).build();
    let verifier = verifier
        .map_err(|error| format!("failed to load trusted certificate authorities: {error}"))?;
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default TLS versions");
    let builder = builder.with_webpki_verifier(verifier);
    let config = builder.with_client_auth_cert(bundle.chain.clone(), bundle.key.clone_key());
    let mut config = config.map_err(|error| format!("invalid node certificate: {error}"))?;
    // Node-to-node traffic uses HTTP/2; the HTTP endpoints use HTTP/1.1.
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}
