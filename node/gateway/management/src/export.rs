//! Exports the definitions of the cluster or of one virtual host, in RabbitMQ's format.

use std::collections::BTreeSet;

use kontiki_amqp::topology::Destination;
use kontiki_broker::Component;
use serde_json::{Value, json};

use crate::call::{RequestContext, Tag};
use crate::cluster::RABBITMQ_VERSION;
use crate::fields::merged;
use crate::response::Result;
use crate::{bindings, exchanges, hosts, parameters, queues, users};

pub(crate) fn export(call: &RequestContext, only: Option<&str>) -> Result<Value> {
    call.require_tag(Tag::Administrator)?;
    let hosts = call.readable_hosts(only)?;
    let (mut all_queues, mut all_exchanges, mut all_bindings) =
        (Vec::new(), Vec::new(), Vec::new());
    for host in &hosts {
        let mut names = BTreeSet::new();
        for queue in host.queues()?.into_iter().filter(|queue| !queue.exclusive) {
            let mut definition = queues::definition(host, &queue);
            // RabbitMQ reads the queue type only from the arguments.
            definition["arguments"]["x-queue-type"] = queue.kind.name().into();
            all_queues.push(definition);
            names.insert(queue.name);
        }
        let declared = host.exchanges()?.into_iter().filter(|exchange| !exchange.is_built_in());
        all_exchanges.extend(declared.map(|exchange| exchanges::definition(host, &exchange)));
        let kept = host.bindings()?.into_iter().filter(|binding| match &binding.destination {
            Destination::Queue(name) => names.contains(name),
            Destination::Exchange(_) => true,
        });
        all_bindings.extend(kept.map(|binding| bindings::definition(host, &binding)));
    }
    let mut lists = vec![
        ("parameters", parameters::runtime(call, only)?),
        ("policies", parameters::list(call, Component::Policy, only)?),
        ("queues", all_queues),
        ("exchanges", all_exchanges),
        ("bindings", all_bindings),
    ];
    if only.is_some() {
        let items = lists.iter_mut().flat_map(|(_, list)| list).filter_map(Value::as_object_mut);
        items.for_each(|item| drop(item.remove("vhost")));
    } else {
        lists.extend([
            ("users", users::definitions(call)?),
            ("vhosts", hosts.iter().map(hosts::definition).collect()),
            ("permissions", parameters::list(call, Component::Permission, None)?),
            ("topic_permissions", Vec::new()),
            ("global_parameters", parameters::list(call, Component::Global, None)?),
        ]);
    }
    let mut all = json!({
        "rabbit_version": RABBITMQ_VERSION, "rabbitmq_version": RABBITMQ_VERSION,
        "product_name": "Kontiki", "product_version": env!("CARGO_PKG_VERSION"),
        "rabbitmq_definition_format": "cluster",
    });
    if let (Some(name), [host]) = (only, &hosts[..]) {
        let limits = parameters::limits(call, only)?.pop();
        all["rabbitmq_definition_format"] = "single_virtual_host".into();
        all["original_vhost_name"] = name.into();
        all["metadata"] = hosts::definition(host)["metadata"].take();
        all["limits"] = limits.map_or_else(|| json!({}), |mut limits| limits["value"].take());
    }
    Ok(merged(all, lists.into_iter().collect()))
}
