//! Exports the definitions of the cluster or of one virtual host, in RabbitMQ's format. Queues,
//! exchanges and bindings are sent while they are read.

use std::collections::BTreeSet;

use kontiki_amqp::topology::{Destination, VirtualHost};
use kontiki_broker::Component;
use kontiki_broker::memory::Purpose;
use serde_json::{Value, json};

use crate::call::{RequestContext, Tag};
use crate::cluster::RABBITMQ_VERSION;
use crate::fields::merged;
use crate::output::Output;
use crate::response::Result;
use crate::{bindings, exchanges, hosts, listing, parameters, permissions, queues, users};

/// Approximate memory of the name of an exported queue.
const NAME_BYTES: usize = 128;

pub(crate) async fn export(
    call: &RequestContext,
    only: Option<&str>,
    out: &mut Output,
) -> Result<()> {
    call.require_tag(Tag::Administrator)?;
    let (hosts, mut count) = (call.readable_hosts(only)?, 0);
    for host in &hosts {
        count += call.session.queue_count(host.name())?;
    }
    let _share = out.memory.reserve(count * NAME_BYTES, Purpose::Read).await?;
    let lists = json!({ "queues": [], "exchanges": [], "bindings": [] });
    let has_topology = listing::project(&call.query, lists) != json!({});
    let settings = listing::project(&call.query, settings(call, only, &hosts)?).to_string();
    out.item(&settings[..settings.len() - 1]).await?;
    drop(settings);
    if has_topology {
        topology(&hosts, only, out).await?;
    }
    out.buffer.push('}');
    Ok(())
}

async fn topology(hosts: &[VirtualHost], only: Option<&str>, out: &mut Output) -> Result<()> {
    // A binding is exported only with both of its ends, which may be newer than their lists.
    let mut exported: Vec<BTreeSet<Destination>> = vec![BTreeSet::new(); hosts.len()];
    out.item(r#""queues":["#).await?;
    for (at, host) in hosts.iter().enumerate() {
        for queue in host.queues() {
            let queue = queue?;
            if !queue.exclusive {
                let mut definition = queues::definition(host, &queue);
                // RabbitMQ reads the queue type only from the arguments.
                definition["arguments"]["x-queue-type"] = queue.kind.name().into();
                out.item(&scoped(only, definition).to_string()).await?;
                exported[at].insert(Destination::Queue(queue.name));
            }
        }
    }
    out.buffer.push_str(r#"],"exchanges":["#);
    for (at, host) in hosts.iter().enumerate() {
        for name in host.exchange_names()? {
            let Some(exchange) = exchanges::find(host, &name)? else { continue };
            if !exchange.is_built_in() {
                out.item(&scoped(only, exchanges::definition(host, &exchange)).to_string()).await?;
            }
            exported[at].insert(Destination::Exchange(name));
        }
    }
    out.buffer.push_str(r#"],"bindings":["#);
    for (host, ends) in hosts.iter().zip(exported) {
        for end in &ends {
            let Destination::Exchange(source) = end else { break };
            for page in host.bindings_between(Some(source), None) {
                for binding in page? {
                    if ends.contains(&binding.destination) {
                        let definition = scoped(only, bindings::definition(host, &binding));
                        out.item(&definition.to_string()).await?;
                    }
                }
            }
            tokio::task::coop::consume_budget().await;
        }
    }
    out.buffer.push(']');
    Ok(())
}

/// Removes the virtual host from an item, if the export has `only` one.
fn scoped(only: Option<&str>, mut item: Value) -> Value {
    if let (Some(_), Some(fields)) = (only, item.as_object_mut()) {
        fields.remove("vhost");
    }
    item
}

/// Returns everything but the queues, exchanges and bindings.
fn settings(call: &RequestContext, only: Option<&str>, hosts: &[VirtualHost]) -> Result<Value> {
    let own = |all: Vec<Value>| Vec::from_iter(all.into_iter().map(|item| scoped(only, item)));
    let mut lists = vec![
        ("parameters", own(parameters::runtime(call, only)?)),
        ("policies", own(parameters::list(call, Component::Policy, only)?)),
    ];
    if only.is_none() {
        lists.extend([
            ("users", users::definitions(call)?),
            ("vhosts", hosts.iter().map(hosts::definition).collect()),
            ("permissions", permissions::definitions(call, Component::Permission)?),
            ("topic_permissions", permissions::definitions(call, Component::TopicPermission)?),
            ("global_parameters", parameters::list(call, Component::Global, None)?),
        ]);
    }
    let mut all = json!({
        "rabbit_version": RABBITMQ_VERSION, "rabbitmq_version": RABBITMQ_VERSION,
        "product_name": "Kontiki", "product_version": env!("CARGO_PKG_VERSION"),
        "rabbitmq_definition_format": "cluster",
    });
    if let (Some(name), [host]) = (only, hosts) {
        let limits = parameters::limits(call, only)?.pop();
        all["rabbitmq_definition_format"] = "single_virtual_host".into();
        all["original_vhost_name"] = name.into();
        all["metadata"] = hosts::definition(host)["metadata"].take();
        all["limits"] = limits.map_or_else(|| json!({}), |mut limits| limits["value"].take());
    }
    Ok(merged(all, lists.into_iter().collect()))
}
