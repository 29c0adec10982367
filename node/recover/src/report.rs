//! The result of a recovery, with the possible losses of each shard.

use chrono::{DateTime, SecondsFormat};
use kontiki_storage::id::ShardId;
use serde::Serialize;

/// Maximum number of topics or queues that one line of text names.
const NAMES_MAX: usize = 20;

/// A description of the backup that was made.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// The backup's name in the target.
    pub backup: String,
    /// The id of the recovered cluster.
    pub cluster_id: String,
    /// Number of rows in the backup.
    pub rows: u64,
    /// Compressed size of the backup.
    pub bytes: u64,
    /// Whether all shards are complete.
    #[serde(rename = "complete")]
    pub is_complete: bool,
    /// All shards, the catalog first.
    pub shards: Vec<ShardReport>,
    /// Damaged directories, and the changes that reconciled the shards.
    pub notes: Vec<String>,
}

/// The result for one shard.
#[derive(Debug, Clone, Serialize)]
pub struct ShardReport {
    /// The shard's id; 0 is the catalog.
    pub shard: u32,
    /// Whether the backup is known to have every write that a quorum had synced.
    #[serde(rename = "complete")]
    pub is_complete: bool,
    /// The replica that was used; `None` if the shard is lost.
    pub source: Option<Source>,
    /// The topics with a partition on the shard.
    pub topics: Vec<String>,
    /// The queues on the shard.
    pub queues: Vec<String>,
    /// The records of which no directory has an intact copy.
    pub lost: Vec<LostRecords>,
    /// Skipped replicas, and other known losses.
    pub notes: Vec<String>,
}

/// Consecutive offsets whose records are not in the backup.
#[derive(Debug, Clone, Serialize)]
pub struct LostRecords {
    /// The topic, queue or event store.
    pub name: String,
    /// Whether it is a queue.
    #[serde(rename = "queue")]
    pub is_queue: bool,
    /// The partition's number.
    pub partition: u32,
    /// The first lost offset.
    pub first_offset: u64,
    /// The last lost offset.
    pub last_offset: u64,
}

/// The replica from which a shard was recovered.
#[derive(Debug, Clone, Serialize)]
pub struct Source {
    /// The replica's node.
    pub node: u32,
    /// The node's data directory.
    pub directory: String,
    /// The index of the last log entry in the backup.
    pub last_index: u64,
    /// The time of the last command in the backup, in milliseconds since 1970.
    pub last_time_ms: Option<i64>,
    /// Number of entries that the node had not applied, and that may not have been acknowledged.
    pub replayed_entries: u64,
    /// Number of voters of the shard.
    pub voters: usize,
    /// Number of voters whose whole log was read.
    pub intact_voters: usize,
    /// The index of the entry that could not be read or applied, if the replay stopped early.
    pub stopped_at_index: Option<u64>,
}

impl Report {
    /// Returns the report as lines of text.
    pub fn lines(&self) -> Vec<String> {
        let Self { backup, cluster_id, rows, bytes, .. } = self;
        let mut lines = vec![format!(
            "Created backup {backup} of cluster {cluster_id} ({rows} rows, {bytes} bytes)"
        )];
        for shard in &self.shards {
            lines.push(shard.heading());
            lines.extend(shard.details().iter().map(|detail| format!("  {detail}")));
        }
        lines.extend(self.notes.iter().map(|note| format!("note: {note}")));
        if !self.is_complete {
            lines.push("Acknowledged writes may be missing: keep the data directories.".to_owned());
        }
        lines.push(format!(
            "Restore it into a new cluster with cluster.shards = {}: kontiki backup restore TARGET \
             --backup {backup}",
            self.shards.len().saturating_sub(1)
        ));
        lines
    }
}

impl ShardReport {
    /// Returns the report of a shard without a replica.
    pub(crate) fn new(shard: ShardId) -> Self {
        let (topics, queues, notes) = (Vec::new(), Vec::new(), Vec::new());
        let (shard, lost) = (shard.0, Vec::new());
        Self { shard, is_complete: false, source: None, topics, queues, lost, notes }
    }

    fn heading(&self) -> String {
        let name = match self.shard {
            0 => "shard 0 (catalog)".to_owned(),
            shard => format!("shard {shard}"),
        };
        let Some(Source { node, last_index, last_time_ms, .. }) = &self.source else {
            return format!("{name}: LOST: no directory has a usable replica");
        };
        let state = match (self.is_complete, self.lost.is_empty()) {
            (true, _) => "complete",
            (false, true) => "may be incomplete",
            (false, false) => "incomplete",
        };
        let time = last_time_ms.and_then(DateTime::from_timestamp_millis);
        let time = time.map_or_else(
            || "no writes".to_owned(),
            |time| format!("last write at {}", time.to_rfc3339_opts(SecondsFormat::Millis, true)),
        );
        format!("{name}: {state}; from node {node}, up to entry {last_index}, {time}")
    }

    fn details(&self) -> Vec<String> {
        let mut details = Vec::new();
        match &self.source {
            None if self.shard == 0 => details.push(
                "names, exchanges, bindings, subscriptions, schemas and users are lost, and shards \
                 after the last one listed may be lost too"
                    .to_owned(),
            ),
            None => details.push(
                "its partitions and queues are restored empty; its consumer groups, transactional \
                 ids and idempotency keys are lost"
                    .to_owned(),
            ),
            Some(Source { voters, intact_voters, replayed_entries, stopped_at_index, .. }) => {
                if !self.is_complete && stopped_at_index.is_none() && intact_voters < voters {
                    details.push(format!(
                        "only {intact_voters} of {voters} voting replicas were read: the others \
                         may have acknowledged later writes"
                    ));
                }
                if *replayed_entries > 0 {
                    details.push(format!(
                        "entries replayed from the log: {replayed_entries}; their writes are \
                         included, but may not have been acknowledged"
                    ));
                }
            }
        }
        details.extend(self.lost.iter().map(|lost| {
            let LostRecords { name, partition, first_offset, last_offset, .. } = lost;
            let kind = if lost.is_queue { "queue" } else { "topic" };
            format!(
                "offsets {first_offset} to {last_offset} of {kind} {name:?}, partition \
                 {partition}, are lost: no directory has an intact copy"
            )
        }));
        details.extend(self.notes.iter().cloned());
        if !self.is_complete {
            details.extend(names("topics", &self.topics));
            details.extend(names("queues", &self.queues));
        }
        details
    }
}

fn names(kind: &str, all: &[String]) -> Option<String> {
    let shown: Vec<String> = all.iter().take(NAMES_MAX).map(|name| format!("{name:?}")).collect();
    let more = match all.len() - shown.len() {
        0 => String::new(),
        count => format!(" and {count} more (see --output json)"),
    };
    (!all.is_empty()).then(|| format!("{kind}: {}{more}", shown.join(", ")))
}
