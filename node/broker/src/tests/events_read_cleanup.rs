//! The removal of hidden events, and what readers, Kafka consumers and backups see afterwards.

use std::time::Duration;

use kontiki_state::partition::events::CLEANUP_ROWS_MAX;
use kontiki_storage::memory::Device;

use super::backups::back_up;
use super::events_read::{
    STORE, alter, append, append_all, delete, empty_node, event, events, found, keep, of_type,
    pages, pass_seconds, sized, store_node, stream, tags,
};
use super::node::{TestNode, eventually, records};
use crate::events::event::NewEvent;
use crate::events::request::{
    Append, AppendOutcome, EventFilter, LimitChanges, Read, StreamStatus,
};

const REMOVED: &str = "broker_events_removed_total";

/// Waits until the events that are hidden now are removed.
async fn clean_up() {
    pass_seconds(30).await;
}

fn everything() -> Read {
    let filter = EventFilter { include_system: true, ..EventFilter::default() };
    Read { filter, ..Read::default() }
}

/// Returns the stream and revision of each removed event that a complete read lists.
async fn removed(node: &TestNode, read: Read) -> Vec<String> {
    let pages = pages(node, Read { complete_from: Some(0), ..read }).await;
    let removed = pages.into_iter().flat_map(|page| page.removed);
    removed.map(|it| format!("{}{}", it.stream, it.revision)).collect()
}

fn stored_bytes(node: &TestNode) -> u64 {
    node.state(STORE, 0).unwrap().bytes
}

/// Returns the offsets that a consumer of the topic gets from `offset` on.
async fn fetched_offsets(node: &TestNode, offset: u64) -> Vec<i64> {
    let fetched = node.fetch(STORE, &[(0, offset)], Duration::ZERO).await.remove(0).unwrap();
    assert_eq!(fetched.next_offset, node.state(STORE, 0).unwrap().log_end_offset.0);
    let offsets = records(&fetched.batches).into_iter().map(|(offset, ..)| offset);
    offsets.filter(|found| found.cast_unsigned() >= offset).collect()
}

#[tokio::test(start_paused = true)]
async fn hidden_events_leave_the_log_and_consumers_skip_the_gaps() {
    let node = store_node().await;
    append_all(&node, vec![sized("a:T:x", 100_000)]).await;
    append(&node, "a:T:x b:T:x a:T:x").await;
    append(&node, "a:T:x").await;
    append(&node, "a:T:x b").await;
    alter(&node, "a", keep(1)).await;
    assert!(stored_bytes(&node) > 100_000);
    clean_up().await;
    assert!(stored_bytes(&node) < 2_000);
    assert_eq!(node.metric(REMOVED), 4);
    assert_eq!(found(&node, everything()).await, "b0 a4 b1 $$a0");
    assert_eq!(found(&node, Read { start: Some(4), end: Some(5), ..everything() }).await, "");
    assert_eq!(found(&node, stream("b")).await, "b0 b1");
    assert_eq!(fetched_offsets(&node, 0).await, [2, 5, 6, 7]);
    assert_eq!(fetched_offsets(&node, 3).await, [5, 6, 7]);

    alter(&node, "a", keep(0)).await;
    assert_eq!(found(&node, stream("a")).await, "a4");
    assert_eq!(found(&node, tags(&[("x", "")])).await, "b0 a4");
}

#[tokio::test(start_paused = true)]
async fn a_raised_limit_shows_the_events_that_are_not_removed_yet() {
    let node = store_node().await;
    append(&node, "a a a").await;
    for (count, expected) in [(1, "a2"), (2, "a1 a2")] {
        alter(&node, "a", keep(count)).await;
        assert_eq!(found(&node, stream("a")).await, expected);
    }
    clean_up().await;
    alter(&node, "a", keep(3)).await;
    assert_eq!(found(&node, stream("a")).await, "a1 a2");
}

#[tokio::test(start_paused = true)]
async fn a_complete_read_lists_exactly_the_removed_events_that_it_selects() {
    let node = store_node().await;
    append(&node, "a:Opened:x b:Opened a:Closed:y b:Closed").await;
    delete(&node, "a", true).await;
    alter(&node, "b", keep(1)).await;
    assert!(removed(&node, Read::default()).await.is_empty());
    clean_up().await;
    for (read, expected) in [
        (Read::default(), "a0 b0 a1"),
        (Read { limit: 1, ..everything() }, "a0 b0 a1"),
        (Read { start: Some(3), ..Read::default() }, "a1"),
        (Read { start: Some(4), ..Read::default() }, ""),
        (Read { end: Some(2), ..Read::default() }, "a0 b0"),
        (Read { filter: of_type("Opened"), ..Read::default() }, "a0 b0"),
        (Read { filter: of_type("Other"), ..Read::default() }, ""),
        (tags(&[("y", "")]), "a1"),
        (tags(&[("x", "Closed")]), ""),
        (stream("b"), "b0"),
        (Read { start: Some(1), ..stream("b") }, ""),
    ] {
        assert_eq!(removed(&node, read.clone()).await.join(" "), expected, "{read:?}");
    }
    let complete = Read { complete_from: Some(0), ..Read::default() };
    let page = pages(&node, complete.clone()).await.remove(0);
    assert!(page.removed.iter().all(|it| (1..=page.removals).contains(&it.removal)));
    let backward = Read { is_backward: true, ..complete };
    assert!(node.session.read_events(STORE, backward).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn many_interleaved_streams_are_cleaned_in_several_commands() {
    let node = store_node().await;
    let names = ["a", "b", "c", "d", "e"];
    for _ in 0..3 {
        append_all(&node, names.iter().cycle().take(1_500).map(|it| event(it)).collect()).await;
    }
    for name in &names[1..] {
        alter(&node, name, keep(1)).await;
    }
    clean_up().await;
    assert_eq!(node.metric(REMOVED), 4 * 899);
    assert_eq!(events(&node, Read::default()).await.len(), 904);
    let complete = Read { complete_from: Some(0), ..Read::default() };
    assert_eq!(events(&node, complete).await.len(), 904);
    assert_eq!(removed(&node, Read::default()).await.len(), 4 * 899);
    assert_eq!(events(&node, stream("a")).await.len(), 900);
    alter(&node, "b", keep(0)).await;
    assert_eq!(found(&node, stream("b")).await, "b899");
}

#[tokio::test(start_paused = true)]
async fn a_large_deletion_does_not_delay_a_later_one() {
    let node = store_node().await;
    for _ in 0..4 {
        append_all(&node, vec![event("a"); 1_500]).await;
    }
    append(&node, "b b").await;
    // The cleanup spares recent events.
    pass_seconds(10).await;
    alter(&node, "a", keep(1)).await;
    alter(&node, "b", keep(1)).await;
    // The commands for `a` are full, except the last, so any other count includes the event of `b`.
    let mut removed = 0;
    for _ in 0..6_000 {
        // Unlike a sleep, this returns while the cleanup is busy.
        tokio::time::advance(Duration::from_millis(10)).await;
        removed = usize::try_from(node.metric(REMOVED)).unwrap();
        if !removed.is_multiple_of(CLEANUP_ROWS_MAX) {
            break;
        }
    }
    assert!(removed % CLEANUP_ROWS_MAX == 1 && removed < 6_000, "{removed}");
    clean_up().await;
    assert_eq!(found(&node, Read::default()).await, "a5999 b1");
}

#[tokio::test(start_paused = true)]
async fn expired_events_are_removed_in_turn_and_the_last_record_after_the_next_append() {
    let node = store_node().await;
    append(&node, "a").await;
    pass_seconds(40).await;
    append(&node, "a").await;
    alter(&node, "a", LimitChanges { age_ms_max: Some(60_000), ..LimitChanges::default() }).await;
    append(&node, "a").await;
    pass_seconds(45).await;
    assert_eq!(found(&node, Read::default()).await, "a1 a2");
    pass_seconds(45).await;
    assert_eq!(found(&node, Read::default()).await, "a2");
    assert_eq!(found(&node, stream("a")).await, "");
    append(&node, "b").await;
    pass_seconds(120).await;
    assert_eq!(found(&node, Read::default()).await, "b0");
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_postpones_only_the_streams_that_need_a_rewrite() {
    let node = store_node().await;
    for batch in ["a kept", "b c b", "a", "c"] {
        append(&node, batch).await;
    }
    // These two batches do not fit into one command.
    for _ in 0..2 {
        append_all(&node, vec![event("c"); 600]).await;
    }
    for name in ["a", "b", "c"] {
        let limits = LimitChanges { age_ms_max: Some(90_000), ..LimitChanges::default() };
        alter(&node, name, limits).await;
    }
    node.disk.faults().set_full(Device::Payloads, true);
    eventually("the node notices the full disk", || node.broker.warning().is_some()).await;
    pass_seconds(150).await;
    assert_eq!(found(&node, Read::default()).await, "a0 kept0 a1");

    node.disk.faults().set_full(Device::Payloads, false);
    pass_seconds(60).await;
    assert_eq!(found(&node, Read::default()).await, "kept0");
}

#[tokio::test(start_paused = true)]
async fn a_soft_deleted_stream_continues_its_revisions_and_ignores_a_late_retry() {
    let node = store_node().await;
    let first = vec![NewEvent { id: "first".to_owned(), ..event("a") }];
    append_all(&node, first.clone()).await;
    delete(&node, "a", false).await;
    assert_eq!(found(&node, stream("a")).await, "");
    append(&node, "a").await;
    assert_eq!(found(&node, stream("a")).await, "a1");
    delete(&node, "a", false).await;
    clean_up().await;
    assert_eq!(found(&node, Read::default()).await, "");

    let retried = append_all(&node, first).await;
    assert_eq!((retried.is_duplicate, retried.position), (true, 1));
    let row = node.session.describe_stream(STORE, "a").await.unwrap();
    assert_eq!((row.status, row.count), (StreamStatus::Deleted, 2));
    append(&node, "a").await;
    assert_eq!(found(&node, stream("a")).await, "a2");
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_survives_cleanup_and_restore() {
    let old = store_node().await;
    append(&old, "a:T:x b:T:x a c c").await;
    delete(&old, "a", true).await;
    append(&old, "b").await;
    clean_up().await;
    alter(&old, "c", keep(1)).await;
    let new = empty_node(|_| {}).await;
    back_up(&old.session).await.restore(&new.session).await;
    // The new node's clock is behind the time of the cleanup that the backup has scheduled.
    pass_seconds(90).await;
    for node in [&old, &new] {
        assert_eq!(found(node, everything()).await, "b0 c1 a2 b1 $$c0");
        assert_eq!(found(node, tags(&[("x", "")])).await, "b0");
        assert_eq!(removed(node, Read::default()).await, ["a0", "a1", "c0"]);
        let page = pages(node, stream("a")).await.remove(0);
        assert_eq!((page.events.len(), page.stream.unwrap().status), (0, StreamStatus::Tombstoned));
        let appends = vec![Append { events: vec![event("a")], ..Append::default() }];
        let outcome = node.session.append_events(STORE, appends).await.unwrap().remove(0);
        assert!(matches!(outcome, Ok(AppendOutcome::Conflict(_))), "{outcome:?}");
        // Both test nodes generate the same sequence of ids.
        append_all(node, vec![NewEvent { id: "new".to_owned(), ..event("b") }]).await;
        assert_eq!(found(node, stream("b")).await, "b0 b1 b2");
    }
}
