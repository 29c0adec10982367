//! Node settings that have an equivalent Kafka broker config.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kontiki_broker::metadata::Which;
use kontiki_broker::options::GroupOptions;
use kontiki_broker::topics::settings;

use super::shown::{self, Shown, Source};
use super::table::Type;
use crate::Options;
use crate::admin::Refusal;
use crate::admin::placing::Placing;
use crate::api::Call;

/// Returns the configs of the broker whose ID is `name`. An empty name means the cluster-wide
/// dynamic defaults, which cannot be set and are always empty.
///
/// Clients send this request to the broker in question. If all nodes share one address, another
/// node may respond with its own configuration.
pub(super) fn settings(call: &Call, name: &str) -> Result<Vec<Shown>, Refusal> {
    let options = call.session.node_options().map_err(Refusal::of_cluster)?;
    if name.is_empty() {
        return Ok(Vec::new());
    }
    let found = call.session.metadata(Which::Named(Vec::new())).map_err(Refusal::of_cluster)?;
    let node = found.nodes.into_iter().find(|node| node.node.to_string() == name);
    let node = node.ok_or_else(|| {
        let why = format!("broker {name} does not exist: DescribeCluster lists the brokers");
        Refusal::new(ResponseError::InvalidRequest, why)
    })?;
    let placing = Placing::of(&call.session)?;
    let address = format!("PLAINTEXT://{}", node.client_address);
    let mut all = vec![
        of_node("broker.id", Type::Int, name),
        of_node("node.id", Type::Int, name),
        of_node("advertised.listeners", Type::String, &address),
        of_node("broker.rack", Type::String, node.rack.as_deref().unwrap_or_default()),
        of_node("default.replication.factor", Type::Int, &placing.replicas.to_string()),
        always("auto.leader.rebalance.enable", "true"),
        always("delete.topic.enable", "true"),
    ];
    all.extend(of_gateway(&call.options));
    all.extend(of_groups(&options.groups));
    all.extend(of_topics(placing.quorum())?);
    all.sort_unstable_by_key(|one| one.name);
    Ok(all)
}

fn of_node(name: &'static str, kind: Type, value: &str) -> Shown {
    one(name, kind, value.to_owned(), None)
}

fn always(name: &'static str, value: &str) -> Shown {
    one(name, Type::Boolean, value.to_owned(), Some(value.to_owned()))
}

/// Builds a broker config entry, with an optional default.
fn one(name: &'static str, kind: Type, value: String, default: Option<String>) -> Shown {
    let source = if default.as_ref() == Some(&value) { Source::Default } else { Source::Node };
    let about = "Set in the node's configuration.";
    Shown { name, source, default: (name, default.unwrap_or_default()), value, kind, about }
}

fn of_gateway(options: &Options) -> Vec<Shown> {
    let rows = |options: &Options| {
        [
            ("auto.create.topics.enable", Type::Boolean, options.create_topics.to_string()),
            ("num.partitions", Type::Int, options.partitions.to_string()),
            ("socket.request.max.bytes", Type::Int, options.produce_bytes_max.to_string()),
            ("connections.max.idle.ms", Type::Long, options.idle_ms.to_string()),
        ]
    };
    with_defaults(rows(options), rows(&Options::default()))
}

fn of_groups(options: &GroupOptions) -> Vec<Shown> {
    const MINUTE_MS: i64 = 60_000;
    let rows = |options: &GroupOptions| {
        let minutes = options.retention_ms / MINUTE_MS;
        [
            ("group.consumer.session.timeout.ms", Type::Int, options.session_ms.to_string()),
            ("group.initial.rebalance.delay.ms", Type::Int, options.first_wait_ms.to_string()),
            ("group.max.session.timeout.ms", Type::Int, options.session_max_ms.to_string()),
            ("group.max.size", Type::Int, options.members_max.to_string()),
            ("group.min.session.timeout.ms", Type::Int, options.session_min_ms.to_string()),
            ("offsets.retention.minutes", Type::Int, minutes.to_string()),
        ]
    };
    with_defaults(rows(options), rows(&GroupOptions::default()))
}

fn with_defaults<const N: usize>(
    rows: [(&'static str, Type, String); N],
    defaults: [(&'static str, Type, String); N],
) -> Vec<Shown> {
    let rows = rows.into_iter().zip(defaults);
    rows.map(|((name, kind, value), (.., default))| one(name, kind, value, Some(default))).collect()
}

/// Returns the topic defaults under their broker config names.
fn of_topics(quorum: u32) -> Result<Vec<Shown>, Refusal> {
    let defaults = settings::with(&BTreeMap::new()).map_err(Refusal::of_cluster)?;
    let named = shown::of_topic(&defaults, quorum).into_iter().filter(|one| {
        let (default, _) = one.default;
        default != one.name || default == "min.insync.replicas"
    });
    let of_node = |one: Shown| Shown { name: one.default.0, ..one };
    Ok(named.map(of_node).collect())
}
