//! The validation, routing and batching of a unit of work's writes, and their outcomes.

use std::time::Duration;

use kontiki_records::{Compression, Producer};
use kontiki_state::settings::{CleanupPolicy, Overrides};

use super::exchanges::{bind, bodies, bound, exchange, publication, queue};
use super::node::{TestNode, node, node_with, record, records};
use crate::exchanges::{BindingSpec, BindingTarget, ExchangeKind, Publication, Publish};
use crate::produce::{Data, RecordSet};
use crate::queues::{Action, NewMessage, Receive, Settle};
use crate::transactions::unit::{UNIT_BYTES_MAX, Unit, UnitWrite, WriteOutcome};
use crate::{Code, Error, Kind, Options};

async fn commit(node: &TestNode, writes: Vec<UnitWrite>) -> Result<Vec<WriteOutcome>, Error> {
    let outcome = node.session.commit_unit(Unit { writes, ..Unit::default() }).await?;
    Ok(outcome.writes)
}

fn send(queue: &str, bodies: &[&str]) -> UnitWrite {
    let messages = bodies.iter().map(|body| publication("", body).message).collect();
    UnitWrite::Send { queue: queue.to_owned(), messages }
}

fn publish(exchange: &str, messages: Vec<Publication>) -> UnitWrite {
    UnitWrite::Publish { exchange: exchange.to_owned(), messages }
}

fn produce(topic: &str, value: &str, producer: Option<Producer>) -> UnitWrite {
    let records = vec![record(value.as_bytes())];
    let data = Data::Records(RecordSet { records, compression: Compression::None, producer });
    UnitWrite::Produce { topic: topic.to_owned(), partition: 0, data }
}

fn settle(receipt: &str, action: Action) -> UnitWrite {
    let settlements = vec![Settle { receipt: receipt.to_owned(), action, cause: None }];
    UnitWrite::Settle { queue: "jobs".to_owned(), settlements }
}

/// Stores a message in the queue `jobs`, leases it and returns its receipt.
async fn leased(node: &TestNode) -> String {
    commit(node, vec![send("jobs", &["input"])]).await.unwrap();
    let receive = Receive { queue: "jobs".to_owned(), max: 1, ..Receive::default() };
    node.session.receive(receive).await.unwrap().remove(0).receipt
}

#[tokio::test(start_paused = true)]
async fn all_kinds_of_writes_keep_their_order_in_a_queue_and_a_topic() {
    let node = node().await;
    queue(&node, "jobs", &[]).await;
    node.create("log", 1, Overrides::default()).await;
    exchange(&node, "x", ExchangeKind::Direct).await;
    bind(&node, "x", "jobs", "k").await;
    let to = BindingTarget::Topic("log".to_owned());
    node.session.bind(BindingSpec { to, ..bound("x", "", "k") }).await.unwrap();
    let writes = vec![
        send("jobs", &["a"]),
        publish("x", vec![publication("none", "unroutable"), publication("k", "b")]),
        produce("log", "c", None),
        publish("x", vec![publication("k", "d")]),
        send("jobs", &["e", "f"]),
    ];
    let outcomes = commit(&node, writes).await.unwrap();
    let [_, WriteOutcome::Published(published), produced, _, WriteOutcome::Sent(sent)] =
        &outcomes[..]
    else {
        panic!("{outcomes:?}")
    };
    assert_eq!([published[0].copies.len(), published[1].copies.len()], [0, 2]);
    assert_eq!(*produced, WriteOutcome::Produced(1));
    let offsets = sent.iter().map(|sent| crate::queues::offset_of(&sent.message_id).unwrap().0);
    assert_eq!(offsets.collect::<Vec<_>>(), [3, 4]);
    assert_eq!(bodies(&node, "jobs").await, ["a", "b", "d", "e", "f"]);
    let fetched = node.fetch("log", &[(0, 0)], Duration::ZERO).await.remove(0).unwrap();
    let values: Vec<_> = records(&fetched.batches).into_iter().map(|(.., value)| value).collect();
    assert_eq!(values, ["b", "c", "d"]);
}

#[tokio::test(start_paused = true)]
async fn many_batches_count_as_one_send_and_are_deduplicated_together() {
    let node = node().await;
    queue(&node, "jobs", &[("message_bytes_max", "4096"), ("send_rate_max", "1")]).await;
    let message = |number: u32| NewMessage {
        body: vec![b'x'; 1_000].into(),
        deduplication_id: (number % 9).to_string(),
        ..NewMessage::default()
    };
    let messages = (0..10).map(message).collect();
    let outcomes = commit(&node, vec![UnitWrite::Send { queue: "jobs".to_owned(), messages }]);
    let outcomes = outcomes.await.unwrap();
    let [WriteOutcome::Sent(sent)] = &outcomes[..] else { panic!("{outcomes:?}") };
    assert!(sent[9].duplicate && sent[9].message_id == sent[0].message_id, "{sent:?}");
    assert_eq!(bodies(&node, "jobs").await.len(), 9);
}

#[tokio::test(start_paused = true)]
async fn a_bound_topic_stores_each_deduplication_id_once_within_five_minutes() {
    let node = node().await;
    node.create("log", 1, Overrides::default()).await;
    exchange(&node, "x", ExchangeKind::Fanout).await;
    let to = BindingTarget::Topic("log".to_owned());
    node.session.bind(BindingSpec { to, ..bound("x", "", "") }).await.unwrap();
    // Publishes messages whose bodies are their ids. Returns those that are reported as duplicates.
    let duplicates = async |in_unit: bool, ids: &[&'static str]| {
        let with_id = |id: &&str| {
            let mut one = publication("", id);
            one.message.deduplication_id = id.replace('-', "");
            one
        };
        let messages: Vec<_> = ids.iter().map(with_id).collect();
        let outcomes = if in_unit {
            let outcome = commit(&node, vec![publish("x", messages)]).await.unwrap().remove(0);
            let WriteOutcome::Published(all) = outcome else { panic!("{outcome:?}") };
            all
        } else {
            let timeout = Duration::from_secs(5);
            let request = Publish { exchange: "x".to_owned(), messages, timeout };
            node.session.publish(request).await.unwrap().into_iter().map(Result::unwrap).collect()
        };
        let repeated = ids.iter().zip(outcomes).filter(|(_, it)| it.copies[0].duplicate);
        repeated.map(|(id, _)| *id).collect::<String>()
    };
    assert_eq!(duplicates(false, &["a", "-", "b", "a", "-"]).await, "a");
    assert_eq!(duplicates(true, &["c", "-", "b", "c", "d"]).await, "bc");
    assert_eq!(duplicates(false, &["a", "d", "e"]).await, "ad");
    node.pass(290).await;
    assert_eq!(duplicates(false, &["a", "d", "e"]).await, "ade");
    node.pass(20).await;
    assert_eq!(duplicates(false, &["a"]).await + &duplicates(true, &["a", "b"]).await, "a");
    let fetched = node.fetch("log", &[(0, 0)], Duration::ZERO).await.remove(0).unwrap();
    let values: Vec<_> = records(&fetched.batches).into_iter().map(|(.., value)| value).collect();
    assert_eq!(values, ["a", "-", "b", "-", "c", "-", "d", "e", "a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_write_is_named_and_nothing_is_stored() {
    let node = node().await;
    for name in ["jobs", "out"] {
        queue(&node, name, &[]).await;
    }
    node.create("log", 1, Overrides::default()).await;
    let cleanup_policy = Some(CleanupPolicy::Compact);
    node.create("table", 1, Overrides { cleanup_policy, ..Overrides::default() }).await;
    let receipt = leased(&node).await;
    let mandatory = Publication { mandatory: true, ..publication("none", "m") };
    let misspelt = Publication { requires_queues: true, ..publication("otu", "m") };
    let reply = publication("amq.rabbitmq.reply-to.node:1:00", "m");
    let half = publication("jobs", &"x".repeat(UNIT_BYTES_MAX / 2));
    let producer = Some(Producer { id: 1, epoch: 0, base_sequence: 0 });
    for (write, code, text) in [
        (send("jobs", &[]), Code::INVALID_FIELD, "the number of messages is 0"),
        (send("none", &["m"]), Code::UNKNOWN_QUEUE, "(queue \"none\")"),
        (publish("", vec![mandatory]), Code::RETURNED, "to no queue"),
        (publish("", vec![misspelt]), Code::RETURNED, "queue \"otu\" does not exist"),
        (publish("", vec![reply]), Code::UNSUPPORTED, "direct reply"),
        (
            publish("", vec![Publication { cc: vec!["out".to_owned()], ..half }]),
            Code::UNIT_TOO_LARGE,
            "each copy",
        ),
        (produce("log", "m", producer), Code::INVALID_BATCH, "producer id"),
        (produce("table", "m", None), Code::INVALID_BATCH, "record has no key"),
        (settle(&receipt, Action::Extend { lease_ms: 1 }), Code::INVALID_FIELD, "is extend"),
        (settle(&receipt, Action::Return), Code::INVALID_FIELD, "is return"),
        (settle(&receipt, Action::Reject), Code::INVALID_FIELD, "is repeated"),
        (settle("garbage", Action::Reject), Code::INVALID_RECEIPT, "is not a receipt"),
    ] {
        let writes = vec![send("out", &["m"]), settle(&receipt, Action::Acknowledge), write];
        let error = commit(&node, writes).await.unwrap_err();
        assert_eq!(error.code, code, "{error}");
        assert!(error.detail.starts_with("write 2 (") && error.detail.contains(text), "{error}");
    }
    assert_eq!(bodies(&node, "out").await, [""; 0]);
    assert_eq!(node.session.describe_queue("jobs").await.unwrap().counts.leased, 1);
}

#[tokio::test(start_paused = true)]
async fn a_delete_needs_a_current_lease() {
    let node = node().await;
    queue(&node, "jobs", &[]).await;
    let receipt = leased(&node).await;
    let delete = || commit(&node, vec![settle(&receipt, Action::Delete)]);
    assert_eq!(delete().await, Ok(vec![WriteOutcome::Done]));
    assert_eq!(delete().await.unwrap_err().code, Code::TRANSACTION_LEASE_ENDED);
}

#[tokio::test(start_paused = true)]
async fn memory_is_reserved_before_a_message_is_copied() {
    let mut options = Options::default();
    options.produce.in_flight_bytes_max = 1 << 20;
    let node = node_with(options).await;
    for name in ["jobs", "out"] {
        queue(&node, name, &[]).await;
    }
    let message = publication("jobs", &"x".repeat(200 << 10));
    let copied = publish("", vec![Publication { cc: vec!["out".to_owned()], ..message }]);
    let held = node.broker.node().reserve_write(700 << 10).unwrap();
    // Planning does not reach the invalid write.
    let error = commit(&node, vec![copied.clone(), send("none", &["m"])]).await.unwrap_err();
    assert_eq!(error.kind, Kind::Throttled, "{error}");
    drop(held);
    // A unit may exceed the limit if nothing else is in flight.
    commit(&node, vec![copied; 3]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_unit_cannot_multiply_a_send_rate_and_a_refused_one_does_not_use_it() {
    let node = node().await;
    queue(&node, "jobs", &[]).await;
    queue(&node, "out", &[("send_rate_max", "1")]).await;
    let acknowledge = settle(&leased(&node).await, Action::Acknowledge);
    commit(&node, vec![acknowledge.clone()]).await.unwrap();
    for _ in 0..3 {
        let error = commit(&node, vec![send("out", &["m"]), acknowledge.clone()]).await;
        assert_eq!(error.unwrap_err().code, Code::TRANSACTION_LEASE_ENDED);
    }
    commit(&node, vec![send("out", &["m"; 1_000]); 5]).await.unwrap();
    let error = commit(&node, vec![send("out", &["m"])]).await.unwrap_err();
    assert_eq!(error.kind, Kind::Throttled, "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_unit_that_can_never_fit_into_a_queue_is_invalid() {
    let node = node().await;
    queue(&node, "out", &[("length_max", "2")]).await;
    queue(&node, "newest", &[("length_max", "2"), ("overflow", "drop-head")]).await;
    let three = |queue| vec![send(queue, &["a", "b"]), send(queue, &["c"])];
    let error = commit(&node, three("out")).await.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Invalid, Code::INVALID_FIELD), "{error}");
    assert!(error.detail.contains("length_max of 2"), "{error}");
    commit(&node, vec![send("out", &["a", "b"])]).await.unwrap();
    commit(&node, three("newest")).await.unwrap();
}
