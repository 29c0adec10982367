//! The allowed dependencies between crates: layers, and bans. Cargo refuses cycles.

use std::collections::BTreeSet;

use crate::Finding;
use crate::repository::TextFile;

/// The workspace's crates without the prefix `kontiki-`, from the lowest layer to the highest. A
/// crate may depend on its own layer and those below it, also in its tests.
const LAYERS: &[&[&str]] = &[
    &["lock", "platform"],
    &["boxed", "checks", "encryption", "filter", "formats", "proto", "records", "routing", "text"],
    CLIENTS,
    &["storage"],
    &["raft", "state", "storage-rocks"],
    &["base"],
    &["shards"],
    SERVICES,
    &["broker"],
    &["gateway"],
    GATEWAYS,
    &["simulation"],
    &["recover", "server"],
    &["bench", "kontiki"],
    &["compare", "features", "it", "tidy"],
];
const CLIENTS: &[&str] = &["archive", "client", "cqrs", "link"];
const SERVICES: &[&str] = &[
    "access",
    "cluster",
    "events",
    "feeds",
    "groups",
    "log",
    "lookups",
    "monitoring",
    "queues",
    "schemas",
    "topics",
    "tracking",
    "transactions",
];
const GATEWAYS: &[&str] = &[
    "amqp",
    "console",
    "definitions",
    "grpc",
    "kafka",
    "kurrent",
    "management",
    "registry",
    "sqs",
];

/// Crates, the lower crates that they may not depend on, and the reason.
const BANNED: &[(&[&str], &[&str], &str)] = &[
    (
        &["state", "records", "filter", "formats", "routing"],
        &["tokio", "rand", "tonic", "tracing", "futures-util", "proto", "raft"],
        "it must be deterministic",
    ),
    (&["raft"], &["state"], "commands are opaque to Raft"),
    (GATEWAYS, SERVICES, "a gateway calls only the session"),
    (GATEWAYS, &["shards", "base", "raft"], "a gateway calls only the session"),
    // All gateways, so that none brings in Kafka's or AMQP's indirectly.
    (&["grpc"], GATEWAYS, "a change to another gateway must not recompile it"),
    (GATEWAYS, CLIENTS, "a node is not a client"),
    (SERVICES, CLIENTS, "a node is not a client"),
    (
        &["storage", "state", "raft", "base", "shards", "broker", "gateway"],
        CLIENTS,
        "a node is not a client",
    ),
];

/// Crates, each with the only workspace crates that may depend on it.
const EXCLUSIVE: &[(&str, &[&str])] = &[
    ("storage-rocks", &["server", "recover", "it"]),
    // It replaces the process's clock, and enables the deliberate bugs.
    ("simulation", &["features"]),
    ("checks", &["simulation"]),
    ("rocksdb", &["storage-rocks"]),
    ("librocksdb-sys", &["storage-rocks"]),
    ("aes", &["encryption"]),
    ("openraft", &["raft"]),
    ("turmoil", &["simulation"]),
    // The benchmarks, the simulation and links use it as a client.
    ("kafka-protocol", &["kafka", "bench", "link", "simulation"]),
    ("object_store", &["archive"]),
    // The server exports traces with it, and the console calls the OpenID provider.
    ("reqwest", &["archive", "console", "link", "server"]),
    ("lapin", &["compare"]),
    ("async-nats", &["compare"]),
];

/// Finds forbidden dependencies in the workspace's manifests.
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
    let Some(layer) = layer_of(short(name)) else {
        add_finding("name", format!("{name} is not listed: add it to a layer in tests/tidy"));
        return;
    };
    for dependency in declared_dependencies(table) {
        let mut refuse = |reason: &str| {
            add_finding(&dependency, format!("{name} may not depend on {dependency}: {reason}"));
        };
        let (user, used) = (short(name), short(&dependency));
        if dependency.starts_with("kontiki") && layer_of(used) > Some(layer) {
            refuse("it is in a higher layer");
        }
        for (exclusive, owners) in EXCLUSIVE {
            if *exclusive == used && !owners.contains(&user) {
                refuse(&format!("it is reserved for {}", owners.join(", ")));
            }
        }
        for (users, banned, reason) in BANNED {
            if users.contains(&user) && banned.contains(&used) {
                refuse(reason);
            }
        }
    }
}

fn short(name: &str) -> &str {
    name.strip_prefix("kontiki-").unwrap_or(name)
}

fn layer_of(name: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&name))
}

fn declared_dependencies(table: &toml::Table) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut collect = |table: &toml::Table| {
        for section in ["dev-dependencies", "dependencies", "build-dependencies"] {
            let entries = table.get(section).and_then(|s| s.as_table());
            found.extend(entries.into_iter().flat_map(toml::Table::keys).cloned());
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
        let text = "[package]\nname = \"kontiki-state\"\n[dependencies]\nkontiki-log.workspace \
                    = true\nkontiki-storage.workspace = true\n[dev-dependencies]\ntokio = \"1\"\n";
        assert_eq!(
            findings(text),
            [
                "x/Cargo.toml:4: kontiki-state may not depend on kontiki-log: it is in a \
                 higher layer",
                "x/Cargo.toml:7: kontiki-state may not depend on tokio: it must be deterministic",
            ]
        );
    }

    #[test]
    fn the_grpc_gateway_depends_on_no_other_gateway() {
        let manifest = "[package]\nname = \"kontiki-grpc\"\n[dependencies]";
        for (name, count) in [("kafka", 1), ("amqp", 1), ("definitions", 1), ("gateway", 0)] {
            let text = format!("{manifest}\nkontiki-{name}.workspace = true");
            assert_eq!(findings(&text).len(), count, "{name}");
        }
    }

    #[test]
    fn exclusive_dependencies_and_unlisted_crates_are_reported() {
        let text = "[package]\nname = \"kontiki-raft\"\n[target.'cfg(unix)'.dependencies]\n\
                    rocksdb = \"1\"\n";
        assert_eq!(
            findings(text),
            ["x/Cargo.toml:4: kontiki-raft may not depend on rocksdb: it is reserved for \
              storage-rocks"]
        );
        assert_eq!(findings("[package]\nname = \"kontiki-new\"\n").len(), 1);
        assert_eq!(findings("[workspace]\n"), [""; 0]);
    }
}
