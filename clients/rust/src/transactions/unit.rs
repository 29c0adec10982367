//! Builds a unit of work, and commits or prepares it.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::time::Duration;

use bytes::Bytes;
use kontiki_proto::{codec, details, v1};
use tonic::{Code, Status};
use v1::settlement::{Acknowledged, Action, Rejected, Released};
use v1::unit_write::offset::Expected as WireExpected;

use super::outcome::{Outcome, Prepared};
use super::request::{Item, RequestBuilder, Slot};
use crate::client::RetryPolicy;
use crate::events::{Append, store_name};
use crate::producer::partitioner::{self, StickyPartitioner};
use crate::{Client, Error, Failure, NewRecord, codes};

/// Extra time beyond a unit's timeout, so that the node can report the timeout itself.
const TIMEOUT_GRACE: Duration = Duration::from_secs(2);

/// Writes that take effect together or not at all. Created by [`Client::unit`].
///
/// Nothing is sent before [`commit`](Self::commit) or [`prepare`](Self::prepare). A unit holds at
/// most 32 MiB. Writes to the same partition or queue are stored in the order of the calls.
#[derive(Debug, Clone)]
pub struct Unit {
    client: Client,
    items: Vec<Item>,
    key: Option<IdempotencyKey>,
    timeout: Option<Duration>,
}

/// Makes a [`Unit`] safe to repeat: once a unit with this key has committed, later ones write
/// nothing. A string converts to a key with the default settings.
#[derive(Debug, Clone, PartialEq)]
pub struct IdempotencyKey(v1::IdempotencyKey);

/// A condition on a group's committed offset; see [`Unit::commit_offset`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expected {
    /// No condition.
    Any,
    /// The group must have no committed offset in the partition.
    None,
    /// The committed offset must be this one.
    Offset(u64),
}

impl IdempotencyKey {
    /// Creates a key of 1 to 255 bytes. All clients share one namespace of keys, so a unit with a
    /// committed key fails with CONFLICT if it has other destinations, or another user and no
    /// fingerprint.
    #[must_use]
    pub fn new(name: impl Into<String>) -> Self {
        let key = v1::IdempotencyKey { name: name.into(), ..Default::default() };
        Self(key)
    }

    /// Sets a digest of the request, at most 64 bytes. A repeat with a different fingerprint fails
    /// with CONFLICT.
    #[must_use]
    pub fn fingerprint(mut self, fingerprint: impl Into<Bytes>) -> Self {
        self.0.fingerprint = fingerprint.into();
        self
    }

    /// Sets the value that repeats get in [`Outcome::duplicate`], at most 4 KiB.
    #[must_use]
    pub fn result(mut self, result: impl Into<Bytes>) -> Self {
        self.0.result = result.into();
        self
    }

    /// Sets how long the key is kept after the commit. Default: the node's setting, 24 hours.
    #[must_use]
    pub fn retention(mut self, retention: Duration) -> Self {
        self.0.retention_ms = positive_ms(retention);
        self
    }
}

impl From<&str> for IdempotencyKey {
    fn from(name: &str) -> Self {
        Self::new(name)
    }
}

impl From<String> for IdempotencyKey {
    fn from(name: String) -> Self {
        Self::new(name)
    }
}

impl Client {
    /// Returns an empty unit of work.
    #[must_use]
    pub fn unit(&self) -> Unit {
        Unit { client: self.clone(), items: Vec::new(), key: None, timeout: None }
    }
}

impl Unit {
    /// Appends a record to a topic. Its key selects the same partition as in a
    /// [`Producer`](crate::Producer). The unit's records without a key go to one random partition
    /// of each topic. A record without a timestamp gets the node's time.
    pub fn produce(&mut self, record: NewRecord) -> &mut Self {
        self.push(Item::Produce(record))
    }

    /// Sends a message to a queue. Its delay and time to live start at the commit.
    pub fn send(&mut self, queue: &str, message: v1::OutgoingMessage) -> &mut Self {
        self.push(Item::Send(queue.to_owned(), message))
    }

    /// Publishes a message to an exchange. The unit fails if a mandatory message is unroutable.
    pub fn publish(&mut self, exchange: &str, publication: v1::Publication) -> &mut Self {
        self.push(Item::Publish(exchange.to_owned(), publication))
    }

    /// Appends events to a store; an empty name selects the default store. A unit can have one
    /// append, and cannot be prepared then. It fails with CONFLICT (code 1130) if a condition does
    /// not hold, and is a [duplicate](Outcome::duplicate) if the events are stored already.
    pub fn append(&mut self, store: &str, append: Append) -> &mut Self {
        self.push(Item::Append(append.into_request(store_name(store))))
    }

    /// Acknowledges a received message. The unit fails with CONFLICT if the lease has ended.
    pub fn acknowledge(&mut self, queue: &str, receipt: &str) -> &mut Self {
        self.settle(queue, receipt, Action::Acknowledge(Acknowledged { even_if_ended: false }))
    }

    /// Releases a received message for redelivery. With a `failure`, the delivery counts as failed
    /// and the queue's backoff applies. The unit fails with CONFLICT if the lease has ended.
    pub fn release(&mut self, queue: &str, receipt: &str, failure: Option<Failure>) -> &mut Self {
        let failed = failure.is_some();
        let Failure { class: error_class, error } = failure.unwrap_or_default().sanitize();
        let released = Released { failed, error_class, error, ..Released::default() };
        self.settle(queue, receipt, Action::Release(released))
    }

    /// Moves a received message to the dead-letter queue, or keeps it if there is none. The unit
    /// fails with CONFLICT if the lease has ended.
    pub fn reject(&mut self, queue: &str, receipt: &str, failure: Failure) -> &mut Self {
        let Failure { class: error_class, error } = failure.sanitize();
        self.settle(queue, receipt, Action::Reject(Rejected { error, error_class }))
    }

    /// Commits an offset of a consumer group. The unit fails with CONFLICT unless the committed
    /// offset is as `expected`. The group must have no members: to process records as a member,
    /// use a [`TopicProcessor`](super::TopicProcessor).
    pub fn commit_offset(
        &mut self,
        group: &str,
        offset: v1::GroupOffset,
        expected: Expected,
    ) -> &mut Self {
        self.commit_offset_as(group, None, offset, expected)
    }

    /// Sets the idempotency key, which makes the unit safe to retry after an unknown outcome.
    pub fn key(&mut self, key: impl Into<IdempotencyKey>) -> &mut Self {
        self.key = Some(key.into());
        self
    }

    /// Sets the time within which each attempt must be committed or prepared. Default: 10 s.
    pub fn timeout(&mut self, timeout: Duration) -> &mut Self {
        self.timeout = Some(timeout);
        self
    }

    /// Commits the unit, and returns when all its writes are visible.
    ///
    /// Retryable errors are retried for up to `retry_timeout_ms`. An attempt with an unknown
    /// outcome is retried only if the unit has a [key](Self::key) or an [append](Self::append).
    /// If that attempt did commit, the result is a [duplicate](Outcome::duplicate).
    ///
    /// # Errors
    /// Returns the node's error, which names the write that was refused. If
    /// [`Error::surely_not_done`] is true, no write is or will be visible. Otherwise either all
    /// writes take effect or none. A request above the client's `message_bytes_max` is INVALID; a
    /// response above it leaves the outcome unknown.
    pub async fn commit(&self) -> Result<Outcome, Error> {
        let (unit, slots) = self.to_request().await?;
        let request = v1::CommitUnitRequest { unit: Some(unit) };
        let is_idempotent = self.key.is_some() || self.store().is_some();
        let policy = if is_idempotent { RetryPolicy::Always } else { RetryPolicy::IfNoEffect };
        let client = &self.client;
        self.check_size(codec::encoded_len(&request))?;
        let send = |channel, request| async move {
            let response = client.transactions(channel).commit(request).await;
            response.map_err(|status| unknown_if_unread(status, client.options().message_bytes_max))
        };
        let call = client.call(policy).near_cached(self.route()).timeout(self.attempt_timeout());
        Ok(Outcome::new(call.custom(request, send).await?, &slots))
    }

    /// Validates and stores the unit without making it visible: the first phase of a two-phase
    /// commit. The unit must have a [key](Self::key). It never expires, and holds its leases,
    /// offsets and key until [`Client::decide_transaction`] is called.
    ///
    /// # Errors
    /// Same as [`commit`](Self::commit), except that an unknown outcome is never retried: the retry
    /// would wait for the key that the first attempt holds. Find that attempt with
    /// [`Client::describe_key`] or [`Client::list_transactions`], and look again after the unit's
    /// timeout, because it may still be in flight.
    pub async fn prepare(&self) -> Result<Prepared, Error> {
        if self.key.is_none() {
            return Err(Error::invalid("a prepared unit needs an idempotency key: set one"));
        }
        let (unit, _) = self.to_request().await?;
        let request = v1::PrepareUnitRequest { unit: Some(unit) };
        let (client, policy) = (&self.client, RetryPolicy::IfNoEffect);
        self.check_size(codec::encoded_len(&request))?;
        let send = |channel, request| async move {
            let response = client.transactions(channel).prepare(request).await;
            response.map_err(|status| unknown_if_unread(status, client.options().message_bytes_max))
        };
        let call = client.call(policy).near_cached(self.route()).timeout(self.attempt_timeout());
        let response = call.custom(request, send).await?;
        Ok(Prepared { id: response.transaction_id, duplicate: response.duplicate })
    }

    /// Like [`Unit::commit_offset`], but as the group member with this id and epoch.
    pub(super) fn commit_offset_as(
        &mut self,
        group: &str,
        member: Option<(String, i32)>,
        offset: v1::GroupOffset,
        expected: Expected,
    ) -> &mut Self {
        let wire = v1::unit_write::Offset {
            offset: Some(offset),
            expected: match expected {
                Expected::Any => None,
                Expected::None => Some(WireExpected::ExpectedNone(true)),
                Expected::Offset(offset) => Some(WireExpected::ExpectedOffset(offset)),
            },
        };
        self.push(Item::Offset(group.to_owned(), member, wire))
    }

    /// Returns the action with which the unit settles a receipt, if it does.
    pub(super) fn settlement(&self, receipt: &str) -> Option<&Action> {
        self.items.iter().find_map(|item| {
            let Item::Settle(_, settlement) = item else { return None };
            settlement.action.as_ref().filter(|_| settlement.receipt == receipt)
        })
    }

    /// Removes the idempotency key, and returns whether there was one.
    pub(super) fn remove_key(&mut self) -> bool {
        self.key.take().is_some()
    }

    pub(super) fn item_count(&self) -> usize {
        self.items.len()
    }

    pub(super) fn settle(&mut self, queue: &str, receipt: &str, action: Action) -> &mut Self {
        let settlement = v1::Settlement { receipt: receipt.to_owned(), action: Some(action) };
        self.push(Item::Settle(queue.to_owned(), settlement))
    }

    fn push(&mut self, item: Item) -> &mut Self {
        self.items.push(item);
        self
    }

    /// Chooses the partition of each record, and groups the items into writes.
    async fn to_request(&self) -> Result<(v1::Unit, Vec<Slot>), Error> {
        let seed = RandomState::new().build_hasher().finish();
        let sticky = StickyPartitioner::new((seed >> 32) as u32);
        // One count for each topic, so that equal keys share a partition even if the topic grows.
        let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
        let mut builder = RequestBuilder::default();
        for item in &self.items {
            let mut item_to_add = item.clone();
            if let (Item::Produce(record), Item::Produce(to_add)) = (item, &mut item_to_add)
                && record.partition.is_none()
            {
                let count = match counts.get(&*record.topic) {
                    Some(count) => *count,
                    None => partition_count(&self.client, &record.topic).await?,
                };
                counts.insert(&record.topic, count);
                to_add.partition = partitioner::choose(None, record.key.as_deref(), &sticky, count);
            }
            builder.add(item_to_add)?;
        }
        let (mut unit, slots) = builder.finish()?;
        unit.key = self.key.clone().map(|key| key.0);
        let timeout_ms = self.timeout.map_or(0, positive_ms);
        unit.timeout_ms = u32::try_from(timeout_ms).unwrap_or(u32::MAX);
        Ok((unit, slots))
    }

    /// Refuses a request that the transport would fail without a definite outcome.
    fn check_size(&self, bytes: usize) -> Result<(), Error> {
        let bytes_max = self.client.options().message_bytes_max;
        if bytes <= bytes_max {
            return Ok(());
        }
        let message = format!(
            "the unit has {bytes} bytes, and the client's message_bytes_max is {bytes_max}: split \
             the unit or raise the limit"
        );
        Err(Error { code: codes::UNIT_TOO_LARGE, ..Error::invalid(message) })
    }

    /// Returns the store that the unit appends to.
    fn store(&self) -> Option<&str> {
        self.items.iter().find_map(|item| {
            let Item::Append(append) = item else { return None };
            Some(append.store.as_str())
        })
    }

    /// Returns the store or queue whose leader to try first, which saves a hop between nodes.
    fn route(&self) -> Option<&str> {
        let queue = self.items.iter().find_map(|item| match item {
            Item::Send(queue, _) | Item::Settle(queue, _) => Some(queue.as_str()),
            Item::Produce(_) | Item::Publish(..) | Item::Offset(..) | Item::Append(_) => None,
        });
        let queue = self.store().or(queue)?;
        if self.client.cache().is_stale(queue) {
            self.client.refresh_soon(&queue.into());
        }
        Some(queue)
    }

    fn attempt_timeout(&self) -> Duration {
        let longest = Duration::from_millis(u32::MAX.into());
        let needed = self.timeout.map(|timeout| timeout.min(longest) + TIMEOUT_GRACE);
        needed.unwrap_or_default().max(self.client.request_timeout())
    }
}

/// Converts the status of a response above the client's limit, `bytes_max`, to an unknown outcome:
/// the unit may have taken effect.
fn unknown_if_unread(status: Status, bytes_max: usize) -> Status {
    // A node refuses a request above its own limit with the same status. Only the limit in the
    // text tells them apart.
    let limit = status.message().split_once("the limit is: ").map(|(_, limit)| limit);
    let is_refused = limit.is_some_and(|limit| !limit.starts_with(&format!("{bytes_max} ")));
    if status.code() != Code::OutOfRange || is_refused || details::error(&status).is_some() {
        return status;
    }
    Status::unknown(format!(
        "the unit may have taken effect, but the response exceeds the client's message_bytes_max \
         of {bytes_max}: raise the limit"
    ))
}

/// Returns the number of partitions of a topic, which is at least 1.
async fn partition_count(client: &Client, topic: &str) -> Result<u32, Error> {
    let cached = client.cache().partitions(topic).filter(|_| !client.cache().is_stale(topic));
    let count = match cached {
        Some((count, _)) => count,
        None => client.refresh(topic).await.map_err(|error| {
            // The unit was not sent, so its outcome is known even if that of the lookup is not.
            let is_unknown = error.kind == v1::ErrorKind::Unknown;
            let kind = if is_unknown { v1::ErrorKind::Unavailable } else { error.kind };
            Error { kind, earlier_unknown: false, ..error }
        })?,
    };
    Ok(count.max(1))
}

/// Converts a duration to milliseconds. The result is never 0, which selects a default in the API.
fn positive_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_size_error_at_the_limit_of_the_node_is_definite() {
        let is_definite = |message: &str| {
            let status = unknown_if_unread(Status::out_of_range(message), 100);
            Error::from_status(&status, "a:1").surely_not_done()
        };
        assert!(is_definite("found 90 bytes, the limit is: 10 bytes"));
        assert!(!is_definite("found 200 bytes, the limit is: 100 bytes"));
        assert!(!is_definite("too large"));
    }
}
