//! A consumer of a queue, for one client: what it may still get, what it has and hasn't settled,
//! and what becomes of that when its connection ends.
//!
//! Deliveries don't wait for settlements, nor these for one another; their results come in order.
//! What a client leaves behind is for others at once, not after its leases.
//!
//! Memory: the receipts of what the client has and hasn't settled, at most [`CREDIT_MAX`], the
//! settlements of some [`SETTLING_MAX`] calls, and what one receive has brought.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, StreamExt as _};
use futures_util::{FutureExt as _, future};
use kontiki_broker::queues::{Action, MESSAGES_MAX, Message, Receive, Settle, Settled};
use kontiki_broker::{Code, Error, Kind, Session};
use tokio::time::Instant;

/// Messages that may be with one consumer, or be allowed to it.
pub const CREDIT_MAX: u32 = 10_000;
/// Messages of one receive.
pub const AT_ONCE: u32 = 256;
/// Settlement calls that may be under way.
pub const SETTLING_MAX: usize = 256;
/// Answers to receives that may be lost, one after the other; each time messages may come back
/// only after their lease.
pub const LOST_MAX: u32 = 3;
/// The longest that one receive waits, and so the longest until a consumer on a node without a
/// quorum is told to go elsewhere.
const WAIT_MS_MAX: u32 = 30_000;
/// The pause after an answer that was lost.
const LOST_PAUSE: Duration = Duration::from_millis(500);

/// Messages that are being received.
pub type Receiving = BoxFuture<'static, Result<Vec<Message>, Error>>;
/// Leases that are being settled.
pub type Settling = BoxFuture<'static, Result<Vec<Result<Settled, Error>>, Error>>;
/// Something that a queue is being told.
pub type Telling = BoxFuture<'static, Result<(), Error>>;
/// A receipt, and what became of it.
pub type Outcome = (String, Result<Settled, Error>);

/// What a consumer asks of its queue, by name.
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

/// What a client wants to consume.
#[derive(Debug, Clone, Default)]
pub struct Consume {
    /// The queue's name.
    pub queue: String,
    /// How long to lease messages; `None`: as long as the queue says.
    pub lease_ms: Option<i64>,
    /// Who it is; empty: it gets a name.
    pub consumer: String,
    /// Consumers of a higher priority are served first.
    pub priority: i32,
}

/// What has happened.
#[derive(Debug)]
pub enum Event {
    /// Messages for the client, leased to it.
    Received(Vec<Message>),
    /// What became of settlements, in their order.
    Settled(Vec<Outcome>),
}

/// Settlements of one call.
struct Done {
    /// The receipts, and whether what was asked ends their leases.
    asked: Vec<(String, bool)>,
    outcomes: Vec<Result<Settled, Error>>,
}

/// See the module.
pub struct Consumer<Q: Queues = Session> {
    queues: Q,
    consume: Consume,
    credit: u32,
    /// Receipts of what the client has and hasn't settled here, and until when the leases last, in
    /// milliseconds since 1970.
    held: BTreeMap<String, i64>,
    /// Receives whose answers are lost, since the last one that was not.
    lost: u32,
    /// The node was at a limit when it was asked last.
    throttled: bool,
    /// Kept over other events: who drops it may drop messages that are on their way.
    receiving: Option<Receiving>,
    attending: Option<Telling>,
    settling: FuturesOrdered<BoxFuture<'static, Done>>,
    next_look: Instant,
}

impl<Q: Queues> Consumer<Q> {
    /// One that has no credit yet.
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

    /// Allows it more messages.
    ///
    /// # Errors
    /// More than [`CREDIT_MAX`] in all.
    pub fn credit(&mut self, more: u32) -> Result<(), Error> {
        let all = self.credit.saturating_add(more);
        if all > CREDIT_MAX {
            let expected = format!("at most {CREDIT_MAX} in all");
            return Err(Error::invalid("credit", all, &expected));
        }
        self.credit = all;
        Ok(())
    }

    /// Whether so few settlements are under way that more may be asked for.
    #[must_use]
    pub fn may_settle(&self) -> bool {
        self.settling.len() < SETTLING_MAX
    }

    /// Settles leases, in as many calls as it takes.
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
            // A call that fails has failed for each of them.
            let outcomes = settled.await.unwrap_or_else(|error| vec![Err(error); asked.len()]);
            Done { asked, outcomes }
        }));
    }

    /// The next thing that happens; nothing more is received unless the client can take it. To drop
    /// this future loses nothing.
    ///
    /// # Errors
    /// The queue is gone or isn't for this consumer, or its node can't serve it.
    pub async fn next(&mut self, can_take: bool) -> Result<Event, Error> {
        loop {
            if self.receiving.is_none() && can_take {
                self.receiving = self.receive();
            }
            // A waiting receive shows that the consumer is there, so an idle one needs no timer.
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
                // Other events don't put it off.
                () = tokio::time::sleep_until(self.next_look), if must_look => self.look(),
            }
        }
    }

    /// Says that it is there, where no receive does.
    fn look(&mut self) {
        let Consume { queue, consumer, .. } = &self.consume;
        self.next_look = Instant::now() + self.queues.attend_every(queue);
        if self.receiving.is_none() && self.attending.is_none() {
            self.attending = Some(self.queues.attend(queue, consumer));
        }
        // Where room is short: what has been settled elsewhere, or was not settled in time, is not
        // with the client any more. By the time of the cluster.
        if self.room() < AT_ONCE {
            let now_ms = self.queues.time_ms();
            self.held.retain(|_, until_ms| *until_ms > now_ms);
        }
    }

    /// Receives messages, if there is credit and room for some.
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
        tracing::debug!(%error, "a consumer receives again");
        Ok(None)
    }

    fn settled(&mut self, done: Done) -> Vec<Outcome> {
        let Done { asked, outcomes } = done;
        assert_eq!(asked.len(), outcomes.len(), "one outcome for each receipt");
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
                // It may be settled again, and is given back with the others in the end.
                Err(_) => {}
            }
            results.push((receipt, outcome));
        }
        results
    }

    /// What became of settlements that are still under way, for a client that asks for nothing
    /// more; `None` when there are none.
    pub async fn rest(&mut self) -> Option<Vec<Outcome>> {
        let done = self.settling.next().await?;
        Some(self.settled(done))
    }

    /// What the client has and hasn't settled is for others. Unless the client has failed, it is as
    /// if it had not been delivered: nodes that stop use up no attempts.
    pub async fn give_back(&mut self, failed: bool) {
        let action =
            if failed { Action::Release { delay_ms: None, failed } } else { Action::Return };
        let settle = |receipt| Settle { receipt, action, said: None };
        let held: Vec<Settle> = std::mem::take(&mut self.held).into_keys().map(settle).collect();
        for some in held.chunks(MESSAGES_MAX) {
            let done = self.queues.give_back(&self.consume.queue, some.to_vec()).await;
            if let Err(error) = done {
                tracing::debug!(%error, "messages come back after their lease");
            }
        }
    }

    /// Another consumer may take its place.
    pub async fn leave(self) {
        let Consume { queue, consumer, .. } = &self.consume;
        if let Err(error) = self.queues.detach(queue, consumer).await {
            tracing::debug!(%error, "a consumer that has gone is noticed later");
        }
    }
}

/// How long the receives of a consumer wait: from half of `most_ms` to all of it, depending on its
/// id, so that consumers that started together do not renew their receives in one burst.
#[must_use]
pub fn staggered_wait_ms(consumer: &str, most_ms: u32) -> u32 {
    // FNV-1a: the same in every run of the simulation.
    let mix = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    most_ms - consumer.bytes().fold(0x811c_9dc5, mix) % (most_ms / 2 + 1)
}

/// What is under way, if anything is.
async fn under_way<T>(future: &mut Option<BoxFuture<'static, T>>) -> T {
    match future.as_mut() {
        Some(future) => future.await,
        None => future::pending().await,
    }
}

/// A consumer that isn't wanted here, or whose queue is gone. What may pass is said again later.
fn refused(attended: Result<(), Error>) -> Result<(), Error> {
    match attended {
        Err(error) if matches!(error.kind, Kind::Invalid | Kind::NotFound | Kind::Conflict) => {
            Err(error)
        }
        Err(error) => {
            tracing::debug!(%error, "a consumer that is there can't say so");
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
