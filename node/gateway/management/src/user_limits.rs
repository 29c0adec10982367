//! User limits and topic permissions. `max-connections` is the user's connection quota. Kontiki
//! cannot restrict a user's channels or routing keys, so it accepts only values that allow all.

use kontiki_broker::access::{QuotaChange, User};
use kontiki_broker::{Component, ParameterKey};
use serde_json::{Value, json};

use crate::call::RequestContext;
use crate::response::{ApiError, ApiResponse, Result};
use crate::{fields, parameters, users};

const CONNECTIONS: &str = "max-connections";
const CHANNELS: &str = "max-channels";

pub(crate) fn of(call: &RequestContext, user: &User) -> Option<Value> {
    // A quota cannot tell an explicit "unlimited" from none.
    let written = parameters::user_fields(call, &user.name);
    let quota = user.quota.map(|quota| i64::from(quota.connections)).filter(|it| *it > 0);
    let limits = [
        (CONNECTIONS, quota.or(written[CONNECTIONS].as_i64())),
        (CHANNELS, written[CHANNELS].as_i64()),
    ];
    let limits: Value = limits.into_iter().filter(|(_, value)| value.is_some()).collect();
    (limits != json!({})).then_some(limits)
}

/// Lists the limits of one user, or of all users that have any.
pub(crate) fn list(call: &RequestContext, name: Option<&str>) -> Result<Vec<Value>> {
    let mut all = users::all(call)?;
    all.retain(|user| name.is_none_or(|name| user.name == name));
    let row = |user: &User| Some(json!({ "user": user.name, "value": of(call, user)? }));
    Ok(all.iter().filter_map(|user| row(user)).collect())
}

pub(crate) async fn put(call: &RequestContext, user: &str, limit: &str, body: &Value) -> Result {
    users::get(call, user)?;
    let value = fields::number::<i64>(body, "value")?;
    let response = match (limit, value) {
        (CONNECTIONS, 0) => Err(ApiError::bad_request(
            "max-connections cannot be 0: disable the user with `kontiki user alter`",
        )),
        // A negative limit means unlimited, like a quota of 0.
        (CONNECTIONS, value) => {
            set_connections(call, user, value.max(0).try_into().unwrap_or(u32::MAX)).await
        }
        (CHANNELS, ..0) => Ok(ApiResponse::NoContent),
        (CHANNELS, _) => Err(ApiError::bad_request(
            "max-channels must be -1: limit max-connections and amqp.channels_max instead",
        )),
        _ => Err(unknown_limit(limit)),
    }?;
    parameters::set_user_field(call, user, limit, json!((value < 0).then_some(value))).await?;
    Ok(response)
}

/// Gives a user the limit that users without a quota have.
pub(crate) async fn delete(call: &RequestContext, user: &str, limit: &str) -> Result<()> {
    let found = users::find(call, user)?.ok_or_else(ApiError::not_found)?;
    match limit {
        CONNECTIONS if found.quota.is_some() => {
            let default = call.broker.authenticator().default_quota();
            set_connections(call, user, default.connections).await?;
        }
        CONNECTIONS | CHANNELS => {}
        _ => return Err(unknown_limit(limit)),
    }
    parameters::set_user_field(call, user, limit, Value::Null).await
}

async fn set_connections(call: &RequestContext, user: &str, connections: u32) -> Result {
    let change = QuotaChange { connections: Some(connections), ..QuotaChange::default() };
    call.session.alter_user_limits(user.to_owned(), change).await?;
    Ok(ApiResponse::NoContent)
}

fn unknown_limit(limit: &str) -> ApiError {
    ApiError::bad_request(format!("limit {limit}: expected {CONNECTIONS} or {CHANNELS}"))
}

/// Fails unless a topic permission allows every routing key, which is the same as having none.
pub(crate) fn check_topic_permission(permission: &Value) -> Result<()> {
    let allows_all = |name: &str| matches!(permission[name].as_str(), Some(".*" | "^.*" | "^.*$"));
    if allows_all("write") && allows_all("read") {
        return Ok(());
    }
    Err(ApiError::bad_request(
        "topic permissions that restrict routing keys are not supported: use .* for write and \
         read, or remove them",
    ))
}

/// Returns a user's topic permissions in a virtual host, or fails if there are none.
pub(crate) fn topic_permissions(
    call: &RequestContext,
    host: &str,
    user: &str,
) -> Result<Vec<Value>> {
    let mut all = parameters::list(call, Component::TopicPermission, Some(host))?;
    all.retain(|one| one["user"] == user);
    all.sort_by(|one, other| one["exchange"].as_str().cmp(&other["exchange"].as_str()));
    if all.is_empty() { Err(ApiError::not_found()) } else { Ok(all) }
}

pub(crate) async fn put_topic_permission(
    call: &RequestContext,
    host: &str,
    user: &str,
    body: &Value,
) -> Result {
    call.host(host)?;
    check_topic_permission(body)?;
    let existed = topic_permissions(call, host, user).is_ok();
    let exchange = fields::text_or(body, "exchange", "")?;
    let value =
        json!({ "user": user, "exchange": exchange, "write": body["write"], "read": body["read"] });
    parameters::store(call, topic_key(host, user, exchange), &value).await?;
    Ok(ApiResponse::put(existed))
}

/// Deletes a user's topic permission for one exchange, or `None` for all.
pub(crate) async fn delete_topic_permissions(
    call: &RequestContext,
    host: &str,
    user: &str,
    only: Option<&str>,
) -> Result<()> {
    for permission in topic_permissions(call, host, user)? {
        let exchange = fields::text(&permission, "exchange")?;
        if only.is_none_or(|only| only == exchange) {
            call.session.clear_parameter(topic_key(host, user, exchange)).await?;
        }
    }
    Ok(())
}

fn topic_key(host: &str, user: &str, exchange: &str) -> ParameterKey {
    let exchange = exchange.replace('%', "%25").replace(':', "%3A");
    ParameterKey::new(Component::TopicPermission, host, &format!("{exchange}:{user}"))
}
