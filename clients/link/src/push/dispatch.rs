//! The event loop of a push link: receives messages, starts their requests, and settles them.
//!
//! Receives and settlements are batched, and overlap with the requests, so that `concurrency`
//! requests run all the time. Memory: [`HELD_BYTES_MAX`] of messages and of outputs, besides the
//! running receives and requests.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_client::v1::{self, IncomingMessage};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, sleep_until};

use super::breaker::{Attempt, Breaker};
use super::endpoint::Failure;
use super::output::{Reply, header_bytes};
use super::settle::{self, Action, BATCH_MAX, Finished, Outcome, Unstored};
use super::{DELIVERY, PAUSED, Push, Queues, SETTLE};
use crate::monitor::Monitor;
use crate::stopped;

const LEASE_MS: u64 = 15_000;
/// A lease survives two failed extensions.
const EXTEND_INTERVAL: Duration = Duration::from_secs(4);
/// Short, because a stopping link waits for its receives.
const WAIT_MS: u32 = 2_000;
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// No more messages are received while the held ones have this many bytes, and no more requests
/// start while the outputs have.
const HELD_BYTES_MAX: usize = 64 << 20;
/// Maximum number of concurrent receives from a FIFO queue. Each takes one message, so the queue
/// itself keeps the order of a group.
const FIFO_RECEIVES_MAX: usize = 16;
const SETTLEMENTS_MAX: usize = 2;

enum Event {
    /// The number of requested messages, and the result.
    Received(usize, Result<v1::ReceiveResponse, kontiki_client::Error>),
    Settled(Vec<Finished>, Unstored),
    Extended,
}

type Posted = (IncomingMessage, Attempt, Result<Option<Reply>, Failure>);

struct Dispatcher<'a> {
    link: &'a Arc<Push>,
    monitor: &'a Monitor,
    /// Differs between processes, so that a queue with a single active consumer selects one. Nodes
    /// recognize a link by its form, and then add [`FIRST_ID`](super::headers::FIRST_ID).
    consumer: String,
    /// `None` while the link must not deliver.
    queues: Option<Queues>,
    breaker: Breaker,
    /// The size of each leased message, by its receipt.
    held: HashMap<String, usize>,
    held_bytes: usize,
    output_bytes: usize,
    /// Whether the last receive was empty, so that the queue has no better probe.
    is_exhausted: bool,
    /// Whether the last message has succeeded.
    has_succeeded: bool,
    /// Whether a failure was reported since the last extension. It limits the log.
    has_reported: bool,
    waiting: VecDeque<IncomingMessage>,
    requests: JoinSet<Posted>,
    /// The receipt of the [suspect](Breaker::is_suspect) that is being posted. They take turns, so
    /// that one that crashes the endpoint does not use up the attempts of the others.
    suspect: Option<String>,
    /// The time from which the rate limit allows the next request.
    next_request: Instant,
    /// When the timers were last compared with the clock.
    checked: Instant,
    finished: Vec<Finished>,
    calls: FuturesUnordered<BoxFuture<'a, Event>>,
    /// The number of running receives, and of the messages that they have requested.
    receives: (usize, usize),
    settlements: usize,
}

/// Delivers messages until `stop`. Then finishes the running requests, and releases the rest.
pub(super) async fn run(
    link: &Arc<Push>,
    monitor: &Monitor,
    mut queues: watch::Receiver<Option<Queues>>,
    stop: watch::Receiver<bool>,
) {
    let mut this = Dispatcher::new(link, monitor);
    let mut extension = interval_at(Instant::now() + EXTEND_INTERVAL, EXTEND_INTERVAL);
    extension.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut stop, mut is_stopping) = (Box::pin(stopped(stop)), false);
    let mut is_output_fifo = false;
    loop {
        this.queues = queues.borrow_and_update().filter(|_| !is_stopping);
        is_output_fifo = this.queues.map_or(is_output_fifo, |it| it.is_output_fifo);
        this.start_requests();
        this.settle(is_output_fifo);
        this.receive();
        if is_stopping && this.held.is_empty() && this.calls.is_empty() {
            return;
        }
        let limited = (!this.waiting.is_empty()).then_some(this.next_request);
        let wake =
            limited.into_iter().chain(this.breaker.next_probe()).find(|at| *at > this.checked);
        tokio::select! {
            Some(finished) = this.requests.join_next() => {
                this.finish(finished.expect("a request neither panics nor is canceled"));
                while let Some(finished) = this.requests.try_join_next() {
                    this.finish(finished.expect("a request neither panics nor is canceled"));
                }
            }
            Some(event) = this.calls.next() => this.handle(event),
            _ = extension.tick() => {
                this.extend_leases();
                // Not after each success, because each new problem is logged.
                monitor.clear(|it| this.has_succeeded && [DELIVERY, SETTLE].contains(&it));
                monitor.clear(|it| it == PAUSED && !this.breaker.suspects_outage());
                this.has_reported = false;
            }
            () = sleep_until(wake.unwrap_or(this.checked)), if wake.is_some() => {}
            Ok(()) = queues.changed() => {}
            () = &mut stop, if !is_stopping => is_stopping = true,
        }
    }
}

impl<'a> Dispatcher<'a> {
    fn new(link: &'a Arc<Push>, monitor: &'a Monitor) -> Self {
        Self {
            link,
            monitor,
            consumer: format!(
                "link-{}-{:08x}",
                monitor.name(),
                RandomState::new().hash_one(0) as u32
            ),
            queues: None,
            breaker: Breaker::new(link.outage_max),
            held: HashMap::new(),
            held_bytes: 0,
            output_bytes: 0,
            is_exhausted: false,
            has_succeeded: false,
            has_reported: false,
            waiting: VecDeque::new(),
            requests: JoinSet::new(),
            suspect: None,
            next_request: Instant::now(),
            checked: Instant::now(),
            finished: Vec::new(),
            calls: FuturesUnordered::new(),
            receives: (0, 0),
            settlements: 0,
        }
    }

    fn start_requests(&mut self) {
        self.checked = Instant::now();
        if self.queues.is_some() && self.breaker.may_probe() {
            let Some(at) = self.best_probe() else { return };
            self.waiting.swap(0, at);
        } else if self.breaker.is_open() {
            return self.return_waiting();
        }
        let Some(Queues { is_output_compacted, .. }) = self.queues else {
            return self.return_waiting();
        };
        while self.requests.len() < self.link.concurrency
            && self.next_request <= self.checked
            && self.output_bytes < HELD_BYTES_MAX
            && let Some(message) = self.take_next()
        {
            if let Some(rate) = &self.link.rate {
                self.next_request = rate.take(1);
            }
            let (link, attempt) = (Arc::clone(self.link), self.breaker.begin());
            self.requests.spawn(async move {
                let result = link.endpoint.post(&message, is_output_compacted).await;
                (message, attempt, result)
            });
            if attempt.is_probe {
                self.is_exhausted = false;
                self.return_waiting();
            }
        }
    }

    fn take_next(&mut self) -> Option<IncomingMessage> {
        let is_suspect = |it: &IncomingMessage| self.breaker.is_suspect(&it.message_id);
        let at = self.waiting.iter().position(|it| self.suspect.is_none() || !is_suspect(it))?;
        let message = self.waiting.remove(at)?;
        if is_suspect(&message) {
            self.suspect = Some(message.receipt.clone());
        }
        Some(message)
    }

    fn return_waiting(&mut self) {
        let unposted =
            |message| Finished { message, outcome: Outcome::Settle(Action::Unattempted) };
        self.finished.extend(self.waiting.drain(..).map(unposted));
    }

    /// Returns the index of the last message that has not failed, or else of the one that failed
    /// longest ago. `None` while more candidates can be received.
    fn best_probe(&self) -> Option<usize> {
        let is_complete = self.waiting.len() >= self.breaker.probe_depth()
            || self.is_exhausted
            || self.held_bytes >= HELD_BYTES_MAX;
        let last_failure = |at: &usize| self.breaker.last_failure(&self.waiting[*at].message_id);
        (0..self.waiting.len()).rev().min_by_key(last_failure).filter(|_| is_complete)
    }

    fn finish(&mut self, (message, attempt, result): Posted) {
        self.suspect.take_if(|it| *it == message.receipt);
        if result.is_ok() {
            self.breaker.accepted();
        }
        let outcome = match result {
            Ok(Some(reply)) => {
                self.output_bytes += reply.bytes();
                Outcome::Store(reply, attempt)
            }
            Ok(None) => {
                self.succeed(&message, attempt);
                Outcome::Settle(Action::Acknowledge)
            }
            Err(failure) => return self.fail(message, attempt, &failure),
        };
        self.finished.push(Finished { message, outcome });
    }

    fn succeed(&mut self, message: &IncomingMessage, attempt: Attempt) {
        self.has_succeeded = true;
        self.breaker.succeed(&message.message_id, attempt);
        if attempt.is_probe {
            self.monitor.clear(|subject| subject == PAUSED);
        }
    }

    fn fail(&mut self, message: IncomingMessage, attempt: Attempt, failure: &Failure) {
        let (id, reason) = (&message.message_id, &failure.reason);
        let action = self.breaker.fail(id, attempt, failure);
        if self.breaker.suspects_outage() {
            self.monitor.report(PAUSED, Err::<(), _>(reason));
        } else if !matches!(action, Action::Reject(_)) {
            self.has_succeeded = false;
            if !std::mem::replace(&mut self.has_reported, true) {
                self.monitor.report(DELIVERY, Err::<(), _>(format!("message {id}: {reason}")));
            }
        }
        self.finished.push(Finished { message, outcome: Outcome::Settle(action) });
    }

    fn settle(&mut self, is_output_fifo: bool) {
        while !self.finished.is_empty() && self.settlements < SETTLEMENTS_MAX {
            let batch: Vec<_> = self.finished.drain(..settle::batch_len(&self.finished)).collect();
            let (link, monitor) = (self.link, self.monitor);
            self.settlements += 1;
            self.calls.push(Box::pin(async move {
                let unstored = settle::run(link, monitor, &batch, is_output_fifo).await;
                Event::Settled(batch, unstored)
            }));
        }
    }

    fn receive(&mut self) {
        let Some(Queues { is_fifo, .. }) = self.queues else { return };
        let concurrency = self.link.concurrency;
        let (receives_max, size_max) =
            if is_fifo { (FIFO_RECEIVES_MAX, 1) } else { (1, BATCH_MAX) };
        while self.receives.0 < receives_max && self.held_bytes < HELD_BYTES_MAX {
            let pending = self.waiting.len() + self.receives.1;
            let free = if self.breaker.is_open() {
                let is_needed = self.breaker.may_probe() && self.receives.0 == 0;
                let missing = self.breaker.probe_depth().saturating_sub(pending);
                if is_needed && self.best_probe().is_none() { missing } else { 0 }
            } else {
                let unsettled = (4 * concurrency).saturating_sub(self.held.len() + self.receives.1);
                (2 * concurrency).saturating_sub(pending + self.requests.len()).min(unsettled)
            };
            let count = free.min(size_max);
            if count == 0 {
                return;
            }
            self.receives = (self.receives.0 + 1, self.receives.1 + count);
            let request = v1::ReceiveRequest {
                queue: self.link.queue.clone(),
                max_messages: count as u32,
                lease_ms: LEASE_MS,
                wait_ms: if self.breaker.is_open() && pending > 0 { 0 } else { WAIT_MS },
                consumer: self.consumer.clone(),
                priority: 0,
                ..Default::default()
            };
            let admin = self.link.client.admin();
            self.calls.push(Box::pin(async move {
                let received = admin.receive(request).await;
                if received.is_err() {
                    sleep(RETRY_DELAY).await;
                }
                Event::Received(count, received)
            }));
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Received(count, received) => {
                self.receives = (self.receives.0 - 1, self.receives.1 - count);
                let received = self.monitor.report("receive", received).unwrap_or_default();
                self.is_exhausted = received.messages.is_empty();
                for message in received.messages {
                    let key = message.key.as_ref().map_or(0, |key| key.len());
                    let bytes = key + message.body.len() + header_bytes(&message.headers);
                    self.held_bytes += bytes;
                    self.held.insert(message.receipt.clone(), bytes);
                    self.waiting.push_back(message);
                }
            }
            Event::Settled(batch, unstored) => self.settled(batch, unstored),
            Event::Extended => {}
        }
    }

    fn settled(&mut self, batch: Vec<Finished>, unstored: Unstored) {
        self.settlements -= 1;
        for Finished { message, outcome } in batch {
            if let Outcome::Store(reply, attempt) = outcome {
                self.output_bytes -= reply.bytes();
                if let Some(failure) = unstored.get(&message.receipt) {
                    self.fail(message, attempt, failure);
                    continue;
                }
                self.succeed(&message, attempt);
            }
            self.held_bytes -= self.held.remove(&message.receipt).unwrap_or(0);
        }
    }

    /// Errors are ignored: if a lease has ended, its message is delivered again.
    fn extend_leases(&mut self) {
        let all: Vec<&String> = self.held.keys().collect();
        for receipts in all.chunks(BATCH_MAX) {
            let (admin, queue) = (self.link.client.admin(), self.link.queue.clone());
            let receipts = receipts.iter().map(|it| (*it).clone()).collect();
            self.calls.push(Box::pin(async move {
                let extend =
                    admin.extend(v1::ExtendRequest { queue, receipts, lease_ms: LEASE_MS });
                let _ = tokio::time::timeout(EXTEND_INTERVAL, extend).await;
                Event::Extended
            }));
        }
    }
}
