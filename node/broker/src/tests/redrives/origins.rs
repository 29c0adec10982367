//! A redriven message returns to the queue in which it failed, with the route that it had there.

use super::*;
use crate::exchanges::{ExchangeKind, Publication};
use crate::inspection::QueueScan;
use crate::tests::exchanges::{bind, exchange, publication, publish};
use crate::tests::failures::headers;

const EXPIRES: (&str, &str) = ("time_to_live_ms", "20");

fn routed_to(queue: &str) -> [(&str, &str); 2] {
    [("dead_letter_exchange", "vhost:/:"), ("dead_letter_routing_key", queue)]
}

/// Rejects the next message of `jobs`, and returns the route that the consumer saw.
async fn fail(node: &TestNode) -> [Option<String>; 3] {
    let message = node.receive_one("jobs").await;
    let mut headers = headers(&message);
    node.reject("jobs", message.receipt, "no").await;
    ["kontiki.exchange", "kontiki.routing-key", "kontiki.cc"].map(|name| headers.remove(name))
}

async fn publish_to(node: &TestNode, queue: &str) {
    exchange(node, "payments", ExchangeKind::Topic).await;
    bind(node, "payments", queue, "#").await;
    let message = Publication { cc: vec!["audit".to_owned()], ..publication("refund", "job") };
    publish(node, "payments", vec![message]).await.remove(0).unwrap();
}

/// Redrives the only message of `dead`, which it selects by the filter of its summary.
async fn redrive_back(node: &TestNode) {
    node.until("dead", |dead| dead.counts.available == 1).await;
    let scan = QueueScan { queue: "dead".to_owned(), ..QueueScan::default() };
    let group = node.session.summarize_queue(scan).await.unwrap().groups.remove(0);
    assert_eq!(group.origin, "jobs");
    let back = Redrive { target: String::new(), filter: group.filter, ..redrive() };
    assert_eq!(node.run_redrive(back).await.progress.moved, 1);
}

#[tokio::test(start_paused = true)]
async fn a_redriven_message_has_the_route_of_its_first_delivery() {
    for first in ["jobs", "direct-delay", "routed-delay"] {
        for is_published in [true, false] {
            let node = node().await;
            node.create_queue("dead", &[]).await;
            node.create_queue("jobs", &routed_to("dead")).await;
            node.create_queue("direct-delay", &[("dead_letter", "jobs"), EXPIRES]).await;
            node.create_queue("routed-delay", &[&routed_to("jobs")[..], &[EXPIRES]].concat()).await;
            match is_published {
                true => publish_to(&node, first).await,
                false => node.send(first, vec![message("job")]).await,
            }
            let route = fail(&node).await;
            for _ in 0..2 {
                redrive_back(&node).await;
                assert_eq!(fail(&node).await, route, "{first} {is_published}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_origin_and_route_survive_a_retry_loop_and_a_redrive_to_another_queue() {
    let node = node().await;
    node.create_queue("dead", &[]).await;
    node.create_queue("delay", &[("dead_letter", "jobs"), EXPIRES]).await;
    node.create_queue("jobs", &routed_to("retry")).await;
    let expires = [("time_to_live_ms", "5000")];
    node.create_queue("retry", &[&routed_to("jobs")[..], &expires].concat()).await;
    publish_to(&node, "delay").await;
    let route = fail(&node).await;
    assert_ne!(fail(&node).await, route);
    node.until("retry", |retry| retry.counts.available == 1).await;
    let aside = Redrive { queue: "retry".to_owned(), target: "dead".to_owned(), ..redrive() };
    node.session.start_redrive(aside).await.unwrap();
    redrive_back(&node).await;
    assert_eq!(fail(&node).await, route);
}
