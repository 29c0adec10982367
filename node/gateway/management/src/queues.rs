//! Queue and stream endpoints, with message counts and rates.

use std::collections::BTreeMap;

use kontiki_amqp::topology::{
    DeclareQueue, EffectivePolicy, Policies, Queue, QueueType, VirtualHost,
};
use kontiki_broker::queues::{List, MessageBytes, Series, Trend};
use serde_json::{Value, json};

use crate::call::RequestContext;
use crate::clients::{self, node_name};
use crate::fields::{self, merged};
use crate::listing;
use crate::replicas::Replicas;
use crate::response::{ApiError, ApiResponse, Result};
use crate::statistics::Statistics;

/// The state of a queue, as reported by its leader.
pub(crate) struct Status {
    trend: Trend,
    scheduled: u64,
    moving: u64,
    held: u64,
    consumers: u32,
    bytes: Option<MessageBytes>,
}

/// Queues, each with its status unless its leader did not respond.
pub(crate) type Statuses = Vec<(Queue, Option<Status>)>;

pub(crate) async fn list(call: &RequestContext, host: Option<&str>) -> Result<Vec<Value>> {
    let mut hosts = Vec::new();
    for host in call.readable_hosts(host)? {
        let mut queues = statuses(&host).await?;
        let streams = queues.iter_mut().filter(|(queue, _)| queue.kind == QueueType::Stream);
        count_consumers(call, &host, streams.collect()).await;
        hosts.push((host, queues));
    }
    // A complete row takes about 10 KB, so rows that the query omits get only their names.
    let mut all = Vec::new();
    for (host, queues) in &hosts {
        all.extend(queues.iter().map(|(it, _)| json!({ "name": it.name, "vhost": host.name() })));
    }
    let returned = Box::pin(listing::returned_positions(&all, &call.query)).await?;
    let listed = hosts.iter().flat_map(|(_, queues)| queues).enumerate();
    let listed = listed.filter(|(position, _)| returned.contains(position));
    let names: Vec<String> = listed.map(|(_, (queue, _))| queue.native.clone()).collect();
    let replicas = Replicas::of(call, &names);
    let (statistics, mut rows) =
        (Statistics::new(call, returned.len()), all.iter_mut().enumerate());
    for (host, queues) in hosts {
        let policies = host.policies();
        for ((queue, status), (position, row)) in queues.into_iter().zip(&mut rows) {
            if !returned.contains(&position) {
                continue;
            }
            policies.yield_if_slow().await;
            // As in RabbitMQ, a queue that never had a message has no `message_stats`.
            let used = status.as_ref().filter(|it| it.trend.current(Series::Sent) > 0);
            let totals =
                used.map(|it| json!({ "message_stats": statistics.message_stats(&[&it.trend]) }));
            let status = status.map(|status| status.to_json(&statistics));
            let described = to_json(&host, &queue, &policies, &replicas);
            *row = merged(merged(described, status.into()), totals.into());
        }
    }
    Ok(all)
}

pub(crate) async fn statuses(host: &VirtualHost) -> Result<Statuses> {
    let queues = host.queues()?;
    let (mut known, mut all) = (BTreeMap::new(), Vec::new());
    let mut list = List { prefix: host.prefix(), counts: true, ..List::default() };
    loop {
        let (page, more) = Box::pin(host.session().list_queues(list.clone())).await?;
        let last = page.last().filter(|_| more).map(|last| last.queue.clone());
        known.extend(page.into_iter().filter_map(|one| {
            let (counts, trend) = one.counts.zip(one.trend)?;
            let (scheduled, consumers) = (counts.scheduled, counts.consumers);
            let (moving, held, bytes) = (counts.moving, counts.held, one.message_bytes);
            Some((one.queue_id, Status { trend, scheduled, moving, held, consumers, bytes }))
        }));
        let Some(last) = last else { break };
        list.after = last;
    }
    for queue in queues {
        let status = match queue.kind {
            QueueType::Classic | QueueType::Quorum => known.remove(&queue.id),
            QueueType::Stream => stream_status(host, &queue).await,
        };
        all.push((queue, status));
    }
    Ok(all)
}

/// Returns the trends of the queues whose leaders responded.
pub(crate) fn trends(queues: &[(Queue, Option<Status>)]) -> Vec<&Trend> {
    queues.iter().filter_map(|(_, status)| Some(&status.as_ref()?.trend)).collect()
}

pub(crate) async fn get(call: &RequestContext, host: &str, name: &str) -> Result<Value> {
    let filter = [("/queue/vhost", host), ("/queue/name", name)];
    let host = call.readable_host(host)?;
    let mut found = (host.inspect_queue(name)?, None);
    let statistics = Statistics::new(call, 1);
    let mut details = json!({ "consumer_details": clients::consumers_of(call, &filter).await });
    if found.0.kind == QueueType::Stream {
        found.1 = stream_status(&host, &found.0).await;
        count_consumers(call, &host, vec![&mut found]).await;
    } else {
        let it = Box::pin(host.session().describe_queue(&found.0.native)).await?;
        details["message_bytes"] = it.message_bytes.map_or(it.bytes, |bytes| bytes.total).into();
        details["message_stats"] = statistics.message_stats(&[&it.trend]);
        found.1 = Some(Status {
            trend: it.trend,
            scheduled: it.scheduled,
            moving: it.moving,
            held: it.held,
            consumers: it.consumers,
            bytes: it.message_bytes,
        });
    }
    let (queue, status) = found;
    let status = status.map(|status| status.to_json(&statistics));
    let replicas = Replicas::of(call, std::slice::from_ref(&queue.native));
    let described = to_json(&host, &queue, &host.policies(), &replicas);
    Ok(merged(merged(described, status.into()), details))
}

pub(crate) async fn put(host: &VirtualHost, name: &str, body: &Value) -> Result {
    if name.is_empty() {
        return Err(ApiError::bad_request("queue name must not be empty"));
    }
    host.try_unlock(name).await;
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
        "auto_delete": queue.auto_delete, "arguments": host.redacted(queue.arguments()),
    })
}

async fn stream_status(host: &VirtualHost, stream: &Queue) -> Option<Status> {
    let (messages, _) = Box::pin(host.counts(stream)).await.ok()?;
    let trend = Trend::constant(messages.into());
    Some(Status { trend, scheduled: 0, moving: 0, held: 0, consumers: 0, bytes: None })
}

/// Counts the consumers of streams. Only the nodes that they are connected to know them.
async fn count_consumers(
    call: &RequestContext,
    host: &VirtualHost,
    streams: Vec<&mut (Queue, Option<Status>)>,
) {
    let name = match &streams[..] {
        [] => return,
        [only] => Some(only.0.name.as_str()),
        _ => None,
    };
    let counts = clients::consumer_counts(call, host.name(), name).await;
    for (stream, status) in streams {
        if let Some(status) = status {
            status.consumers = counts.get(&stream.name).copied().unwrap_or(0);
        }
    }
}

impl Status {
    fn to_json(&self, statistics: &Statistics) -> Value {
        let more = json!({
            "state": "running", "consumers": self.consumers, "messages_delayed": self.scheduled,
            "messages_dlx": self.moving, "messages_held": self.held,
        });
        let bytes = self.bytes.map(|MessageBytes { total, leased }| {
            json!({
                "message_bytes": total, "message_bytes_ready": total.saturating_sub(leased),
                "message_bytes_unacknowledged": leased,
            })
        });
        merged(merged(statistics.lengths(&[&self.trend]), more), bytes.into())
    }
}

/// Describes a queue without its status. Unknown counts are omitted instead of being reported as 0,
/// which an autoscaler would act on.
fn to_json(host: &VirtualHost, queue: &Queue, policies: &Policies, replicas: &Replicas) -> Value {
    let effective = queue.is_declared().then(|| policies.of_queue(&queue.name, queue.kind));
    let EffectivePolicy { policy, operator_policy, definition: effective_definition } =
        effective.unwrap_or_default();
    let mut more = json!({
        "exclusive": queue.exclusive, "node": node_name(host.session().node().0), "state": "down",
        "policy": policy, "operator_policy": operator_policy,
        "effective_policy_definition": host.redacted(&effective_definition),
    });
    if let Some(limit) = queue.delivery_limit() {
        more["delivery_limit"] = if limit < 0 { "unlimited".into() } else { limit.into() };
    }
    merged(merged(definition(host, queue), more), replicas.to_json(queue))
}
