//! Closes a connection of a stopping node without losing its publishes.
//!
//! AMQP 0-9-1 tells a server to discard all that follows its `connection.close`. A client without
//! confirms does not repeat the publishes that were on their way, so they are stored instead. That
//! is invisible in the protocol: nothing but `close-ok` is sent after `connection.close`.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::time::Duration;

use amq_protocol::protocol::AMQPClass;
use amq_protocol::protocol::connection::AMQPMethod as Method;
use kontiki_broker::memory::UnreadResponse as _;
use tokio::time::{Instant, timeout};

use super::channels::Channels;
use super::input::Input;
use super::{CLOSE_TIMEOUT, Termination, close_method};
use crate::context::ConnectionContext;
use crate::wire::frame::FrameKind;
use crate::wire::method::{Fault, decode};

/// The longest time for which confirms and cleanup delay `connection.close`. The client is paused
/// until then.
const CLOSE_DELAY_MAX: Duration = Duration::from_secs(1);
/// A client that does not respond to `connection.close` has sent everything after this silence.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// The total time to wait for more bytes, in which a slow link empties the client's send buffer.
const READ_WAIT_MAX: Duration = Duration::from_secs(10);

/// Sends `connection.close`, and stores the publishes that precede the client's response. `writing`
/// writes the connection's output.
pub(super) async fn close(
    conn: &ConnectionContext,
    mut channels: Channels,
    input: &mut Input,
    fault: &Fault,
    writing: impl Future<Output = io::Result<()>>,
) -> Termination {
    tracing::info!(why = fault.error.text, "closing AMQP connection");
    // Only the first call sends anything.
    let send_close = || {
        conn.output.method(0, &close_method(fault));
        conn.output.close();
    };
    let store = async {
        let unconfirmed = channels.close().await;
        conn.host().close().await;
        send_close();
        channels.reopen(unconfirmed);
        let Err(end) = read_rest(conn, &mut channels, input).await;
        channels.close().await;
        end
    };
    let write = async {
        let mut writing = pin!(writing);
        if let Ok(written) = timeout(CLOSE_DELAY_MAX, &mut writing).await {
            return written.is_ok();
        }
        send_close();
        if let Ok(written) = timeout(CLOSE_TIMEOUT, &mut writing).await {
            return written.is_ok();
        }
        // Channels wait for room in the output, which this discards.
        conn.output.abort();
        writing.await.is_ok()
    };
    match tokio::join!(store, write) {
        // `close-ok` tells the client that its messages are stored.
        (Termination::ClientClose, true) if conn.registration.fault().is_none() => {
            Termination::ClientClose
        }
        _ => Termination::Lost("the node is stopping".to_owned()),
    }
}

async fn read_rest(
    conn: &ConnectionContext,
    channels: &mut Channels,
    input: &mut Input,
) -> Result<Infallible, Termination> {
    if channels.awaits_memory {
        input.unread_frame();
    }
    let mut wait = READ_WAIT_MAX;
    loop {
        while let Some(frame) = input.frame()? {
            if frame.channel != 0 {
                channels.handle_frame(frame).await?;
            } else if frame.kind == FrameKind::Method {
                let method = decode(frame.payload)?;
                if matches!(method, AMQPClass::Connection(Method::Close(_))) {
                    return Err(Termination::ClientClose);
                } else if matches!(method, AMQPClass::Connection(Method::CloseOk(_))) {
                    return Err(Termination::Lost("closed".to_owned()));
                }
            }
        }
        channels.flush().await;
        conn.backlog.wait_for_capacity().await;
        let began = Instant::now();
        timeout(wait.min(SILENCE_MAX), input.fill()).await.map_err(io::Error::from)??;
        wait = wait.saturating_sub(began.elapsed());
    }
}
