//! Each way of writing to a topic, queue or event store is validated.

use std::time::Duration;

use futures_util::future::join_all;
use kontiki_base::validator::EXEMPT_HEADER;
use kontiki_records::{BatchBuilder, Compression, Header, Limits};

use super::*;
use crate::events::event::NewEvent;
use crate::events::request::Append;
use crate::exchanges::{BindingSpec, BindingTarget, ExchangeKind};
use crate::feeds::NewFeed;
use crate::produce::{Data, Record, RecordSet};
use crate::queues::{Redrive, Send, Status};
use crate::requests::Request;
use crate::schemas::Format;
use crate::testing::eventually;
use crate::testing::orders::{INVALID, SCHEMA, VALID};
use crate::tests::exchanges::{bind, bound, exchange, publication, publish, reject};
use crate::tests::node::record;
use crate::tests::routes::ann;
use crate::transactions::unit::{Unit, UnitWrite};

const TIMEOUT: Duration = Duration::from_secs(30);

async fn count(node: &TestNode, queue: &str) -> u64 {
    node.session.describe_queue(queue).await.unwrap().counts.available
}

fn log_end(node: &TestNode, topic: &str) -> u64 {
    node.state(topic, 0).unwrap().log_end_offset.0
}

fn append(values: &[&'static str]) -> Append {
    let event = |value: &&'static str| NewEvent {
        stream: "s".to_owned(),
        event_type: "Ordered".to_owned(),
        data: (*value).into(),
        ..NewEvent::default()
    };
    Append { events: values.iter().map(event).collect(), ..Append::default() }
}

async fn create_store(node: &TestNode) {
    let overrides = Overrides { event_store: Some(true), ..requiring(SUBJECT) };
    Box::pin(node.create("store", 1, overrides)).await;
}

/// Creates the exchange `x`, which routes every key to `free`, and `checked` also to `q` and `t`.
async fn create_exchange(node: &TestNode) {
    exchange(node, "x", ExchangeKind::Topic).await;
    bind(node, "x", "free", "#").await;
    bind(node, "x", "q", "checked").await;
    for key in ["checked", "stream"] {
        let to = BindingTarget::Topic("t".to_owned());
        node.session.bind(BindingSpec { to, ..bound("x", "", key) }).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_record_fails_only_its_own_write_and_tombstones_are_exempt() {
    let node = validating_node().await;
    let [valid, invalid] = [VALID, INVALID].map(|value| record(value.as_bytes()));
    let writes = [vec![valid.clone()], vec![Record::default(), invalid], vec![valid]];
    let mut results = join_all(writes.map(|records| node.produce("t", 0, records))).await;
    let refused = results.remove(1);
    assert_refused(refused.clone(), 1, "field \"/price\"");
    assert_refused(refused, 1, "(topic \"t\" requires subject \"orders-value\", version 1)");
    let offsets: Vec<_> = results.into_iter().map(|ack| ack.unwrap().base_offset).collect();
    assert_eq!(offsets, [Some(0), Some(1)]);

    let large = format!(r#"{{"price":"{}"}}"#, "x".repeat(900_000));
    assert_refused(node.produce("t", 0, vec![record(large.as_bytes())]).await, 0, "/price");
    node.produce("t", 0, vec![Record::default()]).await.unwrap();
    assert_eq!((log_end(&node, "t"), node.metric("broker_schema_refusals_total")), (3, 2));
}

#[tokio::test(start_paused = true)]
async fn a_client_cannot_exempt_its_message_or_record() {
    let node = validating_node().await;
    let headers = vec![Header::new(EXEMPT_HEADER, "true")];
    let mut builder = BatchBuilder::new(Limits::default());
    builder.push(1, None, Some(INVALID.as_bytes()), &headers).unwrap();
    let batch = builder.finish(Compression::None, None).unwrap().into_bytes();
    let records = vec![Record { headers: headers.clone(), ..record(INVALID.as_bytes()) }];
    assert_refused(node.produce("t", 0, records.clone()).await, 0, "/price");

    let set = RecordSet { records, compression: Compression::None, producer: None };
    let produce = |data| UnitWrite::Produce { topic: "t".to_owned(), partition: 0, data };
    let messages = vec![NewMessage { headers, ..message(INVALID) }];
    for write in [
        produce(Data::Batch(batch)),
        produce(Data::Records(set)),
        UnitWrite::Send { queue: "q".to_owned(), messages },
    ] {
        let unit = Unit { writes: vec![write], ..Unit::default() };
        let error = Box::pin(node.session.commit_unit(unit)).await.unwrap_err();
        assert_eq!(error.code, Code::SCHEMA_VIOLATION, "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_message_fails_only_its_own_send_or_request() {
    let node = validating_node().await;
    let send =
        |messages| node.session.send(Send { queue: "q".to_owned(), messages, timeout: TIMEOUT });
    let calls =
        [vec![message(VALID)], vec![message(VALID), message(INVALID)], vec![message(VALID)]];
    let mut results = join_all(calls.map(send)).await;
    assert_refused(results.remove(1), 1, "queue \"q\"");
    assert!(results.iter().all(Result::is_ok), "{results:?}");

    let (queue, message) = ("q".to_owned(), message(INVALID));
    let request = Request { queue, message, timeout: TIMEOUT, reservation: None };
    assert_refused(Box::pin(node.session.request(request)).await, 0, "/price");
    assert_eq!(count(&node, "q").await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_publish_that_one_destination_refuses_is_stored_nowhere() {
    let node = validating_node().await;
    Box::pin(create_exchange(&node)).await;
    let messages =
        [("checked", INVALID), ("stream", INVALID), ("checked", VALID), ("other", INVALID)];
    let messages = messages.map(|(key, body)| publication(key, body)).to_vec();
    let mut results = publish(&node, "x", messages).await;
    assert_refused(results.remove(0), 0, "/price");
    assert_refused(results.remove(0), 1, "topic \"t\"");
    let copies: Vec<_> = results.into_iter().map(|it| it.unwrap().copies.len()).collect();
    assert_eq!(copies, [3, 1]);
    assert_eq!((count(&node, "free").await, count(&node, "q").await), (2, 1));
    assert_eq!(log_end(&node, "t"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_published_message_must_match_the_subject_of_every_destination() {
    let node = validating_node().await;
    Box::pin(create_exchange(&node)).await;
    orders::register_as(&node.session, "named", Format::Json, r#"{"required":["name"]}"#, "").await;
    node.create_queue("named", &[("schema_subject", "named")]).await;
    bind(&node, "x", "named", "checked").await;
    let messages = [VALID, r#"{"price":7,"name":"n"}"#].map(|body| publication("checked", body));
    let mut results = publish(&node, "x", messages.to_vec()).await;
    assert_refused(results.remove(0), 0, "queue \"named\" requires subject \"named\"");
    assert_eq!(results.remove(0).unwrap().copies.len(), 4);
}

#[tokio::test(start_paused = true)]
async fn any_invalid_write_refuses_its_unit_of_work() {
    let node = validating_node().await;
    Box::pin(create_exchange(&node)).await;
    create_store(&node).await;
    let writes = |value: &'static str| {
        let (records, compression) = (vec![record(value.as_bytes())], Compression::Lz4);
        let data = Data::Records(RecordSet { records, compression, producer: None });
        let publish = |key| UnitWrite::Publish {
            exchange: "x".to_owned(),
            messages: vec![publication(key, value)],
        };
        [
            UnitWrite::Produce { topic: "t".to_owned(), partition: 0, data },
            UnitWrite::Send { queue: "q".to_owned(), messages: vec![message(value)] },
            publish("checked"),
            publish("stream"),
            UnitWrite::Append { store: "store".to_owned(), append: append(&[value]) },
        ]
    };
    let commit =
        async |writes| Box::pin(node.session.commit_unit(Unit { writes, ..Unit::default() })).await;
    for write in writes(INVALID) {
        let free = UnitWrite::Send { queue: "free".to_owned(), messages: vec![message("text")] };
        assert_refused(commit(vec![free, write]).await, 0, "write 1 ");
    }
    assert_eq!(count(&node, "free").await, 0);
    commit(writes(VALID).to_vec()).await.unwrap();
    assert_eq!((count(&node, "q").await, log_end(&node, "t")), (2, 3));
}

#[tokio::test(start_paused = true)]
async fn events_are_validated_except_system_events() {
    let node = validating_node().await;
    create_store(&node).await;
    let system = |stream: &str, event_type: &str, data: &'static str| {
        let (stream, event_type) = (stream.to_owned(), event_type.to_owned());
        let events =
            vec![NewEvent { stream, event_type, data: data.into(), ..NewEvent::default() }];
        Append { events, allows_reserved: true, ..Append::default() }
    };
    let appends = vec![
        append(&[VALID, INVALID]),
        system("s", "$Custom", INVALID),
        system("s", "$metadata", INVALID),
        system("s", "$>", INVALID),
        append(&[VALID]),
        system("$$s", "$metadata", r#"{"$maxCount":5}"#),
        system("links", "$>", "0@s"),
    ];
    let mut results = Box::pin(node.session.append_events("store", appends)).await.unwrap();
    assert_refused(results.remove(0), 1, "event store \"store\"");
    for refused in results.drain(..3) {
        assert_refused(refused, 0, "/price");
    }
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    assert_eq!(log_end(&node, "store"), 3);
}

#[tokio::test(start_paused = true)]
async fn independent_writes_do_not_share_a_work_budget() {
    // Each item takes about 4,000 steps.
    const COSTLY: &str = "[1,1,1]";
    let node = Box::pin(node()).await;
    let schema = format!(r#"{{"items":{{"anyOf":[{}true]}}}}"#, r#"{"type":"null"},"#.repeat(3999));
    orders::register_as(&node.session, SUBJECT, Format::Json, &schema, "").await;
    node.create_queue("q", &[REQUIRED]).await;
    create_store(&node).await;
    let messages = vec![message(COSTLY); 1000];
    let send = Send { queue: "q".to_owned(), messages, timeout: TIMEOUT };
    assert!(node.session.send(send).await.unwrap_err().detail.contains("smaller batches"));

    let published = publish(&node, "", vec![publication("q", COSTLY); 1000]).await;
    assert_eq!(published.into_iter().find_map(Result::err), None);
    let appends = vec![append(&[COSTLY; 100]); 10];
    let appended = Box::pin(node.session.append_events("store", appends)).await.unwrap();
    assert_eq!(appended.into_iter().find_map(Result::err), None);
}

#[tokio::test(start_paused = true)]
async fn dead_letters_are_exempt() {
    let node = validating_node().await;
    node.create_queue("source", &[("dead_letter", "q")]).await;
    node.send("source", vec![message(INVALID)]).await;
    let receipt = node.receive_one("source").await.receipt;
    node.session.settle("source", vec![reject(receipt)]).await.unwrap();
    assert_eq!(node.receive_one("q").await.body, INVALID);
}

#[tokio::test(start_paused = true)]
async fn a_redrive_moves_the_messages_before_an_invalid_one_and_then_fails() {
    let node = validating_node().await;
    node.create_queue("dead", &[]).await;
    node.send("dead", [VALID, VALID, INVALID, VALID].map(message).to_vec()).await;
    let redrive =
        Redrive { queue: "dead".to_owned(), target: "q".to_owned(), ..Redrive::default() };
    let task = node.run_redrive(redrive).await;
    assert_eq!((task.status, task.progress.examined, task.progress.moved), (Status::Failed, 2, 2));
    let (failure, invalid) = (task.failure.unwrap(), node.receive_one("dead").await);
    let start = format!("message {}: schema violation: field \"/price\"", invalid.message_id);
    assert!(invalid.body == INVALID && failure.starts_with(&start), "{failure}");
    eventually("the valid messages arrive", async || count(&node, "q").await == 2).await;
    assert_eq!(count(&node, "dead").await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_redrive_is_validated_with_its_header_changes() {
    let node = validating_node().await;
    orders::register_as(&node.session, "labeled", Format::Json, SCHEMA, "1.0").await;
    node.create_queue("labeled", &[("schema_subject", "labeled")]).await;
    node.create_queue("dead", &[]).await;
    let headers = vec![Header::new("version", "0.9")];
    node.send("dead", vec![NewMessage { headers, ..message(VALID) }]).await;
    let (queue, target) = ("dead".to_owned(), "labeled".to_owned());
    let plain = Redrive { queue, target, dry_run: true, ..Redrive::default() };
    let set_headers = vec![("version".to_owned(), "1.0".into())];
    for (redrive, status) in [
        (Redrive { set_headers, ..plain.clone() }, Status::Completed),
        (
            Redrive { remove_headers: vec!["version".to_owned()], ..plain.clone() },
            Status::Completed,
        ),
        (plain, Status::Failed),
    ] {
        assert_eq!(node.run_redrive(redrive).await.status, status);
    }
}

#[tokio::test(start_paused = true)]
async fn a_status_names_the_field_only_to_a_reader_of_the_source() {
    let node = validating_node().await;
    node.create_queue("dead", &[]).await;
    node.send("dead", vec![message(INVALID)]).await;
    let (queue, target) = ("dead".to_owned(), "q".to_owned());
    let redrive = Redrive { queue, target, ..Redrive::default() };
    let number = node.session.start_redrive(redrive).await.unwrap();
    node.create("source", 1, Overrides::default()).await;
    node.produce("source", 0, vec![record(INVALID.as_bytes())]).await.unwrap();
    let [name, topic, queue] = ["f", "source", "q"].map(str::to_owned);
    let feed = NewFeed { name, topic, queue, ..NewFeed::default() };
    node.session.create_topic_feed(feed).await.unwrap();

    ann(&node, &["allow describe topic source"]).await;
    for (rules, is_shown) in [
        (["allow describe queue dead", "allow describe subscription f"], false),
        (["allow read queue dead", "allow read topic source"], true),
    ] {
        let ann = ann(&node, &rules).await;
        eventually("each status has the violation", async || {
            let statuses = [
                ann.describe_feed("f").await.unwrap().1.remove(0).error,
                ann.redrives("dead").await.unwrap().remove(0).failure.unwrap_or_default(),
                ann.describe_redrive("dead", number).await.unwrap().failure.unwrap_or_default(),
            ];
            statuses.iter().all(|it| it.contains("violation") && it.contains("price") == is_shown)
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_feed_pauses_at_an_invalid_record_and_loses_nothing() {
    let node = validating_node().await;
    node.create("source", 1, Overrides::default()).await;
    let [valid, invalid] = [VALID, INVALID].map(|value| record(value.as_bytes()));
    let records = vec![valid.clone(), Record::default(), invalid, valid];
    node.produce("source", 0, records).await.unwrap();
    let [name, topic, queue] = ["f", "source", "q"].map(str::to_owned);
    let feed = NewFeed { name, topic, queue, ..NewFeed::default() };
    node.session.create_topic_feed(feed).await.unwrap();
    eventually("the feed pauses", async || {
        let progress = node.session.describe_feed("f").await.unwrap().1.remove(0);
        progress.error.contains("record at offset 2") && progress.error.contains("/price")
    })
    .await;
    assert_eq!(count(&node, "q").await, 2);

    let reset = vec!["schema_subject".to_owned()];
    node.session.alter_queue("q", Default::default(), reset, false).await.unwrap();
    eventually("the feed continues", async || count(&node, "q").await == 4).await;
    let bodies: Vec<_> = node.receive("q", 10, 0).await.into_iter().map(|it| it.body).collect();
    assert_eq!(bodies, [VALID, "", INVALID, VALID]);
}

#[tokio::test(start_paused = true)]
async fn a_skip_omits_only_the_record_at_which_the_feed_is_paused() {
    let node = validating_node().await;
    node.create("source", 1, Overrides::default()).await;
    let records = [VALID, INVALID, INVALID, VALID].map(|value| record(value.as_bytes()));
    node.produce("source", 0, records.to_vec()).await.unwrap();
    let [name, topic, queue] = ["f", "source", "q"].map(str::to_owned);
    let feed = NewFeed { name, topic, queue, ..NewFeed::default() };
    node.session.create_topic_feed(feed).await.unwrap();
    let skip = async |offset: u64| node.session.skip_feed_record("f", "source", 0, offset).await;
    let reader = ann(&node, &["allow read subscription f"]).await;
    for offset in [1, 2] {
        let command = format!("subscription skip f --topic source --partition 0 --offset {offset}");
        eventually("the feed names the command", async || {
            node.session.describe_feed("f").await.unwrap().1.remove(0).error.contains(&command)
        })
        .await;
        let denied = reader.skip_feed_record("f", "source", 0, offset).await.unwrap_err();
        assert_eq!(denied.code, Code::NOT_PERMITTED);
        for other in [offset - 1, offset + 1, u64::MAX] {
            assert_eq!(skip(other).await.unwrap_err().code, Code::POSITION_CHANGED);
        }
        skip(offset).await.unwrap();
        assert_eq!(skip(offset).await.unwrap_err().code, Code::POSITION_CHANGED);
    }
    eventually("the feed continues", async || count(&node, "q").await == 2).await;
    let bodies: Vec<_> = node.receive("q", 10, 0).await.into_iter().map(|it| it.body).collect();
    assert_eq!(bodies, [VALID, VALID]);
}
