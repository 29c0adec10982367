//! Virtual host endpoints and metadata.

use http::StatusCode;
use kontiki_amqp::topology::{QueueType, VirtualHost};
use kontiki_broker::{Component, Parameter, ParameterKey};
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::call::RequestContext;
use crate::clients::node_name;
use crate::fields::{self, merged};
use crate::response::{ApiError, Result};
use crate::statistics::Statistics;
use crate::{parameters, queues};

const QUEUE_TYPE: &str = "default_queue_type";
pub(crate) const PROTECTED: &str = "protected_from_deletion";

pub(crate) async fn list(call: &RequestContext, name: Option<&str>) -> Result<Vec<Value>> {
    let (hosts, mut all) = (call.readable_hosts(name)?, Vec::new());
    let statistics = Statistics::new(call, hosts.len());
    let cluster = call.broker.overview();
    let nodes = cluster.nodes.iter().filter(|node| !node.is_removed());
    let states: Value = nodes
        .map(|it| (node_name(it.node.0), if it.reachable { "running" } else { "nodedown" }))
        .collect();
    for host in hosts {
        let queues = queues::statuses(&host).await?;
        let trends = queues::trends(&queues);
        let more = json!({
            "tracing": false, "cluster_state": states,
            "message_stats": statistics.message_stats(&trends),
        });
        all.push(merged(merged(definition(&host), more), statistics.lengths(&trends)));
    }
    Ok(all)
}

pub(crate) fn definition(host: &VirtualHost) -> Value {
    let row = host.session().parameter(&ParameterKey::new(Component::Host, host.name(), ""));
    let metadata = stored(row.as_deref());
    merged(json!({ "name": host.name(), "metadata": metadata }), metadata)
}

/// Returns a virtual host's metadata after an update. Fields that the request omits keep their
/// values.
pub(crate) fn metadata(before: Option<&Parameter>, body: &Value) -> Result<Value> {
    let body = &merged(body.clone(), body["metadata"].clone());
    let mut metadata = stored(before);
    if !body["description"].is_null() {
        metadata["description"] = fields::text(body, "description")?.into();
    }
    if !body["tags"].is_null() {
        metadata["tags"] = fields::tags(body)?.into();
    }
    if !body[PROTECTED].is_null() {
        metadata[PROTECTED] = fields::flag(body, PROTECTED, false)?.into();
    }
    let kind = fields::text_or(body, QUEUE_TYPE, "")?;
    if !["", "undefined"].contains(&kind) {
        // Some RabbitMQ versions export a module name, such as `rabbit_quorum_queue`.
        let module = kind.strip_prefix("rabbit_").and_then(|it| it.strip_suffix("_queue"));
        let kind = QueueType::deserialize(Value::from(module.unwrap_or(kind)));
        let kind =
            kind.map_err(|error| ApiError::bad_request(format!("field {QUEUE_TYPE}: {error}")))?;
        metadata[QUEUE_TYPE] = kind.name().into();
    }
    Ok(metadata)
}

/// Fails if a virtual host is protected from deletion.
pub(crate) fn check_deletable(host: &VirtualHost) -> Result<()> {
    if definition(host)[PROTECTED] != true {
        return Ok(());
    }
    let reason = format!(
        "virtual host {:?} is protected from deletion: first DELETE its deletion/protection",
        host.name()
    );
    Err(ApiError::new(StatusCode::PRECONDITION_FAILED, reason))
}

fn stored(row: Option<&Parameter>) -> Value {
    let defaults = json!({ "description": "", "tags": [], QUEUE_TYPE: "classic" });
    merged(defaults, row.map(parameters::document).unwrap_or_default())
}
