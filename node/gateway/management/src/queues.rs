//! Queue and stream endpoints, with message counts.

use std::collections::BTreeMap;

use kontiki_amqp::topology::{
    DeclareQueue, EffectivePolicy, Policies, Queue, QueueType, VirtualHost,
};
use kontiki_broker::queues::{Counts, List};
use serde_json::{Value, json};

use crate::call::RequestContext;
use crate::clients::{self, RowKind, node_name};
use crate::fields::{self, merged};
use crate::response::{ApiError, ApiResponse, Result};

pub(crate) async fn list(call: &RequestContext, host: Option<&str>) -> Result<Vec<Value>> {
    let mut all = Vec::new();
    for host in call.readable_hosts(host)? {
        all.extend(of_host(&host).await?);
    }
    Ok(all)
}

pub(crate) async fn of_host(host: &VirtualHost) -> Result<Vec<Value>> {
    let (queues, policies) = (host.queues()?, host.policies());
    let (mut counts, mut all) = (BTreeMap::new(), Vec::new());
    let mut list = List { prefix: host.prefix(), counts: true, ..List::default() };
    loop {
        let (page, more) = Box::pin(host.session().list_queues(list.clone())).await?;
        counts.extend(page.iter().filter_map(|one| Some((one.queue_id, one.counts?))));
        let Some(last) = page.last().filter(|_| more) else { break };
        list.after.clone_from(&last.queue);
    }
    for queue in &queues {
        let counts = match queue.kind {
            QueueType::Classic | QueueType::Quorum => counts.remove(&queue.id),
            QueueType::Stream => stream_counts(host, queue).await,
        };
        all.push(to_json(host, queue, &policies, counts));
    }
    Ok(all)
}

pub(crate) async fn get(call: &RequestContext, host: &str, name: &str) -> Result<Value> {
    let filter = [("/queue/vhost", host), ("/queue/name", name)];
    let host = call.readable_host(host)?;
    let queue = host.inspect_queue(name)?;
    let mut details =
        json!({ "consumer_details": clients::list(call, RowKind::Consumers, &filter).await });
    let counts = if queue.kind == QueueType::Stream {
        stream_counts(&host, &queue).await
    } else {
        let it = Box::pin(host.session().describe_queue(&queue.native)).await?;
        details["message_bytes"] = it.bytes.into();
        details["message_stats"] = json!({
            "publish": it.totals.sent,
            "deliver_get": it.totals.delivered,
            "ack": it.totals.acknowledged,
        });
        let (available, leased, scheduled) = (it.available, it.leased, it.scheduled);
        Some(Counts { available, leased, scheduled, moving: it.moving, consumers: it.consumers })
    };
    Ok(merged(to_json(&host, &queue, &host.policies(), counts), details))
}

pub(crate) async fn put(host: &VirtualHost, name: &str, body: &Value) -> Result {
    if name.is_empty() {
        return Err(ApiError::bad_request("queue name must not be empty"));
    }
    let existed = host.inspect_queue(name).is_ok();
    let mut arguments = fields::object(body, "arguments")?;
    // Some RabbitMQ versions export the default queue type as `undefined`.
    arguments.retain(|name, value| name != "x-queue-type" || value != "undefined");
    if let Some(kind) = body["type"].as_str() {
        arguments.entry("x-queue-type").or_insert(kind.into());
    }
    let declare = DeclareQueue {
        name: name.to_owned(),
        durable: fields::flag(body, "durable", true)?,
        auto_delete: fields::flag(body, "auto_delete", false)?,
        arguments,
        ..DeclareQueue::default()
    };
    host.declare_queue(declare).await?;
    Ok(ApiResponse::put(existed))
}

pub(crate) fn definition(host: &VirtualHost, queue: &Queue) -> Value {
    json!({
        "vhost": host.name(), "name": queue.name, "type": queue.kind, "durable": queue.durable,
        "auto_delete": queue.auto_delete, "arguments": queue.arguments(),
    })
}

/// Sums the message counts of queues.
pub(crate) fn totals(queues: &[Value]) -> Value {
    let sum = |name| (name, queues.iter().filter_map(|one| one[name].as_u64()).sum::<u64>());
    ["messages", "messages_ready", "messages_unacknowledged"].into_iter().map(sum).collect()
}

async fn stream_counts(host: &VirtualHost, stream: &Queue) -> Option<Counts> {
    let (messages, _) = Box::pin(host.counts(stream)).await.ok()?;
    Some(Counts { available: messages.into(), ..Counts::default() })
}

fn to_json(
    host: &VirtualHost,
    queue: &Queue,
    policies: &Policies,
    counts: Option<Counts>,
) -> Value {
    let effective = queue.is_declared().then(|| policies.of_queue(&queue.name, queue.kind));
    let EffectivePolicy { policy, operator_policy, definition: effective_definition } =
        effective.unwrap_or_default();
    let more = json!({
        "exclusive": queue.exclusive, "node": node_name(host.session().node().0), "state": "down",
        "policy": policy, "operator_policy": operator_policy,
        "effective_policy_definition": effective_definition,
    });
    // Omit unknown counts instead of reporting 0, which an autoscaler would act on.
    let counts = counts.map(|Counts { available, leased, scheduled, consumers, .. }| {
        json!({
            "state": "running", "consumers": consumers, "messages": available + leased,
            "messages_ready": available, "messages_unacknowledged": leased,
            "messages_delayed": scheduled,
        })
    });
    merged(merged(definition(host, queue), more), counts.into())
}
