//! The configuration of RabbitMQ: nodes on loopback, set up as its documentation recommends. Only
//! unused features (plugins, TLS) are disabled.

use std::fmt::Write as _;
use std::path::Path;

/// The listening ports of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ports {
    /// The port for client connections.
    pub client: u16,
    /// The port for connections from other nodes.
    pub peer: u16,
}

/// Returns the name of RabbitMQ node `number`, counted from 1. `cluster` makes the name unique on
/// this machine.
pub fn rabbitmq_node(cluster: u32, number: usize) -> String {
    format!("kontikipeer{cluster}n{number}@localhost")
}

/// Returns the `rabbitmq.conf` for one node of a cluster with `nodes` nodes.
pub fn rabbitmq(ports: Ports, cluster: u32, nodes: usize) -> String {
    let mut text = format!(
        "listeners.tcp.local = 127.0.0.1:{}\n\
         cluster_formation.peer_discovery_backend = classic_config\n",
        ports.client
    );
    for number in 1..=nodes {
        let node = rabbitmq_node(cluster, number);
        let _ = writeln!(text, "cluster_formation.classic_config.nodes.{number} = {node}");
    }
    text.push_str("log.console = true\nlog.console.level = warning\n");
    text
}

/// Returns the environment variables for a RabbitMQ node that stores its data in `directory`.
/// `epmd_port` is the port of the Erlang port mapper.
pub fn rabbitmq_env(
    directory: &Path,
    node: &str,
    ports: Ports,
    epmd_port: u16,
) -> Vec<(&'static str, String)> {
    let file = |name: &str| directory.join(name).display().to_string();
    // The benchmark starts epmd itself: an epmd started by a node would keep running after the node
    // exits.
    let loopback = "-kernel inet_dist_use_interface {127,0,0,1} -start_epmd false";
    vec![
        // The parent directory contains the Erlang cookie that the nodes share.
        ("HOME", directory.parent().unwrap_or(directory).display().to_string()),
        ("ERL_EPMD_ADDRESS", "127.0.0.1".to_owned()),
        ("ERL_EPMD_PORT", epmd_port.to_string()),
        ("RABBITMQ_NODENAME", node.to_owned()),
        ("RABBITMQ_DIST_PORT", ports.peer.to_string()),
        ("RABBITMQ_CONFIG_FILE", file("rabbitmq.conf")),
        ("RABBITMQ_CONF_ENV_FILE", file("rabbitmq-env.conf")),
        ("RABBITMQ_ENABLED_PLUGINS_FILE", file("enabled_plugins")),
        ("RABBITMQ_MNESIA_BASE", file("mnesia")),
        ("RABBITMQ_LOG_BASE", file("log")),
        ("RABBITMQ_PID_FILE", file("pid")),
        ("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", loopback.to_owned()),
        ("RABBITMQ_CTL_ERL_ARGS", loopback.to_owned()),
        // Makes the start script exec the server instead of forking it.
        ("RUNNING_UNDER_SYSTEMD", "true".to_owned()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [Ports; 2] = [Ports { client: 1, peer: 2 }, Ports { client: 3, peer: 4 }];

    #[test]
    fn rabbitmq_config_lists_all_cluster_nodes() {
        let text = rabbitmq(ALL[0], 7, 2);
        assert!(text.contains("listeners.tcp.local = 127.0.0.1:1\n"), "{text}");
        assert!(text.contains(".nodes.1 = kontikipeer7n1@localhost\n"), "{text}");
        assert!(text.contains(".nodes.2 = kontikipeer7n2@localhost\n"), "{text}");
    }

    #[test]
    fn rabbitmq_uses_only_its_directory_and_loopback() {
        let env = rabbitmq_env(Path::new("/x/n1"), "a@localhost", ALL[1], 9);
        let get = |key| env.iter().find(|(name, _)| *name == key).map(|(_, value)| value.as_str());
        assert_eq!(get("HOME"), Some("/x"));
        assert_eq!(get("RABBITMQ_MNESIA_BASE"), Some("/x/n1/mnesia"));
        assert_eq!(get("RABBITMQ_DIST_PORT"), Some("4"));
        assert_eq!(get("ERL_EPMD_PORT"), Some("9"));
        for key in ["RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "RABBITMQ_CTL_ERL_ARGS"] {
            assert!(get(key).is_some_and(|value| value.contains("{127,0,0,1}")), "{key}");
        }
    }
}
