//! The allowed dependencies between crates. A dependency that is not in [`ALLOWED`] is a design
//! error, even if it compiles.

use std::collections::{BTreeMap, BTreeSet};

use crate::Finding;
use crate::repository::TextFile;

/// For each workspace crate, the workspace crates that it may depend on. Dev-dependencies count
/// too, except those in [`FOR_TESTS`].
pub const ALLOWED: &[(&str, &[&str])] = &[
    ("kontiki-records", &[]),
    ("kontiki-routing", &[]),
    ("kontiki-proto", &[]),
    ("kontiki-storage", &[]),
    ("kontiki-storage-rocks", &["kontiki-storage"]),
    ("kontiki-state-core", &["kontiki-storage"]),
    ("kontiki-state-fixtures", &["kontiki-state-core", "kontiki-storage"]),
    ("kontiki-catalog", &["kontiki-state-core", "kontiki-storage"]),
    ("kontiki-group", &["kontiki-state-core", "kontiki-storage"]),
    ("kontiki-partition", &["kontiki-state-core", "kontiki-storage"]),
    ("kontiki-queue", &["kontiki-partition", "kontiki-state-core", "kontiki-storage"]),
    (
        "kontiki-transaction",
        &[
            "kontiki-group",
            "kontiki-partition",
            "kontiki-queue",
            "kontiki-state-core",
            "kontiki-storage",
        ],
    ),
    (
        "kontiki-state",
        &[
            "kontiki-catalog",
            "kontiki-group",
            "kontiki-partition",
            "kontiki-queue",
            "kontiki-state-core",
            "kontiki-storage",
            "kontiki-transaction",
        ],
    ),
    ("kontiki-checks", &[]),
    ("kontiki-report", &["kontiki-checks"]),
    ("kontiki-filter", &[]),
    ("kontiki-formats", &[]),
    ("kontiki-history", &[]),
    ("kontiki-raft", &["kontiki-storage", "kontiki-proto"]),
    (
        "kontiki-shards",
        &[
            "kontiki-state",
            "kontiki-filter",
            "kontiki-proto",
            "kontiki-raft",
            "kontiki-records",
            "kontiki-routing",
            "kontiki-storage",
        ],
    ),
    (
        "kontiki-cluster",
        &["kontiki-state", "kontiki-proto", "kontiki-raft", "kontiki-shards", "kontiki-storage"],
    ),
    ("kontiki-topics", &["kontiki-state", "kontiki-raft", "kontiki-shards", "kontiki-storage"]),
    (
        "kontiki-log",
        &[
            "kontiki-state",
            "kontiki-filter",
            "kontiki-proto",
            "kontiki-raft",
            "kontiki-records",
            "kontiki-routing",
            "kontiki-shards",
            "kontiki-storage",
            "kontiki-topics",
        ],
    ),
    (
        "kontiki-messages",
        &["kontiki-records", "kontiki-shards", "kontiki-state", "kontiki-storage"],
    ),
    ("kontiki-consumers", &["kontiki-shards", "kontiki-state", "kontiki-storage"]),
    (
        "kontiki-queues",
        &[
            "kontiki-consumers",
            "kontiki-state",
            "kontiki-filter",
            "kontiki-messages",
            "kontiki-proto",
            "kontiki-raft",
            "kontiki-records",
            "kontiki-routing",
            "kontiki-shards",
            "kontiki-storage",
            "kontiki-topics",
        ],
    ),
    ("kontiki-coordinator", &["kontiki-state", "kontiki-storage"]),
    (
        "kontiki-groups",
        &[
            "kontiki-access",
            "kontiki-coordinator",
            "kontiki-state",
            "kontiki-log",
            "kontiki-raft",
            "kontiki-routing",
            "kontiki-shards",
            "kontiki-storage",
        ],
    ),
    (
        "kontiki-events",
        &[
            "kontiki-raft",
            "kontiki-records",
            "kontiki-shards",
            "kontiki-state",
            "kontiki-storage",
            "kontiki-topics",
        ],
    ),
    (
        "kontiki-lookups",
        &[
            "kontiki-groups",
            "kontiki-raft",
            "kontiki-records",
            "kontiki-shards",
            "kontiki-state",
            "kontiki-storage",
        ],
    ),
    (
        "kontiki-transactions",
        &[
            "kontiki-events",
            "kontiki-groups",
            "kontiki-log",
            "kontiki-queues",
            "kontiki-raft",
            "kontiki-shards",
            "kontiki-state",
            "kontiki-storage",
        ],
    ),
    (
        "kontiki-feeds",
        &[
            "kontiki-access",
            "kontiki-events",
            "kontiki-log",
            "kontiki-queues",
            "kontiki-raft",
            "kontiki-records",
            "kontiki-shards",
            "kontiki-state",
            "kontiki-storage",
            "kontiki-transactions",
        ],
    ),
    ("kontiki-schemas", &["kontiki-formats", "kontiki-shards", "kontiki-state", "kontiki-storage"]),
    (
        "kontiki-tracking",
        &[
            "kontiki-events",
            "kontiki-messages",
            "kontiki-queues",
            "kontiki-records",
            "kontiki-shards",
            "kontiki-state",
            "kontiki-storage",
        ],
    ),
    (
        "kontiki-inspection",
        &[
            "kontiki-filter",
            "kontiki-messages",
            "kontiki-queues",
            "kontiki-shards",
            "kontiki-state",
            "kontiki-storage",
        ],
    ),
    ("kontiki-access", &["kontiki-routing", "kontiki-state", "kontiki-shards", "kontiki-text"]),
    (
        "kontiki-backup",
        &["kontiki-state", "kontiki-proto", "kontiki-raft", "kontiki-shards", "kontiki-storage"],
    ),
    (
        "kontiki-broker",
        &[
            "kontiki-access",
            "kontiki-backup",
            "kontiki-cluster",
            "kontiki-events",
            "kontiki-feeds",
            "kontiki-groups",
            "kontiki-inspection",
            "kontiki-history",
            "kontiki-log",
            "kontiki-lookups",
            "kontiki-proto",
            "kontiki-queues",
            "kontiki-raft",
            "kontiki-records",
            "kontiki-schemas",
            "kontiki-shards",
            "kontiki-state",
            "kontiki-storage",
            "kontiki-topics",
            "kontiki-tracking",
            "kontiki-transactions",
        ],
    ),
    ("kontiki-gateway", &["kontiki-broker", "kontiki-text"]),
    (
        "kontiki-grpc",
        &[
            "kontiki-broker",
            "kontiki-state",
            "kontiki-gateway",
            "kontiki-proto",
            "kontiki-records",
            "kontiki-storage",
        ],
    ),
    ("kontiki-kafka", &["kontiki-broker", "kontiki-gateway", "kontiki-records", "kontiki-storage"]),
    ("kontiki-sqs", &["kontiki-broker", "kontiki-gateway"]),
    ("kontiki-amqp", &["kontiki-broker", "kontiki-gateway", "kontiki-records", "kontiki-storage"]),
    (
        "kontiki-management",
        &["kontiki-amqp", "kontiki-broker", "kontiki-gateway", "kontiki-storage"],
    ),
    ("kontiki-kurrent", &["kontiki-broker", "kontiki-gateway", "kontiki-grpc", "kontiki-proto"]),
    ("kontiki-registry", &["kontiki-broker", "kontiki-gateway", "kontiki-text"]),
    ("kontiki-console", &["kontiki-broker", "kontiki-gateway"]),
    ("kontiki-client", &["kontiki-proto", "kontiki-records"]),
    ("kontiki-cqrs", &["kontiki-client"]),
    ("kontiki-archive", &["kontiki-client", "kontiki-proto"]),
    (
        "kontiki-recover",
        &[
            "kontiki-archive",
            "kontiki-cluster",
            "kontiki-proto",
            "kontiki-raft",
            "kontiki-state",
            "kontiki-storage",
            "kontiki-storage-rocks",
        ],
    ),
    ("kontiki-heap", &[]),
    ("kontiki-text", &[]),
    (
        "kontiki-config",
        &[
            "kontiki-kurrent",
            "kontiki-amqp",
            "kontiki-broker",
            "kontiki-console",
            "kontiki-state",
            "kontiki-gateway",
            "kontiki-grpc",
            "kontiki-kafka",
            "kontiki-management",
            "kontiki-raft",
            "kontiki-sqs",
            "kontiki-storage",
            "kontiki-storage-rocks",
            "kontiki-text",
        ],
    ),
    (
        "kontiki-server",
        &[
            "kontiki-kurrent",
            "kontiki-amqp",
            "kontiki-broker",
            "kontiki-config",
            "kontiki-console",
            "kontiki-gateway",
            "kontiki-grpc",
            "kontiki-heap",
            "kontiki-kafka",
            "kontiki-management",
            "kontiki-raft",
            "kontiki-registry",
            "kontiki-sqs",
            "kontiki-state",
            "kontiki-storage",
            "kontiki-storage-rocks",
            "kontiki-text",
        ],
    ),
    (
        "kontiki-bench",
        &[
            "kontiki-client",
            "kontiki-cqrs",
            "kontiki-gateway",
            "kontiki-records",
            "kontiki-server",
            "kontiki-state",
        ],
    ),
    (
        "kontiki",
        &[
            "kontiki-archive",
            "kontiki-bench",
            "kontiki-broker",
            "kontiki-client",
            "kontiki-config",
            "kontiki-gateway",
            "kontiki-recover",
            "kontiki-server",
            "kontiki-sqs",
            "kontiki-state",
            "kontiki-text",
        ],
    ),
    ("kontiki-events-workload", &["kontiki-checks", "kontiki-client", "kontiki-report"]),
    (
        "kontiki-kafka-workload",
        &["kontiki-checks", "kontiki-client", "kontiki-records", "kontiki-report"],
    ),
    ("kontiki-schemas-workload", &["kontiki-checks", "kontiki-client", "kontiki-report"]),
    // The simulation may use the node's crates, except the real server and RocksDB.
    (
        "kontiki-simulation",
        &[
            "kontiki-events-workload",
            "kontiki-amqp",
            "kontiki-broker",
            "kontiki-checks",
            "kontiki-client",
            "kontiki-state",
            "kontiki-gateway",
            "kontiki-grpc",
            "kontiki-kafka",
            "kontiki-kafka-workload",
            "kontiki-proto",
            "kontiki-raft",
            "kontiki-report",
            "kontiki-schemas-workload",
            "kontiki-storage",
        ],
    ),
    ("kontiki-runner", &["kontiki-checks", "kontiki-report", "kontiki-simulation"]),
    (
        "kontiki-features",
        &[
            "kontiki",
            "kontiki-broker",
            "kontiki-raft",
            "kontiki-runner",
            "kontiki-state",
            "kontiki-storage",
        ],
    ),
    (
        "kontiki-it",
        &["kontiki", "kontiki-client", "kontiki-proto", "kontiki-records", "kontiki-state"],
    ),
    ("kontiki-tidy", &["kontiki-proto"]),
];

/// Additional workspace crates that a crate may use as dev-dependencies.
pub const FOR_TESTS: &[(&str, &[&str])] = &[
    ("kontiki-state-core", &["kontiki-state-fixtures"]),
    ("kontiki-catalog", &["kontiki-state-fixtures"]),
    ("kontiki-queue", &["kontiki-state-fixtures"]),
    ("kontiki-state", &["kontiki-state-fixtures"]),
    ("kontiki-kafka", &["kontiki-state"]),
    ("kontiki-sqs", &["kontiki-state"]),
    ("kontiki-it", &["kontiki-cqrs", "kontiki-storage", "kontiki-storage-rocks"]),
];

/// Third-party crates, each with the only workspace crates that may depend on it.
pub const EXCLUSIVE: &[(&str, &[&str])] = &[
    ("rocksdb", &["kontiki-storage-rocks"]),
    ("librocksdb-sys", &["kontiki-storage-rocks"]),
    ("openraft", &["kontiki-raft"]),
    ("turmoil", &["kontiki-simulation"]),
    // The benchmarks and the simulation use it as a client.
    ("kafka-protocol", &["kontiki-kafka", "kontiki-bench", "kontiki-kafka-workload"]),
    ("object_store", &["kontiki-archive"]),
    // The server exports traces with it.
    ("reqwest", &["kontiki-archive", "kontiki-server"]),
    ("lapin", &["kontiki-bench"]),
    ("async-nats", &["kontiki-bench"]),
];

/// Dependencies that deterministic crates may not have, even in tests, because they provide clocks,
/// sockets or random numbers.
pub const BANNED: &[(&str, &[&str])] = &[
    ("kontiki-state-core", &["tokio", "rand", "tonic", "tracing", "futures-util"]),
    ("kontiki-catalog", &["tokio", "rand", "tonic", "tracing", "futures-util"]),
    ("kontiki-group", &["tokio", "rand", "tonic", "tracing", "futures-util"]),
    ("kontiki-partition", &["tokio", "rand", "tonic", "tracing", "futures-util"]),
    ("kontiki-queue", &["tokio", "rand", "tonic", "tracing", "futures-util"]),
    ("kontiki-transaction", &["tokio", "rand", "tonic", "tracing", "futures-util"]),
    ("kontiki-state", &["tokio", "rand", "tonic", "tracing", "futures-util"]),
    ("kontiki-records", &["tokio", "rand", "tonic"]),
    ("kontiki-filter", &["tokio", "rand", "tonic", "tracing", "futures-util"]),
    ("kontiki-formats", &["tokio", "rand", "tonic", "tracing", "futures-util"]),
    ("kontiki-routing", &["tokio", "rand", "tonic", "tracing", "futures-util"]),
];

/// Finds forbidden dependencies in the workspace's manifests.
#[must_use]
pub fn violations(manifests: &[&TextFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for manifest in manifests {
        let table: toml::Table = match manifest.text.parse() {
            Ok(table) => table,
            Err(error) => {
                findings.push(Finding::new(&manifest.path, 1, format!("invalid TOML: {error}")));
                continue;
            }
        };
        // The workspace root has no package.
        let Some(name) = table.get("package").and_then(|p| p.get("name")).and_then(|n| n.as_str())
        else {
            continue;
        };
        check(manifest, name, &table, &mut findings);
    }
    findings
}

fn check(manifest: &TextFile, name: &str, table: &toml::Table, findings: &mut Vec<Finding>) {
    let mut add_finding = |dependency: &str, message: String| {
        findings.push(Finding::new(&manifest.path, line_of(&manifest.text, dependency), message));
    };
    let Some(allowed) = entry(ALLOWED, name) else {
        add_finding("name", format!("{name} is not listed: add its dependencies to tests/tidy"));
        return;
    };
    let for_tests = entry(FOR_TESTS, name).unwrap_or_default();
    for (dependency, is_test) in declared_dependencies(table) {
        let is_workspace_crate = dependency == "kontiki" || dependency.starts_with("kontiki-");
        let is_allowed = allowed.contains(&dependency.as_str())
            || is_test && for_tests.contains(&dependency.as_str());
        if is_workspace_crate && !is_allowed {
            add_finding(&dependency, format!("{name} may not depend on {dependency}"));
        }
        if let Some(owners) = entry(EXCLUSIVE, &dependency)
            && !owners.contains(&name)
        {
            let owners = owners.join(" and ");
            add_finding(&dependency, format!("only {owners} may depend on {dependency}"));
        }
        if entry(BANNED, name).unwrap_or_default().contains(&dependency.as_str()) {
            add_finding(
                &dependency,
                format!("{name} must be deterministic: it may not depend on {dependency}"),
            );
        }
    }
}

fn entry<'a>(table: &[(&str, &'a [&'a str])], name: &str) -> Option<&'a [&'a str]> {
    table.iter().find(|(key, _)| *key == name).map(|(_, value)| *value)
}

/// Returns the dependencies of a package, each with whether it is only a dev-dependency.
fn declared_dependencies(table: &toml::Table) -> BTreeMap<String, bool> {
    let mut found = BTreeMap::new();
    let mut collect = |table: &toml::Table| {
        for (section, is_test) in
            [("dev-dependencies", true), ("dependencies", false), ("build-dependencies", false)]
        {
            let entries = table.get(section).and_then(|s| s.as_table());
            for key in entries.into_iter().flat_map(toml::Table::keys) {
                found.insert(key.clone(), is_test);
            }
        }
    };
    collect(table);
    let targets = table.get("target").and_then(|t| t.as_table());
    for target in targets.into_iter().flat_map(toml::Table::values) {
        if let Some(target) = target.as_table() {
            collect(target);
        }
    }
    found
}

fn line_of(text: &str, dependency: &str) -> usize {
    let position = text.lines().position(|line| {
        line.strip_prefix(dependency).is_some_and(|rest| rest.starts_with(['.', ' ', '=']))
    });
    position.map_or(1, |index| index + 1)
}

/// Finds crates in [`ALLOWED`] that do not exist, or whose allowed dependencies could form a cycle.
#[must_use]
pub fn stale_entries(manifests: &[&TextFile]) -> Vec<String> {
    let names: BTreeSet<String> = manifests
        .iter()
        .filter_map(|manifest| manifest.text.parse::<toml::Table>().ok())
        .filter_map(|table| Some(table.get("package")?.get("name")?.as_str()?.to_owned()))
        .collect();
    let mut stale: Vec<String> = ALLOWED
        .iter()
        .filter(|(name, _)| !names.contains(*name))
        .map(|(name, _)| format!("{name} has no Cargo.toml"))
        .collect();
    for (name, _) in ALLOWED {
        if reaches(name, name, ALLOWED.len()) {
            stale.push(format!("{name} is part of an allowed dependency cycle"));
        }
    }
    stale
}

fn reaches(from: &str, target: &str, steps: usize) -> bool {
    let next = entry(ALLOWED, from).unwrap_or_default();
    steps > 0 && next.iter().any(|name| *name == target || reaches(name, target, steps - 1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    fn findings(text: &str) -> Vec<String> {
        let manifest = TextFile { path: PathBuf::from("x/Cargo.toml"), text: text.to_owned() };
        violations(&[&manifest]).iter().map(Finding::to_string).collect()
    }

    #[test]
    fn forbidden_dependencies_are_reported_with_their_line() {
        let text = "[package]\nname = \"kontiki-state\"\n[dependencies]\nkontiki-raft.workspace \
                    = true\nkontiki-storage.workspace = true\n[dev-dependencies]\ntokio = \"1\"\n";
        assert_eq!(
            findings(text),
            [
                "x/Cargo.toml:4: kontiki-state may not depend on kontiki-raft",
                "x/Cargo.toml:7: kontiki-state must be deterministic: it may not depend on tokio",
            ]
        );
    }

    #[test]
    fn exclusive_dependencies_and_unlisted_crates_are_reported() {
        let text = "[package]\nname = \"kontiki-raft\"\n[target.'cfg(unix)'.dependencies]\n\
                    rocksdb = \"1\"\n";
        assert_eq!(
            findings(text),
            ["x/Cargo.toml:4: only kontiki-storage-rocks may depend on rocksdb"]
        );
        assert_eq!(findings("[package]\nname = \"kontiki-new\"\n").len(), 1);
        assert_eq!(findings("[workspace]\n"), [""; 0]);
    }
}
