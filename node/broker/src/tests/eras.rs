//! Tests of clients that outlive a restore from a backup, and still hold receipts or ids that were
//! issued after the backup was taken.

use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_state::queue::QueueSettings;
use kontiki_storage::memory::Disk;
use tokio::time::sleep;

use super::backups::{StoredBackup, back_up};
use super::failures::headers;
use super::node::{BEGIN_MS, TestNode, node, node_at};
use super::old_data::OldNode;
use crate::queues::{Action, Message, Receive, Redrive, Settle, sequence_of};
use crate::{Code, FeatureLevel};

const FIRST_ID: &str = "kontiki.dlq.message-id";

/// Restores a backup into a new cluster, `minutes` after the original was bootstrapped.
async fn restored(backup: &StoredBackup, minutes: i64) -> TestNode {
    let new = node_at(Disk::new(), BEGIN_MS + minutes * 60_000).await;
    backup.restore(&new.session).await;
    new
}

async fn with_jobs() -> TestNode {
    let node = node().await;
    node.create_queue("dead", &[]).await;
    node.create_queue("jobs", &[("dead_letter", "dead"), ("lease_ms", "3600000")]).await;
    node
}

async fn send_and_receive(node: &TestNode, queue: &str) -> Message {
    node.send_one(queue, vec![1]).await;
    node.receive_one(queue).await
}

async fn settle(
    node: &TestNode,
    queue: &str,
    message: &Message,
    action: Action,
) -> Result<(), Code> {
    let settle = Settle { receipt: message.receipt.clone(), action, cause: None };
    let mut settled = node.session.settle(queue, vec![settle]).await.unwrap();
    settled.remove(0).map(drop).map_err(|error| error.code)
}

#[tokio::test(start_paused = true)]
async fn receipts_and_message_ids_stay_unique_across_restores() {
    let old = with_jobs().await;
    let early = back_up(&old.session).await;
    let mut lost = vec![send_and_receive(&old, "jobs").await];
    // Restore the same backup twice. Each restored cluster reuses offset 0 for a new message, and
    // must reject the receipts of the earlier clusters.
    for minutes in [1, 2] {
        let new = restored(&early, minutes).await;
        new.send_one("jobs", vec![2]).await;
        for message in &lost {
            assert_eq!(settle(&new, "jobs", message, Action::Delete).await, Err(Code::LEASE_ENDED));
        }
        lost.push(new.receive_one("jobs").await);
    }
    let ids: BTreeSet<_> = lost.iter().map(|message| &message.message_id).collect();
    assert_eq!(ids.len(), 3);
    assert!(lost.is_sorted_by(|a, b| sequence_of(&a.message_id) < sequence_of(&b.message_id)));
    // A later backup of the original cluster contains `lost[0]`, so only that receipt is valid
    // after restoring it.
    let new = restored(&back_up(&old.session).await, 3).await;
    assert_eq!(settle(&new, "jobs", &lost[2], Action::Delete).await, Err(Code::LEASE_ENDED));
    assert_eq!(settle(&new, "jobs", &lost[0], Action::Acknowledge).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn an_old_lease_does_not_end_a_new_one_of_the_same_message() {
    let old = with_jobs().await;
    old.send_one("jobs", vec![1]).await;
    let backup = back_up(&old.session).await;
    let before = old.receive_one("jobs").await;
    let new = restored(&backup, 1).await;
    let after = new.receive_one("jobs").await;
    assert_eq!(after.message_id, before.message_id);
    assert_eq!(settle(&new, "jobs", &before, Action::Reject).await, Err(Code::LEASE_ENDED));
    assert_eq!(settle(&new, "jobs", &after, Action::Acknowledge).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn messages_keep_ids_and_receipts_through_two_restores() {
    let old = with_jobs().await;
    let first = send_and_receive(&old, "jobs").await;
    let middle = restored(&back_up(&old.session).await, 1).await;
    let second = send_and_receive(&middle, "jobs").await;
    let new = restored(&back_up(&middle.session).await, 2).await;
    for message in [first, second] {
        assert_eq!(settle(&new, "jobs", &message, Action::Reject).await, Ok(()));
        let dead = new.receive_one("dead").await;
        assert_eq!(headers(&dead)["kontiki.dlq.original-id"], message.message_id);
    }
}

#[tokio::test(start_paused = true)]
async fn producers_queues_and_redrives_get_ids_that_no_other_cluster_has_issued() {
    let old = with_jobs().await;
    let backup = back_up(&old.session).await;
    let mut earlier: Vec<(u64, Message, u64)> = Vec::new();
    for node in [old, restored(&backup, 1).await, restored(&backup, 2).await] {
        let (producer, _) = node.session.init_producer(None).await.unwrap();
        node.create_queue("later", &[]).await;
        let message = send_and_receive(&node, "later").await;
        let (queue, target) = ("dead".to_owned(), "jobs".to_owned());
        let redrive = Redrive { queue, target, ..Redrive::default() };
        let redrive = node.session.start_redrive(redrive).await.unwrap();
        for (old_producer, old_message, old_redrive) in &earlier {
            assert!(producer > *old_producer && redrive > *old_redrive);
            assert!(sequence_of(&message.message_id) > sequence_of(&old_message.message_id));
            let next_epoch = node.session.init_producer(Some((*old_producer, 0))).await;
            assert_eq!(next_epoch.unwrap(), (*old_producer, 1), "the producer can continue");
            let deleted = settle(&node, "later", old_message, Action::Delete).await;
            assert_eq!(deleted, Err(Code::INVALID_RECEIPT));
            assert!(node.session.cancel_redrive("dead", *old_redrive).await.is_err());
        }
        earlier.push((producer, message, redrive));
    }
}

/// Receives a message of `jobs` as a push link, and rejects it. Returns its webhook id.
async fn post(node: &TestNode) -> String {
    let (queue, consumer) = ("jobs".to_owned(), "link-a-b-0123abcd".to_owned());
    let receive = Receive { queue, consumer, max: 1, wait_ms: 30_000, ..Receive::default() };
    let message = node.session.receive(receive).await.unwrap().remove(0);
    settle(node, "jobs", &message, Action::Reject).await.unwrap();
    while node.session.describe_queue("jobs").await.unwrap().counts.moving > 0 {
        sleep(Duration::from_millis(10)).await;
    }
    let first = message.headers.iter().find(|it| it.name == FIRST_ID);
    let first = first.map(|it| String::from_utf8_lossy(it.value.as_deref().unwrap()).into_owned());
    first.unwrap_or(message.message_id)
}

/// Redrives all dead letters, and posts the first `count` messages.
async fn post_again(node: &TestNode, count: usize, remove_headers: &[&str]) -> Vec<String> {
    let (queue, target) = ("dead".to_owned(), "jobs".to_owned());
    let remove_headers = remove_headers.iter().map(|it| (*it).to_owned()).collect();
    node.run_redrive(Redrive { queue, target, remove_headers, ..Redrive::default() }).await;
    let mut ids = Vec::new();
    for _ in 0..count {
        ids.push(Box::pin(post(node)).await);
    }
    ids
}

#[tokio::test(start_paused = true)]
async fn webhook_ids_differ_between_clusters_and_survive_restores() {
    let (east, west) = (Box::pin(with_jobs()).await, Box::pin(with_jobs()).await);
    east.send_one("jobs", vec![1]).await;
    let backup = back_up(&east.session).await;
    west.send_one("jobs", vec![2]).await;
    let first = post(&east).await;
    let mut ids = BTreeSet::from([first.clone(), post(&west).await]);
    for minutes in [1, 2] {
        let new = Box::pin(restored(&backup, minutes)).await;
        new.send_one("jobs", vec![3]).await;
        let both = [post(&new).await, post(&new).await];
        assert_eq!(both[0], first);
        let newer = Box::pin(restored(&back_up(&new.session).await, 3)).await;
        assert_eq!(post_again(&newer, 2, &[]).await, both);
        ids.extend(both);
    }
    let renewed = post_again(&east, 1, &[FIRST_ID]).await;
    assert_eq!(post_again(&east, 1, &[]).await, renewed);
    ids.extend(renewed);
    assert!(ids.len() == 5 && ids.iter().all(|it| it.contains('_')), "{ids:?}");

    let seen = headers(&west.receive_one("dead").await);
    assert_eq!(seen[FIRST_ID], seen["kontiki.dlq.original-id"], "only links get qualified ids");
    assert!(!seen.contains_key("kontiki.dlq.qualified"));
}

#[tokio::test(start_paused = true)]
async fn messages_from_before_an_upgrade_keep_their_webhook_ids() {
    // The last level without qualified ids.
    let old = OldNode::at(FeatureLevel(10)).await;
    old.create_queue("dead", QueueSettings::default(), &[]).await;
    let jobs = QueueSettings { dead_letter: Some("dead".to_owned()), ..QueueSettings::default() };
    old.create_queue("jobs", jobs, &["1", "2"]).await;

    let node = old.upgrade().await;
    node.send_one("jobs", vec![3]).await;
    let ids = [post(&node).await, post(&node).await, post(&node).await];
    assert_eq!(ids[..2], ["2-0", "2-1"]);
    assert!(ids[2].starts_with("2-2_"), "{ids:?}");
    assert_eq!(post_again(&node, 3, &[]).await, ids);
}
