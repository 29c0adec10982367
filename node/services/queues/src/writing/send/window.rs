//! The send commands that a node has in flight to one queue or stream.
//!
//! The router keeps commands in order, but a later one must also not overtake messages that are
//! sent again after a failure, a rejection or a move. Each command therefore names the one in
//! flight before it, and is refused unless that was stored. After a failure, the later calls are
//! thus known not to be stored, and are proposed again once the failure has been handled.

use std::collections::VecDeque;
use std::sync::Arc;

use kontiki_state::queue::Predecessor;
use tokio::time::Instant;

use super::finish_calls;
use crate::writing::attempt::is_unknown;
use crate::writing::batcher::BatchTask;
use crate::writing::calls::SendCall;
use crate::writing::writer::{PendingWrite, WriteReply};

/// The router's limits do not count the commands that were refused while the oldest one waits for
/// a move.
const COMMANDS_MAX: usize = 64;

pub(super) struct SendWindow {
    task: BatchTask<SendCall>,
    in_flight: VecDeque<(PendingWrite, Vec<SendCall>)>,
    /// The limit on `in_flight`. It restarts at 1 after a failure, so that a full queue is not sent
    /// a whole window for each rejection.
    limit: usize,
}

impl SendWindow {
    pub(super) fn new(task: BatchTask<SendCall>) -> Self {
        Self { task, in_flight: VecDeque::new(), limit: COMMANDS_MAX }
    }

    /// Stores the partition's sends until none is left.
    pub(super) async fn run(mut self, first: SendCall) {
        self.propose(vec![first]).await;
        loop {
            let has_room = self.in_flight.len() < self.limit;
            if let Some((oldest, _)) = self.in_flight.front_mut() {
                let has_room = has_room && oldest.sequence().is_some();
                tokio::select! {
                    biased;
                    reply = &mut oldest.reply => {
                        self.finish_oldest(reply).await;
                        continue;
                    }
                    () = self.task.next_is_due(true), if has_room => {}
                }
            }
            let calls = self.task.next();
            if calls.is_empty() {
                return;
            }
            self.propose(calls).await;
        }
    }

    async fn propose(&mut self, calls: Vec<SendCall>) {
        let (queues, location, now) = (&self.task.queues, self.task.location, Instant::now());
        let finish = queues.node.router.earliest_finish(location.shard);
        let calls: Vec<_> = calls
            .into_iter()
            .filter_map(|call| call.start(queues, location, now..finish))
            .collect();
        if calls.is_empty() {
            return;
        }
        match queues.batch_write(location, &calls) {
            Ok(write) => {
                let write = queues.start_write(location, vec![write], &calls, self.predecessor());
                self.in_flight.push_back((write, calls));
            }
            Err(error) if self.in_flight.is_empty() => {
                Box::pin(finish_calls(queues, location, calls, Err(error))).await;
            }
            // The calls will be stored separately, which must wait for the earlier commands.
            Err(_) => {
                self.put_back(calls);
                self.limit = 1;
            }
        }
    }

    fn predecessor(&self) -> Option<Predecessor> {
        let ((first, _), (last, _)) = (self.in_flight.front()?, self.in_flight.back()?);
        Some(Predecessor { sequence: last.sequence()?, oldest_in_flight: first.sequence()? })
    }

    async fn finish_oldest(&mut self, reply: WriteReply) {
        let (write, calls) = self.in_flight.pop_front().expect("the reply belongs to a command");
        let (queues, location) = (Arc::clone(&self.task.queues), self.task.location);
        // The command may succeed on its own, and then also follows a move.
        if write.has_predecessor() && reply.as_ref().is_err_and(|error| !is_unknown(error)) {
            self.withdraw_in_flight();
            return self.put_back(calls);
        }
        let written = queues.finish_write(location, write, reply, &calls).await.swap_remove(0);
        match &written {
            Ok(_) => self.limit = COMMANDS_MAX.min(self.limit + 1),
            // The later commands may have been stored, so each needs its own reply.
            Err(error) if is_unknown(error) => self.limit = 1,
            Err(_) => self.withdraw_in_flight(),
        }
        finish_calls(&queues, location, calls, written).await;
    }

    /// Buffers the calls in flight again, whose predecessor was definitely not stored.
    fn withdraw_in_flight(&mut self) {
        self.limit = 1;
        while let Some((_, calls)) = self.in_flight.pop_back() {
            self.put_back(calls);
        }
    }

    fn put_back(&self, calls: Vec<SendCall>) {
        calls.iter().for_each(|call| call.claim.release());
        self.task.queues.sends.lock().put_back(self.task.location.partition, calls);
    }
}
