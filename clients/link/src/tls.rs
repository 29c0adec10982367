//! TLS for connections to Kafka and to HTTP servers, and for the link's own port. Certificates are
//! always verified.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore,
    ServerConfig, SignatureScheme,
};
use tokio_rustls::TlsAcceptor;
use toml::Spanned;

use crate::Error;
use crate::config::{Loader, read_text};

#[expect(deprecated, reason = "ring merely lacks post-quantum algorithms")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn trusting(roots: RootCertStore) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    ClientConfig::builder_with_provider(provider())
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
    parse_certificates(&loader.read(file)?).map_err(|reason| loader.error(file, reason))
}

fn parse_certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let all = all.ok().filter(|all| !all.is_empty());
    all.ok_or_else(|| "expected certificates in PEM format".to_owned())
}

fn port_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let all = read_text(file).and_then(|text| parse_certificates(&text));
    all.map_err(|reason| Error::Config(format!("--listen-cert: {reason}")))
}

/// Returns the TLS settings of the link's own port.
pub(crate) fn acceptor(certificate_file: &Path, key_file: &Path) -> Result<TlsAcceptor, Error> {
    let invalid = |reason: String| Error::Config(format!("--listen-key: {reason}"));
    let key = PrivateKeyDer::from_pem_slice(read_text(key_file).map_err(invalid)?.as_bytes());
    let key = key.map_err(|_| invalid("expected an unencrypted key in PEM format".to_owned()))?;
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default TLS versions")
        .with_no_client_auth()
        .with_single_cert(port_certificates(certificate_file)?, key)
        .map_err(|error| invalid(format!("it does not match --listen-cert: {error}")))?;
    Ok(Arc::new(config).into())
}

/// Returns a configuration that accepts only the certificate of the link's own port. Commands dial
/// that port by an IP address, for which the certificate need not be valid.
pub(crate) fn pinned(certificate_file: &Path) -> Result<ClientConfig, Error> {
    let certificate = port_certificates(certificate_file)?.swap_remove(0);
    let mut config = unused();
    config.dangerous().set_certificate_verifier(Arc::new(Pinned(certificate, provider())));
    Ok(config)
}

#[derive(Debug)]
struct Pinned(CertificateDer<'static>, Arc<CryptoProvider>);

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match *certificate == self.0 {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(CertificateError::ApplicationVerificationFailure.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.1.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.1.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.1.signature_verification_algorithms.supported_schemes()
    }
}
