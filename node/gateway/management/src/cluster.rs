//! The overview and the name of the cluster.

use kontiki_amqp::topology::DeclareExchange;
use kontiki_broker::{Component, ParameterKey};
use serde_json::{Value, json};

use crate::call::RequestContext;
use crate::clients::{self, RowKind, node_name};
use crate::response::Result;
use crate::statistics::Statistics;
use crate::{parameters, queues};

/// The RabbitMQ version whose API is emulated. Tools choose their requests based on it.
pub(crate) const RABBITMQ_VERSION: &str = "4.1.0";
/// The global parameter that stores the cluster name.
pub(crate) const NAME: &str = "cluster_name";
/// Events that are not counted. Tools require their totals.
const CHURN: [&str; 7] = [
    "channel_closed",
    "channel_created",
    "connection_closed",
    "connection_created",
    "queue_created",
    "queue_declared",
    "queue_deleted",
];

pub(crate) fn name(call: &RequestContext) -> Result<Value> {
    call.require_current()?;
    Ok(global(call, NAME).unwrap_or_else(|| call.session.cluster_id().into()))
}

fn global(call: &RequestContext, name: &str) -> Option<Value> {
    let row = call.unrestricted().parameter(&ParameterKey::new(Component::Global, "/", name));
    row.map(|row| parameters::document(&row))
}

pub(crate) async fn overview(call: &RequestContext) -> Result<Value> {
    let (mut queues, mut exchanges, mut trends) = (0, 0, Vec::new());
    for host in call.readable_hosts(None)? {
        let (count, own) = queues::trends(&host).await?;
        trends.extend(own);
        queues += count;
        exchanges += host.exchange_names()?.len();
    }
    let connections = clients::list(call, RowKind::Counts, &[]).await;
    let sum = |at: usize| connections.iter().filter_map(|counts| counts[at].as_u64()).sum::<u64>();
    let kinds = DeclareExchange::kinds()
        .map(|name| json!({ "name": name, "description": "", "enabled": true }));
    let node = node_name(call.session.node().0);
    let listeners: Value = call.ports.iter().map(|port| port.to_json(&node)).collect();
    let tags = global(call, "cluster_tags").filter(Value::is_object).unwrap_or_else(|| json!({}));
    let churn: Value = CHURN.into_iter().map(|event| (event, 0)).collect();
    let (statistics, trends) = (Statistics::new(call, 1), Vec::from_iter(&trends));
    Ok(json!({
        "product_name": "Kontiki", "product_version": env!("CARGO_PKG_VERSION"),
        "rabbitmq_version": RABBITMQ_VERSION, "management_version": RABBITMQ_VERSION,
        "erlang_version": "none", "erlang_full_version": "none",
        "cluster_name": name(call)?, "cluster_tags": tags, "node": node, "node_tags": {},
        "listeners": listeners, "contexts": [], "exchange_types": kinds.collect::<Value>(),
        "default_queue_type": "classic", "is_op_policy_updating_enabled": true,
        "rates_mode": "basic", "disable_stats": false, "enable_queue_totals": false,
        "statistics_db_event_queue": 0, "churn_rates": churn,
        "message_stats": statistics.message_stats(&trends),
        "queue_totals": statistics.lengths(&trends),
        "object_totals": {
            "connections": connections.len(), "channels": sum(0), "consumers": sum(1),
            "queues": queues, "exchanges": exchanges,
        },
    }))
}
