//! A redrive to a queue on another shard keeps due and expiry times while the leaders change.

use bytes::Bytes;
use kontiki_client::v1;
use kontiki_simulation::cluster::StopMode;
use kontiki_state::catalog::{Catalog, PartitionPlacement};
use kontiki_state::queue::read;
use v1::peek_response::Standing;

use crate::setup::{Situation, client};

const SOURCE: &str = "old";
const TARGET: &str = "new";
const MESSAGES: u64 = 300;
/// The redrive then takes 30 s, which leaves time for all faults.
const MESSAGES_PER_SECOND: u32 = 10;
const DELAY_MS: u64 = 60_000;
const TIME_TO_LIVE_MS: u64 = 63_000;
/// The distance of each check from the due or expiry time.
const MARGIN_MS: u64 = 1_000;

/// A third of the messages are only delayed, a third only expire, and the others do both.
fn message(number: u64) -> v1::OutgoingMessage {
    v1::OutgoingMessage {
        body: number.to_string().into(),
        delay_ms: (number % 3 != 1).then_some(DELAY_MS),
        time_to_live_ms: (number % 3 != 2).then_some(TIME_TO_LIVE_MS),
        ..Default::default()
    }
}

#[test]
fn a_redrive_keeps_due_and_expiry_times_through_leader_changes() {
    let mut it = Situation::start_with(3, |params| params.cluster.shards = 2);
    it.run(fill_source());
    let sent_at = it.cluster.now();
    let wait_until = |it: &mut Situation, after_ms: u64| {
        assert!(it.cluster.now() < sent_at + after_ms, "too late for the check at {after_ms} ms");
        while it.cluster.now() < sent_at + after_ms {
            it.wait_ms(1);
        }
    };
    // If the move restarted a timer, even that of the first message would miss its check.
    wait_until(&mut it, 3 * MARGIN_MS);
    redrive_with_faults(&mut it);

    let messages = || (0..MESSAGES).map(message);
    wait_until(&mut it, DELAY_MS - MARGIN_MS);
    it.run(async move {
        let standing = |it: v1::OutgoingMessage| match it.delay_ms {
            Some(_) => (it.body, Standing::Scheduled),
            None => (it.body, Standing::Available),
        };
        assert_eq!(peek().await, Vec::from_iter(messages().map(standing)), "before the due time");
    });
    for after_ms in [DELAY_MS + MARGIN_MS, TIME_TO_LIVE_MS - MARGIN_MS] {
        wait_until(&mut it, after_ms);
        it.run(async move {
            let available = messages().map(|it| (it.body, Standing::Available));
            assert_eq!(peek().await, Vec::from_iter(available), "after {after_ms} ms");
        });
    }
    wait_until(&mut it, TIME_TO_LIVE_MS + MARGIN_MS);
    it.run(async move {
        let lasting = messages().filter(|it| it.time_to_live_ms.is_none());
        let mut expected = Vec::from_iter(lasting.map(|it| it.body));
        expected.sort();
        assert_eq!(receive_sorted().await, expected, "after the expiry time");
    });
}

/// Moves all messages. Meanwhile, each queue's leader hands over once, and is killed once.
fn redrive_with_faults(it: &mut Situation) {
    let [source, target] = [SOURCE, TARGET].map(|queue| {
        let placement = |catalog: &Catalog| catalog.topic_named(queue).unwrap().partitions[0];
        it.broker(1).unwrap().with_catalog(placement)
    });
    assert_ne!(source.shard, target.shard, "a move within one shard is a single command");
    it.run(start_redrive());
    let is_unfinished = |it: &Situation| unsettled(it, source).is_some_and(|left| left > 0);
    for is_kill in [false, true] {
        for (queue, other) in [(source, target), (target, source)] {
            // The target has stored a batch, and the source will send it again unless it learns so.
            it.until("a batch that is in both queues", |it| {
                let counts = unsettled(it, source).zip(unsettled(it, target));
                counts.is_some_and(|(left, arrived)| left + arrived > MESSAGES)
            });
            let shard = queue.shard.0;
            let leader = it.cluster.leader(shard).unwrap();
            if is_kill {
                it.cluster.stop(leader, StopMode::Killed);
            } else {
                let leaders = [Some(leader), it.cluster.leader(other.shard.0)];
                let to_node = (1..=3).find(|node| !leaders.contains(&Some(*node))).unwrap();
                it.run(async move {
                    let request = v1::TransferLeadershipRequest { shard, to_node };
                    client().admin().transfer_leadership(request).await.unwrap();
                });
            }
            it.until("a new leader", |it| {
                it.cluster.leader(shard).is_some_and(|node| node != leader)
                    && it.cluster.leader(other.shard.0).is_some()
            });
            assert!(is_unfinished(it), "the redrive has ended before the new leader began");
            it.cluster.start(leader);
            it.wait_healthy();
        }
    }
    // The rest may take longer than one step of a test.
    it.until("half of the redrive", |it| unsettled(it, source).is_some_and(|it| it < MESSAGES / 2));
    it.until("the end of the redrive", |it| unsettled(it, source) == Some(0));
    it.run(expect_completed_redrive());
}

/// Returns the number of messages that a queue's leader has, including those in transfer.
fn unsettled(it: &Situation, queue: PartitionPlacement) -> Option<u64> {
    let (view, space) = it.replica(it.cluster.leader(queue.shard.0)?, queue.shard)?.view();
    Some(read::queue(view.as_ref(), space, queue.partition).unwrap()?.unsettled)
}

async fn fill_source() {
    let admin = client().admin();
    for queue in [SOURCE, TARGET] {
        let create = v1::CreateQueueRequest { queue: queue.to_owned(), ..Default::default() };
        admin.create_queue(create).await.unwrap();
    }
    let (queue, messages) = (SOURCE.to_owned(), (0..MESSAGES).map(message).collect());
    admin.send(v1::SendRequest { queue, messages, ..Default::default() }).await.unwrap();
}

async fn start_redrive() {
    let request = v1::RedriveRequest {
        queue: SOURCE.to_owned(),
        target: TARGET.to_owned(),
        messages_per_second: MESSAGES_PER_SECOND,
        ..Default::default()
    };
    client().admin().start_redrive(request).await.unwrap();
}

async fn expect_completed_redrive() {
    let request = v1::ListRedrivesRequest { queue: SOURCE.to_owned() };
    let task = client().admin().list_redrives(request).await.unwrap().redrives.remove(0);
    let v1::RedriveProgress { moved, stranded, .. } = task.progress.unwrap();
    assert_eq!((task.status(), moved, stranded), (v1::RedriveStatus::Completed, MESSAGES, 0));
}

/// Returns the body and the standing of each message in the target.
async fn peek() -> Vec<(Bytes, Standing)> {
    let queue = TARGET.to_owned();
    let request = v1::PeekRequest { queue, max_messages: 1_000, ..Default::default() };
    let peeked = client().admin().peek(request).await.unwrap().messages;
    peeked.iter().map(|it| (it.message.as_ref().unwrap().body.clone(), it.standing())).collect()
}

/// Returns the bodies of all messages that the target delivers.
async fn receive_sorted() -> Vec<Bytes> {
    let (admin, mut bodies) = (client().admin(), Vec::new());
    loop {
        let (queue, max_messages, wait_ms) = (TARGET.to_owned(), 1_000, 200);
        let request = v1::ReceiveRequest { queue, max_messages, wait_ms, ..Default::default() };
        let messages = admin.receive(request).await.unwrap().messages;
        if messages.is_empty() {
            bodies.sort();
            return bodies;
        }
        bodies.extend(messages.into_iter().map(|message| message.body));
    }
}
