//! Overview and node endpoints.

use kontiki_amqp::topology::DeclareExchange;
use kontiki_broker::{Component, ParameterKey};
use serde_json::{Value, json};

use crate::call::{RequestContext, Tag};
use crate::clients::{self, RowKind, node_name};
use crate::response::Result;
use crate::{exchanges, health, parameters, queues};

/// The RabbitMQ version whose API is emulated. Tools choose their requests based on it.
pub(crate) const RABBITMQ_VERSION: &str = "4.1.0";
/// The global parameter that stores the cluster name.
pub(crate) const NAME: &str = "cluster_name";

pub(crate) fn name(call: &RequestContext) -> Result<Value> {
    call.require_current()?;
    let row = call.unrestricted().parameter(&ParameterKey::new(Component::Global, "/", NAME));
    Ok(row.map_or_else(|| call.session.cluster_id().into(), |row| parameters::document(&row)))
}

pub(crate) async fn overview(call: &RequestContext) -> Result<Value> {
    let queues = queues::list(call, None).await?;
    let connections = clients::list(call, RowKind::Counts, &[]).await;
    let sum = |at: usize| connections.iter().filter_map(|counts| counts[at].as_u64()).sum::<u64>();
    let kinds = DeclareExchange::kinds().map(|name| json!({ "name": name, "enabled": true }));
    let node = node_name(call.session.node().0);
    let ports = call
        .ports
        .iter()
        .map(|it| json!({ "node": node, "protocol": it.protocol, "port": it.port }));
    Ok(json!({
        "product_name": "Kontiki", "product_version": env!("CARGO_PKG_VERSION"),
        "rabbitmq_version": RABBITMQ_VERSION, "management_version": RABBITMQ_VERSION,
        "cluster_name": name(call)?, "node": node, "listeners": ports.collect::<Value>(),
        "exchange_types": kinds.collect::<Value>(),
        "rates_mode": "none", "message_stats": {}, "queue_totals": queues::totals(&queues),
        "object_totals": {
            "connections": connections.len(), "channels": sum(0), "consumers": sum(1),
            "queues": queues.len(), "exchanges": exchanges::list(call, None)?.len(),
        },
    }))
}

pub(crate) fn nodes(call: &RequestContext) -> Result<Vec<Value>> {
    call.require_tag(Tag::Monitoring)?;
    let cluster = call.broker.overview();
    let rows = cluster.nodes.iter().filter(|node| !node.is_removed()).map(|node| {
        json!({
            "name": node_name(node.node.0), "type": "disc", "running": node.reachable,
            "being_drained": node.is_leaving(), "partitions": [], "mem_alarm": false,
            "disk_free": node.disk.map(|disk| disk.free_bytes),
            "disk_free_alarm": health::has_alarm(node),
        })
    });
    Ok(rows.collect())
}
