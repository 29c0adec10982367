//! Tests the guarantees of subscriptions: every matching record is delivered, through any node and
//! during node failures. A durable subscription resumes at its acknowledged position and has one
//! consumer at a time.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use kontiki_client::{
    Client, NewRecord, Options, ProducerOptions, SubscribeOptions, Subscription, v1,
};
use kontiki_it::{Cluster, process, wait};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use v1::content_filter::Filter;
use v1::start_at::At;

/// Returns one client per node, each with that node first in its bootstrap list.
fn clients(cluster: &Cluster) -> Vec<Client> {
    let addresses: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
    let from = |first: usize| {
        let mut all: Vec<&str> = addresses.iter().map(String::as_str).collect();
        all.rotate_left(first);
        Client::new(Options::bootstrap(&all)).unwrap()
    };
    (0..addresses.len()).map(from).collect()
}

async fn create_topics(client: &Client, names: &[&str]) {
    for name in names {
        let topic = (*name).to_owned();
        let request = v1::CreateTopicRequest { topic, partitions: 2, ..Default::default() };
        client.admin().create_topic(request).await.unwrap();
    }
}

/// Produces the numbers to the topics in round-robin order. Every third record has the header
/// `color: red`.
async fn write(client: &Client, topics: &[&str], numbers: std::ops::Range<u64>) {
    let producer = client.producer(ProducerOptions::default()).await.unwrap();
    for number in numbers {
        let topic = topics[usize::try_from(number).unwrap() % topics.len()];
        let color = if number % 3 == 0 { "red" } else { "blue" };
        let record = NewRecord::new(topic, number.to_string()).header("color", color);
        let record = record.partition(u32::try_from(number / 4 % 2).unwrap());
        producer.send(record).await.unwrap().await.unwrap();
    }
    producer.close().await.unwrap();
}

/// Like [`write`], but runs in the background while the caller kills a node. The last records are
/// held back until the caller signals the kill on the returned channel.
fn write_across_kill(
    client: &Client,
    topics: &'static [&str],
    numbers: std::ops::Range<u64>,
) -> (oneshot::Sender<()>, JoinHandle<()>) {
    let (killed, after_kill) = oneshot::channel();
    let (client, split) = (client.clone(), numbers.end - 24);
    let writer = tokio::spawn(async move {
        write(&client, topics, numbers.start..split).await;
        after_kill.await.unwrap();
        write(&client, topics, split..numbers.end).await;
    });
    (killed, writer)
}

/// The number of deliveries of each number.
type DeliveryCounts = BTreeMap<u64, u32>;

/// Receives and acknowledges records until every number in `wanted` has been delivered.
async fn receive_all(subscription: &mut Subscription, counts: &mut DeliveryCounts, wanted: &[u64]) {
    while wanted.iter().any(|number| !counts.contains_key(number)) {
        let next = tokio::time::timeout(wait::TIMEOUT, subscription.next()).await;
        let missing = wanted.iter().find(|number| !counts.contains_key(number));
        let published =
            next.unwrap_or_else(|_| panic!("timed out waiting for {missing:?}")).unwrap();
        for record in &published.records {
            let value = String::from_utf8(record.value.clone().unwrap().to_vec()).unwrap();
            *counts.entry(value.parse().unwrap()).or_default() += 1;
        }
        subscription.acknowledge(&published);
    }
}

fn red() -> Option<Filter> {
    Some(Filter::Cel("headers.color == 'red'".to_owned()))
}

async fn list(client: &Client) -> v1::ListSubscriptionsResponse {
    let request = v1::ListSubscriptionsRequest { lag: true, ..Default::default() };
    client.admin().list_subscriptions(request).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ephemeral_subscription_misses_nothing_during_node_failures() {
    let mut cluster = Cluster::start_three("subscribe-survive").await;
    let clients = clients(&cluster);
    create_topics(&clients[0], &["events.a", "events.b", "other"]).await;
    let options = SubscribeOptions {
        pattern: "events.*".to_owned(),
        filter: red(),
        ..SubscribeOptions::default()
    };
    let mut subscription = clients[1].subscribe(options).await.unwrap();
    let names = &["events.a", "events.b", "other", "events.a"];
    let mut counts = DeliveryCounts::new();
    for round in 0..3_u32 {
        let from = u64::from(round) * 200;
        let (_, leader) = cluster.leader("events.a", 0).await;
        // Kill the partition's leader in round 0, node 1 in round 1, and node 2 in round 2.
        let victim = if round == 0 { leader } else { round };
        let (killed, writer) = write_across_kill(&clients[0], names, from..from + 200);
        let is_wanted =
            |n: &u64| n.is_multiple_of(3) && names[usize::try_from(n % 4).unwrap()] != "other";
        let wanted: Vec<u64> = (from..from + 200).filter(is_wanted).collect();
        receive_all(&mut subscription, &mut counts, &wanted[..wanted.len() / 4]).await;
        cluster.node(victim).kill();
        killed.send(()).unwrap();
        receive_all(&mut subscription, &mut counts, &wanted).await;
        writer.await.unwrap();
        cluster.node(victim).start();
        cluster.node(victim).wait_ready().await;
    }
    // The client tracks its position, so no record is delivered twice.
    assert!(counts.values().all(|count| *count == 1), "{counts:?}");
    assert!(counts.keys().all(|n| n % 3 == 0 && n % 4 != 2), "{counts:?}");
    let open = wait::until("the ephemeral subscription to be listed", || async {
        let open = list(&clients[2]).await.ephemeral;
        if open.len() == 1 { Ok(open) } else { Err(format!("{open:?}")) }
    })
    .await;
    assert_eq!((open[0].pattern.as_str(), open[0].filter_errors), ("events.*", 0));
    subscription.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn durable_subscription_resumes_at_acknowledged_position() {
    let mut cluster = Cluster::start_three("subscribe-durable").await;
    let clients = clients(&cluster);
    let names = &["orders.a", "orders.b"];
    create_topics(&clients[0], names).await;
    write(&clients[0], names, 0..20).await;
    let create = v1::CreateSubscriptionRequest {
        subscription: "audit".to_owned(),
        pattern: "orders.#".to_owned(),
        syntax: v1::PatternSyntax::Amqp.into(),
        from: Some(v1::StartAt { at: Some(At::Earliest(true)) }),
        ..Default::default()
    };
    clients[0].admin().create_subscription(create).await.unwrap();
    let named = || SubscribeOptions { name: "audit".to_owned(), ..SubscribeOptions::default() };
    let mut counts = DeliveryCounts::new();
    let mut subscription = clients[0].subscribe(named()).await.unwrap();
    let all: Vec<u64> = (0..20).collect();
    receive_all(&mut subscription, &mut counts, &all).await;

    // A durable subscription allows only one consumer. Every node can report which node that
    // consumer is connected to.
    let node = list(&clients[1]).await.durable[0].attached.clone().unwrap().node_id;
    let refused = clients[1].subscribe(named()).await.unwrap_err();
    assert_eq!((refused.kind, refused.code), (v1::ErrorKind::Conflict, 1026));
    assert!(refused.message.contains(&format!("on node {node}")), "{refused}");
    subscription.close().await.unwrap();
    let listed = list(&clients[2]).await.durable.remove(0);
    assert_eq!((listed.lag, listed.partitions.len()), (0, 4), "{listed:?}");
    assert_eq!(listed.attached, None);

    // Kill the consumer's node: another node resumes at the acknowledged position, and no record is
    // missed.
    let mut subscription = clients[1].subscribe(named()).await.unwrap();
    let (killed, writer) = write_across_kill(&clients[0], names, 20..220);
    let all: Vec<u64> = (0..220).collect();
    receive_all(&mut subscription, &mut counts, &all[..60]).await;
    let node = list(&clients[2]).await.durable[0].attached.clone().unwrap().node_id;
    cluster.node(node).kill();
    killed.send(()).unwrap();
    receive_all(&mut subscription, &mut counts, &all).await;
    writer.await.unwrap();
    assert_eq!(counts.len(), 220);
    subscription.close().await.unwrap();
    cluster.node(node).start();
    cluster.node(node).wait_ready().await;

    // Replay from the earliest record.
    let from = Some(At::Earliest(true));
    let replay = SubscribeOptions { reset: true, from, ..named() };
    let mut subscription = clients[2].subscribe(replay).await.unwrap();
    let mut again = DeliveryCounts::new();
    receive_all(&mut subscription, &mut again, &all).await;
    let delete = v1::DeleteSubscriptionRequest { subscription: "audit".to_owned() };
    clients[0].admin().delete_subscription(delete).await.unwrap();
    let ended = tokio::time::timeout(Duration::from_secs(60), async {
        loop {
            if let Err(error) = subscription.next().await {
                break error;
            }
        }
    });
    assert_eq!(ended.await.unwrap().kind, v1::ErrorKind::NotFound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_line_manages_and_reads_subscriptions() {
    let cluster = Cluster::start_stable("subscribe-command-line").await;
    let client = clients(&cluster).remove(0);
    create_topics(&client, &["t.a", "t.b"]).await;
    let addresses: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
    let run = |arguments: &[&str]| {
        let mut command = Command::new(process::binary());
        command.args(arguments).env("KONTIKI_BOOTSTRAP", addresses.join(","));
        let output = command.output().expect("the command starts");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        (output.status.code(), text, error)
    };
    let create = ["subscription", "create", "d", "t.>", "--policy", r#"{"color": ["red"]}"#];
    assert_eq!(run(&create).0, Some(0));
    write(&client, &["t.a", "t.b"], 0..8).await;
    let (status, text, error) = run(&["subscribe", "--name", "d", "--count", "3"]);
    assert_eq!(status, Some(0), "{error}");
    let mut numbers: Vec<&str> = text.lines().collect();
    numbers.sort_unstable();
    assert_eq!(numbers, ["0", "3", "6"]);
    let (_, text, error) = run(&["subscription", "list", "--lag", "--output", "json"]);
    assert!(text.contains(r#""subscription": "d""#), "{text}{error}");
    let all = ["subscribe", "t.*", "--from", "earliest", "--count", "8", "--output", "json"];
    let (_, text, error) = run(&all);
    assert_eq!(text.lines().count(), 8, "{text}{error}");
    let wrong = run(&["subscribe", "t.*", "--filter", "headers.color =="]);
    assert_eq!(wrong.0, Some(2), "{}", wrong.2);
    assert_eq!(run(&["subscription", "delete", "d"]).0, Some(0));
    assert_eq!(run(&["subscription", "delete", "d"]).0, Some(3), "not found");
}
