//! Requests to the routes of a listener, on a node.

use kontiki_broker::events::request::Read;
use kontiki_broker::testing::{self, Disk, TestNode};
use kontiki_broker::{BrokerConfig, access};

use super::*;
use crate::{Options, routes};

const JSON: (&str, &str) = ("Content-Type", "application/json; charset=utf-8");
const PAID: (&str, &str) = ("ES-EventType", "Paid");

async fn start(enabled: bool) -> TestNode {
    let access = access::Options { enabled, ..access::Options::default() };
    let config = BrokerConfig { access, ..testing::start(&Disk::new(), 1_700_000_000_000) };
    Box::pin(TestNode::start(config)).await
}

async fn send(
    node: &TestNode,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
) -> Response<Body> {
    let limits = kontiki_grpc::Options::default();
    let mut routes = routes(node.broker.clone(), &Options::default(), &limits, None);
    let mut request = Request::builder().method(method).uri(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    routes.call(request.body("1.10".to_owned()).unwrap()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_post_appends_its_body_once_and_only_at_the_expected_revision() {
    let node = start(false).await;
    let id = ("Kurrent-EventId", "7c314750-05e1-439f-b2eb-f5b0e019be72");
    let first = [JSON, PAID, id, ("ES-ExpectedVersion", "-1")];
    for _ in 0..2 {
        let created = send(&node, "POST", "/streams/a%20b", &first).await;
        assert_eq!(created.status(), StatusCode::CREATED);
        assert_eq!(created.headers()[LOCATION], "/streams/a%20b/0");
    }
    let stale = [JSON, PAID, ("Kurrent-ExpectedVersion", "3")];
    let refused = send(&node, "POST", "/streams/a%20b", &stale).await;
    assert_eq!(refused.status(), StatusCode::BAD_REQUEST);
    assert_eq!(refused.headers()["es-currentversion"], "0");

    let session = node.session();
    let events = session.read_events("", Read::default()).await.unwrap().events;
    let [stored] = &events[..] else { panic!("{events:?}") };
    let NewEvent { stream, event_type, data, .. } = &stored.content;
    assert_eq!((&**stream, &**event_type, &data[..]), ("a b", "Paid", &b"1.10"[..]));
    session.delete_stream("", "a b", Expected::Any, true).await.unwrap();
    let deleted = send(&node, "POST", "/streams/a%20b", &[JSON, PAID]).await;
    assert_eq!(deleted.status(), StatusCode::GONE);
}

#[tokio::test(start_paused = true)]
async fn other_requests_are_refused() {
    let node = start(false).await;
    let (form, grpc) = (("Content-Type", "text/plain"), ("Content-Type", "application/grpc"));
    for (method, path, headers, expected) in [
        ("POST", "/streams/a", vec![JSON], 400_u16),
        ("POST", "/streams/a", vec![JSON, PAID, ("ES-EventId", "1")], 400),
        ("POST", "/streams/a", vec![JSON, PAID, ("ES-ExpectedVersion", "-3")], 400),
        ("POST", "/streams/$all", vec![JSON, PAID], 400),
        ("POST", "/streams/a", vec![form, PAID], 415),
        ("POST", "/streams/a", vec![JSON, PAID, ("Origin", "http://rebound.example")], 403),
        ("POST", "/streams/a/metadata", vec![JSON, PAID], 501),
        ("GET", "/streams/a", vec![], 501),
        ("POST", "/event_store.client.streams.Streams/Tombstone", vec![grpc], 501),
    ] {
        let code = send(&node, method, path, &headers).await.status();
        assert_eq!(code.as_u16(), expected, "{method} {path} {headers:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_probe_needs_no_credentials() {
    let node = start(true).await;
    assert_eq!(send(&node, "GET", "/health/live", &[]).await.status(), StatusCode::NO_CONTENT);
    let refused = send(&node, "POST", "/streams/a", &[JSON, PAID]).await;
    assert_eq!(refused.status(), StatusCode::UNAUTHORIZED);
}
