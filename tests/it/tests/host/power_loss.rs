//! Large writes are acknowledged without a sync of their segment, and survive its loss.

use std::fs;
use std::process::Command;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use kontiki_it::fixture::TOPIC;
use kontiki_it::slow_disk::SlowDisk;
use kontiki_it::{Cluster, LaunchConfig, Ledger, Writer, WriterOptions, files, process, read_all};

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub async fn large_writes_survive_the_loss_of_unsynced_segments(disk: &SlowDisk) {
    let mut cluster = Cluster::launch("power-loss", 1, LaunchConfig::default()).await;
    cluster.create_topic(TOPIC, 1).await;
    let data = cluster.node(1).spec.data.clone();
    // Syncs of segments hang until `power` is dropped.
    let (power, lost) = mpsc::sync_channel::<()>(0);
    let (segments, lost) = (data.join("segments"), Mutex::new(lost));
    disk.suspend(move |call| {
        if !call.is_read && call.path.starts_with(&segments) {
            let _ = lost.lock().unwrap().recv();
        }
    });
    let ledger = Arc::new(Ledger::new());
    for (id, value_bytes) in (1..).zip([100, 3_000, 8_000, 64_000, 256_000]) {
        // Without the pause, the writes could count as bulk.
        let (pause, defaults) =
            (Duration::from_micros(value_bytes as u64), WriterOptions::new(TOPIC, 0, id));
        let options = WriterOptions { batch_records: 1, value_bytes, pause, ..defaults };
        let mut writer = Writer::start(cluster.addresses(), Arc::clone(&ledger), options);
        writer.wait_for_progress(5).await;
        writer.stop().await;
    }
    cluster.node(1).kill();
    drop(power);
    for path in files::list_recursive(&data.join("segments")) {
        fs::remove_file(path).unwrap();
    }

    let mut recover = Command::new(process::binary());
    recover.args(["recover", "--to"]).arg(cluster.directory().join("backups")).arg(&data);
    if let Some(file) = process::key_file() {
        recover.arg("--key-file").arg(file);
    }
    let output = recover.output().unwrap();
    assert!(output.status.success(), "the backup must be complete: {output:?}");

    // At the second start, the copies have been deleted.
    for _ in 0..2 {
        cluster.node(1).start();
        cluster.wait_ready().await;
        ledger.check(0, &read_all(&cluster.any_node(), TOPIC, 0).await);
        cluster.node(1).terminate().await;
    }
}
