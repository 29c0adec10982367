//! Settles leases (acknowledge, release, reject) or extends them. Calls that arrive while a command
//! is in flight are coalesced into the next command.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kontiki_base::{Code, Error, Kind, Options};
use kontiki_shards::batcher::{BatchedCall, Batcher, Size, Window};
use kontiki_shards::{PartitionLocation, ProposeOptions};
use kontiki_state::catalog::{Catalog, FeatureLevel};
use kontiki_state::queue::{
    self, CLASS_BYTES_MAX, Command, ERROR_BYTES_MAX, FailureReport, Reply, Settlement, is_class,
};
use kontiki_state::rejection::{Rejection, TransactionRejection};

use kontiki_state::era::Era;
use kontiki_storage::id::PartitionId;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::limits::check_count;
use crate::lookup::{queue_error, unexpected_reply};
use crate::messages::receipt::{Ids, Receipt};
use crate::state::Queues;
use crate::writing::calls::{SettleCall, size_max};

/// An action on a leased message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Removes the message; it is never redelivered.
    Acknowledge,
    /// Removes the message even if this lease has expired. In a FIFO queue, the lease must still be
    /// valid, as for [`Action::Acknowledge`].
    Delete,
    /// Makes the message available for redelivery.
    Release {
        /// Delay before redelivery. If `None`, a failed delivery waits for the configured backoff,
        /// and any other is available at once.
        delay_ms: Option<i64>,
        /// Whether this delivery counts as a failure.
        failed: bool,
    },
    /// Makes an unprocessed or interrupted message available again at once. This delivery does not
    /// count as an attempt.
    Return,
    /// Like [`Action::Return`], but other messages are delivered first.
    Postpone {
        /// Delay before redelivery; up to 7 days.
        delay_ms: i64,
    },
    /// Dead-letters the message, or keeps it if the queue has no dead-letter destination.
    Reject,
    /// Like [`Action::Reject`], but drops the message instead of keeping it, as RabbitMQ does.
    Discard,
    /// Extends the lease.
    Extend {
        /// The new lease duration, counted from now; 1 ms to 7 days.
        lease_ms: i64,
    },
    /// Extends or releases the lease, like SQS's `ChangeMessageVisibility`. Except in a FIFO queue,
    /// it also applies to a later lease of the message, if an SQS client holds it.
    ChangeVisibility {
        /// The new lease duration, counted from now; up to 7 days. 0 releases the message.
        timeout_ms: i64,
    },
}

/// A consumer's description of a failed delivery, for [`Action::Reject`] and for
/// [`Action::Release`] with `failed`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailureReason {
    /// The class of the error, 1 to 64 characters of a-z A-Z 0-9 . _ -; empty: none.
    pub class: String,
    /// A human-readable error text, at most 1 KiB; may be empty.
    pub error: String,
}

/// A message to be settled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settle {
    /// The receipt that identifies the lease.
    pub receipt: String,
    /// The action to apply.
    pub action: Action,
    /// The optional failure reason, which several messages may share.
    pub cause: Option<Arc<FailureReason>>,
}

/// The result of settling one message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SettlementResult {
    /// After [`Action::Extend`]: when the lease expires, in milliseconds since 1970.
    pub lease_until_ms: Option<i64>,
}

/// With this many of a queue's commands in flight, even those behind a deferred one are spaced.
const UNSPACED_COMMANDS_MAX: usize = 8;
/// Maximum lease duration and redelivery delay: 7 days.
const SPAN_MS_MAX: i64 = 604_800_000;

impl Queues {
    /// Settles messages of a queue. Returns one result per message, in order. With
    /// `deferred_until`, the leader may keep them until then for its next log entry.
    ///
    /// # Errors
    /// Unknown queue, too many receipts, or no leader in time (the outcome is then unknown). Per
    /// message: the receipt is invalid or from another queue, or its lease has ended.
    pub async fn settle(
        self: &Arc<Self>,
        name: &str,
        settlements: Vec<Settle>,
        deferred_until: Option<Instant>,
    ) -> Result<Vec<Result<SettlementResult, Error>>, Error> {
        check_count("receipts", settlements.len())?;
        let (location, _) = self.queue(name)?;
        let mut results: Vec<Result<SettlementResult, Error>> =
            Vec::with_capacity(settlements.len());
        let mut valid: Vec<Settlement> = Vec::with_capacity(settlements.len());
        let (mut reasons, ids) = (Reasons::default(), self.ids(location.partition));
        let mut postponed = BTreeMap::<i64, Vec<(usize, Settlement)>>::new();
        for (at, settle) in settlements.iter().enumerate() {
            let checked = parse(settle, name, location.partition, &ids).map(|it| self.at_level(it));
            // Add a placeholder result for each valid request. It is replaced below, once the queue
            // has applied the settlement.
            results.push(checked.map(|settlement| {
                if let Action::Postpone { delay_ms } = settle.action {
                    postponed.entry(delay_ms).or_default().push((at, settlement));
                } else {
                    reasons.add(valid.len(), settle.cause.as_ref());
                    valid.push(settlement);
                }
                SettlementResult { lease_until_ms: None }
            }));
        }
        if !valid.is_empty() {
            let settled =
                self.submit_settlements(location, valid, reasons.all, deferred_until).await;
            let mut settled = settled.map_err(|error| queue_error(name, error))?.into_iter();
            for (result, settle) in results.iter_mut().zip(&settlements) {
                if result.is_ok() && !matches!(settle.action, Action::Postpone { .. }) {
                    let missing = || Err(Error::internal("missing settle result"));
                    *result = settled.next().map_or_else(missing, outcome);
                }
            }
        }
        for (delay_ms, leases) in postponed {
            let settled = Box::pin(self.postpone(location, &leases, delay_ms)).await;
            let settled = settled.map_err(|error| queue_error(name, error))?;
            for ((at, _), done) in leases.into_iter().zip(settled) {
                results[at] = outcome(done);
            }
        }
        Ok(results)
    }

    /// Makes the leader commit the deferred settlements of a queue now.
    pub fn flush_settlements(self: &Arc<Self>, name: &str) {
        if let Ok((location, _)) = self.queue(name) {
            // The first poll submits an empty command, which the others do not wait for.
            drop(self.submit_settlements(location, Vec::new(), Vec::new(), None).now_or_never());
        }
    }

    async fn submit_settlements(
        self: &Arc<Self>,
        location: PartitionLocation,
        settlements: Vec<Settlement>,
        reasons: Vec<FailureReport>,
        deferred_until: Option<Instant>,
    ) -> Result<Vec<queue::SettleOutcome>, Error> {
        let deadline = self.node.default_deadline();
        let (responder, receiver) = oneshot::channel();
        // Without that check, later settlements would wait for the deferred ones.
        let deferred_until =
            deferred_until.filter(|_| self.node.router.checks_order(location.shard));
        let call = SettleCall { settlements, reasons, deferred_until, deadline, responder };
        let response = self.submit_call(location, call, receiver)?;
        let unknown = || Error::outcome_unknown(&format!("the leader of shard {}", location.shard));
        match tokio::time::timeout_at(deadline, response).await {
            Ok(Ok(settled)) => settled,
            Ok(Err(_)) | Err(_) => Err(unknown()),
        }
    }

    async fn postpone(
        &self,
        location: PartitionLocation,
        leases: &[(usize, Settlement)],
        delay_ms: i64,
    ) -> Result<Vec<queue::SettleOutcome>, Error> {
        let (queue, deadline) = (location.partition, self.node.default_deadline());
        let leases = leases.iter().map(|(_, it)| (it.offset.0, it.lease)).collect();
        let command = Command::Postpone { queue, leases, delay_ms };
        let reply = self.node.call_queue(location.shard, command, Vec::new(), deadline).await?;
        let Reply::Settled(settled) = reply else { return Err(unexpected_reply(&reply)) };
        Ok(settled)
    }

    /// Validates settlements like [`Queues::settle`], but does not apply them. Returns the queue's
    /// location and the arguments of the settle command.
    ///
    /// # Errors
    /// Unknown queue, too many receipts, or any invalid receipt or action.
    pub fn parse_settlements(
        &self,
        name: &str,
        settlements: &[Settle],
    ) -> Result<(PartitionLocation, Vec<Settlement>, Vec<FailureReport>), Error> {
        check_count("receipts", settlements.len())?;
        let (location, _) = self.queue(name)?;
        let (mut reasons, ids) = (Reasons::default(), self.ids(location.partition));
        let mut valid = Vec::with_capacity(settlements.len());
        for (at, settle) in settlements.iter().enumerate() {
            let parsed = parse(settle, name, location.partition, &ids).map(|it| self.at_level(it));
            valid.push(parsed.map_err(|error| error.about(format_args!("settlements[{at}]")))?);
            reasons.add(at, settle.cause.as_ref());
        }
        Ok((location, valid, reasons.all))
    }

    /// Older nodes cannot decode a discard, and their rejection has its effect.
    fn at_level(&self, settlement: Settlement) -> Settlement {
        let is_unknown = settlement.action == queue::Action::Discard
            && !self.node.supports(FeatureLevel::KEPT_MESSAGES);
        if is_unknown {
            Settlement { action: queue::Action::Reject, ..settlement }
        } else {
            settlement
        }
    }
}

/// Validates an action, and checks that its receipt belongs to the queue.
fn parse(settle: &Settle, name: &str, queue: PartitionId, ids: &Ids) -> Result<Settlement, Error> {
    let action = check(settle.action, settle.cause.as_deref())?;
    let receipt = Receipt::decode(&settle.receipt)?;
    if receipt.queue != queue {
        let detail = format!(
            "receipt does not belong to queue {name}: it is from another queue, or from a deleted \
             queue of the same name"
        );
        return Err(Error::new(Kind::Invalid, Code::INVALID_RECEIPT, detail));
    }
    if receipt.era != ids.era_of(receipt.offset) {
        let detail = "the receipt's message is not in the backup that this cluster was restored \
                      from: there is nothing to settle";
        return Err(Error::new(Kind::Conflict, Code::LEASE_ENDED, detail));
    }
    // A message that was stored after the restore has the new era, and is unambiguous.
    if receipt.era == Era::FIRST && receipt.lease < ids.lease_min {
        let detail = "the receipt is older than this cluster's restore, and may be from a deleted \
                      queue: receive the message again";
        return Err(Error::new(Kind::Conflict, Code::LEASE_ENDED, detail));
    }
    Ok(Settlement { offset: receipt.offset, lease: receipt.lease, action })
}

impl BatchedCall for SettleCall {
    type Service = Queues;
    type Command = BoxFuture<'static, ()>;

    fn batcher(queues: &Queues) -> &Batcher<Self> {
        &queues.settlements
    }

    fn size_max(options: &Options) -> Size {
        size_max(options)
    }

    fn propose(window: &mut Window<Self>) {
        // The commands in flight follow a move one by one, and a new one would overtake them.
        let is_moving = |catalog: &Catalog| may_be_refused(catalog, window.location);
        if !window.in_flight.is_empty() && window.service.node.catalog.read(is_moving) {
            window.limit = 1;
            return;
        }
        let calls = window.take();
        let deferred_until = calls.iter().map(|call| call.deferred_until).min().flatten();
        let queues = Arc::clone(&window.service);
        window.in_flight.push_back(settle_all(queues, window.location, calls, deferred_until));
        window.limit = usize::MAX;
        // Waiting behind a deferred command would save no entry.
        window.is_spaced =
            deferred_until.is_none() || window.in_flight.len() >= UNSPACED_COMMANDS_MAX;
    }
}

/// Whether a move may refuse the commands that were sent to `location`.
fn may_be_refused(catalog: &Catalog, location: PartitionLocation) -> bool {
    let last = catalog.partition_move(location.partition);
    last.is_some_and(|it| !it.is_finished() || it.host() != location.shard)
}

/// Proposes one command for the calls. The future responds to them.
fn settle_all(
    queues: Arc<Queues>,
    location: PartitionLocation,
    mut all: Vec<SettleCall>,
    deferred_until: Option<Instant>,
) -> BoxFuture<'static, ()> {
    let deadline = all.iter().map(|requests| requests.deadline).max();
    let deadline = deadline.unwrap_or_else(|| queues.node.default_deadline());
    let counts: Vec<usize> = all.iter().map(|requests| requests.settlements.len()).collect();
    let (mut settlements, mut reasons) = (Vec::with_capacity(counts.iter().sum()), Vec::new());
    for requests in &mut all {
        let before = u32::try_from(settlements.len()).expect("bounded");
        settlements.append(&mut requests.settlements);
        let moved =
            |reason: FailureReport| FailureReport { first: before + reason.first, ..reason };
        reasons.extend(requests.reasons.drain(..).map(moved));
    }
    let actions: Vec<queue::Action> = settlements.iter().map(|one| one.action).collect();
    let command = Command::Settle { queue: location.partition, settlements, reasons };
    let options = ProposeOptions { deferred_until, ..ProposeOptions::applied_by(deadline) };
    let settled = queues.node.call_queue_with(location.shard, command, Vec::new(), options);
    Box::pin(async move {
        let settled = match settled.await {
            Ok(Reply::Settled(settled)) if settled.len() == actions.len() => Ok(settled),
            Ok(reply) => Err(unexpected_reply(&reply)),
            Err(error) => Err(error),
        };
        if let Ok(settled) = &settled {
            queues.metrics.queue.count(&actions, settled);
        }
        let mut first = 0;
        for (requests, count) in all.into_iter().zip(counts) {
            let own = settled.as_ref().map(|settled| settled[first..first + count].to_vec());
            first += count;
            // The caller may have gone.
            let _ = requests.responder.send(own.map_err(Error::clone));
        }
    })
}

/// Collects the failure reasons of the messages that one Raft command settles. Consecutive messages
/// with the same reason share one entry.
#[derive(Default)]
struct Reasons<'a> {
    all: Vec<FailureReport>,
    last: Option<&'a Arc<FailureReason>>,
}

impl<'a> Reasons<'a> {
    fn add(&mut self, number: usize, cause: Option<&'a Arc<FailureReason>>) {
        let last = std::mem::replace(&mut self.last, cause);
        let Some(cause) = cause else { return };
        let same = last.is_some_and(|last| Arc::ptr_eq(last, cause));
        match self.all.last_mut().filter(|_| same) {
            Some(reason) => reason.count += 1,
            None => {
                let first = u32::try_from(number).expect("bounded");
                let FailureReason { class, error } = FailureReason::clone(cause);
                self.all.push(FailureReport { first, count: 1, class, error });
            }
        }
    }
}

fn check(action: Action, cause: Option<&FailureReason>) -> Result<queue::Action, Error> {
    if let Some(FailureReason { class, error }) = cause {
        match action {
            Action::Reject | Action::Discard | Action::Release { failed: true, .. } => {}
            Action::Release { failed: false, .. }
            | Action::Acknowledge
            | Action::Delete
            | Action::Return
            | Action::Postpone { .. }
            | Action::ChangeVisibility { .. }
            | Action::Extend { .. } => {
                let expected = "no error or error class (only a failure has them)";
                return Err(Error::invalid("error", format!("{class:?} {error:?}"), expected));
            }
        }
        if !class.is_empty() && !is_class(class) {
            let expected = format!("1 to {CLASS_BYTES_MAX} characters of a-z A-Z 0-9 . _ -");
            return Err(Error::invalid("error_class", format!("{class:?}"), &expected));
        }
        if error.len() > ERROR_BYTES_MAX {
            let expected = format!("at most {ERROR_BYTES_MAX} bytes");
            return Err(Error::invalid("error", format!("{} bytes", error.len()), &expected));
        }
    }
    Ok(match action {
        Action::Acknowledge => queue::Action::Acknowledge,
        Action::Delete => queue::Action::Delete,
        Action::Release { delay_ms: Some(delay), .. } | Action::Postpone { delay_ms: delay }
            if !(0..=SPAN_MS_MAX).contains(&delay) =>
        {
            return Err(Error::invalid("delay_ms", delay, &format!("0 to {SPAN_MS_MAX} (7 days)")));
        }
        Action::Release { delay_ms, failed } => queue::Action::Release { delay_ms, failed },
        Action::Return | Action::Postpone { .. } => queue::Action::Return,
        Action::Reject => queue::Action::Reject,
        Action::Discard => queue::Action::Discard,
        Action::Extend { lease_ms } if !(1..=SPAN_MS_MAX).contains(&lease_ms) => {
            let expected = format!("1 to {SPAN_MS_MAX} (7 days)");
            return Err(Error::invalid("lease_ms", lease_ms, &expected));
        }
        Action::Extend { lease_ms } => queue::Action::Extend { lease_ms },
        Action::ChangeVisibility { timeout_ms } if !(0..=SPAN_MS_MAX).contains(&timeout_ms) => {
            let expected = format!("0 to {SPAN_MS_MAX} (7 days)");
            return Err(Error::invalid("timeout_ms", timeout_ms, &expected));
        }
        Action::ChangeVisibility { timeout_ms } => queue::Action::ChangeVisibility { timeout_ms },
    })
}

fn outcome(settled: queue::SettleOutcome) -> Result<SettlementResult, Error> {
    match settled {
        queue::SettleOutcome::Done => Ok(SettlementResult { lease_until_ms: None }),
        queue::SettleOutcome::Extended { until_ms } => {
            Ok(SettlementResult { lease_until_ms: Some(until_ms) })
        }
        queue::SettleOutcome::LeaseEnded => {
            let detail = "lease has ended: the message was already settled, or is redelivered with \
                          a new receipt";
            Err(Error::new(Kind::Conflict, Code::LEASE_ENDED, detail))
        }
        queue::SettleOutcome::Pinned => {
            let contended = TransactionRejection::Contended("the message's lease".to_owned());
            Err(Rejection::from(contended).into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(class: &str, error: &str) -> Option<Arc<FailureReason>> {
        Some(Arc::new(FailureReason { class: class.to_owned(), error: error.to_owned() }))
    }

    #[test]
    fn consecutive_identical_reasons_are_merged() {
        let (one, other) = (cause("a", ""), cause("b", "it broke"));
        let all = [&one, &one, &None, &one, &other, &other];
        let mut reasons = Reasons::default();
        for (number, cause) in all.into_iter().enumerate() {
            reasons.add(number, cause.as_ref());
        }
        let seen = reasons.all.iter().map(|one| (one.first, one.count, one.class.as_str()));
        assert_eq!(seen.collect::<Vec<_>>(), [(0, 2, "a"), (3, 1, "a"), (4, 2, "b")]);
    }

    #[test]
    fn only_failures_have_reasons_and_reasons_are_bounded() {
        let failed = Action::Release { delay_ms: None, failed: true };
        let released = Action::Release { delay_ms: None, failed: false };
        let rejected = |action, cause: Option<Arc<FailureReason>>| {
            check(action, cause.as_deref()).expect_err("refused").detail
        };
        assert!(check(failed, cause("timeout", "no answer").as_deref()).is_ok());
        assert!(check(Action::Reject, cause("", "no answer").as_deref()).is_ok());
        assert!(rejected(released, cause("timeout", "")).contains("only a failure"));
        assert!(rejected(Action::Acknowledge, cause("", "x")).contains("only a failure"));
        assert!(rejected(failed, cause("a b", "")).contains("error_class is \"a b\""));
        let long = rejected(Action::Reject, cause("", &"x".repeat(1_025)));
        assert!(long.contains("error is 1025 bytes, expected at most 1024 bytes"), "{long}");
    }
}
