//! Encryption at rest: wrong keys, rotation, conversion and `recover`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use kontiki_it::fixture::Fixture;
use kontiki_it::scratch::ScratchDir;
use kontiki_it::{Cluster, LaunchConfig, files, process, wait};
use serde_json::{Value, json};

use crate::command_line::expect_success;
use crate::damaged_batches::{expect_error, run, run_with, wait_for_text};
use crate::recovery::{checksums, take_data};

const KEY_FILE: &str = "KONTIKI_STORAGE__KEY_FILE";

/// Runs `kontiki key generate` or `rotate`, and returns the new key's id.
pub fn key_command(verb: &str, file: &Path) -> String {
    let mut command = Command::new(process::binary());
    let output = command.args(["key", verb, "--output", "json"]).arg(file).output().unwrap();
    let printed: Value = serde_json::from_str(&expect_success(&output)).unwrap();
    printed["key_id"].as_str().unwrap().to_owned()
}

async fn launch(name: &str, key_file: &Path) -> Cluster {
    let config = Some(format!("[storage]\nkey_file = {key_file:?}\n[cluster]\nshards = 1\n"));
    Cluster::launch(name, 1, LaunchConfig { config, ..LaunchConfig::default() }).await
}

async fn wait_for_key_ids(cluster: &Cluster, expected: Value) {
    wait::until("the nodes' keys", || async {
        let described: Value =
            serde_json::from_str(&run(cluster, "cluster describe --output json")).unwrap();
        let nodes = described["nodes"].as_array().unwrap().iter();
        let ids: Value = nodes.map(|node| node["encryption_key_id"].clone()).collect();
        if ids == expected { Ok(()) } else { Err(ids) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_key_changes_nothing_and_a_rotation_needs_only_a_restart() {
    let scratch = ScratchDir::new("keys");
    let file = scratch.path().join("master.key");
    let old_id = key_command("generate", &file);
    let old = fs::read_to_string(&file).unwrap();
    let mut cluster = launch("rotated", &file).await;
    run(&cluster, "topic create log --partitions 1");
    let record = "x".repeat(5_000);
    expect_success(&run_with(&cluster, "produce log", &record));
    cluster.node(1).kill();

    let data = cluster.node(1).spec.data.clone();
    let before = checksums(&data);
    for contents in [None, Some("no key".to_owned()), Some("ab".repeat(32))] {
        fs::remove_file(&file).ok();
        contents.iter().for_each(|contents| fs::write(&file, contents).unwrap());
        cluster.node(1).start();
        assert_eq!(cluster.node(1).wait_for_exit().await.code(), Some(13));
        cluster.node(1).kill();
        let mut check = Command::new(process::binary());
        check.args(["config", "check", "--set", "node.id=1"]).env(KEY_FILE, &file);
        let output = check.env("KONTIKI_NODE__DATA_DIR", &data).output().unwrap();
        assert_eq!(output.status.code(), Some(13), "{output:?}");
    }
    let log = fs::read_to_string(&cluster.node(1).spec.log).unwrap();
    let errors = log.lines().filter(|line| line.starts_with("kontiki: "));
    let needed = format!("encrypted with the key {old_id}");
    assert_eq!(errors.filter(|line| line.contains(&needed)).count(), 3, "{log}");
    assert!(!log.contains("corrupt") && !log.contains(old.lines().last().unwrap()), "{log}");
    assert_eq!(checksums(&data), before);

    fs::write(&file, &old).unwrap();
    let new_id = key_command("rotate", &file);
    let both = fs::read_to_string(&file).unwrap();
    for contents in [both.as_str(), both.strip_suffix(&old).unwrap()] {
        fs::write(&file, contents).unwrap();
        fs::write(data.join("directory-key.1"), "damaged").unwrap();
        cluster.node(1).start();
        cluster.wait_ready().await;
        wait_for_key_ids(&cluster, json!([new_id])).await;
        assert_eq!(run(&cluster, "consume log --until-end").trim_end(), record);
        cluster.node(1).kill();
    }
    let first = before.keys().find(|path| path.starts_with(data.join("segments"))).unwrap();
    assert!(first.exists(), "the payloads must not be rewritten");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_converted_node_by_node_while_it_serves() {
    let scratch = ScratchDir::new("keys");
    let file = scratch.path().join("master.key");
    let key_id = key_command("generate", &file);
    let mut fixture = Fixture::start("converted").await;
    let mut expected = json!([null, null, null]);
    for id in 1..=3 {
        wait_for_text(&fixture.cluster, "cluster health", "healthy: all").await;
        let node = fixture.cluster.node(id);
        node.terminate().await;
        node.environment.push((KEY_FILE, file.display().to_string()));
        if id == 1 {
            node.start();
            let warning = "the data of node 1 is not encrypted";
            wait_for_text(&fixture.cluster, "cluster health", warning).await;
            fixture.cluster.node(id).terminate().await;
        }
        fixture.cluster.node(id).wipe();
        fixture.cluster.node(id).start();
        fixture.cluster.wait_ready().await;
        expected[id as usize - 1] = json!(key_id);
        wait_for_key_ids(&fixture.cluster, expected.clone()).await;
        fixture.cluster.wait_until_stable(3).await;
        fixture.wait_for_progress().await;
    }
    assert!(!run(&fixture.cluster, "cluster describe").contains("not encrypted"));
    fixture.stop_and_verify("conversion").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_and_encrypted_replicas_have_equal_digests_and_repair_each_other() {
    let scratch = ScratchDir::new("keys");
    let (file, target) = (scratch.path().join("master.key"), scratch.path().join("backups"));
    let key_id = key_command("generate", &file);
    let config = LaunchConfig {
        config: Some("[cluster]\nshards = 1\n".to_owned()),
        ..LaunchConfig::default()
    };
    let mut cluster = Cluster::launch("mixed-modes", 3, config).await;
    cluster.wait_until_stable(3).await;
    cluster.node(1).terminate().await;
    cluster.node(1).wipe();
    cluster.node(1).environment.push((KEY_FILE, file.display().to_string()));
    cluster.node(1).start();
    cluster.wait_ready().await;
    wait_for_key_ids(&cluster, json!([key_id, null, null])).await;
    cluster.wait_until_stable(3).await;
    run(&cluster, "topic create log --partitions 1");
    let lines = ["a", "b", "c"].map(|letter| letter.repeat(50_000) + "\n");
    for line in &lines {
        expect_success(&run_with(&cluster, "produce log", line));
    }
    let create = format!("backup create {} --incremental --output json", target.display());
    expect_error(&cluster, &create, "pass --key-file");
    let create = format!("{create} --allow-unencrypted");
    let mut created = Value::Null;
    for id in [1, 2] {
        cluster.transfer_leadership(1, id).await;
        created = serde_json::from_str(&run(&cluster, &create)).unwrap();
    }
    let manifest = target.join(created["backup"].as_str().unwrap()).join("manifest.json");
    let manifest: Value = serde_json::from_slice(&fs::read(manifest).unwrap()).unwrap();
    let stored = manifest["shards"][1]["files"].as_array().unwrap();
    assert!(!stored.is_empty() && stored.iter().all(|it| it["reused"].is_object()), "{manifest}");

    // Node 3 stays down, so each of the others must get its batch from the other mode.
    for id in 1..=3 {
        cluster.node(id).terminate().await;
    }
    for (id, at) in [(1, 25_000), (2, 75_000)] {
        let segments = files::list_recursive(&cluster.node(id).spec.data.join("segments"));
        let has_payloads = |path: &&PathBuf| {
            fs::read(path).unwrap().get(at..at + 64).is_some_and(|it| it != [0; 64])
        };
        files::flip_bit(segments.iter().find(has_payloads).unwrap(), at as u64).unwrap();
        cluster.node(id).start();
    }
    for id in [1, 2] {
        cluster.node(id).wait_ready().await;
    }
    for id in [1, 2] {
        cluster.transfer_leadership(1, id).await;
        assert!(run(&cluster, "consume log --until-end") == lines.concat(), "the records differ");
        let log = fs::read_to_string(&cluster.node(id).spec.log).unwrap();
        assert!(log.contains("repaired a record batch"), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_needs_the_key_and_encrypts_its_backup() {
    let scratch = ScratchDir::new("keys");
    let [file, other] = ["master.key", "other.key"].map(|name| scratch.path().join(name));
    let (key_id, other_id) = (key_command("generate", &file), key_command("generate", &other));
    let mut cluster = launch("recovered-encrypted", &file).await;
    run(&cluster, "topic create log --partitions 1");
    let records = ["small".to_owned(), "large".repeat(1_000)];
    for record in &records {
        expect_success(&run_with(&cluster, "produce log", record));
    }
    cluster.node(1).kill();
    let (kept, data) = take_data(cluster);
    let target = kept.path().join("backups");
    let recover = |files: &[&Path]| {
        let mut command = Command::new(process::binary());
        command.arg("recover").arg(&data[0]).arg("--to").arg(&target);
        command.args(files.iter().flat_map(|file| [Path::new("--key-file"), file]));
        command.output().unwrap()
    };
    for refused in [recover(&[]), recover(&[&other])] {
        let names_key = String::from_utf8_lossy(&refused.stderr).contains(&key_id);
        assert!(refused.status.code() == Some(2) && names_key, "{refused:?}");
    }
    expect_success(&recover(&[&other, &file]));

    let restored = launch("restored-encrypted", &file).await;
    let (target, other) = (target.display(), other.display());
    assert!(run(&restored, &format!("backup list {target}")).contains(&other_id));
    run(&restored, &format!("backup restore {target} --key-file {other}"));
    assert_eq!(run(&restored, "consume log --until-end"), records.join("\n") + "\n");
}
