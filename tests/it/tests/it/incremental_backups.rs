//! Incremental and encrypted backups, with the command line.

use std::fs;
use std::net::SocketAddrV4;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine as _;
use kontiki_client::events::{Append, new_event, new_id};
use kontiki_it::s3::{BUCKET, MockS3};
use kontiki_it::scratch::ScratchDir;
use kontiki_it::{Cluster, LaunchConfig, files};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};

use crate::command_line::{expect_success, kontiki, random_bytes};
use crate::damaged_batches::{expect_error, run, run_with};
use crate::encryption::key_command;

/// The size of the parts that the nodes of these tests send.
const PART_BYTES: u64 = 16 << 10;

async fn launch(name: &str, nodes: u32) -> Cluster {
    let config = format!(
        "[raft]\nsnapshot_part_bytes = {PART_BYTES}\nelection_timeout_ms_min = 2000\n\
         election_timeout_ms_max = 2200\n[cluster]\nshards = 1\n"
    );
    Cluster::launch(name, nodes, LaunchConfig { config: Some(config), ..Default::default() }).await
}

fn client(cluster: &Cluster) -> kontiki_client::Client {
    let addresses = Vec::from_iter(cluster.addresses().iter().map(ToString::to_string));
    let options = kontiki_client::Options { bootstrap: addresses, ..Default::default() };
    kontiki_client::Client::new(options).unwrap()
}

/// Produces batches of one record, of which every other one is stored in a segment.
async fn produce(cluster: &Cluster, topic: &str, numbers: std::ops::Range<usize>) {
    let producer = client(cluster).producer(Default::default()).await.unwrap();
    let random = random_bytes(numbers.end * 4_000);
    for number in numbers {
        let bytes = &random[number * 4_000..][..[4_000, 1_400][number % 2]];
        let value = base64::engine::general_purpose::STANDARD.encode(bytes);
        let record = kontiki_client::NewRecord::new(topic, value).partition(0);
        producer.send(record).await.unwrap().await.unwrap();
    }
    producer.close().await.unwrap();
}

fn backup(cluster: &Cluster, arguments: &str) -> Value {
    serde_json::from_str(&run(cluster, &format!("backup {arguments} --output json"))).unwrap()
}

fn contents(cluster: &Cluster) -> [String; 3] {
    ["consume first --until-end", "consume second --until-end", "queue peek jobs"]
        .map(|command| run(cluster, command))
}

fn file_of(target: &Path, backup: &Value, path: &str) -> PathBuf {
    target.join(backup["backup"].as_str().unwrap()).join(path)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incremental_backups_copy_only_changes_and_restore_like_a_full_one() {
    let (scratch, mut cluster) = (ScratchDir::new("backups"), launch("incremental", 3).await);
    let (target, create) = (scratch.path(), format!("create {}", scratch.path().display()));
    let incremental = |cluster: &Cluster| backup(cluster, &format!("{create} --incremental"));
    let size = |backup: &Value| backup["new_bytes"].as_u64().unwrap();
    for topic in ["first", "second"] {
        run(&cluster, &format!("topic create {topic} --partitions 1"));
        produce(&cluster, topic, 0..150).await;
    }
    run(&cluster, "queue create jobs");
    let full = backup(&cluster, &create);
    assert!(full["incremental"] == false && size(&full) > 40 * PART_BYTES, "{full}");

    let (_, leader) = cluster.leader("first", 0).await;
    cluster.transfer_leadership(1, leader % 3 + 1).await;
    let unchanged = incremental(&cluster);
    assert!(unchanged["incremental"] == true && size(&unchanged) < PART_BYTES, "{unchanged}");
    assert_eq!(unchanged["rows"], full["rows"]);

    for round in 1..=12 {
        produce(&cluster, "first", 149 + round..150 + round).await;
        run(&cluster, &format!("topic delete-records first --partition 0 --before {}", 5 * round));
        expect_success(&run_with(&cluster, "queue send jobs", &format!("a{round}\nb{round}\n")));
        run(&cluster, "queue receive jobs --count 1 --ack");
        let created = incremental(&cluster);
        assert!(size(&created) < 2 * PART_BYTES, "round {round}: {created}");
    }
    produce(&cluster, "second", 150..152).await;
    let last = incremental(&cluster);
    assert_eq!(backup(&cluster, &format!("verify {}", target.display())), last);
    let manifest = fs::read_to_string(file_of(target, &last, "manifest.json")).unwrap();
    assert!(manifest.matches("\"reused\"").count() <= 12, "small files must be merged: {manifest}");

    let path = file_of(target, &full, "shard-1/000000.zst");
    let intact = fs::read(&path).unwrap();
    fs::remove_file(&path).unwrap();
    expect_error(&cluster, &format!("backup verify {}", target.display()), "file is missing");
    assert!(
        size(&incremental(&cluster)) > 20 * PART_BYTES,
        "the missing rows must be copied again"
    );
    fs::write(path, intact).unwrap();

    let expected = contents(&cluster);
    drop(cluster);
    let restored = launch("incremental-restored", 1).await;
    let other = backup(&restored, &format!("{create} --incremental"));
    assert_eq!(other["incremental"], false, "another cluster's backup is no base");
    let (name, id) = (last["backup"].as_str().unwrap(), last["cluster_id"].as_str().unwrap());
    expect_error(&restored, &format!("backup restore {}", target.display()), id);
    let verified = backup(&restored, &format!("verify {} --cluster-id {id}", target.display()));
    assert_eq!(verified["cluster_id"], id);
    backup(&restored, &format!("restore {} --backup {name}", target.display()));
    assert!(contents(&restored) == expected, "the restored data differs");
}

/// Forwards connections to `node`, but closes each after `6 * PART_BYTES` of responses.
async fn forward_and_cut(listener: TcpListener, node: SocketAddrV4, cuts: Arc<AtomicUsize>) {
    loop {
        let (mut client, cuts) = (listener.accept().await.unwrap().0, cuts.clone());
        let mut server = TcpStream::connect(node).await.unwrap();
        tokio::spawn(async move {
            let ((mut requests, mut to_client), (responses, mut to_server)) =
                (client.split(), server.split());
            let mut responses = responses.take(6 * PART_BYTES);
            tokio::select! {
                _ = tokio::io::copy(&mut requests, &mut to_server) => {}
                _ = tokio::io::copy(&mut responses, &mut to_client) => {}
            }
            cuts.fetch_add(usize::from(responses.limit() == 0), Ordering::Relaxed);
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incremental_backup_resumes_after_broken_connections() {
    let (scratch, cluster) = (ScratchDir::new("backups"), launch("resumed", 1).await);
    let create = format!("create {}", scratch.path().display());
    run(&cluster, "queue create jobs");
    for topic in ["first", "second"] {
        run(&cluster, &format!("topic create {topic} --partitions 1"));
        produce(&cluster, topic, 0..100).await;
    }
    backup(&cluster, &create);
    for topic in ["first", "second"] {
        produce(&cluster, topic, 100..200).await;
    }
    run(&cluster, "topic delete-records second --partition 0 --before 30");

    let (listener, cuts) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::default());
    let proxy = listener.local_addr().unwrap();
    tokio::spawn(forward_and_cut(listener, cluster.addresses()[0], Arc::clone(&cuts)));
    let resumed = backup(&cluster, &format!("{create} --incremental --bootstrap {proxy}"));
    assert!(cuts.load(Ordering::Relaxed) >= 3, "{cuts:?}");
    assert!(resumed["new_bytes"].as_u64() < resumed["bytes"].as_u64(), "{resumed}");
    let full = backup(&cluster, &format!("create {}", scratch.path().join("full").display()));
    assert_eq!(resumed["rows"], full["rows"]);
    fs::remove_dir_all(scratch.path().join("full")).unwrap();

    let expected = contents(&cluster);
    drop(cluster);
    let restored = launch("resumed-restored", 1).await;
    backup(&restored, &format!("restore {}", scratch.path().display()));
    assert!(contents(&restored) == expected, "the restored data differs");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_change_of_an_encrypted_backup_is_detected_before_the_restore_completes() {
    let (scratch, cluster) = (ScratchDir::new("backups"), launch("sealed", 1).await);
    let [directory, key, other] = ["store", "a.key", "b.key"].map(|name| scratch.path().join(name));
    let (key_id, _) = (key_command("generate", &key), key_command("generate", &other));
    let (target, key, other) = (directory.display(), key.display(), other.display());
    run(&cluster, "topic create first --partitions 1");
    produce(&cluster, "first", 0..20).await;
    let plain = backup(&cluster, &format!("create {target}"));
    let create = format!("create {target} --incremental --key-file {key}");
    let full = backup(&cluster, &create);
    assert!(full["incremental"] == false && full["key_id"] == key_id.as_str(), "{full}");
    produce(&cluster, "first", 20..25).await;
    let last = backup(&cluster, &create);
    let expected = run(&cluster, "consume first --until-end");
    drop(cluster);

    let restored = launch("sealed-restored", 1).await;
    let restore = |flags: &str| format!("backup restore {target}{flags}");
    expect_error(&restored, &restore(""), &key_id);
    expect_error(&restored, &restore(&format!(" --key-file {other}")), &key_id);
    let older = format!(" --key-file {key} --backup {}", plain["backup"].as_str().unwrap());
    expect_error(&restored, &restore(&older), "--allow-unencrypted");
    run(&restored, &format!("backup verify {target}{older} --allow-unencrypted"));

    let restore = restore(&format!(" --key-file {key}"));
    let mut needed = files::list_recursive(&file_of(&directory, &last, ""));
    needed.retain(|path| !path.ends_with("manifest.json"));
    needed.push(file_of(&directory, &full, "shard-1/000000.zst"));
    // A resumed restore does not read the files again that it has finished.
    let verify = restore.replace(" restore ", " verify ");
    for (path, swapped) in needed.iter().zip(needed.iter().cycle().skip(1)) {
        let intact = fs::read(path).unwrap();
        let name = path.strip_prefix(&directory).unwrap().to_str().unwrap();
        files::flip_bit(path, 9).unwrap();
        expect_error(&restored, &verify, name);
        fs::copy(swapped, path).unwrap();
        expect_error(&restored, &verify, name);
        fs::remove_file(path).unwrap();
        let is_last = Some(path) == needed.last();
        expect_error(&restored, if is_last { &restore } else { &verify }, name);
        fs::write(path, intact).unwrap();
    }
    run(&restored, &restore);
    assert!(run(&restored, "consume first --until-end") == expected, "the restored data differs");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_set_in_s3_is_deleted_as_a_whole_after_the_next_full_backup() {
    let (store, cluster) = (MockS3::start().await, launch("sets", 1).await);
    let command = async |verb: &str, flags: &[&str]| -> Value {
        let target = format!("s3://{BUCKET}/sets");
        let mut command: Command =
            kontiki(&cluster, &["--output", "json", "backup", verb, &target]);
        store.configure(command.args(flags));
        let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap();
        serde_json::from_str(&expect_success(&output.unwrap())).unwrap()
    };
    run(&cluster, "topic create first --partitions 1");
    let mut names = Vec::new();
    for round in 0..3 {
        produce(&cluster, "first", 20 * round..20 * (round + 1)).await;
        let created = command("create", &["--incremental", "--keep", "1"]).await;
        assert!(
            created["incremental"] == (round > 0) && created["deleted"] == json!([]),
            "{created}"
        );
        assert_eq!(created["new_bytes"] == created["bytes"], round == 0, "{created}");
        assert_eq!(command("verify", &[]).await["backup"], created["backup"]);
        names.push(created["backup"].as_str().unwrap().to_owned());
    }
    let full = command("create", &["--incremental", "--full-every", "1ms", "--keep", "1"]).await;
    assert_eq!((&full["incremental"], &full["deleted"]), (&json!(false), &json!(names)));
    assert_eq!(command("list", &[]).await.as_array().unwrap().len(), 1);
}

/// Forwards connections to `node` until one has had `bytes` of responses, and closes that one.
async fn forward(listener: &TcpListener, node: SocketAddrV4, bytes: u64) {
    loop {
        let mut client = listener.accept().await.unwrap().0;
        let mut server = TcpStream::connect(node).await.unwrap();
        let ((mut requests, mut to_client), (responses, mut to_server)) =
            (client.split(), server.split());
        let mut responses = responses.take(bytes);
        tokio::select! {
            _ = tokio::io::copy(&mut requests, &mut to_server) => {}
            _ = tokio::io::copy(&mut responses, &mut to_client) => {}
        }
        if responses.limit() == 0 {
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_survives_a_rolling_restart_and_shows_its_last_point_in_time() {
    let (scratch, mut cluster) = (ScratchDir::new("backups"), launch("rolling", 3).await);
    let (target, node) = (scratch.path().to_str().unwrap(), cluster.addresses()[0]);
    run(&cluster, "queue create jobs");
    for (topic, count) in [("first", 20), ("second", 200)] {
        run(&cluster, &format!("topic create {topic} --partitions 1"));
        produce(&cluster, topic, 0..count).await;
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut command = kontiki(&cluster, &["backup", "create", target, "--output", "json"]);
    command.env("KONTIKI_BOOTSTRAP", listener.local_addr().unwrap().to_string());
    let mut output = tokio::task::spawn_blocking(move || command.output());
    for id in 1..=3 {
        for shard in 0..2 {
            cluster.transfer_leadership(shard, id).await;
        }
        tokio::select! {
            () = forward(&listener, node, 10 * PART_BYTES) => {}
            output = &mut output => panic!("the backup ended before restart {id}: {output:?}"),
        }
        // These change rows that the backup has stored.
        produce(&cluster, "first", 219 + id as usize..220 + id as usize).await;
        run(&cluster, &format!("topic delete-records first --partition 0 --before {id}"));
        if id == 2 {
            cluster.node(id).kill();
        } else {
            cluster.node(id).terminate().await;
        }
        cluster.node(id).start();
        cluster.wait_ready().await;
    }
    tokio::spawn(async move { forward(&listener, node, u64::MAX).await });
    let output = expect_success(&output.await.unwrap().unwrap());
    let created: Value = serde_json::from_str(&output).unwrap();
    let manifest = fs::read(file_of(scratch.path(), &created, "manifest.json")).unwrap();
    let shard = &serde_json::from_slice::<Value>(&manifest).unwrap()["shards"][1];
    let rows = |of: &Value| of["rows"].as_u64().unwrap();
    let stored: u64 = shard["files"].as_array().unwrap().iter().map(rows).sum();
    assert!(stored <= rows(&shard["composed"]) + 12, "rows were stored twice: {shard}");

    let expected = contents(&cluster);
    drop(cluster);
    let restored = launch("rolling-restored", 1).await;
    backup(&restored, &format!("restore {target}"));
    assert!(contents(&restored) == expected, "the restored data differs");
}

/// Calls `grow` with 100 units, and then with single ones. Checks the size of each backup, and
/// compares the sorted output of the command `read` after a restore.
async fn check_growth(name: &str, read: &str, mut grow: impl AsyncFnMut(&Cluster, usize)) {
    let scratch = ScratchDir::new("backups");
    let (target, cluster) =
        (scratch.path().display(), Cluster::launch(name, 1, LaunchConfig::default()).await);
    let mut sizes = Vec::new();
    for units in [100, 1, 1, 1] {
        grow(&cluster, units).await;
        let created = backup(&cluster, &format!("create {target} --incremental"));
        let files = files::list_recursive(&file_of(scratch.path(), &created, ""));
        sizes.push(files.iter().map(|it| it.metadata().unwrap().len()).sum::<u64>());
    }
    assert!(sizes[1..].iter().all(|bytes| *bytes <= sizes[0] / 20), "{sizes:?}");
    let lines = |cluster: &Cluster| {
        let mut lines = Vec::from_iter(run(cluster, read).lines().map(str::to_owned));
        lines.sort_unstable();
        lines
    };
    let expected = lines(&cluster);
    drop(cluster);
    let restored = Cluster::launch(&format!("{name}-restored"), 1, LaunchConfig::default()).await;
    backup(&restored, &format!("restore {target}"));
    assert!(expected.len() > 3 && lines(&restored) == expected, "the restored data differs");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn growth_of_1_percent_in_100_partitions_copies_at_most_5_percent() {
    let mut text = base64::engine::general_purpose::STANDARD.encode(random_bytes(4_000_000));
    let grow = async |cluster: &Cluster, units: usize| {
        run(cluster, "topic create wide --partitions 100 --if-not-exists");
        let producer = client(cluster).producer(Default::default()).await.unwrap();
        for partition in 0..100 {
            let value = text.split_off(text.len() - 500 * units);
            let record = kontiki_client::NewRecord::new("wide", value).partition(partition);
            producer.send(record).await.unwrap().await.unwrap();
        }
        producer.close().await.unwrap();
    };
    Box::pin(check_growth("wide", "consume wide --until-end", grow)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn growth_of_1_percent_in_an_event_store_copies_at_most_5_percent() {
    let mut round = 0;
    let grow = async |cluster: &Cluster, units: usize| {
        let store = client(cluster).events("");
        for _ in 0..units {
            round += 1;
            let append = (0..200).fold(Append::new(), |append, number| {
                let stream = format!("cart-{}", number * (7 * round + 1) % 4_999);
                let mut event = new_event(stream, "Added", new_id());
                event.id = new_id();
                append.event(event)
            });
            store.append(append).await.unwrap();
        }
    };
    Box::pin(check_growth("events", "event read cart-0", grow)).await;
}
