//! The history of queue messages, across dead-lettering and redrives.

use std::sync::Arc;

use kontiki_storage::memory::Disk;

use super::{TRACKED, assert_warning, find, queues, send};
use crate::Options;
use crate::queues::{Action, FailureReason, GatewayId, NewMessage, Redrive, Settle};
use crate::tests::backups::back_up;
use crate::tests::cluster::three_nodes;
use crate::tests::node::{BEGIN_MS, TestNode, node, node_at};
use crate::tests::routes::ann;
use crate::v1::StepKind::{
    Acknowledged, DeadLettered, Delivered, Dropped, Failed, Redriven, Rejected, Stored,
};
use crate::v1::{MessageState, StepKind, TrackedMessage};

const FAIL: Action = Action::Release { delay_ms: Some(0), failed: true };

/// Starts a node whose queue `jobs` dead-letters to `dead`. Each is tracked if its flag is set.
async fn start(jobs: bool, dead: bool) -> TestNode {
    let node = Box::pin(node()).await;
    node.create_queue("dead", &Vec::from_iter(dead.then_some(TRACKED))).await;
    let settings = [("dead_letter", "dead")].into_iter().chain(jobs.then_some(TRACKED));
    node.create_queue("jobs", &Vec::from_iter(settings)).await;
    node
}

/// Receives and settles a message, and returns its id.
async fn process(node: &TestNode, queue: &str, action: Action) -> String {
    let message = node.receive_one(queue).await;
    let cause = FailureReason { class: "timeout".to_owned(), error: "no reply".to_owned() };
    let cause = (action == FAIL || action == Action::Reject).then(|| Arc::new(cause));
    let settle = Settle { receipt: message.receipt, action, cause };
    node.session.settle(queue, vec![settle]).await.unwrap().remove(0).unwrap();
    message.message_id
}

/// Rejects a message of `jobs`, and returns its id in `dead`.
async fn dead_letter(node: &TestNode) -> String {
    process(node, "jobs", Action::Reject).await;
    node.until("jobs", |queue| queue.counts.moving == 0).await;
    node.session.peek("dead", 0, 1).await.unwrap().messages.remove(0).0.message_id
}

fn kinds(message: &TrackedMessage) -> Vec<StepKind> {
    message.steps.iter().map(|step| step.kind()).collect()
}

#[tokio::test(start_paused = true)]
async fn each_id_of_a_redriven_message_finds_its_whole_history() {
    for chosen in ["order-7", ""] {
        let node = start(true, true).await;
        let first = send(&node, "jobs", chosen).await;
        process(&node, "jobs", FAIL).await;
        let second = dead_letter(&node).await;
        node.run_redrive(Redrive { queue: "dead".to_owned(), ..Redrive::default() }).await;
        node.until("dead", |queue| queue.counts.moving == 0).await;
        let third = process(&node, "jobs", Action::Acknowledge).await;
        send(&node, "jobs", "order-8").await;

        let report = find(&node.session, &first).await;
        assert_eq!((queues(&report), report.warnings.len()), (vec!["jobs", "dead", "jobs"], 0));
        let steps: Vec<_> = report.messages.iter().map(kinds).collect();
        assert_eq!(steps[0], [Stored, Delivered, Failed, Delivered, Rejected, DeadLettered]);
        assert_eq!(steps[1], [Stored, Redriven]);
        assert_eq!(steps[2], [Stored, Delivered, Acknowledged]);
        for (message, id) in report.messages.iter().zip([&first, &second, &third]) {
            assert_eq!((&message.message_id, message.state()), (id, MessageState::Removed));
            assert_eq!(find(&node.session, id).await, report, "{id}");
        }
        if !chosen.is_empty() {
            assert_eq!(find(&node.session, chosen).await, report);
            assert_eq!(find(&node.session, &chosen.to_uppercase()).await.messages, []);
        }

        let figures = node.session.describe_processing("jobs").await.unwrap();
        assert_eq!((figures.sent, figures.processed, figures.failed), (3, 1, 2));
    }
}

#[tokio::test(start_paused = true)]
async fn without_tracking_a_native_id_shows_the_state_and_failures() {
    let node = start(false, false).await;
    let id = send(&node, "jobs", "order-7").await;
    process(&node, "jobs", FAIL).await;
    let leased = node.receive_one("jobs").await;
    let report = find(&node.session, &id).await;
    let message = &report.messages[0];
    assert_eq!((message.state(), message.tracked), (MessageState::Leased, false));
    assert_eq!(kinds(message), [Stored, Delivered, Failed]);
    assert_eq!([&message.steps[2].reason, &message.steps[2].error], ["timeout", "no reply"]);
    assert_warning(&report, "queue \"jobs\" is not tracked: set its track_ms");

    node.reject("jobs", leased.receipt, "").await;
    let dead = node.receive_one("dead").await.message_id;
    assert_eq!(queues(&find(&node.session, &dead).await), ["jobs", "dead"]);

    for unknown in [id.replace("-0", "-1"), id.replace("-0", "-00"), "order-7".to_owned()] {
        let report = find(&node.session, &unknown).await;
        assert_eq!(report.messages, [], "{unknown}");
        assert_warning(&report, "set track_ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_move_to_an_untracked_queue_is_reported() {
    let node = start(true, false).await;
    let id = send(&node, "jobs", "").await;
    dead_letter(&node).await;
    let report = find(&node.session, &id).await;
    assert_eq!(queues(&report), ["jobs"]);
    assert_warning(&report, "went to queue \"dead\", which is not tracked: set its track_ms");
}

#[tokio::test(start_paused = true)]
async fn a_chosen_id_that_equals_a_native_id_is_not_followed() {
    let node = start(true, true).await;
    let first = send(&node, "jobs", "").await;
    let second = dead_letter(&node).await;
    send(&node, "jobs", &first).await;
    assert_eq!(queues(&find(&node.session, &second).await), ["jobs", "dead"]);

    // A move does not turn the chosen id into an earlier native id.
    process(&node, "dead", Action::Acknowledge).await;
    process(&node, "jobs", Action::Reject).await;
    let other = node.receive_one("dead").await.message_id;
    for id in [&second, &other] {
        assert_eq!(queues(&find(&node.session, id).await), ["jobs", "dead"], "{id}");
    }
    assert_eq!(find(&node.session, &first).await.messages.len(), 4);
}

#[tokio::test(start_paused = true)]
async fn the_id_of_a_deduplicated_send_leads_to_the_original() {
    let node = start(true, true).await;
    let attempt = |number| NewMessage {
        deduplication_id: "once".to_owned(),
        gateway_id: Some(GatewayId::Sns([number; 16])),
        ..NewMessage::default()
    };
    node.send("jobs", vec![attempt(0)]).await;
    node.send("jobs", vec![attempt(1)]).await;
    for id in ["01010101-0101-0101-0101-010101010101", "once"] {
        let report = find(&node.session, id).await;
        assert_eq!(Vec::from_iter(report.messages.iter().map(kinds)), [[Stored], [Dropped]]);
        assert_eq!((&*report.messages[1].steps[0].reason, report.warnings.len()), ("duplicate", 0));
    }
    node.send("jobs", (2..80).map(attempt).collect()).await;
    let report = find(&node.session, "once").await;
    assert_eq!((report.messages.len(), report.messages[0].state()), (64, MessageState::Available));

    let original = process(&node, "jobs", Action::Reject).await;
    node.until("dead", |queue| queue.counts.available == 1).await;
    node.until("jobs", |queue| queue.counts.moving == 0).await;
    let dead = process(&node, "dead", Action::Acknowledge).await;
    let report = find(&node.session, "once").await;
    assert_eq!(report.messages.len(), 64);
    for id in [original, dead] {
        assert!(report.messages.iter().any(|message| message.message_id == id), "{id}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_retry_loop_lists_the_live_copy_and_the_newest_of_each_queue() {
    let node = start(true, true).await;
    let first = send(&node, "jobs", "order-7").await;
    for _ in 0..70 {
        process(&node, "jobs", Action::Reject).await;
        node.until("dead", |queue| queue.counts.available == 1).await;
        node.run_redrive(Redrive { queue: "dead".to_owned(), ..Redrive::default() }).await;
        node.until("dead", |queue| queue.counts.moving == 0).await;
    }
    let live = node.receive_one("jobs").await.message_id;
    for id in ["order-7", first.as_str()] {
        let report = find(&node.session, id).await;
        let dead = queues(&report).into_iter().filter(|queue| *queue == "dead").count();
        assert!((31..=33).contains(&dead), "{dead} of {id}");
        assert!(report.messages.iter().any(|message| message.message_id == live), "{id}");
        assert_eq!(report.messages[0].message_id == first, id == first);
        assert_warning(&report, "64 messages");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reused_id_lists_the_newest_messages() {
    let node = start(true, true).await;
    let mut ids = Vec::new();
    for _ in 0..66 {
        ids.push(send(&node, "jobs", "same").await);
    }
    let report = find(&node.session, "same").await;
    assert!(report.messages.iter().map(|message| &message.message_id).eq(&ids[2..]));
    assert_warning(&report, "64 messages");
}

#[tokio::test(start_paused = true)]
async fn an_id_that_a_restore_has_lost_does_not_name_a_new_message() {
    let old = start(true, true).await;
    let kept = send(&old, "jobs", "").await;
    let backup = back_up(&old.session).await;
    let lost = send(&old, "jobs", "").await;
    let new = node_at(Disk::new(), BEGIN_MS + 60_000).await;
    backup.restore(&new.session).await;
    let later = send(&new, "jobs", "").await;
    for (id, count) in [(kept, 1), (lost, 0), (later, 1)] {
        assert_eq!(find(&new.session, &id).await.messages.len(), count, "{id}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_forbidden_message_looks_like_an_unknown_one() {
    let node = start(true, true).await;
    let first = send(&node, "jobs", "order-7").await;
    let second = dead_letter(&node).await;
    let session = ann(&node, &["allow read queue jobs"]).await;
    let report = find(&session, &first).await;
    assert_eq!(queues(&report), ["jobs"]);
    assert!(!format!("{report:?}").contains("dead"), "{report:?}");
    assert_eq!(find(&session, &second).await, find(&session, "unknown").await);

    let session = ann(&node, &["allow describe queue dead"]).await;
    let report = find(&session, "order-7").await;
    assert_eq!(queues(&report), ["jobs"]);
    assert_eq!(report.messages[0].steps.last().unwrap().other_queue, "dead");
}

#[tokio::test(start_paused = true)]
async fn the_figures_are_exported_for_each_queue() {
    let node = start(false, false).await;
    for _ in 0..4 {
        send(&node, "jobs", "").await;
    }
    for action in [FAIL, FAIL, Action::Acknowledge] {
        process(&node, "jobs", action).await;
    }
    let mut registry = prometheus_client::registry::Registry::default();
    node.broker.register_metrics(&mut registry);
    let mut page = String::new();
    prometheus_client::encoding::text::encode(&mut page, &registry).unwrap();
    for (name, expected) in [
        ("messages_sent_total", 4.0),
        ("messages_processed_total", 1.0),
        ("messages_failed_total", 2.0),
        ("processing_timed_total", 1.0),
        ("success_ratio", 0.25),
    ] {
        let series = format!("broker_queue_{name}{{queue=\"jobs\"}} ");
        let value = page.lines().find_map(|line| line.strip_prefix(&series)?.parse::<f64>().ok());
        assert_eq!(value, Some(expected), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_finds_a_message() {
    let cluster = three_nodes(Options::default()).await;
    cluster.nodes[&1].create_queue("jobs", &[TRACKED]).await;
    send(&cluster.nodes[&1], "jobs", "order-7").await;
    for node in cluster.nodes.values() {
        assert_eq!(queues(&find(&node.session, "order-7").await), ["jobs"]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unavailable_shard_causes_a_warning() {
    let node = start(true, true).await;
    send(&node, "dead", "order-7").await;
    send(&node, "jobs", "order-7").await;
    let core = node.broker.node();
    let [dead, jobs] = ["dead", "jobs"].map(|name| core.catalog.locate(name, 0).unwrap().shard);
    assert_ne!(dead, jobs);
    core.raft.shard(dead).unwrap().quarantine("a test stops this replica").await;
    let report = find(&node.session, "order-7").await;
    assert_eq!(queues(&report), ["jobs"]);
    assert_warning(&report, &format!("could not search shard {dead}"));
}
