//! Tests of `kontiki.v1.Events` on an in-memory node.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use kontiki_broker::access::{Credentials, UserChange};
use kontiki_broker::testing::{self, AuditFile, Disk, TestNode};
use kontiki_broker::{BrokerConfig, Code, Listener, Protocol, Session};
use kontiki_proto::details;
use prost::Message as _;
use tokio::time::{sleep, timeout};
use tonic::{Request, Response, Status};
use v1::ErrorKind;
use v1::event_selection::Source;
use v1::stream_condition::Expected;
use v1::topics_server::Topics as _;
use v1::transactions_server::Transactions as _;
use v1::unit_write_result::Result as WriteResult;

use super::*;
use crate::Options;

type Subscription = <Service as Events>::SubscribeStream;

const SMALL_RESPONSE: usize = 64 << 10;

fn config() -> BrokerConfig {
    testing::start(&Disk::new(), 1_700_000_000_000)
}

fn service(session: Session) -> Service {
    let options = Arc::new(Options { answer_bytes_max: SMALL_RESPONSE, ..Options::default() });
    Service { session, options, fetch_count: Arc::default(), definitions: None }
}

async fn start() -> Service {
    service(TestNode::start(config()).await.session())
}

fn error_of(status: Status) -> v1::Error {
    details::error(&status).expect("the status has details")
}

fn outcome<T>(result: Result<Response<T>, Status>) -> Result<T, v1::Error> {
    result.map(Response::into_inner).map_err(error_of)
}

fn event(stream: &str, id: &str) -> v1::NewEvent {
    let mut event = v1::NewEvent::default();
    (event.stream, event.id, event.r#type) = (stream.to_owned(), id.to_owned(), "T".to_owned());
    event
}

fn condition(stream: &str, expected: Option<Expected>) -> v1::StreamCondition {
    let mut condition = v1::StreamCondition::default();
    (condition.stream, condition.expected) = (stream.to_owned(), expected);
    condition
}

/// Returns an append of one event to the default store.
fn one(stream: &str, id: &str, expected: Option<Expected>) -> v1::AppendRequest {
    v1::AppendRequest {
        events: vec![event(stream, id)],
        conditions: vec![condition(stream, expected)],
        ..Default::default()
    }
}

/// Returns an append of one event to the stream `s`, after `change`.
fn changed(change: impl FnOnce(&mut v1::AppendRequest)) -> v1::AppendRequest {
    let mut request = one("s", "", None);
    change(&mut request);
    request
}

fn tagged(tag: &str) -> v1::TagQuery {
    let (mut query, mut item) = (v1::TagQuery::default(), v1::tag_query::Item::default());
    item.tags = vec![tag.to_owned()];
    query.items = vec![item];
    query
}

fn selection(stream: Option<&str>) -> v1::EventSelection {
    v1::EventSelection {
        source: stream.map(|stream| Source::Stream(stream.to_owned())),
        ..Default::default()
    }
}

async fn append(
    service: &Service,
    request: v1::AppendRequest,
) -> Result<v1::AppendResponse, v1::Error> {
    outcome(service.append(Request::new(request)).await)
}

async fn batch(
    service: &Service,
    appends: Vec<v1::AppendRequest>,
) -> Result<Vec<v1::AppendResult>, v1::Error> {
    let request = v1::AppendBatchRequest { appends };
    Ok(outcome(service.append_batch(Request::new(request)).await)?.results)
}

async fn read(
    service: &Service,
    selection: v1::EventSelection,
    start: Option<u64>,
    backward: bool,
) -> Result<v1::ReadEventsResponse, v1::Error> {
    let mut request = v1::ReadEventsRequest::default();
    (request.selection, request.start, request.backward) = (Some(selection), start, backward);
    outcome(service.read(Request::new(request)).await)
}

async fn head(service: &Service) -> u64 {
    read(service, selection(None), None, false).await.unwrap().head
}

async fn delete(
    service: &Service,
    condition: Option<v1::StreamCondition>,
    tombstone: bool,
) -> Result<u64, v1::Error> {
    let mut request = v1::DeleteStreamRequest::default();
    (request.condition, request.tombstone) = (condition, tombstone);
    Ok(outcome(service.delete_stream(Request::new(request)).await)?.position)
}

async fn subscribe(
    service: &Service,
    selection: v1::EventSelection,
    start: Option<u64>,
) -> Subscription {
    let mut request = v1::SubscribeEventsRequest::default();
    (request.selection, request.start) = (Some(selection), start);
    outcome(service.subscribe(Request::new(request)).await).unwrap()
}

/// Returns the next response, which is due within 10 seconds of the paused clock.
async fn next(subscription: &mut Subscription) -> Result<v1::SubscribeEventsResponse, v1::Error> {
    let response = timeout(Duration::from_secs(10), subscription.next()).await;
    response.expect("a heartbeat is due").expect("the stream is open").map_err(error_of)
}

/// Returns the error that ends a subscription within one second of the paused clock.
async fn end(subscription: Subscription) -> v1::Error {
    let rest = timeout(Duration::from_secs(1), subscription.collect::<Vec<_>>()).await;
    error_of(rest.expect("the stream ends").pop().expect("it has a status").unwrap_err())
}

/// Appends 10 events of 20 KiB to the stream `large`, each after an event of another stream.
async fn append_large(service: &Service) {
    for _ in 0..10 {
        let mut request = one("large", "", None);
        request.events[0].data = vec![7; 20 << 10].into();
        request.events.insert(0, event("small", ""));
        append(service, request).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_is_read_with_all_its_fields_and_its_repeat_is_a_duplicate() {
    let service = start().await;
    let mut request = one("s", "a", Some(Expected::NoStream(true)));
    let new = &mut request.events[0];
    (new.data, new.metadata, new.tags) = (vec![0xff].into(), "m".into(), vec!["t".to_owned()]);
    new.content_type = "image/png".to_owned();
    let mut first = append(&service, request.clone()).await.unwrap();
    assert_eq!((first.position, first.duplicate), (1, false));
    assert_eq!((first.streams[0].stream.as_str(), first.streams[0].revision), ("s", 0));
    append(&service, one("s", "b", Some(Expected::Revision(0)))).await.unwrap();
    first.duplicate = true;
    assert_eq!(append(&service, request).await, Ok(first));

    let mut by_tag = selection(None);
    by_tag.source = Some(Source::Tags(tagged("t")));
    let page = read(&service, by_tag, None, false).await.unwrap();
    let [it] = &page.events[..] else { panic!("{page:?}") };
    let names = [&it.stream, &it.id, &it.r#type, &it.content_type, &it.tags[0]];
    assert_eq!(names, ["s", "a", "T", "image/png", "t"]);
    assert_eq!((it.data.to_vec(), it.metadata.to_vec()), (vec![0xff], b"m".to_vec()));
    assert_eq!((it.revision, it.position, page.head, page.next), (0, 1, 2, None));
    assert!(it.time_ms >= 1_700_000_000_000);
}

#[tokio::test(start_paused = true)]
async fn bad_appends_are_refused_with_their_reason_and_store_nothing() {
    let service = start().await;
    append(&service, one("s", "a", None)).await.unwrap();
    let topic = v1::CreateTopicRequest { topic: "plain".to_owned(), ..Default::default() };
    service.create_topic(Request::new(topic)).await.unwrap();
    let (conflict, invalid) = (Code::APPEND_CONFLICT, Code::INVALID_FIELD);
    let expecting = |expected| one("s", "b", Some(expected));
    let large = changed(|it| it.events[0].data = vec![0; 2 << 20].into());
    let mut different = one("s", "a", None);
    different.events[0].data = "other".into();
    let partial = changed(|it| it.events.push(event("s", "a")));
    let no_query = changed(|it| it.tag_condition = Some(v1::TagCondition::default()));
    let cases = [
        (expecting(Expected::Revision(4)), conflict, "expected revision 4, actual revision 0"),
        (expecting(Expected::NoStream(true)), conflict, "expected no stream, actual revision 0"),
        (one("new", "", Some(Expected::Exists(true))), conflict, "actual no stream"),
        (expecting(Expected::Count(0)), conflict, "actual event count 1"),
        (expecting(Expected::NoStream(false)), invalid, "conditions[0]: no_stream is false"),
        (expecting(Expected::Exists(false)), invalid, "conditions[0]: exists is false"),
        (changed(|it| it.events.clear()), invalid, "events is empty"),
        (one("$$s", "", None), invalid, "reserved"),
        (changed(|it| it.events[0].r#type = "$metadata".to_owned()), invalid, "reserved"),
        (one("a\nb", "", None), invalid, "control characters"),
        (no_query, invalid, "tag query"),
        (different, Code::EVENT_ID_REUSED, "\"a\""),
        (partial, Code::EVENT_ID_REUSED, "\"a\""),
        (large, Code::APPEND_TOO_LARGE, "message_bytes_max"),
        (changed(|it| it.store = "plain".to_owned()), Code::NOT_AN_EVENT_STORE, "\"plain\""),
        (changed(|it| it.store = "missing".to_owned()), Code::UNKNOWN_TOPIC, "\"missing\""),
    ];
    for (request, code, text) in cases {
        let in_batch = batch(&service, vec![request.clone()]).await.unwrap().remove(0).error;
        for error in [append(&service, request).await.expect_err(text), in_batch.expect(text)] {
            assert!(error.code == code.0 && error.message.contains(text), "{text}: {error:?}");
        }
    }
    assert_eq!(head(&service).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_batch_keeps_the_order_within_each_store_and_has_a_result_for_each_append() {
    let service = start().await;
    let create = v1::CreateStoreRequest { store: "other".to_owned() };
    for _ in 0..2 {
        service.create_store(Request::new(create.clone())).await.unwrap();
    }
    let to = |store: &str, count| {
        let mut request = one("s", "", Some(Expected::Count(count)));
        (request.store, request.events[0].tags) = (store.to_owned(), vec!["t".to_owned()]);
        request
    };
    let mut stale = to("", 0);
    stale.tag_condition.insert(v1::TagCondition::default()).query = Some(tagged("t"));
    let empty = v1::AppendRequest::default();
    let appends = vec![to("", 0), to("other", 0), stale, empty, to("_events", 1), to("", 2)];
    let results = batch(&service, appends).await.unwrap();
    let position = |result: &v1::AppendResult| result.appended.as_ref().map(|it| it.position);
    let positions: Vec<_> = results.iter().map(position).collect();
    assert_eq!(positions, [Some(1), Some(1), None, None, Some(2), Some(3)]);
    assert_eq!(results[3].error.as_ref().map(v1::Error::kind), Some(ErrorKind::Invalid));
    let [stream, tags] = &results[2].conflicts[..] else { panic!("{:?}", results[2]) };
    assert_eq!(stream.expected, Some(condition("s", Some(Expected::Count(0)))));
    let actual = stream.actual.unwrap();
    assert_eq!((actual.status(), actual.count), (v1::StreamStatus::Exists, 1));
    assert_eq!((&tags.expected, tags.position), (&None, 1));
}

#[tokio::test(start_paused = true)]
async fn a_batch_and_its_response_are_bounded() {
    let service = start().await;
    let long = |number: usize| format!("{number:0500}");
    for (count, text) in [(0, "1 to 1000"), (1_001, "1 to 1000"), (200, "answer_bytes_max")] {
        let error = batch(&service, vec![one(&long(0), "", None); count]).await.expect_err(text);
        assert!(error.kind() == ErrorKind::Invalid && error.message.contains(text), "{error:?}");
    }
    assert_eq!(head(&service).await, 0);
    let missing = |number| condition(&long(number), Some(Expected::Exists(true)));
    let failing = changed(|it| it.conditions = (0..200).map(missing).collect());
    let results = batch(&service, vec![failing, one("s", "", None)]).await.unwrap();
    assert_eq!((results[0].conflicts.len(), results[1].appended.is_some()), (1, true));
}

#[tokio::test(start_paused = true)]
async fn pages_fit_into_a_response_and_omit_no_event() {
    let service = start().await;
    append_large(&service).await;
    for (stream, backward) in [(Some("large"), false), (Some("large"), true), (None, false)] {
        let (mut positions, mut start) = (Vec::new(), None);
        while positions.is_empty() || start.is_some() {
            let page = read(&service, selection(stream), start, backward).await.unwrap();
            assert!(page.encoded_len() <= SMALL_RESPONSE && !page.events.is_empty());
            positions.extend(page.events.iter().map(|event| event.position));
            start = page.next;
        }
        if backward {
            positions.reverse();
        }
        let expected: Vec<u64> = (1..=20).filter(|it| stream.is_none() || it % 2 == 0).collect();
        assert_eq!(positions, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn streams_are_limited_deleted_and_tombstoned() {
    let service = start().await;
    batch(&service, vec![one("s", "", None); 4]).await.unwrap();
    let mut alter = v1::AlterStreamRequest::default();
    (alter.stream, alter.count_max) = ("s".to_owned(), Some(3));
    (alter.age_ms_max, alter.truncate_before) = (Some(60_000), Some(2));
    service.alter_stream(Request::new(alter)).await.unwrap();
    let describe = v1::DescribeStreamRequest { stream: "s".to_owned(), ..Default::default() };
    let it =
        outcome(service.describe_stream(Request::new(describe)).await).unwrap().stream.unwrap();
    let numbers = [it.count, it.position, it.count_max, it.age_ms_max, it.truncate_before];
    assert_eq!(numbers, [4, 4, 3, 60_000, 2]);

    let of = |stream: &str, expected| Some(condition(stream, expected));
    for (condition, text) in [
        (None, "condition is absent"),
        (of("$$s", None), "reserved"),
        (of("s", Some(Expected::Exists(false))), "exists is false"),
        (of("s", Some(Expected::Revision(1))), "expected revision 1, actual revision 3"),
    ] {
        let error = delete(&service, condition, false).await.expect_err(text);
        assert!(error.message.contains(text), "{error:?}");
    }
    assert_eq!(delete(&service, of("s", Some(Expected::Revision(3))), false).await, Ok(6));
    let page = read(&service, selection(Some("s")), None, false).await.unwrap();
    assert_eq!((page.events.len(), page.stream.unwrap().status()), (0, v1::StreamStatus::Deleted));

    let subscription = subscribe(&service, selection(Some("s")), Some(0)).await;
    delete(&service, of("s", None), true).await.unwrap();
    let errors = [
        end(subscription).await,
        read(&service, selection(Some("s")), None, false).await.unwrap_err(),
        append(&service, one("s", "", None)).await.unwrap_err(),
    ];
    assert_eq!(errors.map(|error| error.code), [Code::STREAM_TOMBSTONED.0; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_resumed_subscription_gets_hidden_events_or_is_told_that_they_are_removed() {
    let service = start().await;
    let first = next(&mut subscribe(&service, selection(Some("s")), None).await).await.unwrap();
    let resume = async || {
        let request = v1::SubscribeEventsRequest {
            selection: Some(selection(Some("s"))),
            start: Some(first.next),
            live_from: first.live_from,
            ..Default::default()
        };
        let mut subscription = outcome(service.subscribe(Request::new(request)).await).unwrap();
        let response = next(&mut subscription).await.unwrap();
        assert_eq!(end(subscription).await.code, Code::STREAM_TOMBSTONED.0);
        (response.events.len(), response.missed)
    };
    for stream in ["s", "other", "s"] {
        append(&service, one(stream, "", None)).await.unwrap();
    }
    delete(&service, Some(condition("s", None)), true).await.unwrap();
    assert_eq!(resume().await, (2, false));
    sleep(Duration::from_secs(30)).await;
    assert_eq!(resume().await, (0, true));

    let mut request = v1::ReadEventsRequest::default();
    request.selection.insert(selection(None)).complete = true;
    request.limit = 2;
    let page = outcome(service.read(Request::new(request)).await).unwrap();
    let found: Vec<_> = page.events.iter().map(|it| (it.position, it.removal != 0)).collect();
    assert_eq!((found, page.next), (vec![(1, true), (2, false)], Some(3)));
}

#[tokio::test(start_paused = true)]
async fn a_slow_subscriber_gets_every_event_once_in_bounded_responses() {
    let service = start().await;
    let mut subscription = subscribe(&service, selection(Some("large")), Some(0)).await;
    append_large(&service).await;
    let mut revisions = Vec::new();
    while revisions.len() < 10 {
        sleep(Duration::from_secs(30)).await;
        assert_eq!(subscription.as_ref().len(), 1, "one response is read ahead");
        let response = next(&mut subscription).await.unwrap();
        assert!(response.encoded_len() <= SMALL_RESPONSE);
        revisions.extend(response.events.iter().map(|event| event.revision));
        assert_eq!(response.next, revisions.len() as u64);
        if revisions.len() > 1 {
            assert_eq!(response.caught_up, revisions.len() == 10);
        }
    }
    assert_eq!(revisions, (0..10).collect::<Vec<u64>>());
}

#[tokio::test(start_paused = true)]
async fn an_idle_subscription_sends_heartbeats_and_advances_past_other_events() {
    let service = start().await;
    append(&service, one("wanted", "old", None)).await.unwrap();
    let mut filtered = selection(None);
    let filter = filtered.filter.insert(v1::EventFilter::default());
    filter.stream.insert(v1::TextMatch::default()).prefixes = vec!["want".to_owned()];
    let mut subscription = subscribe(&service, filtered, None).await;
    for _ in 0..3 {
        let response = next(&mut subscription).await.unwrap();
        assert_eq!((response.events.len(), response.next, response.caught_up), (0, 2, true));
    }
    append(&service, one("other", "", None)).await.unwrap();
    let response = next(&mut subscription).await.unwrap();
    assert_eq!((response.events.len(), response.next), (0, 3));
    append(&service, one("wanted", "new", None)).await.unwrap();
    assert_eq!(next(&mut subscription).await.unwrap().events[0].id, "new");
}

#[tokio::test(start_paused = true)]
async fn a_subscription_ends_when_its_user_is_disabled_or_the_node_stops() {
    let file = AuditFile::default();
    let node = TestNode::start(BrokerConfig { access: file.options(), ..config() }).await;
    node.create_user("ann", "", &["reader"]).await;
    let login = node.broker.authenticator().authenticate(Credentials::Certificate("ann"), None);
    let ann = node.broker.session(Listener::unnamed(Protocol::Grpc), login.await.unwrap().client);
    let mut revoked = subscribe(&service(ann), selection(None), None).await;
    let mut stopped = subscribe(&service(node.session()), selection(None), None).await;
    next(&mut revoked).await.unwrap();
    next(&mut stopped).await.unwrap();

    let disable = UserChange { name: "ann".to_owned(), disabled: Some(true), ..Default::default() };
    node.session().alter_user(disable).await.unwrap();
    assert_eq!(end(revoked).await.code, Code::PERMISSIONS_CHANGED.0);
    let ended = async {
        node.broker.stopped().await;
        end(stopped).await
    };
    let (error, ()) = tokio::join!(ended, node.broker.shutdown());
    assert_eq!((error.kind(), error.code), (ErrorKind::Unavailable, Code::STOPPING.0));
}

#[tokio::test(start_paused = true)]
async fn a_unit_appends_once_and_reports_a_conflict() {
    let service = start().await;
    let commit = async |append| {
        let (mut write, mut request) = (v1::UnitWrite::default(), v1::CommitUnitRequest::default());
        write.write = Some(v1::unit_write::Write::Append(append));
        request.unit.insert(v1::Unit::default()).writes = vec![write];
        outcome(service.commit(Request::new(request)).await)
    };
    let first = one("s", "a", Some(Expected::NoStream(true)));
    let result = commit(first.clone()).await.unwrap().results.remove(0).result;
    assert!(matches!(&result, Some(WriteResult::Appended(it)) if it.position == 1), "{result:?}");
    assert_eq!(commit(first).await.unwrap().duplicate.map(|result| result.len()), Some(0));
    let stale = commit(one("s", "b", Some(Expected::NoStream(true)))).await;
    assert_eq!(stale.unwrap_err().code, Code::APPEND_CONFLICT.0);
    let empty = commit(v1::AppendRequest::default()).await.unwrap_err();
    assert!(empty.message.starts_with("writes[0]: events is empty"), "{empty:?}");
    let reserved = commit(one("$$s", "", None)).await.unwrap_err();
    assert!(reserved.message.contains("reserved"), "{reserved:?}");
    assert_eq!(head(&service).await, 1);
}
