//! The positions of events jump after a restore, and the gap counts as neither lag nor loss.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kontiki_state::catalog::{FeatureLevel, FeatureRange};
use kontiki_storage::memory::Disk;
use tokio::time::sleep;

use super::backups::{StoredBackup, back_up};
use super::browse::{offsets, request};
use super::events_read::{
    STORE, append, append_all, delete, event, events, found, names, pass_seconds, stream, tags,
    with_store,
};
use super::groups::offset;
use super::node::{
    BEGIN_MS, TestNode, eventually, node, node_at, node_of_release, record, records,
};
use crate::browse::{Browse, Origin};
use crate::diagnosis::Query;
use crate::events::request::{Poll, Read};
use crate::feeds::{CreateFeed, EventFilter};
use crate::groups::offsets::Offset;
use crate::options::Options;
use crate::subscriptions::{NewSubscription, PatternSyntax, Start};

/// Restores a backup into a new cluster, `minutes` after the original was bootstrapped.
pub(super) async fn restored(backup: &StoredBackup, minutes: i64) -> TestNode {
    let new = node_at(Disk::new(), BEGIN_MS + minutes * 60_000).await;
    backup.restore(&new.session).await;
    new
}

/// Returns a backup of a store with the events `a0` and `a1`.
pub(super) async fn backup_of_two() -> (TestNode, StoredBackup) {
    let old = with_store(node().await).await;
    append(&old, "a:T:x a:T:x").await;
    let backup = back_up(&old.session).await;
    (old, backup)
}

async fn append_one(node: &TestNode) -> u64 {
    append_all(node, vec![event("a:T:x")]).await.position
}

#[tokio::test(start_paused = true)]
async fn a_kept_position_precedes_the_new_events_of_each_restore_of_a_backup() {
    let (old, backup) = Box::pin(backup_of_two()).await;
    append(&old, "a a a a").await;
    let mut kept = 6;
    for minutes in [1, 2] {
        let new = restored(&backup, minutes).await;
        let page = new.session.read_events(STORE, Read::default()).await.unwrap();
        assert_eq!((page.head, page.next), (2, None), "the end needs no new event");
        let poll = Poll { start: Some(kept + 1), wait: Duration::from_secs(9), ..Poll::default() };
        let appending = async {
            sleep(Duration::from_secs(1)).await;
            append_one(&new).await
        };
        let (polled, first) = tokio::join!(new.session.poll_events(STORE, poll), appending);
        let polled = polled.unwrap();
        assert_eq!((names(&polled.events), polled.removed), ("a2".to_owned(), Vec::new()));
        assert!(kept < first && first < 1 << 53, "{first} follows {kept}");
        assert_eq!(append_one(&new).await, first + 1);

        let rest = Read { start: Some(kept + 1), ..Read::default() };
        assert_eq!(found(&new, rest).await, "a2 a3");
        for read in [Read::default(), stream("a"), tags(&[("x", "")])] {
            assert_eq!(found(&new, read).await, "a0 a1 a2 a3");
        }
        kept = first + 1;
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_is_not_in_the_backup_jumps_too_but_a_topic_does_not() {
    let old = node().await;
    old.create("t", 1, Default::default()).await;
    let backup = back_up(&old.session).await;
    let kept = append_one(&with_store(old).await).await;
    let new = with_store(restored(&backup, 1).await).await;
    let first = append_one(&new).await;
    assert!(first > kept);
    assert_eq!(found(&new, Read::default()).await, "a0");
    let fetched = new.fetch(STORE, &[(0, 0)], Duration::ZERO).await.remove(0).unwrap();
    assert_eq!(records(&fetched.batches)[0].0.cast_unsigned(), first - 1);
    assert_eq!(new.produce("t", 0, vec![record(b"x")]).await.unwrap().base_offset, Some(0));
}

#[tokio::test(start_paused = true)]
async fn positions_continue_while_the_previous_release_must_read_the_store() {
    let features = FeatureRange { newest: FeatureLevel::FLOOR, ..FeatureRange::THIS_RELEASE };
    let start = async || {
        let node = Box::pin(node_of_release(features, Disk::new(), Options::default())).await;
        eventually("the node is ready", || node.broker.is_ready().is_ok()).await;
        node
    };
    let (old, new) = (with_store(start().await).await, start().await);
    append(&old, "a").await;
    back_up(&old.session).await.restore(&new.session).await;
    assert_eq!(append_one(&new).await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_jump_is_neither_lag_nor_loss() {
    let new = restored(&Box::pin(backup_of_two()).await.1, 1).await;
    let at = |next| vec![Offset { topic: STORE.to_owned(), ..offset(0, next) }];
    new.session.reset_offsets("g", at(1)).await.unwrap();
    new.create_queue("q", &[]).await;
    let (name, pattern) = ("f".to_owned(), STORE.to_owned());
    let (syntax, start) = (PatternSyntax::Nats, Start::Earliest);
    let subscription =
        NewSubscription { name, pattern, syntax, filter: None, start, if_not_exists: false };
    let (queue, events) = ("q".to_owned(), EventFilter::default());
    let feed = CreateFeed { subscription, queue, start_offset: None, events };
    new.session.create_feed(feed).await.unwrap();
    let head = append_one(&new).await;
    sleep(Duration::from_secs(30)).await;

    assert_eq!(new.session.group_lag("g", None).await.unwrap().0[0].records(), Some(2));
    let feed = new.session.describe_feed("f").await.unwrap().1.remove(0);
    assert_eq!((feed.offset, feed.lag, feed.missed), (head, 0, 0));
    assert_eq!(new.session.describe_queue("q").await.unwrap().counts.available, 3);
    let activity = new.session.activity().await.unwrap();
    assert_eq!(Vec::from_iter(activity.groups().map(|it| it.lag)), [Some(2)]);
    assert_eq!(new.state(STORE, 0).unwrap().records(), 3);
    let described = new.session.describe_topic(STORE).await.unwrap();
    assert_eq!(described.partitions[0].size.unwrap().records, 3);
    let findings = new.session.diagnose(&Query::default()).await.unwrap().findings;
    assert!(findings.iter().all(|it| it.symptom.count < 1 << 32), "{findings:?}");
}

#[tokio::test(start_paused = true)]
async fn a_scan_of_the_topic_passes_a_jump_in_one_part() {
    let new = restored(&Box::pin(backup_of_two()).await.1, 1).await;
    let scan = |origin, max| Browse { topic: STORE.to_owned(), ..request(origin, max) };
    let cursor = new.session.browse_topic(&scan(Origin::Live, 9)).await.unwrap().next.unwrap();
    let last = append_one(&new).await - 1;
    let live = new.session.browse_topic(&Browse { cursor, ..scan(Origin::Live, 9) }).await.unwrap();
    assert_eq!((live.records.len(), live.skipped), (1, 0));
    let page = new.session.browse_topic(&scan(Origin::Newest, 2)).await.unwrap();
    assert_eq!((page.records.len(), page.scanned, page.remaining), (2, 2, Some(1)));
    assert_eq!(offsets(&new, scan(Origin::Newest, 1)).await, [last, 1, 0]);
    assert_eq!(offsets(&new, scan(Origin::Oldest, 1)).await, [0, 1, last]);
}

#[tokio::test(start_paused = true)]
async fn the_events_around_a_jump_are_cleaned_up_and_restored_again() {
    let middle = restored(&Box::pin(backup_of_two()).await.1, 1).await;
    append(&middle, "a").await;
    delete(&middle, "a", false).await;
    append(&middle, "b").await;
    let new = restored(&back_up(&middle.session).await, 60).await;
    append(&new, "b").await;
    new.time_ms.fetch_add(60_000, Ordering::Relaxed);
    pass_seconds(60).await;
    assert_eq!(found(&new, Read::default()).await, "b0 b1");
    let [one, next] = &events(&new, Read::default()).await[..] else { panic!("two events") };
    assert!(next.position > one.position + 1);
    new.session.delete_topic(STORE).await.unwrap();
}
