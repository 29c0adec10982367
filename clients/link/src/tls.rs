//! TLS for connections to Kafka and to HTTP servers. Certificates are always verified.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ConfigBuilder, RootCertStore};
use toml::Spanned;

use crate::Error;
use crate::config::Loader;

#[expect(deprecated, reason = "ring merely lacks post-quantum algorithms")]
fn trusting(roots: RootCertStore) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports the default TLS versions")
        .with_root_certificates(roots)
}

/// Returns the configuration of an HTTP client that makes no TLS connections.
pub(crate) fn unused() -> ClientConfig {
    trusting(RootCertStore::empty()).with_no_client_auth()
}

/// Returns a configuration that trusts `ca_file`, or else the system's certificate authorities.
pub(crate) fn client_config(
    loader: &Loader<'_>,
    at: &Spanned<String>,
    ca_file: Option<&Spanned<PathBuf>>,
    identity: Option<[&Spanned<PathBuf>; 2]>,
) -> Result<ClientConfig, Error> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match ca_file {
        Some(file) => certificates(loader, file)?,
        None => rustls_native_certs::load_native_certs().certs,
    });
    if roots.is_empty() {
        let advice = "found no valid certificate authority: set ca_file to a PEM file with one";
        return Err(ca_file.map_or_else(|| loader.error(at, advice), |it| loader.error(it, advice)));
    }
    let Some([certificate, key_file]) = identity else {
        return Ok(trusting(roots).with_no_client_auth());
    };
    let key = PrivateKeyDer::from_pem_slice(loader.read(key_file)?.as_bytes());
    let key =
        key.map_err(|_| loader.error(key_file, "expected an unencrypted key in PEM format"))?;
    let config = trusting(roots).with_client_auth_cert(certificates(loader, certificate)?, key);
    config.map_err(|error| loader.error(certificate, format!("invalid certificate: {error}")))
}

fn certificates(
    loader: &Loader<'_>,
    file: &Spanned<PathBuf>,
) -> Result<Vec<CertificateDer<'static>>, Error> {
    let text = loader.read(file)?;
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let all = all.ok().filter(|all| !all.is_empty());
    all.ok_or_else(|| loader.error(file, "expected certificates in PEM format"))
}
