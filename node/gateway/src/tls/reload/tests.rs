//! Tests of which files a reload accepts, and of the expiry metric.

use prometheus_client::registry::Registry;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    date_time_ymd,
};
use tempfile::TempDir;

use super::*;
use crate::tls::{OwnCertificate, TlsOptions, register_expiry};

/// The start of the years 2030, 2035, 2040 and 2050.
const NOW_S: i64 = 1_893_456_000;
const LATER_S: i64 = 2_051_222_400;
const EXPIRES_S: i64 = 2_208_988_800;
const RENEWED_S: i64 = 2_524_608_000;

/// A certificate and its key.
struct Signed {
    pem: String,
    key: String,
    issuer: Issuer<'static, KeyPair>,
}

type Change = fn(&mut CertificateParams);

/// Issues a certificate for two host names that expires in 2040, unless `change` alters that.
fn issue(name: &str, issuer: Option<&Signed>, change: Change) -> Signed {
    let names = ["one.example", "nodes.example"].map(str::to_owned);
    let mut params = CertificateParams::new(names).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = date_time_ymd(2040, 1, 1);
    change(&mut params);
    let key = KeyPair::generate().unwrap();
    let signed = match issuer {
        Some(other) => params.signed_by(&key, &other.issuer),
        None => params.self_signed(&key),
    };
    let (pem, key_pem) = (signed.unwrap().pem(), key.serialize_pem());
    Signed { pem, key: key_pem, issuer: Issuer::new(params, key) }
}

fn authority(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = date_time_ymd(2050, 1, 1);
}

fn expired_authority(params: &mut CertificateParams) {
    authority(params);
    params.not_after = date_time_ymd(2020, 1, 1);
}

fn renewed(params: &mut CertificateParams) {
    params.not_after = date_time_ymd(2050, 1, 1);
}

fn future(params: &mut CertificateParams) {
    renewed(params);
    params.not_before = date_time_ymd(2035, 1, 1);
}

fn files(chain: &[&Signed], trusted: &[&Signed]) -> Files {
    let join = |all: &[&Signed]| all.iter().flat_map(|it| it.pem.bytes()).collect::<Vec<u8>>();
    let key = chain[0].key.clone().into_bytes();
    Files { certificate: join(chain), key, authority: Some(join(trusted)) }
}

fn write(directory: &TempDir, files: &Files) -> TlsOptions {
    let file = |name: &str, contents: &[u8]| {
        let path = directory.path().join(name);
        std::fs::write(&path, contents).unwrap();
        Some(path)
    };
    TlsOptions {
        certificate_file: file("crt", &files.certificate),
        key_file: file("key", &files.key),
        authority_file: file("ca", files.authority.as_deref().unwrap()),
        node_names: vec!["nodes.example".to_owned()],
        ..TlsOptions::default()
    }
}

/// Loads the certificate of a node, or of a listener of `node`.
fn load(files: &Files, node: Option<&Arc<Tls>>) -> Arc<Tls> {
    let directory = tempfile::tempdir().unwrap();
    let listener = node.map(|it| OwnCertificate { name: "public".into(), node: Some(it.clone()) });
    let hosts = vec!["one.example".to_owned()];
    Tls::load_for(&write(&directory, files), hosts, listener).unwrap().unwrap()
}

#[track_caller]
fn assert_refused(tls: &Tls, files: Files, reason: &str) {
    let before = tls.configs().bundle.files.clone();
    let error = tls.reload(files, NOW_S).expect_err(reason);
    assert!(error.contains(reason), "expected {reason:?}: {error}");
    assert_eq!(tls.configs().bundle.files, before, "{reason}");
}

#[test]
fn an_unusable_certificate_is_refused_by_nodes_and_listeners() {
    let root = issue("root", None, authority);
    let working = files(&[&issue("one", Some(&root), |_| {})], &[&root]);
    let node = load(&working, None);
    let listener = load(&working, Some(&node));
    let with = |change: Change| files(&[&issue("one", Some(&root), change)], &[&root]);
    let half = working.certificate[..working.certificate.len() / 2].to_vec();
    for (new, reason) in [
        (with(|it| it.not_after = date_time_ymd(2020, 1, 1)), "expired at"),
        (with(future), "not valid before"),
        (with(authority), "certificate of a certificate authority"),
        (with(|it| it.key_usages = vec![KeyUsagePurpose::CrlSign]), "digital signatures"),
        (with(|it| it.extended_key_usages = vec![ClientAuth]), "server authentication"),
        (with(|it| drop(it.subject_alt_names.remove(0))), "advertised host \"one.example\""),
        (Files { key: working.key.clone(), ..with(renewed) }, "does not match"),
        (Files { certificate: half, ..working }, "incomplete"),
    ] {
        assert_refused(&node, new.clone(), reason);
        assert_refused(&listener, new, reason);
    }
    let foreign = issue("one", Some(&issue("other", None, authority)), renewed);
    for (new, reason) in [
        (with(|it| it.extended_key_usages = vec![ServerAuth]), "client authentication"),
        (with(|it| it.subject_alt_names.truncate(1)), "names that identify nodes"),
        (files(&[&foreign], &[&root]), "unknown issuer"),
    ] {
        assert_refused(&node, new.clone(), reason);
        assert_eq!(listener.reload(new, NOW_S), Ok(true), "only peers are affected: {reason}");
    }
}

#[test]
fn names_can_be_corrected_or_replaced_by_a_wildcard() {
    let root = issue("root", None, authority);
    let named = |name: &str| {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new([name.to_owned()]).unwrap();
        let certificate = params.signed_by(&key, &root.issuer).unwrap().pem().into_bytes();
        let authority = Some(root.pem.clone().into_bytes());
        Files { certificate, key: key.serialize_pem().into_bytes(), authority }
    };
    let directory = tempfile::tempdir().unwrap();
    let options = write(&directory, &named("wrong.example"));
    let options = TlsOptions { node_names: Vec::new(), ..options };
    let node = Tls::load_for(&options, vec!["one.nodes.example".into()], None).unwrap().unwrap();
    assert_refused(&node, named("other.example"), "names that identify nodes");
    for name in ["one.nodes.example", "*.nodes.example"] {
        assert_eq!(node.reload(named(name), NOW_S), Ok(true), "{name}");
    }
}

#[test]
fn a_refused_certificate_is_loaded_once_it_is_valid() {
    let root = issue("root", None, authority);
    let node = load(&files(&[&issue("one", Some(&root), |_| {})], &[&root]), None);
    let new = files(&[&issue("one", Some(&root), future)], &[&root]);
    assert_refused(&node, new.clone(), "not valid before");
    assert_eq!(node.reload(new, LATER_S), Ok(true));
    assert_eq!(node.expires_s(), RENEWED_S);
}

#[test]
fn a_chain_must_be_complete_and_valid_even_if_its_root_is_unknown() {
    let (root, other) = (issue("root", None, authority), issue("other", None, authority));
    let middle = issue("middle", Some(&root), authority);
    let old = issue("old", Some(&root), expired_authority);
    let (own, new) = (issue("one", Some(&middle), |_| {}), issue("one", Some(&middle), renewed));
    for trusted in [[&root], [&other]] {
        let node = load(&files(&[&own, &middle], &trusted), None);
        assert_refused(&node, files(&[&new], &trusted), "intermediate certificate");
        let expired = files(&[&issue("one", Some(&old), renewed), &old], &trusted);
        assert_refused(&node, expired, "expired at");
        assert_eq!(node.reload(files(&[&new, &middle], &trusted), NOW_S), Ok(true));
    }
}

#[test]
fn authorities_can_be_rotated_but_not_broken() {
    let (root, next) = (issue("root", None, authority), issue("next", None, authority));
    let old = issue("old", None, expired_authority);
    let (own, new) = (issue("one", Some(&root), |_| {}), issue("one", Some(&next), renewed));
    let node = load(&files(&[&own], &[&root]), None);
    let listener = load(&files(&[&own], &[&root]), Some(&node));
    assert_refused(&node, files(&[&own], &[]), "tls.authority_file");
    assert_refused(&node, files(&[&own], &[&next]), "unknown issuer");
    assert_eq!(listener.reload(files(&[&own], &[&next]), NOW_S), Ok(false));
    assert_refused(&node, files(&[&issue("one", Some(&old), renewed)], &[&old]), "\"old\" expired");
    let options = &node.options;
    let parse = |files| Bundle::parse(options, files).unwrap();
    let current = parse(files(&[&own], &[&root]));
    let replacement = Replacement { options, current: &current, is_for_peers: true, hosts: &[] };
    assert!(replacement.needs_new_authority(&parse(files(&[&new], &[&next])), NOW_S));
    assert!(!replacement.needs_new_authority(&parse(files(&[&own], &[&root, &next])), NOW_S));
    for step in [
        files(&[&own], &[&root, &next, &old]),
        files(&[&new], &[&root, &next]),
        files(&[&new], &[&next]),
        files(&[&own], &[&root]),
    ] {
        assert_eq!(node.reload(step.clone(), NOW_S), Ok(true));
        assert_eq!(listener.reload(step, NOW_S), Ok(true));
    }
}

#[test]
fn an_unusable_file_does_not_delay_the_others() {
    let (root, next) = (issue("root", None, authority), issue("next", None, authority));
    let node = load(&files(&[&issue("one", Some(&root), |_| {})], &[&root]), None);
    let early = files(&[&issue("one", Some(&next), future)], &[&root, &next]);
    assert!(node.reload(early, NOW_S).is_err());
    assert_eq!((node.expires_s(), node.configs().bundle.authorities.len()), (EXPIRES_S, 2));
    assert!(node.reload(files(&[&issue("one", Some(&root), renewed)], &[]), NOW_S).is_err());
    assert_eq!((node.expires_s(), node.configs().bundle.authorities.len()), (RENEWED_S, 2));
}

#[tokio::test(start_paused = true)]
async fn files_are_loaded_only_after_they_stop_changing() {
    let (root, next) = (issue("root", None, authority), issue("next", None, authority));
    let own = issue("one", Some(&root), renewed);
    let directory = tempfile::tempdir().unwrap();
    let node = Tls::load(&write(&directory, &files(&[&own], &[&root]))).unwrap().unwrap();
    let count = || node.configs().bundle.authorities.len();
    let steps = async {
        sleep(POLL_INTERVAL + SETTLE_TIME / 2).await;
        write(&directory, &files(&[&own], &[&root, &next]));
        sleep(SETTLE_TIME).await;
        assert_eq!(count(), 1);
        sleep(POLL_INTERVAL + SETTLE_TIME).await;
        assert_eq!(count(), 2);
    };
    tokio::select! {
        () = node.watch_files() => panic!("the files are no longer watched"),
        () = steps => {}
    }
}

#[test]
fn every_certificate_has_an_expiry_metric() {
    let root = issue("root", None, authority);
    let middle = issue("middle", Some(&root), authority);
    let chain = files(&[&issue("one", Some(&middle), |_| {}), &middle], &[&root]);
    let node = load(&chain, None);
    let listener = load(&chain, Some(&node));
    let (mut registry, mut page) = (Registry::default(), String::new());
    register_expiry(&mut registry, vec![node, listener], &[]);
    prometheus_client::encoding::text::encode(&mut page, &registry).unwrap();
    let labeled = |setting: &str, position: u32, subject: &str, time_s: i64| {
        format!("{{setting=\"{setting}\",position=\"{position}\",subject=\"{subject}\"}} {time_s}")
    };
    let series = page.lines().filter_map(|it| it.strip_prefix("tls_certificate_expires_seconds"));
    assert_eq!(
        series.collect::<Vec<_>>(),
        [
            format!(" {EXPIRES_S}"),
            labeled("tls.authority_file", 1, "root", RENEWED_S),
            labeled("tls.certificate_file", 2, "middle", RENEWED_S),
            labeled("listen.public.certificate_file", 1, "one", EXPIRES_S),
            labeled("listen.public.certificate_file", 2, "middle", RENEWED_S),
        ]
    );
}
