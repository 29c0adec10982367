//! Exchange endpoints.

use kontiki_amqp::topology::{AmqpError, DeclareExchange, Policies, VirtualHost};
use serde_json::{Value, json};

use crate::call::RequestContext;
use crate::fields::{self, merged};
use crate::listing::Listing;
use crate::response::{ApiResponse, Result};

/// Maps an exchange name in a URL path to its AMQP name: `amq.default` is the default exchange.
pub(crate) fn name(in_path: &str) -> &str {
    if in_path == "amq.default" { "" } else { in_path }
}

pub(crate) async fn list(
    call: &RequestContext,
    host: Option<&str>,
    mut list: Listing<'_>,
) -> Result<()> {
    for host in call.readable_hosts(host)? {
        let policies = host.policies();
        for name in host.exchange_names()? {
            if list.admits(&name).await?
                && let Some(exchange) = find(&host, &name)?
            {
                policies.yield_if_slow().await;
                list.push(to_json(&host, &exchange, &policies)).await?;
            }
        }
    }
    list.finish().await
}

/// Looks up a listed exchange, which may have been deleted since.
pub(crate) fn find(host: &VirtualHost, name: &str) -> Result<Option<DeclareExchange>> {
    match host.exchange(name) {
        Err(error) if error.code == AmqpError::NOT_FOUND => Ok(None),
        found => Ok(Some(found?)),
    }
}

pub(crate) fn get(host: &VirtualHost, exchange: &str) -> Result<Value> {
    Ok(to_json(host, &host.exchange(name(exchange))?, &host.policies()))
}

pub(crate) async fn put(host: &VirtualHost, exchange: &str, body: &Value) -> Result {
    let declare = DeclareExchange {
        name: name(exchange).to_owned(),
        kind: fields::text_or(body, "type", "direct")?.to_owned(),
        passive: false,
        durable: fields::flag(body, "durable", true)?,
        auto_delete: fields::flag(body, "auto_delete", false)?,
        internal: fields::flag(body, "internal", false)?,
        arguments: fields::object(body, "arguments")?,
    };
    let existed = host.exchange(&declare.name).is_ok();
    host.declare_exchange(declare).await?;
    Ok(ApiResponse::put(existed))
}

pub(crate) fn definition(host: &VirtualHost, exchange: &DeclareExchange) -> Value {
    let DeclareExchange { name, kind, durable, auto_delete, internal, arguments, .. } = exchange;
    json!({
        "vhost": host.name(), "name": name, "type": kind, "durable": durable,
        "auto_delete": auto_delete, "internal": internal, "arguments": host.redacted(arguments),
    })
}

fn to_json(host: &VirtualHost, exchange: &DeclareExchange, policies: &Policies) -> Value {
    let policy = policies.of_exchange(&exchange.name).policy.filter(|_| !exchange.name.is_empty());
    merged(definition(host, exchange), policy.map(|name| json!({ "policy": name })).into())
}
