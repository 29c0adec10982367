//! Tests `kontiki cluster add-shards` under load: records, groups, idempotency keys and prepared
//! units survive the growth, and a restore into a cluster that was bootstrapped with either count.

use std::collections::BTreeSet;
use std::process::{Command, Output};

use kontiki_client::transactions::{Decision, Expected};
use kontiki_client::{Client, NewRecord, Options, v1};
use kontiki_it::fixture::{Fixture, TOPIC};
use kontiki_it::scratch::ScratchDir;
use kontiki_it::{Cluster, LaunchConfig, process};

/// Enough names that some would map to another shard if the added ones counted.
const NAMES: u64 = 12;
const SHARDS: u32 = 8;

fn addresses(cluster: &Cluster) -> Vec<String> {
    cluster.addresses().iter().map(ToString::to_string).collect()
}

fn client(cluster: &Cluster) -> Client {
    let addresses = addresses(cluster);
    let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
    Client::new(Options::bootstrap(&addresses)).unwrap()
}

async fn output(cluster: &Cluster, arguments: &[&str]) -> Output {
    let mut command = Command::new(process::binary());
    command.args(arguments).env("KONTIKI_BOOTSTRAP", addresses(cluster).join(","));
    tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap()
}

/// Runs a command that must succeed, and returns its standard output.
async fn run(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = output(cluster, arguments).await;
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Commits an offset for each of several groups, under an idempotency key of the same name.
async fn write_names(client: &Client) {
    for number in 0..NAMES {
        let name = format!("name-{number}");
        let offset =
            v1::GroupOffset { topic: TOPIC.to_owned(), offset: number, ..Default::default() };
        let mut unit = client.unit();
        unit.commit_offset(&name, offset, Expected::None).key(name.as_str());
        unit.commit().await.unwrap();
    }
}

async fn check_names(client: &Client) {
    for number in 0..NAMES {
        let name = format!("name-{number}");
        let partitions = vec![v1::TopicPartition { topic: TOPIC.to_owned(), partition: 0 }];
        let positions = client.fetch_stable_offsets(&name, partitions).await.unwrap();
        assert_eq!(positions[0].offset, Some(number), "{name}");
        let key = client.describe_key(&name).await.unwrap();
        assert!(key.is_some_and(|key| key.committed), "{name}");
    }
}

/// Prepares a unit that writes one record to each partition of a topic.
async fn prepare(client: &Client, topic: &str, partitions: u32) {
    let mut unit = client.unit();
    for partition in 0..partitions {
        unit.produce(NewRecord::new(topic, "prepared").partition(partition));
    }
    unit.key(topic).prepare().await.unwrap();
}

/// Commits the units that were prepared before and after the growth, and checks their records.
async fn commit_prepared(cluster: &Cluster) {
    let client = client(cluster);
    let prepared = client.list_prepared("").await.unwrap();
    assert_eq!(prepared.len(), 2, "{prepared:?}");
    for unit in prepared {
        client.decide_transaction(&unit.transaction_id, Decision::Commit).await.unwrap();
    }
    for (topic, partitions) in [("before", 4), ("after", SHARDS)] {
        for partition in 0..partitions {
            let nodes = cluster.any_node();
            let read =
                nodes.retry("offsets", |api| async move { api.offsets(topic, partition).await });
            assert_eq!(read.await, (0, 1), "{topic}/{partition}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_grows_under_load_and_is_restored_with_either_count() {
    let scratch = ScratchDir::new("added-shards-backups");
    let (during, after) = (scratch.path().join("during"), scratch.path().join("after"));
    let backups = after.to_str().unwrap();
    let mut fixture = Fixture::start("added-shards").await;
    let source = client(&fixture.cluster);
    write_names(&source).await;
    fixture.cluster.create_topic("before", 4).await;
    prepare(&source, "before", 4).await;
    fixture.cluster.add_node().await;

    let cluster = &fixture.cluster;
    let grow = ["cluster", "add-shards", "--per-node", "2"];
    let back_up = ["backup", "create", during.to_str().unwrap()];
    let (grown, _) = tokio::join!(run(cluster, &grow), run(cluster, &back_up));
    assert!(grown.ends_with("The cluster has 8 shards\n"), "{grown}");
    let repeated = run(cluster, &["cluster", "add-shards", "--total", "8"]).await;
    assert_eq!(repeated, "The cluster has 8 shards\n");
    let decrease = output(cluster, &["cluster", "add-shards", "--total", "7"]).await;
    assert_eq!(decrease.status.code(), Some(2));

    cluster.create_topic("after", SHARDS).await;
    let mut shards = BTreeSet::new();
    for partition in 0..SHARDS {
        shards.insert(cluster.leader("after", partition).await.0);
    }
    assert_eq!(shards, (1..=SHARDS).collect());
    prepare(&source, "after", SHARDS).await;
    check_names(&source).await;
    run(cluster, &["backup", "create", backups]).await;
    commit_prepared(cluster).await;
    fixture.wait_for_progress().await;
    fixture.stop_and_verify("added shards").await;

    for count in [4, SHARDS] {
        let config = Some(format!("[cluster]\nshards = {count}\n"));
        let launch = LaunchConfig { config, ..LaunchConfig::default() };
        let cluster = Cluster::launch("added-shards-restored", 1, launch).await;
        run(&cluster, &["cluster", "add-shards", "--total", "8"]).await;
        run(&cluster, &["backup", "restore", backups]).await;
        check_names(&client(&cluster)).await;
        commit_prepared(&cluster).await;
    }
}
