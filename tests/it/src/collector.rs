//! A mock OpenTelemetry collector on loopback, which accepts traces over HTTP with Protobuf. The
//! messages declare only the fields that tests read.

use std::net::SocketAddrV4;
use std::sync::{Arc, Mutex};

use prost::Message;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};

use crate::ports;
use crate::s3::next_request;

/// The `authorization` header that the collector requires. Tests check that it is never logged.
pub const AUTHORIZATION: &str = "token-of-a-test-51c0de";

/// A mock collector. It runs until the tokio runtime shuts down.
#[derive(Debug, Clone)]
pub struct MockCollector {
    /// The address on which it listens.
    pub address: SocketAddrV4,
    spans: Arc<Mutex<Vec<Span>>>,
}

/// An exported span.
#[derive(Clone, PartialEq, Message)]
pub struct Span {
    /// The span's name.
    #[prost(string, tag = "5")]
    pub name: String,
    #[prost(message, repeated, tag = "9")]
    attributes: Vec<Attribute>,
    /// The span's links.
    #[prost(message, repeated, tag = "13")]
    pub links: Vec<Link>,
}

/// A link to another span.
#[derive(Clone, PartialEq, Message)]
pub struct Link {
    /// The other span's trace.
    #[prost(bytes = "vec", tag = "1")]
    pub trace_id: Vec<u8>,
    /// The other span.
    #[prost(bytes = "vec", tag = "2")]
    pub span_id: Vec<u8>,
    /// The other span's `tracestate`.
    #[prost(string, tag = "3")]
    pub trace_state: String,
}

#[derive(Clone, PartialEq, Message)]
struct Attribute {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<AttributeValue>,
}

#[derive(Clone, PartialEq, Message)]
struct AttributeValue {
    #[prost(string, tag = "1")]
    text: String,
}

#[derive(Clone, PartialEq, Message)]
struct ExportRequest {
    #[prost(message, repeated, tag = "1")]
    resources: Vec<ResourceSpans>,
}

#[derive(Clone, PartialEq, Message)]
struct ResourceSpans {
    #[prost(message, repeated, tag = "2")]
    scopes: Vec<ScopeSpans>,
}

#[derive(Clone, PartialEq, Message)]
struct ScopeSpans {
    #[prost(message, repeated, tag = "2")]
    spans: Vec<Span>,
}

impl Span {
    /// Returns the value of a string attribute.
    pub fn attribute(&self, key: &str) -> Option<&str> {
        Some(&self.attributes.iter().find(|it| it.key == key)?.value.as_ref()?.text)
    }
}

impl MockCollector {
    /// Starts a collector.
    ///
    /// # Panics
    /// Panics if no port is free.
    pub async fn start() -> Self {
        let address = ports::free().expect("free ports");
        let listener = TcpListener::bind(address).await.expect("the port is reserved");
        let collector = Self { address, spans: Arc::default() };
        let serving = collector.clone();
        tokio::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                tokio::spawn(serving.clone().serve(connection));
            }
        });
        collector
    }

    /// Returns all spans so far.
    ///
    /// # Panics
    /// Panics if the collector has panicked.
    pub fn spans(&self) -> Vec<Span> {
        self.spans.lock().expect("the mutex is not poisoned").clone()
    }

    async fn serve(self, mut connection: TcpStream) {
        let mut read = Vec::new();
        while let Some(request) = next_request(&mut connection, &mut read).await {
            assert_eq!(request.path, "/v1/traces");
            assert_eq!(request.headers["authorization"], AUTHORIZATION);
            self.store(&request.body);
            let response = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
            if connection.write_all(response).await.is_err() {
                return;
            }
        }
    }

    fn store(&self, body: &[u8]) {
        let export = ExportRequest::decode(body).expect("the body is an export request");
        let scopes = export.resources.into_iter().flat_map(|it| it.scopes);
        let mut spans = self.spans.lock().expect("the mutex is not poisoned");
        spans.extend(scopes.flat_map(|it| it.spans));
    }
}
