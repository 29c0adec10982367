//! Endpoints for virtual hosts, permissions, policies, limits and global parameters, all stored as
//! JSON parameters in the catalog.

use std::collections::BTreeMap;

use kontiki_amqp::topology::Policy;
use kontiki_broker::{Component, Parameter, ParameterKey};
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::call::{RequestContext, Tag};
use crate::fields::{self, merged};
use crate::hosts;
use crate::response::{ApiError, ApiResponse, Result};

const LIMITS: [&str; 2] = ["max-connections", "max-queues"];

pub(crate) fn document(row: &Parameter) -> Value {
    serde_json::from_str(&row.value).unwrap_or_default()
}

fn to_json(call: &RequestContext, row: &Parameter) -> Value {
    let ParameterKey { component, host, name } = &row.key;
    match component {
        Component::Permission => merged(document(row), json!({ "vhost": host, "user": name })),
        Component::TopicPermission => merged(document(row), json!({ "vhost": host })),
        Component::Global => json!({ "name": name, "value": document(row) }),
        Component::Policy => {
            let mut policy = document(row);
            if let Some(Value::Object(definition)) = policy.get_mut("definition") {
                *definition = call.session.redacted_policy(host, definition);
            }
            merged(policy, json!({ "vhost": host, "name": name }))
        }
        Component::Host
        | Component::OperatorPolicy
        | Component::Limit
        | Component::Stream
        | Component::User
        | Component::Owner => merged(document(row), json!({ "vhost": host, "name": name })),
    }
}

fn check_read(call: &RequestContext, component: Component, host: Option<&str>) -> Result<()> {
    if matches!(component, Component::Permission | Component::TopicPermission | Component::Global) {
        call.require_tag(Tag::Administrator)?;
    }
    call.require_current()?;
    host.map_or(Ok(()), |host| call.host(host).map(drop))
}

pub(crate) fn list(
    call: &RequestContext,
    component: Component,
    host: Option<&str>,
) -> Result<Vec<Value>> {
    check_read(call, component, host)?;
    let rows = call.session.parameters(component, host);
    let mut all = Vec::from_iter(rows.iter().map(|row| to_json(call, row)));
    // As in RabbitMQ, policies are in ascending order of priority.
    all.sort_by_key(|one| one["priority"].as_i64());
    Ok(all)
}

pub(crate) fn get(
    call: &RequestContext,
    component: Component,
    host: &str,
    name: &str,
) -> Result<Value> {
    check_read(call, component, Some(host))?;
    let row = call.session.parameter(&ParameterKey::new(component, host, name));
    row.map(|row| to_json(call, &row)).ok_or_else(ApiError::not_found)
}

/// Lists the limits of each virtual host that has any.
pub(crate) fn limits(call: &RequestContext, host: Option<&str>) -> Result<Vec<Value>> {
    check_read(call, Component::Limit, host)?;
    let mut hosts: BTreeMap<String, Value> = BTreeMap::new();
    for row in call.session.parameters(Component::Limit, host) {
        hosts.entry(row.key.host.clone()).or_default()[&row.key.name] = document(&row);
    }
    Ok(hosts.into_iter().map(|(host, value)| json!({ "vhost": host, "value": value })).collect())
}

/// Lists limits and operator policies in the format of RabbitMQ's runtime parameters.
pub(crate) fn runtime(call: &RequestContext, host: Option<&str>) -> Result<Vec<Value>> {
    call.require_tag(Tag::Policymaker)?;
    // `limits` comes first, because it also validates the virtual host and fails if this node's
    // catalog is stale.
    let of_hosts = limits(call, host)?;
    let named = |one| merged(one, json!({ "component": "vhost-limits", "name": "limits" }));
    let policies =
        call.session.parameters(Component::OperatorPolicy, host).into_iter().map(|row| {
            let (ParameterKey { host, name, .. }, value) = (&row.key, document(&row));
            json!({ "component": "operator_policy", "vhost": host, "name": name, "value": value })
        });
    Ok(of_hosts.into_iter().map(named).chain(policies).collect())
}

pub(crate) fn runtime_component(name: &str) -> Result<Component> {
    match name {
        "operator_policy" => Ok(Component::OperatorPolicy),
        "vhost-limits" => Ok(Component::Limit),
        _ => Err(ApiError::bad_request(format!(
            "component {name} is not supported: expected operator_policy or vhost-limits"
        ))),
    }
}

pub(crate) async fn put_runtime(
    call: &RequestContext,
    component: &str,
    host: &str,
    name: &str,
    body: &Value,
) -> Result {
    let component = runtime_component(component)?;
    let value = fields::object(body, "value")?;
    if component == Component::OperatorPolicy {
        return put(call, component, host, name, &value.into()).await;
    }
    let existed = !call.session.parameters(component, Some(host)).is_empty();
    for (name, limit) in &value {
        put(call, component, host, name, &json!({ "value": limit })).await?;
    }
    for name in LIMITS {
        if !value.contains_key(name) {
            call.session.clear_parameter(ParameterKey::new(component, host, name)).await?;
        }
    }
    Ok(ApiResponse::put(existed))
}

pub(crate) async fn put(
    call: &RequestContext,
    component: Component,
    host: &str,
    name: &str,
    body: &Value,
) -> Result {
    let key = ParameterKey::new(component, host, name);
    // Fields that the request omits are copied from this node's catalog, so the catalog must be up
    // to date.
    call.require_current()?;
    let before = call.session.parameter(&key);
    let value = match component {
        Component::Host => hosts::metadata(before.as_deref(), body)?,
        Component::Policy | Component::OperatorPolicy => policy(component, body)?,
        Component::Permission => json!({
            "configure": fields::text(body, "configure")?,
            "write": fields::text(body, "write")?,
            "read": fields::text(body, "read")?,
        }),
        Component::Limit if LIMITS.contains(&name) => fields::number::<i64>(body, "value")?.into(),
        Component::Limit => {
            return Err(ApiError::bad_request(format!(
                "limit {name}: expected {}",
                LIMITS.join(" or ")
            )));
        }
        Component::Global => body["value"].clone(),
        Component::Stream | Component::Owner | Component::TopicPermission | Component::User => {
            return Err(ApiError::not_found());
        }
    };
    call.session.set_parameter(Parameter { key, value: value.to_string() }).await?;
    apply(call, component, host).await?;
    let is_default_host = component == Component::Host && host == "/";
    Ok(ApiResponse::put(before.is_some() || is_default_host || component == Component::Limit))
}

pub(crate) async fn delete(
    call: &RequestContext,
    component: Component,
    host: &str,
    name: &str,
) -> Result<()> {
    if component == Component::Host {
        hosts::check_deletable(&call.host(host)?)?;
    } else if component == Component::Limit {
        call.host(host)?;
    } else {
        get(call, component, host, name)?;
    }
    call.session.clear_parameter(ParameterKey::new(component, host, name)).await?;
    apply(call, component, host).await
}

/// Returns the fields of a user that are stored only to be read back; null if there are none.
pub(crate) fn user_fields(call: &RequestContext, user: &str) -> Value {
    let row = call.session.parameter(&ParameterKey::new(Component::User, "/", user));
    row.as_deref().map(document).unwrap_or_default()
}

/// Sets one of the [`user_fields`].
pub(crate) async fn set_user_field(
    call: &RequestContext,
    user: &str,
    name: &str,
    value: Value,
) -> Result<()> {
    let mut all = user_fields(call, user);
    if all[name] != value {
        all[name] = value;
        store(call, ParameterKey::new(Component::User, "/", user), &all).await?;
    }
    Ok(())
}

/// Stores a parameter that has no effect.
pub(crate) async fn store(call: &RequestContext, key: ParameterKey, value: &Value) -> Result<()> {
    call.session.set_parameter(Parameter { key, value: value.to_string() }).await?;
    Ok(())
}

/// Parses and validates a policy.
pub(crate) fn policy(component: Component, body: &Value) -> Result<Value> {
    let mut fields = body.as_object().cloned().unwrap_or_default();
    fields.retain(|_, value| !value.is_null());
    let policy = Policy::deserialize(Value::from(fields));
    let policy =
        policy.map_err(|error| ApiError::bad_request(format!("invalid policy: {error}")))?;
    policy.check(component)?;
    Ok(json!(policy))
}

/// If a policy was changed, applies the virtual host's policies now, so that they are in effect
/// before the response is sent.
async fn apply(call: &RequestContext, component: Component, host: &str) -> Result<()> {
    if matches!(component, Component::Policy | Component::OperatorPolicy) {
        Box::pin(call.host(host)?.apply_policies()).await.map_err(|error| {
            ApiError::unavailable(format!(
                "the change is stored but not applied yet, and will be retried: {error}"
            ))
        })?;
    }
    Ok(())
}
