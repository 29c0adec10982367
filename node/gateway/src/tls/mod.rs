//! TLS for connections, with certificates that are reloaded when their files change.
//!
//! A reload does not affect open connections; new connections use the new certificate.

mod certificate;
mod options;

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use rustls::client::WebPkiServerVerifier;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use self::certificate::Certificate;
pub use self::options::{PlainText, TlsOptions};

/// Interval at which the certificate files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// The kind of listener, which determines client authentication and ALPN.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListenerKind {
    /// A listener for clients, which may present a certificate.
    Clients,
    /// A listener for the console and other HTTP endpoints. No client certificate is requested.
    Http,
    /// A listener for other nodes, which must present a certificate if `tls.authority_file` is set.
    Nodes,
}

/// A node's certificate and its trusted certificate authorities.
#[derive(Debug)]
pub struct Tls {
    options: TlsOptions,
    contents: Mutex<Vec<Vec<u8>>>,
    current: RwLock<Arc<TlsConfigs>>,
    expires: Gauge<i64, AtomicI64>,
}

/// The TLS configurations built from the current files.
#[derive(Debug)]
struct TlsConfigs {
    clients: Arc<ServerConfig>,
    http: Arc<ServerConfig>,
    nodes: Arc<ServerConfig>,
    dial: Arc<ClientConfig>,
    own: Certificate,
}

impl Tls {
    /// Loads the certificate files. Returns `None` if no certificate is configured.
    ///
    /// # Errors
    /// A file is unreadable or invalid. The error names the setting that refers to the file.
    pub fn load(options: &TlsOptions) -> Result<Option<Arc<Self>>, String> {
        let Some(files) = read_files(options)? else { return Ok(None) };
        let loaded = TlsConfigs::new(options, &files)?;
        let expires = Gauge::default();
        expires.set(loaded.own.expires_s);
        Ok(Some(Arc::new(Self {
            options: options.clone(),
            contents: Mutex::new(files),
            current: RwLock::new(Arc::new(loaded)),
            expires,
        })))
    }

    /// Registers the metric for the certificate's expiry time.
    pub fn register(&self, registry: &mut Registry) {
        let help = "Expiry time of this node's TLS certificate, in seconds since the Unix epoch";
        registry.register("tls_certificate_expires_seconds", help, self.expires.clone());
    }

    /// Returns the expiry time of the current certificate, in seconds since the Unix epoch.
    #[must_use]
    pub fn expires_s(&self) -> i64 {
        self.expires.get()
    }

    /// Periodically reloads the certificate files if they have changed. Never returns.
    pub async fn watch_files(&self) {
        let mut last_error = String::new();
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            match self.reload() {
                Ok(true) => {
                    last_error.clear();
                    let until = self.configs().own.expires_s;
                    tracing::info!(expires_s = until, "reloaded TLS certificate");
                }
                Ok(false) => {}
                Err(why) if why == last_error => {}
                Err(why) => {
                    tracing::error!(%why, "TLS certificate reload failed; keeping the old one");
                    last_error = why;
                }
            }
        }
    }

    /// Reloads the files, and returns whether they had changed.
    fn reload(&self) -> Result<bool, String> {
        let files = read_files(&self.options)?.ok_or("no certificate is configured")?;
        let mut contents = self.contents.lock().unwrap_or_else(PoisonError::into_inner);
        if *contents == files {
            return Ok(false);
        }
        let loaded = TlsConfigs::new(&self.options, &files)?;
        self.expires.set(loaded.own.expires_s);
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(loaded);
        *contents = files;
        Ok(true)
    }

    fn configs(&self) -> Arc<TlsConfigs> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns an acceptor for incoming connections, with the current certificate.
    #[must_use]
    pub fn acceptor(&self, kind: ListenerKind) -> TlsAcceptor {
        let current = self.configs();
        TlsAcceptor::from(Arc::clone(match kind {
            ListenerKind::Clients => &current.clients,
            ListenerKind::Http => &current.http,
            ListenerKind::Nodes => &current.nodes,
        }))
    }

    /// Returns a connector for connections to other nodes, with the current certificate.
    #[must_use]
    pub fn connector(&self) -> TlsConnector {
        TlsConnector::from(Arc::clone(&self.configs().dial))
    }

    /// Returns the policy for plain-text connections.
    #[must_use]
    pub fn plain_text(&self) -> PlainText {
        self.options.plain_text
    }

    /// Returns the subject name of a client certificate.
    pub(crate) fn subject(der: &CertificateDer<'_>) -> Option<String> {
        Certificate::parse(der).ok()?.subject
    }

    /// Time until a certificate expires.
    pub(crate) fn valid_for(der: &CertificateDer<'_>) -> Option<Duration> {
        let until_s = u64::try_from(Certificate::parse(der).ok()?.expires_s).unwrap_or_default();
        let now_since_epoch = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        // A certificate is still valid during the second of its expiry time (RFC 5280, 4.1.2.5).
        Some(Duration::from_secs(until_s + 1).saturating_sub(now_since_epoch))
    }

    /// Checks that a certificate belongs to a node of this cluster.
    ///
    /// # Errors
    /// The certificate has none of the names that identify this cluster's nodes. The error lists
    /// its names and the expected ones.
    pub(crate) fn check_node(&self, der: &CertificateDer<'_>) -> Result<(), String> {
        let other = Certificate::parse(der)?;
        let loaded = self.configs();
        let configured = &self.options.node_names;
        let node_names = if configured.is_empty() { &loaded.own.names } else { configured };
        if other.matches_any(node_names) {
            return Ok(());
        }
        Err(format!(
            "peer certificate is for {}, but node certificates must be for {}: if the peer is a \
             node, add its name to tls.node_names",
            other.names.join(", "),
            node_names.join(", ")
        ))
    }
}

/// Reads the certificate, key and authority files, in that order.
fn read_files(options: &TlsOptions) -> Result<Option<Vec<Vec<u8>>>, String> {
    let (Some(certificate), Some(key)) = (&options.certificate_file, &options.key_file) else {
        return Ok(None);
    };
    let read = |name: &str, path: &PathBuf| {
        let file = std::fs::read(path).map(kontiki_text::to_utf8);
        file.map_err(|error| setting_error(name, path, &error.to_string()))
    };
    let mut files = vec![read("certificate_file", certificate)?, read("key_file", key)?];
    if let Some(authority) = &options.authority_file {
        files.push(read("authority_file", authority)?);
    }
    Ok(Some(files))
}

fn setting_error(name: &str, path: &Path, why: &str) -> String {
    format!("tls.{name} = {}: {why}", path.display())
}

impl TlsConfigs {
    fn new(options: &TlsOptions, files: &[Vec<u8>]) -> Result<Self, String> {
        let no_path = PathBuf::new();
        let path = |path: &Option<PathBuf>| path.clone().unwrap_or_else(|| no_path.clone());
        let at = path(&options.certificate_file);
        let chain = parse_certificates(&files[0])
            .map_err(|why| setting_error("certificate_file", &at, &why))?;
        let own = Certificate::parse(&chain[0])
            .map_err(|why| setting_error("certificate_file", &at, &why))?;
        let at = path(&options.key_file);
        let key = PrivateKeyDer::from_pem_slice(&files[1])
            .map_err(|error| setting_error("key_file", &at, &error.to_string()))?;
        let trusted = match files.get(2) {
            Some(file) => {
                let at = path(&options.authority_file);
                Some(
                    parse_authorities(file)
                        .map_err(|why| setting_error("authority_file", &at, &why))?,
                )
            }
            None => None,
        };
        let key_mismatch = |error: rustls::Error| {
            setting_error("key_file", &at, &format!("key does not match the certificate: {error}"))
        };
        let server = |kind: ListenerKind, protocol: &[u8]| {
            let builder = server_builder();
            let builder = match (&trusted, kind) {
                (None, _) | (Some(_), ListenerKind::Http) => builder.with_no_client_auth(),
                (Some(roots), ListenerKind::Clients | ListenerKind::Nodes) => {
                    let verifier =
                        WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider());
                    let verifier = match kind {
                        ListenerKind::Nodes => verifier,
                        ListenerKind::Clients | ListenerKind::Http => {
                            verifier.allow_unauthenticated()
                        }
                    };
                    let verifier = verifier.build().map_err(|error| error.to_string())?;
                    builder.with_client_cert_verifier(verifier)
                }
            };
            let built =
                builder.with_single_cert(chain.clone(), key.clone_key()).map_err(key_mismatch);
            built.map(|mut config| {
                config.alpn_protocols = vec![protocol.to_vec()];
                Arc::new(config)
            })
        };
        Ok(Self {
            clients: server(ListenerKind::Clients, b"h2")?,
            http: server(ListenerKind::Http, b"http/1.1")?,
            nodes: server(ListenerKind::Nodes, b"h2")?,
            dial: client_config(trusted.clone(), chain.clone(), key.clone_key())?,
            own,
        })
    }
}

fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn server_builder() -> rustls::ConfigBuilder<ServerConfig, rustls::WantsVerifier> {
    let builder = ServerConfig::builder_with_provider(provider());
    builder.with_safe_default_protocol_versions().expect("ring supports the default TLS versions")
}

fn client_config(
    trusted: Option<Arc<RootCertStore>>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<Arc<ClientConfig>, String> {
    let roots = trusted.unwrap_or_else(|| Arc::new(system_roots()));
    let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider()).build();
    let verifier = verifier
        .map_err(|error| format!("failed to load trusted certificate authorities: {error}"))?;
    let builder = ClientConfig::builder_with_provider(provider());
    let builder = builder
        .with_safe_default_protocol_versions()
        .expect("ring supports the default TLS versions");
    let builder = builder.with_webpki_verifier(verifier);
    let config = builder.with_client_auth_cert(chain, key);
    let mut config = config.map_err(|error| format!("invalid node certificate: {error}"))?;
    // Node-to-node traffic uses HTTP/2; the HTTP endpoints use HTTP/1.1.
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

fn system_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
}

fn parse_certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let all = CertificateDer::pem_slice_iter(file).collect::<Result<Vec<_>, _>>();
    let all = all.map_err(|error| error.to_string())?;
    if all.is_empty() { Err("no PEM certificate found".to_owned()) } else { Ok(all) }
}

fn parse_authorities(file: &[u8]) -> Result<Arc<RootCertStore>, String> {
    let mut roots = RootCertStore::empty();
    for certificate in parse_certificates(file)? {
        roots.add(certificate).map_err(|error| error.to_string())?;
    }
    Ok(Arc::new(roots))
}

#[cfg(test)]
#[path = "tls_test.rs"]
mod tests;
