//! An AMQP connection, from handshake to close. The connection's task reads and writes the socket;
//! each channel runs in its own task, so that channels do not block each other.

mod assembly;
mod channels;
mod handshake;
mod input;
mod login;
mod reauth;
mod stop;

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use amq_protocol::protocol::AMQPClass;
use amq_protocol::protocol::connection::AMQPMethod as Method;
use futures_util::future::{BoxFuture, FusedFuture as _, FutureExt as _};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_broker::{Code, ServingState};
use kontiki_gateway::peer_info::PeerInfo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout};

use self::channels::Channels;
use self::handshake::HandshakeResult;
use self::input::Input;
use self::reauth::ConnectionAuth;
use crate::Gateway;
use crate::context::{ConnectionContext, EndedBy};
use crate::output::{HeartbeatSchedule, Writer};
use crate::topology::AmqpError;
use crate::wire::encode::{method, short};
use crate::wire::fields::estimated_size;
use crate::wire::frame::FrameKind;
use crate::wire::method::{self as methods, Fault};

/// Time limit for channels to store more of their pending publishes, and to requeue unacknowledged
/// messages.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(40);
/// Time limit for the client to read the last frames and respond to `connection.close`.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// The reason why a connection ends.
#[derive(Debug)]
enum Termination {
    /// The client sent `connection.close`.
    ClientClose,
    /// The node sends `connection.close` with this error.
    ServerClose(Fault),
    /// The socket is closed without a close handshake.
    Lost(String),
}

impl<F: Into<Fault>> From<F> for Termination {
    fn from(fault: F) -> Self {
        Self::ServerClose(fault.into())
    }
}

impl From<std::io::Error> for Termination {
    fn from(error: std::io::Error) -> Self {
        Self::Lost(error.to_string())
    }
}

fn forced(reason: &str) -> Termination {
    Fault::new(AmqpError::CONNECTION_FORCED, reason).into()
}

/// Serves one connection until either side closes it.
pub fn serve_connection(
    gateway: Arc<Gateway>,
    io: impl AsyncRead + AsyncWrite + Send + 'static,
    peer: PeerInfo,
) -> impl Future<Output = ()> + Send {
    let (reader, writer) = tokio::io::split(io);
    let input = Input::new(Box::new(reader), gateway.broker.memory());
    start(gateway, peer, input, Box::new(writer))
}

/// Boxes the connection's future. Not generic or async, so that the connection code is compiled
/// only once.
#[inline(never)]
fn start(
    gateway: Arc<Gateway>,
    peer: PeerInfo,
    input: Input,
    writer: Writer,
) -> BoxFuture<'static, ()> {
    Box::pin(serve(gateway, peer, input, writer))
}

async fn serve(gateway: Arc<Gateway>, peer: PeerInfo, mut input: Input, mut writer: Writer) {
    let handshake = Box::pin(handshake::run(&gateway, &peer, &mut input, &mut writer));
    let handshake = tokio::select! {
        biased;
        // Clients try their next address only if the handshake fails.
        error = gateway.broker.draining_amqp() => Err(Termination::Lost(error.detail)),
        handshake = handshake => handshake,
    };
    let writer = Arc::new(Mutex::new(writer));
    let end = match handshake {
        Ok(opened) => run(&gateway, opened, &mut input, &writer).await,
        Err(end) => end,
    };
    let from = peer.remote_address();
    match &end {
        Termination::ClientClose => {}
        Termination::ServerClose(Fault { error, .. }) => {
            tracing::info!(?from, why = error.text, "closing AMQP connection");
        }
        Termination::Lost(why) => tracing::debug!(?from, why, "AMQP connection lost"),
    }
    let mut writer = writer.lock().await;
    // Errors are ignored: the client may have disconnected.
    let _ = timeout(CLOSE_TIMEOUT, close_handshake(end, &mut input, &mut writer)).await;
}

/// Serves an open connection until it must close. The caller then sends `connection.close` or
/// `connection.close-ok`.
async fn run(
    gateway: &Gateway,
    opened: HandshakeResult,
    input: &mut Input,
    writer: &Arc<Mutex<Writer>>,
) -> Termination {
    let HandshakeResult { host, info, expires_at_s } = opened;
    let shutdown_guard = host.session().write_guard();
    let heartbeat = match info.heartbeat_s {
        0 => Duration::MAX,
        seconds => Duration::from_secs(seconds.into()),
    };
    let _properties =
        gateway.broker.memory().force_reserve_lasting(estimated_size(&info.client_properties));
    let conn = Arc::new(ConnectionContext::new(&gateway.options, host, gateway.registry.add(info)));
    conn.output.method(0, &method!(Connection, connection::OpenOk {}));
    let auth =
        ConnectionAuth { gateway, conn: &conn, expires_at_s: watch::Sender::new(expires_at_s) };
    let mut channels = Channels::new(&conn);
    let heartbeats = HeartbeatSchedule { interval: heartbeat / 2, epoch: gateway.started_at };
    let mut writing = pin!(conn.output.run(writer, heartbeats).fuse());
    // Wrapped in `FuturesUnordered`, so that `interrupted` is not polled again for every incoming
    // frame.
    let mut interruption = FuturesUnordered::from_iter([interrupted(&auth)]);
    let (end, by) = tokio::select! {
        biased;
        Some(ended) = interruption.next() => ended,
        Err(error) = &mut writing => (error.into(), EndedBy::Client),
        Err(end) = read(input, &mut channels, &auth, heartbeat) => (end, EndedBy::Client),
    };
    drop(interruption);
    conn.ended_by.get_or_init(|| by);
    conn.host().begin_closing();
    let (mut state, closing) = (gateway.broker.watch_serving(), Arc::clone(&conn));
    if let (Termination::ServerClose(fault), EndedBy::Node) = (&end, by)
        && *state.borrow() == ServingState::Stopping
    {
        return Box::pin(stop::close(&conn, channels, input, fault, writing)).await;
    }
    let drained = drain(channels, state.clone());
    let mut finish = Box::pin(async move {
        let finished = drained.await;
        closing.host().close().await;
        drop(shutdown_guard);
        finished
    });
    let finished = tokio::select! {
        biased;
        finished = &mut finish => finished,
        // The client must not wait for the end of the isolation.
        () = state.wait_for(|it| it.is_cut_off()).map(drop) => {
            tokio::spawn(finish);
            false
        }
        never = (&mut writing).then(|_| std::future::pending()) => never,
    };
    conn.output.close();
    if matches!(end, Termination::Lost(_)) {
        return end;
    }
    if writing.is_terminated() || !matches!(timeout(CLOSE_TIMEOUT, writing).await, Ok(Ok(()))) {
        return Termination::Lost("client is not reading".to_owned());
    }
    check_stored(end, &conn, finished)
}

/// `close-ok` tells the client that its messages are stored, so this replaces it with an error if
/// any may have been lost.
fn check_stored(end: Termination, conn: &ConnectionContext, finished: bool) -> Termination {
    match (end, conn.registration.fault()) {
        (Termination::ClientClose, Some(fault)) => fault.into(),
        (Termination::ClientClose, None) if !finished => {
            forced("timed out storing published messages")
        }
        (end, _) => end,
    }
}

/// Closes the channels, and returns whether they finished in time. An isolated node keeps the
/// publishes that it has read, because a client without confirms does not repeat them.
async fn drain(mut channels: Channels, mut state: watch::Receiver<ServingState>) -> bool {
    let backlog = channels.backlog();
    let expired = async {
        // A full link can take minutes to store the backlog.
        let mut before = usize::MAX;
        while backlog.used() < before {
            state.wait_for(|it| !it.is_cut_off()).map(drop).await;
            before = backlog.used();
            sleep(DRAIN_TIMEOUT).await;
        }
    };
    tokio::select! {
        biased;
        _ = channels.close() => true,
        () = expired => false,
    }
}

/// Waits until the connection must be closed for an outside reason, such as a shutdown or a revoked
/// login.
async fn interrupted(auth: &ConnectionAuth<'_>) -> (Termination, EndedBy) {
    tokio::select! {
        biased;
        error = auth.gateway.broker.draining_amqp() => {
            let shutdown = "broker forced connection closure with reason 'shutdown'";
            let reason = if error.code == Code::STOPPING { shutdown } else { &error.detail };
            (forced(reason), EndedBy::Node)
        }
        fault = auth.conn.registration.closed() => (fault.into(), EndedBy::Client),
        reason = auth.revoked() => (forced(&reason), EndedBy::Node),
    }
}

async fn read(
    input: &mut Input,
    channels: &mut Channels,
    auth: &ConnectionAuth<'_>,
    heartbeat: Duration,
) -> Result<Infallible, Termination> {
    let conn = auth.conn;
    loop {
        while let Some(frame) = input.frame()? {
            match (frame.channel, frame.kind) {
                (0, FrameKind::Heartbeat) => {}
                (0, FrameKind::Method) => {
                    Box::pin(handle_connection_method(frame.payload, auth)).await?
                }
                (0, FrameKind::Header | FrameKind::Body) => {
                    return Err(
                        Fault::new(AmqpError::UNEXPECTED_FRAME, "content on channel 0").into()
                    );
                }
                _ => channels.handle_frame(frame).await?,
            }
        }
        channels.flush().await;
        let pause = conn.host().session().throttle_delay();
        if !pause.is_zero() {
            sleep(pause).await;
        }
        conn.backlog.wait_for_capacity().await;
        conn.output.responses.wait_for_capacity().await;
        // Start the heartbeat timeout only now, so that time spent waiting for buffer space does
        // not count against the client.
        let filled = timeout(heartbeat.saturating_mul(2), input.fill()).await;
        filled.map_err(|_| Termination::Lost("missed heartbeats from client".to_owned()))??;
    }
}

/// Handles an AMQP method on channel 0, which controls the connection itself.
async fn handle_connection_method(
    payload: &[u8],
    auth: &ConnectionAuth<'_>,
) -> Result<(), Termination> {
    let method = methods::decode(payload)?;
    let fault = Fault::of(methods::id_of(&method));
    let AMQPClass::Connection(method) = method else {
        return Err(fault(AmqpError::new(
            AmqpError::CHANNEL_ERROR,
            "method not allowed on channel 0",
        ))
        .into());
    };
    match method {
        Method::Close(_) => Err(Termination::ClientClose),
        Method::UpdateSecret(update) => {
            auth.update_secret(update.new_secret.as_bytes()).await.map_err(fault)?;
            auth.conn.output.method(0, &method!(Connection, connection::UpdateSecretOk {}));
            Ok(())
        }
        Method::Blocked(_) | Method::Unblocked(_) => Ok(()),
        Method::Start(_)
        | Method::StartOk(_)
        | Method::Secure(_)
        | Method::SecureOk(_)
        | Method::Tune(_)
        | Method::TuneOk(_)
        | Method::Open(_)
        | Method::OpenOk(_)
        | Method::CloseOk(_)
        | Method::UpdateSecretOk(_) => {
            Err(fault(AmqpError::new(AmqpError::COMMAND_INVALID, "connection is already open"))
                .into())
        }
    }
}

fn close_method(fault: &Fault) -> AMQPClass {
    let (reply_code, reply_text) = (fault.error.code, short(&fault.error.text));
    let (class_id, method_id) = fault.method;
    method!(Connection, connection::Close { reply_code, reply_text, class_id, method_id })
}

async fn close_handshake(
    end: Termination,
    input: &mut Input,
    writer: &mut Writer,
) -> std::io::Result<()> {
    let close_ok = method!(Connection, connection::CloseOk {});
    match end {
        Termination::ClientClose => {
            handshake::send(writer, &close_ok).await?;
            // Wait for the client to disconnect: some clients still write frames that their
            // channels had buffered.
            while input.fill().await.is_ok() {
                input.discard();
            }
        }
        Termination::ServerClose(fault) => {
            handshake::send(writer, &close_method(&fault)).await?;
            // Keep reading: closing a socket with unread bytes resets it, and the client loses the
            // close reason.
            loop {
                match input.frame() {
                    Ok(Some(frame)) if frame.channel == 0 => match methods::decode(frame.payload) {
                        Ok(AMQPClass::Connection(Method::CloseOk(_))) => break,
                        Ok(AMQPClass::Connection(Method::Close(_))) => {
                            handshake::send(writer, &close_ok).await?;
                        }
                        Ok(_) | Err(_) => {}
                    },
                    Ok(Some(_)) => {}
                    Ok(None) => input.fill().await?,
                    Err(_) => input.discard(),
                }
            }
        }
        Termination::Lost(_) => {}
    }
    writer.shutdown().await
}
