//! Record batches without an intact copy: reads, background tasks, `topic skip-damaged` and
//! `recover`.

use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use kontiki_it::{Cluster, LaunchConfig, files, wait};
use kontiki_proto::{codes, v1};
use tokio_stream::StreamExt as _;

use crate::command_line::{expect_success, kontiki};
use crate::recovery::{recover, report, take_data};

/// Every batch with this text is damaged. Its length identifies it even in an encrypted file.
const VICTIM: &str = match str::from_utf8(&[b'v'; 2_000]) {
    Ok(text) => text,
    Err(_) => unreachable!(),
};

/// The name and offset of each lost batch of [`start_and_damage`].
const LOST: [(&str, u64); 7] = [
    ("log", 1),
    ("log", 3),
    ("keys", 1),
    ("jobs", 1),
    ("orders", 0),
    ("moving", 0),
    ("_events", 1),
];

pub fn run_with(cluster: &Cluster, command: &str, input: &str) -> Output {
    let mut command = kontiki(cluster, &Vec::from_iter(command.split(' ')));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the command starts");
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    child.wait_with_output().unwrap()
}

pub fn run(cluster: &Cluster, command: &str) -> String {
    expect_success(&run_with(cluster, command, ""))
}

/// Checks that a command fails with `reason`, and returns its standard output.
#[track_caller]
pub fn expect_error(cluster: &Cluster, command: &str, reason: &str) -> String {
    let output = run_with(cluster, command, "");
    let has_reason = String::from_utf8_lossy(&output.stderr).contains(reason);
    assert!(!output.status.success() && has_reason, "{command}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub fn skip_command(name: &str, offset: u64) -> String {
    format!("topic skip-damaged {name} --partition 0 --offset {offset}")
}

/// Starts nodes with one data shard, which store even small batches in segment files.
async fn launch(name: &str, nodes: u32) -> Cluster {
    let config = Some("[raft]\ninline_bytes_max = 32\n[cluster]\nshards = 1\n".to_owned());
    Cluster::launch(name, nodes, LaunchConfig { config, ..LaunchConfig::default() }).await
}

fn read_log(cluster: &Cluster) -> String {
    std::fs::read_to_string(&cluster.nodes[0].spec.log).unwrap()
}

/// Returns the file and offset of each segment frame that is long enough to hold [`VICTIM`].
fn find_victims(data: &Path) -> Vec<(PathBuf, u64)> {
    let mut found = Vec::new();
    for path in files::list_recursive(&data.join("segments")) {
        let bytes = std::fs::read(&path).unwrap();
        for at in files::offsets_of(&bytes, b"kfr1\0\0") {
            if let [high, low, ..] = bytes[at + 6..]
                && usize::from(u16::from_be_bytes([high, low])) >= VICTIM.len()
            {
                found.push((path.clone(), at as u64));
            }
        }
    }
    found
}

fn damage(data: &Path) {
    for (path, at) in find_victims(data) {
        let file = std::fs::File::options().write(true).open(path).unwrap();
        file.write_all_at(b"damaged", at + 1_000).unwrap();
    }
}

/// Returns a single stopped node with the [`LOST`] batches.
async fn start_and_damage(name: &str) -> Cluster {
    let mut cluster = launch(name, 1).await;
    for (command, input) in [
        ("topic create log --partitions 2", ""),
        ("produce log --partition 0", "first"),
        ("produce log --partition 0", VICTIM),
        ("produce log --partition 0", "third"),
        ("produce log --partition 0", VICTIM),
        ("produce log --partition 1", "other"),
        ("topic create keys --set cleanup_policy=compact --set lookups=true", ""),
        ("produce keys --key-separator =", "a=kept"),
        ("produce keys --key-separator =", &format!("b={VICTIM}")),
        ("produce keys --key-separator =", "c=kept"),
        ("topic get keys c", ""),
        ("queue create jobs --set attempts_max=1", ""),
        ("queue send jobs first", ""),
        (&format!("queue send jobs {VICTIM}"), ""),
        ("queue create orders --set fifo=true", ""),
        (&format!("queue send orders {VICTIM} --group a"), ""),
        ("queue send orders behind --group a", ""),
        ("queue send orders beside --group b", ""),
        ("queue create dead --set length_max=1", ""),
        ("queue send dead occupant", ""),
        ("queue create moving --set dead_letter=dead --set time_to_live_ms=1", ""),
        (&format!("queue send moving {VICTIM}"), ""),
        ("event append order --type Created", "1"),
        ("event append order --type Paid --tag paid", &format!("\"{VICTIM}\"")),
        ("event append order --type Shipped", "3"),
        ("event append other --type Created", "4"),
    ] {
        expect_success(&run_with(&cluster, command, input));
    }
    wait_for_text(&cluster, "queue peek moving --output json", "moving").await;
    cluster.node(1).terminate().await;
    damage(&cluster.node(1).spec.data);
    cluster
}

async fn wait_for_output(cluster: &Cluster, command: &str, is_expected: impl Fn(&str) -> bool) {
    wait::until(command, || async {
        let output = run_with(cluster, command, "");
        let is_found = is_expected(&String::from_utf8_lossy(&output.stdout));
        if is_found { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await;
}

pub async fn wait_for_text(cluster: &Cluster, command: &str, text: &str) {
    wait_for_output(cluster, command, |output| output.contains(text)).await;
}

/// The content of three consecutive batches, of which the one at offset 1 gets lost.
const BODIES: [&str; 3] = ["one", VICTIM, "three"];

/// Waits until the available messages of `queue` are exactly `bodies`, in order.
async fn wait_for_bodies(cluster: &Cluster, queue: &str, bodies: &[&str]) {
    wait_for_output(cluster, &format!("queue peek {queue}"), |output| {
        // A message's body is the line before its state.
        let lines = Vec::from_iter(output.lines().map(str::trim));
        let found = lines.windows(2).filter(|it| it[1] == "available").map(|it| it[0]);
        found.eq(bodies.iter().copied())
    })
    .await;
}

/// Returns the type and removal of the events that a projector of a type without events gets.
async fn types_seen_by_projector(cluster: &Cluster) -> Vec<(String, u64)> {
    let mut request = kontiki_proto::v1::ReadEventsRequest::default();
    let selection = request.selection.get_or_insert_default();
    selection.complete = true;
    let filter = selection.filter.get_or_insert_default();
    filter.r#type.get_or_insert_default().values.push("Other".to_owned());
    let page = cluster.any_node().current().events().read(request).await.expect("it is readable");
    page.into_inner().events.into_iter().map(|event| (event.r#type, event.removal)).collect()
}

/// Checks the topics, queues and the event store after their lost batches were given up.
async fn check_remainder(cluster: &Cluster) {
    assert!(run(cluster, "queue receive dead --count 1 --ack").contains("occupant"));
    let consume = "consume log --partition 0 --until-end";
    assert_eq!(run(cluster, consume), "first\nthird\n");
    expect_success(&run_with(cluster, "produce log --partition 0", "fifth"));
    assert_eq!(run(cluster, consume), "first\nthird\nfifth\n");

    wait_for_text(cluster, "topic get keys c", "kept").await;
    assert_eq!(run(cluster, "topic list-keys keys"), "a\nc\n");

    assert!(!run(cluster, "queue peek jobs").contains("sent"), "no message remains");
    assert!(run(cluster, "queue receive orders --count 1 --ack").contains("behind"));
    wait_for_text(cluster, "queue peek dead --output json", "kontiki-lost").await;

    let events = run(cluster, "event read order");
    assert!(["Created", "$lost", "Shipped"].iter().all(|it| events.contains(it)), "{events}");
    assert!(run(cluster, "event read --tag paid").contains("$lost"));
    assert_eq!(types_seen_by_projector(cluster).await, [("$lost".to_owned(), u64::MAX)]);
    expect_success(&run_with(cluster, "event append order --type Closed --expect 2", "5"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_reads_of_a_lost_batch_fail_until_it_is_skipped() {
    let mut cluster = start_and_damage("lost-batches").await;
    cluster.node(1).start();
    cluster.wait_ready().await;

    let consume = "consume log --partition 0 --until-end";
    assert_eq!(expect_error(&cluster, consume, &skip_command("log", 1)), "first\n");
    let subscribe = "subscribe log --from earliest";
    assert!(expect_error(&cluster, subscribe, &skip_command("log", 1)).contains("first"));
    let partitions = [(0, 1), (0, 2), (1, 0)].map(|(partition, offset)| {
        vec![v1::FetchPartition { topic: "log".to_owned(), partition, offset, max_bytes: 1 << 20 }]
    });
    let [lost, after, other] = partitions;
    let log = cluster.api(1).log();
    let fetch = async |partitions| {
        let request = v1::FetchRequest { partitions, ..Default::default() };
        let fetched = log.clone().fetch(request).await.unwrap().into_inner().partitions;
        Vec::from_iter(
            fetched
                .into_iter()
                .map(|it| it.error.map_or(Ok(it.next_offset), |error| Err(error.code))),
        )
    };
    assert_eq!(fetch([lost, other].concat()).await, [Err(codes::BATCH_LOST), Ok(1)]);
    assert_eq!(fetch(after).await, [Ok(3)]);

    expect_error(&cluster, "topic get keys b", &skip_command("keys", 1));
    assert!(run(&cluster, "topic get keys c").contains("kept"));
    assert!(
        expect_error(&cluster, "event read order", &skip_command("_events", 1)).contains("Created")
    );
    assert!(run(&cluster, "event read other").contains("Created"));

    // The receive that meets the lost message delivers the next one, and keeps its group's order.
    assert!(run(&cluster, "queue receive orders --count 1 --ack").contains("beside"));
    assert!(!run(&cluster, "queue receive orders --count 1 --ack").contains("behind"));
    assert!(run(&cluster, "queue receive jobs --count 1 --ack").contains("first"));
    expect_error(&cluster, "queue receive jobs --count 1", &skip_command("jobs", 1));
    expect_error(&cluster, "queue peek jobs", &skip_command("jobs", 1));

    expect_error(&cluster, &skip_command("log", 0), "is readable");
    expect_error(&cluster, &skip_command("log", u64::MAX), "is in no stored batch");
    for (name, offset) in LOST {
        assert!(run(&cluster, &skip_command(name, offset)).contains("lost records: 1"), "{name}");
        expect_error(&cluster, &skip_command(name, offset), "nothing was skipped");
    }

    check_remainder(&cluster).await;
    wait_for_text(&cluster, "cluster health", "healthy: all").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_of_topics_wait_at_a_lost_batch_until_it_is_skipped() {
    let mut cluster = launch("lost-in-topics", 1).await;
    let create = "--set cleanup_policy=compact --set compaction_lag_ms_min=86400000";
    for (topic, second) in [("keys", VICTIM), ("source", VICTIM), ("old", VICTIM), ("fine", "two")]
    {
        run(&cluster, &format!("topic create {topic} {create}"));
        for record in ["a=one", &format!("b={second}"), "a=three"] {
            let produce = format!("produce {topic} --key-separator =");
            expect_success(&run_with(&cluster, &produce, record));
        }
    }
    damage(&cluster.node(1).spec.data);
    for topic in ["source", "fine"] {
        run(&cluster, &format!("queue create {topic}-copy"));
        let feed = format!("subscription create {topic} {topic} --from earliest");
        run(&cluster, &format!("{feed} --queue {topic}-copy"));
    }
    wait_for_text(&cluster, "subscription describe source", &skip_command("source", 1)).await;
    wait_for_bodies(&cluster, "source-copy", &["one"]).await;
    wait_for_bodies(&cluster, "fine-copy", &["one", "two", "three"]).await;

    for topic in ["keys", "fine"] {
        let settings = "--set compaction_lag_ms_min=0 --set lookups=true";
        run(&cluster, &format!("topic alter {topic} {settings}"));
    }
    wait_for_output(&cluster, "consume fine --until-end", |it| it == "two\nthree\n").await;
    assert_eq!(run(&cluster, "topic list-keys fine"), "a\nb\n");
    // The index has not passed the batch, so it must not return the outdated value.
    expect_error(&cluster, "topic get keys a", &skip_command("keys", 1));

    let backups = cluster.node(1).spec.data.with_file_name("backups");
    let backup = format!("backup create {} --allow-unencrypted", backups.display());
    expect_error(&cluster, &backup, "topic skip-damaged");

    // Retention deletes the batch in `old` without a skip.
    run(&cluster, "topic alter old --set cleanup_policy=delete --set retention_ms=1");
    for topic in ["keys", "source"] {
        run(&cluster, &skip_command(topic, 1));
    }
    wait_for_bodies(&cluster, "source-copy", &["one", "three"]).await;
    wait_for_output(&cluster, "consume keys --until-end", |it| it == "three\n").await;
    assert_eq!(run(&cluster, "topic list-keys keys --values"), "a\tthree\n");
    wait_for_text(&cluster, "cluster health", "healthy: all").await;
    run(&cluster, &backup);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfers_wait_at_a_lost_batch_until_it_is_skipped() {
    let mut cluster = launch("lost-in-transfers", 1).await;
    let expiring = "--set dead_letter=dead --set time_to_live_ms=1";
    for queue in ["back", "failed", "dead --set length_max=1"] {
        run(&cluster, &format!("queue create {queue}"));
    }
    run(&cluster, "queue send dead occupant");
    for queue in ["parked", "fine"] {
        run(&cluster, &format!("queue create {queue} {expiring}"));
    }
    for body in BODIES {
        run(&cluster, &format!("queue send failed {body}"));
    }
    for message in [format!("parked {VICTIM}").as_str(), "parked behind", "fine other"] {
        run(&cluster, &format!("queue send {message}"));
    }
    wait::until("parked dead letters", || async {
        let count = read_log(&cluster).matches("parking them").count();
        (count >= 2).then_some(()).ok_or(count)
    })
    .await;
    damage(&cluster.node(1).spec.data);

    run(&cluster, "queue redrive failed --to back --detach");
    wait_for_bodies(&cluster, "back", &["one"]).await;
    wait_for_text(&cluster, "queue redrives failed", "lost batch at offsets 1 to 1").await;
    run(&cluster, "queue alter dead --set length_max=-1");
    wait_for_bodies(&cluster, "dead", &["occupant", "other"]).await;

    run(&cluster, &skip_command("failed", 1));
    run(&cluster, &skip_command("parked", 0));
    wait_for_text(&cluster, "queue redrives failed", "completed").await;
    wait_for_bodies(&cluster, "back", &["one", "three"]).await;
    wait_for_bodies(&cluster, "dead", &["occupant", "other", "", "behind"]).await;
    let log = read_log(&cluster);
    assert!(!log.contains("redrive step failed"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receive_stream_continues_past_a_lost_batch() {
    let mut cluster = launch("lost-in-stream", 1).await;
    run(&cluster, "queue create jobs");
    for body in BODIES {
        run(&cluster, &format!("queue send jobs {body}"));
    }
    damage(&cluster.node(1).spec.data);
    let first =
        v1::StreamingReceiveRequest { queue: "jobs".to_owned(), credit: 3, ..Default::default() };
    let requests = tokio_stream::once(first).chain(tokio_stream::pending());
    let stream = cluster.api(1).queues().streaming_receive(requests).await;
    let (mut stream, mut bodies) = (stream.unwrap().into_inner(), Vec::new());
    for count in [2, 3] {
        while bodies.len() < count {
            let messages = stream.message().await.unwrap().unwrap().messages;
            bodies.extend(messages.into_iter().map(|message| message.body));
        }
        run(&cluster, "queue send jobs later");
    }
    assert_eq!(bodies, ["one", "three", "later"]);
    wait_for_text(&cluster, "cluster health", &skip_command("jobs", 1)).await;
    assert!(read_log(&cluster).contains("no replica has an intact copy of a batch"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_queue_moves_the_dead_letters_behind_a_lost_batch() {
    let mut cluster = launch("lost-dead-letter", 1).await;
    for command in [
        "queue create dead",
        "queue create jobs --set dead_letter=dead",
        &format!("queue send jobs {VICTIM}"),
        "queue send jobs intact",
    ] {
        run(&cluster, command);
    }
    damage(&cluster.node(1).spec.data);
    run(&cluster, "queue alter jobs --set time_to_live_ms=1");
    wait_for_text(&cluster, "queue peek jobs --from 1 --output json", "moving").await;
    run(&cluster, "queue delete jobs");
    wait_for_text(&cluster, "queue peek dead", "intact").await;
    assert!(run(&cluster, "queue peek dead").contains("kontiki-lost"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_saves_all_but_the_lost_batches_and_reports_them() {
    let (kept, data) = take_data(start_and_damage("recovered-batches").await);
    let target = kept.path().join("backups");
    let report = report(&recover(&[&data[0]], &target));
    assert_eq!(report["complete"], false);
    let lost = report["shards"][1]["lost"].as_array().unwrap().iter().map(|it| {
        assert_eq!(it["first_offset"], it["last_offset"]);
        (it["name"].as_str().unwrap(), it["first_offset"].as_u64().unwrap())
    });
    assert_eq!(Vec::from_iter(lost), LOST);

    let restored = launch("restored-batches", 1).await;
    run(&restored, &format!("backup restore {}", target.display()));
    assert!(run(&restored, "queue receive jobs --count 1 --ack").contains("first"));
    check_remainder(&restored).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_is_not_skipped_while_a_replica_may_have_a_copy() {
    let mut cluster = launch("repairable", 3).await;
    run(&cluster, "topic create log");
    cluster.wait_until_stable(3).await;
    expect_success(&run_with(&cluster, "produce log", VICTIM));
    for node in &cluster.nodes {
        wait::until("the batch on every node", || async {
            find_victims(&node.spec.data).pop().ok_or("not yet")
        })
        .await;
    }
    for node in &mut cluster.nodes {
        node.terminate().await;
    }
    for node in &mut cluster.nodes[..2] {
        damage(&node.spec.data);
        node.start();
    }
    let skip = format!("--timeout 2 {}", skip_command("log", 0));
    wait::until("a leader that cannot repair the batch", || async {
        let output = run_with(&cluster, &skip, "");
        assert!(!output.status.success(), "{output:?}");
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        if error.contains("no other replica has provided a copy") { Ok(()) } else { Err(error) }
    })
    .await;
    cluster.node(3).start();
    cluster.wait_ready().await;
    expect_error(&cluster, &skip_command("log", 0), "is readable");
    assert_eq!(run(&cluster, "consume log --until-end"), format!("{VICTIM}\n"));
}
