//! The queue worker: receives messages, passes each to a handler, and settles it according to the
//! handler's verdict. Leases are extended while the handler runs, and shutdown is graceful.
//!
//! * `scheduler`: decides which message starts next, preserving FIFO order
//! * `settler`: settles messages and extends leases
//! * `leases`: tracks when each lease expires
//! * `last_attempts`: keeps a crashing message from failing the others

mod last_attempts;
mod leases;
mod scheduler;
mod settler;

use std::any::Any;
use std::future::{self, Future};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kontiki_proto::v1;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::last_attempts::LastAttempts;
use self::leases::Leases;
use self::scheduler::Scheduler;
use self::settler::Settler;
use crate::requests::ReplyAddress;
use crate::{Client, Error, Response, codes};

/// Options for [`Client::work`].
#[derive(Debug, Clone)]
pub struct WorkerOptions {
    /// Maximum number of messages processed concurrently. In a FIFO queue, messages of the same
    /// group are processed one at a time. At least 1; default 16.
    pub concurrency: usize,
    /// Lease duration, in milliseconds. A lease is extended when half of it has elapsed. At least
    /// 1,000; default 30,000.
    pub lease_ms: u64,
    /// Long-poll time of one receive request, in milliseconds. Must be less than the client's
    /// `request_timeout_ms`. Default 10,000.
    pub wait_ms: u32,
    /// Delay after a failed receive request, or after a queue processor's dropped unit of work, in
    /// milliseconds. Default 500.
    pub retry_ms: u64,
    /// The consumer name, at most 128 bytes. Required if the queue is exclusive or has a single
    /// active consumer. After the worker stops, the queue keeps it registered for
    /// `consumer_timeout_ms`. Default empty.
    pub consumer: String,
    /// The consumer priority. Workers with a higher priority receive messages first. Default 0.
    pub priority: i32,
}

impl Default for WorkerOptions {
    fn default() -> Self {
        Self {
            concurrency: 16,
            lease_ms: 30_000,
            wait_ms: 10_000,
            retry_ms: 500,
            consumer: String::new(),
            priority: 0,
        }
    }
}

/// The result of a worker's handler, which determines how the message is settled.
#[derive(Debug, Clone, PartialEq)]
pub enum Verdict {
    /// Processing succeeded: acknowledge the message.
    Acknowledge,
    /// Processing failed: redeliver the message after the queue's backoff.
    Retry,
    /// Processing failed permanently: move the message to the dead-letter queue.
    Reject,
    /// Like [`Verdict::Retry`], with a reason. The queue setting `backoff.class.NAME` determines
    /// how each failure class is retried.
    RetryBecause(Failure),
    /// Like [`Verdict::Reject`], with a reason.
    RejectBecause(Failure),
    /// Processing succeeded: send this reply to the requester, then acknowledge the message.
    ///
    /// The reply is dropped if no requester is waiting. If sending it fails three times, the
    /// message is redelivered.
    Reply(Response),
}

/// The reason why processing a message failed. A dead-lettered message carries it in the headers
/// `kontiki.dlq.attempts` and `kontiki.dlq.error`.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Failure {
    /// The error class, or empty for none. It is truncated to 64 characters, and characters other
    /// than `a-z A-Z 0-9 . _ -` are replaced with `_`.
    pub class: String,
    /// A human-readable description, which may be empty. It is truncated to 1 KiB.
    pub error: String,
}

/// Maximum length of a failure's class, in bytes.
const CLASS_BYTES_MAX: usize = 64;
/// Maximum length of a failure's description, in bytes.
const ERROR_BYTES_MAX: usize = 1_024;

impl Failure {
    /// Creates a failure with the given class and description.
    pub fn new(class: impl Into<String>, error: impl ToString) -> Self {
        Self { class: class.into(), error: error.to_string() }
    }

    /// Truncates and sanitizes the fields so that a node accepts them.
    pub(crate) fn sanitize(self) -> Self {
        let Self { class, mut error } = self;
        let is_valid = |one: char| one.is_ascii_alphanumeric() || "._-".contains(one);
        let class = class.chars().take(CLASS_BYTES_MAX);
        let class = class.map(|one| if is_valid(one) { one } else { '_' }).collect();
        if error.len() > ERROR_BYTES_MAX {
            let end = (0..=ERROR_BYTES_MAX).rev().find(|end| error.is_char_boundary(*end));
            error.truncate(end.unwrap_or(0));
        }
        Self { class, error }
    }
}

/// The action that settles a message.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum SettleAction {
    Acknowledge,
    Retry(Failure),
    Reject(Failure),
    /// Release a message that was never passed to the handler.
    Release,
}

/// Message counts of a worker run, returned by [`Client::work`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WorkerSummary {
    /// The number of acknowledged messages.
    pub acknowledged: u64,
    /// The number of messages released for redelivery.
    pub retried: u64,
    /// The number of rejected messages.
    pub rejected: u64,
    /// The number of processed messages whose lease expired before they were settled. These
    /// messages are redelivered.
    pub too_late: u64,
    /// The number of replies sent. Their messages also count as acknowledged.
    pub replied: u64,
}

/// Maximum number of messages that are settled or extended in one request.
const VERDICTS_MAX: usize = 1_000;
/// Maximum number of attempts to send a reply.
const REPLY_ATTEMPTS_MAX: u32 = 3;
/// Time to wait for an in-flight receive request when the worker stops.
pub(crate) const LAST_RECEIVE_TIMEOUT: Duration = Duration::from_secs(1);

/// A message's receipt and the action that settles it.
struct Settlement {
    receipt: String,
    action: SettleAction,
    replied: bool,
}

impl Settlement {
    /// Returns the settlement that releases an unprocessed message.
    fn unprocessed(receipt: String) -> Self {
        Self { receipt, action: SettleAction::Release, replied: false }
    }
}

impl Client {
    /// Processes the messages of a queue with the handler `work` until `stop` becomes true or its
    /// sender is dropped.
    ///
    /// The worker then stops receiving, waits for the running handlers, and returns. It releases
    /// the messages that it has not started, including those that arrive in the second after the
    /// stop.
    ///
    /// In a FIFO queue, a message starts only after the previous message of its group has finished.
    /// If that message is retried, the later ones are released and redelivered after it. A message
    /// whose lease expires before it starts (for example, because the process was suspended or
    /// disconnected) is not processed.
    ///
    /// Errors from receiving and settling are logged and retried. If the handler panics, its
    /// message is redelivered with a [`Failure`] of the class `panic`. For up to 3 seconds a
    /// minute, a worker holds only one message that is on its last attempt, so that one that
    /// crashes the process does not make dead letters of the others.
    ///
    /// A message that a [converting](Client::converting) client could not convert never reaches the
    /// handler. Its delivery fails with the class `conversion`.
    ///
    /// # Errors
    /// Returns INVALID if an option is out of range, and NOT_FOUND if the queue does not exist or
    /// is deleted.
    pub async fn work<F, W>(
        &self,
        queue: &str,
        options: WorkerOptions,
        mut stop: watch::Receiver<bool>,
        work: W,
    ) -> Result<WorkerSummary, Error>
    where
        F: Future<Output = Verdict> + Send + 'static,
        W: Fn(v1::IncomingMessage) -> F,
    {
        options.validate()?;
        let (verdicts, verdict_rx) = mpsc::channel(VERDICTS_MAX);
        let (leased, leased_rx) = mpsc::channel(VERDICTS_MAX);
        let leases = Leases::new(Duration::from_millis(options.lease_ms));
        let settler = Settler::new(self.admin(), queue, leases.clone());
        let settler = tokio::spawn(settler.run(leased_rx, verdict_rx));
        let (tasks, scheduler) = (JoinSet::new(), Scheduler::default());
        let (client, last) = (self, LastAttempts::default());
        let mut state =
            Worker { client, queue, options, leases, leased, verdicts, tasks, scheduler, last };
        let (mut receiving, mut not_before) = (None::<ReceiveFuture>, Instant::now());
        let done = loop {
            state.start_ready(&work);
            state.release_skipped().await;
            if *stop.borrow() {
                break Ok(());
            }
            let capacity = state.scheduler.capacity(state.options.concurrency);
            let receive_at = state.receive_at(not_before);
            let may_receive = Instant::now() >= receive_at;
            if receiving.is_none() && capacity > 0 && may_receive {
                receiving = Some(self.start_receive(queue, capacity, &state.options));
            }
            tokio::select! {
                received = await_receive(&mut receiving) => {
                    receiving = None;
                    match received {
                        Ok(received) => state.accept(received.messages).await,
                        Err(error) if error.kind == v1::ErrorKind::NotFound => break Err(error),
                        Err(error) => {
                            tracing::warn!(
                                %queue, %error, "receive failed; retrying"
                            );
                            not_before = Instant::now() + state.retry_delay();
                        }
                    }
                }
                Some(ended) = state.tasks.join_next_with_id(), if !state.tasks.is_empty() =>
                    match ended {
                        Ok((task, proceed)) => state.scheduler.on_finished(task, proceed),
                        // The handler's task failed. Panics of the handler are caught, so this was
                        // a panic in a destructor.
                        Err(error) => state.scheduler.on_finished(error.id(), false),
                    },
                () = tokio::time::sleep_until(receive_at), if !may_receive => {}
                () = stopped(&mut stop) => break Ok(()),
            }
        };
        let Worker { leased, verdicts, mut tasks, scheduler, .. } = state;
        for receipt in unstarted_receipts(scheduler, receiving).await {
            let _ = verdicts.send(Settlement::unprocessed(receipt)).await;
        }
        while tasks.join_next().await.is_some() {}
        drop((leased, verdicts));
        let summary = settler.await.map_err(|error| {
            Error::new(v1::ErrorKind::Internal, format!("settler task failed: {error}"))
        })?;
        done.map(|()| summary)
    }

    fn start_receive(&self, queue: &str, max: usize, options: &WorkerOptions) -> ReceiveFuture {
        let request = v1::ReceiveRequest {
            queue: queue.to_owned(),
            max_messages: u32::try_from(max).unwrap_or(u32::MAX).min(1_000),
            lease_ms: options.lease_ms,
            wait_ms: options.wait_ms,
            consumer: options.consumer.clone(),
            priority: options.priority,
            ..Default::default()
        };
        let admin = self.admin();
        Box::pin(async move { admin.receive(request).await })
    }

    /// Returns the queue's description, or `None` if the lookup fails.
    async fn queue_description(&self, queue: &str) -> Option<v1::DescribeQueueResponse> {
        let request = v1::DescribeQueueRequest { queue: queue.to_owned() };
        match self.admin().describe_queue(request).await {
            Ok(description) => Some(description),
            Err(error) => {
                tracing::debug!(%queue, %error, "failed to read the settings of the queue");
                None
            }
        }
    }
}

/// The state of a running worker.
struct Worker<'a> {
    client: &'a Client,
    queue: &'a str,
    options: WorkerOptions,
    leases: Leases,
    /// Passes the receipts of received messages to the background task that extends their leases.
    leased: mpsc::Sender<String>,
    verdicts: mpsc::Sender<Settlement>,
    /// The running handlers. Each returns whether the next message of its group may start.
    tasks: JoinSet<bool>,
    scheduler: Scheduler,
    last: LastAttempts,
}

impl Worker<'_> {
    fn retry_delay(&self) -> Duration {
        Duration::from_millis(self.options.retry_ms)
    }

    /// Returns the earliest time of the next receive.
    fn receive_at(&self, not_before: Instant) -> Instant {
        self.last.paused_until(self.tasks.len()).map_or(not_before, |until| until.max(not_before))
    }

    /// Starts the handler for every message that is ready.
    fn start_ready<F, W>(&mut self, work: &W)
    where
        F: Future<Output = Verdict> + Send + 'static,
        W: Fn(v1::IncomingMessage) -> F,
    {
        while let Some(message) = self.scheduler.next() {
            if !self.leases.is_held(&message.receipt) {
                let (queue, id) = (self.queue, &message.message_id);
                tracing::debug!(%queue, id, "lease expired before processing started");
                self.scheduler.on_lease_expired(message);
                continue;
            }
            let group = message.group.clone();
            let task = MessageTask {
                client: self.client.clone(),
                receipt: message.receipt.clone(),
                reply_to: ReplyAddress::from_message(&message),
                retry_delay: self.retry_delay(),
                verdicts: self.verdicts.clone(),
            };
            let started = match self.client.conversion_failure(message.conversion_error()) {
                Some(failure) => {
                    let (queue, id, error) = (self.queue, &message.message_id, &failure.error);
                    tracing::warn!(%queue, id, error, "conversion failed; releasing the message");
                    Err(failure)
                }
                None => catch_unwind(AssertUnwindSafe(|| work(message)))
                    .map_err(|panic| panic_failure(&*panic)),
            };
            self.scheduler.on_started(self.tasks.spawn(task.run(started)).id(), group);
        }
    }

    /// Releases the messages of a FIFO group that must not start, because an earlier message of the
    /// group will be redelivered.
    async fn release_skipped(&mut self) {
        for receipt in self.scheduler.take_releases() {
            let _ = self.verdicts.send(Settlement::unprocessed(receipt)).await;
        }
    }

    /// Tracks the leases of received messages and schedules the messages.
    async fn accept(&mut self, mut messages: Vec<v1::IncomingMessage>) {
        self.leases.renew(messages.iter().map(|one| &one.receipt), Instant::now());
        for message in &messages {
            // The send cannot fail: the task that extends leases outlives the worker loop.
            let _ = self.leased.send(message.receipt.clone()).await;
        }
        Box::pin(self.limit_last_attempts(&mut messages)).await;
        if messages.len() > 1 && !self.scheduler.knows_order() {
            let queue = self.client.queue_description(self.queue).await;
            let is_fifo = queue.map(|it| it.settings.get("fifo").is_some_and(|it| it == "true"));
            self.scheduler.set_ordered(is_fifo);
        }
        self.scheduler.enqueue(messages);
    }

    /// Releases the messages from a second last attempt on, before a handler can crash.
    async fn limit_last_attempts(&mut self, messages: &mut Vec<v1::IncomingMessage>) {
        if self.last.needs_settings(messages)
            && let Some(queue) = self.client.queue_description(self.queue).await
        {
            self.last.configure(&queue);
        }
        let receipts = self.last.take_surplus(messages, &self.leases, self.tasks.len());
        if receipts.is_empty() {
            return;
        }
        let request = settler::release(self.queue.to_owned(), receipts.clone(), None);
        let has_failed = self.client.admin().release(request).await.is_err();
        if has_failed {
            // Otherwise, the settler would extend their leases for as long as the worker runs.
            for receipt in receipts {
                let _ = self.verdicts.send(Settlement::unprocessed(receipt)).await;
            }
        }
    }
}

/// The context for processing one message.
struct MessageTask {
    client: Client,
    receipt: String,
    /// The reply address, if the message is a request.
    reply_to: Option<ReplyAddress>,
    retry_delay: Duration,
    verdicts: mpsc::Sender<Settlement>,
}

impl MessageTask {
    /// Awaits the handler and passes its verdict to the task that settles messages. Returns whether
    /// the next message of the FIFO group may start.
    async fn run<F: Future<Output = Verdict>>(self, started: Result<F, Failure>) -> bool {
        let Self { client, receipt, reply_to, retry_delay, verdicts } = self;
        let (action, replied) = match await_verdict(started).await {
            Verdict::Acknowledge => (SettleAction::Acknowledge, false),
            Verdict::Retry => (SettleAction::Retry(Failure::default()), false),
            Verdict::Reject => (SettleAction::Reject(Failure::default()), false),
            Verdict::RetryBecause(failure) => (SettleAction::Retry(failure.sanitize()), false),
            Verdict::RejectBecause(failure) => (SettleAction::Reject(failure.sanitize()), false),
            Verdict::Reply(response) => send_reply(&client, reply_to, response, retry_delay).await,
        };
        let proceed = match action {
            SettleAction::Acknowledge | SettleAction::Reject(_) => true,
            SettleAction::Retry(_) | SettleAction::Release => false,
        };
        let _ = verdicts.send(Settlement { receipt, action, replied }).await;
        proceed
    }
}

type ReceiveFuture = BoxFuture<'static, Result<v1::ReceiveResponse, Error>>;

pub(crate) async fn stopped(stop: &mut watch::Receiver<bool>) {
    // A dropped sender also stops the worker.
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Returns the receipts of all messages that were not passed to the handler. Waits briefly for a
/// pending receive request, to include its messages.
async fn unstarted_receipts(scheduler: Scheduler, receiving: Option<ReceiveFuture>) -> Vec<String> {
    let mut left = scheduler.into_unstarted();
    if let Some(receiving) = receiving
        && let Ok(Ok(last)) = tokio::time::timeout(LAST_RECEIVE_TIMEOUT, receiving).await
    {
        left.extend(last.messages.into_iter().map(|one| one.receipt));
    }
    left
}

/// Awaits the in-flight receive request. Never completes if there is none.
async fn await_receive(
    receiving: &mut Option<ReceiveFuture>,
) -> Result<v1::ReceiveResponse, Error> {
    match receiving {
        Some(receiving) => receiving.await,
        None => future::pending().await,
    }
}

/// Awaits the handler's verdict, and converts a panic to a retry.
async fn await_verdict<F: Future<Output = Verdict>>(started: Result<F, Failure>) -> Verdict {
    let result = match started {
        Ok(handler) => AssertUnwindSafe(handler).catch_unwind().await,
        Err(failure) => return Verdict::RetryBecause(failure),
    };
    result.unwrap_or_else(|panic| Verdict::RetryBecause(panic_failure(&*panic)))
}

/// Logs the panic of a handler, and returns it as the failure of its message.
pub(crate) fn panic_failure(panic: &(dyn Any + Send)) -> Failure {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    let text = text.unwrap_or("no panic message");
    tracing::error!(panic = text, "worker handler panicked; message will be retried");
    Failure::new("panic", text)
}

/// Sends the reply to a request message. Returns how to settle that message, and whether the reply
/// counts as delivered.
async fn send_reply(
    client: &Client,
    reply_to: Option<ReplyAddress>,
    response: Response,
    retry_delay: Duration,
) -> (SettleAction, bool) {
    let Some(reply_to) = reply_to else {
        tracing::warn!("message has no reply address; acknowledging without a reply");
        return (SettleAction::Acknowledge, false);
    };
    let mut attempts = 0;
    loop {
        attempts += 1;
        match client.reply(reply_to.request(response.clone())).await {
            Ok(_) => return (SettleAction::Acknowledge, true),
            Err(error) if error.code == codes::REQUESTER_GONE => {
                // The requester is no longer waiting. If this is a retry, assume that an earlier
                // attempt reached it.
                return (SettleAction::Acknowledge, attempts > 1);
            }
            Err(error) if error.kind == v1::ErrorKind::Invalid => {
                tracing::warn!(%error, "reply is invalid; rejecting the message");
                return (SettleAction::Reject(Failure::new("reply", &error)), false);
            }
            Err(error) if attempts == REPLY_ATTEMPTS_MAX => {
                tracing::warn!(%error, "failed to send reply; message will be redelivered");
                return (SettleAction::Retry(Failure::new("reply", &error)), false);
            }
            Err(error) => {
                tracing::debug!(%error, "failed to send reply; retrying");
                tokio::time::sleep(retry_delay).await;
            }
        }
    }
}

impl WorkerOptions {
    pub(crate) fn validate(&self) -> Result<(), Error> {
        let invalid = |message: &str| Err(Error::new(v1::ErrorKind::Invalid, message));
        if self.concurrency == 0 {
            return invalid("worker: concurrency is 0, expected at least 1");
        }
        if self.lease_ms < 1_000 {
            return invalid(
                "worker: lease_ms is less than 1000, too short to extend leases in time",
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_is_truncated_and_its_class_is_sanitized() {
        let Failure { class, error } = Failure::new("a b/ü", "é".repeat(600)).sanitize();
        assert_eq!((class.as_str(), error.len(), error.chars().count()), ("a_b__", 1_024, 512));
        let long = Failure::new("x".repeat(70), "é".repeat(512) + "x").sanitize();
        assert_eq!((long.class.len(), long.error.len()), (64, 1_024));
        let is_valid = Failure::new("http.500", "no answer");
        assert_eq!(is_valid.clone().sanitize(), is_valid);
    }
}
