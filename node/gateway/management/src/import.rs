//! Imports definitions exported by RabbitMQ or by this API. Existing queues and exchanges are left
//! unchanged; users, permissions and policies are replaced. An import is not atomic, but is safe to
//! retry.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use http::StatusCode;
use kontiki_broker::Component;
use kontiki_broker::access::{PASSWORD_BYTES_MIN, Permission, is_rabbitmq_hash_of, rabbitmq_hash};
use serde_json::{Value, json};

use crate::bindings::BindingEndpoints;
use crate::call::{RequestContext, Tag};
use crate::fields::{self, merged, text};
use crate::response::{ApiError, ApiResponse, Result};
use crate::{exchanges, parameters, permissions, queues, user_limits, users};

/// The cluster-wide sections of a definitions file, in import order. Each number is how many of the
/// section's items are imported concurrently.
const CLUSTER_LISTS: [(&str, usize); 5] = [
    ("vhosts", 32),
    ("users", 4),
    ("permissions", 32),
    ("topic_permissions", 32),
    ("global_parameters", 32),
];
const VHOST_LISTS: [(&str, usize); 5] =
    [("parameters", 1), ("policies", 1), ("queues", 32), ("exchanges", 32), ("bindings", 64)];
/// The components of parameters, and the keys of policies, that move messages between brokers.
const LINK_KINDS: [&str; 4] =
    ["shovel", "federation-upstream", "federation-upstream-set", "federation-upstream-pattern"];
/// The query parameter with which an import leaves them out.
const SKIP_FLAG: &str = "skip_links";
/// The name and the password of RabbitMQ's default user.
const GUEST: &str = "guest";
/// The exchanges that every virtual host has.
const BUILT_IN_EXCHANGES: [&str; 6] =
    ["", "amq.direct", "amq.fanout", "amq.topic", "amq.headers", "amq.match"];

pub(crate) async fn import(call: &RequestContext, only: Option<&str>, body: &Value) -> Result {
    call.require_tag(Tag::Administrator)?;
    only.map(|host| call.host(host)).transpose()?;
    let lists =
        if only.is_some() { VHOST_LISTS.to_vec() } else { [CLUSTER_LISTS, VHOST_LISTS].concat() };
    let may_skip = call.query_flag(SKIP_FLAG);
    let (mut body, mut skipped) = without_links(body);
    doubt_users(&mut body);
    if let Some(first) = skipped.first().filter(|_| !may_skip) {
        let [list, name, kind] =
            ["list", "name", "skipped"].map(|it| first[it].as_str().unwrap_or_default());
        return Err(ApiError::bad_request(format!(
            "{list}, '{name}': {kind} is not supported: to import the rest, add ?{SKIP_FLAG}=true \
             to the URL"
        )));
    }
    if only.is_none() {
        skipped.extend(skip_users(call, &mut body)?);
    }
    for (list, _) in &lists {
        skipped.extend(skip_items(list, &mut body));
    }
    let body = &body;
    for (list, _) in &lists {
        for item in fields::list(body, list)? {
            check(list, item).map_err(|failure| with_item_context(list, item, failure))?;
        }
    }
    if only.is_none() {
        check_users_exist(call, body)?;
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
    Ok(if may_skip || !skipped.is_empty() {
        ApiResponse::Json(json!({ "skipped": skipped }))
    } else {
        ApiResponse::NoContent
    })
}

/// Older releases of Kontiki export neither passwords nor origins, so their users may be local.
fn doubt_users(body: &mut Value) {
    let is_own = body["product_name"] == "Kontiki";
    let users = body.get_mut("users").and_then(Value::as_array_mut).filter(|_| is_own);
    for user in users.into_iter().flatten().filter_map(Value::as_object_mut) {
        user.entry("origin").or_insert_with(|| "unknown".into());
    }
}

/// Returns the definitions without shovels and federation, and a description of each removed item.
/// A policy keeps its other keys, and so still overrides the policies of lower priority.
fn without_links(body: &Value) -> (Value, Vec<Value>) {
    let (mut body, mut skipped) = (body.clone(), Vec::new());
    // Only the name is reported, because the URIs of a shovel or upstream contain passwords.
    let mut skip = |list: &str, item: &Value, kind: &str| {
        let (vhost, name) = (&item["vhost"], &item["name"]);
        skipped.push(json!({ "list": list, "vhost": vhost, "name": name, "skipped": kind }));
    };
    if let Some(parameters) = body.get_mut("parameters").and_then(Value::as_array_mut) {
        parameters.retain(|item| {
            let kind = LINK_KINDS.into_iter().find(|kind| item["component"] == *kind);
            kind.inspect(|kind| skip("parameters", item, kind)).is_none()
        });
    }
    if let Some(policies) = body.get_mut("policies").and_then(Value::as_array_mut) {
        policies.retain_mut(|item| {
            let Some(keys) = item.get_mut("definition").and_then(Value::as_object_mut) else {
                return true;
            };
            let removed =
                Vec::from_iter(LINK_KINDS.into_iter().filter(|it| keys.remove(*it).is_some()));
            let is_left = removed.is_empty() || !keys.is_empty();
            removed.into_iter().for_each(|kind| skip("policies", item, kind));
            is_left
        });
    }
    (body, skipped)
}

/// Removes the users that must not be created, with their permissions, and describes each item.
fn skip_users(call: &RequestContext, body: &mut Value) -> Result<Vec<Value>> {
    let administrators = call.session.list_file_administrators()?.into_iter();
    let mut reasons =
        BTreeMap::from_iter(administrators.map(|name| (name, "user of the administrator file")));
    // RabbitMQ has `guest` even if a file does not list it, and allows it only from localhost.
    // Kontiki's listeners have no such rule.
    let guests =
        Vec::from_iter(fields::list(body, "users")?.iter().filter(|it| it["name"] == GUEST));
    let is_built_in = guests.is_empty() && users::find(call, GUEST)?.is_none();
    let has_default_password = |user: &Value| {
        let hash = user["password_hash"].as_str().unwrap_or_default();
        is_rabbitmq_hash_of(hash, GUEST) || user["password"] == GUEST
    };
    if is_built_in || guests.into_iter().any(has_default_password) {
        reasons.insert(GUEST.to_owned(), "guest with the default password");
    }
    let mut skipped = Vec::new();
    for list in ["users"].into_iter().chain(permissions::LISTS) {
        let field = if list == "users" { "name" } else { "user" };
        let Some(items) = body.get_mut(list).and_then(Value::as_array_mut) else { continue };
        items.retain(|item| {
            let (vhost, name) = (&item["vhost"], item[field].as_str().unwrap_or_default());
            let Some(reason) = reasons.get(name) else { return true };
            skipped.push(json!({ "list": list, "vhost": vhost, "name": name, "skipped": reason }));
            false
        });
    }
    Ok(skipped)
}

/// Removes the items of a list that need not or cannot be created, and describes each omission.
fn skip_items(list: &str, body: &mut Value) -> Vec<Value> {
    let mut skipped = Vec::new();
    let Some(items) = body.get_mut(list).and_then(Value::as_array_mut) else { return skipped };
    items.retain(|item| !is_implicit(list, item));
    items.retain(|item| {
        let Some(reason) = omission(list, item) else { return true };
        let (vhost, name) = (&item["vhost"], &item["name"]);
        let mut entry = json!({ "list": list, "vhost": vhost, "name": name, "skipped": reason });
        if list == "bindings" {
            entry["name"] = item["source"].clone();
            entry["destination"] = item["destination"].clone();
        }
        skipped.push(entry);
        // A user is imported without its limits.
        list == "users"
    });
    skipped
}

/// Whether every cluster has this item already.
fn is_implicit(list: &str, item: &Value) -> bool {
    match list {
        "global_parameters" => item["name"] == "internal_cluster_id",
        "exchanges" => BUILT_IN_EXCHANGES.into_iter().any(|name| item["name"] == name),
        "bindings" => item["source"] == "" && item["routing_key"] == item["destination"],
        _ => false,
    }
}

/// Returns why an item, or a part of it, is not imported.
fn omission(list: &str, item: &Value) -> Option<&'static str> {
    let is_reserved = |field: &str, is_exchange: bool| {
        let name = item[field].as_str().unwrap_or_default();
        name.starts_with("amq.") && !(is_exchange && BUILT_IN_EXCHANGES.contains(&name))
    };
    let to_exchange = matches!(item["destination_type"].as_str(), Some("e" | "exchange"));
    match list {
        "users" if item["limits"].as_object().is_some_and(|it| !it.is_empty()) => {
            Some("the user's limits")
        }
        "queues" | "exchanges" if is_reserved("name", list == "exchanges") => Some("reserved name"),
        "bindings" if item["source"] == "" => Some("binding of the default exchange"),
        "bindings" if is_reserved("source", true) => Some("source with a reserved name"),
        "bindings" if is_reserved("destination", to_exchange) => {
            Some("destination with a reserved name")
        }
        _ => None,
    }
}

/// Rejects a permission whose user is neither in the file nor in the cluster, as RabbitMQ does.
fn check_users_exist(call: &RequestContext, body: &Value) -> Result<()> {
    let mut names = permissions::user_names(call)?;
    let listed = fields::list(body, "users")?.iter().filter_map(|user| user["name"].as_str());
    names.extend(listed.map(str::to_owned));
    for list in permissions::LISTS {
        let is_known = |item: &Value| item["user"].as_str().is_some_and(|it| names.contains(it));
        if let Some(item) = fields::list(body, list)?.iter().find(|item| !is_known(item)) {
            let reason = "no such user: add it to users, or remove its permissions";
            return Err(with_item_context(list, item, ApiError::bad_request(reason)));
        }
    }
    Ok(())
}

/// Rejects RabbitMQ features that this cluster does not support. Runs before anything is changed.
fn check(list: &str, item: &Value) -> Result<()> {
    match list {
        "users" => users::check_hash(fields::text_or(item, "password_hash", "")?),
        "topic_permissions" => user_limits::check_topic_permission(item),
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
        "permissions" => permissions::put(call, host()?, text(item, "user")?, item).await,
        "topic_permissions" => {
            let host = fields::text_or(item, "vhost", "/")?;
            user_limits::put_topic_permission(call, host, text(item, "user")?, item).await
        }
        "global_parameters" => parameters::put(call, Component::Global, "/", name()?, item).await,
        "parameters" => {
            parameters::put_runtime(call, text(item, "component")?, host()?, name()?, item).await
        }
        "policies" => parameters::put(call, Component::Policy, host()?, name()?, item).await,
        "bindings" => {
            let (from, to) = (text(item, "source")?, text(item, "destination")?);
            BindingEndpoints::new(from, text(item, "destination_type")?, to)?
                .bind(&call.host(host()?)?, item)
                .await
        }
        _ => {
            let (host, name) = (call.host(host()?)?, name()?);
            match list {
                "queues" if host.inspect_queue(name).is_err() => {
                    // RabbitMQ exports the field `type`, but imports only `x-queue-type`.
                    let item = merged(item.clone(), json!({ "type": null }));
                    queues::put(&host, name, &item).await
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
    // Kontiki's exports contain no password hashes: keep the existing password.
    if hash.is_empty() {
        user["password_hash"] = Value::Null;
    }
    // An imported password is already in use, so the minimum length applies to it no more than to
    // an imported hash.
    let short = user["password"].as_str().filter(|it| (1..PASSWORD_BYTES_MIN).contains(&it.len()));
    if let Some(hash) = short.filter(|_| user["password_hash"].is_null()).map(rabbitmq_hash) {
        user = merged(user, json!({ "password": null, "password_hash": hash }));
    }
    // Old RabbitMQ versions export a flag instead of tags.
    if user["tags"].is_null() && fields::flag(&user, "administrator", false)? {
        user["tags"] = "administrator".into();
    }
    let response = users::put(call, name, &user).await?;
    for (host, permission) in fields::object(&user, "permissions")? {
        permissions::put(call, &host, name, &permission).await?;
    }
    Ok(response)
}

fn with_item_context(list: &str, item: &Value, error: ApiError) -> ApiError {
    let ApiError { status, reason, .. } = error;
    let name = ["name", "user", "source"].into_iter().find_map(|field| item[field].as_str());
    let status = if status == StatusCode::NOT_FOUND { StatusCode::BAD_REQUEST } else { status };
    ApiError::new(status, format!("{list}, '{}': {reason}", name.unwrap_or_default()))
}
