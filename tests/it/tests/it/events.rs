//! Tests event stores under a leader failure, as topics, and across a backup and restore.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;

use futures_util::future::join_all;
use kontiki_client::events::{
    Append, EventStore, Expected, Read, Selection, StreamLimits, new_event,
};
use kontiki_client::{Client, Options, v1};
use kontiki_it::scratch::ScratchDir;
use kontiki_it::{Cluster, LaunchConfig, wait};
use serde_json::Value;
use tokio::sync::watch;

use crate::command_line::{expect_success, kontiki};

const STORE: &str = "ledger";
const WRITERS: u64 = 8;
const STREAMS: u64 = 4;
const EVENTS_PER_WRITER: u64 = 60;
const EVENTS: u64 = WRITERS * EVENTS_PER_WRITER;
const APPEND_CONFLICT: u32 = 1130;
const STREAM_TOMBSTONED: u32 = 1132;

async fn open(cluster: &Cluster) -> EventStore {
    let addresses: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
    let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
    let options = Options { retry_timeout_ms: 60_000, ..Options::bootstrap(&addresses) };
    let store = Client::new(options).unwrap().events(STORE);
    Box::pin(store.create()).await.unwrap();
    store
}

fn one(stream: &str, id: &str, expected: Expected) -> Append {
    let mut event = new_event(stream, "Deposited", format!("data of {id}"));
    id.clone_into(&mut event.id);
    Append::new().event(event).expect(stream, expected)
}

/// An acknowledged append.
struct Acknowledged {
    id: String,
    append: Append,
    revision: u64,
    position: u64,
}

/// Appends events to a stream that another writer uses too, each at the expected count.
async fn write(store: &EventStore, writer: u64, total: &watch::Sender<u64>) -> Vec<Acknowledged> {
    let stream = format!("account-{}", writer % STREAMS);
    let (mut all, mut count) = (Vec::new(), 0);
    while (all.len() as u64) < EVENTS_PER_WRITER {
        let id = format!("{writer}-{}", all.len());
        let append = one(&stream, &id, Expected::Count(count));
        match Box::pin(store.append(append.clone())).await {
            Ok(response) => {
                assert_eq!(response.streams[0].revision, count, "{id}");
                all.push(Acknowledged { id, append, revision: count, position: response.position });
                count += 1;
                total.send_modify(|total| *total += 1);
            }
            Err(failure) => {
                assert_eq!(failure.error.code, APPEND_CONFLICT, "{id}: {failure}");
                count = failure.conflicts[0].actual.unwrap().count;
            }
        }
    }
    all
}

/// Returns the position, id and revision of each event that `kontiki event subscribe` has printed.
fn printed(path: &Path) -> Vec<(u64, String, u64)> {
    let text = fs::read_to_string(path).unwrap();
    let complete = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let entry = |line: &str| {
        let event: Value = serde_json::from_str(line).unwrap();
        let number = |name: &str| event[name].as_u64().unwrap();
        (number("position"), event["id"].as_str().unwrap().to_owned(), number("revision"))
    };
    complete.map(entry).collect()
}

async fn wait_until_printed(path: &Path, count: u64) {
    wait::until("the subscriber's output", || async move {
        let found = printed(path).len() as u64;
        if found >= count { Ok(()) } else { Err(format!("{found} of {count} events")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_sees_every_event_once_while_the_leader_is_killed() {
    let mut cluster = Cluster::start_three("events-failover").await;
    let store = open(&cluster).await;
    Box::pin(store.append(one("start", "start", Expected::NoStream))).await.unwrap();
    let path = cluster.directory().join("events");
    let count = (EVENTS + 1).to_string();
    let arguments = ["event", "subscribe", "--store", STORE, "--count", &count, "--output", "json"];
    let mut command = kontiki(&cluster, &arguments);
    let mut subscriber = command.stdout(File::create(&path).unwrap()).spawn().unwrap();
    wait_until_printed(&path, 1).await;

    let (_, leader) = cluster.leader(STORE, 0).await;
    let (total, mut progress) = watch::channel(0_u64);
    // This runs in the writers' task, so they cannot finish before the kill.
    let kill = async {
        progress.wait_for(|total| *total >= EVENTS / 4).await.unwrap();
        cluster.node(leader).kill();
    };
    let writers = join_all((0..WRITERS).map(|writer| write(&store, writer, &total)));
    let (acknowledged, ()) = tokio::join!(writers, kill);
    let mut acknowledged: Vec<Acknowledged> = acknowledged.into_iter().flatten().collect();
    acknowledged.sort_by_key(|it| it.position);

    wait_until_printed(&path, EVENTS + 1).await;
    assert!(subscriber.wait().unwrap().success());
    let expected: Vec<_> =
        acknowledged.iter().map(|it| (it.position, it.id.clone(), it.revision)).collect();
    assert_eq!(printed(&path)[1..], expected[..]);
    assert!(acknowledged.iter().map(|it| it.position).eq(2..=EVENTS + 1));

    // The new leader recognizes the appends of the old one.
    for it in acknowledged.iter().step_by(10) {
        let repeat = Box::pin(store.append(it.append.clone())).await.unwrap();
        let place = (repeat.position, repeat.streams[0].revision);
        assert_eq!((repeat.duplicate, place), (true, (it.position, it.revision)), "{}", it.id);
    }
    let page = Box::pin(store.read(Read::new(Selection::all()).limit(1))).await.unwrap();
    assert_eq!(page.head, EVENTS + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_is_fetched_like_any_topic() {
    let cluster = Cluster::start_stable("events-fetch").await;
    let store = open(&cluster).await;
    for id in ["a", "b"] {
        Box::pin(store.append(one("account", id, Expected::Any))).await.unwrap();
    }
    let nodes = cluster.any_node();
    let fetched = nodes.retry("a fetch", |api| async move { api.fetch(STORE, 0, 1, 1_000).await });
    let records = fetched.await.records;
    let [record] = &records[..] else { panic!("{records:?}") };
    let text = |bytes: Option<&[u8]>| String::from_utf8(bytes.unwrap().to_vec()).unwrap();
    let content = [text(record.key.as_deref()), text(record.value.as_deref())];
    assert_eq!(record.offset, 1);
    assert_eq!(content, ["account", "data of b"]);
    let header = |it: &v1::Header| (it.name.clone(), text(it.value.as_deref()));
    let headers: BTreeMap<String, String> = record.headers.iter().map(header).collect();
    let value = |name: &str| headers[&format!("kontiki.event.{name}")].clone();
    assert_eq!(["id", "type", "revision"].map(value), ["b", "Deposited", "1"]);
}

fn backup(cluster: &Cluster, subcommand: &str, directory: &Path) {
    expect_success(&kontiki(cluster, &["backup", subcommand]).arg(directory).output().unwrap());
}

async fn revisions(store: &EventStore, stream: &str) -> Vec<u64> {
    let page = Box::pin(store.read(Read::new(Selection::stream(stream)))).await.unwrap();
    page.events.iter().map(|event| event.revision).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_store_keeps_its_tombstones_limits_and_ids() {
    let scratch = ScratchDir::new("events-backups");
    let directory = scratch.path().join("backups");
    let cluster = Cluster::launch("events-source", 1, LaunchConfig::default()).await;
    let store = open(&cluster).await;
    for stream in ["kept", "deleted", "tombstoned"] {
        for id in ["a", "b", "c"] {
            Box::pin(store.append(one(stream, id, Expected::Any))).await.unwrap();
        }
    }
    let mut limits = StreamLimits::default();
    limits.count_max = Some(2);
    Box::pin(store.alter_stream("kept", limits)).await.unwrap();
    Box::pin(store.delete_stream("deleted", Expected::Any, false)).await.unwrap();
    let head = Box::pin(store.delete_stream("tombstoned", Expected::Any, true)).await.unwrap();
    backup(&cluster, "create", &directory);
    drop(cluster);

    let cluster = Cluster::launch("events-restored", 1, LaunchConfig::default()).await;
    backup(&cluster, "restore", &directory);
    let store = open(&cluster).await;
    let append = Box::pin(store.append(one("tombstoned", "d", Expected::Any))).await;
    let read = Box::pin(store.read(Read::new(Selection::stream("tombstoned")))).await;
    assert_eq!([append.unwrap_err().error.code, read.unwrap_err().code], [STREAM_TOMBSTONED; 2]);
    assert_eq!(revisions(&store, "kept").await, [1, 2]);

    // A late retry does not bring a deleted stream back.
    let repeat = Box::pin(store.append(one("deleted", "a", Expected::Any))).await.unwrap();
    assert_eq!((repeat.duplicate, repeat.position), (true, 4));
    assert!(revisions(&store, "deleted").await.is_empty());
    let next = Box::pin(store.append(one("deleted", "d", Expected::NoStream))).await.unwrap();
    assert!(next.position > head + 1_000_000, "it follows all events that may be lost");
    assert_eq!(revisions(&store, "deleted").await, [3]);
}
