//! The send commands that a node has in flight to one queue or stream.
//!
//! The router keeps commands in order, but a later one must also not overtake messages that are
//! sent again after a failure, a rejection or a move. Each command therefore names the one in
//! flight before it, and is refused unless that was stored. After a failure, the later calls are
//! thus known not to be stored, and are proposed again once the failure has been handled.
//!
//! The window's limit restarts at 1 after a failure, so that a full queue is not sent a whole
//! window for each rejection.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use kontiki_base::Options;
use kontiki_shards::batcher::{BatchedCall, Batcher, Size, Window};
use kontiki_state::queue::Predecessor;
use tokio::time::Instant;

use super::finish_calls;
use crate::state::Queues;
use crate::writing::attempt::is_unknown;
use crate::writing::calls::{SendCall, size_max};
use crate::writing::writer::{PendingWrite, WriteReply};

/// The router's limits do not count the commands that were refused while the oldest one waits for
/// a move.
const COMMANDS_MAX: usize = 64;

pub(crate) struct SendCommand {
    write: PendingWrite,
    calls: Vec<SendCall>,
}

impl Future for SendCommand {
    type Output = WriteReply;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<WriteReply> {
        self.write.reply.as_mut().poll(context)
    }
}

impl BatchedCall for SendCall {
    type Service = Queues;
    type Command = SendCommand;

    fn batcher(queues: &Queues) -> &Batcher<Self> {
        &queues.sends
    }

    fn size_max(options: &Options) -> Size {
        size_max(options)
    }

    fn propose(window: &mut Window<Self>) {
        let calls = window.take().into_iter();
        let (queues, location, now) = (&window.service, window.location, Instant::now());
        let finish = queues.node.router.earliest_finish(location.shard);
        let calls = Vec::from_iter(calls.filter_map(|it| it.start(queues, location, now..finish)));
        if calls.is_empty() {
            return;
        }
        let write = match queues.batch_write(location, &calls) {
            Ok(write) => queues.start_write(location, vec![write], &calls, predecessor(window)),
            Err(error) if window.in_flight.is_empty() => PendingWrite::rejected(error),
            // The calls will be stored separately, which must wait for the earlier commands.
            Err(_) => return put_back(window, calls),
        };
        // A command without a sequence cannot be named as a predecessor.
        window.limit = write.sequence().map_or(1, |_| window.limit.min(COMMANDS_MAX));
        window.in_flight.push_back(SendCommand { write, calls });
    }

    async fn finish(window: &mut Window<Self>, command: SendCommand, reply: WriteReply) {
        let SendCommand { write, calls } = command;
        let (queues, location) = (Arc::clone(&window.service), window.location);
        // The command may succeed on its own, and then also follows a move.
        if write.has_predecessor() && reply.as_ref().is_err_and(|error| !is_unknown(error)) {
            withdraw_in_flight(window);
            return put_back(window, calls);
        }
        let written = queues.finish_write(location, write, reply, &calls).await.swap_remove(0);
        match &written {
            Ok(_) => window.limit += 1,
            // The later commands may have been stored, so each needs its own reply.
            Err(error) if is_unknown(error) => window.limit = 1,
            Err(_) => withdraw_in_flight(window),
        }
        finish_calls(&queues, location, calls, written).await;
    }
}

fn predecessor(window: &Window<SendCall>) -> Option<Predecessor> {
    let (first, last) = (&window.in_flight.front()?.write, &window.in_flight.back()?.write);
    Some(Predecessor { sequence: last.sequence()?, oldest_in_flight: first.sequence()? })
}

/// Buffers the calls in flight again, whose predecessor was definitely not stored.
fn withdraw_in_flight(window: &mut Window<SendCall>) {
    window.limit = 1;
    while let Some(command) = window.in_flight.pop_back() {
        put_back(window, command.calls);
    }
}

fn put_back(window: &mut Window<SendCall>, calls: Vec<SendCall>) {
    calls.iter().for_each(|call| call.claim.release());
    window.put_back(calls);
    window.limit = 1;
}
