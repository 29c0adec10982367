//! Tests of the metrics and probe endpoints, on a node whose broker has not started.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::*;

/// The warning that the test node reports even though it is ready.
const DISK_WARNING: &str = "low disk space";

struct Node {
    address: SocketAddr,
    is_ready: Arc<AtomicBool>,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

async fn node(limits: Limits) -> Node {
    node_with(limits, false).await
}

async fn node_with(limits: Limits, has_logins: bool) -> Node {
    let is_ready = Arc::new(AtomicBool::new(true));
    let ready_flag = Arc::clone(&is_ready);
    let endpoint = HttpEndpoint {
        node: 3,
        metrics: Arc::new(|| "# TYPE kontiki_build info\n".to_owned()),
        has_logins,
        ready: Arc::new(move || match ready_flag.load(Ordering::Relaxed) {
            true => Ok(Some(DISK_WARNING.to_owned())),
            false => Err("the catalog has no leader".to_owned()),
        }),
        broker: Arc::new(|| None),
        options: Arc::default(),
        login: None,
    };
    let (address, stop, task) = listen(endpoint, limits).await;
    Node { address, is_ready, stop, task }
}

#[tokio::test]
async fn probe_and_metrics_endpoints_respond() {
    let node = node(LIMITS).await;
    let (head, body) = get(node.address, "/livez", "").await;
    assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
    assert_eq!(body, "{\"node\":3,\"status\":\"live\"}\n");

    let (head, body) = get(node.address, "/metrics", "").await;
    assert!(head.contains("content-type: text/plain; version=0.0.4"), "{head}");
    assert!(body.contains("# TYPE kontiki_"), "{body}");

    let response = send(node.address, "POST / HTTP/1.1\r\nConnection: close\r\n\r\n").await;
    assert!(response.starts_with("HTTP/1.1 405 ") && response.contains("allow: GET"), "{response}");
}

#[tokio::test]
async fn a_starting_node_with_logins_shows_no_metrics() {
    let node = node_with(LIMITS, true).await;
    let (head, body) = get(node.address, "/metrics", "").await;
    assert!(head.starts_with("HTTP/1.1 503 ") && !body.contains("kontiki_"), "{head} {body}");
}

#[tokio::test]
async fn console_returns_503_while_the_node_starts() {
    let node = node(LIMITS).await;
    node.is_ready.store(false, Ordering::Relaxed);
    for path in ["/", "/api/queues", "/console.js"] {
        let (head, body) = get(node.address, path, "").await;
        assert!(head.starts_with("HTTP/1.1 503 ") && head.contains("refresh: 2"), "{head}");
        assert_eq!(body, "Node 3 is starting: the catalog has no leader\n");
    }
}

#[tokio::test]
async fn readyz_reports_warning_or_reason() {
    let node = node(LIMITS).await;
    let (head, body) = get(node.address, "/readyz", "").await;
    assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
    let body: serde_json::Value = serde_json::from_str(&body).expect("JSON");
    assert_eq!((&body["status"], &body["warning"]), (&"ready".into(), &DISK_WARNING.into()));
    node.is_ready.store(false, Ordering::Relaxed);
    let (head, body) = get(node.address, "/readyz", "").await;
    assert!(head.starts_with("HTTP/1.1 503 "), "{head}");
    let body: serde_json::Value = serde_json::from_str(&body).expect("JSON");
    assert_eq!(body["why"], "the catalog has no leader");
    assert_eq!(body["status"], "not ready");
}

#[tokio::test]
async fn slow_and_oversized_headers_are_rejected() {
    // The timeout must be long enough for the valid request at the end of this test.
    let limits = Limits { header_timeout: Duration::from_secs(5), ..LIMITS };
    let node = node(limits).await;
    // The server closes the connection, which ends the read.
    let response = send(node.address, "GET / HTTP/1.1\r\nHost: k\r\n").await;
    assert!(!response.starts_with("HTTP/1.1 200"), "{response}");
    let endless = format!("GET / HTTP/1.1\r\nX: {}\r\n\r\n", "x".repeat(64 << 10));
    let mut stream = TcpStream::connect(node.address).await.expect("the server is listening");
    // The server may close the connection before the write completes.
    let _ = stream.write_all(endless.as_bytes()).await;
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response).await;
    assert!(!response.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&response));
    assert!(get(node.address, "/livez", "").await.0.starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn persistent_connections_leave_room_for_probes() {
    let node = node(Limits { header_timeout: Duration::from_secs(3_600), ..LIMITS }).await;
    let mut browsers = Vec::new();
    for _ in 0..CONNECTIONS_MAX {
        let mut stream = TcpStream::connect(node.address).await.expect("the server is listening");
        stream
            .write_all(b"GET / HTTP/1.1\r\nHost: k\r\n\r\n")
            .await
            .expect("the request is written");
        stream.read_u8().await.expect("the request is answered");
        browsers.push(stream);
    }
    assert!(get(node.address, "/livez", "").await.0.starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn server_stops_on_signal() {
    let node = node(LIMITS).await;
    node.stop.send(true).expect("the server is running");
    node.task.await.expect("the server stops cleanly");
    assert!(TcpStream::connect(node.address).await.is_err(), "the listener is closed");
}
