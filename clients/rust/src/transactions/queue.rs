//! Exactly-once processing of a queue. A message's acknowledgement is part of its unit, so at most
//! one of its deliveries can commit.

use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use kontiki_proto::v1;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use v1::settlement::{Acknowledged, Action};

use super::Unit;
use super::step::{self, Step, Summary};
use crate::worker::{LAST_RECEIVE_TIMEOUT, panic_failure, stopped};
use crate::{Client, Error, Failure, WorkerOptions, codes};

/// A lease is extended this often within its duration, so that it survives two failed extensions.
const EXTENSIONS_PER_LEASE: u32 = 4;

/// Processes each message of a queue exactly once. Created by [`Client::queue_processor`].
///
/// A handler gets a message and an empty [`Unit`], adds its writes, and returns the unit. The
/// processor adds the acknowledgement, unless the handler has settled the message in the unit, and
/// commits. It extends the lease meanwhile, so a handler must not block its thread. If the handler
/// releases or rejects the message in the unit, the unit's [key](Unit::key) is ignored, so that it
/// stays free for a later delivery. Such a unit fails if it has both a key and other writes.
///
/// If the handler returns an error, the message is released as failed. So is a message whose unit
/// the node refuses, for example because an output queue does not exist; the class of that failure
/// is `unit`. If the refusal is temporary, as with a full output queue, the delivery does not count
/// as an attempt, unless the unit timed out; the step then returns after `retry_ms`.
///
/// A handler can run more than once for a message, so it should have no effects outside its unit.
#[derive(Debug, Clone)]
pub struct QueueProcessor {
    client: Client,
    queue: String,
    options: WorkerOptions,
}

/// The reason why a message is returned to its queue.
#[derive(Debug, PartialEq)]
enum Release {
    Failed(Failure),
    /// The unit timed out. The delivery counts, because the unit may time out on every attempt.
    TimedOut,
    /// The message is not at fault, so the delivery does not count.
    Unattempted,
}

impl Release {
    /// Returns the reason for a unit that was dropped after a transient error.
    fn of_dropped(error: &Error) -> Self {
        if error.code == codes::TRANSACTION_TIMED_OUT { Self::TimedOut } else { Self::Unattempted }
    }
}

impl Client {
    /// Creates an exactly-once processor for a queue.
    ///
    /// # Errors
    /// Returns INVALID if an option is out of range.
    pub fn queue_processor(
        &self,
        queue: &str,
        options: WorkerOptions,
    ) -> Result<QueueProcessor, Error> {
        options.validate()?;
        Ok(QueueProcessor { client: self.clone(), queue: queue.to_owned(), options })
    }
}

impl QueueProcessor {
    /// Waits up to `wait_ms` for one message, and processes it.
    ///
    /// If the future is dropped, the message is either committed, or redelivered after its lease.
    ///
    /// # Errors
    /// Returns the error of a failed receive; call again if it [is retriable](Error::is_retriable).
    /// Also returns an error that would refuse every unit: DENIED, or a feature level that is too
    /// low.
    pub async fn step<H, F>(&self, handler: H) -> Result<Step, Error>
    where
        H: FnOnce(v1::IncomingMessage, Unit) -> F,
        F: Future<Output = Result<Unit, Failure>>,
    {
        match self.receive().await? {
            Some(message) => self.process(message, handler).await,
            None => Ok(Step::Idle),
        }
    }

    /// Processes up to `concurrency` messages at a time, until `stop` becomes true or its sender is
    /// dropped. Then finishes the running steps and returns. Node failures are retried. A handler's
    /// panic fails only its message, with the class `panic`.
    ///
    /// # Errors
    /// Returns the errors of [`step`](Self::step) that are permanent, such as NOT_FOUND if the
    /// queue is deleted.
    pub async fn run<H, F>(&self, stop: watch::Receiver<bool>, handler: H) -> Result<Summary, Error>
    where
        H: Fn(v1::IncomingMessage, Unit) -> F,
        F: Future<Output = Result<Unit, Failure>>,
    {
        let has_failed = AtomicBool::new(false);
        let mut loops = Vec::new();
        for _ in 0..self.options.concurrency {
            loops.push(self.run_serially(stop.clone(), &has_failed, &handler));
        }
        let mut total = Summary::default();
        for summary in join_all(loops).await {
            let Summary { committed, failed, dropped } = summary?;
            total.committed += committed;
            total.failed += failed;
            total.dropped += dropped;
        }
        Ok(total)
    }

    /// Processes one message at a time, until `stop` or a permanent error in any of the loops.
    async fn run_serially<H, F>(
        &self,
        mut stop: watch::Receiver<bool>,
        has_failed: &AtomicBool,
        handler: &H,
    ) -> Result<Summary, Error>
    where
        H: Fn(v1::IncomingMessage, Unit) -> F,
        F: Future<Output = Result<Unit, Failure>>,
    {
        let mut summary = Summary::default();
        while !*stop.borrow() && stop.has_changed().is_ok() && !has_failed.load(Ordering::Relaxed) {
            let step = match self.receive_until(&mut stop).await {
                Ok(Some(message)) => {
                    let receipt = message.receipt.clone();
                    match AssertUnwindSafe(self.process(message, handler)).catch_unwind().await {
                        Ok(step) => step,
                        Err(panic) => {
                            let failure = panic_failure(&*panic);
                            self.release(receipt, Release::Failed(failure.clone())).await;
                            Ok(Step::Failed(failure))
                        }
                    }
                }
                Ok(None) => Ok(Step::Idle),
                Err(error) => Err(error),
            };
            match step {
                Ok(step) => summary.record(&self.queue, &step),
                Err(error) if is_permanent(&error) => {
                    has_failed.store(true, Ordering::Relaxed);
                    return Err(error);
                }
                Err(error) => {
                    tracing::warn!(queue = self.queue, %error, "receive failed; retrying");
                    sleep(Duration::from_millis(self.options.retry_ms)).await;
                }
            }
        }
        Ok(summary)
    }

    async fn receive(&self) -> Result<Option<v1::IncomingMessage>, Error> {
        let request = v1::ReceiveRequest {
            queue: self.queue.clone(),
            max_messages: 1,
            lease_ms: self.options.lease_ms,
            wait_ms: self.options.wait_ms,
            consumer: self.options.consumer.clone(),
            priority: self.options.priority,
            ..Default::default()
        };
        Ok(self.client.admin().receive(request).await?.messages.pop())
    }

    /// Like `receive`, but returns `None` after `stop`. A message that arrives just then is
    /// released, so that it need not wait for its lease to expire.
    async fn receive_until(
        &self,
        stop: &mut watch::Receiver<bool>,
    ) -> Result<Option<v1::IncomingMessage>, Error> {
        let mut receive = Box::pin(self.receive());
        tokio::select! {
            biased;
            received = &mut receive => return received,
            () = stopped(stop) => {}
        }
        if let Ok(Ok(Some(message))) = timeout(LAST_RECEIVE_TIMEOUT, receive).await {
            self.release(message.receipt, Release::Unattempted).await;
        }
        Ok(None)
    }

    async fn process<H, F>(&self, message: v1::IncomingMessage, handler: H) -> Result<Step, Error>
    where
        H: FnOnce(v1::IncomingMessage, Unit) -> F,
        F: Future<Output = Result<Unit, Failure>>,
    {
        let receipt = message.receipt.clone();
        // Boxed to keep the futures of all callers small.
        let work = Box::pin(async {
            if let Some(failure) = self.client.conversion_failure(message.conversion_error()) {
                return Err(failure);
            }
            let unit = handler(message, self.client.unit()).await?;
            let (unit, input_only) = self.add_input(unit, &receipt)?;
            Ok::<_, Failure>(step::commit(&unit, &input_only).await)
        });
        let result = tokio::select! {
            biased;
            result = work => result,
            never = Box::pin(self.extend_lease(&receipt)) => match never {},
        };
        let (release, step) = match result {
            Ok(Ok(outcome)) => return Ok(Step::Committed(outcome)),
            Err(failure) => (Release::Failed(failure.clone()), Ok(Step::Failed(failure))),
            // Releasing is safe after an unknown outcome too: of the release and the unit's
            // acknowledgement, only the first takes effect.
            Ok(Err(error)) if step::is_transient(&error) => {
                (Release::of_dropped(&error), Ok(Step::Dropped(error)))
            }
            Ok(Err(error)) if refuses_every_unit(&error) => (Release::Unattempted, Err(error)),
            Ok(Err(error)) => {
                let failure = Failure::new("unit", error);
                (Release::Failed(failure.clone()), Ok(Step::Failed(failure)))
            }
        };
        self.release(receipt, release).await;
        if matches!(step, Ok(Step::Dropped(_))) {
            // The queue redelivers the message without a backoff.
            sleep(Duration::from_millis(self.options.retry_ms)).await;
        }
        step
    }

    /// Returns the unit with the settlement of its input, and a unit with only that settlement.
    fn add_input(&self, mut unit: Unit, receipt: &str) -> Result<(Unit, Unit), Failure> {
        let action = unit.settlement(receipt).cloned().unwrap_or_else(|| {
            unit.acknowledge(&self.queue, receipt);
            Action::Acknowledge(Acknowledged::default())
        });
        // The message can be delivered again, and its outputs must not be a duplicate then. But
        // without the key, this unit's other writes could be repeated.
        if !matches!(action, Action::Acknowledge(_)) && unit.remove_key() && unit.item_count() > 1 {
            let error = "a unit that releases or rejects its input cannot have both an idempotency \
                         key and other writes: acknowledge the input, or remove the key";
            return Err(Failure::new("unit", error));
        }
        let mut input_only = self.client.unit();
        input_only.settle(&self.queue, receipt, action);
        Ok((unit, input_only))
    }

    /// Extends a lease until the future is dropped. Errors are ignored: if the lease has ended, the
    /// commit fails.
    async fn extend_lease(&self, receipt: &str) -> Infallible {
        let (admin, lease_ms) = (self.client.admin(), self.options.lease_ms);
        let interval = Duration::from_millis(lease_ms) / EXTENSIONS_PER_LEASE;
        sleep(interval).await;
        loop {
            let next_at = Instant::now() + interval;
            let (queue, receipts) = (self.queue.clone(), vec![receipt.to_owned()]);
            let extend = admin.extend(v1::ExtendRequest { queue, receipts, lease_ms });
            let _ = timeout_at(next_at, extend).await;
            sleep_until(next_at).await;
        }
    }

    /// Returns a message to the queue. If that fails, the message is redelivered after its lease.
    async fn release(&self, receipt: String, reason: Release) {
        let (queue, receipts) = (self.queue.clone(), vec![receipt]);
        let mut request = v1::ReleaseRequest { queue, receipts, ..Default::default() };
        match reason {
            Release::Failed(failure) => {
                let Failure { class, error } = failure.sanitize();
                (request.failed, request.error_class, request.error) = (true, class, error);
            }
            Release::TimedOut => {}
            Release::Unattempted => request.unattempted = true,
        }
        if let Err(error) = self.client.admin().release(request).await {
            tracing::debug!(queue = self.queue, %error, "failed to release a message");
        }
    }
}

/// Whether an error is caused by the client's permissions or the cluster's version. Counting it as
/// a failed delivery would dead-letter the whole queue.
fn refuses_every_unit(error: &Error) -> bool {
    error.kind == v1::ErrorKind::Denied || error.code == codes::UNSUPPORTED
}

/// Whether the error of a step ends a run. A CONFLICT does not if it comes from a receive: another
/// consumer holds an exclusive queue, and may leave.
fn is_permanent(error: &Error) -> bool {
    refuses_every_unit(error)
        || matches!(error.kind, v1::ErrorKind::Invalid | v1::ErrorKind::NotFound)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_unit_counts_as_an_attempt_only_if_it_timed_out() {
        let full = Error::new(v1::ErrorKind::Throttled, "the queue is full");
        assert_eq!(Release::of_dropped(&full), Release::Unattempted);
        let conflict = Error::new(v1::ErrorKind::Conflict, "the unit timed out");
        let timed_out = Error { code: codes::TRANSACTION_TIMED_OUT, ..conflict };
        assert_eq!(Release::of_dropped(&timed_out), Release::TimedOut);
    }
}
