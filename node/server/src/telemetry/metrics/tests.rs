//! Tests of `/metrics`, including that `docs/reference/metrics.md` lists exactly the exported
//! metrics.

use std::collections::BTreeMap;

use kontiki_broker::access::Credentials;
use kontiki_gateway::connections::ConnectionMetrics;
use kontiki_gateway::tls::{Tls, TlsOptions, register_expiry};
use kontiki_raft::Status;
use kontiki_state::catalog::{DiskId, FeatureRange, NodeSpec};
use kontiki_storage::files::Files;
use kontiki_storage::id::{LogIndex, NodeId, ReplicaId, ShardId};
use kontiki_storage::memory;

use super::*;
use crate::config::DialOptions;
use crate::net::PeerDialer;

const PATH: &str = "../../docs/reference/metrics.md";

/// `make generate` sets this environment variable, and the test then updates [`PATH`].
const WRITE: &str = "KONTIKI_GENERATE";

fn status(shard: u32) -> Status {
    let replica = |node| ReplicaId::new(NodeId(node), 1);
    Status {
        shard: ShardId(shard),
        replica: replica(1),
        leader: Some(replica(1)),
        term: 7,
        ready: true,
        has_quorum: true,
        last: LogIndex(100),
        applied: LogIndex(99),
        voters: vec![replica(1), replica(2), replica(3)],
        learners: Vec::new(),
        matched: vec![(replica(2), LogIndex(100)), (replica(3), LogIndex(60))],
        failed: false,
    }
}

/// Returns the `/metrics` output of a node, with everything that the server registers.
async fn page() -> String {
    let metrics = Metrics::default();
    let dir = tempfile::tempdir().expect("temp dir is created");
    let engine = memory::MemoryEngine::open(&memory::Disk::new());
    let payloads = Files::open(dir.path(), kontiki_storage::files::Options::default(), None);
    let payloads: Arc<dyn Payloads> = Arc::new(payloads.expect("an empty directory opens"));
    metrics.storage(engine.clone(), Arc::clone(&payloads));
    metrics.shards(Arc::new(|| (0..5).rev().map(status).collect()), 3);
    let (broker, _committer) = broker(engine, payloads).await;
    metrics.register(|registry| broker.register_metrics(registry));
    let authenticated = broker.authenticator().authenticate(Credentials::Missing, None).await;
    assert!(authenticated.is_err(), "a client without credentials is rejected");
    let tls = certificate(dir.path());
    metrics.register(|registry| register_expiry(registry, vec![Arc::clone(&tls)], &[]));
    let connections = ConnectionMetrics::default();
    metrics.register(|registry| connections.register(registry));
    let _open = connections.opened(&"client".into());
    connections.record_rejected("client");
    metrics.render()
}

/// Returns a TLS configuration with a self-signed certificate.
fn certificate(dir: &std::path::Path) -> Arc<Tls> {
    let key = rcgen::KeyPair::generate().expect("key generation succeeds");
    let params = rcgen::CertificateParams::new(vec!["localhost".to_owned()])
        .expect("the host name is valid");
    let signed = params.self_signed(&key).expect("the key can sign");
    let (certificate_file, key_file) = (dir.join("tls.crt"), dir.join("tls.key"));
    std::fs::write(&certificate_file, signed.pem()).expect("the directory is writable");
    std::fs::write(&key_file, key.serialize_pem()).expect("the directory is writable");
    let (certificate_file, key_file) = (Some(certificate_file), Some(key_file));
    let options = TlsOptions { certificate_file, key_file, ..TlsOptions::default() };
    Tls::load(&options).expect("the certificate is valid").expect("a certificate is configured")
}

async fn broker(
    engine: Arc<dyn Engine>,
    payloads: Arc<dyn Payloads>,
) -> (kontiki_broker::Broker, kontiki_raft::Committer) {
    let spec = NodeSpec {
        node: NodeId(1),
        disk: DiskId([0; 16]),
        peer_address: "127.0.0.1:1".to_owned(),
        client_address: "127.0.0.1:2".to_owned(),
        listeners: BTreeMap::new(),
        rack: None,
        labels: BTreeMap::new(),
        features: FeatureRange::THIS_RELEASE,
    };
    let start = kontiki_broker::BrokerConfig {
        spec,
        engine,
        payloads,
        dialer: Arc::new(PeerDialer::new(DialOptions::default(), Default::default())),
        clock: Arc::new(|| 0),
        random: Arc::new(|| [7; 16]),
        probe: Arc::new(kontiki_raft::NoProbe),
        fatal: Arc::new(|error| panic!("{error}")),
        initial_members: BTreeMap::new(),
        join: Vec::new(),
        options: kontiki_broker::Options::default(),
        cluster: kontiki_broker::cluster::Options::default(),
        raft: kontiki_raft::Options::default(),
        sqs_account: kontiki_broker::access::policy::ACCOUNT_DEFAULT.to_owned(),
        access: kontiki_broker::access::Options { enabled: true, ..Default::default() },
    };
    kontiki_broker::Broker::start(start).await.expect("the broker starts")
}

/// Returns the type and help text of every metric in `page`, by name.
fn families(page: &str) -> BTreeMap<String, (String, String)> {
    let mut families = BTreeMap::new();
    for line in page.lines() {
        if let Some((name, help)) = line.strip_prefix("# HELP ").and_then(|l| l.split_once(' ')) {
            let help = help.trim_end_matches('.').to_owned();
            families.entry(name.to_owned()).or_insert((String::new(), String::new())).1 = help;
        }
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|l| l.split_once(' ')) {
            let kind = kind.to_owned();
            families.entry(name.to_owned()).or_insert((String::new(), String::new())).0 = kind;
        }
    }
    families
}

#[tokio::test]
async fn the_documented_metrics_match_the_exported_metrics() {
    let families = families(&page().await);
    assert!(families.len() > 30, "{families:?}");
    let mut list = String::from(
        "# Metrics\n\nEach node exports these metrics in the Prometheus text format at `/metrics` \
         on its HTTP port. Names\nend in their unit, `_bytes` or `_seconds`; all other values are \
         counts.\n\n| name | type | meaning |\n|---|---|---|\n",
    );
    for (name, (kind, help)) in &families {
        assert!(name.starts_with("kontiki_"), "{name}");
        assert!(!help.is_empty(), "{name} has no help text");
        list.push_str(&format!("| `{name}` | {kind} | {help} |\n"));
    }
    if std::env::var_os(WRITE).is_some() {
        std::fs::write(PATH, &list).expect("docs/reference/metrics.md is writable");
    }
    let written = std::fs::read_to_string(PATH).expect("docs/reference/metrics.md exists");
    assert!(
        written == list,
        "{PATH} is out of date: run `make generate`; expected contents:\n{list}"
    );
}

#[tokio::test]
async fn per_shard_metrics_are_limited_to_shards_max() {
    let page = page().await;
    let terms: Vec<&str> =
        page.lines().filter(|line| line.starts_with("kontiki_shard_term{")).collect();
    assert_eq!(
        terms,
        [
            "kontiki_shard_term{shard=\"0\"} 7",
            "kontiki_shard_term{shard=\"1\"} 7",
            "kontiki_shard_term{shard=\"2\"} 7",
        ]
    );
    assert!(page.contains("\nkontiki_shard_behind_entries{shard=\"1\"} 40\n"), "{page}");
    assert!(page.contains("\nkontiki_shard_leader_node{shard=\"1\"} 1\n"), "{page}");
}

#[tokio::test]
async fn process_metrics_have_plausible_values() {
    let page = page().await;
    let value = |name: &str| -> f64 {
        let line = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.unwrap_or_else(|| panic!("{name}: {page}")).parse().expect("a number")
    };
    assert!(value("kontiki_process_resident_bytes") > 1e6);
    assert!(value("kontiki_process_uptime_seconds") < 1e6, "the uptime is no timestamp");
    assert!(value("kontiki_process_threads") >= 1.0);
    assert!(value("kontiki_process_open_files") >= 3.0);
    assert!(value("kontiki_process_cpu_seconds_total") > 0.0);
    assert!(value("kontiki_process_open_files_limit") >= value("kontiki_process_open_files"));
}
