//! Tests units of work through the Rust client: atomicity across shards, the exactly-once
//! processors under node failures, and prepared units across a restart and a restore.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use kontiki_client::transactions::{Decision, Expected, IdempotencyKey, Step, Unit, WriteResult};
use kontiki_client::{
    Begin, Client, Failure, Fetched, GroupOptions, NewRecord, Options, WorkerOptions, v1,
};
use kontiki_it::api::Api;
use kontiki_it::scratch::ScratchDir;
use kontiki_it::{Cluster, LaunchConfig, process, wait};
use tokio::sync::watch;
use v1::ErrorKind;

/// Enough partitions that a topic spans several shards.
const PARTITIONS: u32 = 6;
const GROUP: &str = "copiers";

fn options(cluster: &Cluster) -> Options {
    let addresses: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
    let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
    Options::bootstrap(&addresses)
}

fn client(cluster: &Cluster) -> Client {
    Client::new(options(cluster)).unwrap()
}

/// Creates the topics `input` and `output` and the queues `jobs` and `done`, and returns a client.
async fn create_resources(cluster: &Cluster) -> Client {
    let client = client(cluster);
    for (topic, queue) in [("input", "jobs"), ("output", "done")] {
        cluster.create_topic(topic, PARTITIONS).await;
        let request = v1::CreateQueueRequest { queue: queue.to_owned(), ..Default::default() };
        client.admin().create_queue(request).await.unwrap();
    }
    client
}

fn message(body: impl Into<Bytes>) -> v1::OutgoingMessage {
    v1::OutgoingMessage { body: body.into(), ..Default::default() }
}

fn offset(offset: u64) -> v1::GroupOffset {
    v1::GroupOffset { topic: "input".to_owned(), offset, ..Default::default() }
}

/// Adds each number to the partition `number % PARTITIONS` of a topic.
fn produce(unit: &mut Unit, topic: &str, numbers: std::ops::Range<u32>) {
    for number in numbers {
        unit.produce(NewRecord::new(topic, number.to_string()).partition(number % PARTITIONS));
    }
}

/// Returns the numbers in each partition of the topic `output`, in offset order.
async fn read_output(client: &Client) -> Vec<Vec<u32>> {
    let from_start = |partition| v1::FetchPartition {
        topic: "output".to_owned(),
        partition,
        ..Default::default()
    };
    let number = |record: &v1::Record| -> u32 {
        String::from_utf8_lossy(record.value.as_ref().unwrap()).parse().unwrap()
    };
    let mut all = Vec::new();
    for partition in 0..PARTITIONS {
        let fetched = wait::until("a fetch", || async move {
            let partitions = vec![from_start(partition)];
            let request = v1::FetchRequest { partitions, ..Default::default() };
            let response = client.admin().fetch(request).await;
            let fetched = response.map_err(|error| error.message)?.partitions.remove(0);
            match &fetched.error {
                Some(error) => Err(error.message.clone()),
                None if fetched.next_offset < fetched.high_watermark => Err("partial".to_owned()),
                None => Ok(fetched),
            }
        });
        all.push(fetched.await.records.iter().map(number).collect());
    }
    all
}

/// Returns the output that equals the input `0..count`.
fn copied(count: u32) -> Vec<Vec<u32>> {
    let numbers =
        |partition| (0..count).filter(|number| number % PARTITIONS == partition).collect();
    (0..PARTITIONS).map(numbers).collect()
}

async fn wait_for_output(client: &Client, count: u32) {
    wait::until("the output", || async {
        let found = read_output(client).await.concat().len();
        if found >= count as usize { Ok(()) } else { Err(format!("{found} of {count} records")) }
    })
    .await;
}

/// Returns the number of messages that a queue holds in any state.
async fn depth(client: &Client, queue: &str) -> u64 {
    let request = v1::DescribeQueueRequest { queue: queue.to_owned() };
    let queue = client.admin().describe_queue(request).await.unwrap();
    queue.available + queue.leased + queue.scheduled
}

/// Sends a message to `jobs`, receives it, and returns its receipt.
async fn lease_job(client: &Client, lease_ms: u64) -> String {
    client.unit().send("jobs", message("0")).commit().await.unwrap();
    let queue = "jobs".to_owned();
    let request = v1::ReceiveRequest { queue, lease_ms, wait_ms: 10_000, ..Default::default() };
    client.admin().receive(request).await.unwrap().messages.remove(0).receipt
}

async fn copy_records(fetched: Fetched, mut unit: Unit) -> Result<Unit, Failure> {
    for record in fetched.records {
        unit.produce(NewRecord::new("output", record.value.unwrap()).partition(fetched.partition));
    }
    Ok(unit)
}

async fn copy_message(job: v1::IncomingMessage, mut unit: Unit) -> Result<Unit, Failure> {
    unit.produce(NewRecord::new("output", job.body.clone()).key(job.body.clone()));
    unit.send("done", message(job.body));
    Ok(unit)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_unit_across_shards_takes_effect_whole_and_once() {
    let cluster = Cluster::start_stable("units").await;
    let client = create_resources(&cluster).await;
    let receipt = lease_job(&client, 600_000).await;
    let mut unit = client.unit();
    unit.produce(NewRecord::new("input", "keyed").key("21"));
    produce(&mut unit, "output", 0..12);
    let routing_key = "done".to_owned();
    let publication =
        v1::Publication { routing_key, message: Some(message("b")), ..Default::default() };
    unit.send("done", message("a")).publish("", publication).acknowledge("jobs", &receipt);

    let refused = unit.clone().commit_offset(GROUP, offset(1), Expected::Offset(7)).commit().await;
    let error = refused.expect_err("the group has no offset");
    assert!(error.kind == ErrorKind::Conflict && error.surely_not_done(), "{error}");
    assert_eq!(read_output(&client).await, copied(0));
    assert_eq!((depth(&client, "jobs").await, depth(&client, "done").await), (1, 0));

    let without_key = unit.clone();
    unit.commit_offset(GROUP, offset(1), Expected::None).key(IdempotencyKey::new("k").result("ok"));
    let first = unit.commit().await.unwrap();
    let partition = kontiki_records::partition_for_key(b"21", PARTITIONS).unwrap();
    assert_eq!(first.results[0], WriteResult::Produced { partition, offset: 0 });
    assert_eq!(first.results[12], WriteResult::Produced { partition: 5, offset: 1 });
    assert_eq!(first.results[14..16], [WriteResult::Published { queues: 1 }, WriteResult::Done]);

    let repeat = unit.commit().await.unwrap();
    assert_eq!((repeat.id, repeat.duplicate), (first.id, Some("ok".into())));
    let error = unit.key(IdempotencyKey::new("k").fingerprint("other")).commit().await.unwrap_err();
    assert_eq!(error.code, 308, "{error}");
    assert_eq!(without_key.commit().await.expect_err("the receipt is stale").code, 304);
    assert_eq!(read_output(&client).await, copied(12));
    assert_eq!((depth(&client, "jobs").await, depth(&client, "done").await), (0, 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_unit_of_almost_32_mib_commits_and_a_larger_one_is_refused() {
    let cluster = Cluster::launch("large-units", 1, LaunchConfig::default()).await;
    let client = create_resources(&cluster).await;
    let body = Bytes::from(vec![b'x'; 128 << 10]);
    let unit_of = |mib: usize| {
        let mut unit = client.unit();
        for _ in 0..mib * 8 {
            unit.send("done", message(body.clone()));
        }
        unit.timeout(wait::TIMEOUT);
        unit
    };
    for mib in [33, 100] {
        let error = unit_of(mib).commit().await.expect_err("the unit is too large");
        assert_eq!((error.kind, error.code), (ErrorKind::Invalid, 1121), "{error}");
    }
    unit_of(31).commit().await.unwrap();
    assert_eq!(depth(&client, "done").await, 31 * 8);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_above_the_client_limit_is_refused_and_such_a_response_is_unknown() {
    // The ids of this many messages exceed 1 MiB.
    const COUNT: u64 = 120_000;
    let cluster = Cluster::launch("client-limit", 1, LaunchConfig::default()).await;
    create_resources(&cluster).await;
    let client = Client::new(Options { message_bytes_max: 1 << 20, ..options(&cluster) }).unwrap();
    let mut large = client.unit();
    for _ in 0..3 {
        large.send("done", message(vec![b'x'; 512 << 10]));
    }
    large.key("large");
    for error in [large.commit().await.unwrap_err(), large.prepare().await.unwrap_err()] {
        assert!(error.code == 1121 && error.surely_not_done(), "{error}");
    }

    let mut many = client.unit();
    for _ in 0..COUNT {
        many.send("done", message(""));
    }
    let error = many.timeout(wait::TIMEOUT).commit().await.map(drop).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unknown, "{error}");
    assert_eq!(depth(&client, "done").await, COUNT);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_step_releases_after_a_failure_and_extends_the_lease() {
    let cluster = Cluster::launch("queue-steps", 1, LaunchConfig::default()).await;
    let client = create_resources(&cluster).await;
    let options = WorkerOptions { lease_ms: 3_000, wait_ms: 20_000, ..WorkerOptions::default() };
    let processor = client.queue_processor("jobs", options).unwrap();
    client.unit().send("jobs", message("0")).commit().await.unwrap();
    let failure = Failure::new("test", "first attempt");
    let failed = processor.step(|_, _| std::future::ready(Err(failure.clone()))).await;
    assert_eq!(failed, Ok(Step::Failed(failure)));
    let slow = processor.step(|job, mut unit| async move {
        assert_eq!(job.failures, 1);
        tokio::time::sleep(Duration::from_secs(4)).await;
        unit.key("job-0");
        copy_message(job, unit).await
    });
    let step = slow.await.unwrap();
    assert!(matches!(step, Step::Committed(_)), "{step:?}");

    // A message whose key is already committed is acknowledged without its output.
    client.unit().send("jobs", message("0")).commit().await.unwrap();
    let repeat = processor.step(|job, mut unit| {
        unit.key("job-0");
        copy_message(job, unit)
    });
    let step = repeat.await.unwrap();
    assert!(matches!(&step, Step::Committed(outcome) if outcome.duplicate.is_some()), "{step:?}");
    assert_eq!((depth(&client, "jobs").await, depth(&client, "done").await), (0, 1));
}

/// Commits the output and the offset of the second record of `input`, as the group's only member.
async fn copy_second_record(cluster: &Cluster) {
    use v1::unit_write::{self, Write};

    let request = v1::DescribeGroupRequest { group: GROUP.to_owned(), ..Default::default() };
    let mut group = client(cluster).admin().describe_group(request).await.unwrap();
    let mut member = unit_write::Member::default();
    (member.member_id, member.epoch) =
        (group.members.remove(0).member_id, group.epoch.cast_signed());
    let next = unit_write::Offset { offset: Some(offset(2)), ..Default::default() };
    let mut offsets = unit_write::Offsets::default();
    (offsets.group, offsets.member, offsets.offsets) = (GROUP.to_owned(), Some(member), vec![next]);
    let records = vec![v1::Record { value: Some("6".into()), ..Default::default() }];
    let set = v1::RecordSet { records, ..Default::default() };
    let data = Some(v1::partition_records::Data::Records(set));
    let output = v1::PartitionRecords { topic: "output".to_owned(), partition: 0, data };
    let mut request = v1::CommitUnitRequest::default();
    for write in [Write::Produce(output), Write::Offsets(offsets)] {
        let wire = v1::UnitWrite { write: Some(write) };
        request.unit.get_or_insert_default().writes.push(wire);
    }
    Api::new(cluster.addresses()[0]).transactions().commit(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_output_queue_does_not_use_up_the_attempts_of_the_input() {
    let cluster = Cluster::launch("full-output", 1, LaunchConfig::default()).await;
    let client = create_resources(&cluster).await;
    for (queue, name) in [("once", "attempts_max"), ("small", "length_max")] {
        let (queue, settings) = (queue.to_owned(), [(name.to_owned(), "1".to_owned())].into());
        let request = v1::CreateQueueRequest { queue, settings, ..Default::default() };
        client.admin().create_queue(request).await.unwrap();
    }
    client.unit().send("once", message("0")).send("small", message("0")).commit().await.unwrap();
    let impatient = Client::new(Options { retry_timeout_ms: 0, ..options(&cluster) }).unwrap();
    let processor = impatient.queue_processor("once", WorkerOptions::default()).unwrap();
    let refused = processor.step(|job, mut unit| async move {
        unit.send("small", message(job.body));
        Ok(unit)
    });
    let step = refused.await.unwrap();
    let is_full = matches!(&step, Step::Dropped(error) if error.kind == ErrorKind::Throttled);
    assert!(is_full, "{step:?}");

    let processor = client.queue_processor("once", WorkerOptions::default()).unwrap();
    let step = processor.step(copy_message).await.unwrap();
    assert!(matches!(step, Step::Committed(_)), "{step:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_in_a_running_queue_processor_fails_only_its_message() {
    let cluster = Cluster::launch("queue-panic", 1, LaunchConfig::default()).await;
    let client = create_resources(&cluster).await;
    client.unit().send("jobs", message("0")).commit().await.unwrap();
    let processor = client.queue_processor("jobs", WorkerOptions::default()).unwrap();
    let (stop, stopped) = watch::channel(false);
    let handler = |job: v1::IncomingMessage, unit| {
        assert!(job.failures > 0, "the first attempt panics");
        stop.send_replace(true);
        copy_message(job, unit)
    };
    let summary = Box::pin(processor.run(stopped, handler)).await.unwrap();
    assert_eq!((summary.failed, summary.committed), (1, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_step_that_releases_or_rejects_its_input_leaves_the_key_free() {
    let cluster = Cluster::launch("released-key", 1, LaunchConfig::default()).await;
    let client = create_resources(&cluster).await;
    let processor = client.queue_processor("jobs", WorkerOptions::default()).unwrap();
    client.unit().send("jobs", message("0")).commit().await.unwrap();
    for rejects in [false, true] {
        let returned = processor.step(|job, mut unit| async move {
            unit.key("job-0");
            if rejects {
                unit.reject("jobs", &job.receipt, Failure::new("test", "rejected"));
            } else {
                unit.release("jobs", &job.receipt, None);
            }
            Ok(unit)
        });
        let step = returned.await.unwrap();
        assert!(matches!(step, Step::Committed(_)), "{step:?}");
        assert_eq!(client.describe_key("job-0").await, Ok(None));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_step_cannot_return_its_input_and_commit_keyed_outputs() {
    let cluster = Cluster::launch("rejected-outputs", 1, LaunchConfig::default()).await;
    let client = create_resources(&cluster).await;
    let processor = client.queue_processor("jobs", WorkerOptions::default()).unwrap();
    client.unit().send("jobs", message("0")).commit().await.unwrap();
    let refused = processor.step(|job, mut unit| async move {
        unit.key("job-0").send("done", message(job.body));
        unit.reject("jobs", &job.receipt, Failure::new("test", "rejected"));
        Ok(unit)
    });
    let step = refused.await.unwrap();
    assert!(matches!(&step, Step::Failed(failure) if failure.class == "unit"), "{step:?}");
    assert_eq!(depth(&client, "done").await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_step_repeats_records_until_one_unit_commits_them() {
    let cluster = Cluster::launch("topic-steps", 1, LaunchConfig::default()).await;
    let client = create_resources(&cluster).await;
    let record = |number: u32| NewRecord::new("input", number.to_string()).partition(0);
    client.unit().produce(record(0)).commit().await.unwrap();
    let options = GroupOptions { begin: Begin::Earliest, ..GroupOptions::new(GROUP, &["input"]) };
    let mut processor = client.topic_processor(options).await.unwrap();
    let failed = processor.step(|_, _| async { Err(Failure::default()) }).await;
    assert_eq!(failed, Ok(Step::Failed(Failure::default())));

    let (started, has_started) = tokio::sync::oneshot::channel();
    let hanging = processor.step(|_, _| {
        started.send(()).unwrap();
        std::future::pending()
    });
    tokio::select! {
        step = hanging => panic!("the handler never returns: {step:?}"),
        _ = has_started => {}
    }
    assert!(matches!(processor.step(copy_records).await, Ok(Step::Committed(_))));

    // A delayed unit of the same member commits the same record while the handler runs.
    client.unit().produce(record(6)).commit().await.unwrap();
    let delayed = Box::pin(copy_second_record(&cluster));
    let overtaken = processor.step(|fetched, unit| async move {
        delayed.await;
        copy_records(fetched, unit).await
    });
    let step = overtaken.await.unwrap();
    assert!(matches!(&step, Step::Dropped(error) if error.code == 305), "{step:?}");
    client.unit().produce(record(12)).commit().await.unwrap();
    assert!(matches!(processor.step(copy_records).await, Ok(Step::Committed(_))));
    assert_eq!(read_output(&client).await.concat(), [0, 6, 12]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_step_resumes_at_the_oldest_record_if_its_offset_was_deleted() {
    let cluster = Cluster::launch("deleted-offset", 1, LaunchConfig::default()).await;
    let client = create_resources(&cluster).await;
    for number in [0, 6, 12] {
        let record = NewRecord::new("input", number.to_string()).partition(0);
        client.unit().produce(record).commit().await.unwrap();
    }
    client.unit().commit_offset(GROUP, offset(1), Expected::None).commit().await.unwrap();
    let topic = "input".to_owned();
    let target =
        v1::delete_records_request::Target { topic, before_offset: 2, ..Default::default() };
    let request = v1::DeleteRecordsRequest { targets: vec![target] };
    let deleted = client.admin().delete_records(request).await.unwrap();
    assert_eq!(deleted.results[0].log_start_offset, 2);

    let options = GroupOptions { begin: Begin::Latest, ..GroupOptions::new(GROUP, &["input"]) };
    let mut processor = client.topic_processor(options).await.unwrap();
    let step = tokio::time::timeout(wait::TIMEOUT, processor.step(copy_records)).await;
    step.expect("the retained record is delivered").unwrap();
    assert_eq!(read_output(&client).await.concat(), [12]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_is_processed_exactly_once_while_its_leader_is_killed() {
    const COUNT: u32 = 600;
    let mut cluster = Cluster::start_three("queue-processor").await;
    let client = create_resources(&cluster).await;
    let mut jobs = client.unit();
    for number in 0..COUNT {
        jobs.send("jobs", message(number.to_string()));
    }
    jobs.key("jobs").commit().await.unwrap();
    let (_, leader) = cluster.leader("jobs", 0).await;
    let options = WorkerOptions { concurrency: 4, lease_ms: 3_000, ..WorkerOptions::default() };
    let processor = client.queue_processor("jobs", options).unwrap();
    let (stop, stopped) = watch::channel(false);
    // The pause keeps units in flight until the node is killed.
    let handler = |job, unit| async move {
        tokio::time::sleep(Duration::from_millis(20)).await;
        copy_message(job, unit).await
    };
    let running = tokio::spawn(async move { processor.run(stopped, handler).await });
    wait_for_output(&client, COUNT / 6).await;
    cluster.node(leader).kill();
    wait::until("an empty queue", || async {
        let left = depth(&client, "jobs").await;
        if left == 0 { Ok(()) } else { Err(format!("{left} messages")) }
    })
    .await;
    stop.send(true).unwrap();
    println!("{:?}", running.await.unwrap().unwrap());
    let mut output = read_output(&client).await.concat();
    output.sort_unstable();
    assert_eq!(output, (0..COUNT).collect::<Vec<_>>());
    assert_eq!(depth(&client, "done").await, u64::from(COUNT));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_is_processed_exactly_once_while_a_member_and_a_node_are_killed() {
    const ROUNDS: u32 = 60;
    const PER_ROUND: u32 = 20;
    let mut cluster = Cluster::start_three("topic-processor").await;
    let writer = create_resources(&cluster).await;
    let (stop, stopped) = watch::channel(false);
    let mut members = Vec::new();
    for round in 0..ROUNDS {
        if round % 20 == 0 {
            let options =
                GroupOptions { session_ms: 5_000, ..GroupOptions::new(GROUP, &["input"]) };
            let processor = client(&cluster).topic_processor(options).await.unwrap();
            members.push(tokio::spawn(processor.run(stopped.clone(), copy_records)));
        }
        let mut unit = writer.unit();
        produce(&mut unit, "input", round * PER_ROUND..(round + 1) * PER_ROUND);
        unit.key(format!("round-{round}")).commit().await.unwrap();
        match round {
            15 => wait_for_output(&writer, PER_ROUND).await,
            30 => {
                let (_, leader) = cluster.leader("output", 0).await;
                cluster.node(leader).kill();
            }
            50 => members.remove(0).abort(),
            _ => {}
        }
    }
    wait_for_output(&writer, ROUNDS * PER_ROUND).await;
    stop.send(true).unwrap();
    for member in members {
        println!("{:?}", member.await.unwrap().unwrap());
    }
    assert_eq!(read_output(&writer).await, copied(ROUNDS * PER_ROUND));
}

/// Prepares two units with the keys `db-commit` and `db-abort`. The first acknowledges a message
/// whose lease is short.
async fn prepare_two(client: &Client) {
    let receipt = lease_job(client, 5_000).await;
    let mut unit = client.unit();
    produce(&mut unit, "output", 0..12);
    // A large body is stored in a payload segment, not in the Raft log.
    unit.send("done", message(vec![b'x'; 100_000]));
    let mut aborted = unit.clone();
    unit.acknowledge("jobs", &receipt).commit_offset(GROUP, offset(3), Expected::None);
    unit.key("db-commit").prepare().await.unwrap();
    aborted.key("db-abort").prepare().await.unwrap();
}

/// Finds the units of [`prepare_two`] as an application does after a crash, and decides them.
async fn decide_two(client: &Client) {
    assert_eq!(read_output(client).await, copied(0));
    assert_eq!((depth(client, "jobs").await, depth(client, "done").await), (1, 0));
    let prepared = client.list_prepared("db-").await.unwrap();
    assert_eq!(prepared.len(), 2, "{prepared:?}");
    for unit in prepared {
        let (decision, opposite) = match unit.name.as_str() {
            "db-commit" => (Decision::Commit, Decision::Abort),
            _ => (Decision::Abort, Decision::Commit),
        };
        for _ in 0..2 {
            client.decide_transaction(&unit.transaction_id, decision).await.unwrap();
        }
        let refused = client.decide_transaction(&unit.transaction_id, opposite).await;
        assert_eq!(refused.expect_err("the first decision stands").code, 301);
    }
    assert_eq!(read_output(client).await, copied(12));
    assert_eq!((depth(client, "jobs").await, depth(client, "done").await), (0, 1));
    let partitions = vec![v1::TopicPartition { topic: "input".to_owned(), partition: 0 }];
    let positions = client.fetch_stable_offsets(GROUP, partitions).await.unwrap();
    assert_eq!((positions[0].offset, positions[0].pending), (Some(3), false));
    assert!(client.describe_key("db-commit").await.unwrap().is_some_and(|key| key.committed));
    assert_eq!(client.describe_key("db-abort").await, Ok(None));
    assert_eq!(client.list_prepared("").await, Ok(Vec::new()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prepared_units_are_decided_after_all_nodes_were_killed() {
    let mut cluster = Cluster::start_three("prepared").await;
    prepare_two(&create_resources(&cluster).await).await;
    for id in 1..=3 {
        cluster.node(id).kill();
    }
    for id in 1..=3 {
        cluster.node(id).start();
    }
    cluster.wait_ready().await;
    decide_two(&client(&cluster)).await;
}

/// Runs `kontiki backup SUBCOMMAND DIRECTORY` against a cluster.
async fn backup(cluster: &Cluster, subcommand: &str, directory: &Path) {
    let mut command = Command::new(process::binary());
    command.args(["backup", subcommand]).arg(directory);
    command.env("KONTIKI_BOOTSTRAP", cluster.addresses()[0].to_string());
    let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prepared_units_are_decided_after_a_restore() {
    let scratch = ScratchDir::new("prepared-backups");
    let directory = scratch.path().join("backups");
    let cluster = Cluster::launch("prepared-source", 1, LaunchConfig::default()).await;
    prepare_two(&create_resources(&cluster).await).await;
    backup(&cluster, "create", &directory).await;
    drop(cluster);

    let cluster = Cluster::launch("prepared-restored", 1, LaunchConfig::default()).await;
    backup(&cluster, "restore", &directory).await;
    decide_two(&client(&cluster)).await;
}
