//! Tests backing up a live cluster to S3 and restoring it into a new cluster of a different size,
//! including corrupt and incomplete backups.

use std::collections::BTreeMap;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;

use kontiki_client::{Admin, Client, NewRecord, Options, ProducerOptions, SubscribeOptions, v1};
use kontiki_it::s3::{BUCKET, MockS3, SECRET};
use kontiki_it::{Cluster, LaunchConfig, process, read_all, wait};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::damaged_batches::expect_error;
use kontiki_it::fixture::{Fixture, TOPIC};

const QUEUES: [&str; 3] = ["jobs", "dead", "copies"];

fn client(cluster: &Cluster) -> Client {
    let addresses: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
    let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
    Client::new(Options::bootstrap(&addresses)).unwrap()
}

/// Builds a `kontiki backup` command for the mock S3 server and, if given, a cluster.
fn backup(store: &MockS3, cluster: Option<&Cluster>, subcommand: &str) -> Command {
    let mut command = Command::new(process::binary());
    store.configure(&mut command);
    let target = format!("s3://{BUCKET}/of/orders");
    command.args(["--output", "json", "backup", subcommand, &target]);
    if let Some(cluster) = cluster {
        let addresses: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
        command.env("KONTIKI_BOOTSTRAP", addresses.join(","));
    }
    command
}

async fn run(mut command: Command) -> Output {
    let output = tokio::task::spawn_blocking(move || command.output()).await;
    let output = output.unwrap().expect("the command starts");
    for stream in [&output.stdout, &output.stderr] {
        assert!(
            !String::from_utf8_lossy(stream).contains(SECRET),
            "the secret key leaked into the output"
        );
    }
    output
}

async fn run_json(command: Command) -> Value {
    let output = run(command).await;
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}: {error}", output.status);
    serde_json::from_slice(&output.stdout).expect("the output is JSON")
}

async fn run_failing(command: Command, status: i32) -> String {
    let output = run(command).await;
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(status), "{error}");
    error
}

/// Creates queues with messages in every state, an exchange, and a subscription that has read part
/// of a topic.
async fn populate(client: &Client) {
    let admin = client.admin();
    for (queue, settings) in
        [("dead", vec![]), ("jobs", vec![("dead_letter", "dead")]), ("copies", vec![])]
    {
        let settings = settings.iter().map(|(k, v): &(&str, &str)| ((*k).into(), (*v).into()));
        let (queue, settings) = (queue.to_owned(), settings.collect());
        let request = v1::CreateQueueRequest { queue, settings, ..Default::default() };
        admin.create_queue(request).await.unwrap();
    }
    let fanout = v1::Exchange {
        exchange: "all".to_owned(),
        kind: v1::ExchangeKind::Fanout.into(),
        ..Default::default()
    };
    admin.create_exchange(v1::CreateExchangeRequest { exchange: Some(fanout) }).await.unwrap();
    let binding = v1::Binding {
        exchange: "all".to_owned(),
        destination: Some(v1::binding::Destination::Queue("copies".to_owned())),
        ..Default::default()
    };
    admin.bind(v1::BindRequest { binding: Some(binding) }).await.unwrap();
    let message = |number: u64| v1::OutgoingMessage {
        body: vec![b'x'; if number.is_multiple_of(5) { 20_000 } else { 10 }].into(),
        delay_ms: (number > 15).then_some(3_600_000),
        ..Default::default()
    };
    let (queue, messages) = ("jobs".to_owned(), (0..20).map(message).collect());
    admin.send(v1::SendRequest { queue, messages, ..Default::default() }).await.unwrap();
    let request = v1::ReceiveRequest {
        queue: "jobs".to_owned(),
        max_messages: 6,
        lease_ms: 3_600_000,
        wait_ms: 10_000,
        ..Default::default()
    };
    let received = admin.receive(request).await.unwrap().messages;
    let receipts =
        |some: &[v1::IncomingMessage]| some.iter().map(|one| one.receipt.clone()).collect();
    let (queue, receipts_of_two) = ("jobs".to_owned(), receipts(&received[..2]));
    let request = v1::RejectRequest { queue, receipts: receipts_of_two, ..Default::default() };
    admin.reject(request).await.unwrap();
    wait::until("the dead letters", || async {
        let request = v1::DescribeQueueRequest { queue: "dead".to_owned() };
        let dead = admin.describe_queue(request).await.unwrap();
        if dead.available == 2 { Ok(()) } else { Err(format!("{dead:?}")) }
    })
    .await;
    let producer = client.producer(ProducerOptions::default()).await.unwrap();
    let topic = "letters".to_owned();
    let create = v1::CreateTopicRequest { topic, partitions: 2, ..Default::default() };
    admin.create_topic(create).await.unwrap();
    let options = SubscribeOptions { name: "reader".to_owned(), ..SubscribeOptions::default() };
    let subscription = "reader".to_owned();
    let create = v1::CreateSubscriptionRequest {
        subscription,
        pattern: "letters".to_owned(),
        ..Default::default()
    };
    admin.create_subscription(create).await.unwrap();
    let mut reading = client.subscribe(options).await.unwrap();
    for number in 0..40_u32 {
        let record = NewRecord::new("letters", number.to_string()).partition(number % 2);
        producer.send(record).await.unwrap().await.unwrap();
        if number == 9 {
            let mut count = 0;
            while count < 10 {
                let published = reading.next().await.unwrap();
                count += published.records.len();
                reading.acknowledge(&published);
            }
        }
    }
    reading.close().await.unwrap();
    producer.close().await.unwrap();
}

/// Returns the state visible to an administrator and the records of one topic, as lines for
/// comparison.
async fn visible_state(admin: &Admin) -> Vec<String> {
    let mut visible_state = Vec::new();
    for queue in QUEUES {
        let request = v1::DescribeQueueRequest { queue: queue.to_owned() };
        let mut queue = admin.describe_queue(request).await.unwrap();
        queue.consumers = 0;
        let settings: BTreeMap<_, _> = std::mem::take(&mut queue.settings).into_iter().collect();
        visible_state.push(format!("{queue:?} {settings:?}"));
    }
    let bindings = admin.list_bindings(v1::ListBindingsRequest::default()).await.unwrap();
    visible_state.push(format!("{bindings:?}"));
    let request = v1::ListSubscriptionsRequest { lag: true, ..Default::default() };
    let mut durable = admin.list_subscriptions(request).await.unwrap().durable.remove(0);
    durable.attached = None;
    durable.partitions.sort_by_key(|of| of.partition);
    assert!(durable.lag > 0 && durable.lag < 40, "{durable:?}");
    visible_state.push(format!("{durable:?}"));
    for partition in 0..2 {
        let partitions = vec![v1::FetchPartition {
            topic: "letters".to_owned(),
            partition,
            ..Default::default()
        }];
        let fetched = admin.fetch(v1::FetchRequest { partitions, ..Default::default() }).await;
        let fetched = fetched.unwrap().partitions.remove(0);
        assert_eq!(fetched.high_watermark, 20);
        visible_state.push(format!("{:?}", fetched.records));
    }
    visible_state
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_cluster_is_backed_up_and_restored_into_new_cluster() {
    let store = MockS3::start().await;
    let mut fixture = Fixture::start("backup").await;
    populate(&client(&fixture.cluster)).await;
    let before = visible_state(&client(&fixture.cluster).admin()).await;
    let old_id = fixture.cluster.describe().await.cluster_id;
    let known = fixture.ledger.acknowledgements();
    let created = run_json(backup(&store, Some(&fixture.cluster), "create")).await;
    println!("{created}");
    assert_eq!(created["cluster_id"], old_id.as_str());
    fixture.wait_for_progress().await;
    let not_empty_error = run_failing(backup(&store, Some(&fixture.cluster), "restore"), 4).await;
    assert!(not_empty_error.contains("bootstrap a new cluster"), "{not_empty_error}");
    let ledger = Arc::clone(&fixture.ledger);
    fixture.stop_and_verify("backup during writes").await;

    let path = store.flip_bit("/shard-");
    let file = path.strip_prefix("of/orders/").expect("the key has the backup's prefix");
    let verify_error = run_failing(backup(&store, None, "verify"), 1).await;
    assert!(verify_error.contains(file), "error does not name {file}: {verify_error}");
    assert_eq!(run_json(backup(&store, None, "list")).await[0]["state"], "damaged");
    // Without the mark, the restore finds the damage only after it has begun.
    assert_eq!(store.flip_bit("/shard-"), path);
    run_json(backup(&store, None, "verify")).await;
    assert_eq!(store.flip_bit("/shard-"), path);
    let cluster = Cluster::launch("restored", 1, LaunchConfig::default()).await;
    let restore_error = run_failing(backup(&store, Some(&cluster), "restore"), 1).await;
    assert!(restore_error.contains(file), "error does not name {file}: {restore_error}");
    let admin = client(&cluster).admin();
    expect_error(&cluster, "cluster health", "the restore is unfinished");
    expect_error(&cluster, "--timeout 1 export", "is being restored");
    assert_eq!(store.flip_bit("/shard-"), path, "the same object must be repaired");
    assert_eq!(run_json(backup(&store, None, "verify")).await, created);
    // The second restore resumes the failed one.
    run_json(backup(&store, Some(&cluster), "restore")).await;

    assert_eq!(visible_state(&admin).await, before);
    assert_ne!(cluster.describe().await.cluster_id, old_id);
    let read = read_all(&cluster.any_node(), TOPIC, 0).await;
    println!("restored: {}", ledger.check_against(&known, 0, &read));
    let producer = client(&cluster).producer(ProducerOptions::default()).await.unwrap();
    let next = producer.send(NewRecord::new("letters", "next").partition(0)).await.unwrap();
    assert_eq!(next.await.unwrap().offset, Some(20));
    producer.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_backup_is_listed_as_incomplete() {
    let store = MockS3::start().await;
    let cluster = Cluster::launch("interrupted", 1, LaunchConfig::default()).await;
    cluster.create_topic(TOPIC, 4).await;
    store.stall_puts(Some("manifest.json"));
    let mut command = backup(&store, Some(&cluster), "create");
    let mut child = command.stdout(Stdio::null()).spawn().expect("the command starts");
    store.wait_for_stalled_put().await;
    child.kill().expect("the process is running");
    child.wait().expect("the child's status can be read");
    store.stall_puts(None);
    let list = run_json(backup(&store, None, "list")).await;
    assert_eq!((list[0]["state"].as_str(), &list[1]), (Some("incomplete"), &Value::Null));
    let none = run_failing(backup(&store, None, "verify"), 3).await;
    assert!(none.contains("has no backup"), "{none}");
    let created = run_json(backup(&store, Some(&cluster), "create")).await;
    let list = run_json(backup(&store, None, "list")).await;
    let complete: Vec<&Value> =
        list.as_array().unwrap().iter().filter(|one| one["state"] == "complete").collect();
    assert_eq!(complete, [&created]);

    let mut wrong_key = backup(&store, None, "list");
    wrong_key.env("AWS_ACCESS_KEY_ID", "SOMEBODYELSE");
    let denied = run_failing(wrong_key, 1).await;
    assert!(denied.contains("AccessDenied") || denied.contains("403"), "{denied}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_outlasts_throttling_and_dropped_connections() {
    let store = MockS3::start().await;
    let cluster = Cluster::launch("throttled", 1, LaunchConfig::default()).await;
    cluster.create_topic(TOPIC, 1).await;
    store.throttle();
    let created = run_json(backup(&store, Some(&cluster), "create")).await;
    assert_eq!(run_json(backup(&store, None, "list")).await[0], created);
    assert_eq!(run_json(backup(&store, None, "verify")).await, created);
    let restored = Cluster::launch("throttled-restored", 1, LaunchConfig::default()).await;
    store.throttle();
    assert_eq!(run_json(backup(&store, Some(&restored), "restore")).await, created);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_404_of_a_proxy_fails_no_upload_and_hides_no_file() {
    let store = MockS3::start().await;
    let cluster = Cluster::launch("misrouted", 1, LaunchConfig::default()).await;
    run_json(backup(&store, Some(&cluster), "create")).await;
    store.misroute();
    let created = run_json(backup(&store, Some(&cluster), "create")).await;
    store.misroute();
    assert_eq!(run_json(backup(&store, None, "verify")).await, created);
    assert_eq!(run_json(backup(&store, None, "list")).await[1], created);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_leaves_a_locked_backup_intact_until_it_is_unlocked() {
    let store = MockS3::start().await;
    let cluster = Cluster::launch("retention", 1, LaunchConfig::default()).await;
    let create = || {
        let mut command = backup(&store, Some(&cluster), "create");
        command.args(["--keep", "1"]);
        run_json(command)
    };
    let first = create().await;
    store.lock("manifest.json");
    let second = create().await;
    assert_eq!(second["deleted"], json!([]));
    assert!(second["delete_errors"][0].as_str().unwrap().contains("AccessDenied"), "{second}");
    let mut verify = backup(&store, None, "verify");
    verify.args(["--backup", first["backup"].as_str().unwrap()]);
    run_json(verify).await;
    store.lock("no such key");
    let third = create().await;
    assert_eq!(third["deleted"], json!([first["backup"], second["backup"]]));
    let list = run_json(backup(&store, None, "list")).await;
    assert_eq!((&list[0]["backup"], &list[1]), (&third["backup"], &Value::Null));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_signal_deletes_the_unfinished_backup() {
    let cluster = Cluster::launch("signaled", 1, LaunchConfig::default()).await;
    cluster.create_topic(TOPIC, 4).await;
    let interrupt = async |signal| {
        let store = MockS3::start().await;
        store.stall_puts(Some("shard-1/000000.zst"));
        let mut command = backup(&store, Some(&cluster), "create");
        let child = command.stderr(Stdio::piped()).spawn().expect("the command starts");
        store.wait_for_stalled_put().await;
        assert_eq!(run_json(backup(&store, None, "list")).await[0]["state"], "incomplete");
        kill_process(Pid::from_child(&child), signal).expect("the process is running");
        let output = tokio::task::spawn_blocking(|| child.wait_with_output()).await;
        let output = output.unwrap().expect("the child's status can be read");
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && error.contains("interrupted"), "{output:?}");
        assert_eq!(run_json(backup(&store, None, "list")).await, json!([]));
    };
    tokio::join!(interrupt(Signal::INT), interrupt(Signal::TERM));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schedule_has_constant_requests_and_outlasts_archiving_and_a_full_store() {
    let store = MockS3::start().await;
    let cluster = Cluster::launch("schedule", 1, LaunchConfig::default()).await;
    cluster.create_topic(TOPIC, 4).await;
    let command = |verb: &str, flags: &[&str]| {
        let mut command = backup(&store, Some(&cluster), verb);
        command.args(flags);
        command
    };
    let create = || command("create", &["--incremental", "--keep", "3"]);
    let (mut names, mut requests) = (Vec::new(), Vec::new());
    for _ in 0..16 {
        names.push(run_json(create()).await["backup"].clone());
        requests.push(store.take_requests());
    }
    assert!(requests[12..].iter().min() <= requests[1..5].iter().max(), "{requests:?}");

    store.archive("/shard-1/");
    let output = run(create()).await;
    let full: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(full["incremental"], false, "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("was archived"), "{output:?}");

    store.set_full(true);
    assert!(run_failing(create(), 1).await.contains("kontiki backup prune"));
    for flags in [&["--keep", "1", "--dry-run"][..], &["--keep", "1"]] {
        assert_eq!(run_json(command("prune", flags)).await["deleted"], json!(names));
    }
    assert_eq!(run_json(command("list", &[])).await.as_array().unwrap().len(), 1);
    assert_eq!(run_json(command("verify", &[])).await["backup"], full["backup"]);
}
