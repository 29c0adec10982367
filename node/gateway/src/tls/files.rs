//! Reads and parses the certificate, key and authority files.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::certificate::Certificate;
use super::options::TlsOptions;

/// The contents of the configured files.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Files {
    pub(super) certificate: Vec<u8>,
    pub(super) key: Vec<u8>,
    pub(super) authority: Option<Vec<u8>>,
}

impl fmt::Debug for Files {
    /// Omits the contents, which include the private key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Files").finish_non_exhaustive()
    }
}

impl Files {
    /// Reads the files. Returns `None` if no certificate is configured.
    pub(super) fn read(options: &TlsOptions) -> Result<Option<Self>, String> {
        let (Some(certificate), Some(key)) = (&options.certificate_file, &options.key_file) else {
            return Ok(None);
        };
        let read = |name: &str, path: &PathBuf| {
            let file = std::fs::read(path)
                .map(|bytes| kontiki_text::decode_lossy(&bytes).into_owned().into_bytes());
            file.map_err(|error| setting_error(name, Some(path.as_path()), &error))
        };
        let authority = options.authority_file.as_ref().map(|path| read("authority_file", path));
        Ok(Some(Self {
            certificate: read("certificate_file", certificate)?,
            key: read("key_file", key)?,
            authority: authority.transpose()?,
        }))
    }
}

/// Formats an error about the file of a setting.
pub(super) fn setting_error(name: &str, path: Option<&Path>, why: &dyn fmt::Display) -> String {
    format!("tls.{name} = {}: {why}", path.unwrap_or(Path::new("")).display())
}

/// A certificate chain, its key and the trusted certificate authorities.
#[derive(Debug)]
pub(super) struct Bundle {
    pub(super) files: Files,
    /// The certificates that are presented, starting with `own`. Never empty.
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) own: Certificate,
    pub(super) intermediates: Vec<Certificate>,
    pub(super) key: PrivateKeyDer<'static>,
    /// The certificates in the authority file.
    pub(super) authorities: Vec<(CertificateDer<'static>, Certificate)>,
    /// The authorities in the authority file, or else those of the system.
    pub(super) roots: Arc<RootCertStore>,
}

impl Bundle {
    pub(super) fn parse(options: &TlsOptions, files: Files) -> Result<Self, String> {
        let invalid = |why: String| {
            setting_error("certificate_file", options.certificate_file.as_deref(), &why)
        };
        let chain = parse_certificates(&files.certificate).map_err(invalid)?;
        let own = Certificate::parse(&chain[0]).map_err(invalid)?;
        let intermediates =
            chain[1..].iter().filter_map(|der| Certificate::parse(der).ok()).collect();
        let key = PrivateKeyDer::from_pem_slice(&files.key)
            .map_err(|error| setting_error("key_file", options.key_file.as_deref(), &error))?;
        let (mut roots, mut authorities) = (RootCertStore::empty(), Vec::new());
        if let Some(file) = &files.authority {
            let invalid = |why: String| {
                setting_error("authority_file", options.authority_file.as_deref(), &why)
            };
            for der in parse_certificates(file).map_err(invalid)? {
                roots.add(der.clone()).map_err(|error| invalid(error.to_string()))?;
                if let Ok(parsed) = Certificate::parse(&der) {
                    authorities.push((der, parsed));
                }
            }
        } else {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        Ok(Self { files, chain, own, intermediates, key, authorities, roots: Arc::new(roots) })
    }
}

fn parse_certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let all = CertificateDer::pem_slice_iter(file).collect::<Result<Vec<_>, _>>();
    let all = all.map_err(|error| format!("incomplete or invalid PEM file: {error}"))?;
    if all.is_empty() { Err("no PEM certificate found".to_owned()) } else { Ok(all) }
}
