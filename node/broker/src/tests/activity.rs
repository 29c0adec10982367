//! Cluster-wide activity statistics.

use kontiki_state::settings::Overrides;

use super::cluster::three;
use super::node::{TestNode, node, record};
use crate::Options;
use crate::activity::SeenActivity;

impl TestNode {
    /// Polls the activity statistics until they satisfy a condition.
    async fn sees(&self, what: &str, is_so: impl Fn(&SeenActivity) -> bool) -> SeenActivity {
        let looked = async {
            loop {
                let seen = self.broker.activity().await.expect("the session is permitted");
                if is_so(&seen) {
                    return seen;
                }
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(60), looked).await.expect(what)
    }
}

#[tokio::test]
async fn every_node_sees_what_is_in_all_of_them() {
    let cluster = three(Options::default()).await;
    let first = &cluster.nodes[&1];
    for at in 0..6 {
        let dead_letter = if at == 0 { "" } else { "jobs.0" };
        first.create_queue(&format!("jobs.{at}"), &[("dead_letter", dead_letter)]).await;
        first.send_one(&format!("jobs.{at}"), vec![7; 1_000]).await;
    }
    for node in cluster.nodes.values() {
        let all_known = |seen: &SeenActivity| {
            let known = |queue: &crate::activity::QueueActivity| queue.content.is_some();
            seen.queues().count() == 6 && seen.queues().all(known)
        };
        let seen = node.sees("all queues are reported", all_known).await;
        for queue in seen.queues() {
            let content = queue.content.expect("checked by `all_known`");
            assert_eq!((content.available, content.leased), (1, 0), "{queue:?}");
            assert!(content.bytes > 1_000 && content.oldest_ms.is_some(), "{queue:?}");
            assert_eq!(queue.has_dead_letters, queue.queue == "jobs.0");
        }
        assert_eq!(seen.silent(), [0; 0]);
    }
    cluster.cut(3);
    first.sees("node 3 is unresponsive", |seen| seen.silent() == [3]).await;
}

#[tokio::test]
async fn what_comes_and_goes_is_seen_as_long_as_it_does() {
    let node = node().await;
    node.create("orders", 2, Overrides::default()).await;
    node.create_queue("jobs", &[]).await;
    node.sees("both", |seen| seen.topics().count() == 1 && seen.queues().count() == 1).await;
    for _ in 0..5 {
        node.produce("orders", 0, vec![record(b"x"), record(b"y")]).await.expect("write succeeds");
        node.send_one("jobs", b"resize".to_vec()).await;
        node.receive_one("jobs").await;
    }
    let flows = |seen: &SeenActivity| {
        let topic = seen.topics().next().and_then(|topic| topic.flow);
        let queue = seen.queues().next().and_then(|queue| queue.flow);
        topic.is_some_and(|flow| flow.records_in > 0.0 && flow.bytes_in > flow.records_in)
            && queue.is_some_and(|flow| flow.records_in > 0.0 && flow.bytes_out > 0.0)
    };
    let seen = node.sees("throughput is reported", flows).await;
    assert_eq!(seen.topics().next().and_then(|topic| topic.stored).map(|it| it.0), Some(10));
    let rests = |seen: &SeenActivity| {
        let flow = seen.topics().next().and_then(|topic| topic.flow);
        flow.is_some_and(|flow| flow.records_in == 0.0)
    };
    node.sees("throughput drops to zero", rests).await;
}
