use std::path::PathBuf;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls::pki_types::pem::PemObject as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio_rustls::{client, server};

use super::*;

/// A certificate authority that writes the certificates it issues to a temporary directory.
struct Authority {
    directory: tempfile::TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        std::fs::write(directory.path().join("ca"), params.self_signed(&key).unwrap().pem())
            .unwrap();
        Self { directory, issuer: Issuer::new(params, key) }
    }

    /// Issues a certificate for these names, and returns options that use it.
    fn issue(&self, owner: &str, names: &[&str], year: i32) -> TlsOptions {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name.push(DnType::CommonName, owner);
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        let path = |what: &str| self.directory.path().join(format!("{owner}.{what}"));
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        std::fs::write(path("crt"), certificate.pem()).unwrap();
        std::fs::write(path("key"), key.serialize_pem()).unwrap();
        TlsOptions {
            certificate_file: Some(path("crt")),
            key_file: Some(path("key")),
            authority_file: Some(self.directory.path().join("ca")),
            ..TlsOptions::default()
        }
    }
}

fn load(options: &TlsOptions) -> Arc<Tls> {
    Tls::load(options).expect("the files are valid").expect("a certificate is configured")
}

#[test]
fn files_may_have_a_byte_order_mark_or_be_utf16() {
    let encodings: [fn(String) -> Vec<u8>; 2] =
        [String::into_bytes, |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect()];
    for encode in encodings {
        let authority = Authority::new();
        let options = authority.issue("one", &["one.example"], 2100);
        let files = [&options.certificate_file, &options.key_file, &options.authority_file];
        for path in files.into_iter().flatten() {
            let text = std::fs::read_to_string(path).unwrap();
            std::fs::write(path, encode(format!("\u{feff}{text}"))).unwrap();
        }
        load(&options);
    }
}

#[test]
fn text_around_a_pem_block_may_be_in_another_encoding() {
    let authority = Authority::new();
    let options = authority.issue("one", &["one.example"], 2100);
    let path = options.key_file.as_ref().unwrap();
    let key = std::fs::read(path).unwrap();
    std::fs::write(path, [&b"Schl\xfcssel\n"[..], &key[..]].concat()).unwrap();
    load(&options);
}

type StreamPair = (client::TlsStream<DuplexStream>, server::TlsStream<DuplexStream>);

async fn handshake(
    dialer: &Tls,
    listener: &Tls,
    purpose: ListenerKind,
) -> Result<StreamPair, std::io::Error> {
    let (here, there) = tokio::io::duplex(64 << 10);
    let name = "one.example".try_into().expect("a valid server name");
    let dialed = dialer.connector().connect(name, here);
    let accepted = listener.acceptor(purpose).accept(there);
    let (mut dialed, mut accepted) = tokio::try_join!(dialed, accepted)?;
    // With TLS 1.3, the client learns that its certificate was rejected only when it first reads.
    accepted.write_all(b"k").await?;
    dialed.read_exact(&mut [0]).await?;
    Ok((dialed, accepted))
}

#[tokio::test]
async fn nodes_with_the_same_authority_authenticate() {
    let authority = Authority::new();
    let one = load(&authority.issue("one", &["one.example"], 2040));
    let two = load(&authority.issue("two", &["two.example", "one.example"], 2040));
    let (_, accepted) =
        handshake(&two, &one, ListenerKind::Nodes).await.expect("both trust the authority");
    let presented = accepted.get_ref().1.peer_certificates().expect("a certificate")[0].clone();
    assert_eq!(one.client_name(&presented).as_deref(), Some("two"));
    assert_eq!(one.check_node(&presented), Ok(()));
    let untrusted = load(&Authority::new().issue("one", &["one.example"], 2040));
    assert!(handshake(&untrusted, &one, ListenerKind::Nodes).await.is_err());
}

#[test]
fn a_client_certificate_is_not_a_node_certificate() {
    let authority = Authority::new();
    let node = authority.issue("one", &["one.example"], 2040);
    let client = authority.issue("ann", &["ann.example"], 2040);
    let file = std::fs::read(client.certificate_file.as_ref().unwrap()).unwrap();
    let presented = CertificateDer::from_pem_slice(&file).unwrap();
    let error = load(&node).check_node(&presented).expect_err("not a node name");
    assert!(error.contains("ann.example") && error.contains("tls.node_names"), "{error}");
    let node_names = vec!["*.example".to_owned()];
    assert_eq!(load(&TlsOptions { node_names, ..node }).check_node(&presented), Ok(()));
}

#[test]
fn a_uri_is_the_user_name_without_a_common_name_or_if_configured() {
    const ID: &str = "spiffe://example.org/ns/shop/sa/worker";
    let authority = Authority::new();
    let options = authority.issue("one", &["one.example"], 2040);
    let by_default = load(&options);
    let by_uri = load(&TlsOptions { client_name: ClientName::Uri, ..options });
    for (common_name, uri, expected) in [
        (None, Some(ID), [Some(ID), Some(ID)]),
        (Some("ann"), Some(ID), [Some("ann"), Some(ID)]),
        (Some("ann"), None, [Some("ann"), None]),
    ] {
        let mut params = CertificateParams::new(vec!["worker.example".to_owned()]).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        if let Some(name) = common_name {
            params.distinguished_name.push(DnType::CommonName, name);
        }
        params.subject_alt_names.extend(uri.map(|it| rcgen::SanType::URI(it.try_into().unwrap())));
        let signed = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let names = [&by_default, &by_uri].map(|tls| tls.client_name(signed.der()));
        assert_eq!(names, expected.map(|name| name.map(str::to_owned)));
    }
}

#[tokio::test]
async fn both_sides_know_why_a_certificate_was_refused() {
    let authority = Authority::new();
    let valid = load(&authority.issue("one", &["one.example"], 2100));
    let expired = load(&authority.issue("old", &["one.example"], 2001));
    let reasons = async |dialer: &Tls, listener: &Tls| {
        let (here, there) = tokio::io::duplex(64 << 10);
        let accepted = listener.acceptor(ListenerKind::Nodes).accept(there);
        let (dialed, accepted) = tokio::join!(dialer.connect("one.example", here), accepted);
        [dialed.err(), accepted.err()].map(|error| error.as_ref().and_then(refusal))
    };
    let why = "certificate refused: a certificate in the chain expired at Jan  1 00:00:00 2001 \
               +00:00";
    assert_eq!(reasons(&expired, &valid).await[1].as_deref(), Some(why));
    let [dialer, listener] = reasons(&valid, &expired).await;
    assert_eq!(dialer.as_deref(), Some(why));
    assert!(listener.unwrap().contains("refused this node's certificate: CertificateExpired"));
    assert_eq!(valid.refusals.admit("one.example", why), None, "the dialer has logged it");
}

#[test]
fn a_new_certificate_is_loaded_and_an_invalid_one_is_not() {
    let authority = Authority::new();
    let options = authority.issue("one", &["one.example"], 2040);
    let tls = load(&options);
    let reload = || tls.reload(Files::read(&options).unwrap().unwrap(), 1_700_000_000);
    assert_eq!(reload(), Ok(false));
    authority.issue("one", &["one.example"], 2050);
    assert_eq!(reload(), Ok(true));
    assert_eq!(tls.expires_s(), 2_524_608_000);
    let key = options.key_file.clone().unwrap();
    std::fs::write(&key, "no key").unwrap();
    let error = reload().expect_err("the key is invalid");
    assert!(error.contains("tls.key_file") && !error.contains("no key"), "{error}");
    assert_eq!(tls.expires_s(), 2_524_608_000);
    std::fs::write(&key, KeyPair::generate().unwrap().serialize_pem()).unwrap();
    assert!(reload().expect_err("a different key").contains("match the certificate"));
}

#[test]
fn without_a_certificate_there_is_no_encryption() {
    assert!(Tls::load(&TlsOptions::default()).expect("TLS is optional").is_none());
    let key_only = TlsOptions { key_file: Some(PathBuf::from("k")), ..TlsOptions::default() };
    assert_eq!(key_only.validate().expect_err("a key without a certificate").0, "certificate_file");
}

#[tokio::test]
async fn a_connection_ends_when_the_client_certificate_expires() {
    use crate::accept::{AcceptOptions, Acceptor, ListenerSecurity};
    const YEAR: Duration = Duration::from_secs(365 * 24 * 3_600);
    let authority = Authority::new();
    let node = load(&authority.issue("one", &["one.example"], 2050));
    let client = load(&authority.issue("ann", &["ann.example"], 2040));
    let (options, counts) = (AcceptOptions::new(1, 60_000), Default::default());
    let acceptor = Acceptor::bind("test", "127.0.0.1:0", options, counts).await.unwrap();
    let mut acceptor = acceptor
        .with_security(ListenerSecurity { tls: Some((node, ListenerKind::Clients)), secret: None });
    let stream = tokio::net::TcpStream::connect(acceptor.address().unwrap()).await.unwrap();
    let dialed = client.connector().connect("one.example".try_into().unwrap(), stream);
    let (dialed, accepted) = tokio::join!(dialed, Box::pin(acceptor.accept().await.handshake()));
    let (mut dialed, mut accepted) = (dialed.unwrap(), accepted.unwrap());
    dialed.write_all(b"ab").await.unwrap();
    assert_eq!(accepted.read_u8().await.unwrap(), b'a');
    tokio::time::pause();
    tokio::time::sleep(YEAR * 20).await;
    let error = accepted.read_u8().await.unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::PermissionDenied);
}
