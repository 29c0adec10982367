//! Sends the responses of a connection.

use std::sync::{Arc, Weak};

use bytes::Buf as _;
use kontiki_broker::memory::{Memory, UnreadResponse};
use parking_lot::Mutex;
use tokio::io::{AsyncWriteExt as _, WriteHalf};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, timeout};

use super::{CloseReason, DRAIN_TIMEOUT, Socket};
use crate::frame::EncodedResponse;

/// Ready responses are coalesced into one write until it reaches this size.
const COALESCE_BYTES: usize = 64 << 10;

/// A response, or the reason for closing the connection.
type ResponseResult = Result<Result<Option<EncodedResponse>, CloseReason>, CloseReason>;

/// Response bytes that the client has not read. Under memory pressure, a connection whose client
/// does not read is closed.
#[derive(Debug, Default)]
struct UnsentBytes {
    bytes: Mutex<Option<(usize, Instant)>>,
    evicted: Notify,
}

impl UnreadResponse for UnsentBytes {
    fn pending(&self) -> Option<(usize, Instant)> {
        *self.bytes.lock()
    }

    fn abort(&self) {
        self.evicted.notify_one();
    }
}

/// Writes responses until there are no more, or the client disconnects. After `half_close`, it
/// closes the node's side of the connection, and discards them.
pub(super) async fn write_responses(
    mut writer: WriteHalf<Box<dyn Socket>>,
    mut responses: mpsc::Receiver<ResponseResult>,
    memory: Arc<Memory>,
    half_close: impl Future<Output = ()>,
) -> Result<(), CloseReason> {
    let unsent = Arc::new(UnsentBytes::default());
    memory.watch(Arc::downgrade(&unsent) as Weak<dyn UnreadResponse>);
    tokio::select! {
        closed = send(&mut writer, &mut responses, &unsent) => closed,
        () = half_close => {
            let _ = timeout(DRAIN_TIMEOUT, writer.shutdown()).await;
            while responses.recv().await.is_some() {}
            Ok(())
        }
        () = unsent.evicted.notified() => {
            let reason = "memory is low and the client is not reading its responses";
            Err(CloseReason(reason.to_owned()))
        }
    }
}

async fn send(
    writer: &mut WriteHalf<Box<dyn Socket>>,
    responses: &mut mpsc::Receiver<ResponseResult>,
    unsent: &UnsentBytes,
) -> Result<(), CloseReason> {
    while let Some(response) = responses.recv().await {
        let mut outgoing = response??.unwrap_or_default();
        let mut after = Ok(());
        while outgoing.remaining() < COALESCE_BYTES
            && let Ok(next) = responses.try_recv()
        {
            match next.flatten() {
                Ok(next) => outgoing.append(next.unwrap_or_default()),
                Err(closed) => {
                    after = Err(closed);
                    break;
                }
            }
        }
        while outgoing.has_remaining() {
            *unsent.bytes.lock() = Some((outgoing.remaining(), Instant::now()));
            let written = writer.write_buf(&mut outgoing).await;
            if written.map_err(|error| CloseReason(error.to_string()))? == 0 {
                return Err(CloseReason("the socket accepts no more data".to_owned()));
            }
        }
        *unsent.bytes.lock() = None;
        writer.flush().await.map_err(|error| CloseReason(error.to_string()))?;
        after?;
    }
    // Shutting down sends the TLS `close_notify` alert.
    writer.shutdown().await.map_err(|error| CloseReason(error.to_string()))
}
