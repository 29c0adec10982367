//! Tests that spans are exported to a collector, join the caller's trace and link to messages.

use std::convert::Infallible;
use std::io::{Read as _, Write as _};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use bytes::Bytes;
use hyper::body::Body as _;
use kontiki_broker::trace::{MessageSpan, Operation, TraceContext};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use tokio::sync::mpsc;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic::transport::{Certificate, Identity, Server, ServerTlsConfig};
use tracing_subscriber::layer::SubscriberExt as _;

use super::*;

/// A mock OTLP collector that accepts every request and forwards its path and body to the test.
#[derive(Clone)]
struct Collector(mpsc::Sender<(String, Bytes)>);

impl NamedService for Collector {
    const NAME: &'static str = "opentelemetry.proto.collector.trace.v1.TraceService";
}

type CollectorResult = Result<http::Response<Body>, Infallible>;

impl Service<http::Request<Body>> for Collector {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = CollectorResult> + Send>>;

    fn poll_ready(&mut self, _: &mut TaskContext<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let calls = self.0.clone();
        Box::pin(async move {
            let path = request.uri().path().to_owned();
            let mut body = request.into_body();
            let mut bytes = Vec::new();
            while let Some(frame) =
                std::future::poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await
            {
                bytes.extend_from_slice(
                    &frame.expect("the body is readable").into_data().unwrap_or_default(),
                );
            }
            calls.send((path, bytes.into())).await.expect("the test holds the receiver");
            Ok(tonic::Status::ok("").into_http())
        })
    }
}

fn contains_bytes(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

/// Starts a gRPC collector. Returns its address and its requests.
async fn collector(mut server: Server) -> (std::net::SocketAddr, mpsc::Receiver<(String, Bytes)>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().unwrap();
    let (calls, called) = mpsc::channel(4);
    let server =
        server.add_service(Collector(calls)).serve_with_incoming(TcpListenerStream::new(listener));
    tokio::spawn(server);
    (address, called)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_is_part_of_its_callers_trace() {
    let (address, mut called) = collector(Server::builder()).await;
    let options = TelemetryOptions {
        otlp_endpoint: Some(format!("http://{address}")),
        otlp_sampling_ratio: 0.0,
        ..TelemetryOptions::default()
    };
    let traces = Traces::start(&options, 7, &|_| None).0.expect("an endpoint is set");
    let subscriber = tracing_subscriber::registry().with(traces.layer());
    tracing::subscriber::with_default(subscriber, || {
        let request = |caller: Option<&str>, path: &str| {
            let mut request = http::Request::new(());
            *request.uri_mut() = path.parse().unwrap();
            if let Some(caller) = caller {
                request.headers_mut().insert("traceparent", caller.parse().unwrap());
            }
            request
        };
        // This request is not traced: it has no `traceparent`, and the sampling ratio is 0.
        drop(request_span(&request(None, "/kontiki.v1.Log/Fetch")));
        // The caller sampled this trace.
        let caller = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01";
        drop(request_span(&request(Some(caller), "/kontiki.v1.Log/Produce")));
    });
    let flushed = tokio::task::spawn_blocking(move || traces.shutdown());
    let (path, body) = called.recv().await.expect("the spans are exported");
    flushed.await.unwrap().expect("the export succeeds");
    assert_eq!(path, "/opentelemetry.proto.collector.trace.v1.TraceService/Export");
    assert!(contains_bytes(&body, b"kontiki.v1.Log/Produce"), "{body:?}");
    assert!(!contains_bytes(&body, b"kontiki.v1.Log/Fetch"), "{body:?}");
    let trace = 0x0123_4567_89ab_cdef_0123_4567_89ab_cdef_u128.to_be_bytes();
    assert!(contains_bytes(&body, &trace), "{body:?}");
    assert!(
        contains_bytes(&body, b"service.name") && contains_bytes(&body, b"kontiki"),
        "{body:?}"
    );
}

#[test]
fn tracing_is_disabled_by_default() {
    assert!(Traces::start(&TelemetryOptions::default(), 1, &|_| None).0.is_none());
    let filter = TelemetryOptions::default().log_filter.parse::<tracing_subscriber::EnvFilter>();
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::sink);
    let log = tracing_subscriber::registry().with(lines.with_filter(filter.unwrap()));
    tracing::subscriber::with_default(log, || {
        assert!(
            request_span(&http::Request::new(())).is_disabled(),
            "logging alone does not enable the span"
        );
    });
}

/// Starts an exporter with these variables.
fn start(variables: &[(&str, &str)]) -> Traces {
    let lookup =
        |name: &str| variables.iter().find(|it| it.0 == name).map(|it| OsString::from(it.1));
    let (traces, warnings) = Traces::start(&TelemetryOptions::default(), 7, &lookup);
    assert!(warnings.is_empty(), "{warnings:?}");
    traces.expect("an endpoint is set")
}

/// Exports the spans of two messages within an unsampled request. Only the context of the message
/// to the queue `sampled` is sampled.
async fn export_messages(traces: Traces) {
    let subscriber = tracing_subscriber::registry().with(traces.layer());
    tracing::subscriber::with_default(subscriber, || {
        let _request = request_span(&http::Request::new(())).entered();
        for (queue, flags) in [("sampled", "01"), ("skipped", "00")] {
            let parent = format!("00-{}-{}-{flags}", "61".repeat(16), "62".repeat(8));
            let span = MessageSpan::start(Operation::Send, None, queue, |summary| {
                summary.add(|| TraceContext::parse(parent.as_bytes(), b"vendor=1"));
            });
            span.finish(None);
        }
    });
    tokio::task::spawn_blocking(move || traces.shutdown()).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sampled_link_overrides_only_a_parent_based_sampler() {
    for (sampler, is_exported) in [("parentbased_always_off", true), ("always_off", false)] {
        let (address, mut called) = collector(Server::builder()).await;
        let url = format!("http://{address}");
        let variables = [("OTEL_EXPORTER_OTLP_ENDPOINT", &*url), ("OTEL_TRACES_SAMPLER", sampler)];
        export_messages(start(&variables)).await;
        let body = called.try_recv().map(|(_, body)| body).unwrap_or_default();
        for part in ["send sampled", "aaaaaaaaaaaaaaaa", "bbbbbbbb", "vendor=1"] {
            assert_eq!(contains_bytes(&body, part.as_bytes()), is_exported, "{part}: {body:?}");
        }
        assert!(!contains_bytes(&body, b"skipped") && !contains_bytes(&body, b"kontiki.links"));
    }
}

/// A self-signed certificate that the collector and the exporter both present and trust.
struct Credentials {
    pair: rcgen::CertifiedKey<rcgen::KeyPair>,
    directory: tempfile::TempDir,
}

impl Credentials {
    fn new() -> Self {
        let pair = rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).unwrap();
        Self { pair, directory: tempfile::tempdir().unwrap() }
    }

    fn start(&self, address: std::net::SocketAddr, protocol: &str) -> Traces {
        let write = |name: &str, pem: String| {
            let path = self.directory.path().join(name);
            std::fs::write(&path, pem).unwrap();
            path.display().to_string()
        };
        let certificate = write("certificate.pem", self.pair.cert.pem());
        let key = write("key.pem", self.pair.signing_key.serialize_pem());
        let url = format!("https://{address}");
        start(&[
            ("OTEL_EXPORTER_OTLP_ENDPOINT", url.as_str()),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", protocol),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", certificate.as_str()),
            ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", certificate.as_str()),
            ("OTEL_EXPORTER_OTLP_CLIENT_KEY", key.as_str()),
        ])
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grpc_works_with_mutual_tls() {
    let credentials = Credentials::new();
    let (pem, key) = (credentials.pair.cert.pem(), credentials.pair.signing_key.serialize_pem());
    let tls = ServerTlsConfig::new()
        .identity(Identity::from_pem(&pem, key))
        .client_ca_root(Certificate::from_pem(&pem));
    let (address, mut called) = collector(Server::builder().tls_config(tls).unwrap()).await;
    export_messages(credentials.start(address, "grpc")).await;
    assert!(contains_bytes(&called.try_recv().unwrap().1, b"send sampled"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_certificates_have_expiry_metrics_on_a_node_without_tls() {
    let (address, _called) = collector(Server::builder()).await;
    let traces = Credentials::new().start(address, "grpc");
    let (mut registry, mut page) =
        (prometheus_client::registry::Registry::default(), String::new());
    kontiki_gateway::tls::register_expiry(&mut registry, Vec::new(), &traces.certificates);
    prometheus_client::encoding::text::encode(&mut page, &registry).unwrap();
    let expires_s = rcgen::CertificateParams::default().not_after.unix_timestamp();
    for suffix in ["CERTIFICATE", "CLIENT_CERTIFICATE"] {
        let labels = format!("{{setting=\"OTEL_EXPORTER_OTLP_{suffix}\",position=\"1\",");
        let series = page.lines().find(|line| line.contains(&labels)).unwrap_or_default();
        assert!(series.ends_with(&format!(" {expires_s}")), "{page}");
    }
    tokio::task::spawn_blocking(move || traces.shutdown()).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[expect(deprecated, reason = "the test has only one crypto provider")]
async fn http_works_with_mutual_tls() {
    let credentials = Credentials::new();
    let certificate = credentials.pair.cert.der().clone();
    let key = PrivateKeyDer::Pkcs8(credentials.pair.signing_key.serialize_der().into());
    let mut roots = rustls::RootCertStore::empty();
    roots.add(certificate.clone()).unwrap();
    let config = rustls::ServerConfig::builder()
        .with_client_cert_verifier(WebPkiClientVerifier::builder(Arc::new(roots)).build().unwrap())
        .with_single_cert(vec![certificate], key)
        .unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let traces = credentials.start(listener.local_addr().unwrap(), "http/protobuf");
    let server = std::thread::spawn(move || {
        let connection = rustls::ServerConnection::new(Arc::new(config)).unwrap();
        let mut stream = rustls::StreamOwned::new(connection, listener.accept().unwrap().0);
        let (mut request, mut buffer) = (Vec::new(), [0; 4_096]);
        while !contains_bytes(&request, b"send sampled") {
            let count = stream.read(&mut buffer).unwrap();
            assert!(count > 0, "{}", String::from_utf8_lossy(&request));
            request.extend_from_slice(&buffer[..count]);
        }
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").unwrap();
        stream.flush().unwrap();
        (request, stream)
    });
    export_messages(traces).await;
    assert!(server.join().unwrap().0.starts_with(b"POST /v1/traces "));
}
