//! The connection handshake: protocol header, `start`, `tune` and `open`.

use std::time::Duration;

use amq_protocol::protocol::AMQPClass;
use amq_protocol::protocol::connection::{AMQPMethod as Method, TuneOk};
use amq_protocol::types::{AMQPValue, FieldTable};
use kontiki_gateway::peer_info::PeerInfo;
use tokio::io::AsyncWriteExt as _;

use super::input::Input;
use super::{Termination, Writer, login};
use crate::catalog_retry::CatalogRetry;
use crate::context::has_capability;
use crate::registry::ConnectionInfo;
use crate::topology::{AmqpError, VirtualHost};
use crate::wire::encode::{Frames, method};
use crate::wire::frame::{FrameKind, PROTOCOL_HEADER};
use crate::wire::method::{self as methods, Fault, MethodId};
use crate::{Gateway, Options};

/// Minimum `frame_max` allowed by the specification.
const FRAME_BYTES_MIN: u32 = 4_096;
/// Time limit for each step of the client. The node's own delays do not count, so that an
/// overloaded node disconnects no one.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
const OPEN: MethodId = (10, 40);

const CAPABILITIES: [&str; 9] = [
    "publisher_confirms",
    "exchange_exchange_bindings",
    "basic.nack",
    "consumer_cancel_notify",
    "connection.blocked",
    "consumer_priorities",
    "authentication_failure_close",
    "per_consumer_qos",
    "direct_reply_to",
];

/// Result of a successful handshake. `connection.open-ok` is not sent yet.
pub(super) struct HandshakeResult {
    pub(super) host: VirtualHost,
    pub(super) info: ConnectionInfo,
    /// Expiry of the credentials, in seconds since the Unix epoch.
    pub(super) expires_at_s: Option<u64>,
}

pub(super) async fn run(
    gateway: &Gateway,
    peer: &PeerInfo,
    input: &mut Input,
    writer: &mut Writer,
) -> Result<HandshakeResult, Termination> {
    let Gateway { broker, options, listener, registry, .. } = gateway;
    check_header(input, writer).await?;
    let offered = login::mechanisms(options, peer);
    send(writer, &start(options, &offered)).await?;
    let Method::StartOk(start) = read_method(input).await? else {
        return Err(expected("start-ok"));
    };
    peer.set_client_name(|| client_name(&start.client_properties));
    let authenticator = broker.authenticator().with_protocol(listener.protocol.name());
    let login = tokio::select! {
        biased;
        login = login::authenticate(&authenticator, peer, &offered, &start) => login,
        // Do not hash the password of a client that has given up.
        Err(error) = input.fill() => return Err(error.into()),
    };
    let (identity, user) = match login {
        Ok(authenticated) => authenticated,
        Err(rejection)
            if has_capability(&start.client_properties, "authentication_failure_close") =>
        {
            return Err(rejection.into());
        }
        Err(rejection) => return Err(Termination::Lost(rejection.text)),
    };
    let (channel_max, frame_max) = (options.channels_max, options.frame_bytes_max);
    let heartbeat = u16::try_from(options.heartbeat_ms.div_ceil(1_000)).unwrap_or(u16::MAX);
    let tune = method!(Connection, connection::Tune { channel_max, frame_max, heartbeat });
    send(writer, &tune).await?;
    let Method::TuneOk(tuned) = read_method(input).await? else { return Err(expected("tune-ok")) };
    let TuneOk { channel_max, frame_max, heartbeat } = negotiate(options, &tuned)?;
    input.frame_max = frame_max as usize;
    let Method::Open(open) = read_method(input).await? else { return Err(expected("open")) };
    let counted = peer.charge_to(&identity.client);
    counted.map_err(|error| AmqpError::new(AmqpError::NOT_ALLOWED, error.detail))?;
    let session = broker.session(listener.clone(), identity.client);
    let session = session.with_address(peer.remote_address());
    let from = peer.remote_address().map_or_else(|| session.consumer_id(), |from| from.to_string());
    let at = listener.name.as_deref().unwrap_or("amqp");
    let info = ConnectionInfo {
        name: format!("{from} -> node-{}:{at}", session.node().0),
        from: peer.remote_address(),
        to: peer.local_address(),
        is_encrypted: peer.is_encrypted(),
        user,
        mechanism: start.mechanism.into(),
        vhost: open.virtual_host.into(),
        connected_ms: session.wall_ms(),
        heartbeat_s: heartbeat,
        frame_max,
        channel_max,
        client_properties: start.client_properties,
        ..ConnectionInfo::default()
    };
    let mut retry = CatalogRetry::default();
    let host = loop {
        match registry.hosts.connect(broker, session.clone(), &info.vhost) {
            Ok(host) => break host,
            Err(error) => retry.wait(&session, error).await.map_err(Fault::of(OPEN))?,
        }
    };
    Ok(HandshakeResult { host, info, expires_at_s: identity.expires_s })
}

/// Reads the protocol header. A client of another protocol is told which one is supported.
async fn check_header(input: &mut Input, writer: &mut Writer) -> Result<(), Termination> {
    if client_step(input.protocol_header()).await?? == *PROTOCOL_HEADER {
        return Ok(());
    }
    writer.write_all(PROTOCOL_HEADER).await?;
    Err(Termination::Lost("unsupported protocol header, expected AMQP 0-9-1".to_owned()))
}

/// Returns the connection's name, or else that of the client library.
fn client_name(properties: &FieldTable) -> Option<&[u8]> {
    ["connection_name", "product"].into_iter().find_map(|name| {
        let AMQPValue::LongString(text) = properties.inner().get(name)? else { return None };
        Some(text.as_bytes())
    })
}

fn start(options: &Options, mechanisms: &[&str]) -> AMQPClass {
    const VERSION: &str = env!("CARGO_PKG_VERSION");
    let (mut server_properties, mut capabilities) = (FieldTable::default(), FieldTable::default());
    for name in CAPABILITIES {
        capabilities.insert(name.into(), true.into());
    }
    server_properties.insert("capabilities".into(), capabilities.into());
    let (product, version) =
        if options.announce_rabbitmq { ("RabbitMQ", "4.1.0") } else { ("Kontiki", VERSION) };
    for (name, text) in [
        ("product", product),
        ("version", version),
        ("platform", &format!("Kontiki {VERSION}")),
        ("cluster_name", "kontiki"),
        ("information", "Kontiki's gateway for AMQP 0-9-1"),
    ] {
        server_properties.insert(name.into(), AMQPValue::LongString(text.into()));
    }
    let (mechanisms, locales) = (mechanisms.join(" ").into(), "en_US".into());
    method!(
        Connection,
        connection::Start {
            version_major: 0,
            version_minor: 9,
            server_properties,
            mechanisms,
            locales
        }
    )
}

/// Negotiates the lower of both sides' limits (0 means unlimited). The client chooses the
/// heartbeat.
fn negotiate(options: &Options, client: &TuneOk) -> Result<TuneOk, AmqpError> {
    fn lower<T: Ord + Default>(server_limit: T, client_limit: T) -> T {
        if client_limit == T::default() { server_limit } else { server_limit.min(client_limit) }
    }
    let frame_max = lower(options.frame_bytes_max, client.frame_max);
    if frame_max < FRAME_BYTES_MIN {
        let text = format!(
            "negotiated frame_max = {frame_max} is lower than the minimum allowed value \
             ({FRAME_BYTES_MIN})"
        );
        return Err(AmqpError::new(AmqpError::NOT_ALLOWED, text));
    }
    let channel_max = lower(options.channels_max, client.channel_max);
    Ok(TuneOk { channel_max, frame_max, heartbeat: client.heartbeat })
}

pub(super) async fn send(writer: &mut Writer, method: &AMQPClass) -> std::io::Result<()> {
    let mut frames = Frames::new(0);
    frames.method(method);
    writer.write_all(&frames.bytes).await?;
    writer.flush().await
}

async fn client_step<T>(step: impl Future<Output = T>) -> Result<T, Termination> {
    let done = tokio::time::timeout(STEP_TIMEOUT, step).await;
    done.map_err(|_| Termination::Lost("handshake timed out".to_owned()))
}

async fn read_method(input: &mut Input) -> Result<Method, Termination> {
    client_step(next_method(input)).await?
}

async fn next_method(input: &mut Input) -> Result<Method, Termination> {
    loop {
        let Some(frame) = input.frame()? else {
            input.fill().await?;
            continue;
        };
        if frame.kind == FrameKind::Heartbeat {
            continue;
        }
        if (frame.kind, frame.channel) == (FrameKind::Method, 0)
            && let AMQPClass::Connection(method) = methods::decode(frame.payload)?
        {
            return if matches!(method, Method::Close(_)) {
                Err(Termination::ClientClose)
            } else {
                Ok(method)
            };
        }
        return Err(
            Fault::new(AmqpError::UNEXPECTED_FRAME, "unexpected frame during handshake").into()
        );
    }
}

fn expected(method: &str) -> Termination {
    Fault::new(AmqpError::COMMAND_INVALID, format_args!("expected 'connection.{method}'")).into()
}
