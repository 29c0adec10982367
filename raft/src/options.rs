//! Limits and timeouts of the consensus layer. Every queue, buffer, and wait is bounded here.

use std::time::Duration;

use documented::DocumentedFields;
use kontiki_storage::id::ShardId;
use serde::{Deserialize, Serialize};

use crate::mutant::{self, Mutant};

/// The default HTTP/2 window of a stream to another node, which limits its bytes per round trip.
pub const PEER_WINDOW_BYTES: u32 = 16 << 20;

/// Below this duration of a commit, batching small writes gains more than overlapping them.
pub const SHORT_COMMIT: Duration = Duration::from_millis(5);

/// Whether a follower lacks no more than it does when it gets entries in batches. It is then as fit
/// to lead as one that has them all.
pub fn is_one_batch(entries: u64, bytes: Option<u64>) -> bool {
    entries <= 160 && bytes.is_some_and(|bytes| bytes <= 1 << 20)
}

/// Raft settings of one node. Times are in milliseconds and sizes in bytes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Maximum round-trip time between two nodes; set it on all nodes if it exceeds 100 ms.
    /// Heartbeat, election and other peer timeouts, and HTTP/2 windows, are raised to fit it. A
    /// failover then takes up to 17 round trips. Range 0 to 800; the default, 0, raises nothing.
    pub round_trip_ms_max: u64,
    /// Interval of a leader's heartbeats. Raised to at least a third of
    /// `election_timeout_ms_min`.
    pub heartbeat_ms: u64,
    /// Time that a heartbeat is delayed to batch it with those of other shards to the same node;
    /// capped at a third of `heartbeat_ms`. 0: no batching.
    pub heartbeat_gather_ms: u64,
    /// Maximum time that a leader delays a commit index update to send it with the next entries. 0:
    /// no delay. The catalog shard never delays it, because every node waits for catalog changes.
    /// Capped at 20 with `kafka.fetch_from_followers`.
    pub commit_gather_ms: u64,
    /// Maximum time that a leader collects entries for a follower that its quorum does not need,
    /// which saves that follower most of its syncs. It gets them at once if a faster follower is
    /// late. At most 100, and capped at 4 with `kafka.fetch_from_followers`. 0: no delay.
    pub replication_gather_ms: u64,
    /// Minimum election timeout. A follower starts an election after hearing nothing from the
    /// leader for `election_timeout_ms_max` (the leader lease) plus at least this time. It also
    /// votes for no other candidate for this long after responding to its leader, even across a
    /// restart.
    pub election_timeout_ms_min: u64,
    /// Maximum election timeout. Also the leader lease: for this long after hearing from the
    /// leader, followers vote for no other candidate. Followers that have lost their connection to
    /// the leader start an election as soon as the lease expires.
    pub election_timeout_ms_max: u64,
    /// Time for which followers wait for a leader that is connected but silent; up to 2.5 times as
    /// long while nodes are overloaded. It delays the failover from a frozen or partitioned node,
    /// but not from a crashed process. At most 10,000. 0: only the election timeout applies.
    pub leader_patience_ms: u64,
    /// Payloads smaller than this are stored inline in the log and state rows; larger ones are
    /// stored in segment files.
    pub inline_bytes_max: usize,
    /// Maximum bytes of commands batched into one log entry. A larger command gets its own entry.
    pub entry_bytes_max: usize,
    /// Maximum number of commands in one log entry.
    pub entry_commands_max: usize,
    /// Maximum proposed but unapplied log entries per shard. More than four are used only where the
    /// latency of the network or the disks needs them. Further commands are queued and batched.
    pub entries_in_flight_max: usize,
    /// Maximum bytes of queued and in-flight commands on this node. Further commands are rejected
    /// as overloaded.
    pub proposals_bytes_max: usize,
    /// Maximum bytes of recent log entries cached in memory for replication and apply, across all
    /// shards.
    pub tail_bytes_max: usize,
    /// Maximum bytes of log entries in one AppendEntries request (always at least one entry).
    pub append_bytes_max: usize,
    /// Maximum in-flight AppendEntries requests per shard and follower. Their total size is limited
    /// to this many times `append_bytes_max`.
    pub append_window: usize,
    /// Time without progress after which a follower is considered unreachable. Waiting for a busy
    /// link does not count.
    pub append_timeout_ms: u64,
    /// Maximum number of Raft control messages queued for one peer.
    pub link_frames_max: usize,
    /// Maximum size of a message between nodes.
    pub link_message_bytes_max: usize,
    /// Applied log entries that each shard retains for lagging followers.
    pub log_entries_keep: u64,
    /// Bytes of applied log entries that each shard retains for lagging followers.
    pub log_bytes_keep: u64,
    /// Maximum bytes of log entries that a leader retains for a follower that is receiving a
    /// snapshot or catching up; less if the disk is filling up. Must cover the writes during one
    /// snapshot.
    pub log_bytes_catch_up_max: u64,
    /// Time after which log entries that all replicas have are purged to free disk space.
    pub log_keep_ms: u64,
    /// Time after which an unreachable replica no longer prevents log purging. It may then need a
    /// snapshot when it returns.
    pub log_absent_keep_ms: u64,
    /// Maximum log operations queued for writing to disk.
    pub committer_queue_max: usize,
    /// Maximum bytes written per disk sync; further writes wait for the next sync.
    pub commit_bytes_max: usize,
    /// A disk sync that takes longer than this is reported as a stall by health checks. If the
    /// other nodes' disks work, this node also leaves its shards to them until its syncs are fast
    /// again.
    pub sync_stall_ms: u64,
    /// Maximum bytes of rows and payloads per snapshot chunk. A larger record batch is sent alone.
    pub snapshot_part_bytes: usize,
    /// Maximum rate at which this node sends data to replicas that catch up or are rebuilt. It is
    /// exceeded if a copy would otherwise not finish under the current load. 0: unlimited.
    pub copy_bytes_per_second: u64,
    /// Rate at which this node verifies the checksums of its stored data in the background. 0: no
    /// scrub.
    pub scrub_bytes_per_second: u64,
    /// Time from the end of one pass of the scrub to the start of the next.
    pub scrub_interval_ms: u64,
    /// Time within which deleted data leaves this node's files, even those that also hold live
    /// data. A node erases earlier if that costs little. It may rewrite all of RocksDB twice in
    /// this time, and needs at least a minute. 0: no erasure.
    pub erasure_deadline_ms: u64,
    /// Free disk space below which the node rejects new records and transfers leadership to nodes
    /// that have space.
    pub free_bytes_propose_min: u64,
    /// Free disk space below which the node rejects new records even as a follower. Below a quarter
    /// of this value, or 64 MiB if that is less, it also rejects acknowledgments and deletions.
    pub free_bytes_append_min: u64,
    /// Maximum difference between two nodes' clocks for them to count as agreeing. Record expiry,
    /// delays and leases use the time on which a quorum of clocks agrees. Other clocks are ignored
    /// and logged.
    pub clocks_apart_ms_max: u64,
    /// Settings for compaction, which moves live payloads out of mostly dead segments.
    pub compaction: kontiki_storage::compaction::Options,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            round_trip_ms_max: 0,
            heartbeat_ms: 160,
            heartbeat_gather_ms: 40,
            commit_gather_ms: 150,
            replication_gather_ms: 40,
            election_timeout_ms_min: 300,
            election_timeout_ms_max: 340,
            leader_patience_ms: 2_000,
            inline_bytes_max: 2 << 10,
            entry_bytes_max: 1 << 20,
            entry_commands_max: 4096,
            entries_in_flight_max: 32,
            proposals_bytes_max: 128 << 20,
            tail_bytes_max: 64 << 20,
            append_bytes_max: 1 << 20,
            append_window: 32,
            append_timeout_ms: 5_000,
            link_frames_max: 4096,
            link_message_bytes_max: 80 << 20,
            log_entries_keep: 50_000,
            log_bytes_keep: 512 << 20,
            log_bytes_catch_up_max: 16 << 30,
            log_keep_ms: 20_000,
            log_absent_keep_ms: 900_000,
            committer_queue_max: 65_536,
            commit_bytes_max: 16 << 20,
            sync_stall_ms: 3_000,
            snapshot_part_bytes: 1 << 20,
            copy_bytes_per_second: 0,
            scrub_bytes_per_second: 4 << 20,
            scrub_interval_ms: 86_400_000,
            erasure_deadline_ms: 7 * 86_400_000,
            free_bytes_propose_min: 512 << 20,
            free_bytes_append_min: 256 << 20,
            clocks_apart_ms_max: 1_000,
            compaction: kontiki_storage::compaction::Options::default(),
        }
    }
}

/// A setting has an invalid value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("raft.{field} = {value}: {reason}")]
pub struct InvalidOption {
    /// Name of the setting.
    pub field: &'static str,
    /// The configured value.
    pub value: u64,
    /// The rule that the value violates.
    pub reason: &'static str,
}

fn rule(
    is_valid: bool,
    field: &'static str,
    value: u64,
    reason: &'static str,
) -> Result<(), InvalidOption> {
    if is_valid { Ok(()) } else { Err(InvalidOption { field, value, reason }) }
}

impl Options {
    /// Checks every setting.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        rule(
            self.round_trip_ms_max <= 800,
            "round_trip_ms_max",
            self.round_trip_ms_max,
            "must be at most 800, because a catalog lease must outlast two round trips",
        )?;
        rule(self.heartbeat_ms >= 10, "heartbeat_ms", self.heartbeat_ms, "must be at least 10")?;
        rule(
            self.commit_gather_ms <= 1_000,
            "commit_gather_ms",
            self.commit_gather_ms,
            "must be at most 1,000, because followers keep entries in memory until they learn of \
             the commit",
        )?;
        let patience_ms = self.leader_patience_ms;
        rule(patience_ms <= 10_000, "leader_patience_ms", patience_ms, "must be at most 10,000")?;
        let gather_ms = self.replication_gather_ms;
        rule(gather_ms <= 100, "replication_gather_ms", gather_ms, "must be at most 100")?;
        rule(
            self.election_timeout_ms_min * 2 >= self.heartbeat_ms * 3,
            "election_timeout_ms_min",
            self.election_timeout_ms_min,
            "must be at least 1.5 times heartbeat_ms: with the leader lease, that covers three \
             heartbeats, and fewer would depose healthy leaders",
        )?;
        rule(
            self.election_timeout_ms_max > self.election_timeout_ms_min,
            "election_timeout_ms_max",
            self.election_timeout_ms_max,
            "must be greater than election_timeout_ms_min",
        )?;
        rule(
            (10..=60_000).contains(&self.clocks_apart_ms_max),
            "clocks_apart_ms_max",
            self.clocks_apart_ms_max,
            "must be between 10 and 60,000: NTP keeps clocks closer than that, and the cluster \
             time may be wrong by this much",
        )?;
        rule(
            self.sync_stall_ms >= 1_000,
            "sync_stall_ms",
            self.sync_stall_ms,
            "must be at least 1,000",
        )?;
        self.validate_sizes()
    }

    fn validate_sizes(&self) -> Result<(), InvalidOption> {
        let counts = [
            ("entry_bytes_max", self.entry_bytes_max, 4096),
            ("entry_commands_max", self.entry_commands_max, 1),
            ("entries_in_flight_max", self.entries_in_flight_max, 1),
            ("proposals_bytes_max", self.proposals_bytes_max, 1 << 20),
            ("tail_bytes_max", self.tail_bytes_max, 1 << 20),
            ("append_bytes_max", self.append_bytes_max, 4096),
            ("append_window", self.append_window, 1),
            ("link_frames_max", self.link_frames_max, 64),
            ("link_message_bytes_max", self.link_message_bytes_max, 4 << 20),
            ("committer_queue_max", self.committer_queue_max, 64),
            ("commit_bytes_max", self.commit_bytes_max, 4096),
            ("snapshot_part_bytes", self.snapshot_part_bytes, 4096),
        ];
        for (field, value, least) in counts {
            rule(value >= least, field, value as u64, "value is too small")?;
        }
        rule(
            self.free_bytes_propose_min >= self.free_bytes_append_min,
            "free_bytes_propose_min",
            self.free_bytes_propose_min,
            "must be at least free_bytes_append_min",
        )
    }

    /// Returns the duration of `count` round trips between nodes, based on `round_trip_ms_max`.
    pub fn round_trips_ms(&self, count: u64) -> u64 {
        self.round_trip_ms_max.saturating_mul(count)
    }

    /// Returns the settings with their timeouts raised to fit the round-trip time. Leader leases
    /// use the raised values, so they stay safe if nodes have different settings.
    pub(crate) fn effective(mut self) -> Self {
        self.election_timeout_ms_min = self.election_timeout_ms_min.max(self.round_trips_ms(5));
        // Spread election timeouts over more than a round trip, to avoid split votes.
        self.election_timeout_ms_max = self.election_timeout_ms_max.max(self.round_trips_ms(7));
        self.append_timeout_ms = self.append_timeout_ms.max(self.round_trips_ms(10));
        if !mutant::is(Mutant::ShortHeartbeatTimeout) {
            // openraft has one heartbeat in flight per follower, so the interval must exceed a
            // round trip.
            let floor = self.round_trips_ms(2).max(self.election_timeout_ms_min / 3);
            self.heartbeat_ms = self.heartbeat_ms.max(floor);
        }
        self
    }

    /// Returns the time that a heartbeat is delayed to batch it with those of other shards.
    pub(crate) fn heartbeat_linger_ms(&self) -> u64 {
        self.heartbeat_gather_ms.min(self.heartbeat_ms / 3)
    }

    /// Returns the longest network round-trip time at which heartbeats can still renew the leader
    /// lease.
    pub(crate) fn round_trip_limit_ms(&self) -> u64 {
        let lease_left = self.election_timeout_ms_max.saturating_sub(self.heartbeat_ms);
        let limit = self.heartbeat_ms.min(lease_left);
        limit.saturating_sub(self.heartbeat_linger_ms())
    }

    /// Returns the free disk space below which even commands that carry no records, such as
    /// acknowledgments, are rejected. It is half of the storage engine's default reserve, so that
    /// the other half can store deletions on a full disk.
    pub(crate) fn free_bytes_rows_min(&self) -> u64 {
        (self.free_bytes_append_min / 4).min(64 << 20)
    }

    /// Returns how long a follower refuses to vote for other candidates after responding to its
    /// leader.
    pub(crate) fn promise_ms(&self) -> u64 {
        self.election_timeout_ms_min
    }

    /// Returns the openraft configuration derived from these settings.
    pub(crate) fn raft(&self, shard: ShardId) -> openraft::Config {
        openraft::Config {
            cluster_name: format!("shard-{shard}"),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_timeout_ms_min,
            election_timeout_max: self.election_timeout_ms_max,
            max_payload_entries: 1024,
            // Snapshots copy no data, so they can be taken often. Log purging is not left to
            // openraft: a separate task does it, based on follower progress.
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(4096),
            max_in_snapshot_log_to_keep: u64::MAX,
            replication_lag_threshold: self.log_entries_keep.max(1),
            install_snapshot_timeout: 600_000,
            api_channel_size: Some(4096),
            notification_channel_size: Some(4096),
            broadcast_submitted_on_append: Some(true),
            enable_pre_vote: Some(true),
            // A restarted leader must win a new election. It may have lost entries that it had
            // replicated but not yet synced, and in the same term it would reuse their log ids.
            enable_leader_restore: Some(false),
            backoff: Some("100ms".to_owned()),
            ..openraft::Config::default()
        }
    }
}

/// Returns how long a shard's leader may delay a request. Every node waits for the catalog.
pub(crate) fn linger(shard: ShardId, ms: u64) -> Duration {
    Duration::from_millis(if shard == ShardId::CATALOG { 0 } else { ms })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_effective_unchanged() {
        assert_eq!(Options::default().effective(), Options::default());
        assert_eq!(Options::default().round_trip_limit_ms(), 120);
    }

    #[test]
    fn longer_election_timeouts_give_heartbeats_more_time() {
        let options = Options {
            election_timeout_ms_min: 2_000,
            election_timeout_ms_max: 3_000,
            ..Options::default()
        };
        assert_eq!(options.effective().raft(ShardId(1)).heartbeat_interval, 666);
    }

    #[test]
    fn every_valid_round_trip_fits_the_timeouts_that_follow_from_it() {
        for round_trip_ms_max in 0..=800 {
            let options = Options { round_trip_ms_max, ..Options::default() }.effective();
            options.validate().unwrap();
            options.raft(ShardId(1)).validate().unwrap();
            assert!(options.round_trip_limit_ms() >= round_trip_ms_max, "{options:?}");
        }
        let too_long = Options { round_trip_ms_max: 801, ..Options::default() };
        assert_eq!(too_long.validate().unwrap_err().field, "round_trip_ms_max");
    }
}
