//! Routes under `/api/`, by HTTP method. Health check routes are in `health`.

use kontiki_amqp::topology::Destination;
use kontiki_broker::Component::{
    Global, Host, Limit, OperatorPolicy, Permission, Policy, TopicPermission,
};
use kontiki_broker::access::rabbitmq_hash;
use serde_json::{Value, json};

use crate::bindings::BindingEndpoints;
use crate::call::{RequestContext, Tag};
use crate::clients::RowKind::{Channels, Connections};
use crate::listing::{self, Listing};
use crate::output::Output;
use crate::response::{ApiError, ApiResponse, Result};
use crate::{
    bindings, clients, cluster, exchanges, export, features, fields, health, hosts, import,
    messages, nodes, parameters, permissions, queues, user_limits, users,
};

/// Writes the response to a `GET`. Lists that can be long are written row by row.
pub(crate) async fn get(call: &RequestContext, path: &[&str], out: &mut Output) -> Result<()> {
    let (query, second) = (&call.query, path.get(1).copied());
    let (source, destination) = match *path {
        ["definitions" | "all-configuration"] | ["definitions", _] => {
            return export::export(call, second, out).await;
        }
        ["vhosts"] => return hosts::list(call, Listing::new(query, out)?).await,
        ["queues"] | ["queues", _] => {
            let host = second.filter(|name| *name != "detailed");
            return queues::list(call, host, Listing::new(query, out)?).await;
        }
        ["exchanges"] | ["exchanges", _] => {
            return exchanges::list(call, second, Listing::new(query, out)?).await;
        }
        ["bindings"] | ["bindings", _] => (None, None),
        ["bindings", _, "e", from, kind, to] => {
            let BindingEndpoints { source, destination } = BindingEndpoints::new(from, kind, to)?;
            (Some(source), Some(destination))
        }
        ["queues", host, name, "bindings"] => {
            (None, Some(Destination::Queue(call.readable_host(host)?.inspect_queue(name)?.name)))
        }
        ["exchanges", host, name, "bindings", end @ ("source" | "destination")] => {
            let name = call.readable_host(host)?.exchange(exchanges::name(name))?.name;
            if end == "source" {
                (Some(name), None)
            } else {
                (None, Some(Destination::Exchange(name)))
            }
        }
        _ => return listing::write(Box::pin(get_value(call, path)).await?, query, out).await,
    };
    let (hosts, list) = (call.readable_hosts(second)?, Listing::new(query, out)?);
    bindings::list(&hosts, source.as_deref(), destination.as_ref(), list).await
}

async fn get_value(call: &RequestContext, path: &[&str]) -> Result<Value> {
    let list = match *path {
        ["overview"] => return cluster::overview(call).await,
        ["cluster-name"] => return Ok(json!({ "name": cluster::name(call)? })),
        ["version"] => return Ok(cluster::RABBITMQ_VERSION.into()),
        ["whoami"] => return Ok(users::whoami(call)),
        ["auth", "hash_password", text] => return Ok(json!({ "ok": rabbitmq_hash(text) })),
        ["aliveness-test", host] => return health::aliveness(&call.host(host)?).await,
        ["nodes"] => nodes::list(call).await?,
        ["nodes", name] => return find_by_name(nodes::list(call).await?, name),
        ["nodes", name, "memory"] => {
            return Ok(nodes::memory(&find_by_name(nodes::list(call).await?, name)?));
        }
        ["vhosts", host] => return hosts::get(call, &call.readable_host(host)?, 1).await,
        ["queues", host, name] => return queues::get(call, host, name).await,
        ["exchanges", host, name] => return exchanges::get(&call.readable_host(host)?, name),
        ["bindings", host, "e", from, kind, to, key] => {
            return BindingEndpoints::new(from, kind, to)?.get(&call.readable_host(host)?, key);
        }
        ["connections"] => clients::list(call, Connections, &[]).await,
        ["connections", "username", user] => {
            clients::list(call, Connections, &[("/user", user)]).await
        }
        ["connections", name] => {
            return find_by_name(clients::list(call, Connections, &[("/name", name)]).await, name);
        }
        ["connections", name, "channels"] => {
            clients::list(call, Channels, &[("/connection_details/name", name)]).await
        }
        ["vhosts", host, "connections"] => {
            clients::list(call, Connections, &[("/vhost", host)]).await
        }
        ["vhosts", host, "channels"] => clients::list(call, Channels, &[("/vhost", host)]).await,
        ["channels"] => clients::list(call, Channels, &[]).await,
        ["channels", name] => {
            return find_by_name(clients::list(call, Channels, &[("/name", name)]).await, name);
        }
        ["consumers"] => clients::consumers_of(call, &[]).await,
        ["consumers", host] => clients::consumers_of(call, &[("/queue/vhost", host)]).await,
        _ => return get_setting(call, path),
    };
    Ok(list.into())
}

fn get_setting(call: &RequestContext, path: &[&str]) -> Result<Value> {
    let second = path.get(1).copied();
    let list = match *path {
        ["users"] => users::list(call)?,
        ["users", "without-permissions"] => users::without_permissions(call)?,
        ["users", name] => return users::get(call, name),
        ["users", name, kind @ ("permissions" | "topic-permissions")] => {
            users::get(call, name)?;
            let component = if kind == "permissions" { Permission } else { TopicPermission };
            filter_by(parameters::list(call, component, None)?, "user", name)
        }
        ["topic-permissions"] | ["vhosts", _, "topic-permissions"] => {
            parameters::list(call, TopicPermission, second)?
        }
        ["topic-permissions", host, user] => user_limits::topic_permissions(call, host, user)?,
        ["permissions"] | ["vhosts", _, "permissions"] => {
            parameters::list(call, Permission, second)?
        }
        ["permissions", host, user] => return parameters::get(call, Permission, host, user),
        ["policies"] | ["policies", _] => parameters::list(call, Policy, second)?,
        ["policies", host, name] => return parameters::get(call, Policy, host, name),
        ["operator-policies"] | ["operator-policies", _] => {
            parameters::list(call, OperatorPolicy, second)?
        }
        ["operator-policies", host, name] => {
            return parameters::get(call, OperatorPolicy, host, name);
        }
        ["global-parameters"] => parameters::list(call, Global, None)?,
        ["global-parameters", name] => return parameters::get(call, Global, "/", name),
        ["vhost-limits"] | ["vhost-limits", _] => parameters::limits(call, second)?,
        ["parameters"] => parameters::runtime(call, None)?,
        ["parameters", component] | ["parameters", component, _] => {
            filter_by(parameters::runtime(call, path.get(2).copied())?, "component", component)
        }
        ["parameters", component, host, name] => {
            let all = parameters::runtime(call, Some(host))?;
            return find_by_name(filter_by(all, "component", component), name);
        }
        ["user-limits"] | ["user-limits", _] => user_limits::list(call, second)?,
        ["feature-flags"] => features::list(),
        // Unsupported features that tools query anyway: return empty lists.
        ["extensions"] | ["deprecated-features", ..] | ["auth", "attempts", ..] => Vec::new(),
        ["stream", "connections" | "publishers" | "consumers", ..] if path.len() <= 3 => Vec::new(),
        _ => return Err(ApiError::not_found()),
    };
    Ok(list.into())
}

pub(crate) async fn put(call: &RequestContext, path: &[&str], body: &Value) -> Result {
    let (component, host, name) = match *path {
        ["queues", host, name] => return queues::put(&call.host(host)?, name, body).await,
        ["exchanges", host, name] => return exchanges::put(&call.host(host)?, name, body).await,
        ["users", name] => return users::put(call, name, body).await,
        ["parameters", component, host, name] => {
            return parameters::put_runtime(call, component, host, name, body).await;
        }
        ["feature-flags", name, "enable"] => return features::enable(call, name),
        ["user-limits", user, limit] => return user_limits::put(call, user, limit, body).await,
        ["permissions", host, user] => return permissions::put(call, host, user, body).await,
        ["topic-permissions", host, user] => {
            users::get(call, user)?;
            return user_limits::put_topic_permission(call, host, user, body).await;
        }
        ["cluster-name"] => {
            let body = json!({ "value": fields::text(body, "name")? });
            return parameters::put(call, Global, "/", cluster::NAME, &body)
                .await
                .map(|_| ApiResponse::NoContent);
        }
        _ => parameter_at(path)?,
    };
    parameters::put(call, component, host, name, body).await
}

pub(crate) async fn post(call: &RequestContext, path: &[&str], body: &Value) -> Result {
    match *path {
        ["definitions" | "all-configuration"] | ["definitions", _] => {
            import::import(call, path.get(1).copied(), body).await
        }
        ["bindings", host, "e", from, kind, to] => {
            BindingEndpoints::new(from, kind, to)?.bind(&call.host(host)?, body).await
        }
        ["exchanges", host, name, "publish"] => {
            messages::publish(&call.host(host)?, name, body).await.map(ApiResponse::Json)
        }
        ["queues", host, name, "get"] => messages::get(&call.host(host)?, name, body)
            .await
            .map(|all| ApiResponse::Json(all.into())),
        ["users", "bulk-delete"] => users::bulk_delete(call, body).await,
        ["vhosts", host, "deletion", "protection"] => protect(call, host, true).await,
        // The cluster balances its leaders continuously.
        ["rebalance", "queues"] => {
            call.require_tag(Tag::Administrator).map(|()| ApiResponse::NoContent)
        }
        _ => Err(ApiError::not_found()),
    }
}

pub(crate) async fn delete(call: &RequestContext, path: &[&str]) -> Result<()> {
    match *path {
        ["queues", host, name] => {
            let host = call.host(host)?;
            host.inspect_queue(name)?;
            host.try_unlock(name).await;
            host.delete_queue(name, call.query_flag("if-unused"), call.query_flag("if-empty"))
                .await?;
        }
        ["queues", host, name, "contents"] => {
            call.host(host)?.purge_queue(name).await?;
        }
        ["exchanges", host, name] => {
            let (host, name) = (call.host(host)?, exchanges::name(name));
            host.exchange(name)?;
            host.delete_exchange(name, call.query_flag("if-unused")).await?;
        }
        ["bindings", host, "e", from, kind, to, key] => {
            BindingEndpoints::new(from, kind, to)?.unbind(&call.host(host)?, key).await?
        }
        ["connections", "username", user] => {
            clients::close(call, ("/user", user)).await;
        }
        ["connections", name] => {
            find_by_name(clients::close(call, ("/name", name)).await, name)?;
        }
        ["users", name] => {
            call.require_tag(Tag::Administrator)?;
            call.session.delete_user(name.to_owned()).await?;
        }
        ["user-limits", user, limit] => {
            user_limits::delete(call, user, limit).await?;
        }
        ["topic-permissions", host, user] | ["topic-permissions", host, user, _] => {
            user_limits::delete_topic_permissions(call, host, user, path.get(3).copied()).await?;
        }
        ["vhosts", host, "deletion", "protection"] => {
            protect(call, host, false).await?;
        }
        ["parameters", "vhost-limits", host, name] => {
            parameters::limits(call, Some(host))?.first().ok_or_else(ApiError::not_found)?;
            parameters::put_runtime(call, "vhost-limits", host, name, &Value::Null).await?;
        }
        _ => {
            let (component, host, name) = parameter_at(path)?;
            parameters::delete(call, component, host, name).await?;
        }
    }
    Ok(())
}

async fn protect(call: &RequestContext, host: &str, is_protected: bool) -> Result {
    let mut body = hosts::definition(&call.host(host)?)["metadata"].take();
    body[hosts::PROTECTED] = is_protected.into();
    Box::pin(parameters::put(call, Host, host, "", &body)).await
}

fn parameter_at<'a>(path: &[&'a str]) -> Result<(kontiki_broker::Component, &'a str, &'a str)> {
    match *path {
        ["vhosts", host] => Ok((Host, host, "")),
        ["permissions", host, user] => Ok((Permission, host, user)),
        ["policies", host, name] => Ok((Policy, host, name)),
        ["operator-policies", host, name] | ["parameters", "operator_policy", host, name] => {
            Ok((OperatorPolicy, host, name))
        }
        ["vhost-limits", host, name] => Ok((Limit, host, name)),
        ["global-parameters", name] => Ok((Global, "/", name)),
        _ => Err(ApiError::not_found()),
    }
}

fn filter_by(mut all: Vec<Value>, field: &str, value: &str) -> Vec<Value> {
    all.retain(|one| one[field] == value);
    all
}

fn find_by_name(all: Vec<Value>, name: &str) -> Result<Value> {
    filter_by(all, "name", name).pop().ok_or_else(ApiError::not_found)
}
