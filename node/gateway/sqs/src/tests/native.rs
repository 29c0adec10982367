//! Tests that access the same queue over SQS and through a native session.

use std::collections::BTreeMap;

use kontiki_broker::events::event::NewEvent;
use kontiki_broker::events::request::{Append, EventFilter};
use kontiki_broker::feeds::NewFeed;
use kontiki_broker::queues::{Create, Header, NewMessage, Receive, Send};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::node::{TestNode, post, wait_until};
use crate::Options;
use crate::call::TIMEOUT;
use crate::message::attributes::Attributes;
use crate::message::handle::ReceiptHandle;
use crate::message::header;

const X_RAY: &str = "Root=1-5759e988-bd862e3fe1be46a994272793;Parent=53995c3f42cd8ad8;Sampled=1";
const W3C: &str = "00-5759e988bd862e3fe1be46a994272793-53995c3f42cd8ad8-01";

#[tokio::test]
async fn attributes_are_plain_headers_for_other_protocols() {
    let node = TestNode::start(Options::default()).await;
    let send = json!({
        "MessageBody": "tea",
        "MessageAttributes": {"price": {"DataType": "Number", "StringValue": "4.5"}},
        "MessageSystemAttributes": {"AWSTraceHeader": {"DataType": "String", "StringValue": X_RAY}},
    });
    node.call("SendMessage", send).await.json();
    let receive = Receive { queue: "jobs".to_owned(), max: 1, ..Receive::default() };
    let message = node.session().receive(receive).await.unwrap().remove(0);
    assert_eq!(message.body, "tea");
    assert_eq!(header(&message.headers, "price"), Some("4.5"));
    assert_eq!(header(&message.headers, "traceparent"), Some(W3C));
}

#[tokio::test]
async fn names_bodies_and_headers_that_sqs_forbids_are_still_received() {
    let node = TestNode::start(Options::default()).await;
    let (queue, settings) = ("a b/ü".to_owned(), BTreeMap::new());
    let create =
        Create { queue: queue.clone(), settings, validate_only: false, if_not_exists: false };
    node.session().create_queue(create).await.unwrap();
    let url = &node.call("GetQueueUrl", json!({"QueueName": queue})).await.json()["QueueUrl"];
    assert_eq!(url, "http://node/000000000000/a%20b%2F%C3%BC");
    let mut headers = vec![Header::new("raw", vec![255]), Header::new("traceparent", W3C)];
    headers.extend("no name,a,b,c,d,e,f,g,h,i".split(',').map(|name| Header::new(name, "1")));
    let messages = vec![NewMessage { body: vec![0, 255].into(), headers, ..NewMessage::default() }];
    node.session().send(Send { queue, messages, timeout: TIMEOUT }).await.unwrap();
    let all = json!({"QueueUrl": url, "MessageAttributeNames": ["All"], "AttributeNames": ["All"]});
    let message = &node.call("ReceiveMessage", all).await.json()["Messages"][0];
    let attributes = &message["MessageAttributes"];
    assert_eq!(message["Body"], "AP8=");
    assert_eq!(message["Attributes"]["AWSTraceHeader"], X_RAY);
    assert_eq!(attributes["kontiki.encoding"]["StringValue"], "base64");
    assert_eq!(attributes["raw"], json!({"DataType": "Binary", "BinaryValue": "/w=="}));
    assert_eq!(attributes["kontiki.attributes-dropped"]["StringValue"], "2");
    let again = json!({"MessageBody": message["Body"], "MessageAttributes": attributes});
    let sent = node.call("SendMessage", again).await.json();
    assert_eq!(sent["MD5OfMessageAttributes"], message["MD5OfMessageAttributes"]);
}

#[tokio::test]
async fn a_copied_event_has_its_fields_as_attributes_that_can_be_sent_again() {
    let node = TestNode::start(Options::default()).await;
    let session = node.session();
    let (stream, id, event_type) = ("order-1".to_owned(), "e1".to_owned(), "Paid".to_owned());
    let event = NewEvent { stream, id, event_type, data: vec![255].into(), ..NewEvent::default() };
    let event = NewEvent { metadata: r#"{"$correlationId": "c1"}"#.into(), ..event };
    let append = Append { events: vec![event], ..Append::default() };
    Box::pin(session.append_events("", vec![append])).await.unwrap().remove(0).unwrap();
    let (name, topic, queue) = ("feed".to_owned(), "_events".to_owned(), "jobs".to_owned());
    let (events, label) = (EventFilter::default(), String::new());
    let feed = NewFeed { name, topic, queue, start_offset: 0, events, label };
    session.create_topic_feed(feed).await.unwrap();
    let receive = json!({"WaitTimeSeconds": 20, "MessageAttributeNames": ["All"]});
    let first = node.call("ReceiveMessage", receive.clone()).await.json()["Messages"][0].clone();
    let attributes = &first["MessageAttributes"];
    assert_eq!(attributes.as_object().unwrap().len(), 10);
    for (name, value) in [
        ("kontiki-event-type", "Paid"),
        ("kontiki-event-stream", "order-1"),
        ("kontiki-event-id", "e1"),
        ("kontiki-event-revision", "0"),
        ("kontiki-event-position", "1"),
        ("kontiki-source-topic", "_events"),
        ("kontiki-source-offset", "0"),
        ("kontiki.encoding", "base64"),
    ] {
        assert_eq!(attributes[name]["StringValue"], value, "{name}");
    }
    let again = json!({"MessageBody": first["Body"], "MessageAttributes": attributes});
    let sent = node.call("SendMessage", again).await.json();
    assert_eq!(sent["MD5OfMessageAttributes"], first["MD5OfMessageAttributes"]);
    let second = &node.call("ReceiveMessage", receive).await.json()["Messages"][0];
    assert_ne!(second["MessageId"], first["MessageId"]);
    assert_eq!((&second["Body"], &second["MessageAttributes"]), (&first["Body"], attributes));
}

#[test]
fn the_attributes_of_a_feed_do_not_displace_those_of_the_record() {
    let headers: Vec<_> =
        ["a", "b", "c", "d", "e", "f", "g", "h", "i"].map(|name| Header::new(name, "1")).into();
    let mut attributes = Attributes::from_headers(&headers, |_| true);
    attributes.add_if_room("first", "1".to_owned());
    attributes.add_if_room("second", "2".to_owned());
    assert_eq!(attributes.0.len(), 10);
    assert!(attributes.0.contains_key("first") && !attributes.0.contains_key("second"));
}

#[tokio::test]
async fn a_long_poll_is_canceled_when_its_connection_closes() {
    let (node, body) = (TestNode::start(Options::default()).await, r#"{"WaitTimeSeconds":20}"#);
    let mut poll = node.send_request(&post("ReceiveMessage", body.len()), body).await;
    wait_until(async || node.session().describe_queue("jobs").await.unwrap().counts.consumers == 1)
        .await;
    poll.shutdown().await.unwrap();
    assert_eq!(poll.read(&mut [0]).await.unwrap(), 0, "closed without a response");
    node.call("SendMessage", json!({"MessageBody": "next"})).await.json();
    let receive = json!({"WaitTimeSeconds": 20, "AttributeNames": ["All"]});
    let message = &node.call("ReceiveMessage", receive).await.json()["Messages"][0];
    assert_eq!(message["Attributes"]["ApproximateReceiveCount"], "1");
}

#[tokio::test]
async fn messages_in_flight_are_limited_in_number_and_to_twelve_hours() {
    let node = TestNode::start(Options::default()).await;
    let set = BTreeMap::from([("in_flight_max".to_owned(), "1".to_owned())]);
    node.session().alter_queue("jobs", set, Vec::new(), false).await.unwrap();
    for body in ["a", "b"] {
        node.call("SendMessage", json!({"MessageBody": body})).await.json();
    }
    let received = node.call("ReceiveMessage", json!({"VisibilityTimeout": 600})).await.json();
    assert_eq!(node.call("ReceiveMessage", "").await.outcome(), "403 OverLimit");
    let mut handle =
        ReceiptHandle::parse(received["Messages"][0]["ReceiptHandle"].as_str().unwrap()).unwrap();
    handle.received_s -= 11 * 3_600;
    for (seconds, outcome) in [(3_000, "200 OK"), (3_602, "400 InvalidParameterValue")] {
        let change = json!({"ReceiptHandle": handle.to_string(), "VisibilityTimeout": seconds});
        assert_eq!(node.call("ChangeMessageVisibility", change).await.outcome(), outcome);
    }
}

#[tokio::test]
async fn a_batch_fills_a_limited_queue_and_fails_only_for_the_other_entries() {
    let node = TestNode::start(Options::default()).await;
    let set = [("length_max".to_owned(), "2".to_owned())].into();
    node.session().alter_queue("jobs", set, Vec::new(), false).await.unwrap();
    let entries = ["a", "b", "c"].map(|id| json!({"Id": id, "MessageBody": id}));
    let response = node.call("SendMessageBatch", json!({"Entries": entries})).await.json();
    assert_eq!([&response["Successful"][0]["Id"], &response["Successful"][1]["Id"]], ["a", "b"]);
    let failed = &response["Failed"][0];
    assert_eq!([&failed["Id"], &failed["Code"]], ["c", "RequestThrottled"]);
}

#[tokio::test]
async fn a_tracked_queue_knows_the_message_id_and_survives_a_repeated_create() {
    use kontiki_state::queue::tracking::{alias_of, sqs_alias};

    let node = TestNode::start(Options::default()).await;
    let (session, set) = (node.session(), [("track_ms".to_owned(), "60000".to_owned())]);
    session.alter_queue("jobs", set.into(), Vec::new(), false).await.unwrap();
    node.call("CreateQueue", json!({"QueueName": "jobs"})).await.json();
    assert_eq!(session.queue_info("jobs").unwrap().settings.track_ms, 60_000);
    let sent = node.call("SendMessage", json!({"MessageBody": "tea"})).await.json();
    let receive = Receive { queue: "jobs".to_owned(), max: 1, ..Receive::default() };
    let native = session.receive(receive).await.unwrap().remove(0).message_id;
    let derived = sqs_alias(&session.origin_id().unwrap(), native.as_bytes());
    assert_eq!(derived, alias_of(sent["MessageId"].as_str().unwrap().as_bytes()));
}
