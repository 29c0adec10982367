//! Pending receives, and the channels to the dispatcher tasks that serve them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use kontiki_shards::Error;
use kontiki_state::queue::{Acquire, Grant};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::delivery::leased::LeaseGuard;
use crate::writing::pacing::Pace;

/// A pending receive.
pub(crate) struct ReceiveWaiter {
    pub(crate) wanted: Acquire,
    pub(crate) identity: Identity,
    /// Whether this receive does not count as a consumer of the queue, and so cannot trigger
    /// `auto_delete`.
    pub(crate) unregistered: bool,
    /// Whether to share the available messages evenly with receives of equal priority.
    pub(crate) evenly: bool,
    /// The number of messages that the consumer can accept in all, if it is served round-robin.
    pub(crate) credit: Option<u32>,
    /// The number of further messages that the consumer's gateway can buffer.
    pub(crate) read_ahead: u32,
    /// Set by the dispatcher.
    pub(crate) turn: Turn,
    /// Whether the consumer is exclusive.
    pub(crate) sole: bool,
    pub(crate) until: Instant,
    /// The consumer id; empty: anonymous.
    pub(crate) consumer: Arc<str>,
    /// Describes the client, if the queue is tracked.
    pub(crate) recipient: Option<String>,
    pub(crate) priority: i32,
    /// Whether several lease commands may serve this receive; see `dispatcher::pipeline`.
    pub(crate) is_pipelined: bool,
    /// Whether this receive must take over the continuation of its consumer's previous one.
    pub(crate) continues: bool,
    /// Set by the dispatcher.
    pub(crate) progress: Progress,
    /// `None` for a continuation: the unused credit of a pipelined receive that has its response.
    pub(crate) responder: Option<oneshot::Sender<Result<LeaseGuard, Error>>>,
}

/// The lease commands that have served a receive so far.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// Identifies the receive in its dispatcher, also after its successor has taken over.
    pub(crate) id: u64,
    /// The most messages that the commands in flight can lease for it.
    pub(crate) requested: u32,
    /// Leases that are not in a response yet.
    pub(crate) granted: Vec<Grant>,
}

impl Progress {
    pub(crate) fn outstanding(&self) -> u32 {
        self.requested.saturating_add(self.granted.len().try_into().unwrap_or(u32::MAX))
    }
}

impl ReceiveWaiter {
    /// Returns the part of the receive's maximum that no command has used.
    pub(crate) fn room(&self) -> u32 {
        self.wanted.max.saturating_sub(self.progress.outstanding())
    }

    /// Whether another lease command may include this receive.
    pub(crate) fn is_open(&self) -> bool {
        self.progress.outstanding() == 0 || self.is_pipelined && self.room() > 0
    }

    /// Whether the caller awaits a command in flight, so that the receive cannot time out.
    pub(crate) fn is_leasing(&self) -> bool {
        self.progress.requested > 0 && self.responder.is_some()
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.responder.as_ref().is_some_and(oneshot::Sender::is_closed)
    }

    /// Sends the response. If nobody awaits it, dropping it releases its messages.
    pub(crate) fn respond(&mut self, result: Result<LeaseGuard, Error>) {
        if let Some(responder) = self.responder.take() {
            drop(responder.send(result));
        }
    }
}

/// The stored consumer that a receive belongs to.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Identity {
    /// 0 if the receive needs no stored consumer.
    pub(crate) key: u64,
    pub(crate) epoch: u32,
    /// One more than the number of the consumer's last lease; 0 if unknown.
    pub(crate) unseen_from: u64,
    /// The revision of the queue's consumers in which the consumer was found attached.
    pub(crate) revision: Option<u64>,
}

/// The position of a receive among those of equal priority.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Turn {
    /// Lower numbers are served first.
    pub(crate) number: u64,
    /// Whether the consumer sent this receive too late to be waited for. Consumers of equal
    /// priority then do not wait for its next one.
    pub(crate) is_slow: bool,
    /// Whether `number` was already advanced for the messages that this receive gets.
    pub(crate) is_advanced: bool,
}

/// The channel to the task that serves a queue's receive requests, and that task's progress.
#[derive(Debug)]
pub(crate) struct DispatcherHandle {
    /// The shard on which the task serves the queue.
    pub(crate) shard: ShardId,
    pub(crate) waiters: mpsc::Sender<ReceiveWaiter>,
    pub(crate) pace: Arc<Pace>,
}

/// For each queue, the handle of the task that serves its pending receive requests.
#[derive(Debug, Default)]
pub(crate) struct Dispatchers(pub(crate) Mutex<HashMap<PartitionId, DispatcherHandle>>);
