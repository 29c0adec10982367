//! Tests of discovery, and of the APIs that describe and list transactions.

use kafka_protocol::messages::{
    ApiVersionsRequest, FindCoordinatorRequest, ListTransactionsRequest,
};

use super::*;

/// Returns the error code, node and error message for the transactional id `name`.
pub(super) async fn find(client: &mut Client, version: i16, name: &str) -> (i16, i32, String) {
    let request = FindCoordinatorRequest::default().with_key_type(1);
    let (code, node, message) = if version <= 3 {
        let found = client.call(version, &request.with_key(text(name))).await;
        (found.error_code, found.node_id, found.error_message)
    } else {
        let request = request.with_coordinator_keys(vec![text(name)]);
        let found = client.call(version, &request).await.coordinators.remove(0);
        (found.error_code, found.node_id, found.error_message)
    };
    (code, node.0, message.unwrap_or_default().to_string())
}

/// Returns the listed transactional ids, sorted and separated by spaces.
pub(super) async fn list(client: &mut Client, request: ListTransactionsRequest) -> String {
    let response = client.call(2, &request).await;
    assert_eq!(response.error_code, 0);
    let states = response.transaction_states.iter();
    let mut names: Vec<&str> = states.map(|state| state.transactional_id.as_str()).collect();
    names.sort_unstable();
    names.join(" ")
}

#[tokio::test]
async fn clients_find_the_coordinator_and_the_transaction_version() {
    let (_node, mut client) = setup().await;
    for version in 1..=6 {
        let (code, node, _) = find(&mut client, version, "t").await;
        assert_eq!((code, node), (0, 1));
    }
    let long = "t".repeat(256);
    assert_eq!(
        (find(&mut client, 2, &long).await.0, find(&mut client, 4, &long).await.0),
        (53, 42)
    );
    for version in 3..=4 {
        let response = client.call(version, &ApiVersionsRequest::default()).await;
        let feature = &response.finalized_features[0];
        assert_eq!((feature.name.as_str(), feature.max_version_level), ("transaction.version", 2));
        let metadata = &response.finalized_features[1];
        assert_eq!((metadata.name.as_str(), metadata.max_version_level), ("metadata.version", 27));
        assert_eq!(response.finalized_features_epoch, 10);
    }
}

#[tokio::test]
async fn a_description_has_the_producer_and_the_partitions_of_the_open_transaction() {
    let (node, mut client) = setup().await;
    assert_eq!(describe(&mut client, "t").await.error_code, 105);
    let mut producer = Producer::init(&mut client, "t", Variant::Old).await;
    let empty = describe(&mut client, "t").await;
    assert_eq!((empty.transaction_state.as_str(), empty.transaction_start_time_ms), ("Empty", -1));
    assert_eq!(producer.add(&mut client, 3, &[(TOPIC, 2), (TOPIC, 0)]).await, [0, 0]);
    let open = describe(&mut client, "t").await;
    assert_eq!(
        (open.transaction_state.as_str(), open.transaction_timeout_ms),
        ("Ongoing", TIMEOUT_MS)
    );
    assert_eq!((open.producer_id.0, open.producer_epoch), (producer.id, producer.epoch));
    assert_eq!(
        (open.topics[0].topic.as_str(), &open.topics[0].partitions[..]),
        (TOPIC, &[0, 2][..])
    );
    assert!(open.transaction_start_time_ms > 1_700_000_000_000);
    assert_eq!(producer.commit(&mut client).await, 0);
    await_state(&node, "t", "CompleteCommit").await;
    assert!(describe(&mut client, "t").await.topics.is_empty());
}

#[tokio::test]
async fn lists_are_filtered_by_state_producer_duration_and_pattern() {
    let (node, mut client) = setup().await;
    let idle = Producer::init(&mut client, "app-idle", Variant::Old).await;
    Producer::init(&mut client, "app-open", Variant::Old).await.write(&mut client, 0, "a").await;
    Producer::init(&mut client, "other", Variant::Old).await;
    let all = ListTransactionsRequest::default;
    assert_eq!(list(&mut client, all()).await, "app-idle app-open other");
    let states = all().with_state_filters(vec![text("Ongoing"), text("Sleeping")]);
    assert_eq!(client.call(0, &states).await.unknown_state_filters, [text("Sleeping")]);
    assert_eq!(list(&mut client, states).await, "app-open");
    let producers = all().with_producer_id_filters(vec![ProducerId(idle.id)]);
    assert_eq!(list(&mut client, producers).await, "app-idle");
    let pattern = |pattern: &str| all().with_transactional_id_pattern(Some(text(pattern)));
    assert_eq!(list(&mut client, pattern("app-.*")).await, "app-idle app-open");
    assert_eq!(list(&mut client, pattern("app")).await, "", "the whole id must match");
    assert_eq!(client.call(2, &pattern("(")).await.error_code, 128);
    assert_eq!(list(&mut client, all().with_duration_filter(3_600_000)).await, "");
    kontiki_broker::testing::eventually("the transaction has an age", async || {
        list(&mut node.connect().await, all().with_duration_filter(0)).await == "app-open"
    })
    .await;
}

#[tokio::test]
async fn adding_no_partitions_begins_a_transaction() {
    let (node, mut client) = setup().await;
    let mut producer = Producer::init(&mut client, "t", Variant::Old).await;
    for (commits, state) in [(true, "CompleteCommit"), (false, "CompleteAbort")] {
        assert!(producer.add(&mut client, 3, &[]).await.is_empty());
        assert_eq!(describe(&mut client, "t").await.transaction_state.as_str(), "Ongoing");
        assert_eq!(producer.end(&mut client, commits).await, 0);
        await_state(&node, "t", state).await;
    }
}
