//! Node settings that have an equivalent Kafka broker config.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kontiki_broker::metadata::TopicSelector;
use kontiki_broker::options::{GroupOptions, TransactionOptions};
use kontiki_broker::topics::settings;

use super::dynamic;
use super::entry::{self, ConfigEntry, ConfigSource};
use super::table::ConfigType;
use crate::Options;
use crate::admin::AdminError;
use crate::admin::placement::Placement;
use crate::api::RequestContext;

/// Returns the configs of the broker whose ID is `name`. An empty name means the defaults that
/// clients have set for all brokers.
///
/// Clients send this request to the broker in question. If all nodes share one address, another
/// node may respond with its own configuration.
pub(super) fn settings(call: &RequestContext, name: &str) -> Result<Vec<ConfigEntry>, AdminError> {
    let options = call.session.node_options().map_err(AdminError::of_cluster)?;
    if name.is_empty() {
        return dynamic::of_broker(&call.session, name);
    }
    let found =
        call.session.metadata(TopicSelector::ByName(Vec::new())).map_err(AdminError::of_cluster)?;
    let node = found.nodes.into_iter().find(|node| node.node.to_string() == name);
    let node = node.ok_or_else(|| {
        let reason = format!("broker {name} does not exist: DescribeCluster lists the brokers");
        AdminError::new(ResponseError::InvalidRequest, reason)
    })?;
    let placement = Placement::of(&call.session)?;
    let address = format!("PLAINTEXT://{}", node.client_address);
    let mut all = vec![
        static_config("broker.id", ConfigType::Int, name),
        static_config("node.id", ConfigType::Int, name),
        static_config("advertised.listeners", ConfigType::String, &address),
        static_config("broker.rack", ConfigType::String, node.rack.as_deref().unwrap_or_default()),
        static_config(
            "default.replication.factor",
            ConfigType::Int,
            &placement.replicas.to_string(),
        ),
        fixed_config("auto.leader.rebalance.enable", "true"),
        fixed_config("delete.topic.enable", "true"),
    ];
    all.extend(gateway_configs(&call.options));
    all.extend(group_configs(&options.groups));
    all.extend(transaction_configs(&options.transactions, &placement));
    all.extend(topic_defaults(placement.quorum())?);
    all.extend(dynamic::of_broker(&call.session, name)?);
    all.sort_unstable_by_key(|one| one.name);
    Ok(all)
}

fn static_config(name: &'static str, kind: ConfigType, value: &str) -> ConfigEntry {
    config_entry(name, kind, value.to_owned(), None)
}

fn fixed_config(name: &'static str, value: &str) -> ConfigEntry {
    config_entry(name, ConfigType::Boolean, value.to_owned(), Some(value.to_owned()))
}

/// Builds a broker config entry, with an optional default.
fn config_entry(
    name: &'static str,
    kind: ConfigType,
    value: String,
    default: Option<String>,
) -> ConfigEntry {
    let source =
        if default.as_ref() == Some(&value) { ConfigSource::Default } else { ConfigSource::Node };
    let about = "Set in the node's configuration.";
    ConfigEntry {
        name,
        source,
        default: (name, default.unwrap_or_default()),
        value,
        kind,
        documentation: about,
    }
}

fn gateway_configs(options: &Options) -> Vec<ConfigEntry> {
    let rows = |options: &Options| {
        [
            ("auto.create.topics.enable", ConfigType::Boolean, options.create_topics.to_string()),
            ("num.partitions", ConfigType::Int, options.partitions.to_string()),
            ("socket.request.max.bytes", ConfigType::Int, options.produce_bytes_max.to_string()),
            ("connections.max.idle.ms", ConfigType::Long, options.idle_ms.to_string()),
        ]
    };
    with_defaults(rows(options), rows(&Options::default()))
}

fn group_configs(options: &GroupOptions) -> Vec<ConfigEntry> {
    const MINUTE_MS: i64 = 60_000;
    let rows = |options: &GroupOptions| {
        let minutes = options.retention_ms / MINUTE_MS;
        [
            ("group.consumer.session.timeout.ms", ConfigType::Int, options.session_ms.to_string()),
            (
                "group.initial.rebalance.delay.ms",
                ConfigType::Int,
                options.first_wait_ms.to_string(),
            ),
            ("group.max.session.timeout.ms", ConfigType::Int, options.session_max_ms.to_string()),
            ("group.max.size", ConfigType::Int, options.members_max.to_string()),
            ("group.min.session.timeout.ms", ConfigType::Int, options.session_min_ms.to_string()),
            ("offsets.retention.minutes", ConfigType::Int, minutes.to_string()),
        ]
    };
    with_defaults(rows(options), rows(&GroupOptions::default()))
}

fn transaction_configs(options: &TransactionOptions, placement: &Placement) -> Vec<ConfigEntry> {
    const CHECK_INTERVAL: &str = "transaction.abort.timed.out.transaction.cleanup.interval.ms";
    let rows = |options: &TransactionOptions| {
        [
            (CHECK_INTERVAL, ConfigType::Int, options.check_ms.to_string()),
            ("transaction.max.timeout.ms", ConfigType::Int, options.timeout_ms_max.to_string()),
            ("transactional.id.expiration.ms", ConfigType::Long, options.id_expiry_ms.to_string()),
        ]
    };
    let count = |name, count: u32| static_config(name, ConfigType::Int, &count.to_string());
    let mut all = with_defaults(rows(options), rows(&TransactionOptions::default()));
    all.extend([
        count("transaction.state.log.replication.factor", placement.replicas),
        count("transaction.state.log.min.isr", placement.quorum()),
        fixed_config("transaction.partition.verification.enable", "true"),
    ]);
    all
}

fn with_defaults<const N: usize>(
    rows: [(&'static str, ConfigType, String); N],
    defaults: [(&'static str, ConfigType, String); N],
) -> Vec<ConfigEntry> {
    let rows = rows.into_iter().zip(defaults);
    rows.map(|((name, kind, value), (.., default))| config_entry(name, kind, value, Some(default)))
        .collect()
}

/// Returns the topic defaults under their broker config names.
fn topic_defaults(quorum: u32) -> Result<Vec<ConfigEntry>, AdminError> {
    let defaults = settings::resolve(&BTreeMap::new()).map_err(AdminError::of_cluster)?;
    let named = entry::of_topic(&defaults, &BTreeMap::new(), quorum).into_iter().filter(|one| {
        let (default, _) = one.default;
        default != one.name
            || ["min.insync.replicas", "max.decompressed.message.bytes"].contains(&default)
    });
    let of_node = |one: ConfigEntry| ConfigEntry { name: one.default.0, ..one };
    Ok(named.map(of_node).collect())
}
