//! Sends the responses of a connection.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Buf as _;
use kontiki_broker::memory::{Memory, Unread};
use kontiki_gateway::connection::Connection;
use tokio::io::{AsyncWriteExt as _, WriteHalf};
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

use super::Ended;
use crate::frame::Outgoing;

/// Ready responses are coalesced into one write until it reaches this size.
const TOGETHER_BYTES: usize = 64 << 10;

/// A response, or the reason for closing the connection.
type Answered = Result<Result<Option<Outgoing>, Ended>, Ended>;

/// Response bytes that the client has not read. Under memory pressure, a connection whose client
/// does not read is closed.
#[derive(Debug, Default)]
struct Waiting {
    bytes: Mutex<Option<(usize, Instant)>>,
    given_up: Notify,
}

impl Waiting {
    fn state(&self) -> MutexGuard<'_, Option<(usize, Instant)>> {
        self.bytes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Unread for Waiting {
    fn waits(&self) -> Option<(usize, Instant)> {
        *self.state()
    }

    fn give_up(&self) {
        self.given_up.notify_one();
    }
}

/// Writes responses until there are no more, or the client disconnects.
pub(super) async fn answers(
    writer: WriteHalf<Connection>,
    answers: mpsc::Receiver<Answered>,
    memory: Arc<Memory>,
) -> Result<(), Ended> {
    let waiting = Arc::new(Waiting::default());
    memory.watch(Arc::downgrade(&waiting) as Weak<dyn Unread>);
    tokio::select! {
        ended = send(writer, answers, &waiting) => ended,
        () = waiting.given_up.notified() => {
            let why = "memory is low and the client is not reading its responses";
            Err(Ended(why.to_owned()))
        }
    }
}

async fn send(
    mut writer: WriteHalf<Connection>,
    mut answers: mpsc::Receiver<Answered>,
    waiting: &Waiting,
) -> Result<(), Ended> {
    while let Some(answer) = answers.recv().await {
        let mut outgoing = answer??.unwrap_or_default();
        let mut after = Ok(());
        while outgoing.remaining() < TOGETHER_BYTES
            && let Ok(next) = answers.try_recv()
        {
            match next.flatten() {
                Ok(next) => outgoing.append(next.unwrap_or_default()),
                Err(ended) => {
                    after = Err(ended);
                    break;
                }
            }
        }
        while outgoing.has_remaining() {
            *waiting.state() = Some((outgoing.remaining(), Instant::now()));
            let written = writer.write_buf(&mut outgoing).await;
            if written.map_err(|error| Ended(error.to_string()))? == 0 {
                return Err(Ended("the socket accepts no more data".to_owned()));
            }
        }
        *waiting.state() = None;
        writer.flush().await.map_err(|error| Ended(error.to_string()))?;
        after?;
    }
    // Shutting down sends the TLS `close_notify` alert.
    writer.shutdown().await.map_err(|error| Ended(error.to_string()))
}
