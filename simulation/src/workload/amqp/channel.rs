//! An AMQP connection with one channel. Client libraries use their own sockets and threads, so only
//! their frame codec is used here.

use std::io;
use std::time::Duration;

use amq_protocol::frame::{AMQPContentHeader, AMQPFrame, ProtocolVersion, gen_frame, parse_frame};
use amq_protocol::protocol::{AMQPClass, basic, channel, connection, queue};
use amq_protocol::types::{AMQPValue, FieldTable};
use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::cluster::{AMQP_PORT, TracedStream};
use crate::workload::direct::REQUEST_TIMEOUT;
use crate::workload::{AMQP_SILENCE_MS, Context};

/// The queue's name, which is also its binding key.
pub const QUEUE: &str = "over amqp";
/// A queue without consumers that has the same binding.
pub(super) const COPIES: &str = "amqp copies";
/// The exchange that the queue is bound to.
pub(super) const EXCHANGE: &str = "amq.direct";
/// The smallest frame size that AMQP allows, so that many bodies span several frames.
const FRAME_BYTES_MAX: u32 = 4_096;
/// Size of a frame's header and end marker.
const FRAMING_BYTES: usize = 8;
const HEARTBEAT_S: u16 = (AMQP_SILENCE_MS / 2_000) as u16;

/// An open channel on its own connection. It must not be used after an error.
pub struct Channel {
    stream: TracedStream,
    input: BytesMut,
    pub(super) node: u32,
    /// The reply code with which the node closed the channel.
    pub(super) close_code: Option<u16>,
}

impl Channel {
    /// Connects to a random node and declares the queue and its binding, as applications do.
    pub(super) async fn open(context: &mut Context) -> io::Result<Self> {
        let mut this = Self::connect(context).await?;
        this.declare(QUEUE).await?;
        Ok(this)
    }

    /// Connects to a random node.
    pub(super) async fn connect(context: &mut Context) -> io::Result<Self> {
        let node = context.direct.random_node(&mut context.rng);
        Self::log_in(context.direct.stream(node, AMQP_PORT).await?, node).await
    }

    /// Opens the channel on a new connection to `node`.
    pub async fn log_in(stream: TracedStream, node: u32) -> io::Result<Self> {
        use connection::AMQPMethod::{Open, StartOk, TuneOk};
        let mut this = Self { stream, input: BytesMut::new(), node, close_code: None };
        this.write(&[AMQPFrame::ProtocolHeader(ProtocolVersion::amqp_0_9_1())]).await?;
        this.method(REQUEST_TIMEOUT).await?;
        let (mechanism, response) = ("PLAIN".into(), "\0guest\0guest".into());
        let (mut capabilities, mut client_properties) =
            (FieldTable::default(), FieldTable::default());
        capabilities.insert("consumer_cancel_notify".into(), AMQPValue::Boolean(true));
        client_properties.insert("capabilities".into(), AMQPValue::FieldTable(capabilities));
        let login =
            connection::StartOk { mechanism, response, locale: "en_US".into(), client_properties };
        this.call(AMQPClass::Connection(StartOk(login))).await?;
        let tune = connection::TuneOk {
            channel_max: 1,
            frame_max: FRAME_BYTES_MAX,
            heartbeat: HEARTBEAT_S,
        };
        this.send(AMQPClass::Connection(TuneOk(tune))).await?;
        this.call(AMQPClass::Connection(Open(connection::Open { virtual_host: "/".into() })))
            .await?;
        this.call(AMQPClass::Channel(channel::AMQPMethod::Open(channel::Open {}))).await?;
        Ok(this)
    }

    /// Declares a queue and binds it to `amq.direct`.
    pub async fn declare(&mut self, name: &str) -> io::Result<()> {
        let declare = queue::Declare { queue: name.into(), durable: true, ..Default::default() };
        self.call(AMQPClass::Queue(queue::AMQPMethod::Declare(declare))).await?;
        let (queue, exchange, routing_key) = (name.into(), EXCHANGE.into(), QUEUE.into());
        let bind = queue::Bind { queue, exchange, routing_key, ..Default::default() };
        self.call(AMQPClass::Queue(queue::AMQPMethod::Bind(bind))).await.map(drop)
    }

    async fn write(&mut self, frames: &[AMQPFrame]) -> io::Result<()> {
        let mut bytes = Vec::new();
        for frame in frames {
            let written =
                gen_frame(frame)(Vec::new().into()).expect("writing to a vector cannot fail");
            bytes.extend::<Vec<u8>>(written.write);
        }
        timeout(REQUEST_TIMEOUT, self.stream.write_all(&bytes)).await?
    }

    /// Sends a method without waiting for a response.
    pub async fn send(&mut self, method: AMQPClass) -> io::Result<()> {
        let channel = u16::from(!matches!(method, AMQPClass::Connection(_)));
        self.write(&[AMQPFrame::Method(channel, method)]).await
    }

    /// Sends a synchronous method and waits for its response, which must be the next method
    /// received.
    pub async fn call(&mut self, method: AMQPClass) -> io::Result<AMQPClass> {
        self.send(method).await?;
        self.method(REQUEST_TIMEOUT).await
    }

    /// Publishes with the routing key [`QUEUE`], without waiting for a confirm.
    pub async fn publish(&mut self, exchange: &str, body: &[u8]) -> io::Result<()> {
        let (exchange, routing_key) = (exchange.into(), QUEUE.into());
        let publish = basic::Publish { exchange, routing_key, ..Default::default() };
        self.publish_with(publish, body).await
    }

    /// Like [`Self::publish`], with any routing key and flags.
    pub async fn publish_with(&mut self, publish: basic::Publish, body: &[u8]) -> io::Result<()> {
        let header = AMQPContentHeader {
            class_id: publish.get_amqp_class_id(),
            body_size: body.len() as u64,
            properties: basic::AMQPProperties::default(),
        };
        let method = AMQPClass::Basic(basic::AMQPMethod::Publish(publish));
        let mut frames = vec![AMQPFrame::Method(1, method), AMQPFrame::Header(1, header)];
        let parts = body.chunks(FRAME_BYTES_MAX as usize - FRAMING_BYTES);
        frames.extend(parts.map(|part| AMQPFrame::Body(1, part.to_vec())));
        self.write(&frames).await
    }

    /// Returns the next frame other than a heartbeat; heartbeats are echoed.
    async fn frame(&mut self) -> io::Result<AMQPFrame> {
        loop {
            let size = self.input.get(3..).and_then(<[u8]>::first_chunk).copied();
            let frame_bytes = size.map(|size| u32::from_be_bytes(size) as usize + FRAMING_BYTES);
            if let Some(frame_bytes) =
                frame_bytes.filter(|frame_bytes| *frame_bytes <= self.input.len())
            {
                assert!(
                    frame_bytes <= FRAME_BYTES_MAX as usize,
                    "frame of {frame_bytes} bytes exceeds the limit"
                );
                let bytes = self.input.split_to(frame_bytes);
                let (_, frame) = parse_frame(&bytes[..]).expect("the node sends valid frames");
                if frame != AMQPFrame::Heartbeat {
                    return Ok(frame);
                }
                self.write(&[frame]).await?;
            } else if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Returns the next method, or an error if it closes the channel or the connection.
    pub async fn method(&mut self, wait: Duration) -> io::Result<AMQPClass> {
        let frame = timeout(wait, self.frame()).await??;
        let AMQPFrame::Method(_, method) = frame else { panic!("expected a method, got {frame}") };
        if let AMQPClass::Channel(channel::AMQPMethod::Close(close)) = &method {
            self.close_code = Some(close.reply_code);
        }
        if let AMQPClass::Connection(connection::AMQPMethod::Close(_))
        | AMQPClass::Channel(channel::AMQPMethod::Close(_)) = method
        {
            return Err(io::Error::other(format!("{method:?}")));
        }
        Ok(method)
    }

    /// Reads the message body that follows a `basic.deliver`.
    pub async fn content(&mut self) -> io::Result<Bytes> {
        let frame = timeout(REQUEST_TIMEOUT, self.frame()).await??;
        let AMQPFrame::Header(_, header) = frame else { panic!("expected a header, got {frame}") };
        let mut body = Vec::new();
        while (body.len() as u64) < header.body_size {
            let frame = timeout(REQUEST_TIMEOUT, self.frame()).await??;
            let AMQPFrame::Body(_, part) = frame else { panic!("expected a body, got {frame}") };
            body.extend(part);
        }
        assert_eq!(body.len() as u64, header.body_size, "the body size must match its header");
        Ok(body.into())
    }
}
