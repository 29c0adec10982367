//! One client's consumer of a queue: tracks its credit and unsettled messages, and releases those
//! messages when the connection ends.
//!
//! Receiving and settling run concurrently, and settlement results are returned in request order.
//! When a client leaves, its unsettled messages are released at once instead of when their leases
//! expire.
//!
//! A consumer's memory is bounded: it holds at most [`CREDIT_MAX`] receipts, about
//! [`SETTLE_CALLS_MAX`] settle calls, and one batch of received messages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, StreamExt as _};
use futures_util::{FutureExt as _, TryFutureExt as _, future};
use kontiki_broker::queues::{
    Action, Attachment, Departure, MESSAGES_MAX, Message, Receive, Settle, SettlementResult,
};
use kontiki_broker::{Code, Error, Kind, Session};
use tokio::time::Instant;

/// Maximum credit of a consumer, and maximum number of its unsettled messages.
pub const CREDIT_MAX: u32 = 10_000;
/// Maximum number of messages per receive, unless its credit stands.
pub const RECEIVE_MESSAGES_MAX: u32 = 256;
/// Maximum number of in-flight settle calls.
pub const SETTLE_CALLS_MAX: usize = 256;
/// Maximum number of retries in a row after a receive request had an unknown outcome. Each such
/// request may have leased messages that the client never got.
pub const LOST_RECEIVES_MAX: u32 = 3;
/// Maximum time that one receive request waits for messages. It also limits how long a consumer
/// takes to notice that its node has lost the quorum.
const WAIT_MS_MAX: u32 = 30_000;
/// How long a detached consumer without a row waits for its pending receive to end.
pub const FINAL_RECEIVE_TIMEOUT: Duration = Duration::from_millis(100);
/// Backoff after a receive that was throttled or had an unknown outcome.
const RECEIVE_BACKOFF: Duration = Duration::from_millis(500);
/// The pause after a check of the leases that left the consumer near its limit. It doubles with
/// each such check in a row, because a check reads every lease and the client has enough work.
const LEASE_CHECK_BACKOFF_MIN: Duration = Duration::from_secs(1);
const LEASE_CHECK_BACKOFF_MAX: Duration = Duration::from_secs(8);

/// The future of a receive call.
pub type ReceiveFuture = BoxFuture<'static, Result<Vec<Message>, Error>>;
/// The future of a settle call, with one result per receipt.
pub type SettleFuture = BoxFuture<'static, Result<Vec<Result<SettlementResult, Error>>, Error>>;
/// The future of a heartbeat.
pub type NotifyFuture = BoxFuture<'static, Result<(), Error>>;
/// The future of a detach, which tells whether the consumer's messages were released.
pub type DetachFuture = BoxFuture<'static, Result<bool, Error>>;
/// The future of a check of leases, with the receipts of those that have ended.
pub type LeaseCheckFuture = BoxFuture<'static, Result<Vec<String>, Error>>;
/// A receipt and the result of settling it.
pub type SettleOutcome = (String, Result<SettlementResult, Error>);

/// The queue operations that a consumer needs. Queues are identified by name.
pub trait QueueOperations: Send + Sync + 'static {
    /// Leases messages, waiting until at least one is available or the wait times out.
    fn receive(&self, receive: Receive) -> ReceiveFuture;
    /// Settles leased messages, for example by acknowledging them. Returns one result per receipt.
    fn settle(&self, queue: &str, settlements: Vec<Settle>) -> SettleFuture;
    /// Releases messages that the gateway holds for a client, without checking the client's
    /// permissions. See [`Session::release_held`].
    fn release_held(&self, queue: &str, settlements: Vec<Settle>) -> SettleFuture {
        self.settle(queue, settlements)
    }
    /// Finds the leases that have ended. See [`Session::ended_leases`].
    fn ended_leases(&self, queue: &str, receipts: Vec<String>) -> LeaseCheckFuture;
    /// Tells the queue that a consumer is still alive. See [`Session::attach`].
    fn heartbeat(&self, consumer: &Arc<Attachment>) -> NotifyFuture;
    /// Returns how often a consumer must send heartbeats while it has no receive request in flight.
    fn heartbeat_interval(&self, queue: &str) -> Duration;
    /// Detaches a consumer. See [`Session::detach`].
    fn detach(&self, consumer: &Arc<Attachment>, departure: Departure) -> DetachFuture;
    /// Generates an id for a consumer that has none.
    fn consumer_id(&self) -> String;
    /// Returns the time that the cluster's nodes agree on, in milliseconds since 1970.
    fn time_ms(&self) -> i64;
}

impl QueueOperations for Session {
    fn receive(&self, receive: Receive) -> ReceiveFuture {
        let session = self.clone();
        Box::pin(async move { session.receive(receive).await })
    }

    fn settle(&self, queue: &str, settlements: Vec<Settle>) -> SettleFuture {
        let (session, queue) = (self.clone(), queue.to_owned());
        Box::pin(async move { session.settle(&queue, settlements).await })
    }

    fn release_held(&self, queue: &str, settlements: Vec<Settle>) -> SettleFuture {
        let (session, queue) = (self.clone(), queue.to_owned());
        Box::pin(async move { session.release_held(&queue, settlements).await })
    }

    fn ended_leases(&self, queue: &str, receipts: Vec<String>) -> LeaseCheckFuture {
        let (session, queue) = (self.clone(), queue.to_owned());
        Box::pin(async move { session.ended_leases(&queue, receipts).await })
    }

    fn heartbeat(&self, consumer: &Arc<Attachment>) -> NotifyFuture {
        let (session, consumer) = (self.clone(), Arc::clone(consumer));
        Box::pin(async move { session.attach(&consumer).await })
    }

    fn heartbeat_interval(&self, queue: &str) -> Duration {
        Self::heartbeat_interval(self, queue)
    }

    fn detach(&self, consumer: &Arc<Attachment>, departure: Departure) -> DetachFuture {
        let (session, consumer) = (self.clone(), Arc::clone(consumer));
        Box::pin(async move { session.detach(&consumer, departure).await })
    }

    fn consumer_id(&self) -> String {
        Self::consumer_id(self)
    }

    fn time_ms(&self) -> i64 {
        Self::time_ms(self)
    }
}

/// An event that the gateway passes on to the client.
#[derive(Debug)]
pub enum ConsumerEvent {
    /// Messages that are now leased to the client.
    Received(Vec<Message>),
    /// Settlement results, in request order.
    Settled(Vec<SettleOutcome>),
}

/// A completed settle call.
struct CompletedSettle {
    /// The receipt of each message, and whether settling it ends its lease (extending does not).
    receipts: Vec<(String, bool)>,
    outcomes: Vec<Result<SettlementResult, Error>>,
}

/// One client's consumer of a queue, with its credit and unsettled messages.
pub struct Consumer<Q: QueueOperations = Session> {
    queues: Q,
    attachment: Arc<Attachment>,
    /// Lease duration; `None` uses the queue's default.
    lease_ms: Option<i64>,
    credit: u32,
    /// The receipt of each unsettled message, and when its lease expires, in milliseconds since the
    /// Unix epoch.
    unsettled: BTreeMap<String, i64>,
    /// The receipts of messages that were leased for credit that the client has since withdrawn.
    /// They are returned before the next receive, whose messages would otherwise overtake them.
    excess: Vec<String>,
    /// Number of consecutive receives with an unknown outcome.
    lost_receives: u32,
    /// Whether a receive was throttled since the last successful one.
    throttled: bool,
    /// The receive request in flight. It must not be cancelled, because it may already have leased
    /// messages.
    receiving: Option<ReceiveFuture>,
    pending_heartbeat: Option<NotifyFuture>,
    lease_check: Option<LeaseCheckFuture>,
    next_lease_check: Instant,
    lease_check_backoff: Duration,
    settling: FuturesOrdered<BoxFuture<'static, CompletedSettle>>,
    next_tick: Instant,
}

impl<Q: QueueOperations> Consumer<Q> {
    /// Creates a consumer without credit.
    pub fn new(queues: Q, attachment: Arc<Attachment>, lease_ms: Option<i64>) -> Self {
        Self {
            queues,
            attachment,
            lease_ms,
            credit: 0,
            unsettled: BTreeMap::new(),
            excess: Vec::new(),
            lost_receives: 0,
            throttled: false,
            receiving: None,
            pending_heartbeat: None,
            lease_check: None,
            next_lease_check: Instant::now(),
            lease_check_backoff: LEASE_CHECK_BACKOFF_MIN,
            settling: FuturesOrdered::new(),
            next_tick: Instant::now(),
        }
    }

    /// Adds credit for `more` messages.
    ///
    /// # Errors
    /// The total credit would exceed [`CREDIT_MAX`].
    pub fn add_credit(&mut self, more: u32) -> Result<(), Error> {
        let all = self.credit.saturating_add(more);
        if all > CREDIT_MAX {
            let expected = format!("at most {CREDIT_MAX} in total");
            return Err(Error::invalid("credit", all, &expected));
        }
        self.credit = all;
        if more > 0 && self.receiving.is_some() {
            self.attachment.set_credit(all.min(self.capacity()));
        }
        Ok(())
    }

    /// Takes back at most `amount` of the credit, and returns how much that was. Later events have
    /// no messages beyond the remaining credit.
    pub fn withdraw_credit(&mut self, amount: u32) -> u32 {
        let withdrawn = amount.min(self.credit);
        self.credit -= withdrawn;
        if withdrawn > 0 {
            // Leases for that credit may be waiting on this node, or be on their way to it. The
            // next receive or heartbeat returns them.
            self.attachment.discard_unseen();
            self.attachment.set_credit(self.credit.min(self.capacity()));
            self.next_tick = Instant::now();
        }
        withdrawn
    }

    /// Whether the consumer may receive another message.
    pub fn has_credit(&self) -> bool {
        self.credit > 0
    }

    /// Whether fewer than [`SETTLE_CALLS_MAX`] settle calls are in flight, so that another may
    /// start.
    pub fn may_settle(&self) -> bool {
        self.settling.len() < SETTLE_CALLS_MAX
    }

    /// Starts settling messages, split into as many calls as the per-call limit requires.
    pub fn settle(&mut self, mut settlements: Vec<Settle>) {
        while !settlements.is_empty() {
            let rest = settlements.split_off(settlements.len().min(MESSAGES_MAX));
            self.settle_batch(std::mem::replace(&mut settlements, rest));
        }
    }

    fn settle_batch(&mut self, settlements: Vec<Settle>) {
        let ends = |one: &Settle| !matches!(one.action, Action::Extend { .. });
        let receipts: Vec<(String, bool)> =
            settlements.iter().map(|one| (one.receipt.clone(), ends(one))).collect();
        let settled = self.queues.settle(&self.attachment.queue, settlements);
        self.settling.push_back(Box::pin(async move {
            // If the whole call fails, every receipt gets its error.
            let outcomes = settled.await.unwrap_or_else(|error| vec![Err(error); receipts.len()]);
            CompletedSettle { receipts, outcomes }
        }));
    }

    /// Waits for the next event. Starts a new receive only if `can_deliver` is true. Cancel safe.
    ///
    /// # Errors
    /// The queue does not exist, is exclusive to another consumer, or cannot be served by this
    /// node.
    pub async fn next(&mut self, can_deliver: bool) -> Result<ConsumerEvent, Error> {
        loop {
            if self.receiving.is_none() {
                let request =
                    self.return_excess().or_else(|| can_deliver.then(|| self.receive())?);
                self.receiving = request.map(|request| self.with_backoff(request));
            }
            self.check_leases();
            // No heartbeat timer is needed while a receive request is in flight, because that
            // request counts as a heartbeat.
            let needs_tick = !self.is_receiving() || self.capacity() < RECEIVE_MESSAGES_MAX;
            let is_idle = !self.is_receiving() && self.pending_heartbeat.is_none();
            tokio::select! {
                Some(done) = self.settling.next(), if !self.settling.is_empty() => {
                    return Ok(ConsumerEvent::Settled(self.on_settled(done)));
                }
                received = await_optional(&mut self.receiving) => {
                    self.receiving = None;
                    let now = Instant::now();
                    if !needs_tick && self.next_tick <= now && self.has_credit() {
                        let interval = self.queues.heartbeat_interval(&self.attachment.queue);
                        self.next_tick = now + interval;
                    }
                    if let Some(messages) = self.on_received(received)? {
                        return Ok(ConsumerEvent::Received(messages));
                    }
                }
                heartbeat_result = await_optional(&mut self.pending_heartbeat) => {
                    self.pending_heartbeat = None;
                    fatal_heartbeat_error(heartbeat_result)?;
                }
                ended = await_optional(&mut self.lease_check) => self.on_leases_checked(ended),
                // Sleep until a fixed time, so that other events in this loop do not postpone the
                // heartbeat.
                () = tokio::time::sleep_until(self.next_tick), if needs_tick => self.tick(),
                () = self.attachment.queue_deleted(), if is_idle => self.tick(),
            }
        }
    }

    /// Runs periodically. Sends the consumer's heartbeat if one is needed, and stops tracking
    /// messages whose leases have expired.
    fn tick(&mut self) {
        self.next_tick = Instant::now() + self.queues.heartbeat_interval(&self.attachment.queue);
        if !self.is_receiving() && self.pending_heartbeat.is_none() {
            self.pending_heartbeat = Some(self.queues.heartbeat(&self.attachment));
        }
        // If the consumer is close to its limit of unsettled messages, make room by forgetting
        // those whose leases have expired.
        if self.capacity() < RECEIVE_MESSAGES_MAX {
            let now_ms = self.queues.time_ms();
            self.unsettled.retain(|_, until_ms| *until_ms > now_ms);
        }
    }

    /// Asks the queue which leases have ended, if their limit holds back the consumer's credit.
    /// Units of work and unary calls settle messages without this consumer's knowledge.
    fn check_leases(&mut self) {
        if self.lease_check.is_none() && self.capacity() < self.credit.min(RECEIVE_MESSAGES_MAX) {
            let receipts = self.unsettled.keys().cloned().collect();
            let check = self.queues.ended_leases(&self.attachment.queue, receipts);
            let due = tokio::time::sleep_until(self.next_lease_check);
            self.lease_check = Some(due.then(|()| check).boxed());
        }
    }

    fn on_leases_checked(&mut self, ended: Result<Vec<String>, Error>) {
        self.lease_check = None;
        // A failed check is repeated. Heartbeats report the errors that are permanent.
        for receipt in ended.unwrap_or_default() {
            self.unsettled.remove(&receipt);
        }
        if self.capacity() < RECEIVE_MESSAGES_MAX {
            self.next_lease_check = Instant::now() + self.lease_check_backoff;
            self.lease_check_backoff = LEASE_CHECK_BACKOFF_MAX.min(self.lease_check_backoff * 2);
        } else {
            self.lease_check_backoff = LEASE_CHECK_BACKOFF_MIN;
        }
    }

    /// Starts a request for more messages, unless the consumer has no credit or too many unsettled
    /// messages.
    fn receive(&self) -> Option<ReceiveFuture> {
        let wanted = self.credit.min(self.capacity());
        let max = wanted.min(RECEIVE_MESSAGES_MAX);
        if max == 0 {
            return None;
        }
        self.attachment.set_credit(wanted);
        let Attachment { queue, id, priority, .. } = &*self.attachment;
        let receive = Receive {
            queue: queue.clone(),
            max,
            credit: Some(wanted),
            is_standing: true,
            lease_ms: self.lease_ms,
            wait_ms: staggered_wait_ms(id, WAIT_MS_MAX),
            consumer: id.clone(),
            priority: *priority,
            attachment: Some(Arc::clone(&self.attachment)),
            ..Receive::default()
        };
        Some(self.queues.receive(receive))
    }

    /// Starts returning the excess, if there is any. The request is retried like a receive.
    fn return_excess(&self) -> Option<ReceiveFuture> {
        (!self.excess.is_empty()).then(|| {
            let returned = self.release(&self.excess, Action::Return);
            returned.map_ok(|_| Vec::new()).boxed()
        })
    }

    fn with_backoff(&self, request: ReceiveFuture) -> ReceiveFuture {
        if self.lost_receives == 0 && !self.throttled {
            return request;
        }
        tokio::time::sleep(RECEIVE_BACKOFF).then(|()| request).boxed()
    }

    fn is_receiving(&self) -> bool {
        self.receiving.is_some() && self.excess.is_empty()
    }

    fn capacity(&self) -> u32 {
        CREDIT_MAX.saturating_sub(u32::try_from(self.unsettled.len()).unwrap_or(u32::MAX))
    }

    fn on_received(
        &mut self,
        received: Result<Vec<Message>, Error>,
    ) -> Result<Option<Vec<Message>>, Error> {
        let error = match received {
            Ok(mut messages) => {
                (self.lost_receives, self.throttled) = (0, false);
                let count = u32::try_from(messages.len()).unwrap_or(u32::MAX).min(self.credit);
                self.credit -= count;
                self.excess = messages.drain(count as usize..).map(|it| it.receipt).collect();
                if !self.excess.is_empty() {
                    self.attachment.discard_unseen();
                }
                let receipt = |message: &Message| (message.receipt.clone(), message.lease_until_ms);
                self.unsettled.extend(messages.iter().map(receipt));
                return Ok(Some(messages).filter(|messages| !messages.is_empty()));
            }
            Err(error) => error,
        };
        if error.kind == Kind::Throttled {
            self.throttled = true;
        } else if error.kind == Kind::Unknown && self.lost_receives < LOST_RECEIVES_MAX {
            self.lost_receives += 1;
        } else {
            return Err(error);
        }
        tracing::debug!(%error, "retrying receive");
        Ok(None)
    }

    fn on_settled(&mut self, done: CompletedSettle) -> Vec<SettleOutcome> {
        let CompletedSettle { receipts, outcomes } = done;
        assert_eq!(receipts.len(), outcomes.len(), "one outcome per receipt");
        let mut results = Vec::with_capacity(receipts.len());
        for ((receipt, ends), outcome) in receipts.into_iter().zip(outcomes) {
            match &outcome {
                Ok(_) if ends => drop(self.unsettled.remove(&receipt)),
                Ok(SettlementResult { lease_until_ms }) => {
                    if let (Some(known), Some(until_ms)) =
                        (self.unsettled.get_mut(&receipt), lease_until_ms)
                    {
                        *known = *until_ms;
                    }
                }
                Err(error) if error.code == Code::LEASE_ENDED => {
                    self.unsettled.remove(&receipt);
                }
                // Settling failed, so the message stays unsettled. The client may retry; otherwise
                // it is released when the consumer closes.
                Err(_) => {}
            }
            results.push((receipt, outcome));
        }
        results
    }

    /// Waits for the result of the next settle call that is still in flight, or returns `None` if
    /// there is none. Used when the client has finished sending.
    pub async fn drain_settlement(&mut self) -> Option<Vec<SettleOutcome>> {
        let done = self.settling.next().await?;
        Some(self.on_settled(done))
    }

    /// Detaches the consumer, and releases its unsettled messages to others. Unless `failed`
    /// is set, the delivery does not count as an attempt, so a node shutdown uses up no attempts.
    pub async fn leave(mut self, failed: bool) {
        // The detach would otherwise overtake acknowledgements.
        while self.drain_settlement().await.is_some() {}
        self.pending_heartbeat = None;
        // The detach treats all leases alike, and the excess must not use up attempts.
        let has_excess = match self.return_excess() {
            Some(returned) => returned.await.is_err(),
            None => false,
        };
        let failed = failed && !has_excess;
        let departure = if failed { Departure::closed(None, true) } else { Departure::INTERRUPTED };
        match self.queues.detach(&self.attachment, departure).await {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => tracing::debug!(%error, "failed to detach consumer; it will time out"),
        }
        self.release_unsettled(failed).await;
        if let Some(receiving) = self.receiving.take()
            && let Ok(Ok(messages)) = tokio::time::timeout(FINAL_RECEIVE_TIMEOUT, receiving).await
        {
            self.unsettled.extend(messages.into_iter().map(|it| (it.receipt, it.lease_until_ms)));
            self.release_unsettled(false).await;
        }
    }

    async fn release_unsettled(&mut self, failed: bool) {
        let receipts = Vec::from_iter(std::mem::take(&mut self.unsettled).into_keys());
        let action =
            if failed { Action::Release { delay_ms: None, failed } } else { Action::Return };
        for batch in receipts.chunks(MESSAGES_MAX) {
            if let Err(error) = self.release(batch, action).await {
                tracing::debug!(%error, "failed to release messages; they become available when \
                     their leases expire");
            }
        }
    }

    fn release(&self, receipts: &[String], action: Action) -> SettleFuture {
        let settle = |receipt: &String| Settle { receipt: receipt.clone(), action, cause: None };
        self.queues.release_held(&self.attachment.queue, receipts.iter().map(settle).collect())
    }
}

/// Returns a long-poll time between `max_ms / 2` and `max_ms`. It varies by consumer ID, so that
/// consumers do not all poll again at the same moment.
pub fn staggered_wait_ms(consumer: &str, max_ms: u32) -> u32 {
    // Hash with FNV-1a, which has no random seed, so that simulations are reproducible.
    let mix = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    max_ms - consumer.bytes().fold(0x811c_9dc5, mix) % (max_ms / 2 + 1)
}

/// Awaits the future, or waits forever if there is none.
async fn await_optional<T>(future: &mut Option<BoxFuture<'static, T>>) -> T {
    match future.as_mut() {
        Some(future) => future.await,
        None => future::pending().await,
    }
}

/// Passes on a heartbeat's error only if it is permanent, such as a missing queue. Other errors are
/// ignored, because the next heartbeat tries again.
fn fatal_heartbeat_error(heartbeat_result: Result<(), Error>) -> Result<(), Error> {
    match heartbeat_result {
        Err(error) if error.code == Code::CONSUMER_DETACHED => Err(error),
        Err(error) if matches!(error.kind, Kind::Invalid | Kind::NotFound | Kind::Conflict) => {
            Err(error)
        }
        Err(error) => {
            tracing::debug!(%error, "consumer heartbeat failed");
            Ok(())
        }
        Ok(()) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::staggered_wait_ms;

    #[test]
    fn consumers_that_start_together_renew_at_different_times() {
        let mut per_second = [0; 31];
        for number in 0..10_000 {
            let wait_ms = staggered_wait_ms(&format!("consumer-{number}"), 60_000);
            per_second[(wait_ms as usize - 30_000) / 1_000] += 1;
        }
        assert!(per_second.iter().all(|count| *count < 500), "{per_second:?}");
    }
}
