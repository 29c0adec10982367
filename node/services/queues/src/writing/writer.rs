//! Proposes the writes of send calls, and repeats them after a lost response.
//!
//! Only a partition's window (see `send/window`) may call [`Queues::start_write`], because a
//! [`WriteOnce`] command supersedes the node's earlier ones for that partition.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kontiki_base::{Code, Error, Kind};
use kontiki_shards::{Admission, PartitionLocation, ProposeOptions, Retries};
use kontiki_state::queue::{Command, EnqueueReply, Predecessor, Reply, Write, WriteOnce};
use tokio::time::{Instant, sleep};

use crate::lookup::{destination, unexpected_reply};
use crate::state::Queues;
use crate::writing::calls::SendCall;

/// The pause between the repeats of a command with an unknown outcome.
const REPEAT_PAUSE: Duration = Duration::from_millis(100);

/// The source of the ids of this process's commands.
#[derive(Debug)]
pub(crate) struct Writer {
    process: [u8; 16],
    sequence: AtomicU64,
}

impl Writer {
    pub(crate) fn new(process: [u8; 16]) -> Self {
        Self { process, sequence: AtomicU64::new(0) }
    }
}

/// The position of a stored batch; `None` if it was spilled.
pub(crate) type Written = Result<Option<EnqueueReply>, Error>;

/// The result of each write of a command, or the error of the whole command.
pub(crate) type WriteReply = Result<Vec<Written>, Error>;

/// Writes that have been proposed.
pub(crate) struct PendingWrite {
    pub(crate) reply: BoxFuture<'static, WriteReply>,
    /// The command and its payloads, unless nothing was proposed.
    repeatable: Option<(WriteOnce, Vec<Bytes>)>,
    count: usize,
}

impl PendingWrite {
    /// Returns a write that has failed before it was proposed.
    pub(crate) fn rejected(error: Error) -> Self {
        Self { reply: std::future::ready(Err(error)).boxed(), repeatable: None, count: 1 }
    }

    pub(crate) fn sequence(&self) -> Option<u64> {
        self.repeatable.as_ref().map(|(command, _)| command.sequence)
    }

    pub(crate) fn has_predecessor(&self) -> bool {
        self.repeatable.as_ref().is_some_and(|(command, _)| command.predecessor.is_some())
    }
}

/// A gateway that retries for its client has no deadline to meet.
pub(super) fn admission(is_retried: bool) -> Admission {
    if is_retried { Admission::Queued } else { Admission::Expiring }
}

impl Queues {
    /// Proposes the writes of `calls` in order, each with its payload.
    pub(crate) fn start_write(
        &self,
        location: PartitionLocation,
        writes: Vec<(Write, Bytes)>,
        calls: &[SendCall],
        predecessor: Option<Predecessor>,
    ) -> PendingWrite {
        let deadline = calls.iter().map(|call| call.deadline).max();
        let (deadline, count) = (deadline.unwrap_or_else(Instant::now), writes.len());
        let admission = admission(calls.iter().any(|call| call.position.is_some()));
        let options = ProposeOptions::applied_by(deadline).with_admission(admission);
        if count == 0 {
            let reply = std::future::ready(Ok(Vec::new())).boxed();
            return PendingWrite { reply, repeatable: None, count };
        }
        let (writes, payloads): (Vec<_>, Vec<_>) = writes.into_iter().unzip();
        let command = WriteOnce {
            partition: location.partition,
            node: self.node.id,
            process: self.writer.process,
            sequence: self.writer.sequence.fetch_add(1, Ordering::Relaxed),
            writes,
            predecessor,
        };
        let reply = self.write_once(location, command.clone(), payloads.clone(), options);
        PendingWrite { reply, repeatable: Some((command, payloads)), count }
    }

    fn write_once(
        &self,
        location: PartitionLocation,
        command: WriteOnce,
        payloads: Vec<Bytes>,
        options: ProposeOptions,
    ) -> BoxFuture<'static, WriteReply> {
        let options = options.with_retries(Retries::Safe);
        let shard = self.node.shard_of(location.partition, location.shard);
        let reply =
            self.node.call_queue_with(shard, Command::WriteOnce(command), payloads, options);
        Box::pin(reply.map(|reply| {
            let reply = reply?;
            let Reply::Written(results) = reply else { return Err(unexpected_reply(&reply)) };
            Ok(results.into_iter().map(|result| result.map_err(Error::from)).collect())
        }))
    }

    /// Returns the result of each write, after repeating the command while that is unknown and a
    /// caller waits for it. All earlier commands must be finished.
    pub(crate) async fn finish_write(
        &self,
        location: PartitionLocation,
        write: PendingWrite,
        mut reply: WriteReply,
        calls: &[SendCall],
    ) -> Vec<Written> {
        while let Some((command, payloads)) = &write.repeatable
            && reply.as_ref().is_err_and(|error| error.kind == Kind::Unknown)
            && calls.iter().any(SendCall::awaits_outcome)
            && !self.node.is_stopping()
            && destination(&self.node.catalog, location.topic).is_some()
        {
            self.fail_expired_sends(location);
            // The predecessor may have been given up, and would then cause a refusal each time.
            let command = WriteOnce { predecessor: None, ..command.clone() };
            let options = ProposeOptions::applied_by(self.node.default_deadline());
            let options = options.with_admission(Admission::Queued);
            // The failure of a repeat says nothing about the first proposal.
            match self.write_once(location, command, payloads.clone(), options).await {
                Ok(repeated) => reply = Ok(repeated),
                Err(error) if error.code == Code::SHARD_HALTED => break,
                Err(_) => sleep(REPEAT_PAUSE).await,
            }
        }
        reply.unwrap_or_else(|error| vec![Err(error); write.count])
    }

    /// Fails the buffered sends whose deadline has passed, so that they free their memory while the
    /// command ahead of them is being repeated.
    fn fail_expired_sends(&self, location: PartitionLocation) {
        let now = Instant::now();
        let is_cut_off = self.node.is_isolated()
            || self.node.check_serving_amqp().is_err()
                && self.node.router.is_cut_off_from(location.shard);
        let is_expired = |call: &SendCall| call.deadline <= now || is_cut_off;
        let expired = self.sends.take_if(location.partition, is_expired);
        for call in expired {
            call.respond(self, location, Err(&self.node.router.no_leader(location.shard)), 0);
        }
    }
}

/// Proposes one write for each call, in order. Returns the result of each.
pub(crate) async fn write_each(
    queues: &Queues,
    location: PartitionLocation,
    calls: &[SendCall],
    build: impl Fn(&SendCall) -> Result<(Write, Bytes), Error>,
) -> Vec<Written> {
    let mut writes = Vec::new();
    let built: Vec<_> = calls.iter().map(|call| build(call).map(|it| writes.push(it))).collect();
    let mut write = queues.start_write(location, writes, calls, None);
    let reply = (&mut write.reply).await;
    let mut written = queues.finish_write(location, write, reply, calls).await.into_iter();
    let mut next = |()| written.next().expect("each write has a result");
    built.into_iter().map(|built| built.and_then(&mut next)).collect()
}
