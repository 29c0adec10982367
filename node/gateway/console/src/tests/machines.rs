//! Tests of the metrics and probe endpoints, on a node whose broker has not started.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::*;

/// Warning reported by a node that is ready.
const FULL: &str = "low disk space";

struct Node {
    address: SocketAddr,
    serves: Arc<AtomicBool>,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

async fn node(limits: Limits) -> Node {
    let serves = Arc::new(AtomicBool::new(true));
    let asked = Arc::clone(&serves);
    let pages = Pages {
        node: 3,
        metrics: Arc::new(|| "# TYPE kontiki_build info\n".to_owned()),
        ready: Arc::new(move || match asked.load(Ordering::Relaxed) {
            true => Ok(Some(FULL.to_owned())),
            false => Err("the catalog has no leader".to_owned()),
        }),
        broker: Arc::new(|| None),
    };
    let (address, stop, task) = listen(pages, limits).await;
    Node { address, serves, stop, task }
}

#[tokio::test]
async fn every_page_answers() {
    let node = node(LIMITS).await;
    let (head, body) = get(node.address, "/livez", "").await;
    assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
    assert_eq!(body, "{\"node\":3,\"status\":\"live\"}\n");

    let (head, body) = get(node.address, "/metrics", "").await;
    assert!(head.contains("content-type: text/plain; version=0.0.4"), "{head}");
    assert!(body.contains("# TYPE kontiki_"), "{body}");

    let answer = send(node.address, "POST / HTTP/1.1\r\nConnection: close\r\n\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 405 ") && answer.contains("allow: GET"), "{answer}");
}

#[tokio::test]
async fn the_console_of_a_node_that_starts_says_so() {
    let node = node(LIMITS).await;
    node.serves.store(false, Ordering::Relaxed);
    for path in ["/", "/api/queues", "/console.js"] {
        let (head, body) = get(node.address, path, "").await;
        assert!(head.starts_with("HTTP/1.1 503 ") && head.contains("refresh: 2"), "{head}");
        assert_eq!(body, "Node 3 is starting: the catalog has no leader\n");
    }
}

#[tokio::test]
async fn who_is_not_ready_says_why() {
    let node = node(LIMITS).await;
    let (head, body) = get(node.address, "/readyz", "").await;
    assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
    let body: serde_json::Value = serde_json::from_str(&body).expect("JSON");
    assert_eq!((&body["status"], &body["warning"]), (&"ready".into(), &FULL.into()));
    node.serves.store(false, Ordering::Relaxed);
    let (head, body) = get(node.address, "/readyz", "").await;
    assert!(head.starts_with("HTTP/1.1 503 "), "{head}");
    let body: serde_json::Value = serde_json::from_str(&body).expect("JSON");
    assert_eq!(body["why"], "the catalog has no leader");
    assert_eq!(body["status"], "not ready");
}

#[tokio::test]
async fn slow_and_endless_headers_are_cut_off() {
    // The valid request at the end is subject to the same timeout.
    let limits = Limits { header_timeout: Duration::from_secs(5), ..LIMITS };
    let node = node(limits).await;
    // The server closes the connection, which ends the read.
    let answer = send(node.address, "GET / HTTP/1.1\r\nHost: k\r\n").await;
    assert!(!answer.starts_with("HTTP/1.1 200"), "{answer}");
    let endless = format!("GET / HTTP/1.1\r\nX: {}\r\n\r\n", "x".repeat(64 << 10));
    let mut stream = TcpStream::connect(node.address).await.expect("the server is listening");
    // The server may close the connection before the write completes.
    let _ = stream.write_all(endless.as_bytes()).await;
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer).await;
    assert!(!answer.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&answer));
    assert!(get(node.address, "/livez", "").await.0.starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn it_ends_when_it_is_told_to() {
    let node = node(LIMITS).await;
    node.stop.send(true).expect("the server is running");
    node.task.await.expect("the server stops cleanly");
    assert!(TcpStream::connect(node.address).await.is_err(), "the listener is closed");
}
