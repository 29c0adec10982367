//! Subscriptions to an event store: wake-ups, checkpoints and slow subscribers.

use std::time::Duration;

use kontiki_base::filters::counting_yields;
use tokio::time::{Instant, sleep};

use super::events_read::{
    STORE, alter, append, append_all, delete, empty_node, keep, names, of_type, pass_seconds,
    sized, store_node, stream, tags, with_store,
};
use super::node::TestNode;
use crate::events::request::{LimitChanges, Poll, Polled, Read, StreamStatus};

const WAIT: Duration = Duration::from_secs(4);

async fn poll(node: &TestNode, read: Read, start: Option<u64>) -> Polled {
    let Read { source, filter, limit, complete_from, .. } = read;
    let poll = Poll { source, filter, start, limit, wait: WAIT, complete_from };
    node.session.poll_events(STORE, poll).await.unwrap()
}

/// Polls as a subscription does after the result `last`.
async fn poll_after(node: &TestNode, read: &Read, last: &Polled) -> Polled {
    poll(node, Read { complete_from: last.complete_from, ..read.clone() }, Some(last.next)).await
}

/// Returns the three sources that select the events `a:T:x`.
fn sources() -> [Read; 3] {
    [stream("a"), tags(&[("x", "")]), Read::default()]
}

fn summary(polled: &Polled) -> (String, u64, bool) {
    (names(&polled.events), polled.next, polled.is_caught_up)
}

#[tokio::test(start_paused = true)]
async fn a_poll_waits_until_an_append_or_its_time_limit() {
    for (read, end) in [(Read::default(), 1), (stream("a"), 0), (tags(&[("x", "")]), 1)] {
        let node = store_node().await;
        let started = Instant::now();
        assert_eq!(summary(&poll(&node, read.clone(), None).await), (String::new(), end, true));
        assert!(started.elapsed() < WAIT);
        assert_eq!(summary(&poll(&node, read.clone(), Some(0)).await), (String::new(), end, true));
        assert!(started.elapsed() >= WAIT);

        let started = Instant::now();
        let appending = async {
            pass_seconds(1).await;
            append(&node, "a:T:x").await;
        };
        let (polled, ()) = tokio::join!(poll(&node, read.clone(), Some(end)), appending);
        assert_eq!(summary(&polled), ("a0".to_owned(), end + 1, true));
        assert!(started.elapsed() < WAIT, "the append ends the wait");
        assert_eq!(summary(&poll(&node, read.clone(), None).await), (String::new(), end + 1, true));
        assert_eq!(poll(&node, read, Some(50)).await.next, 50, "a cursor never moves back");
    }
}

#[tokio::test(start_paused = true)]
async fn appends_to_other_streams_do_not_wake_the_poll_of_a_stream() {
    let node = store_node().await;
    let session = node.session.clone();
    let waiting = tokio::spawn(async move {
        let poll =
            Poll { source: stream("a").source, start: Some(0), wait: WAIT, ..Poll::default() };
        counting_yields(session.poll_events(STORE, poll)).await
    });
    for _ in 0..100 {
        sleep(Duration::from_millis(1)).await;
        append(&node, "b").await;
    }
    append(&node, "a").await;
    let (polled, wake_ups) = waiting.await.unwrap();
    assert_eq!(names(&polled.unwrap().events), "a0");
    assert!(wake_ups < 20, "{wake_ups}");
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_ends_the_wait_of_its_stream() {
    let node = store_node().await;
    append(&node, "a").await;
    let started = Instant::now();
    let deleting = async {
        pass_seconds(1).await;
        delete(&node, "a", true).await;
    };
    let (polled, ()) = tokio::join!(poll(&node, stream("a"), Some(9)), deleting);
    assert_eq!(polled.stream.unwrap().status, StreamStatus::Tombstoned);
    assert!(polled.events.is_empty() && started.elapsed() < WAIT);
}

#[tokio::test(start_paused = true)]
async fn checkpoints_advance_without_matches_and_resuming_skips_nothing() {
    let node = store_node().await;
    let rare = Read { filter: of_type("Rare"), limit: 1, ..Read::default() };
    append(&node, "a a a").await;
    assert_eq!(summary(&poll(&node, rare.clone(), Some(0)).await), (String::new(), 4, true));
    append(&node, "a:Rare a:Rare a a:Rare a").await;
    let mut next = 4;
    for expected in [("a3", 5, false), ("a4", 6, false), ("a6", 8, false), ("", 9, true)] {
        let polled = poll(&node, rare.clone(), Some(next)).await;
        assert_eq!(summary(&polled), (expected.0.to_owned(), expected.1, expected.2));
        next = polled.next;
    }
}

#[tokio::test(start_paused = true)]
async fn checkpoints_advance_across_hidden_and_removed_events() {
    let node = store_node().await;
    append(&node, "a:T:x a:T:x").await;
    append(&node, "a:T:x").await;
    delete(&node, "a", false).await;
    let expected = |next| (String::new(), next, true);
    assert_eq!(summary(&poll(&node, stream("a"), Some(1)).await), expected(3));
    assert_eq!(summary(&poll(&node, tags(&[("x", "")]), Some(2)).await), expected(5));
    pass_seconds(30).await;
    assert_eq!(summary(&poll(&node, Read::default(), Some(2)).await), expected(5));
    append(&node, "a").await;
    assert_eq!(summary(&poll(&node, stream("a"), Some(1)).await), ("a3".to_owned(), 4, true));
    assert_eq!(summary(&poll(&node, Read::default(), Some(2)).await), ("a3".to_owned(), 6, true));
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_gets_the_events_that_are_hidden_after_their_append() {
    let age = LimitChanges { age_ms_max: Some(1_000), ..LimitChanges::default() };
    let truncation = LimitChanges { truncate_before: Some(9), ..LimitChanges::default() };
    for (limits, is_permanent) in [
        (Some(keep(1)), false),
        (Some(age), false),
        (Some(truncation), false),
        (None, false),
        (None, true),
    ] {
        let node = store_node().await;
        append(&node, "a:T:x").await;
        let mut subscriptions = Vec::new();
        for read in sources() {
            subscriptions.push((poll(&node, read.clone(), None).await, read));
        }
        append(&node, "a:T:x a:T:x a:T:x").await;
        match limits {
            Some(limits) => alter(&node, "a", limits).await,
            None => delete(&node, "a", is_permanent).await,
        }
        pass_seconds(2).await;
        for (first, read) in &subscriptions {
            let polled = poll_after(&node, read, first).await;
            assert_eq!(names(&polled.events), "a1 a2 a3", "{limits:?} {read:?}");
            assert!(polled.removed.is_empty() && !polled.has_ended());
        }
        for read in [stream("a"), tags(&[("x", "")])] {
            let visible = if limits == Some(keep(1)) { "a3" } else { "" };
            assert_eq!(names(&poll(&node, read, Some(0)).await.events), visible, "a new one");
        }
        let (first, read) = &subscriptions[0];
        let last = poll_after(&node, read, first).await;
        assert_eq!(poll_after(&node, read, &last).await.has_ended(), is_permanent);
    }
}

#[tokio::test(start_paused = true)]
async fn the_cleanup_spares_recent_events_and_a_later_subscriber_is_told_of_the_gap() {
    let node = store_node().await;
    alter(&node, "a", keep(1)).await;
    let mut subscriptions = Vec::new();
    for read in sources() {
        let first = poll(&node, read.clone(), None).await;
        subscriptions.push((first.clone(), first, read));
    }
    // Several cleanups run between an append and its poll.
    for _ in 0..5 {
        append(&node, "a:T:x a:T:x").await;
        pass_seconds(8).await;
        for (_, last, read) in &mut subscriptions {
            let polled = poll_after(&node, read, last).await;
            assert_eq!((polled.events.len(), polled.removed.len()), (2, 0), "{read:?}");
            *last = polled;
        }
    }
    pass_seconds(30).await;
    for ((first, _, read), count) in subscriptions.iter().zip([1, 9, 9]) {
        let polled = poll_after(&node, read, first).await;
        assert_eq!((names(&polled.events), polled.removed.len()), ("a9".to_owned(), count));
        assert_eq!(polled.removed[count - 1].revision, 8);
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_subscriber_gets_every_event_once_and_in_order() {
    let node = store_node().await;
    let writing = async {
        for _ in 0..100 {
            append(&node, "a b c").await;
            sleep(Duration::from_millis(50)).await;
        }
    };
    let reading = async {
        let (mut positions, mut next) = (Vec::new(), 0);
        while next <= 300 {
            let polled = poll(&node, Read { limit: 20, ..Read::default() }, Some(next)).await;
            positions.extend(polled.events.iter().map(|event| event.position));
            next = polled.next;
            pass_seconds(2).await;
        }
        positions
    };
    let ((), positions) = tokio::join!(writing, reading);
    assert_eq!(positions, (1..=300).collect::<Vec<u64>>());
}

#[tokio::test(start_paused = true)]
async fn without_read_memory_a_subscriber_is_delayed_and_not_dropped() {
    let node = empty_node(|options| options.fetch.response_bytes_max = 1 << 20).await;
    let node = with_store(node).await;
    append_all(&node, vec![sized("a", 900_000)]).await;
    let unsent = node.fetch(STORE, &[(0, 0)], Duration::ZERO).await;
    assert_eq!(summary(&poll(&node, Read::default(), Some(1)).await), (String::new(), 1, false));
    drop(unsent);
    assert_eq!(summary(&poll(&node, Read::default(), Some(1)).await), ("a0".to_owned(), 2, true));
}

#[tokio::test(start_paused = true)]
async fn the_pages_of_stalled_subscribers_hold_client_memory_but_no_read_budget() {
    let node = empty_node(|options| options.fetch.response_bytes_max = 1 << 20).await;
    let node = with_store(node).await;
    append_all(&node, vec![sized("a", 900_000)]).await;
    let mut unsent = Vec::new();
    for _ in 0..3 {
        let polled = poll(&node, Read::default(), Some(1)).await;
        assert_eq!(names(&polled.events), "a0");
        unsent.push(polled);
    }
    let used = node.session.memory().used();
    drop(unsent);
    assert!(used - node.session.memory().used() >= 3 * 900_000);
}

#[tokio::test(start_paused = true)]
async fn a_poll_without_matches_pauses_only_among_many_polls() {
    let node = store_node().await;
    append(&node, "a:T:x").await;
    let pauses = async |tag: &str| {
        let started = Instant::now();
        assert_eq!(poll(&node, tags(&[(tag, "")]), Some(1)).await.next, 2);
        started.elapsed() >= Duration::from_millis(50)
    };
    assert!(!pauses("other").await);
    for _ in 0..1_000 {
        let session = node.session.clone();
        let idle = Poll { start: Some(2), wait: WAIT, ..Poll::default() };
        tokio::spawn(async move { session.poll_events(STORE, idle).await });
    }
    pass_seconds(1).await;
    assert!(pauses("other").await);
    assert!(!pauses("x").await, "events are returned at once");
}
