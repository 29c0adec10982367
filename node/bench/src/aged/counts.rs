//! Counts of a cluster's stored state. Unlike timings, they do not depend on the machine, so the
//! benchmark enforces limits on them.

use kontiki_client::v1;

use super::{Row, Scale, Target};
use crate::metrics;

const APPLIED: &str = "kontiki_raft_applied_entries";

/// Number of rows that one abandoned producer and consumer group may leave behind. Their record,
/// sequence number and committed offset stay until they expire.
const ROWS_PER_ABANDONED: u64 = 6;
const BYTES_PER_ABANDONED: u64 = 1 << 10;
/// Extra rows allowed for state that does not grow with use, such as the record batch of a message
/// that stays leased.
const SPARE_ROWS: u64 = 100;
const SPARE_BYTES: u64 = 1 << 20;

/// The size of the state of all shards, counting one replica of each.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counts {
    rows: u64,
    /// Total size of keys, values and payloads.
    bytes: u64,
}

impl Counts {
    /// Counts a cluster's rows and bytes by reading a backup, which contains every row.
    pub async fn of(cluster: &Target) -> anyhow::Result<Self> {
        let admin = cluster.client.admin();
        let backup = admin.begin_backup(v1::BeginBackupRequest::default()).await?;
        let mut counts = Self::default();
        for &v1::BackupShard { shard, node_id } in &backup.shards {
            let backup_id = backup.backup_id.clone();
            let request = v1::ReadBackupRequest { backup_id, shard, node_id, ..Default::default() };
            let mut parts = admin.read_backup(request).await?;
            while let Some(part) = parts.next().await? {
                for row in part.rows {
                    let payload = row.payload.map_or(0, |payload| payload.len());
                    counts.rows += 1;
                    counts.bytes += (row.key.len() + row.value.len() + payload) as u64;
                }
            }
        }
        let node_ids = backup.shards.iter().map(|shard| shard.node_id).collect();
        admin.end_backup(v1::EndBackupRequest { backup_id: backup.backup_id, node_ids }).await?;
        Ok(counts)
    }
}

/// Returns the report lines that compare the stored rows and bytes of the fresh and the aged
/// cluster. The limits assume that deleted queues and settled messages leave nothing behind.
pub fn rows([fresh, aged]: [Counts; 2], scale: Scale) -> [Row; 2] {
    let rows_max = fresh.rows + scale.abandoned * ROWS_PER_ABANDONED + SPARE_ROWS;
    let bytes_max = fresh.bytes + scale.abandoned * BYTES_PER_ABANDONED + SPARE_BYTES;
    [
        Row::counted("stored rows", [fresh.rows, aged.rows], rows_max),
        Row::counted("stored bytes", [fresh.bytes, aged.bytes], bytes_max),
    ]
}

/// Returns the number of log entries that one node has applied, summed over all shards.
pub async fn log_entries(cluster: &Target) -> anyhow::Result<u64> {
    let [entries] = metrics::read(&cluster.http_address, [APPLIED]).await?;
    Ok(entries)
}
