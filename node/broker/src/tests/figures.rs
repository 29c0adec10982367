//! Per-topic, per-subscription and per-queue metrics.

use std::sync::atomic::Ordering;

use kontiki_state::settings::Overrides;

use super::node::{TestNode, eventually, node, record};
use crate::subscriptions::Subscribe;

impl TestNode {
    /// Returns a subscription's lag in records and in seconds.
    fn behind(&self, name: &str) -> Option<(u64, u64)> {
        let of = |figure| {
            self.shown(&format!("broker_subscription_behind_{figure}{{subscription=\"{name}\"}}"))
        };
        of("records").zip(of("seconds"))
    }

    fn of_topic(&self, figure: &str, topic: &str) -> Option<u64> {
        self.shown(&format!("topic_{figure}_total{{topic=\"{topic}\"}}"))
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_shows_what_it_lacks_and_a_topic_what_comes_and_goes() {
    let node = node().await;
    node.create("t", 2, Overrides::default()).await;
    node.create_subscription("billing", "t").await;
    eventually("the lag is exported", || node.behind("billing") == Some((0, 0))).await;
    for partition in [0, 1, 1] {
        node.produce("t", partition, vec![record(b"x")]).await.expect("write succeeds");
    }
    node.time_ms.fetch_add(90_000, Ordering::SeqCst);
    eventually("the lag grows", || node.behind("billing").is_some_and(|it| it.0 == 3)).await;
    assert_eq!(node.of_topic("produced_records", "t"), Some(3));
    assert_eq!(node.of_topic("fetched_records", "t"), Some(0));

    let subscribe = Subscribe { name: "billing".to_owned(), ..Subscribe::default() };
    let mut subscribed = node.broker.subscribe(subscribe).await.expect("subscribe succeeds");
    subscribed.credit(10).expect("the credit is within the limit");
    let mut records = 0;
    while records < 3 {
        let said = subscribed.next().await.expect("no error").expect("the node runs");
        if let crate::subscriptions::Output::Records { position, records: new } = said {
            records += new.len();
            subscribed.acknowledge(&position);
        }
    }
    subscribed.close().await.expect("close commits the position");
    eventually("the lag is zero again", || node.behind("billing") == Some((0, 0))).await;
    assert_eq!(node.of_topic("fetched_records", "t"), Some(3));
}

#[tokio::test(start_paused = true)]
async fn a_queue_shows_how_many_of_its_messages_died() {
    let node = node().await;
    node.create_queue("dead", &[]).await;
    node.create_queue("jobs", &[("dead_letter", "dead")]).await;
    for _ in 0..2 {
        node.send_one("jobs", b"poison".to_vec()).await;
        let message = node.receive_one("jobs").await;
        node.reject("jobs", message.receipt, "no").await;
    }
    let name = "broker_queue_dead_letters_total{queue=\"jobs\"}";
    eventually("both are counted", || node.shown(name) == Some(2)).await;
    assert_eq!(node.shown(&name.replace("jobs", "dead")), None);
}
