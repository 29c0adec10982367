//! Sends messages as one record batch with their delivery attributes. Calls that arrive while a
//! batch is in flight are coalesced into the next batch.

mod window;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::batch::Record;
use kontiki_base::options::bounds;
use kontiki_base::{Claim, Error, Kind, batch};
use kontiki_records::{BatchBuilder, Header};
use kontiki_shards::PartitionLocation;
use kontiki_shards::validation::Validation;
use kontiki_state::partition::Append;
use kontiki_state::queue::tracking::Aliases;
use kontiki_state::queue::{
    Attributes, Deduplication, Enqueue, EnqueueReply, LimitScope, Overflow, QueueSettings, Scope,
    Write,
};
use kontiki_storage::id::{Offset, PartitionId};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::limits::{ID_BYTES_MAX, check_count};
use crate::lookup::count_if_full;
use crate::lookup::queue_error;
use crate::messages::message::{
    DEDUPLICATION, DELIVER_AT, EXPIRES_AT, GROUP, NewMessage, PRIORITY, SENT_AT, SendOutcome,
    bytes_of, digest, group_hash,
};
use crate::messages::receipt::Ids;
use crate::state::Queues;
use crate::writing::aliases;
use crate::writing::calls::{SendCall, SendOptions};
use crate::writing::writer::{Written, admission, write_each};

/// A request to send messages to one queue.
#[derive(Debug, Clone)]
pub struct Send {
    /// The queue's name.
    pub queue: String,
    /// The messages, 1 to [`crate::MESSAGES_MAX`]. All are stored, or none.
    pub messages: Vec<NewMessage>,
    /// Timeout for the whole request.
    pub timeout: Duration,
}

impl Queues {
    /// Sends messages. Returns one result per message, once a quorum has them on disk.
    ///
    /// The order is fixed when this function returns: messages of a later call are stored later.
    pub fn send(
        self: &Arc<Self>,
        send: Send,
    ) -> impl Future<Output = Result<Vec<SendOutcome>, Error>> + std::marker::Send + use<> {
        let started = self.begin_send(send);
        async move { started?.await }
    }
}

impl Queues {
    fn begin_send(
        self: &Arc<Self>,
        send: Send,
    ) -> Result<impl Future<Output = Result<Vec<SendOutcome>, Error>> + use<>, Error> {
        let Send { queue, messages, timeout } = send;
        check_count("messages", messages.len())?;
        let timeout_max = Duration::from_millis(bounds::TIMEOUT_MS_MAX.into());
        let deadline = Instant::now() + timeout.min(timeout_max);
        let bytes = messages.iter().map(bytes_of).sum();
        let share = self.node.reserve_write(bytes)?;
        let (location, settings) = self.queue(&queue)?;
        if settings.schema_subject.is_some() {
            let mut validation = Validation::new(&self.node);
            for (at, message) in messages.iter().enumerate() {
                validation.check(&[location.topic], at, &message.body, &message.headers)?;
            }
        }
        let options = SendOptions { deadline, share: Some(Arc::new(share)), position: None };
        let sent = self.enqueue(location, &settings, messages, options);
        Ok(async move { sent.await.map_err(|error| queue_error(&queue, error)) })
    }

    /// Sends messages to a queue. Their place in the queue's order is fixed by this call, not by
    /// when the future is awaited.
    pub(crate) fn enqueue(
        self: &Arc<Self>,
        location: PartitionLocation,
        settings: &QueueSettings,
        messages: Vec<NewMessage>,
        options: SendOptions,
    ) -> impl Future<Output = Result<Vec<SendOutcome>, Error>> + std::marker::Send + use<> {
        let bytes = messages.iter().map(bytes_of).sum();
        let taken = self.rates.take(location.partition, settings, &messages, self.node.time_ms());
        let records = taken.and_then(|()| self.queue_records(settings, messages));
        self.submit_send(location, records, bytes, false, options)
    }

    /// Submits records of `bytes` in total to a queue or stream, behind its earlier sends.
    pub(crate) fn submit_send(
        self: &Arc<Self>,
        location: PartitionLocation,
        records: Result<QueueRecords, Error>,
        bytes: usize,
        is_stream: bool,
        options: SendOptions,
    ) -> impl Future<Output = Result<Vec<SendOutcome>, Error>> + std::marker::Send + use<> {
        let SendOptions { deadline, share, position } = options;
        let (responder, receiver) = oneshot::channel();
        let (claim, router) = (Claim::default(), self.node.router.clone());
        let started = records.and_then(|(records, attributes, aliases)| {
            let (claim, position) = (claim.clone(), position.clone());
            let call = SendCall {
                records,
                attributes,
                aliases,
                bytes,
                submitted: Instant::now(),
                deadline,
                responder,
                claim,
                share,
                position,
                is_stream,
            };
            self.submit_call(location, call, receiver)
        });
        if let (Err(error), Some(position)) = (&started, &position) {
            position.fail(location.topic, error);
        }
        let admission = admission(position.is_some());
        async move {
            let response = started?;
            router.batched_response(location.shard, response, claim, deadline, admission).await
        }
    }

    /// Validates messages, and converts them to records, delivery attributes and aliases.
    pub(crate) fn queue_records(
        &self,
        settings: &QueueSettings,
        messages: Vec<NewMessage>,
    ) -> Result<QueueRecords, Error> {
        let (now_ms, skew_ms) = (self.node.time_ms(), self.node.raft.clock_skew_ms());
        let mut attributes: Vec<Attributes> = Vec::new();
        for (number, message) in (0..).zip(&messages) {
            let own = attributes_of(number, message, settings);
            let own = own.map_err(|error| error.about(format_args!("messages[{number}]")))?;
            attributes.extend(own);
        }
        for at_ms in attributes.iter_mut().filter_map(|one| one.deliver_at_ms.as_mut()) {
            *at_ms = self.node.raft.time_at_wall_ms(*at_ms);
        }
        let is_tracked = settings.track_ms > 0;
        let ids: Vec<_> =
            messages.iter().take_while(|_| is_tracked).map(|it| it.gateway_id).collect();
        let records: Vec<_> =
            messages.into_iter().map(|one| record(one, now_ms, skew_ms)).collect();
        let aliases = aliases::of_sent(&records, &ids, settings);
        Ok((records, attributes, aliases))
    }

    /// Builds the command that adds records to a queue as one batch, and its payload.
    pub(crate) fn enqueue_command<'a>(
        &self,
        location: PartitionLocation,
        records: impl IntoIterator<Item = &'a Record, IntoIter: Clone>,
        attributes: Vec<Attributes>,
        aliases: Option<Box<Aliases>>,
    ) -> Result<(Enqueue, Bytes), Error> {
        let settings = self.node.catalog.settings_of(location.topic);
        let (records, queue) = (records.into_iter(), location.partition);
        let (header, payload) =
            batch::build_for_topic(records.clone(), &self.node.options.produce, &settings)?;
        let sizes = self.sizes(queue, records);
        let (origin, aliases) = (None, self.complete_aliases(queue, aliases)?);
        Ok((Enqueue { queue, payload: 0, header, attributes, origin, sizes, aliases }, payload))
    }

    /// Builds the write that stores the messages of `calls` as one batch, and its payload.
    fn batch_write(
        &self,
        location: PartitionLocation,
        calls: &[SendCall],
    ) -> Result<(Write, Bytes), Error> {
        let records = calls.iter().flat_map(|call| &call.records);
        let (mut attributes, mut aliases) = (Vec::new(), None);
        let mut count: u32 = 0;
        for call in calls {
            let moved = |one: &Attributes| Attributes { number: count + one.number, ..*one };
            attributes.extend(call.attributes.iter().map(moved));
            aliases::append(&mut aliases, call.aliases.as_deref(), count);
            count += call.count();
        }
        if calls[0].is_stream {
            let settings = self.node.catalog.settings_of(location.topic);
            let (header, payload) =
                batch::build_for_topic(records, &self.node.options.produce, &settings)?;
            let append =
                Append { partition: location.partition, payload: 0, header, leader_term: None };
            let wall_ms = self.node.append_wall_ms();
            let attributes = (!attributes.is_empty()).then_some(attributes);
            return Ok((Write::Append { append, wall_ms, attributes }, payload));
        }
        let (enqueue, payload) = self.enqueue_command(location, records, attributes, aliases)?;
        Ok((Write::Enqueue(enqueue), payload))
    }

    /// Returns the size of each record, as counted toward the queue's `bytes_max`.
    pub(crate) fn sizes<'a>(
        &self,
        queue: PartitionId,
        records: impl Iterator<Item = &'a Record>,
    ) -> Vec<u32> {
        let scope = self.queue_settings(queue).map(|settings| settings.limit_scope);
        let size = |Record { key, value, headers, .. }: &Record| match scope.unwrap_or_default() {
            LimitScope::Stored => {
                BatchBuilder::record_bytes(key.as_deref(), value.as_deref(), headers)
            }
            LimitScope::Ready => value.as_ref().map_or(0, |body| body.len()),
        };
        records.map(|record| u32::try_from(size(record)).unwrap_or(u32::MAX)).collect()
    }

    /// Adds stored messages, whose keys and bodies have `bytes`, to this node's metrics.
    pub(crate) fn count_sent(
        &self,
        location: PartitionLocation,
        sent: &[SendOutcome],
        bytes: usize,
    ) {
        let duplicates = sent.iter().filter(|sent| sent.duplicate).count();
        self.metrics.queue.sent.inc_by(sent.len() as u64);
        self.traffic.add_in(location.topic, bytes);
        self.metrics.queue.duplicates.inc_by(duplicates as u64);
    }
}

type QueueRecords = (Vec<Record>, Vec<Attributes>, Option<Box<Aliases>>);

/// Responds to the calls of one batch. If it was rejected, no other command may be in flight.
async fn finish_calls(
    queues: &Queues,
    location: PartitionLocation,
    all: Vec<SendCall>,
    written: Written,
) {
    match &position_of(written) {
        // The merged batch was rejected. Retry each send request on its own, so that a bad one does
        // not fail the others.
        Err(error) if all.len() > 1 && may_be_message_error(error) => {
            Box::pin(store_each(queues, location, all)).await;
        }
        Err(error) => {
            let failed = all.into_iter().map(|parcel| (parcel, error.clone())).collect();
            Box::pin(fail_calls(queues, location, failed)).await;
        }
        Ok(enqueued) => {
            let mut first = 0;
            for parcel in all {
                let count = parcel.count();
                parcel.respond(queues, location, Ok(enqueued), first);
                first += count;
            }
        }
    }
}

fn position_of(written: Written) -> Result<EnqueueReply, Error> {
    written?.ok_or_else(|| Error::internal("the reply to a write has no offset"))
}

/// Stores each send request as a separate batch, in order.
async fn store_each(queues: &Queues, location: PartitionLocation, all: Vec<SendCall>) {
    let build = |call: &SendCall| queues.batch_write(location, std::slice::from_ref(call));
    let written = write_each(queues, location, &all, build).await;
    let mut failed = Vec::new();
    for (call, written) in all.into_iter().zip(written) {
        match position_of(written) {
            Ok(enqueued) => call.respond(queues, location, Ok(&enqueued), 0),
            Err(error) => failed.push((call, error)),
        }
    }
    fail_calls(queues, location, failed).await;
}

/// Returns an error to each send request. If the error is "queue full" and the overflow policy is
/// `reject-dead-letter`, first dead-letters the request's messages.
async fn fail_calls(queues: &Queues, location: PartitionLocation, failed: Vec<(SendCall, Error)>) {
    let spills = queues.queue_settings(location.partition).is_some_and(|settings| {
        settings.overflow == Overflow::RejectDeadLetter && settings.has_dead_letter()
    });
    let (mut calls, mut errors) = (Vec::new(), Vec::new());
    for (call, error) in failed {
        count_if_full(&queues.node, location, &error, call.count());
        if spills && error.kind == Kind::Throttled && may_be_message_error(&error) {
            calls.push(call);
            errors.push(error);
        } else {
            call.respond(queues, location, Err(&error), 0);
        }
    }
    let spilled = write_each(queues, location, &calls, |call| call.spill(queues, location)).await;
    for ((call, error), spilled) in calls.into_iter().zip(errors).zip(spilled) {
        // If dead-lettering fails, return that error instead of "queue full", which an AMQP channel
        // would take to mean that the messages were dead-lettered.
        call.respond(queues, location, Err(&spilled.err().unwrap_or(error)), 0);
    }
}

/// Whether a batch may have been rejected because of just one of its messages, so that the others
/// are worth retrying. If so, nothing was stored.
pub(crate) fn may_be_message_error(error: &Error) -> bool {
    match error.kind {
        Kind::Invalid | Kind::Conflict | Kind::Denied => true,
        // A full queue may still accept a smaller batch, so return true. An overloaded node must
        // not get more requests, so return false.
        Kind::Throttled => error.code.is_state_machine_code(),
        Kind::NotFound
        | Kind::Exists
        | Kind::NotLeader
        | Kind::Fenced
        | Kind::Unavailable
        | Kind::Unknown
        | Kind::Internal => false,
    }
}

impl SendCall {
    fn count(&self) -> u32 {
        u32::try_from(self.records.len()).expect("bounded")
    }

    /// Returns the call if it may be proposed. Fails it if its commit, which is expected to take
    /// `time`, is too late, or if it would overtake an earlier message that its gateway will retry.
    fn start(
        self,
        queues: &Queues,
        location: PartitionLocation,
        time: Range<Instant>,
    ) -> Option<Self> {
        let allowed = match &self.position {
            _ if !self.claim.take() || self.deadline <= time.start => Err(queues
                .node
                .router
                .unsent_error(location.shard, admission(self.position.is_some()))),
            Some(position) => position.attempt.check(Some(location.topic), position.number),
            None if self.deadline <= time.end => Err(Error::expired(location.shard)),
            None => Ok(()),
        };
        let Err(error) = allowed else { return Some(self) };
        self.respond(queues, location, Err(&error), 0);
        None
    }

    /// Builds the write that dead-letters the messages of this send request.
    fn spill(&self, queues: &Queues, location: PartitionLocation) -> Result<(Write, Bytes), Error> {
        let (enqueue, payload) =
            queues.enqueue_command(location, &self.records, Vec::new(), self.aliases.clone())?;
        Ok((Write::Spill(Enqueue { sizes: Vec::new(), ..enqueue }), payload))
    }

    /// Responds to this send request. Several requests may share one stored batch; `first` is the
    /// index of this one's first message in it.
    pub(crate) fn respond(
        self,
        queues: &Queues,
        location: PartitionLocation,
        stored: Result<&EnqueueReply, &Error>,
        first: u32,
    ) {
        let ids = match self.is_stream {
            true => Ids::without_eras(location.partition),
            false => queues.ids(location.partition),
        };
        let result = stored.map(|enqueued| outcomes(&ids, first, self.count(), enqueued));
        match (&result, &self.position) {
            (Ok(sent), _) if !self.is_stream => {
                let parts = self.records.iter().flat_map(|it| [&it.key, &it.value]).flatten();
                queues.count_sent(location, sent, parts.map(Bytes::len).sum());
                queues.metrics.queue.send_seconds.0.observe(self.submitted.elapsed().as_secs_f64());
            }
            (Err(error), Some(position)) => position.fail(location.topic, error),
            (Ok(_), _) | (Err(_), None) => {}
        }
        let Self { responder, records, share, .. } = self;
        // Free this request's memory before responding, so that it is available for the caller's
        // next request.
        drop((records, share));
        // The caller may have gone.
        let _ = responder.send(result.map_err(Error::clone));
    }
}

/// Returns the results of `count` messages of a stored batch, starting at index `first`.
pub(crate) fn outcomes(
    ids: &Ids,
    first: u32,
    count: u32,
    enqueued: &EnqueueReply,
) -> Vec<SendOutcome> {
    let begin = enqueued.duplicates.partition_point(|(at, _)| *at < first);
    let mut duplicates = enqueued.duplicates[begin..].iter().peekable();
    (first..first + count)
        .map(|number| {
            let before = duplicates.next_if(|(at, _)| *at == number).map(|(_, offset)| *offset);
            let offset = before.unwrap_or(enqueued.base_offset.0 + u64::from(number));
            let message_id = ids.message_id(Offset(offset));
            SendOutcome { message_id, duplicate: before.is_some() }
        })
        .collect()
}

/// Validates a message against a queue's settings.
pub(crate) fn check(message: &NewMessage, settings: &QueueSettings) -> Result<(), Error> {
    attributes_of(0, message, settings).map(drop)
}

/// Validates a message and returns its delivery attributes; `None` if all are defaults.
fn attributes_of(
    number: u32,
    message: &NewMessage,
    settings: &QueueSettings,
) -> Result<Option<Attributes>, Error> {
    let NewMessage { delay_ms, deliver_at_ms, time_to_live_ms, priority, .. } = message;
    for (field, value) in [("delay_ms", delay_ms), ("time_to_live_ms", time_to_live_ms)] {
        if let Some(value) = value.filter(|value| *value < 0) {
            return Err(Error::invalid(field, value, "0 or more"));
        }
    }
    if settings.fifo && message.group.is_empty() {
        return Err(Error::invalid("group", "empty", "a group name (the queue is FIFO)"));
    }
    for (field, text) in
        [("group", &message.group), ("deduplication_id", &message.deduplication_id)]
    {
        if text.len() > ID_BYTES_MAX {
            let expected = format!("at most {ID_BYTES_MAX} bytes");
            return Err(Error::invalid(field, format!("{} bytes", text.len()), &expected));
        }
    }
    let attributes = Attributes {
        number,
        deliver_at_ms: *deliver_at_ms,
        // Do not convert the delay to a time here: the queue's leader does that with its own clock.
        delay_ms: *delay_ms,
        time_to_live_ms: *time_to_live_ms,
        expires_at_ms: None,
        ttl_after_delay: message.ttl_after_delay && delay_ms.is_some(),
        is_restored: false,
        priority: *priority,
        group: ((settings.fifo || settings.fair_groups) && !message.group.is_empty())
            .then(|| group_hash(&message.group)),
        deduplication: deduplication(message, settings),
    };
    let nothing = Attributes { number, ..Attributes::default() };
    Ok((attributes != nothing).then_some(attributes))
}

/// Returns the digest by which a queue detects duplicates of a message.
pub(crate) fn deduplication(message: &NewMessage, settings: &QueueSettings) -> Option<[u8; 16]> {
    let of_header = settings.deduplication_header.as_ref().and_then(|name| {
        message.headers.iter().rfind(|header| header.name == name.as_bytes())?.value.as_deref()
    });
    let mut ids = [message.deduplication_id.as_bytes()].into_iter().chain(of_header);
    let id = match (ids.find(|id| !id.is_empty()), settings.deduplication) {
        (Some(id), _) => digest(b"id", id),
        (None, Deduplication::Content) => digest(b"body", &message.body),
        (None, Deduplication::Explicit) => return None,
    };
    let namespace = message.deduplication_namespace;
    let id = namespace.map_or(id, |namespace| digest(&namespace.id, &id));
    Some(match settings.deduplication_scope {
        Scope::Queue => id,
        Scope::Group if namespace.is_some_and(|it| it.spans_groups) => id,
        Scope::Group => digest(&id, message.group.as_bytes()),
    })
}

/// Reads a message's priority and the hash of its message group from its headers. The headers have
/// them even if the queue's settings ignore them.
pub(crate) fn priority_and_group(headers: &[Header]) -> (Option<u8>, Option<u64>) {
    let text = |name: &str| {
        let header = headers.iter().rev().find(|header| header.name == name.as_bytes())?;
        std::str::from_utf8(header.value.as_deref()?).ok()
    };
    let priority = text(PRIORITY).and_then(|text| text.parse().ok());
    (priority, text(GROUP).map(group_hash))
}

fn record(message: NewMessage, now_ms: i64, skew_ms: i64) -> Record {
    let wall_ms = now_ms.saturating_add(skew_ms);
    let NewMessage { key, body, mut headers, delay_ms, deliver_at_ms, time_to_live_ms, .. } =
        message;
    let mut own = |name: &'static str, text: String| headers.push(Header::new(name, text));
    if !message.group.is_empty() {
        own(GROUP, message.group);
    }
    if !message.deduplication_id.is_empty() {
        own(DEDUPLICATION, message.deduplication_id);
    }
    if message.priority > 0 {
        own(PRIORITY, message.priority.to_string());
    }
    if let Some(at) = deliver_at_ms.or(delay_ms.map(|delay| wall_ms.saturating_add(delay))) {
        own(DELIVER_AT, at.to_string());
    }
    if let Some(time) = time_to_live_ms {
        own(EXPIRES_AT, wall_ms.saturating_add(time).to_string());
    }
    if skew_ms > 0 {
        own(SENT_AT, wall_ms.to_string());
    }
    Record { key, value: Some(body), headers, timestamp_ms: now_ms }
}

#[cfg(test)]
mod tests {
    use kontiki_state::rejection::{QueueFull, Rejection};

    use super::*;

    #[test]
    fn deduplication_prefers_the_id_then_the_header_then_the_body() {
        let settings = QueueSettings {
            deduplication_header: Some("order".to_owned()),
            deduplication: Deduplication::Content,
            ..QueueSettings::default()
        };
        let of = |id: &str, name: &'static str, value: &'static str| {
            let (deduplication_id, headers) = (id.to_owned(), vec![Header::new(name, value)]);
            deduplication(
                &NewMessage { deduplication_id, headers, ..NewMessage::default() },
                &settings,
            )
        };
        assert_eq!(of("", "order", "7"), of("7", "order", "8"));
        assert_ne!(of("", "order", "7"), of("", "order", "8"));
        assert_eq!([of("", "order", ""), of("", "other", "7")], [Some(digest(b"body", b"")); 2]);
    }

    #[test]
    fn a_batch_is_split_for_a_full_queue_but_not_for_an_overloaded_node() {
        let full = QueueFull { queue: PartitionId(1), messages: 20, more: 1, limit: 20 };
        assert!(may_be_message_error(&Error::from(Rejection::QueueFull(full))));
        assert!(may_be_message_error(&Error::invalid("delay_ms", 5, "less")));
        assert!(!may_be_message_error(&Error::throttled("broker.route.waiting_max", 4_096, 100)));
        assert!(!may_be_message_error(&Error::outcome_unknown("the leader")));
    }
}
