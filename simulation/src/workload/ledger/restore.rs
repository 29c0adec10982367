//! A simulated client that keeps running while the cluster is restored from a backup. It then uses
//! its old receipts and producer IDs alongside new ones, to check that they are not confused.

use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_client::{Admin, Error, v1};
use kontiki_proto::v1::SwitchStep;
use rand::Rng as _;

use super::{Context, Lease, Ledger, RETRY_PAUSE, Settlement, grace, retry, standby};
use crate::history::{LedgerCall, Ms, OpResponse};
use crate::workload::RestorePhase;
use crate::workload::direct::failure;

const QUEUE: &str = "restored";
const TOPIC: &str = "restored-log";

pub(super) struct Backup {
    pub begun: v1::BeginBackupResponse,
    pub shards: Vec<(u32, Vec<v1::BackupPart>)>,
}

pub(in crate::workload) async fn run(context: Context) -> Result<(), String> {
    let mut ledger = Ledger::new(context);
    ledger.create(QUEUE, None, None).await?;
    let durability = if ledger.context.rng.random_bool(0.5) { "leader" } else { "quorum-fsync" };
    ledger.create_topic(TOPIC, durability).await?;
    let (mut leases, mut producers) = (Vec::new(), Vec::new());
    if ledger.context.rng.random_bool(0.5) {
        leases = send_and_receive(&mut ledger).await;
        let node = ledger.any_node();
        producers.extend(ledger.init_producer(node).await);
        producers = append(&mut ledger, producers).await;
    }
    let mut earlier = None;
    if ledger.context.rng.random_bool(0.6) {
        ledger.context.pause().await;
        earlier = Some(retry("backup", async || back_up(&ledger.context).await).await?);
        leases.extend(send_and_receive(&mut ledger).await);
    }
    ledger.context.pause().await;
    let_suites_work(&mut ledger.context).await;

    let admin = ledger.context.client.admin();
    Box::pin(grace::write(&mut ledger)).await?;
    let backup = final_backup(&mut ledger, earlier.as_ref()).await?;
    let is_backed_up = Box::pin(grace::is_present(&ledger)).await;
    leases.extend(send_and_receive(&mut ledger).await);
    producers.extend(init_producers(&ledger).await);
    if ledger.context.rng.random_bool(0.5) {
        producers = append(&mut ledger, producers).await;
    }
    ledger.context.pause().await;
    let_suites_work(&mut ledger.context).await;

    ledger.context.restore.enter(RestorePhase::Replacing);
    ledger.context.restore.wait_for(RestorePhase::Replaced, RETRY_PAUSE).await;
    if ledger.context.rng.random_bool(0.5) {
        producers.extend(use_new_cluster(&ledger).await?);
    }
    match &earlier {
        Some(earlier) => standby::restore(&admin, earlier, &backup).await?,
        None => retry("restore", async || restore(&admin, &backup).await).await?,
    }
    ledger.context.restore.enter(RestorePhase::Restored);
    ledger.record(LedgerCall::Restore, OpResponse::Done).await;

    // Lease messages and never settle them. If one disappears, a receipt from before the restore
    // was wrongly accepted for it.
    send_and_receive(&mut ledger).await;
    if ledger.context.rng.random_bool(0.7) {
        let even_if_ended = ledger.context.rng.random_bool(0.5);
        let node = ledger.any_node();
        ledger.settle(node, QUEUE, &leases, Settlement::Acknowledge { even_if_ended }).await;
    }
    let new = init_producers(&ledger).await;
    producers.extend(append(&mut ledger, new).await);
    append(&mut ledger, producers).await;

    tokio::time::sleep(grace::EXPIRY_WAIT).await;
    while !ledger.context.stopped() {
        ledger.context.pause().await;
    }
    Box::pin(grace::list(&ledger, is_backed_up)).await?;
    ledger.list(QUEUE, &BTreeSet::new()).await?;
    ledger.list_topic(TOPIC).await
}

/// Makes the new cluster issue IDs that the backup may have too. Returns its producers.
async fn use_new_cluster(ledger: &Ledger) -> Result<Vec<v1::ProducerSequence>, String> {
    let admin = ledger.context.client.admin();
    // This waits for the bootstrap.
    retry("list", async || admin.list_topics(v1::ListTopicsRequest::default()).await).await?;
    Ok(init_producers(ledger).await)
}

/// Takes the backup that is restored. For a planned switch, the cluster is fenced first, and the
/// checks then require every write that it ever acknowledges.
async fn final_backup(ledger: &mut Ledger, earlier: Option<&Backup>) -> Result<Backup, String> {
    let planned = earlier.filter(|_| ledger.context.rng.random_bool(0.6));
    if let Some(Backup { begun, .. }) = planned {
        let (admin, mut number) = (ledger.context.client.admin(), 1);
        if ledger.context.rng.random_bool(0.5) {
            for step in [SwitchStep::Fence, SwitchStep::Lift] {
                standby::switch(&admin, &begun.cluster_id, number, step).await?;
                send_and_receive(ledger).await;
                ledger.context.pause().await;
            }
            number += 1;
        }
        standby::switch(&admin, &begun.cluster_id, number, SwitchStep::Fence).await?;
    }
    let backup = retry("backup", async || back_up(&ledger.context).await).await?;
    ledger.context.restore.enter(RestorePhase::BackedUp);
    if planned.is_some() {
        ledger.context.restore.record(|it| (it.backup_from, it.backup_until) = (Ms::MAX, Ms::MAX));
    } else {
        ledger.record(LedgerCall::Backup, OpResponse::Done).await;
    }
    Ok(backup)
}

/// Gives the clients of the run's suites time to begin and to end transactions.
async fn let_suites_work(context: &mut Context) {
    if !context.topics.suites.is_empty() {
        tokio::time::sleep(Duration::from_millis(context.rng.random_range(500..5_000))).await;
    }
}

async fn send_and_receive(ledger: &mut Ledger) -> Vec<Lease> {
    let node = ledger.any_node();
    let count = ledger.context.rng.random_range(2..8);
    let batch = ledger.batch(count, 6_000);
    ledger.send(node, QUEUE, batch).await;
    let count = ledger.context.rng.random_range(1..8);
    ledger.receive(node, QUEUE, count).await.unwrap_or_default()
}

/// Gets a producer ID from each node, because each node hands out IDs from its own range.
async fn init_producers(ledger: &Ledger) -> Vec<v1::ProducerSequence> {
    let mut producers = Vec::new();
    for node in ledger.context.direct.node_ids() {
        producers.extend(ledger.init_producer(node).await);
    }
    producers
}

/// Writes one record with each producer, and returns the producers that can still be used
/// afterwards.
async fn append(
    ledger: &mut Ledger,
    producers: Vec<v1::ProducerSequence>,
) -> Vec<v1::ProducerSequence> {
    let mut next = Vec::new();
    for producer in producers {
        let node = ledger.any_node();
        next.extend(ledger.append(node, TOPIC, producer, 0).await);
    }
    next
}

async fn back_up(context: &Context) -> Result<Backup, Error> {
    let admin = context.client.admin();
    context.restore.record(|times| times.backup_from = context.trace.now());
    let begun = admin.begin_backup(v1::BeginBackupRequest {}).await?;
    context.restore.record(|times| times.backup_until = context.trace.now());
    let mut shards = Vec::new();
    for v1::BackupShard { shard, node_id } in begun.shards.iter().copied() {
        let backup_id = begun.backup_id.clone();
        let request = v1::ReadBackupRequest { backup_id, shard, node_id, ..Default::default() };
        let mut stream = admin.read_backup(request).await?;
        let mut parts = Vec::new();
        loop {
            let interrupted =
                || failure(v1::ErrorKind::Unavailable, "the backup stream ended early");
            let part = stream.next().await?.ok_or_else(interrupted)?;
            if part.last {
                break;
            }
            parts.push(part);
        }
        shards.push((shard, parts));
    }
    Ok(Backup { begun, shards })
}

/// Restores a backup. Every step is idempotent, so the function can be retried.
async fn restore(admin: &Admin, Backup { begun, shards }: &Backup) -> Result<(), Error> {
    let id = || begun.backup_id.clone();
    let request = v1::BeginRestoreRequest {
        backup_id: id(),
        shard_count: u32::try_from(shards.len() - 1).expect("the shard count fits in u32"),
        feature_level: begun.feature_level,
    };
    admin.begin_restore(request).await?;
    let mut restored = Vec::new();
    for (shard, parts) in shards {
        let shard = *shard;
        for (part, v1::BackupPart { rows, crc, .. }) in (0..).zip(parts.clone()) {
            let request = v1::RestorePartRequest { backup_id: id(), shard, part, rows, crc };
            admin.restore_part(request).await?;
        }
        restored.push(v1::RestoredShard { shard, parts: parts.len() as u64, finished: false });
    }
    let request = v1::FinishRestoreRequest { backup_id: id(), shards: restored };
    admin.finish_restore(request).await.map(drop)
}
