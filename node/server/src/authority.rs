//! A minimal certificate authority (CA) for a local cluster, so that TLS can be tried with one
//! command.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use kontiki_gateway::tls::{Tls, TlsOptions};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};

/// Subject alternative names of the node certificate. All nodes run on this machine.
const NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The TLS setup of a local cluster.
pub struct LocalTls {
    /// Path of the CA certificate, for clients to trust.
    pub authority: PathBuf,
    /// Command-line arguments that enable TLS on a node.
    pub settings: Vec<String>,
    /// TLS configuration for requests to the nodes' HTTP ports.
    pub tls: Arc<Tls>,
}

impl LocalTls {
    /// Generates the certificates in a directory.
    pub fn generate(dir: &Path) -> anyhow::Result<Self> {
        let options = issue(dir)?;
        let files = [
            ("certificate_file", &options.certificate_file),
            ("key_file", &options.key_file),
            ("authority_file", &options.authority_file),
        ];
        let setting = |(name, path): (&str, &Option<PathBuf>)| {
            let path = path.as_ref()?;
            Some(format!("--set=tls.{name}={}", path.display()))
        };
        let settings = files.into_iter().filter_map(setting).collect();
        let tls = Tls::load(&options).map_err(|reason| anyhow!("{reason}"))?;
        let tls = tls.context("no certificate is configured")?;
        Ok(Self { authority: certificate(dir), settings, tls })
    }
}

/// Returns the path of the CA certificate.
fn certificate(dir: &Path) -> PathBuf {
    dir.join("authority.crt")
}

/// Creates the CA if it does not exist, and issues a new certificate shared by all nodes.
pub(crate) fn issue(dir: &Path) -> anyhow::Result<TlsOptions> {
    fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
    let (authority, authority_key) = (certificate(dir), dir.join("authority.key"));
    if !authority.exists() || !authority_key.exists() {
        let key = KeyPair::generate()?;
        write(&authority, &authority_params()?.self_signed(&key)?.pem())?;
        write(&authority_key, &key.serialize_pem())?;
    }
    let key = fs::read_to_string(&authority_key);
    let key = KeyPair::from_pem(&key.with_context(|| authority_key.display().to_string())?)?;
    let issuer = Issuer::new(authority_params()?, key);
    let node_key = KeyPair::generate()?;
    let mut node = params(&NAMES, "node")?;
    node.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let node = node.signed_by(&node_key, &issuer)?;
    let (certificate_file, key_file) = (dir.join("node.crt"), dir.join("node.key"));
    write(&certificate_file, &node.pem())?;
    write(&key_file, &node_key.serialize_pem())?;
    Ok(TlsOptions {
        certificate_file: Some(certificate_file),
        key_file: Some(key_file),
        authority_file: Some(authority),
        ..TlsOptions::default()
    })
}

fn authority_params() -> anyhow::Result<CertificateParams> {
    let mut params = params(&[], "Kontiki on this machine")?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    Ok(params)
}

fn params(names: &[&str], owner: &str) -> anyhow::Result<CertificateParams> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name.push(DnType::CommonName, owner);
    Ok(params)
}

/// Writes a file that only the current user can read.
fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    let file = OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(path);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
    written.with_context(|| path.display().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn issued_certificates_load_and_the_authority_is_reused() {
        let dir = tempfile::tempdir().expect("temp dir is created");
        let options = issue(dir.path()).expect("the directory is writable");
        assert!(Tls::load(&options).expect("the certificate is valid").is_some());
        let authority = fs::read(certificate(dir.path())).unwrap();
        let node = fs::read(dir.path().join("node.crt")).unwrap();
        issue(dir.path()).expect("the directory is writable");
        assert_eq!(fs::read(certificate(dir.path())).unwrap(), authority);
        assert_ne!(fs::read(dir.path().join("node.crt")).unwrap(), node);
    }
}
