//! The scrub: slowly reads all rows and payloads of a node, so that damage is found and repaired
//! while other replicas still have intact copies. Its position survives a restart.

use std::sync::Weak;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use kontiki_storage::accounting::current_space;
use kontiki_storage::engine::{KeyRange, ScanLimit};
use kontiki_storage::id::ShardId;
use kontiki_storage::payload::PayloadLocation;
use kontiki_storage::{Error, Family, WriteBatch, blocking, key, range};
use tokio::time::Instant;

use crate::node::{NodeInner, RaftNode};
use crate::shard::Shard;
use crate::snapshot::stored_payload;

/// The delay after a start, and the longest pause between checks whether a pass is due.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

/// Interval at which the position is stored during a pass.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);

/// The rows that one step scans. It ends earlier once it has read this many bytes of payloads.
const STEP_LIMIT: ScanLimit = ScanLimit { rows: 128, bytes: 256 << 10 };

/// The stored progress: `[completed_ms i64][shard u32][key]`.
#[derive(Debug, Default, PartialEq, Eq)]
struct Position {
    /// The cluster time at which the last pass ended; 0 if none has.
    completed_ms: i64,
    /// The shard of the next row, or a lower one.
    shard: u32,
    /// The key from which the shard is read, without its prefix.
    key: Bytes,
}

impl Position {
    fn load(node: &RaftNode) -> Self {
        // An unreadable position only costs an early pass.
        let row = node.0.staging.engine.get(Family::State, &key::scrub()).ok().flatten();
        let decode = |mut row: Bytes| {
            let (completed_ms, shard) = (row.try_get_i64().ok()?, row.try_get_u32().ok()?);
            Some(Self { completed_ms, shard, key: row })
        };
        row.and_then(decode).unwrap_or_default()
    }

    fn save(&self, node: &RaftNode) {
        let mut row = BytesMut::new();
        row.put_i64(self.completed_ms);
        row.put_u32(self.shard);
        row.put_slice(&self.key);
        let mut batch = WriteBatch::new();
        batch.put(Family::State, key::scrub(), row.freeze());
        // A failed write poisons the engine, which another task reports.
        let _ = node.0.staging.engine.write(batch);
    }

    fn is_in_pass(&self) -> bool {
        self.shard > 0 || !self.key.is_empty()
    }

    fn skip_shard(&mut self) {
        (self.shard, self.key) = (self.shard + 1, Bytes::new());
    }
}

pub(crate) async fn run(node: Weak<NodeInner>) {
    let Some(mut position) = node.upgrade().map(|node| Position::load(&RaftNode(node))) else {
        return;
    };
    let (mut pause, mut saved_at) = (IDLE_INTERVAL, Instant::now());
    loop {
        if let Some(node) = node.upgrade() {
            node.metrics.scrub_completed.set(position.completed_ms / 1_000);
        }
        tokio::time::sleep(pause).await;
        let Some(node) = node.upgrade().map(RaftNode) else { return };
        let options = &node.0.options;
        if options.scrub_bytes_per_second == 0 || node.0.admission.is_stopping() {
            return;
        }
        pause = IDLE_INTERVAL.min(Duration::from_millis(options.scrub_interval_ms.max(100)));
        let is_due = node.time_ms().abs_diff(position.completed_ms) >= options.scrub_interval_ms;
        if !position.is_in_pass() && !is_due && position.completed_ms != 0 {
            continue;
        }
        match node.shards().into_iter().find(|shard| shard.id() >= ShardId(position.shard)) {
            Some(shard) => {
                let bytes = step(&node, &shard, &mut position).await;
                node.0.metrics.scrubbed_bytes.inc_by(bytes);
                pause =
                    Duration::from_secs_f64(bytes as f64 / options.scrub_bytes_per_second as f64);
            }
            None => position = Position { completed_ms: node.time_ms(), ..Position::default() },
        }
        if !position.is_in_pass() || saved_at.elapsed() >= SAVE_INTERVAL {
            position.save(&node);
            saved_at = Instant::now();
        }
    }
}

/// Verifies some rows of a shard, and returns the number of bytes read.
async fn step(node: &RaftNode, shard: &Shard, position: &mut Position) -> u64 {
    if shard.id() != ShardId(position.shard) {
        (position.shard, position.key) = (shard.id().0, Bytes::new());
    }
    if shard.has_failed() {
        position.skip_shard();
        return 0;
    }
    match blocking::run(|| verify(node, position)) {
        Ok((bytes, damaged)) => {
            for location in damaged {
                // The outcome is logged and recorded.
                let _ = node.repair(location).await;
            }
            bytes
        }
        Err(error) => {
            position.skip_shard();
            tracing::error!(shard = %shard.id(), %error, "the scrub failed to read rows");
            // Stopping the only replica would not repair it.
            if error.is_corrupt() && shard.status().voters.len() > 1 {
                shard.suspend("the scrub found corrupt or unreadable rows").await;
            }
            0
        }
    }
}

/// Reads the next rows and their payloads. Returns their size, and the damaged payloads.
fn verify(node: &RaftNode, position: &mut Position) -> Result<(u64, Vec<PayloadLocation>), Error> {
    let staging = &node.0.staging;
    let _pin = staging.payloads.pin();
    let space = current_space(staging.engine.as_ref(), ShardId(position.shard))?;
    let all = KeyRange::prefix(&[]);
    let mut rest = KeyRange { start: position.key.clone(), ..all.clone() };
    let rows = range::take_rows(staging.engine.as_ref(), space, &mut rest, STEP_LIMIT)?;
    if rows.is_empty() {
        position.skip_shard();
    }
    let (mut bytes, mut damaged) = (0, Vec::new());
    for (row_key, value) in rows {
        if bytes >= STEP_LIMIT.bytes {
            break;
        }
        position.key = all.after(key::strip_space(&row_key)).start;
        bytes += row_key.len() + value.len();
        let Some(location) = stored_payload(&row_key, &value)? else { continue };
        bytes += location.length as usize;
        match staging.payloads.read(location) {
            Err(Error::DamagedPayload { .. }) => damaged.push(location),
            read => drop(read?),
        }
    }
    Ok((bytes as u64, damaged))
}
