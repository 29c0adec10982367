//! Virtual host endpoints and metadata.

use kontiki_amqp::topology::{QueueType, VirtualHost};
use kontiki_broker::{Component, Parameter, ParameterKey};
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::call::RequestContext;
use crate::fields::{self, merged};
use crate::response::{ApiError, Result};
use crate::{parameters, queues};

const QUEUE_TYPE: &str = "default_queue_type";

pub(crate) async fn list(call: &RequestContext, name: Option<&str>) -> Result<Vec<Value>> {
    let mut all = Vec::new();
    for host in call.readable_hosts(name)? {
        let definition = merged(definition(&host), json!({ "tracing": false }));
        all.push(merged(definition, queues::totals(&queues::of_host(&host).await?)));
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
    if fields::text_or(body, QUEUE_TYPE, "undefined")? != "undefined" {
        let kind = QueueType::deserialize(&body[QUEUE_TYPE]);
        let kind =
            kind.map_err(|error| ApiError::bad_request(format!("field {QUEUE_TYPE}: {error}")))?;
        metadata[QUEUE_TYPE] = kind.name().into();
    }
    Ok(metadata)
}

fn stored(row: Option<&Parameter>) -> Value {
    let defaults = json!({ "description": "", "tags": [], QUEUE_TYPE: "classic" });
    merged(defaults, row.map(parameters::document).unwrap_or_default())
}
