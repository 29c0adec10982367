//! Tests the guarantees of consumer groups: every record is delivered despite failures, committed
//! offsets never decrease, and a coordinator failover moves no partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use kontiki_client::{
    Begin, Client, Fetched, GroupConsumer, GroupOptions, NewRecord, Options, ProducerOptions, v1,
};
use kontiki_it::{Cluster, LaunchConfig, process, wait};
use tokio_stream::StreamExt as _;

const GROUP: &str = "billing";
const TOPIC: &str = "orders";
const PARTITIONS: u32 = 12;

fn addresses(cluster: &Cluster) -> Vec<String> {
    cluster.addresses().iter().map(ToString::to_string).collect()
}

/// Returns a client whose bootstrap list starts with the node at index `first`.
fn client(cluster: &Cluster, first: usize) -> Client {
    let addresses = addresses(cluster);
    let mut all: Vec<&str> = addresses.iter().map(String::as_str).collect();
    all.rotate_left(first);
    Client::new(Options::bootstrap(&all)).unwrap()
}

/// Produces the numbers to all partitions in round-robin order.
async fn write(client: Client, numbers: std::ops::Range<u32>) {
    let producer = client.producer(ProducerOptions::default()).await.unwrap();
    for number in numbers {
        let record = NewRecord::new(TOPIC, number.to_string()).partition(number % PARTITIONS);
        drop(producer.send(record).await.unwrap());
        if number % 50 == 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    producer.close().await.unwrap();
}

/// Returns the group's coordinator: the leader of the shard that the group name hashes to.
async fn coordinator(cluster: &Cluster) -> u32 {
    wait::until("the coordinator", || async {
        let described = cluster.describe().await;
        let shards = described.shards.iter().filter(|shard| shard.shard != 0).count();
        let shard = 1 + crc32c::crc32c(GROUP.as_bytes()) % u32::try_from(shards).unwrap();
        let leader = described.shards.iter().find(|one| one.shard == shard).map(|one| one.leader);
        leader.filter(|leader| *leader != 0).ok_or("none")
    })
    .await
}

async fn offsets(client: &Client) -> BTreeMap<(String, u32), u64> {
    let request = v1::DescribeGroupRequest { group: GROUP.to_owned(), after: None };
    let described = client.admin().describe_group(request).await.unwrap();
    let committed = described.offsets.into_iter().filter(|one| one.committed_ms != 0);
    committed.map(|one| ((one.topic, one.partition), one.offset)).collect()
}

/// A `kontiki consume --group` process and the file that receives its output.
struct Consumer(Child, std::path::PathBuf);

impl Consumer {
    fn start(cluster: &Cluster, number: usize) -> Self {
        let path = cluster.directory().join(format!("consumer-{number}"));
        let mut command = Command::new(process::binary());
        command.args(["consume", TOPIC, "--group", GROUP, "--from", "earliest"]);
        let mut addresses = addresses(cluster);
        addresses.rotate_left(number);
        command.env("KONTIKI_BOOTSTRAP", addresses.join(","));
        command.stdout(std::fs::File::create(&path).unwrap()).stderr(Stdio::null());
        Self(command.spawn().expect("the command starts"), path)
    }

    fn numbers(&self) -> Vec<u32> {
        let text = std::fs::read_to_string(&self.1).unwrap();
        let whole = text.rfind('\n').map_or("", |end| &text[..end]);
        whole.lines().map(|line| line.parse().unwrap()).collect()
    }

    fn kill(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.kill();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_records_are_read_when_consumer_and_coordinator_are_killed() {
    let mut cluster = Cluster::start_three("groups-survive").await;
    cluster.create_topic(TOPIC, PARTITIONS).await;
    let mut consumers: Vec<Consumer> =
        (0..3).map(|number| Consumer::start(&cluster, number)).collect();
    let watcher = client(&cluster, 1);
    // Wait for all members; otherwise the first consumer could read everything before the others
    // have joined.
    wait::until("three members with partitions", || async {
        let request = v1::DescribeGroupRequest { group: GROUP.to_owned(), after: None };
        let described = watcher.admin().describe_group(request).await;
        let members = described.map_err(|error| error.to_string())?.members;
        let assigned = members.iter().filter(|member| !member.partitions.is_empty()).count();
        if assigned == 3 { Ok(()) } else { Err(format!("{members:?}")) }
    })
    .await;
    let writer = tokio::spawn(write(client(&cluster, 0), 0..12_000));
    let read = |consumers: &[Consumer]| -> BTreeSet<u32> {
        consumers.iter().flat_map(Consumer::numbers).collect()
    };
    wait::until("all three consumers to read records", || async {
        let counts: Vec<usize> = consumers.iter().map(|one| one.numbers().len()).collect();
        if counts.iter().all(|count| *count > 0) { Ok(()) } else { Err(format!("{counts:?}")) }
    })
    .await;
    let mut committed = offsets(&watcher).await;
    consumers[0].kill();
    let victim = coordinator(&cluster).await;
    cluster.node(victim).kill();
    writer.await.unwrap();
    let started = Instant::now();
    while read(&consumers).len() < 12_000 {
        let count = read(&consumers).len();
        assert!(started.elapsed() < wait::TIMEOUT, "only {count} of 12000 records were read");
        let now = offsets(&watcher).await;
        for (at, offset) in &committed {
            assert!(
                now.get(at) >= Some(offset),
                "committed offset of {at:?} decreased from {offset}: {now:?}"
            );
        }
        committed = now;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let duplicates = consumers.iter().map(|one| one.numbers().len()).sum::<usize>() - 12_000;
    println!("12000 records read by three consumers, one killed; {duplicates} of them twice");
    // Eventually every record that was read is committed.
    wait::until("the final commits", || async {
        let total: u64 = offsets(&watcher).await.values().sum();
        if total == 12_000 { Ok(()) } else { Err(format!("{total} of 12000")) }
    })
    .await;
}

/// Waits until a member has exactly `count` partitions, and returns the time elapsed since `since`.
async fn wait_for_partitions(
    consumer: &mut GroupConsumer,
    count: usize,
    since: Instant,
) -> Duration {
    while consumer.assignment().count() != count {
        let event = tokio::time::timeout(wait::TIMEOUT, consumer.next_event()).await;
        event.expect("the assignment changes in time").expect("the consumer is still a member");
    }
    since.elapsed()
}

/// Polls a member's events and discards them until an error occurs.
async fn poll_until_error(mut consumer: GroupConsumer) {
    loop {
        if let Err(error) = consumer.next_event().await {
            println!("group member stopped: {error}");
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn join_rebalances_but_coordinator_failover_does_not() {
    let mut cluster = Cluster::start_three("groups-move").await;
    cluster.create_topic(TOPIC, PARTITIONS).await;
    let join = async |cluster: &Cluster, first| {
        let options = GroupOptions::new(GROUP, &[TOPIC]);
        client(cluster, first).join_group(options).await.unwrap()
    };
    let mut first = join(&cluster, 0).await;
    wait_for_partitions(&mut first, 12, Instant::now()).await;
    tokio::spawn(poll_until_error(first));
    let started = Instant::now();
    let mut second = join(&cluster, 1).await;
    let took = wait_for_partitions(&mut second, 6, started).await;
    println!("a new member received its partitions after {took:?}");

    // After a coordinator failover, no member loses partitions and commits succeed again.
    let victim = coordinator(&cluster).await;
    let started = Instant::now();
    cluster.node(victim).kill();
    let offset = |topic: &str, partition| v1::GroupOffset {
        topic: topic.to_owned(),
        partition,
        ..Default::default()
    };
    let assigned: Vec<v1::GroupOffset> =
        second.assignment().map(|(topic, partition, _)| offset(topic, partition)).collect();
    second.commit_offsets(assigned).await.expect("the consumer is still a member");
    println!("a commit was confirmed {:?} after the coordinator was killed", started.elapsed());
    let quiet = tokio::time::timeout(Duration::from_secs(3), second.next_event()).await;
    assert!(quiet.is_err(), "the assignment must not change: {quiet:?}");
    let mut third = join(&cluster, 2).await;
    tokio::spawn(poll_until_error(second));
    wait_for_partitions(&mut third, 4, Instant::now()).await;
    third.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn static_member_survives_delayed_join_requests_of_its_earlier_streams() {
    let cluster = Cluster::start_three("groups-delayed").await;
    cluster.create_topic(TOPIC, PARTITIONS).await;
    let client = client(&cluster, 0);
    let mut options = GroupOptions::new(GROUP, &[TOPIC]);
    options.instance = "first".to_owned();
    let mut consumer = client.join_group(options).await.unwrap();
    wait_for_partitions(&mut consumer, 12, Instant::now()).await;

    let request = v1::DescribeGroupRequest { group: GROUP.to_owned(), after: None };
    let described = client.admin().describe_group(request).await.unwrap();
    let member = v1::join_group_request::Member {
        group: GROUP.to_owned(),
        topics: vec![TOPIC.to_owned()],
        member_id: described.members[0].member_id.clone(),
        instance: "first".to_owned(),
        ..Default::default()
    };
    let address = format!("http://{}", addresses(&cluster)[1]);
    let channel = tonic::transport::Endpoint::new(address).unwrap().connect().await.unwrap();
    let mut groups = v1::groups_client::GroupsClient::new(channel);
    for _ in 0..50 {
        let join = v1::JoinGroupRequest { member: Some(member.clone()), ..Default::default() };
        let requests = tokio_stream::once(join).chain(tokio_stream::pending());
        let mut responses = groups.join(requests).await.unwrap().into_inner();
        responses.message().await.unwrap().expect("the coordinator accepts the request");
    }

    write(client.clone(), 0..1).await;
    let read = tokio::time::timeout(wait::TIMEOUT, consumer.next()).await;
    read.expect("the record arrives in time").expect("the consumer is still a member");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_line_describes_and_resets_groups() {
    let cluster = Cluster::start_stable("groups-command-line").await;
    cluster.create_topic(TOPIC, PARTITIONS).await;
    write(client(&cluster, 0), 0..120).await;
    let addresses = addresses(&cluster).join(",");
    let run = |arguments: &[&str]| {
        let mut command = Command::new(process::binary());
        command.args(arguments).env("KONTIKI_BOOTSTRAP", &addresses);
        let output = command.output().expect("the command starts");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        (output.status.code(), text, String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let lag = || {
        let (status, text, error) = run(&["group", "describe", GROUP, "--output", "json"]);
        assert_eq!(status, Some(0), "{error}");
        let described: serde_json::Value = serde_json::from_str(&text).unwrap();
        (described["lag"].as_u64(), text)
    };
    let some = ["consume", TOPIC, "--group", GROUP, "--from", "earliest", "--count", "45"];
    let (status, text, error) = run(&some);
    assert_eq!((status, text.lines().count()), (Some(0), 45), "{error}");
    let (total, before) = lag();
    assert_eq!(total, Some(75), "{before}");
    let file = cluster.directory().join("before.json");
    std::fs::write(&file, &before).unwrap();

    let (status, text, error) = run(&["consume", TOPIC, "--group", GROUP, "--until-end"]);
    assert_eq!((status, text.lines().count()), (Some(0), 75), "{error}");
    assert_eq!(lag().0, Some(0));
    for (flags, expected) in [
        (vec!["--from", "earliest", "--dry-run"], 0),
        (vec!["--from", "earliest"], 120),
        (vec!["--from", "4"], 72),
        (vec!["--by", "-1", "--topic", TOPIC, "--partition", "0,1"], 74),
        (vec!["--from-file", file.to_str().unwrap()], 75),
        (vec!["--from", "latest"], 0),
    ] {
        let (status, text, error) = run(&[&["group", "reset", GROUP], &flags[..]].concat());
        assert_eq!(status, Some(0), "{flags:?}: {text}{error}");
        assert_eq!(lag().0, Some(expected), "{flags:?}: {text}");
    }
    let (_, text, error) = run(&["group", "list", "--lag"]);
    assert!(text.lines().any(|line| line.starts_with(GROUP)), "{text}{error}");
    assert_eq!(run(&["group", "delete", GROUP]).0, Some(0));
    assert_eq!(run(&["group", "delete", GROUP]).0, Some(3), "not found");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_commits_all_but_the_records_returned_last() {
    let cluster = Cluster::start_stable("groups-close").await;
    cluster.create_topic(TOPIC, PARTITIONS).await;
    let client = client(&cluster, 0);
    write(client.clone(), 0..2).await;
    let mut consumer = client.join_group(GroupOptions::new(GROUP, &[TOPIC])).await.unwrap();
    let (first, last) = (next(&mut consumer).await, next(&mut consumer).await);
    consumer.close().await.unwrap();
    let committed = offsets(&client).await;
    let offset = |fetched: &Fetched| committed[&(TOPIC.to_owned(), fetched.partition)];
    assert_eq!((offset(&first), offset(&last)), (1, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_first_start_of_a_group_skips_records() {
    let cluster = Cluster::start_stable("groups-first-start").await;
    cluster.create_topic(TOPIC, PARTITIONS).await;
    let client = client(&cluster, 0);
    write(client.clone(), 0..PARTITIONS).await;
    let options = GroupOptions { begin: Begin::Latest, ..GroupOptions::new(GROUP, &[TOPIC]) };
    client.join_group(options.clone()).await.unwrap().close().await.unwrap();
    assert_eq!(offsets(&client).await.into_values().collect::<Vec<_>>(), [1; 12]);

    let request = v1::AddPartitionsRequest { topic: TOPIC.to_owned(), partitions: PARTITIONS + 1 };
    client.admin().add_partitions(request).await.unwrap();
    wait::until("a write to the added partition", || async {
        let record = NewRecord::new(TOPIC, "added").partition(PARTITIONS);
        client.unit().produce(record).commit().await.map_err(|error| error.to_string())
    })
    .await;
    let fetched = next(&mut client.join_group(options).await.unwrap()).await;
    assert_eq!((fetched.partition, fetched.records[0].offset), (PARTITIONS, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_without_a_leader_does_not_block_the_first_start() {
    let config = Some("[cluster]\nreplication_factor = 1\n".to_owned());
    let launch = LaunchConfig { config, ..LaunchConfig::default() };
    let mut cluster = Cluster::launch("groups-no-leader", 3, launch).await;
    cluster.create_topic(TOPIC, PARTITIONS).await;
    let client = client(&cluster, 0);
    write(client.clone(), 0..PARTITIONS).await;
    let catalog = cluster.describe().await.shards.into_iter().find(|it| it.shard == 0).unwrap();
    let (needed, mut leaders) = ([catalog.leader, coordinator(&cluster).await], Vec::new());
    for partition in 0..PARTITIONS {
        leaders.push((partition, cluster.leader(TOPIC, partition).await.1));
    }
    let (down, victim) = *leaders.iter().find(|(_, node)| !needed.contains(node)).unwrap();
    let (up, _) = *leaders.iter().find(|(_, node)| *node != victim).unwrap();
    cluster.node(victim).kill();

    let options = GroupOptions { begin: Begin::Latest, ..GroupOptions::new(GROUP, &[TOPIC]) };
    let mut consumer = client.join_group(options).await.unwrap();
    // The end of `down` is unknown at the first start, so none of its records is skipped.
    for (partition, first) in [(up, 1), (down, 0)] {
        if partition == down {
            cluster.node(victim).start();
            cluster.wait_ready().await;
        }
        // The consumer is not polled meanwhile, so the record precedes any end that it looks up.
        write(client.clone(), partition..partition + 1).await;
        let mut fetched = next(&mut consumer).await;
        // The node's other partitions start at their oldest records too.
        while fetched.partition != partition && leaders.contains(&(fetched.partition, victim)) {
            fetched = next(&mut consumer).await;
        }
        assert_eq!((fetched.partition, fetched.records[0].offset), (partition, first));
    }
}

async fn next(consumer: &mut GroupConsumer) -> Fetched {
    let read = tokio::time::timeout(wait::TIMEOUT, consumer.next()).await;
    read.expect("the record arrives in time").expect("the consumer is still a member")
}
