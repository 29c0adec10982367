//! Tests of the aliases and recipients that the queue service records in tracked queues.

use kontiki_records::Header;
use kontiki_state::queue::tracking::{
    self, Alias, Step, StepKind, alias_of, native_alias, sqs_alias,
};
use kontiki_storage::id::Offset;

use super::node::{TestNode, node};
use crate::queues::{GatewayId, NewMessage, Receive, Redrive, offset_of};

const TRACKED: (&str, &str) = ("track_ms", "3600000");

/// Returns the offset and the steps of each message with this alias, newest first.
fn find(node: &TestNode, queue: &str, alias: Alias) -> Vec<(Offset, Vec<Step>)> {
    let core = node.broker.node();
    let at = core.catalog.read(|catalog| {
        let first = catalog.topic_named(queue).unwrap().partitions.first().unwrap();
        (first.shard, first.partition)
    });
    let shard = core.raft.shard(at.0).unwrap();
    let (view, space) = shard.view();
    let track = |offset| tracking::track(view.as_ref(), space, at.1, offset, shard.time_ms());
    let found = tracking::find_alias(view.as_ref(), space, at.1, &alias, 10).unwrap();
    found.into_iter().map(|offset| (offset, track(offset).unwrap().unwrap().steps)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_message_keeps_its_aliases_through_dead_lettering_and_a_redrive() {
    let node = node().await;
    node.create_queue("dead", &[TRACKED]).await;
    node.create_queue("jobs", &[TRACKED, ("dead_letter", "dead")]).await;
    let message = NewMessage {
        headers: vec![Header::new("message-id", "mine")],
        deduplication_id: "once".to_owned(),
        gateway_id: Some(GatewayId::Sns([7; 16])),
        ..NewMessage::default()
    };
    node.send("jobs", vec![message, NewMessage::default()]).await;
    let first = node.receive_one("jobs").await;
    let sqs = sqs_alias(&node.session.origin_id().unwrap(), first.message_id.as_bytes());
    let sns = alias_of(b"07070707-0707-0707-0707-070707070707");
    let given = [alias_of(b"mine"), alias_of(b"once"), sqs, sns];
    node.reject("jobs", first.receipt, "broken").await;
    node.until("dead", |dead| dead.counts.available == 1).await;
    for alias in given.into_iter().chain([native_alias(first.message_id.as_bytes())]) {
        let found = find(&node, "dead", alias);
        assert_eq!((found.len(), found[0].1[0].other_queue.as_str()), (1, "jobs"));
    }
    node.run_redrive(Redrive { queue: "dead".to_owned(), ..Redrive::default() }).await;
    node.until("jobs", |jobs| jobs.counts.available == 2).await;
    for alias in given {
        let found = find(&node, "jobs", alias);
        assert_eq!(found.iter().map(|(offset, _)| offset.0).collect::<Vec<_>>(), [2, 0]);
        assert_eq!(found[0].1[0].other_queue, "dead");
        assert_eq!(found[1].1.last().unwrap().kind, StepKind::DeadLettered);
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_from_an_untracked_queue_has_the_ids_of_its_sender() {
    let node = node().await;
    node.create_queue("dead", &[TRACKED]).await;
    node.create_queue("jobs", &[("dead_letter", "dead")]).await;
    let headers = vec![Header::new("message-id", "mine")];
    node.send("jobs", vec![NewMessage { headers, ..NewMessage::default() }]).await;
    let first = node.receive_one("jobs").await;
    node.reject("jobs", first.receipt, "broken").await;
    node.until("dead", |dead| dead.counts.available == 1).await;
    let sqs = sqs_alias(&node.session.origin_id().unwrap(), first.message_id.as_bytes());
    for alias in [alias_of(b"mine"), sqs] {
        assert_eq!([find(&node, "jobs", alias).len(), find(&node, "dead", alias).len()], [0, 1]);
    }
    assert_eq!(node.session.describe_queue("jobs").await.unwrap().totals.failed, 1);
}

#[tokio::test(start_paused = true)]
async fn a_redriven_message_has_the_sqs_id_of_its_new_queue() {
    let node = node().await;
    node.create_queue("from", &[]).await;
    node.create_queue("to", &[TRACKED]).await;
    node.send("from", vec![NewMessage::default()]).await;
    let [queue, target] = ["from", "to"].map(str::to_owned);
    node.session.start_redrive(Redrive { queue, target, ..Redrive::default() }).await.unwrap();
    let moved = node.receive_one("to").await;
    let sqs = sqs_alias(&node.session.origin_id().unwrap(), moved.message_id.as_bytes());
    assert_eq!(find(&node, "to", sqs).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn concurrent_sends_and_receives_keep_their_own_ids_and_names() {
    let node = node().await;
    node.create_queue("jobs", &[TRACKED]).await;
    let names = ["a", "b", "c", "d"];
    let receives = names.map(|name| {
        let (queue, consumer) = ("jobs".to_owned(), name.to_owned());
        let receive = Receive { queue, consumer, max: 1, wait_ms: 20_000, ..Receive::default() };
        node.session.receive(receive)
    });
    let sends = names.map(|name| {
        let headers = vec![Header::new("message-id", name)];
        node.send("jobs", vec![NewMessage { body: name.into(), headers, ..NewMessage::default() }])
    });
    let (receives, sends) =
        (futures_util::future::join_all(receives), futures_util::future::join_all(sends));
    let (received, _) = tokio::join!(receives, sends);
    for (name, messages) in names.into_iter().zip(received) {
        let message = messages.unwrap().remove(0);
        let (offset, steps) = find(&node, "jobs", alias_of(&message.body)).remove(0);
        assert_eq!(Some(offset), offset_of(&message.message_id));
        assert_eq!(steps[1].consumer, format!("{name} (grpc)"));
    }
}
