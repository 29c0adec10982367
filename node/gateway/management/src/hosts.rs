//! Virtual host endpoints and metadata.

use http::StatusCode;
use kontiki_amqp::topology::{QueueType, VirtualHost};
use kontiki_broker::{Component, Parameter, ParameterKey};
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::call::RequestContext;
use crate::clients::node_name;
use crate::fields::{self, merged};
use crate::listing::Listing;
use crate::response::{ApiError, Result};
use crate::statistics::Statistics;
use crate::{parameters, queues};

const QUEUE_TYPE: &str = "default_queue_type";
const TRACING: &str = "tracing";
pub(crate) const PROTECTED: &str = "protected_from_deletion";

pub(crate) async fn list(call: &RequestContext, mut list: Listing<'_>) -> Result<()> {
    let hosts = call.readable_hosts(None)?;
    for host in &hosts {
        if list.admits(host.name()).await? {
            list.push(get(call, host, hosts.len()).await?).await?;
        }
    }
    list.finish().await
}

/// Describes a virtual host, as one of `objects` in a response.
pub(crate) async fn get(
    call: &RequestContext,
    host: &VirtualHost,
    objects: usize,
) -> Result<Value> {
    let (_, trends) = queues::trends(host).await?;
    let (statistics, trends) = (Statistics::new(call, objects), Vec::from_iter(&trends));
    let cluster = call.broker.overview();
    let nodes = cluster.nodes.iter().filter(|node| !node.is_removed());
    let states: Value = nodes
        .map(|it| (node_name(it.node.0), if it.reachable { "running" } else { "nodedown" }))
        .collect();
    let more = json!({
        TRACING: false, "cluster_state": states, "message_stats": statistics.message_stats(&trends),
    });
    Ok(merged(merged(more, definition(host)), statistics.lengths(&trends)))
}

pub(crate) fn definition(host: &VirtualHost) -> Value {
    let row = host.session().parameter(&ParameterKey::new(Component::Host, host.name(), ""));
    let all = merged(defaults(), row.as_deref().map(parameters::document).unwrap_or_default());
    let mut metadata = all.as_object().cloned().unwrap_or_default();
    metadata.remove(TRACING);
    merged(json!({ "name": host.name(), "metadata": metadata }), all)
}

/// Returns a virtual host's metadata after an update. Fields that the request omits keep their
/// values: RabbitMQ resets them, but programs written for earlier releases rely on this.
pub(crate) fn metadata(before: Option<&Parameter>, body: &Value) -> Result<Value> {
    let body = &merged(body.clone(), body["metadata"].clone());
    let mut metadata = merged(defaults(), before.map_or_else(defaults, parameters::document));
    if !body["description"].is_null() {
        metadata["description"] = fields::text(body, "description")?.into();
    }
    if !body["tags"].is_null() {
        metadata["tags"] = fields::tags(body)?.into();
    }
    for name in [PROTECTED, TRACING] {
        if !body[name].is_null() {
            metadata[name] = fields::flag(body, name, false)?.into();
        }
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

fn defaults() -> Value {
    json!({ "description": "", "tags": [], QUEUE_TYPE: "classic" })
}
