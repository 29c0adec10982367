//! An AMQP connection, from handshake to close. The connection's task reads and writes the socket;
//! each channel runs in its own task, so that channels do not block each other.

mod assembly;
mod channels;
mod handshake;
mod input;
mod linger;
mod login;
mod rights;

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use amq_protocol::protocol::AMQPClass;
use amq_protocol::protocol::connection::AMQPMethod as Method;
use futures_util::future::{BoxFuture, FusedFuture as _, FutureExt as _};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_gateway::line::Line;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use self::channels::Channels;
use self::handshake::Opened;
use self::input::Input;
use self::linger::{Linger, Next};
use self::rights::Rights;
use crate::Gateway;
use crate::link::{EndedBy, Link};
use crate::output::Beats;
use crate::topology::Refusal;
use crate::wire::encode::{method, short};
use crate::wire::fields::weight;
use crate::wire::frame::Kind;
use crate::wire::method::{self as methods, Fault};

/// Time limit of the handshake.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// Time limit for channels to store pending publishes and requeue unacknowledged messages.
const WIND_DOWN: Duration = Duration::from_secs(40);
/// Time limit for the client to read the last frames and respond to `connection.close`.
const FAREWELL: Duration = Duration::from_secs(3);

type Writer = Box<dyn AsyncWrite + Send + Unpin>;

/// The reason why a connection ends.
#[derive(Debug)]
enum End {
    /// The client sent `connection.close`.
    Closed,
    /// The node sends `connection.close` with this error.
    Refused(Fault),
    /// The socket is closed without a close handshake.
    Lost(String),
}

impl<F: Into<Fault>> From<F> for End {
    fn from(fault: F) -> Self {
        Self::Refused(fault.into())
    }
}

impl From<std::io::Error> for End {
    fn from(error: std::io::Error) -> Self {
        Self::Lost(error.to_string())
    }
}

fn forced(reason: &str) -> End {
    Fault::new(Refusal::CONNECTION_FORCED, reason).into()
}

/// Serves one connection until either side closes it.
pub fn serve_connection(
    gateway: Arc<Gateway>,
    io: impl AsyncRead + AsyncWrite + Send + 'static,
    line: Line,
) -> impl Future<Output = ()> + Send {
    let (reader, writer) = tokio::io::split(io);
    let input = Input::new(Box::new(reader), gateway.broker.memory());
    start(gateway, line, input, Box::new(writer))
}

/// Neither generic nor async, so that the connection code is compiled once and not in every caller.
#[inline(never)]
fn start(
    gateway: Arc<Gateway>,
    line: Line,
    input: Input,
    writer: Writer,
) -> BoxFuture<'static, ()> {
    Box::pin(serve(gateway, line, input, writer))
}

async fn serve(gateway: Arc<Gateway>, line: Line, mut input: Input, mut writer: Writer) {
    let handshake = Box::pin(handshake::run(&gateway, &line, &mut input, &mut writer));
    let end = match timeout(HANDSHAKE, handshake).await {
        Ok(Ok(opened)) => run(&gateway, opened, &mut input, &mut writer).await,
        Ok(Err(end)) => end,
        Err(_) => End::Lost("handshake timed out".to_owned()),
    };
    let from = line.from();
    match &end {
        End::Closed => {}
        End::Refused(Fault { refusal, .. }) => {
            tracing::info!(?from, why = refusal.text, "closing AMQP connection");
        }
        End::Lost(why) => tracing::debug!(?from, why, "AMQP connection lost"),
    }
    // Errors are ignored: the client may have disconnected.
    let _ = timeout(FAREWELL, farewell(end, &mut input, &mut writer)).await;
}

/// Serves an open connection. On return, everything except the closing method has been written.
async fn run(gateway: &Gateway, opened: Opened, input: &mut Input, writer: &mut Writer) -> End {
    let Opened { host, info, until } = opened;
    let in_order = host.session().open();
    let heartbeat = match info.heartbeat_s {
        0 => Duration::MAX,
        seconds => Duration::from_secs(seconds.into()),
    };
    let _properties = gateway.broker.memory().hold(weight(&info.client_properties));
    let link = Arc::new(Link::new(&gateway.options, host, gateway.registry.add(info)));
    link.output.method(0, &method!(Connection, connection::OpenOk {}));
    let rights = Rights { gateway, link: &link, until: watch::Sender::new(until) };
    let mut channels = Channels::new(&link);
    let beats = Beats { every: heartbeat / 2, epoch: gateway.began };
    let mut writing = pin!(link.output.run(writer, beats).fuse());
    // `FuturesUnordered` polls the future only when it is woken, not for every frame.
    let mut interruption = FuturesUnordered::from_iter([interrupted(&rights)]);
    let (end, by) = tokio::select! {
        biased;
        Some(ended) = interruption.next() => ended,
        Err(error) = &mut writing => (error.into(), EndedBy::Client),
        Err(end) = read(input, &mut channels, &rights, heartbeat) => (end, EndedBy::Client),
    };
    drop(interruption);
    link.ended.get_or_init(|| by);
    let finish = async {
        let finished = timeout(WIND_DOWN, channels.close()).await.is_ok();
        link.host().close().await;
        drop(in_order);
        finished
    };
    let finished = tokio::select! {
        biased;
        finished = Box::pin(finish) => finished,
        never = (&mut writing).then(|_| std::future::pending()) => never,
    };
    link.output.close();
    if matches!(end, End::Lost(_)) {
        return end;
    }
    if writing.is_terminated() || !matches!(timeout(FAREWELL, writing).await, Ok(Ok(()))) {
        return End::Lost("client is not reading".to_owned());
    }
    // Do not send `close-ok` after a failure: a publisher would assume that its messages are
    // stored.
    match (end, link.registered.fault()) {
        (End::Closed, Some(fault)) => fault.into(),
        (End::Closed, None) if !finished => forced("timed out storing published messages"),
        (end, _) => end,
    }
}

/// Waits for a reason to close the connection other than a socket event.
async fn interrupted(rights: &Rights<'_>) -> (End, EndedBy) {
    tokio::select! {
        biased;
        () = rights.gateway.broker.stopped() => {
            (forced("broker forced connection closure with reason 'shutdown'"), EndedBy::Node)
        }
        fault = rights.link.registered.closed() => (fault.into(), EndedBy::Client),
        reason = rights.withdrawn() => (forced(&reason), EndedBy::Node),
    }
}

async fn read(
    input: &mut Input,
    channels: &mut Channels,
    rights: &Rights<'_>,
    heartbeat: Duration,
) -> Result<Infallible, End> {
    let link = rights.link;
    let mut linger = Linger::new(Duration::from_millis(link.options.linger_ms), Instant::now());
    loop {
        while let Some(frame) = input.frame()? {
            match (frame.channel, frame.kind) {
                (0, Kind::Heartbeat) => {}
                (0, Kind::Method) => Box::pin(control(frame.payload, rights)).await?,
                (0, Kind::Header | Kind::Body) => {
                    return Err(
                        Fault::new(Refusal::UNEXPECTED_FRAME, "content on channel 0").into()
                    );
                }
                _ => channels.take(frame).await?,
            }
        }
        let arrivals = std::mem::take(&mut channels.arrivals);
        let next = linger.after_read(Instant::now(), arrivals, link.backlog.used());
        let pause = link.host().session().pace();
        let must_wait = !pause.is_zero() || link.backlog.is_full() || link.output.answers.is_full();
        if next != Next::Step || must_wait {
            channels.flush().await;
        }
        if next != Next::Read && !must_wait {
            sleep(linger::STEP).await;
            input.fill_now();
            continue;
        }
        if !pause.is_zero() {
            sleep(pause).await;
        }
        link.backlog.room().await;
        link.output.answers.room().await;
        // Time during which the node pauses reading does not count toward the heartbeat timeout.
        let filled = timeout(heartbeat.saturating_mul(2), input.fill()).await;
        filled.map_err(|_| End::Lost("missed heartbeats from client".to_owned()))??;
    }
}

/// Handles a method on channel 0.
async fn control(payload: &[u8], rights: &Rights<'_>) -> Result<(), End> {
    let method = methods::decode(payload)?;
    let fault = Fault::of(methods::id_of(&method));
    let AMQPClass::Connection(method) = method else {
        return Err(
            fault(Refusal::new(Refusal::CHANNEL_ERROR, "method not allowed on channel 0")).into()
        );
    };
    match method {
        Method::Close(_) => Err(End::Closed),
        Method::UpdateSecret(update) => {
            rights.update(update.new_secret.as_bytes()).await.map_err(fault)?;
            rights.link.output.method(0, &method!(Connection, connection::UpdateSecretOk {}));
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
            Err(fault(Refusal::new(Refusal::COMMAND_INVALID, "connection is already open")).into())
        }
    }
}

async fn farewell(end: End, input: &mut Input, writer: &mut Writer) -> std::io::Result<()> {
    let close_ok = method!(Connection, connection::CloseOk {});
    match end {
        End::Closed => {
            handshake::send(writer, &close_ok).await?;
            // Wait for the client to disconnect: some clients still write frames that their
            // channels had buffered.
            while input.fill().await.is_ok() {
                input.discard();
            }
        }
        End::Refused(Fault { refusal, method: (class_id, method_id) }) => {
            let (reply_code, reply_text) = (refusal.code, short(&refusal.text));
            let close = method!(
                Connection,
                connection::Close { reply_code, reply_text, class_id, method_id }
            );
            handshake::send(writer, &close).await?;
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
        End::Lost(_) => {}
    }
    writer.shutdown().await
}
