//! Counts the commits and log entries of units of work.

use std::collections::BTreeMap;

use kontiki_client::Client;
use kontiki_client::events::{Append, new_event};
use kontiki_client::transactions::Unit;
use kontiki_proto::v1;
use tokio::time::{Instant, sleep};

use crate::setup::{self, Delay, ROUND_TRIP, entries, expect, measure, percentile};

/// Creates queues, and returns one on each of the two shards.
async fn create_queues(client: &Client) -> Vec<String> {
    let mut queues = BTreeMap::new();
    for number in 0..4 {
        let queue = format!("unit-{number}");
        let request = v1::CreateQueueRequest { queue: queue.clone(), ..Default::default() };
        client.admin().create_queue(request).await.unwrap();
        let metadata = client.metadata(&[&queue]).await.unwrap();
        queues.insert(metadata.topics[0].partitions[0].shard, queue);
    }
    assert_eq!(queues.len(), 2, "the queues are spread over the shards");
    queues.into_values().collect()
}

/// Returns a unit that sends one message to each queue.
fn sends(client: &Client, queues: &[String]) -> Unit {
    let mut unit = client.unit();
    for queue in queues {
        let body = setup::body(100).into();
        unit.send(queue, v1::OutgoingMessage { body, ..Default::default() });
    }
    unit
}

/// Like [`sends`], and the unit also appends an event to the default store.
fn append_and_sends(client: &Client, queues: &[String]) -> Unit {
    let mut unit = sends(client, queues);
    unit.append("", Append::new().event(new_event("order-1", "Changed", "{}")));
    unit
}

/// Returns the median number of sequential commits that a unit waits for.
async fn commits(build: impl Fn() -> Unit) -> f64 {
    let mut took = Vec::new();
    for _ in 0..5 {
        // The previous unit completes after its response.
        sleep(ROUND_TRIP * 3).await;
        let (unit, start) = (build(), Instant::now());
        Box::pin(unit.commit()).await.unwrap();
        took.push(start.elapsed());
    }
    percentile(&took, 50, ROUND_TRIP)
}

#[test]
fn a_unit_of_work_takes_one_commit_on_one_shard_and_four_on_two() {
    measure(Delay::RoundTrip, 2, async {
        let client = setup::client();
        let queues = create_queues(&client).await;
        for (shards, least) in [(1, 1.0), (2, 4.0)] {
            let count = commits(|| sends(&client, &queues[..shards])).await;
            expect(&format!("commits of a unit on {shards} shards"), count, least..=least + 0.5);
        }
    });
}

#[test]
fn a_unit_with_events_does_not_wait_for_an_empty_part() {
    measure(Delay::RoundTrip, 2, async {
        let client = setup::client();
        let queues = create_queues(&client).await;
        let alone = commits(|| append_and_sends(&client, &[])).await;
        expect("commits of a unit that only appends", alone, 2.0..=2.5);
        // One of the queues is on the store's shard.
        let first = commits(|| append_and_sends(&client, &queues[..1])).await;
        let second = commits(|| append_and_sends(&client, &queues[1..])).await;
        expect("commits of an append and a send on one shard", first.min(second), 3.0..=3.5);
        expect("commits of an append and a send on two shards", first.max(second), 4.0..=4.5);

        // Recovery takes over only after a second, so the units have completed themselves.
        sleep(ROUND_TRIP * 3).await;
        let unfinished = client.list_transactions("").await.unwrap();
        assert!(unfinished.is_empty(), "{unfinished:?}");
    });
}

#[test]
fn the_completion_of_a_unit_shares_the_first_entry_of_the_next() {
    measure(Delay::None, 2, async {
        let client = setup::client();
        let unit = sends(&client, &create_queues(&client).await);
        Box::pin(unit.commit()).await.unwrap();
        let (before, count) = (entries(), 20);
        for _ in 0..count {
            Box::pin(unit.commit()).await.unwrap();
        }
        let each = (entries() - before) as f64 / f64::from(count);
        expect("entries of a unit on two shards", each, 4.0..=4.5);
    });
}
