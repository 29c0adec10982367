//! Receives messages: leases them, and reads their records.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_base::options::bounds;
use kontiki_records::Header;
use kontiki_shards::PartitionLocation;
use kontiki_shards::wire::PeerRequest as _;
use kontiki_shards::wire::{self, DeliveredMessage, call};
use kontiki_state::queue::{Grant, QueueSettings};
use kontiki_storage::id::Offset;
use tokio::time::Instant;

use crate::consumers::attachment::Attachment;
use crate::consumers::credit::{Messages, StandingMode};
use crate::consumers::gateway::check_id;
use crate::delivery::leased::{LeaseGuard, Leased};
use crate::delivery::recipient::Recipient;
use crate::limits::{ID_BYTES_MAX, MESSAGES_MAX, WAIT_MS_MAX};
use crate::lookup::queue_error;
use crate::messages::keys::BCC;
use crate::messages::message::{GROUP, PRIORITY, SENT_AT, group_hash};
use crate::messages::receipt::Ids;
use crate::messages::records::records_of;
use crate::messages::webhook::{self, QUALIFIED};
use crate::state::Queues;

/// The shortest lease that may run while its message waits on the consumer's node, unless the
/// gateway renews it. Its expiry would use up an attempt.
const BUFFERED_LEASE_MS_MIN: i64 = 5_000;

/// A request for messages.
#[derive(Debug, Clone, Default)]
pub struct Receive {
    /// The queue's name.
    pub queue: String,
    /// Maximum number of messages; 1 to [`MESSAGES_MAX`], or 0 to only read ahead, which never
    /// waits for messages.
    pub max: u32,
    /// Lease duration; `None`: the queue's default.
    pub lease_ms: Option<i64>,
    /// Maximum time to wait for the first message, at most [`WAIT_MS_MAX`].
    pub wait_ms: u32,
    /// The consumer id, at most [`CONSUMER_BYTES_MAX`](crate::CONSUMER_BYTES_MAX) bytes; may be
    /// empty unless the queue is exclusive or has a single active consumer.
    pub consumer: String,
    /// Consumers of a higher priority are served first.
    pub priority: i32,
    /// Makes the receive retryable: for five minutes, a retry with this id returns the same
    /// messages and receipts, if their leases are unchanged. At most [`ID_BYTES_MAX`] bytes; empty
    /// for no id.
    pub attempt_id: String,
    /// Whether to receive without counting as a consumer of the queue, so that the receive cannot
    /// trigger `auto_delete`.
    pub unregistered: bool,
    /// Whether to divide the available messages evenly between this receive and other waiting
    /// receives of equal priority.
    pub evenly: bool,
    /// The number of messages that the consumer can accept in all, at least `max`. If set, the
    /// consumer must receive again at once while it has credit left. It then keeps its round-robin
    /// turn between receives, and lower priorities get only messages that exceed its credit.
    pub credit: Option<u32>,
    /// The number of messages beyond `max` that the caller can buffer for a few milliseconds. They
    /// are leased only from a backlog, and if [`QueueSettings::allows_read_ahead`].
    ///
    /// [`QueueSettings::allows_read_ahead`]: crate::QueueSettings::allows_read_ahead
    pub read_ahead: u32,
    /// Whether the connected consumer's `credit` stands after the response, so that the leader can
    /// deliver before the next receive, unless that could cost an attempt. The response may have up
    /// to `credit` messages. Call [`Attachment::set_credit`] before the receive, and for each
    /// change while it is pending.
    pub is_standing: bool,
    /// Whether to return an error, instead of no messages, when the queue has reached its limit of
    /// leased messages (`in_flight_max`).
    pub fail_at_limit: bool,
    /// The connected consumer that receives. Without one, `consumer` is attached until it has been
    /// idle for the queue's `consumer_timeout_ms`.
    pub attachment: Option<Arc<Attachment>>,
    /// The client, as the history of a tracked queue's messages shows it.
    pub recipient: Recipient,
    /// Whether the rules of SQS apply: a FIFO queue is served group by group, and a message without
    /// attempts left is dead-lettered only by the next receive.
    pub is_sqs: bool,
    /// Whether the caller renews the leases for its client, and releases them as failed if that
    /// client disconnects. An expiry or another release then uses up no attempt.
    pub is_renewed: bool,
}

impl Receive {
    /// Whether leases may wait on the consumer's node for its next receive.
    fn may_be_buffered(&self, settings: &QueueSettings) -> bool {
        let lease_ms = self.lease_ms.unwrap_or(settings.lease_ms);
        self.is_renewed || settings.has_spare_attempts() && lease_ms >= BUFFERED_LEASE_MS_MIN
    }

    fn check(&self) -> Result<(), Error> {
        let Self { max, lease_ms, wait_ms, read_ahead, .. } = *self;
        if max == 0 && read_ahead == 0 || max as usize > MESSAGES_MAX {
            return Err(Error::invalid("max_messages", max, &format!("1 to {MESSAGES_MAX}")));
        }
        if wait_ms > WAIT_MS_MAX {
            return Err(Error::invalid("wait_ms", wait_ms, &format!("0 to {WAIT_MS_MAX}")));
        }
        if let Some(lease_ms) = lease_ms.filter(|lease| !(1..=604_800_000).contains(lease)) {
            return Err(Error::invalid("lease_ms", lease_ms, "1 to 604800000 (7 days)"));
        }
        Ok(())
    }
}

/// A message that was received.
#[derive(Debug, Clone, PartialEq)]
pub struct Message {
    /// The message's id.
    pub message_id: String,
    /// Identifies the lease when the message is settled.
    pub receipt: String,
    /// The optional key.
    pub key: Option<Bytes>,
    /// The body.
    pub body: Bytes,
    /// The headers, in order.
    pub headers: Vec<Header>,
    /// When the message was stored, in milliseconds since 1970.
    pub sent_ms: i64,
    /// Time of the first delivery, in milliseconds since 1970. 0 if there was none, or if an older
    /// release did not record it.
    pub first_received_ms: i64,
    /// Number of deliveries, including this one.
    pub acquired: u32,
    /// Number of failed deliveries.
    pub failed: u32,
    /// When the lease expires, in milliseconds since 1970 on the cluster's clock.
    pub lease_until_ms: i64,
    /// The FIFO group.
    pub group: String,
    /// The priority.
    pub priority: u8,
}

impl Queues {
    /// Receives messages as soon as one is available, or returns none after `wait_ms`. The size of
    /// the response is limited by `broker.queues.receive_bytes_max`.
    ///
    /// # Errors
    /// Fails without leasing anything if the queue is unknown, a field is out of range, a node
    /// limit is reached, or no leader is found in time. After
    /// [`Kind::Unknown`](crate::Kind::Unknown), messages may have been leased; they are redelivered
    /// when their leases expire, or by a connected consumer's next receive.
    pub async fn receive(self: &Arc<Self>, receive: Receive) -> Result<Vec<Message>, Error> {
        receive.check()?;
        let (location, settings) = self.queue(&receive.queue)?;
        check_id(&receive.consumer, &settings)?;
        let delivers_once = receive.is_standing && !receive.may_be_buffered(&settings);
        let Receive { queue, max, lease_ms, wait_ms, consumer, priority, .. } = receive;
        let recipient = (settings.track_ms > 0).then(|| receive.recipient.describe(&consumer));
        let origin_id = webhook::is_link(&consumer).then(|| self.origin_id()).transpose()?;
        let request = wire::Receive {
            queue: location.partition.0,
            max,
            lease_ms: lease_ms.unwrap_or(0),
            wait_ms,
            consumer: (!consumer.is_empty()).then_some(consumer),
            priority: (priority != 0).then_some(priority),
            attempt: attempt(&receive.attempt_id)?,
            unregistered: receive.unregistered.then_some(true),
            evenly: receive.evenly.then_some(true),
            fail_at_limit: receive.fail_at_limit.then_some(true),
            sole: receive.attachment.as_ref().and_then(|it| it.is_exclusive.then_some(true)),
            attachment: None,
            recipient,
            credit: receive.credit,
            read_ahead: (receive.read_ahead > 0).then_some(receive.read_ahead),
            is_sqs: receive.is_sqs.then_some(true),
            is_renewed: receive.is_renewed.then_some(true),
            delivers_once: delivers_once.then_some(true),
            deliveries: None,
            flow: None,
            polling_node: (wait_ms > 0 && receive.attachment.is_none()).then_some(self.node.id.0),
        };
        // Look up what is needed to build message ids now: the queue may be deleted while the
        // receive waits.
        let ids = self.ids(location.partition);
        let received = match &receive.attachment {
            None => self.lease(location, request).await.map(Some),
            Some(consumer) if receive.is_standing => {
                self.receive_standing(consumer, location, request).await
            }
            Some(consumer) => {
                consumer.discard_unseen();
                let lease =
                    |attachment, _| self.lease(location, wire::Receive { attachment, ..request });
                self.receive_as(consumer, location, lease).await
            }
        };
        let received = received.map_err(|error| queue_error(&queue, error))?;
        let Some(Leased { delivered, records, guard }) = received else { return Ok(Vec::new()) };
        guard.hand_over(|_| true);
        self.metrics.queue.delivered.inc_by(delivered.len() as u64);
        self.traffic.add_out(location.topic, records.iter().map(bytes_of).sum());
        let (all, suffix) =
            (delivered.iter().zip(records), origin_id.as_deref().map(webhook::suffix));
        Ok(all.map(|(it, record)| received_message(&ids, it, record, suffix.as_deref())).collect())
    }

    /// Receives for a consumer with standing credit.
    async fn receive_standing(
        &self,
        consumer: &Arc<Attachment>,
        location: PartitionLocation,
        request: wire::Receive,
    ) -> Result<Option<Leased>, Error> {
        let (max, read_ahead) = (request.max, request.read_ahead.unwrap_or(0));
        let mode = StandingMode::of(&request);
        if !consumer.credit().is_compatible(mode) {
            consumer.discard_unseen();
        }
        let lease = |attachment, is_stored: bool| async move {
            let request = wire::Receive { attachment, ..request };
            // Only a stored consumer can have the leases returned that it has not seen.
            if !is_stored {
                return self.lease(location, request).await;
            }
            let deadline = deadline_of(&request);
            let open = || self.node.open_receive(location, request, deadline);
            consumer.credit().request(mode, read_ahead, max == 0, open);
            let messages =
                poll_fn(|it| consumer.credit().poll_messages(max, read_ahead, it)).await?;
            Ok(self.guarded(location, messages))
        };
        self.receive_as(consumer, location, lease).await
    }

    /// Sends a poll to the queue's leader.
    async fn lease(
        &self,
        location: PartitionLocation,
        request: wire::Receive,
    ) -> Result<Leased, Error> {
        let (deadline, request) = (deadline_of(&request), call::Receive(request).into_message());
        let (response, payloads) = self.node.read_following(location, request, deadline).await?;
        let mut leased = self.guarded(location, (call::Receive::parse(response)?, Vec::new()));
        leased.records = records_of(&leased.delivered, &payloads?)?;
        Ok(leased)
    }

    fn guarded(&self, location: PartitionLocation, (delivered, records): Messages) -> Leased {
        let grants = delivered.iter().map(grant).collect();
        let guard = LeaseGuard::new(&self.node, location.shard, location.partition, grants);
        Leased { delivered, records, guard }
    }
}

/// Validates and hashes the id that a client sends to make a receive retryable, like SQS's
/// `ReceiveRequestAttemptId`.
fn attempt(id: &str) -> Result<Option<u64>, Error> {
    if id.len() > ID_BYTES_MAX {
        let expected = format!("at most {ID_BYTES_MAX} bytes");
        return Err(Error::invalid("attempt_id", format!("{} bytes", id.len()), &expected));
    }
    Ok((!id.is_empty()).then(|| group_hash(id)))
}

fn deadline_of(request: &wire::Receive) -> Instant {
    let time_ms = u64::from(request.wait_ms) + u64::from(bounds::TIMEOUT_MS_DEFAULT);
    Instant::now() + Duration::from_millis(time_ms)
}

/// Returns the size of a record's key and body.
fn bytes_of(record: &kontiki_records::Record) -> usize {
    [&record.key, &record.value].into_iter().flatten().map(Bytes::len).sum()
}

fn grant(delivered: &DeliveredMessage) -> Grant {
    Grant {
        offset: Offset(delivered.offset),
        lease: delivered.lease,
        until_ms: delivered.until_ms,
        acquired: delivered.acquired,
        failed: delivered.failed,
        first_ms: delivered.first_ms,
    }
}

/// Like [`message`]. With the `suffix` of a push link, adds the header with its qualified id.
fn received_message(
    ids: &Ids,
    delivered: &DeliveredMessage,
    record: kontiki_records::Record,
    suffix: Option<&str>,
) -> Message {
    let qualified = suffix.and_then(|suffix| {
        let id = ids.message_id(Offset(delivered.offset));
        webhook::header(&record, &id, delivered.is_qualified == Some(true), suffix)
    });
    let mut message = message(ids, delivered, record);
    if let Some(header) = qualified {
        message.headers.insert(0, header);
    }
    message
}

pub(crate) fn message(
    ids: &Ids,
    delivered: &DeliveredMessage,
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
    let is_shown = |one: &Header| [SENT_AT, BCC, QUALIFIED].iter().all(|it| one.name != *it);
    Message {
        message_id: ids.message_id(offset),
        receipt: ids.receipt(offset, delivered.lease),
        key: record.key,
        body: record.value.unwrap_or_default(),
        headers: record.headers.iter().filter(is_shown).collect(),
        first_received_ms: delivered.first_ms.map_or(0, |first| first.saturating_add(skew_ms)),
        sent_ms,
        acquired: delivered.acquired,
        failed: delivered.failed,
        lease_until_ms: delivered.until_ms,
        group,
        priority,
    }
}
