//! Tests of converted and decoded reads.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_broker::access::{self, Credentials, ResourceNames, Rights, Rule, RuleSubject};
use kontiki_broker::schemas::formats::frame::VALUE_HEADER;
use kontiki_broker::schemas::reading::StoredValue;
use kontiki_broker::schemas::{
    Compatibility, ConfigChange, Definition, Format, Mode, Registration, SchemaKey,
};
use kontiki_broker::testing::{self, Disk, TestNode};
use kontiki_broker::{BrokerConfig, Listener, Protocol};
use kontiki_proto::conversion::ERROR_HEADER;
use kontiki_proto::v1;
use prost::Message as _;
use tokio_stream::StreamExt as _;
use tonic::{Code, Request};
use v1::events_server::Events;
use v1::queue_server::Queue;
use v1::schemas_server::Schemas;

use super::*;
use crate::Options;

const RESPONSE_BYTES: usize = 64 << 10;
const ADD_SOURCE: &str = r#"[{"op":"add","path":"/source","value":"unknown"}]"#;

async fn register(service: &Service, subject: &str, format: v1::SchemaFormat, text: &str) -> u32 {
    let mut schema = v1::Schema::default();
    (schema.format, schema.text) = (format.into(), text.to_owned());
    let mut request = v1::RegisterSchemaRequest::default();
    (request.subject, request.schema) = (subject.to_owned(), Some(schema));
    service.register_schema(Request::new(request)).await.unwrap().into_inner().version.unwrap().id
}

/// Starts a node with the queue `q` and the subject `s`. Version 2.0 has one more member than 1.0,
/// and 3.0 is so large that a response holds only two values.
async fn start() -> Service {
    start_on(&TestNode::start(testing::start(&Disk::new(), 1_700_000_000_000)).await).await
}

async fn start_on(node: &TestNode) -> Service {
    let options = Arc::new(Options { answer_bytes_max: RESPONSE_BYTES, ..Options::default() });
    let service = Service {
        session: node.session(),
        options,
        fetch_count: Arc::default(),
        definitions: None,
    };
    let queue = v1::CreateQueueRequest { queue: "q".to_owned(), ..Default::default() };
    service.create_queue(Request::new(queue)).await.unwrap();
    register(&service, "s", v1::SchemaFormat::Json, "{}").await;
    let pad = format!(r#"[{{"op":"add","path":"/pad","value":"{}"}}]"#, "x".repeat(25_000));
    for (from, to, patch) in [("1.0", "2.0", ADD_SOURCE), ("2.0", "3.0", &pad)] {
        let mut converter = v1::Converter::default();
        (converter.from_version, converter.to_version) = (from.to_owned(), to.to_owned());
        converter.patch = patch.to_owned();
        let mut request = v1::SetConverterRequest::default();
        (request.subject, request.converter) = ("s".to_owned(), Some(converter));
        service.set_converter(Request::new(request)).await.unwrap();
    }
    service
}

fn with<T>(message: T, metadata: &[(&'static str, &str)]) -> Request<T> {
    let mut request = Request::new(message);
    for (key, value) in metadata {
        request.metadata_mut().insert(*key, value.parse().unwrap());
    }
    request
}

fn to<T>(version: &str, message: T) -> Request<T> {
    with(message, &[(SUBJECT_KEY, "s"), (VERSION_KEY, version)])
}

fn message(body: impl Into<Bytes>) -> v1::OutgoingMessage {
    v1::OutgoingMessage { body: body.into(), ..Default::default() }
}

async fn send(service: &Service, messages: Vec<v1::OutgoingMessage>) {
    let request = v1::SendRequest { queue: "q".to_owned(), messages, ..Default::default() };
    service.send(Request::new(request)).await.unwrap();
}

fn peek(from: u64) -> v1::PeekRequest {
    v1::PeekRequest { queue: "q".to_owned(), from, max_messages: 10, conversion: None }
}

/// Returns each message as its body, followed by its headers.
async fn peeked(service: &Service, request: Request<v1::PeekRequest>) -> Vec<String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let show = |peeked: v1::peek_response::Peeked| {
        let message = peeked.message.unwrap();
        message.headers.iter().fold(text(&message.body), |all, header| {
            format!("{all} {}={}", header.name, text(header.value.as_deref().unwrap()))
        })
    };
    service.peek(request).await.unwrap().into_inner().messages.into_iter().map(show).collect()
}

#[tokio::test(start_paused = true)]
async fn a_reader_gets_its_version_or_the_stored_value_with_the_reason() {
    let service = start().await;
    let mut by_header = message(r#"{"n":1}"#);
    by_header.headers.push(v1::Header { name: "version".to_owned(), value: Some("1.0".into()) });
    let bodies =
        [r#"{"version":"1.0"}"#, r#"{ "version": "2.0" }"#, r#"{"version":"0.9"}"#, "text"];
    send(&service, bodies.map(message).into_iter().chain([by_header]).collect()).await;

    let converted = peeked(&service, to("2.0", peek(0))).await;
    assert_eq!(converted[0], r#"{"source":"unknown","version":"2.0"}"#);
    assert_eq!(converted[1], bodies[1]);
    let missing = format!("{} {ERROR_HEADER}=No converter found from 0.9 to 2.0", bodies[2]);
    assert!(converted[2].starts_with(&missing), "{}", converted[2]);
    assert!(converted[3].starts_with(&format!("text {ERROR_HEADER}=only JSON")), "{converted:?}");
    assert_eq!(converted[4], r#"{"n":1,"source":"unknown"} version=2.0"#);
    assert_eq!(peeked(&service, Request::new(peek(0))).await[..4], bodies);
}

#[tokio::test(start_paused = true)]
async fn registered_formats_are_decoded_and_other_values_are_not_touched() {
    let service = start().await;
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"int"}]}"#;
    let id = register(&service, "a", v1::SchemaFormat::Avro, avro).await;
    let framed = |id: u32| message([&[0][..], &id.to_be_bytes(), &[14]].concat());
    send(&service, vec![framed(id), message("text"), framed(99)]).await;
    let decoded = peeked(&service, with(peek(0), &[(DECODE_KEY, DECODE_JSON)])).await;
    assert_eq!(decoded[..2], [r#"{"n":7}"#, "text"]);
    assert!(decoded[2].ends_with("no schema that you may read has the id 99"), "{decoded:?}");
}

#[tokio::test(start_paused = true)]
async fn an_id_is_validated_and_decoded_in_the_context_of_the_queue() {
    let service = start().await;
    let session = &service.session;
    for (subject, text) in
        [("a", r#""int""#), (":.x:q-value", r#""string""#), (":.y:a", r#""long""#)]
    {
        let change = ConfigChange { mode: Some(Some(Mode::Import)), ..ConfigChange::default() };
        session.alter_schema_config(subject, change).await.unwrap();
        let new = Registration::new(subject, Definition::new(Format::Avro, text));
        session.register_schema(Registration { id: Some(7), ..new }).await.unwrap();
    }
    let framed = |payload: &[u8]| message([&[0, 0, 0, 0, 7][..], payload].concat());
    let decoding = |from: u64| with(peek(from), &[(DECODE_KEY, DECODE_JSON)]);
    send(&service, vec![framed(&[2, b'x'])]).await;
    assert_eq!(peeked(&service, decoding(0)).await, [r#""x""#]);

    let settings = [("schema_subject".to_owned(), ":.y:a".to_owned())].into();
    session.alter_queue("q", settings, Vec::new(), false).await.unwrap();
    // 2^35, which only a long can be.
    send(&service, vec![framed(&[0x80, 0x80, 0x80, 0x80, 0x80, 2])]).await;
    assert_eq!(peeked(&service, decoding(1)).await, ["34359738368"]);
}

#[tokio::test(start_paused = true)]
async fn avro_decimals_are_digits_only_on_request() {
    let service = start().await;
    let avro = r#"{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}"#;
    let id = register(&service, "a", v1::SchemaFormat::Avro, avro).await;
    send(&service, vec![message([&[0][..], &id.to_be_bytes(), &[4, 4, 0xce]].concat())]).await;
    for (form, expected) in [(DECODE_JSON, r#""BM4=""#), (DECODE_JSON_DECIMALS, r#""12.30""#)] {
        assert_eq!(peeked(&service, with(peek(0), &[(DECODE_KEY, form)])).await, [expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_unknown_schema_can_need_a_barrier() {
    let service = start().await;
    let target = Target { subject: "s".to_owned(), version: "9.0".to_owned() };
    let mut reader = service.session.value_reader(Some(target), 1 << 10).await.unwrap();
    let unknown = [&b"text"[..], b"{}", &[0, 0, 0, 0, 99, 14]].map(|bytes| {
        reader.value(StoredValue { bytes, ..StoredValue::default() }).unwrap_err().unknown_schema
    });
    assert_eq!(unknown, [None, None, Some(SchemaKey::Id(99))]);
}

#[tokio::test(start_paused = true)]
async fn invalid_metadata_and_an_unknown_subject_are_refused() {
    let service = start().await;
    for (metadata, code) in [
        (&[(SUBJECT_KEY, "s")][..], Code::InvalidArgument),
        (&[(VERSION_KEY, "2.0")], Code::InvalidArgument),
        (&[(DECODE_KEY, "xml")], Code::InvalidArgument),
        (&[(SUBJECT_KEY, "other"), (VERSION_KEY, "2.0")], Code::NotFound),
    ] {
        let status = service.peek(with(peek(0), metadata)).await.unwrap_err();
        assert_eq!(status.code(), code, "{metadata:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn messages_that_outgrow_a_response_come_in_the_next_one() {
    let service = start().await;
    send(&service, vec![message("{}"); 3]).await;
    let first = service.peek(to("3.0", peek(0))).await.unwrap().into_inner();
    assert!(first.encoded_len() <= RESPONSE_BYTES);
    assert_eq!((first.messages.len(), first.next, first.more), (2, 2, true));

    let receive =
        v1::ReceiveRequest { queue: "q".to_owned(), max_messages: 10, ..Default::default() };
    for expected in [&[(25_029, 1); 2][..], &[(25_029, 1)]] {
        let received = service.receive(to("3.0", receive.clone())).await.unwrap().into_inner();
        let got: Vec<_> =
            received.messages.iter().map(|it| (it.body.len(), it.deliveries)).collect();
        assert_eq!(got, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn events_that_outgrow_a_response_keep_their_cursors() {
    let service = start().await;
    let event = |stream: &str| {
        let mut event = v1::NewEvent::default();
        (event.stream, event.r#type, event.data) = (stream.into(), "T".into(), "{}".into());
        event
    };
    let mut append = v1::AppendRequest {
        events: ["other", "a", "a", "a"].map(event).to_vec(),
        ..Default::default()
    };
    for (number, event) in append.events.iter_mut().enumerate() {
        event.id = number.to_string();
    }
    service.append(Request::new(append)).await.unwrap();
    let selection = v1::EventSelection {
        source: Some(v1::event_selection::Source::Stream("a".to_owned())),
        ..Default::default()
    };

    let read = v1::ReadEventsRequest { selection: Some(selection.clone()), ..Default::default() };
    let page = service.read(to("3.0", read)).await.unwrap().into_inner();
    assert_eq!((page.events.len(), page.next), (2, Some(2)));

    let mut subscribe = v1::SubscribeEventsRequest::default();
    (subscribe.selection, subscribe.start) = (Some(selection), Some(0));
    let mut stream = Events::subscribe(&service, to("3.0", subscribe)).await.unwrap().into_inner();
    for expected in [(2, 2, false), (1, 3, true)] {
        let response = stream.next().await.unwrap().unwrap();
        assert!(response.events.iter().all(|event| event.data.len() == 25_029));
        assert_eq!((response.events.len(), response.next, response.caught_up), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn split_streams_of_records_report_the_position_after_each_part() {
    let service = start().await;
    let record = |offset| v1::Record { offset, value: Some("{}".into()), ..Default::default() };
    let records = [4, 5, 7].map(record).to_vec();
    let mut conversion = service.conversion(None, to("3.0", ()).metadata()).await.unwrap();

    let partition =
        v1::FetchedPartition { records: records.clone(), next_offset: 9, ..Default::default() };
    let mut first = v1::FetchStreamResponse { partition: Some(partition), credit_used: 30 };
    let rest = conversion.page(&mut first).await.unwrap().unwrap();
    let summary = |part: v1::FetchStreamResponse| {
        let partition = part.partition.unwrap();
        (partition.records.len(), partition.next_offset, part.credit_used)
    };
    assert_eq!([first, rest].map(summary), [(2, 7, 0), (1, 9, 30)]);

    let positions = vec![v1::SubscriptionPosition { offset: 9, ..Default::default() }];
    let mut first = v1::SubscribeResponse { records, positions, ..Default::default() };
    let rest = conversion.page(&mut first).await.unwrap().unwrap();
    let summary = |part: v1::SubscribeResponse| (part.records.len(), part.positions[0].offset);
    assert_eq!([first, rest].map(summary), [(2, 7), (1, 9)]);
}

fn with_header(body: &'static [u8], name: &str, value: impl Into<Bytes>) -> v1::OutgoingMessage {
    let headers = vec![v1::Header { name: name.to_owned(), value: Some(value.into()) }];
    v1::OutgoingMessage { headers, ..message(body) }
}

#[tokio::test(start_paused = true)]
async fn empty_versions_and_missing_message_indexes_mean_the_same_as_in_validation() {
    let service = start().await;
    let text = r#"syntax = "proto3"; message M { int32 n = 1; }"#;
    let id = register(&service, "p", v1::SchemaFormat::Protobuf, text).await;
    let mut messages = vec![
        with_header(b"{}", "version", ""),
        message(r#"{"version":""}"#),
        with_header(&[8, 7], VALUE_HEADER, [&[0][..], &id.to_be_bytes()].concat()),
    ];
    messages[2].headers.push(v1::Header { name: "version".to_owned(), value: Some("1.0".into()) });
    send(&service, messages).await;
    let expected = [
        r#"{"source":"unknown"} version=2.0"#,
        r#"{"source":"unknown","version":"2.0"}"#,
        r#"{"n":7,"source":"unknown"} version=2.0"#,
    ];
    assert_eq!(peeked(&service, to("2.0", peek(0))).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_value_with_the_id_of_an_unlabeled_schema_is_not_converted() {
    let service = start().await;
    for subject in ["s", "other"] {
        let text = format!(r#"{{"title":"{subject}"}}"#);
        let id = register(&service, subject, v1::SchemaFormat::Json, &text).await;
        let (id, body) = ([&[0][..], &id.to_be_bytes()].concat(), br#"{"source":"web"}"#);
        let framed = message([&id[..], body].concat());
        send(&service, vec![framed, with_header(body, VALUE_HEADER, id)]).await;
    }
    let read = peeked(&service, to("2.0", peek(0))).await;
    let unchanged = read.iter().filter(|it| it.contains("web") && it.contains("has no label"));
    assert_eq!(unchanged.count(), 4, "{read:?}");
}

#[tokio::test(start_paused = true)]
async fn values_of_an_unlabeled_first_version_are_converted() {
    let service = start().await;
    let id = register(&service, "s", v1::SchemaFormat::Json, "{}").await;
    register(&service, "s", v1::SchemaFormat::Json, r#"{"title":"later"}"#).await;
    let framed = message([&[0][..], &id.to_be_bytes(), br#"{"n":1}"#].concat());
    send(&service, vec![framed, message(r#"{"n":1}"#), message(r#"{"source":"web"}"#)]).await;
    let read = peeked(&service, to("2.0", peek(0))).await;
    assert_eq!(read[..2], [r#"{"n":1,"source":"unknown"}"#; 2]);
    assert!(read[2].contains("web") && read[2].contains("may have version 2"), "{read:?}");
}

#[tokio::test(start_paused = true)]
async fn an_undeclared_value_that_may_have_a_later_version_is_not_changed() {
    let service = start().await;
    let none = Some(Some(Compatibility::None));
    let change = ConfigChange { compatibility: none, ..ConfigChange::default() };
    service.session.alter_schema_config("s", change).await.unwrap();
    for (text, label) in [(r#"{"required":["n"]}"#, "1.0"), (r#"{"required":["source"]}"#, "")] {
        let mut request = Registration::new("s", Definition::new(Format::Json, text));
        request.label = label.to_owned();
        service.session.register_schema(request).await.unwrap();
    }
    let bodies =
        [r#"{"n":1,"version":7}"#, r#"{"source":"web"}"#, r#"{"n":1,"source":"web","version":2}"#];
    send(&service, bodies.into_iter().map(message).collect()).await;
    let read = peeked(&service, to("2.0", peek(0))).await;
    assert_eq!(read[0], r#"{"n":1,"source":"unknown","version":7}"#);
    assert!(read[1].contains("web") && read[1].contains("matches version 3"), "{read:?}");
    assert!(read[2].contains("web") && read[2].contains("may mean"), "{read:?}");
}

#[tokio::test(start_paused = true)]
async fn the_converters_of_a_soft_deleted_subject_still_apply() {
    let service = start().await;
    send(&service, vec![message("{}")]).await;
    service.session.delete_schemas("s", None, false).await.unwrap();
    assert_eq!(peeked(&service, to("2.0", peek(0))).await, [r#"{"source":"unknown"}"#]);
}

#[tokio::test(start_paused = true)]
async fn the_error_header_can_be_forwarded_but_not_forged() {
    let service = start().await;
    send(&service, vec![with_header(b"{}", ERROR_HEADER, "forged")]).await;
    assert_eq!(peeked(&service, to("1.0", peek(0))).await, ["{}"]);
    assert_eq!(peeked(&service, to("2.0", peek(0))).await, [r#"{"source":"unknown"}"#]);
}

fn records(value: &'static str, count: usize) -> v1::SubscribeResponse {
    let record = v1::Record { value: Some(value.into()), ..Default::default() };
    v1::SubscribeResponse { records: vec![record; count], ..Default::default() }
}

#[tokio::test(start_paused = true)]
async fn an_item_that_outgrows_a_response_is_returned_as_stored() {
    let service = start().await;
    let mut page = records("{}", 1);
    page.records[0].key = Some(vec![b'k'; 50_000].into());
    let mut conversion = service.conversion(None, to("3.0", ()).metadata()).await.unwrap();
    assert!(conversion.page(&mut page).await.unwrap().is_none());
    assert_eq!(page.records[0].value, Some("{}".into()));
    assert!(page.records[0].conversion_error().unwrap().contains("grpc.answer_bytes_max"));
}

#[tokio::test(start_paused = true)]
async fn the_task_yields_after_failures_and_after_many_small_items() {
    let service = start().await;
    for (mut page, yields) in [(records("{}", 640), 10), (records("text", 50), 50)] {
        let mut conversion = service.conversion(None, to("2.0", ()).metadata()).await.unwrap();
        let (mut converted, mut polls) = (Box::pin(conversion.page(&mut page)), 0);
        let counted = std::future::poll_fn(|context| {
            polls += 1;
            converted.as_mut().poll(context)
        });
        counted.await.unwrap();
        assert!(polls > yields, "{polls}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_revoked_subject_ends_a_stream_and_a_receive_returns_its_leases() {
    let access = access::Options { enabled: true, ..access::Options::default() };
    let config = BrokerConfig { access, ..testing::start(&Disk::new(), 1_700_000_000_000) };
    let node = TestNode::start(config).await;
    let service = start_on(&node).await;
    let rule = |allow, kind| Rule {
        subject: RuleSubject::AllUsers,
        allow,
        rights: Rights::of(&[access::Right::Read]),
        kind,
        names: ResourceNames::Prefix(String::new()),
    };
    service.session.add_rule(rule(true, None)).await.unwrap();
    let login = node.broker.authenticator().authenticate(Credentials::Certificate("ann"), None);
    let client = login.await.unwrap().client;
    let session = node.broker.session(Listener::unnamed(Protocol::Grpc), client);
    let ann = Service { session, ..service.clone() };
    let mut conversion = ann.conversion(None, to("2.0", ()).metadata()).await.unwrap();

    let receive = v1::ReceiveRequest {
        queue: "q".to_owned(),
        max_messages: 1,
        wait_ms: 10_000,
        ..Default::default()
    };
    let revoke = async {
        // The paused clock advances only when the receive is waiting.
        tokio::time::sleep(Duration::from_secs(1)).await;
        service.session.add_rule(rule(false, Some(access::Kind::Subject))).await.unwrap();
        send(&service, vec![message("{}")]).await;
    };
    let (denied, ()) = tokio::join!(ann.receive(to("2.0", receive.clone())), Box::pin(revoke));
    assert_eq!(denied.unwrap_err().code(), Code::PermissionDenied);
    let again = service.receive(Request::new(receive)).await.unwrap().into_inner();
    assert_eq!(again.messages[0].deliveries, 1);

    let (failure, (sender, source)) = (conversion.failure(), mpsc::channel(1));
    let mut stream = conversion.stream(ReceiverStream::new(source));
    sender.send(Ok(records("{}", 1))).await.unwrap();
    assert_eq!(failure.await.kind, kontiki_broker::Kind::Denied);
    assert!(!sender.is_closed(), "the source ends the stream");
    drop(sender);
    assert_eq!(stream.next().await.unwrap().unwrap_err().code(), Code::PermissionDenied);
}

fn peek_as(subject: &str, version: &str) -> v1::PeekRequest {
    let mut conversion = v1::Conversion::default();
    (conversion.subject, conversion.version) = (subject.to_owned(), version.to_owned());
    v1::PeekRequest { conversion: Some(conversion), ..peek(0) }
}

#[tokio::test(start_paused = true)]
async fn the_field_takes_precedence_over_the_metadata() {
    let service = start().await;
    send(&service, vec![message("{}")]).await;
    for request in [Request::new(peek_as("s", "2.0")), to("3.0", peek_as("s", "2.0"))] {
        assert_eq!(peeked(&service, request).await, [r#"{"source":"unknown"}"#]);
    }
    assert_eq!(peeked(&service, to("2.0", peek_as("", ""))).await, ["{}"]);
    let status = service.peek(to("2.0", peek_as("s", ""))).await.unwrap_err();
    assert!(status.message().starts_with("conversion.version is absent"), "{status}");

    let decode = v1::Conversion { decode_json: true, ..Default::default() };
    assert!(matches!(parse_field(&decode), Ok((None, Decoding::Json))));
}

#[tokio::test(start_paused = true)]
async fn the_first_request_of_a_stream_can_replace_the_conversion() {
    let service = start().await;
    send(&service, vec![message("{}")]).await;
    for (first, expected_bytes) in [
        (Some(peek(0)), Some(Ok(25_029))),
        (Some(peek_as("s", "2.0")), Some(Ok(20))),
        (Some(peek_as("other", "2.0")), Some(Err(Code::NotFound))),
        (None, None),
    ] {
        let stored = service.peek(Request::new(peek(0))).await.unwrap().into_inner();
        let (sender, receiver) = mpsc::channel(1);
        sender.try_send(Ok(stored)).unwrap();
        let source: Responses<v1::PeekResponse> = receiver.into();
        let conversion = service.conversion(None, to("3.0", ()).metadata()).await.unwrap();
        let requests = tokio_stream::iter(first.map(Ok));
        let field = |first: &v1::PeekRequest| first.conversion.clone();
        let mut responses =
            conversion.on_first_request(&service, requests, field, move |_, _, _, _| Ok(source));
        let bytes = responses.next().await.map(|response| match response {
            Ok(page) => Ok(page.messages[0].message.as_ref().unwrap().body.len()),
            Err(status) => Err(status.code()),
        });
        assert_eq!(bytes, expected_bytes);
    }
}
