//! The permission `browse`, which shows contents and consumes nothing.

use super::node::node;
use super::routes::{ann, is_permitted, rule};
use crate::inspection::QueueScan;
use crate::queues::{Action, Receive, Redrive, Settle};
use crate::{Kind, Operation, Protocol, Routing};

#[tokio::test(start_paused = true)]
async fn browsing_consumes_nothing_in_any_protocol() {
    let node = node().await;
    node.create_queue("jobs", &[]).await;
    node.send_one("jobs", b"job".to_vec()).await;
    let (receipt, queue) = (node.receive_one("jobs").await.receipt, || "jobs".to_owned());
    let user = ann(&node, &["allow browse any *"]).await;
    for ann in Protocol::ALL.map(|protocol| user.with_protocol(protocol)) {
        assert_eq!(ann.peek("jobs", 0, 1).await.unwrap().messages.len(), 1);
        let scan = || QueueScan { queue: queue(), max: 1, ..QueueScan::default() };
        assert!(ann.scan_queue(scan()).await.is_ok() && ann.summarize_queue(scan()).await.is_ok());
        assert!(ann.can(Operation::Fetch, "orders") && ann.can(Operation::GetSchemaVersion, "s"));

        let settle = Settle { receipt: receipt.clone(), action: Action::Acknowledge, cause: None };
        let permitted = [
            is_permitted(
                ann.receive(Receive { queue: queue(), max: 1, ..Receive::default() }).await,
            ),
            is_permitted(ann.settle("jobs", vec![settle]).await),
            is_permitted(ann.purge_queue("jobs").await),
            is_permitted(ann.start_redrive(Redrive { queue: queue(), ..Redrive::default() }).await),
            is_permitted(
                ann.commit_offsets("g", Default::default(), vec![], Routing::Forward).await,
            ),
        ];
        assert_eq!(permitted, [false; 5]);
    }
}

#[tokio::test(start_paused = true)]
async fn browsing_is_allowed_and_denied_with_reading() {
    let node = node().await;
    let rules = [
        "allow read queue a",
        "allow all queue b",
        "deny read queue b",
        "allow browse queue c",
        "deny read queue c",
    ];
    let ann = ann(&node, &rules).await;
    assert_eq!(["a", "b", "c"].map(|queue| ann.can(Operation::Peek, queue)), [true, false, false]);
    let refused = node.session.add_rule(rule("deny browse queue a")).await;
    assert_eq!(refused.unwrap_err().kind, Kind::Invalid);
}

#[test]
fn kafka_clients_see_the_browsing_of_a_topic_as_reading() {
    use kontiki_state::catalog::access::RuleRow;

    let acls = |text| RuleRow { number: 1, rule: rule(text), created_ms: 0, acl: None }.acls();
    assert_eq!(acls("allow browse topic orders"), acls("allow read topic orders"));
}
