//! One client's consumer of a queue: tracks its credit and unsettled messages, and releases those
//! messages when the connection ends.
//!
//! Deliveries and settlements run concurrently, and settlement results are returned in order.
//! Messages that a client leaves unsettled become available immediately, without waiting for their
//! leases to expire.
//!
//! Memory is bounded by at most [`CREDIT_MAX`] receipts of unsettled messages, about
//! [`SETTLING_MAX`] in-flight settle calls, and the messages of one receive.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, StreamExt as _};
use futures_util::{FutureExt as _, future};
use kontiki_broker::queues::{Action, MESSAGES_MAX, Message, Receive, Settle, Settled};
use kontiki_broker::{Code, Error, Kind, Session};
use tokio::time::Instant;

/// Maximum credit of a consumer, and maximum number of its unsettled messages.
pub const CREDIT_MAX: u32 = 10_000;
/// Maximum number of messages per receive.
pub const AT_ONCE: u32 = 256;
/// Maximum number of in-flight settle calls.
pub const SETTLING_MAX: usize = 256;
/// Maximum number of consecutive receives with an unknown outcome that are retried. Each may leave
/// messages leased until their leases expire.
pub const LOST_MAX: u32 = 3;
/// Maximum long-poll time of one receive. Also bounds how long a consumer on a node without a
/// quorum waits for the error that makes it switch nodes.
const WAIT_MS_MAX: u32 = 30_000;
/// Backoff after a receive that was throttled or had an unknown outcome.
const LOST_PAUSE: Duration = Duration::from_millis(500);

/// The future of a receive call.
pub type Receiving = BoxFuture<'static, Result<Vec<Message>, Error>>;
/// The future of a settle call, with one result per receipt.
pub type Settling = BoxFuture<'static, Result<Vec<Result<Settled, Error>>, Error>>;
/// The future of a heartbeat or detach call.
pub type Telling = BoxFuture<'static, Result<(), Error>>;
/// A receipt and the result of settling it.
pub type Outcome = (String, Result<Settled, Error>);

/// The queue operations that a consumer needs. Queues are identified by name.
pub trait Queues: Send + Sync + 'static {
    /// See [`Session::receive`].
    fn receive(&self, receive: Receive) -> Receiving;
    /// See [`Session::settle`].
    fn settle(&self, queue: &str, settlements: Vec<Settle>) -> Settling;
    /// See [`Session::give_back`].
    fn give_back(&self, queue: &str, settlements: Vec<Settle>) -> Settling {
        self.settle(queue, settlements)
    }
    /// See [`Session::attend`].
    fn attend(&self, queue: &str, consumer: &str) -> Telling;
    /// See [`Session::attend_every`].
    fn attend_every(&self, queue: &str) -> Duration;
    /// See [`Session::detach`].
    fn detach(&self, queue: &str, consumer: &str) -> Telling;
    /// See [`Session::consumer_id`].
    fn consumer_id(&self) -> String;
    /// See [`Session::time_ms`].
    fn time_ms(&self) -> i64;
}

impl Queues for Session {
    fn receive(&self, receive: Receive) -> Receiving {
        let session = self.clone();
        Box::pin(async move { session.receive(receive).await })
    }

    fn settle(&self, queue: &str, settlements: Vec<Settle>) -> Settling {
        let (session, queue) = (self.clone(), queue.to_owned());
        Box::pin(async move { session.settle(&queue, settlements).await })
    }

    fn give_back(&self, queue: &str, settlements: Vec<Settle>) -> Settling {
        let (session, queue) = (self.clone(), queue.to_owned());
        Box::pin(async move { session.give_back(&queue, settlements).await })
    }

    fn attend(&self, queue: &str, consumer: &str) -> Telling {
        let (session, queue, consumer) = (self.clone(), queue.to_owned(), consumer.to_owned());
        Box::pin(async move { session.attend(&queue, &consumer).await })
    }

    fn attend_every(&self, queue: &str) -> Duration {
        Self::attend_every(self, queue)
    }

    fn detach(&self, queue: &str, consumer: &str) -> Telling {
        let (session, queue, consumer) = (self.clone(), queue.to_owned(), consumer.to_owned());
        Box::pin(async move { session.detach(&queue, &consumer).await })
    }

    fn consumer_id(&self) -> String {
        Self::consumer_id(self)
    }

    fn time_ms(&self) -> i64 {
        Self::time_ms(self)
    }
}

/// The parameters of a consumer.
#[derive(Debug, Clone, Default)]
pub struct Consume {
    /// The queue's name.
    pub queue: String,
    /// Lease duration; `None` uses the queue's default.
    pub lease_ms: Option<i64>,
    /// The consumer ID; generated if empty.
    pub consumer: String,
    /// Consumers of a higher priority are served first.
    pub priority: i32,
}

/// An event that the gateway passes on to the client.
#[derive(Debug)]
pub enum Event {
    /// Messages that are now leased to the client.
    Received(Vec<Message>),
    /// Settlement results, in request order.
    Settled(Vec<Outcome>),
}

/// A completed settle call.
struct Done {
    /// Each receipt, and whether its action ends the lease.
    asked: Vec<(String, bool)>,
    outcomes: Vec<Result<Settled, Error>>,
}

/// One client's consumer of a queue, with its credit and unsettled messages.
pub struct Consumer<Q: Queues = Session> {
    queues: Q,
    consume: Consume,
    credit: u32,
    /// Receipts of messages not yet settled through this consumer, with their lease expiry in
    /// milliseconds since the Unix epoch.
    held: BTreeMap<String, i64>,
    /// Number of consecutive receives with an unknown outcome.
    lost: u32,
    /// Whether a receive was throttled since the last successful one.
    throttled: bool,
    /// The in-flight receive. It is kept across other events, because dropping it could lose
    /// messages that are already leased.
    receiving: Option<Receiving>,
    attending: Option<Telling>,
    settling: FuturesOrdered<BoxFuture<'static, Done>>,
    next_look: Instant,
}

impl<Q: Queues> Consumer<Q> {
    /// Creates a consumer without credit.
    pub fn new(queues: Q, mut consume: Consume) -> Self {
        if consume.consumer.is_empty() {
            consume.consumer = queues.consumer_id();
        }
        Self {
            queues,
            consume,
            credit: 0,
            held: BTreeMap::new(),
            lost: 0,
            throttled: false,
            receiving: None,
            attending: None,
            settling: FuturesOrdered::new(),
            next_look: Instant::now(),
        }
    }

    /// Adds credit for `more` messages.
    ///
    /// # Errors
    /// The total credit would exceed [`CREDIT_MAX`].
    pub fn credit(&mut self, more: u32) -> Result<(), Error> {
        let all = self.credit.saturating_add(more);
        if all > CREDIT_MAX {
            let expected = format!("at most {CREDIT_MAX} in total");
            return Err(Error::invalid("credit", all, &expected));
        }
        self.credit = all;
        Ok(())
    }

    /// Whether fewer than [`SETTLING_MAX`] settle calls are in flight, so that another may start.
    #[must_use]
    pub fn may_settle(&self) -> bool {
        self.settling.len() < SETTLING_MAX
    }

    /// Starts settling messages, split into as many calls as the per-call limit requires.
    pub fn settle(&mut self, mut settlements: Vec<Settle>) {
        while !settlements.is_empty() {
            let rest = settlements.split_off(settlements.len().min(MESSAGES_MAX));
            self.settle_some(std::mem::replace(&mut settlements, rest));
        }
    }

    fn settle_some(&mut self, settlements: Vec<Settle>) {
        let ends = |one: &Settle| !matches!(one.action, Action::Extend { .. });
        let asked: Vec<(String, bool)> =
            settlements.iter().map(|one| (one.receipt.clone(), ends(one))).collect();
        let settled = self.queues.settle(&self.consume.queue, settlements);
        self.settling.push_back(Box::pin(async move {
            // If the whole call fails, every receipt gets its error.
            let outcomes = settled.await.unwrap_or_else(|error| vec![Err(error); asked.len()]);
            Done { asked, outcomes }
        }));
    }

    /// Waits for the next event. Starts a new receive only if `can_take` is true. Cancel safe.
    ///
    /// # Errors
    /// The queue does not exist, is exclusive to another consumer, or cannot be served by this
    /// node.
    pub async fn next(&mut self, can_take: bool) -> Result<Event, Error> {
        loop {
            if self.receiving.is_none() && can_take {
                self.receiving = self.receive();
            }
            // A pending receive doubles as a heartbeat, so an idle consumer needs no timer.
            let must_look = self.receiving.is_none() || self.room() < AT_ONCE;
            tokio::select! {
                Some(done) = self.settling.next(), if !self.settling.is_empty() => {
                    return Ok(Event::Settled(self.settled(done)));
                }
                received = under_way(&mut self.receiving) => {
                    self.receiving = None;
                    let now = Instant::now();
                    if !must_look && self.next_look <= now {
                        self.next_look = now + self.queues.attend_every(&self.consume.queue);
                    }
                    if let Some(messages) = self.received(received)? {
                        return Ok(Event::Received(messages));
                    }
                }
                attended = under_way(&mut self.attending) => {
                    self.attending = None;
                    refused(attended)?;
                }
                // A fixed deadline, so that other events do not delay the heartbeat.
                () = tokio::time::sleep_until(self.next_look), if must_look => self.look(),
            }
        }
    }

    /// Sends a heartbeat unless a receive is pending, and prunes expired receipts.
    fn look(&mut self) {
        let Consume { queue, consumer, .. } = &self.consume;
        self.next_look = Instant::now() + self.queues.attend_every(queue);
        if self.receiving.is_none() && self.attending.is_none() {
            self.attending = Some(self.queues.attend(queue, consumer));
        }
        // Near the limit, drop receipts whose leases have expired by cluster time: those messages
        // were settled elsewhere or not in time.
        if self.room() < AT_ONCE {
            let now_ms = self.queues.time_ms();
            self.held.retain(|_, until_ms| *until_ms > now_ms);
        }
    }

    /// Starts a receive, if the consumer has credit and is below its limit of unsettled messages.
    fn receive(&self) -> Option<Receiving> {
        let max = self.credit.min(AT_ONCE).min(self.room());
        if max == 0 {
            return None;
        }
        let Consume { queue, lease_ms, consumer, priority } = self.consume.clone();
        let receive = Receive {
            queue,
            max,
            lease_ms,
            wait_ms: staggered_wait_ms(&consumer, WAIT_MS_MAX),
            consumer,
            priority,
            ..Receive::default()
        };
        let receiving = self.queues.receive(receive);
        if self.lost == 0 && !self.throttled {
            return Some(receiving);
        }
        Some(tokio::time::sleep(LOST_PAUSE).then(|()| receiving).boxed())
    }

    fn room(&self) -> u32 {
        CREDIT_MAX.saturating_sub(u32::try_from(self.held.len()).unwrap_or(u32::MAX))
    }

    fn received(
        &mut self,
        received: Result<Vec<Message>, Error>,
    ) -> Result<Option<Vec<Message>>, Error> {
        let error = match received {
            Ok(messages) => {
                (self.lost, self.throttled) = (0, false);
                let count = u32::try_from(messages.len()).unwrap_or(u32::MAX);
                self.credit = self.credit.saturating_sub(count);
                let receipt = |message: &Message| (message.receipt.clone(), message.lease_until_ms);
                self.held.extend(messages.iter().map(receipt));
                return Ok(Some(messages).filter(|messages| !messages.is_empty()));
            }
            Err(error) => error,
        };
        if error.kind == Kind::Throttled {
            self.throttled = true;
        } else if error.kind == Kind::Unknown && self.lost < LOST_MAX {
            self.lost += 1;
        } else {
            return Err(error);
        }
        tracing::debug!(%error, "retrying receive");
        Ok(None)
    }

    fn settled(&mut self, done: Done) -> Vec<Outcome> {
        let Done { asked, outcomes } = done;
        assert_eq!(asked.len(), outcomes.len(), "one outcome per receipt");
        let mut results = Vec::with_capacity(asked.len());
        for ((receipt, ends), outcome) in asked.into_iter().zip(outcomes) {
            match &outcome {
                Ok(_) if ends => drop(self.held.remove(&receipt)),
                Ok(Settled { lease_until_ms }) => {
                    if let (Some(known), Some(until_ms)) =
                        (self.held.get_mut(&receipt), lease_until_ms)
                    {
                        *known = *until_ms;
                    }
                }
                Err(error) if error.code == Code::LEASE_ENDED => drop(self.held.remove(&receipt)),
                // Keep the receipt: the client may retry, or the message is released at the end.
                Err(_) => {}
            }
            results.push((receipt, outcome));
        }
        results
    }

    /// Waits for the next in-flight settle call, after the client's last request. Returns `None` if
    /// none is left.
    pub async fn rest(&mut self) -> Option<Vec<Outcome>> {
        let done = self.settling.next().await?;
        Some(self.settled(done))
    }

    /// Releases all unsettled messages to other consumers. Unless `failed` is set, the delivery
    /// does not count as an attempt, so a node shutdown uses up no attempts.
    pub async fn give_back(&mut self, failed: bool) {
        let action =
            if failed { Action::Release { delay_ms: None, failed } } else { Action::Return };
        let settle = |receipt| Settle { receipt, action, said: None };
        let held: Vec<Settle> = std::mem::take(&mut self.held).into_keys().map(settle).collect();
        for some in held.chunks(MESSAGES_MAX) {
            let done = self.queues.give_back(&self.consume.queue, some.to_vec()).await;
            if let Err(error) = done {
                tracing::debug!(%error, "failed to release messages; they become available when \
                     their leases expire");
            }
        }
    }

    /// Detaches the consumer from its queue, so that another consumer can take over.
    pub async fn leave(self) {
        let Consume { queue, consumer, .. } = &self.consume;
        if let Err(error) = self.queues.detach(queue, consumer).await {
            tracing::debug!(%error, "failed to detach consumer; it will time out instead");
        }
    }
}

/// Returns a consumer's long-poll time: between half of `most_ms` and `most_ms`, derived from its
/// ID so that consumers that started together do not renew their receives in one burst.
#[must_use]
pub fn staggered_wait_ms(consumer: &str, most_ms: u32) -> u32 {
    // FNV-1a, which is deterministic across simulation runs.
    let mix = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    most_ms - consumer.bytes().fold(0x811c_9dc5, mix) % (most_ms / 2 + 1)
}

/// Awaits the future, or waits forever if there is none.
async fn under_way<T>(future: &mut Option<BoxFuture<'static, T>>) -> T {
    match future.as_mut() {
        Some(future) => future.await,
        None => future::pending().await,
    }
}

/// Returns a heartbeat's error if the consumer is rejected or the queue does not exist. Other
/// errors are transient and ignored, because the next heartbeat is a retry.
fn refused(attended: Result<(), Error>) -> Result<(), Error> {
    match attended {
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
