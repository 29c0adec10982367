//! Imports definitions exported by RabbitMQ or by this API. Existing queues and exchanges are left
//! unchanged; users, permissions and policies are replaced. An import is not atomic, but is safe to
//! retry.

use futures_util::future::try_join_all;
use http::StatusCode;
use kontiki_broker::Component;
use kontiki_broker::access::{Permission, is_rabbitmq_hash_of};
use serde_json::Value;

use crate::answer::{Answer, Failure, Result};
use crate::bindings::Ends;
use crate::call::{Call, Tag};
use crate::fields::{self, text};
use crate::{exchanges, parameters, queues, users};

/// Definition lists in dependency order, each with the number of items imported concurrently.
const OF_CLUSTER: [(&str, usize); 5] = [
    ("users", 4),
    ("vhosts", 32),
    ("permissions", 32),
    ("topic_permissions", 1),
    ("global_parameters", 32),
];
const OF_HOST: [(&str, usize); 5] =
    [("parameters", 1), ("policies", 1), ("queues", 32), ("exchanges", 32), ("bindings", 64)];

pub(crate) async fn import(call: &Call, only: Option<&str>, body: &Value) -> Result {
    call.needs(Tag::Administrator)?;
    let lists = if only.is_some() { OF_HOST.to_vec() } else { [OF_CLUSTER, OF_HOST].concat() };
    for (list, _) in &lists {
        for item in fields::list(body, list)? {
            check(list, item).map_err(|failure| about(list, item, failure))?;
        }
    }
    for (list, at_once) in lists {
        for items in fields::list(body, list)?.chunks(at_once) {
            try_join_all(items.iter().map(|item| async move {
                Box::pin(add(call, only, list, item))
                    .await
                    .map_err(|failure| about(list, item, failure))
            }))
            .await?;
        }
    }
    Ok(Answer::Done)
}

/// Rejects RabbitMQ features that this cluster does not support. Runs before anything is changed.
fn check(list: &str, item: &Value) -> Result<()> {
    match list {
        "users" => users::check_hash(fields::text_or(item, "password_hash", "")?),
        "topic_permissions" => Err(Failure::bad("not supported: remove them from the definitions")),
        "parameters" => parameters::runtime_component(text(item, "component")?).map(drop),
        "policies" => parameters::policy(Component::Policy, item).map(drop),
        "permissions" => Ok(Permission::parse(&item.to_string()).map(drop)?),
        _ => Ok(()),
    }
}

async fn add(call: &Call, only: Option<&str>, list: &str, item: &Value) -> Result {
    let host = || only.map_or_else(|| text(item, "vhost"), Ok);
    let name = || text(item, "name");
    match list {
        "users" => add_user(call, name()?, item.clone()).await,
        "vhosts" => parameters::put(call, Component::Host, name()?, "", item).await,
        "permissions" => {
            parameters::put(call, Component::Permission, host()?, text(item, "user")?, item).await
        }
        "global_parameters" if name()? == "internal_cluster_id" => Ok(Answer::Done),
        "global_parameters" => parameters::put(call, Component::Global, "/", name()?, item).await,
        "parameters" => {
            parameters::put_runtime(call, text(item, "component")?, host()?, name()?, item).await
        }
        "policies" => parameters::put(call, Component::Policy, host()?, name()?, item).await,
        "bindings" => {
            let (from, to) = (text(item, "source")?, text(item, "destination")?);
            if from.is_empty() || from.starts_with("amq.rabbitmq.") || to.starts_with("amq.gen-") {
                return Ok(Answer::Done);
            }
            Ends::new(from, text(item, "destination_type")?, to)?
                .bind(&call.host(host()?)?, item)
                .await
        }
        _ => {
            let (host, name) = (call.host(host()?)?, name()?);
            match list {
                _ if name.starts_with("amq.") => Ok(Answer::Done),
                "queues" if host.inspect_queue(name).is_err() => {
                    queues::put(&host, name, item).await
                }
                "exchanges" if host.exchange(name).is_err() => {
                    exchanges::put(&host, name, item).await
                }
                _ => Ok(Answer::Done),
            }
        }
    }
}

async fn add_user(call: &Call, name: &str, mut user: Value) -> Result {
    let hash = fields::text_or(&user, "password_hash", "")?;
    // RabbitMQ restricts its default administrator to localhost, but the gRPC and Kafka listeners
    // would not.
    if name == "guest" && (is_rabbitmq_hash_of(hash, "guest") || user["password"] == "guest") {
        tracing::warn!("skipped import of user guest: it has the default password");
        return Ok(Answer::Done);
    }
    // Kontiki's exports contain no password hashes: keep the existing password.
    if hash.is_empty() {
        user["password_hash"] = Value::Null;
    }
    users::put(call, name, &user).await
}

fn about(list: &str, item: &Value, Failure { status, reason }: Failure) -> Failure {
    let name = ["name", "user", "source"].into_iter().find_map(|field| item[field].as_str());
    let status = if status == StatusCode::NOT_FOUND { StatusCode::BAD_REQUEST } else { status };
    Failure::new(status, format!("{list}, '{}': {reason}", name.unwrap_or_default()))
}
