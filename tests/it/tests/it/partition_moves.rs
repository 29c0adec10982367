//! Tests `kontiki topic move`, `queue move` and `cluster rebalance --partitions`.

use std::collections::BTreeSet;

use kontiki_client::{Client, NewRecord, Options};
use kontiki_it::Cluster;
use serde_json::{Value, json};

use crate::command_line::{expect_success, kontiki};

const PARTITIONS: u32 = 8;

fn run(cluster: &Cluster, command: &str) -> String {
    expect_success(&kontiki(cluster, &Vec::from_iter(command.split(' '))).output().unwrap())
}

fn run_json(cluster: &Cluster, command: &str) -> Value {
    serde_json::from_str(&run(cluster, &format!("{command} --output json"))).unwrap()
}

fn exit_status(cluster: &Cluster, command: &str) -> Option<i32> {
    kontiki(cluster, &Vec::from_iter(command.split(' '))).output().unwrap().status.code()
}

/// Returns the shard of each partition of the topic.
async fn shards(cluster: &Cluster) -> Vec<u32> {
    let mut shards = Vec::new();
    for partition in 0..PARTITIONS {
        shards.push(cluster.leader("orders", partition).await.0);
    }
    shards
}

/// Appends ten records to each partition.
async fn write(client: &Client) {
    let mut unit = client.unit();
    for number in 0..10 * PARTITIONS {
        let record = NewRecord::new("orders", format!("order {number}"));
        unit.produce(record.partition(number % PARTITIONS));
    }
    unit.commit().await.unwrap();
}

/// Returns all records, with their partitions, offsets and timestamps.
fn read(cluster: &Cluster) -> BTreeSet<String> {
    run(cluster, "consume orders --until-end --output json").lines().map(str::to_owned).collect()
}

async fn move_one_partition(cluster: &Cluster) {
    let before = shards(cluster).await;
    let route = format!("orders/2 from shard {} to shard 5", before[2]);
    let command = "topic move orders --partition 2 --to-shard 5";
    assert_eq!(run(cluster, &format!("{command} --dry-run")), format!("Would move {route}\n"));
    assert_eq!(shards(cluster).await, before);
    assert_eq!(exit_status(cluster, "topic move orders"), Some(2));
    assert_eq!(exit_status(cluster, "topic move orders --partition 8"), Some(3));
    assert_eq!(exit_status(cluster, "topic move orders --partition 2 --to-shard 9"), Some(3));
    assert_eq!(exit_status(cluster, "queue move orders"), Some(2));

    let moved = run(cluster, command);
    assert!(moved.ends_with(&format!("Moved {route}\n")), "{moved}");
    assert_eq!(shards(cluster).await[2], 5);
    assert_eq!(run(cluster, command), "Nothing to move: it is already on shard 5\n");
    assert_eq!(run(cluster, "topic move orders --cancel"), "No move is running\n");
}

fn move_a_queue_with_a_lease(cluster: &Cluster) {
    let leased = run_json(cluster, "queue receive jobs --lease 10min --wait 20s");
    assert_eq!(leased[0]["body"], "first");
    let moved = &run_json(cluster, "queue move jobs")["moves"][0];
    assert_eq!((&moved["state"], &moved["finished"]), (&json!("moved"), &json!(true)), "{moved}");
    assert_eq!(moved["to_shard"], 6, "the first empty shard");
    let rest = run_json(cluster, "queue receive jobs --count 10 --wait 20s");
    assert_eq!((rest.as_array().unwrap().len(), &rest[0]["body"]), (1, &json!("second")));
    run(cluster, &format!("queue ack jobs {}", leased[0]["receipt"].as_str().unwrap()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_and_queues_move_to_added_shards() {
    let cluster = Cluster::start_stable("partition-moves").await;
    let address = cluster.addresses()[0].to_string();
    let client = Client::new(Options::bootstrap(&[&address])).unwrap();
    cluster.create_topic("orders", PARTITIONS).await;
    write(&client).await;
    run(&cluster, "queue create jobs");
    run(&cluster, "queue send jobs first");
    run(&cluster, "queue send jobs second");
    let records = read(&cluster);
    assert_eq!(records.len(), 80);
    let balanced = run(&cluster, "cluster rebalance --partitions");
    assert_eq!(balanced, "No partitions need to move\n");
    run(&cluster, "cluster add-shards --total 8");
    cluster.wait_until_stable(3).await;

    move_one_partition(&cluster).await;
    move_a_queue_with_a_lease(&cluster);

    let before = shards(&cluster).await;
    let planned = run_json(&cluster, "cluster rebalance --partitions --dry-run");
    assert_eq!(planned["moves"].as_array().unwrap().len(), 3, "{planned}");
    assert_eq!(shards(&cluster).await, before);
    run(&cluster, "cluster rebalance --partitions --wait 2min");
    assert_eq!(BTreeSet::from_iter(shards(&cluster).await), (1..=8).collect());
    assert_eq!(run(&cluster, "cluster rebalance --partitions"), balanced);
    assert_eq!(run_json(&cluster, "cluster describe")["partition_moves"], json!([]));

    assert_eq!(read(&cluster), records);
    write(&client).await;
    let appended = read(&cluster);
    assert!(appended.len() == 160 && appended.is_superset(&records), "{appended:?}");
}
