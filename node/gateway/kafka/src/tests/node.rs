//! The test node, and a minimal Kafka client.

use std::net::SocketAddr;
use std::ops::Deref;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable as _, Encodable as _, HeaderVersion, Request, StrBytes};
use kontiki_broker::testing::{self, Disk};
use kontiki_broker::{BrokerConfig, access};
use kontiki_gateway::accept::{AcceptOptions, Acceptor};
use kontiki_gateway::connections::ConnectionMetrics;
use kontiki_state::catalog::KAFKA_LISTENER;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::Options;

/// A node that serves Kafka clients.
pub(super) struct TestNode {
    base: testing::TestNode,
    pub(super) address: SocketAddr,
    pub(super) disk: Disk,
    _stop: watch::Sender<bool>,
}

pub(super) fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is after 1970");
    i64::try_from(since.as_millis()).expect("the time fits in an i64")
}

impl Deref for TestNode {
    type Target = testing::TestNode;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

impl TestNode {
    pub(super) async fn start(options: Options) -> Self {
        Self::start_with(options, access::Options::default()).await
    }

    pub(super) async fn start_with(options: Options, access: access::Options) -> Self {
        Self::start_configured(options, |config| config.access = access).await
    }

    pub(super) async fn start_configured(
        options: Options,
        configure: impl FnOnce(&mut BrokerConfig),
    ) -> Self {
        let limits = AcceptOptions::new(64, 60_000);
        let bound =
            Acceptor::bind("kafka", "127.0.0.1:0", limits, ConnectionMetrics::default()).await;
        let acceptor = bound.expect("a port is free");
        let address = acceptor.address().expect("the listener is bound");
        let disk = Disk::new();
        let mut start = testing::start(&disk, now_ms());
        configure(&mut start);
        start.spec.listeners.insert(KAFKA_LISTENER.to_owned(), address.to_string());
        start.spec.rack = Some("a".to_owned());
        let base = testing::TestNode::start(start).await;
        let (stop, stopped) = watch::channel(false);
        let serving = base.broker.clone();
        tokio::spawn(async move {
            crate::serve(serving, &options, None, acceptor, stopped).await;
        });
        Self { base, address, disk, _stop: stop }
    }

    pub(super) async fn connect(&self) -> Client {
        let stream = TcpStream::connect(self.address).await.expect("the node is listening");
        Client { stream, next_correlation_id: 0 }
    }
}

/// A Kafka client that sends arbitrary requests.
pub(super) struct Client {
    pub(super) stream: TcpStream,
    next_correlation_id: i32,
}

impl Client {
    /// Sends a request and waits for the response.
    pub(super) async fn call<R>(&mut self, version: i16, request: &R) -> R::Response
    where
        R: Request + HeaderVersion,
        R::Response: HeaderVersion,
    {
        self.send(version, request).await;
        self.receive::<R>(version).await
    }

    /// Sends a request without waiting for the response.
    pub(super) async fn send<R: Request + HeaderVersion>(&mut self, version: i16, request: &R) {
        let mut frame = BytesMut::new();
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.next_correlation_id)
            .with_client_id(Some(StrBytes::from_static_str("test")));
        self.next_correlation_id += 1;
        header.encode(&mut frame, R::header_version(version)).expect("a header");
        request.encode(&mut frame, version).expect("a request of this version");
        self.write(&frame).await;
    }

    /// Sends a size-prefixed frame.
    pub(super) async fn write(&mut self, frame: &[u8]) {
        let size = i32::try_from(frame.len()).expect("the frame is small").to_be_bytes();
        self.stream.write_all(&[&size, frame].concat()).await.expect("the write succeeds");
    }

    /// Reads the next response, which must belong to a request of type `R`.
    pub(super) async fn receive<R>(&mut self, version: i16) -> R::Response
    where
        R: Request,
        R::Response: HeaderVersion,
    {
        let mut frame = self.read().await.expect("the connection is open");
        let header_version = R::Response::header_version(version);
        ResponseHeader::decode(&mut frame, header_version).expect("a header");
        let response = R::Response::decode(&mut frame, version).expect("a valid response");
        assert!(!frame.has_remaining(), "{} trailing bytes", frame.remaining());
        response
    }

    /// Reads the next size-prefixed frame. Returns `None` if the node has closed the connection.
    pub(super) async fn read(&mut self) -> Option<Bytes> {
        let size = tokio::time::timeout(Duration::from_secs(60), self.stream.read_u32()).await;
        let size = size.expect("the node responds in time").ok()?;
        let mut frame = BytesMut::with_capacity(size as usize).limit(size as usize);
        while frame.has_remaining_mut() {
            self.stream.read_buf(&mut frame).await.ok().filter(|read| *read > 0)?;
        }
        Some(frame.into_inner().freeze())
    }
}
