//! User limits and topic permissions. `max-connections` is the user's connection quota. Kontiki
//! cannot restrict a user's channels or routing keys, so it accepts only values that allow all.

use kontiki_broker::access::{QuotaChange, User};
use serde_json::{Value, json};

use crate::call::RequestContext;
use crate::response::{ApiError, ApiResponse, Result};
use crate::{fields, users};

const CONNECTIONS: &str = "max-connections";
const CHANNELS: &str = "max-channels";

pub(crate) fn of(user: &User) -> Option<Value> {
    let quota = user.quota.filter(|quota| quota.connections > 0)?;
    Some(json!({ CONNECTIONS: quota.connections }))
}

/// Lists the limits of one user, or of all users that have any.
pub(crate) fn list(call: &RequestContext, name: Option<&str>) -> Result<Vec<Value>> {
    let mut all = users::all(call)?;
    all.retain(|user| name.is_none_or(|name| user.name == name));
    let row = |user: &User| Some(json!({ "user": user.name, "value": of(user)? }));
    Ok(all.iter().filter_map(|user| row(user)).collect())
}

pub(crate) async fn put(call: &RequestContext, user: &str, limit: &str, body: &Value) -> Result {
    users::get(call, user)?;
    match (limit, fields::number::<i64>(body, "value")?) {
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
    }
}

/// Gives a user the limit that users without a quota have.
pub(crate) async fn delete(call: &RequestContext, user: &str, limit: &str) -> Result {
    let found = users::find(call, user)?.ok_or_else(ApiError::not_found)?;
    match limit {
        CONNECTIONS if found.quota.is_some() => {
            let default = call.broker.authenticator().default_quota();
            set_connections(call, user, default.connections).await
        }
        CONNECTIONS | CHANNELS => Ok(ApiResponse::NoContent),
        _ => Err(unknown_limit(limit)),
    }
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

/// Fails unless the user and the virtual host of a topic permission exist.
pub(crate) fn check_topic_owner(call: &RequestContext, host: &str, user: &str) -> Result<()> {
    users::get(call, user)?;
    call.host(host).map(drop)
}
