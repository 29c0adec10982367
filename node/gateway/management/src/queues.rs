//! Queue and stream endpoints, with message counts and rates.

use std::collections::BTreeMap;

use kontiki_amqp::topology::{
    DeclareQueue, EffectivePolicy, Policies, Queue, QueueType, VirtualHost,
};
use kontiki_broker::queues::{Counts, MessageBytes, Series, Trend};
use serde_json::{Value, json};

use crate::call::RequestContext;
use crate::clients::{self, node_name};
use crate::fields::{self, merged};
use crate::listing::Listing;
use crate::replicas::Replicas;
use crate::response::{ApiError, ApiResponse, Result};
use crate::statistics::Statistics;

/// Number of queues whose counts are requested together.
const BATCH_ROWS: usize = 1_000;
/// Maximum number of complete rows that are kept for sorting.
const SORTED_ROWS_MAX: usize = 5_000;

/// The state of a queue, as reported by its leader.
struct Status {
    trend: Trend,
    counts: Counts,
    bytes: Option<MessageBytes>,
}

/// A queue in its virtual host, with its status unless its leader did not respond.
type Row<'a> = (&'a VirtualHost, Queue, Option<Status>);

/// Lists queues. Unless it must sort by another column, it selects their names first.
pub(crate) async fn list(
    call: &RequestContext,
    host: Option<&str>,
    mut list: Listing<'_>,
) -> Result<()> {
    let (hosts, by_name) = (call.readable_hosts(host)?, list.sorts_by_name());
    let mut total = 0;
    for host in &hosts {
        total += call.session.queue_count(host.name())?;
    }
    // The rows of a long list are computed twice, which is cheaper than keeping them for sorting.
    let keeps_names = by_name || total.min(list.window.end) > SORTED_ROWS_MAX;
    for host in &hosts {
        let (count, mut read, mut pages) = (count(host)?, 0, host.queue_names());
        while !list.skips(count, read) {
            let Some(page) = pages.next() else { break };
            let mut admitted = Vec::new();
            for name in page? {
                read += 1;
                match list.admits(&name).await? {
                    true if by_name => {
                        let key = list.sort_key(&json!({ "name": name, "vhost": host.name() }));
                        list.keep(key, host.native(&name)).await?;
                    }
                    true => admitted.push(host.native(&name)),
                    false => {}
                }
            }
            Box::pin(add_rows(call, &hosts, &admitted, total, keeps_names, &mut list)).await?;
        }
    }
    let kept = if keeps_names { list.take_kept() } else { Vec::new() };
    for some in kept.chunks(BATCH_ROWS) {
        let names: Vec<String> = some.iter().map(|(_, name, _)| name.clone()).collect();
        Box::pin(add_rows(call, &hosts, &names, kept.len(), false, &mut list)).await?;
    }
    list.finish().await
}

/// Returns the number of queues in a virtual host, if the client may see all of them.
pub(crate) fn count(host: &VirtualHost) -> Result<Option<usize>> {
    let sees_all = host.session().client().may_do_everything();
    Ok(sees_all.then(|| host.session().queue_count(host.name())).transpose()?)
}

/// Adds the rows of queues, or with `keeps_names` their sort keys, to a list of `objects` rows.
/// `names` are results of [`VirtualHost::native`], and `hosts` are sorted.
async fn add_rows(
    call: &RequestContext,
    hosts: &[VirtualHost],
    names: &[String],
    objects: usize,
    keeps_names: bool,
    list: &mut Listing<'_>,
) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    let (mut known, mut rows) = (statuses(&hosts[0], names.to_vec()).await?, Vec::new());
    for native in names {
        let (owner, name) = kontiki_broker::host::split(native);
        let host = &hosts[hosts.partition_point(|host| host.name() < &*owner)];
        let Some(queue) = host.find(name)? else { continue };
        let status = match queue.kind {
            QueueType::Classic | QueueType::Quorum => known.remove(&queue.id),
            QueueType::Stream => stream_status(host, &queue).await,
        };
        rows.push((host, queue, status));
    }
    count_consumers(call, &mut rows).await;
    let names: Vec<String> = rows.iter().map(|(_, queue, _)| queue.native.clone()).collect();
    let (replicas, statistics) = (Replicas::of(call, &names), Statistics::new(call, objects));
    for (host, queue, status) in rows {
        let policies = host.policies();
        policies.yield_if_slow().await;
        // As in RabbitMQ, a queue that never had a message has no `message_stats`.
        let used = status.as_ref().filter(|it| it.trend.current(Series::Sent) > 0);
        let totals =
            used.map(|it| json!({ "message_stats": statistics.message_stats(&[&it.trend]) }));
        let status = status.map(|status| status.to_json(&statistics));
        let described = to_json(host, &queue, &policies, &replicas);
        let row = merged(merged(described, status.into()), totals.into());
        if keeps_names {
            let key = list.sort_key(&row);
            list.keep(key, host.native(&queue.name)).await?;
        } else {
            list.push(row).await?;
        }
    }
    Ok(())
}

/// Returns the statuses of the named queues whose leaders respond, by id. They may be in any
/// virtual host: `viewer` only provides the session.
async fn statuses(viewer: &VirtualHost, names: Vec<String>) -> Result<BTreeMap<u64, Status>> {
    let known = viewer.session().count_queues(names).await?.into_iter().filter_map(|one| {
        let (counts, trend) = one.counts.zip(one.trend)?;
        Some((one.queue_id, Status { trend, counts, bytes: one.message_bytes }))
    });
    Ok(known.collect())
}

/// Returns the number of visible queues in a virtual host, and the trends of those whose leaders
/// respond.
pub(crate) async fn trends(host: &VirtualHost) -> Result<(usize, Vec<Trend>)> {
    let (mut count, mut trends) = (0, Vec::new());
    for page in host.queue_names() {
        let names: Vec<String> = page?.iter().map(|name| host.native(name)).collect();
        count += names.len();
        let known = statuses(host, names).await?;
        trends.extend(known.into_values().map(|status| status.trend));
        tokio::task::yield_now().await;
    }
    for stream in host.streams() {
        trends.extend(stream_status(host, &stream).await.map(|status| status.trend));
    }
    Ok((count, trends))
}

pub(crate) async fn get(call: &RequestContext, host: &str, name: &str) -> Result<Value> {
    let filter = [("/queue/vhost", host), ("/queue/name", name)];
    let host = call.readable_host(host)?;
    let mut found = (&host, host.inspect_queue(name)?, None);
    let statistics = Statistics::new(call, 1);
    let mut details = json!({ "consumer_details": clients::consumers_of(call, &filter).await });
    if found.1.kind == QueueType::Stream {
        found.2 = stream_status(&host, &found.1).await;
        count_consumers(call, std::slice::from_mut(&mut found)).await;
    } else {
        let it = Box::pin(host.session().describe_queue(&found.1.native)).await?;
        details["message_bytes"] = it.message_bytes.total.into();
        details["message_stats"] = statistics.message_stats(&[&it.trend]);
        found.2 =
            Some(Status { trend: it.trend, counts: it.counts, bytes: Some(it.message_bytes) });
    }
    let (_, queue, status) = found;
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
    // Terraform's provider sends an empty `type` for the default one.
    if let Some(kind) = body["type"].as_str().filter(|kind| !["", "undefined"].contains(kind)) {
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
    Some(Status { trend, counts: Counts::default(), bytes: None })
}

/// Counts the consumers of streams. Only the nodes that they are connected to know them.
async fn count_consumers(call: &RequestContext, rows: &mut [Row<'_>]) {
    let filter = match &*rows {
        all if all.iter().all(|(_, queue, _)| queue.kind != QueueType::Stream) => return,
        [(host, only, _)] => vec![("/queue/vhost", host.name()), ("/queue/name", &*only.name)],
        _ => Vec::new(),
    };
    let counts = clients::consumer_counts(call, &filter).await;
    for (host, queue, status) in rows {
        if let Some(status) = status.as_mut().filter(|_| queue.kind == QueueType::Stream) {
            status.counts.consumers = counts.get(&host.native(&queue.name)).copied().unwrap_or(0);
        }
    }
}

impl Status {
    fn to_json(&self, statistics: &Statistics) -> Value {
        let Counts { consumers, scheduled, moving, held, .. } = self.counts;
        let more = json!({
            "state": "running", "consumers": consumers, "messages_delayed": scheduled,
            "messages_dlx": moving, "messages_held": held,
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
