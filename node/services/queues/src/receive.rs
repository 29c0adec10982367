//! Receives messages: leases them, and reads their records.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_records::Header;
use kontiki_shards::Error;
use kontiki_shards::Node;
use kontiki_shards::Routing;
use kontiki_shards::options::bounds;
use kontiki_shards::wire::{self, Delivered};
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::queue::Grant;
use kontiki_storage::id::Offset;
use tokio::time::Instant;

use crate::attend;
use crate::leased::Leased;
use crate::limits::{ID_BYTES_MAX, MESSAGES_MAX, WAIT_MS_MAX};
use crate::lookup::of_queue;
use crate::message::{GROUP, PRIORITY, SENT_AT, group};
use crate::receipt::Ids;
use crate::state::Queues;

/// A request for messages.
#[derive(Debug, Clone, Default)]
pub struct Receive {
    /// The queue's name.
    pub queue: String,
    /// How many at most; 1 to [`MESSAGES_MAX`].
    pub max: u32,
    /// How long to lease them; `None`: as long as the queue says.
    pub lease_ms: Option<i64>,
    /// How long to wait for the first one, at most [`WAIT_MS_MAX`].
    pub wait_ms: u32,
    /// Who receives, at most [`CONSUMER_BYTES_MAX`](super::CONSUMER_BYTES_MAX) bytes; may be empty
    /// where the queue is neither exclusive nor has a single active consumer.
    pub consumer: String,
    /// Consumers of a higher priority are served first.
    pub priority: i32,
    /// A receive with the id of an earlier one gets the same messages and receipts, as far as
    /// nobody has touched them, for five minutes. At most [`ID_BYTES_MAX`] bytes; empty: none.
    pub attempt_id: String,
    /// It doesn't make the caller a consumer of the queue, whose going `auto_delete` waits for.
    pub passing: bool,
    /// It takes no more than its share of what is there while others of its priority wait.
    pub evenly: bool,
    /// At `in_flight_max` it is refused, instead of getting nothing.
    pub refuse_at_limit: bool,
    /// No other consumer may be there. A new leader learns it from this.
    pub sole: bool,
}

/// A message that was received.
#[derive(Debug, Clone, PartialEq)]
pub struct Message {
    /// Its id.
    pub message_id: String,
    /// Names the lease, for settling it.
    pub receipt: String,
    /// Its key, if it has one.
    pub key: Option<Bytes>,
    /// Its body.
    pub body: Bytes,
    /// Its headers, in order.
    pub headers: Vec<Header>,
    /// When it was stored, in milliseconds since 1970.
    pub sent_ms: i64,
    /// When it was first delivered; 0: never, or before the cluster noted that.
    pub first_received_ms: i64,
    /// How often it was delivered, this time included.
    pub acquired: u32,
    /// How many deliveries failed.
    pub failed: u32,
    /// Until when the lease lasts, in milliseconds since 1970, by the time of the cluster.
    pub lease_until_ms: i64,
    /// Its FIFO group.
    pub group: String,
    /// Its priority.
    pub priority: u8,
}

impl Queues {
    /// Receives messages, as soon as there is one; none, when it has waited long enough. Fewer than
    /// there are, where they are more than `broker.queues.receive_bytes_max`.
    ///
    /// # Errors
    /// No such queue, a field out of bounds, a limit of the node, or no leader in time: nothing is
    /// leased then. [`Kind::Unknown`](crate::Kind::Unknown): an answer is lost, and what it leased
    /// comes again after the lease.
    pub async fn receive(self: &Arc<Self>, receive: Receive) -> Result<Vec<Message>, Error> {
        let Receive { queue, max, lease_ms, wait_ms, consumer, priority, .. } = receive;
        if max == 0 || max as usize > MESSAGES_MAX {
            return Err(Error::invalid("max_messages", max, &format!("1 to {MESSAGES_MAX}")));
        }
        if wait_ms > WAIT_MS_MAX {
            return Err(Error::invalid("wait_ms", wait_ms, &format!("0 to {WAIT_MS_MAX}")));
        }
        if let Some(lease_ms) = lease_ms.filter(|lease| !(1..=604_800_000).contains(lease)) {
            return Err(Error::invalid("lease_ms", lease_ms, "1 to 604800000 (7 days)"));
        }
        let (place, settings) = self.queue(&queue)?;
        attend::check(&consumer, &settings)?;
        let spare = Duration::from_millis(bounds::TIMEOUT_MS_DEFAULT.into());
        let deadline = Instant::now() + Duration::from_millis(wait_ms.into()) + spare;
        let request = wire::Receive {
            queue: place.partition.0,
            max,
            lease_ms: lease_ms.unwrap_or(0),
            wait_ms,
            consumer: (!consumer.is_empty()).then_some(consumer),
            priority: (priority != 0).then_some(priority),
            attempt: self.attempt(&receive.attempt_id)?,
            passing: receive.passing.then_some(true),
            evenly: receive.evenly.then_some(true),
            refuse_at_limit: receive.refuse_at_limit.then_some(true),
            sole: receive.sole.then_some(true),
        };
        // Before the wait, during which the queue may be deleted.
        let ids = self.ids(place.partition);
        let request = wire::Request::Receive(request);
        let read = self.node.read(place.shard, request, deadline, Routing::Forward).await;
        let (response, payloads) = read.map_err(|error| of_queue(&queue, error))?;
        let wire::Response::Received(delivered) = response else {
            return Err(Node::misunderstood(place.shard));
        };
        let grants = delivered.iter().map(grant).collect();
        // Dropped, it is given back.
        let leased = Leased::new(&self.node, place.shard, place.partition, grants);
        let records = payloads.and_then(|payloads| records_of(&delivered, &payloads));
        let records = records.map_err(|error| of_queue(&queue, error))?;
        leased.given(|_| true);
        self.metrics.queue.delivered.inc_by(delivered.len() as u64);
        self.traffic.went(place.topic, records.iter().map(bytes_of).sum());
        Ok(delivered
            .iter()
            .zip(records)
            .map(|(delivered, record)| message(&ids, delivered, record))
            .collect())
    }

    /// The number that stands for the id of a receive.
    fn attempt(&self, id: &str) -> Result<Option<u64>, Error> {
        if id.is_empty() {
            return Ok(None);
        }
        if id.len() > ID_BYTES_MAX {
            let expected = format!("at most {ID_BYTES_MAX} bytes");
            return Err(Error::invalid("attempt_id", format!("{} bytes", id.len()), &expected));
        }
        if !self.node.is_at(FeatureLevel::SQS_AMQP) {
            return Err(Error::invalid("attempt_id", id, "none until all nodes are upgraded"));
        }
        Ok(Some(group(id)))
    }
}

/// Key and body.
fn bytes_of(record: &kontiki_records::Record) -> usize {
    [&record.key, &record.value].into_iter().flatten().map(Bytes::len).sum()
}

fn grant(delivered: &Delivered) -> Grant {
    Grant {
        offset: Offset(delivered.offset),
        lease: delivered.lease,
        until_ms: delivered.until_ms,
        acquired: delivered.acquired,
        failed: delivered.failed,
        first_ms: delivered.first_ms,
    }
}

/// The record of each message: the batches are decoded once.
pub(crate) fn records_of(
    delivered: &[Delivered],
    payloads: &[Bytes],
) -> Result<Vec<kontiki_records::Record>, Error> {
    let mut decoded: Vec<Vec<kontiki_records::Record>> = Vec::with_capacity(payloads.len());
    let damaged = |error: kontiki_records::Error| {
        Error::internal(format!("a message can't be decoded: {error}"))
    };
    for payload in payloads {
        let limits = &kontiki_shards::batch::ANY;
        let batch = kontiki_records::Batch::parse(payload.clone(), limits).map_err(damaged)?;
        let records = batch.records(limits).map_err(damaged)?;
        decoded.push(records.collect::<Result<_, _>>().map_err(damaged)?);
    }
    let missing = || Error::internal("an answer lacks the record of a message");
    delivered
        .iter()
        .map(|message| {
            let batch = decoded.get(message.payload as usize).ok_or_else(missing)?;
            batch.get(message.number as usize).cloned().ok_or_else(missing)
        })
        .collect()
}

pub(super) fn message(
    ids: &Ids,
    delivered: &Delivered,
    record: kontiki_records::Record,
) -> Message {
    let offset = Offset(delivered.offset);
    let text =
        |name| record.headers.last(name).map(|text| String::from_utf8_lossy(&text).into_owned());
    let group = text(GROUP).unwrap_or_default();
    let priority = text(PRIORITY).and_then(|text| text.parse().ok()).unwrap_or(0);
    let sent_ms = text(SENT_AT).and_then(|text| text.parse().ok());
    let sent_ms: i64 = sent_ms.unwrap_or(delivered.append_time_ms);
    let skew_ms = sent_ms.saturating_sub(delivered.append_time_ms);
    Message {
        message_id: ids.message_id(offset),
        receipt: ids.receipt(offset, delivered.lease),
        key: record.key,
        body: record.value.unwrap_or_default(),
        headers: record.headers.iter().filter(|one| one.name != SENT_AT.as_bytes()).collect(),
        first_received_ms: delivered.first_ms.map_or(0, |first| first.saturating_add(skew_ms)),
        sent_ms,
        acquired: delivered.acquired,
        failed: delivered.failed,
        lease_until_ms: delivered.until_ms,
        group,
        priority,
    }
}
