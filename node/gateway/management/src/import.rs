//! Imports definitions exported by RabbitMQ or by this API. Existing queues and exchanges are left
//! unchanged; users, permissions and policies are replaced. An import is not atomic, but is safe to
//! retry.

use futures_util::future::try_join_all;
use http::StatusCode;
use kontiki_broker::Component;
use kontiki_broker::access::{Permission, is_rabbitmq_hash_of};
use serde_json::Value;

use crate::bindings::BindingEndpoints;
use crate::call::{RequestContext, Tag};
use crate::fields::{self, text};
use crate::response::{ApiError, ApiResponse, Result};
use crate::{exchanges, parameters, queues, users};

/// The cluster-wide sections of a definitions file, in import order. Each number is how many of the
/// section's items are imported concurrently.
const CLUSTER_LISTS: [(&str, usize); 5] = [
    ("users", 4),
    ("vhosts", 32),
    ("permissions", 32),
    ("topic_permissions", 1),
    ("global_parameters", 32),
];
const VHOST_LISTS: [(&str, usize); 5] =
    [("parameters", 1), ("policies", 1), ("queues", 32), ("exchanges", 32), ("bindings", 64)];

pub(crate) async fn import(call: &RequestContext, only: Option<&str>, body: &Value) -> Result {
    call.require_tag(Tag::Administrator)?;
    let lists =
        if only.is_some() { VHOST_LISTS.to_vec() } else { [CLUSTER_LISTS, VHOST_LISTS].concat() };
    for (list, _) in &lists {
        for item in fields::list(body, list)? {
            check(list, item).map_err(|failure| with_item_context(list, item, failure))?;
        }
    }
    for (list, concurrency) in lists {
        for items in fields::list(body, list)?.chunks(concurrency) {
            try_join_all(items.iter().map(|item| async move {
                Box::pin(add(call, only, list, item))
                    .await
                    .map_err(|failure| with_item_context(list, item, failure))
            }))
            .await?;
        }
    }
    Ok(ApiResponse::NoContent)
}

/// Rejects RabbitMQ features that this cluster does not support. Runs before anything is changed.
fn check(list: &str, item: &Value) -> Result<()> {
    match list {
        "users" => users::check_hash(fields::text_or(item, "password_hash", "")?),
        "topic_permissions" => {
            Err(ApiError::bad_request("not supported: remove them from the definitions"))
        }
        "parameters" => parameters::runtime_component(text(item, "component")?).map(drop),
        "policies" => parameters::policy(Component::Policy, item).map(drop),
        "permissions" => Ok(Permission::parse(&item.to_string()).map(drop)?),
        _ => Ok(()),
    }
}

async fn add(call: &RequestContext, only: Option<&str>, list: &str, item: &Value) -> Result {
    let host = || only.map_or_else(|| text(item, "vhost"), Ok);
    let name = || text(item, "name");
    match list {
        "users" => add_user(call, name()?, item.clone()).await,
        "vhosts" => parameters::put(call, Component::Host, name()?, "", item).await,
        "permissions" => {
            parameters::put(call, Component::Permission, host()?, text(item, "user")?, item).await
        }
        "global_parameters" if name()? == "internal_cluster_id" => Ok(ApiResponse::NoContent),
        "global_parameters" => parameters::put(call, Component::Global, "/", name()?, item).await,
        "parameters" => {
            parameters::put_runtime(call, text(item, "component")?, host()?, name()?, item).await
        }
        "policies" => parameters::put(call, Component::Policy, host()?, name()?, item).await,
        "bindings" => {
            let (from, to) = (text(item, "source")?, text(item, "destination")?);
            if from.is_empty() || from.starts_with("amq.rabbitmq.") || to.starts_with("amq.gen-") {
                return Ok(ApiResponse::NoContent);
            }
            BindingEndpoints::new(from, text(item, "destination_type")?, to)?
                .bind(&call.host(host()?)?, item)
                .await
        }
        _ => {
            let (host, name) = (call.host(host()?)?, name()?);
            match list {
                _ if name.starts_with("amq.") => Ok(ApiResponse::NoContent),
                "queues" if host.inspect_queue(name).is_err() => {
                    queues::put(&host, name, item).await
                }
                "exchanges" if host.exchange(name).is_err() => {
                    exchanges::put(&host, name, item).await
                }
                _ => Ok(ApiResponse::NoContent),
            }
        }
    }
}

async fn add_user(call: &RequestContext, name: &str, mut user: Value) -> Result {
    let hash = fields::text_or(&user, "password_hash", "")?;
    // Do not import `guest` with its default password. RabbitMQ allows that user only from
    // localhost, but Kontiki's gRPC and Kafka listeners have no such rule.
    if name == "guest" && (is_rabbitmq_hash_of(hash, "guest") || user["password"] == "guest") {
        tracing::warn!("skipped import of user guest: it has the default password");
        return Ok(ApiResponse::NoContent);
    }
    // Kontiki's exports contain no password hashes: keep the existing password.
    if hash.is_empty() {
        user["password_hash"] = Value::Null;
    }
    users::put(call, name, &user).await
}

fn with_item_context(list: &str, item: &Value, ApiError { status, reason }: ApiError) -> ApiError {
    let name = ["name", "user", "source"].into_iter().find_map(|field| item[field].as_str());
    let status = if status == StatusCode::NOT_FOUND { StatusCode::BAD_REQUEST } else { status };
    ApiError::new(status, format!("{list}, '{}': {reason}", name.unwrap_or_default()))
}
