//! A frame-level test client. It uses the library's codec, not the gateway's.

use std::time::Duration;

use amq_protocol::frame::{AMQPContentHeader, AMQPFrame, gen_frame, parse_frame};
use amq_protocol::protocol::{AMQPClass, BasicProperties, basic};
use amq_protocol::types::{AMQPValue, FieldTable};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::timeout;

/// Sends a method. Omitted fields have their default values.
macro_rules! send {
    ($client:expr, $class:ident, $module:ident :: $name:ident $(, $field:ident = $with:expr)*) => {{
        #[allow(clippy::needless_update, reason = "some calls name every field")]
        let method = $crate::wire::encode::method!(
            $class, $module::$name { $($field: $with,)* ..Default::default() }
        );
        $client.send(method).await
    }};
}

/// Reads the next method, and panics unless it has the given type.
macro_rules! recv {
    ($client:expr, $class:ident, $module:ident :: $name:ident) => {{
        use amq_protocol::protocol::{AMQPClass, $module::AMQPMethod};
        let next = $client.next().await;
        let AMQPClass::$class(AMQPMethod::$name(method)) = next else { panic!("got {next:?}") };
        method
    }};
}
pub(super) use {recv, send};

pub(super) type Entries<'a> = &'a [(&'a str, AMQPValue)];

pub(super) fn table(entries: Entries<'_>) -> FieldTable {
    let entries = entries.iter().map(|(name, value)| ((*name).into(), value.clone()));
    entries.collect::<std::collections::BTreeMap<_, _>>().into()
}

pub(super) fn text(text: &str) -> AMQPValue {
    AMQPValue::LongString(text.into())
}

pub(super) struct Client {
    pub(super) stream: DuplexStream,
    /// The channel on which methods are sent.
    pub(super) channel: u16,
    buffer: Vec<u8>,
}

impl Client {
    pub(super) fn new(stream: DuplexStream) -> Self {
        Self { stream, channel: 0, buffer: Vec::new() }
    }

    pub(super) async fn write(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.unwrap();
    }

    pub(super) async fn send_frame(&mut self, frame: AMQPFrame) {
        let bytes: Vec<u8> = gen_frame(&frame)(Vec::new().into()).unwrap().write;
        self.write(&bytes).await;
    }

    pub(super) async fn send(&mut self, method: AMQPClass) {
        let channel = if matches!(method, AMQPClass::Connection(_)) { 0 } else { self.channel };
        self.send_frame(AMQPFrame::Method(channel, method)).await;
    }

    /// Reads the next frame; `None` if the node has closed the connection.
    pub(super) async fn frame(&mut self) -> Option<AMQPFrame> {
        loop {
            if let Ok((rest, frame)) = parse_frame(&self.buffer[..]) {
                self.buffer = rest.to_vec();
                return Some(frame);
            }
            self.buffer.reserve(4_096);
            let read = timeout(Duration::from_secs(20), self.stream.read_buf(&mut self.buffer));
            read.await
                .expect("a frame arrives before the timeout")
                .ok()
                .filter(|read| *read > 0)?;
        }
    }

    pub(super) async fn next(&mut self) -> AMQPClass {
        let frame = self.frame().await;
        let Some(AMQPFrame::Method(_, method)) = frame else { panic!("got {frame:?}") };
        method
    }

    /// Asserts that no frame arrives for three seconds of paused time.
    pub(super) async fn expect_no_frame(&mut self) {
        assert_eq!(timeout(Duration::from_secs(3), self.frame()).await.ok(), None);
    }

    pub(super) async fn log_in(&mut self, mechanism: &str, response: &[u8]) {
        self.write(b"AMQP\0\0\x09\x01").await;
        let client_properties = recv!(self, Connection, connection::Start).server_properties;
        let (mechanism, response, locale) = (mechanism.into(), response.into(), "en_US".into());
        let start_ok = crate::wire::encode::method!(
            Connection,
            connection::StartOk { client_properties, mechanism, response, locale }
        );
        self.send(start_ok).await;
    }

    pub(super) async fn tune(&mut self, vhost: &str, heartbeat: u16) {
        recv!(self, Connection, connection::Tune);
        send!(self, Connection, connection::TuneOk, frame_max = 4_096, heartbeat = heartbeat);
        send!(self, Connection, connection::Open, virtual_host = vhost.into());
    }

    pub(super) async fn open(&mut self, channel: u16) {
        self.channel = channel;
        send!(self, Channel, channel::Open);
        recv!(self, Channel, channel::OpenOk);
    }

    /// Declares a durable queue and returns its number of ready messages.
    pub(super) async fn declare(&mut self, queue: &str, arguments: Entries<'_>) -> u32 {
        let (queue, arguments) = (queue.into(), table(arguments));
        send!(self, Queue, queue::Declare, queue = queue, durable = true, arguments = arguments);
        recv!(self, Queue, queue::DeclareOk).message_count
    }

    pub(super) async fn publish(&mut self, key: &str, bodies: &[&str]) {
        for body in bodies {
            self.publish_with(key, BasicProperties::default(), body).await;
        }
    }

    pub(super) async fn publish_with(&mut self, key: &str, with: BasicProperties, body: &str) {
        send!(self, Basic, basic::Publish, routing_key = key.into(), mandatory = true);
        let header =
            AMQPContentHeader { class_id: 60, body_size: body.len() as u64, properties: with };
        self.send_frame(AMQPFrame::Header(self.channel, header)).await;
        for part in body.as_bytes().chunks(4_088) {
            self.send_frame(AMQPFrame::Body(self.channel, part.to_vec())).await;
        }
    }

    pub(super) async fn qos(&mut self, count: u16, global: bool) {
        send!(self, Basic, basic::Qos, prefetch_count = count, global = global);
        recv!(self, Basic, basic::QosOk);
    }

    /// Starts a consumer whose tag is the queue name.
    pub(super) async fn consume(&mut self, queue: &str, arguments: Entries<'_>) {
        let (queue, tag, arguments) = (queue.into(), queue.into(), table(arguments));
        send!(
            self,
            Basic,
            basic::Consume,
            queue = queue,
            consumer_tag = tag,
            arguments = arguments
        );
        recv!(self, Basic, basic::ConsumeOk);
    }

    pub(super) async fn content(&mut self) -> (BasicProperties, String) {
        let Some(AMQPFrame::Header(_, header)) = self.frame().await else { panic!("no header") };
        let mut body = Vec::new();
        while (body.len() as u64) < header.body_size {
            let Some(AMQPFrame::Body(_, part)) = self.frame().await else { panic!("no body") };
            assert!(part.len() <= 4_088, "frame exceeds the negotiated frame_max");
            body.extend(part);
        }
        (header.properties, String::from_utf8(body).unwrap())
    }

    pub(super) async fn delivery(&mut self) -> (basic::Deliver, BasicProperties, String) {
        let deliver = recv!(self, Basic, basic::Deliver);
        let (properties, body) = self.content().await;
        (deliver, properties, body)
    }

    /// Asserts that exactly these bodies are delivered. A trailing `*` marks a redelivery.
    pub(super) async fn expect(&mut self, bodies: &[&str]) {
        for expected in bodies {
            let (deliver, _, body) = self.delivery().await;
            assert_eq!(body + if deliver.redelivered { "*" } else { "" }, *expected);
        }
        self.expect_no_frame().await;
    }

    /// Asserts that the node closes the channel with this code and text, then reopens it.
    pub(super) async fn expect_channel_close(&mut self, code: u16, part: &str) {
        let close = recv!(self, Channel, channel::Close);
        assert!(close.reply_code == code && close.reply_text.as_str().contains(part), "{close:?}");
        send!(self, Channel, channel::CloseOk);
        self.open(self.channel).await;
    }

    /// Asserts that the node closes the connection with this code and text.
    pub(super) async fn expect_connection_close(&mut self, code: u16, part: &str) {
        let close = recv!(self, Connection, connection::Close);
        assert!(close.reply_code == code && close.reply_text.as_str().contains(part), "{close:?}");
        send!(self, Connection, connection::CloseOk);
        assert_eq!(self.frame().await, None);
    }
}
