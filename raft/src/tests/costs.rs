//! The costs and delays of one write, with default settings and a paused clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kontiki_storage::id::NodeId;
use tokio::runtime::{Builder, TaskMeta};
use tokio::time::{Instant, sleep};

use super::pipes::{TestNode, UNLIMITED, cluster};

const MS: Duration = Duration::from_millis(1);

/// Writes every 10 ms, and returns the longest wait for a commit.
async fn write_steadily(leader: &TestNode, count: u32) -> Duration {
    let mut longest = Duration::ZERO;
    for _ in 0..count {
        sleep(MS * 10).await;
        let started = Instant::now();
        leader.submit().await.unwrap();
        longest = longest.max(started.elapsed());
    }
    longest
}

#[tokio::test(start_paused = true)]
async fn at_an_ordinary_rate_one_follower_gets_entries_in_batches() {
    let nodes = cluster(3).await;
    let requests = || nodes[0].raft.0.metrics.append_requests.get();
    let before = requests();
    assert_eq!(write_steadily(&nodes[0], 100).await, Duration::ZERO);
    assert!((100..=130).contains(&(requests() - before)), "{}", requests() - before);
}

#[tokio::test(start_paused = true)]
async fn stalled_followers_delay_a_write_by_much_less_than_the_gather_time() {
    for count in [3, 5] {
        let nodes = cluster(count).await;
        for stalled in nodes[1..].windows(count as usize / 2) {
            let set_rate =
                |rate| stalled.iter().for_each(|it| nodes[0].set_rates_to(it, rate, rate));
            // The number of writes varies, so that the stall begins at any point of a batch.
            for writes in 10..14 {
                write_steadily(&nodes[0], writes).await;
                set_rate(0);
                let longest = write_steadily(&nodes[0], 5).await;
                assert!(longest <= MS * 10, "{longest:?} with {count} nodes");
                set_rate(UNLIMITED);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn neither_a_write_to_all_replicas_nor_a_transfer_waits_for_the_gather_time() {
    let nodes = cluster(3).await;
    for writes in 120..124 {
        write_steadily(&nodes[0], writes).await;
        let started = Instant::now();
        nodes[0].shard.wait_stored(nodes[0].shard.applied(), 3).await.unwrap();
        assert!(started.elapsed() <= MS * 2, "{:?}", started.elapsed());
    }
    for (leader, successor) in [(0, 1), (1, 2), (2, 0), (0, 2), (2, 1), (1, 0)] {
        write_steadily(&nodes[leader], 121 + leader as u32).await;
        let (started, successor) = (Instant::now(), &nodes[successor].shard);
        nodes[leader].shard.transfer_leader(successor.replica()).await.unwrap();
        successor.watch().wait_for(|role| role.ready).await.unwrap();
        assert!(started.elapsed() <= MS * 5, "{:?}", started.elapsed());
    }
}

/// The count includes the tasks of the test's connections and of the committers.
#[test]
fn a_write_polls_few_tasks() {
    let polls = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&polls);
    let count = move |_: &TaskMeta<'_>| {
        counter.fetch_add(1, Ordering::Relaxed);
    };
    let mut builder = Builder::new_current_thread();
    builder.enable_time().start_paused(true).on_before_task_poll(count);
    builder.build().unwrap().block_on(async {
        let nodes = cluster(3).await;
        let before = polls.load(Ordering::Relaxed);
        for _ in 0..100 {
            nodes[0].submit().await.unwrap();
        }
        let per_write = (polls.load(Ordering::Relaxed) - before) / 100;
        assert!(per_write <= 22, "{per_write}");
    });
}

#[tokio::test(start_paused = true)]
async fn the_state_machine_does_not_share_a_task_with_the_heartbeats() {
    let raft = cluster(1).await[0].shard.0.raft.clone();
    let core = raft.with_raft_state(|_| tokio::task::id()).await.unwrap();
    let (sender, machine) = tokio::sync::oneshot::channel();
    let report = async move { sender.send(tokio::task::id()).unwrap() };
    raft.external_state_machine_request(move |_| Box::pin(report)).await.unwrap();
    assert_ne!(machine.await.unwrap(), core);
}

#[tokio::test(start_paused = true)]
async fn a_spare_with_a_shorter_log_does_not_delay_a_failover() {
    for spare in [1, 2] {
        let nodes = cluster(3).await;
        nodes[0].set_rates_to(&nodes[spare], UNLIMITED, 0);
        write_steadily(&nodes[0], 3).await;
        nodes[0].raft.shutdown().await;
        // The pipes stay open, so the followers lose their links through a wrong address.
        let peers =
            |first: &str| (1..).map(NodeId).zip([first, "2", "3"].map(String::from)).collect();
        nodes[2].raft.set_peers(&peers("2"));
        nodes[1].raft.set_peers(&peers("3"));
        let started = Instant::now();
        nodes[3 - spare].shard.watch().wait_for(|role| role.ready).await.unwrap();
        assert!(started.elapsed() < MS * 380, "{:?} with spare {spare}", started.elapsed());
    }
}
