//! Health checks: 200 with `{"status": "ok"}`, or 503 with the reason.

use kontiki_amqp::topology::VirtualHost;
use kontiki_broker::cluster::NodeDescription;
use serde_json::{Value, json};

use crate::call::RequestContext;
use crate::response::{ApiError, Result};
use crate::{messages, queues};

const ALIVENESS_QUEUE: &str = "aliveness-test";

/// Whether a node has a disk alarm. There is no memory alarm: publishers are throttled instead.
pub(crate) fn has_alarm(node: &NodeDescription) -> bool {
    !node.is_removed() && node.disk.is_some_and(|disk| disk.low)
}

pub(crate) fn check(call: &RequestContext, path: &[&str]) -> Result<Value> {
    let (cluster, this_node) = (call.broker.overview(), call.session.node());
    let mut alarms = cluster.nodes.iter().filter(|node| has_alarm(node));
    let low = |node: &NodeDescription| format!("node {} is low on disk space", node.node);
    let problem = match *path {
        ["alarms"] => alarms.next().map(low),
        ["local-alarms"] => alarms.find(|node| node.node == this_node).map(low),
        ["node" | "virtual-hosts" | "is-in-service" | "ready-to-serve-clients"]
        | ["metadata-store", "initialized", ..] => call.broker.is_ready().err(),
        ["node-is-quorum-critical" | "node-is-mirror-sync-critical"] => {
            let mut own = cluster
                .shards
                .iter()
                .filter(|it| it.voters.len() > 1 && it.voters.contains(&this_node));
            let critical = own.find(|shard| shard.at_risk || !shard.has_quorum);
            critical.map(|it| format!("shard {} would have no quorum without this node", it.shard))
        }
        ["port-listener", port] => {
            let port: u16 =
                port.parse().map_err(|_| ApiError::bad_request("invalid port number"))?;
            let found = call.ports.iter().any(|listener| listener.port == port);
            (!found).then(|| format!("no listener on port {port}"))
        }
        ["protocol-listener", protocols] => {
            let missing = protocols.split(',').find(|name| !has_listener(call, name));
            missing.map(|name| format!("no listener for {name}"))
        }
        ["certificate-expiration", count, unit] => expiring(call, count, unit)?,
        _ => return Err(ApiError::not_found()),
    };
    problem.map_or(Ok(json!({ "status": "ok" })), |reason| Err(ApiError::unavailable(reason)))
}

fn has_listener(call: &RequestContext, protocol: &str) -> bool {
    let protocol = protocol.to_lowercase();
    let protocol = match protocol.as_str() {
        "amqp091" | "amqp0.9.1" | "amqp0-9-1" => "amqp",
        "amqps" => "amqp/ssl",
        "management" => "http",
        other => other,
    };
    call.ports.iter().any(|listener| listener.protocol == protocol)
}

fn expiring(call: &RequestContext, count: &str, unit: &str) -> Result<Option<String>> {
    let count: u16 = count.parse().map_err(|_| {
        ApiError::bad_request("invalid time span: expected an integer from 0 to 65535")
    })?;
    let days = match unit {
        "days" => 1,
        "weeks" => 7,
        "months" => 30,
        "years" => 365,
        _ => {
            return Err(ApiError::bad_request(
                "invalid unit: expected days, weeks, months or years",
            ));
        }
    };
    let until_s = call.session.wall_ms() / 1_000 + i64::from(count) * days * 86_400;
    let found = call.ports.iter().find(|it| it.expires_s().is_some_and(|end| end < until_s));
    Ok(found.map(|it| format!("the certificate of port {} expires within {count} {unit}", it.port)))
}

/// Declares a queue, publishes to it and consumes from it.
pub(crate) async fn aliveness(host: &VirtualHost) -> Result<Value> {
    queues::put(host, ALIVENESS_QUEUE, &json!({ "durable": false })).await?;
    let message =
        json!({ "routing_key": ALIVENESS_QUEUE, "payload": "test", "payload_encoding": "string" });
    messages::publish(host, "", &message).await?;
    let one = json!({ "count": 1, "ackmode": "ack_requeue_false", "encoding": "auto" });
    if messages::get(host, ALIVENESS_QUEUE, &one).await?.is_empty() {
        return Err(ApiError::unavailable("test message was not received"));
    }
    Ok(json!({ "status": "ok" }))
}
