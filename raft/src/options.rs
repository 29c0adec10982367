//! Limits and timeouts of the consensus layer. Every queue, buffer, and wait is bounded here.

use std::time::Duration;

use kontiki_storage::id::ShardId;
use kontiki_storage::settings::{InvalidOption, OutOfRange};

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

kontiki_storage::settings! {
    /// Raft settings of one node. Times are in milliseconds and sizes in bytes.
    pub struct Options;

    /// Maximum round-trip time between two nodes; set it on all nodes if it exceeds 100 ms.
    /// Heartbeat, election and other peer timeouts, and HTTP/2 windows, are raised to fit it. A
    /// failover then takes up to 17 round trips. Range {min} to {max}; the default, {default},
    /// raises nothing.
    round_trip_ms_max: u64 = 0, range 0..=800;
    /// Interval of a leader's heartbeats. Raised to at least a third of
    /// `election_timeout_ms_min`.
    heartbeat_ms: u64 = 160, range 10..=u64::MAX;
    /// Time that a heartbeat is delayed to batch it with those of other shards to the same node;
    /// capped at a third of `heartbeat_ms`. 0: no batching.
    heartbeat_gather_ms: u64 = 40;
    /// Maximum time that a leader delays a commit index update to send it with the next entries. 0:
    /// no delay. The catalog shard never delays it, because every node waits for catalog changes.
    /// Capped at 20 with `kafka.fetch_from_followers`.
    commit_gather_ms: u64 = 150, range 0..=1_000;
    /// Maximum time that a leader collects entries for a follower that its quorum does not need,
    /// which saves that follower most of its syncs. It gets them at once if a faster follower is
    /// late. At most {max}, and capped at 4 with `kafka.fetch_from_followers`. 0: no delay.
    replication_gather_ms: u64 = 40, range 0..=100;
    /// Minimum election timeout. A follower starts an election after hearing nothing from the
    /// leader for `election_timeout_ms_max` (the leader lease) plus at least this time. It also
    /// votes for no other candidate for this long after responding to its leader, even across a
    /// restart.
    election_timeout_ms_min: u64 = 300;
    /// Maximum election timeout. Also the leader lease: for this long after hearing from the
    /// leader, followers vote for no other candidate. Followers that have lost their connection to
    /// the leader start an election as soon as the lease expires.
    election_timeout_ms_max: u64 = 340;
    /// Time for which followers wait for a leader that is connected but silent; up to 2.5 times as
    /// long while nodes are overloaded. It delays the failover from a frozen or partitioned node,
    /// but not from a crashed process. At most {max}. 0: only the election timeout applies.
    leader_patience_ms: u64 = 2_000, range 0..=10_000;
    /// Payloads smaller than this are stored inline in the log and state rows; larger ones are
    /// stored in segment files.
    inline_bytes_max: usize = 2 << 10;
    /// Maximum bytes of commands batched into one log entry. A larger command gets its own entry.
    entry_bytes_max: usize = 1 << 20, range 4 << 10..=u64::MAX;
    /// Maximum number of commands in one log entry.
    entry_commands_max: usize = 4096, range 1..=u64::MAX;
    /// Maximum proposed but unapplied log entries per shard. More than four are used only where the
    /// latency of the network or the disks needs them. Further commands are queued and batched.
    entries_in_flight_max: usize = 32, range 1..=u64::MAX;
    /// Maximum bytes of queued and in-flight commands on this node. Further commands are rejected
    /// as overloaded.
    proposals_bytes_max: usize = 128 << 20, range 1 << 20..=u64::MAX;
    /// Maximum bytes of recent log entries cached in memory for replication and apply, across all
    /// shards.
    tail_bytes_max: usize = 64 << 20, range 1 << 20..=u64::MAX;
    /// Maximum bytes of log entries in one AppendEntries request (always at least one entry).
    append_bytes_max: usize = 1 << 20, range 4 << 10..=u64::MAX;
    /// Maximum in-flight AppendEntries requests per shard and follower. Their total size is limited
    /// to this many times `append_bytes_max`.
    append_window: usize = 32, range 1..=u64::MAX;
    /// Time without progress after which a follower is considered unreachable. Waiting for a busy
    /// link does not count.
    append_timeout_ms: u64 = 5_000;
    /// Maximum number of Raft control messages queued for one peer.
    link_frames_max: usize = 4096, range 64..=u64::MAX;
    /// Maximum size of a message between nodes.
    link_message_bytes_max: usize = 80 << 20, range 4 << 20..=u64::MAX;
    /// Applied log entries that each shard retains for lagging followers.
    log_entries_keep: u64 = 50_000;
    /// Bytes of applied log entries that each shard retains for lagging followers.
    log_bytes_keep: u64 = 512 << 20;
    /// Maximum bytes of log entries that a leader retains for a follower that is receiving a
    /// snapshot or catching up; less if the disk is filling up. Must cover the writes during one
    /// snapshot.
    log_bytes_catch_up_max: u64 = 16 << 30;
    /// Time after which log entries that all replicas have are purged to free disk space.
    log_keep_ms: u64 = 20_000;
    /// Time after which an unreachable replica no longer prevents log purging. It may then need a
    /// snapshot when it returns.
    log_absent_keep_ms: u64 = 900_000;
    /// Maximum log operations queued for writing to disk.
    committer_queue_max: usize = 65_536, range 64..=u64::MAX;
    /// Maximum bytes written per disk sync; further writes wait for the next sync.
    commit_bytes_max: usize = 16 << 20, range 4 << 10..=u64::MAX;
    /// A disk sync that takes longer than this is reported as a stall by health checks. If the
    /// other nodes' disks work, this node also leaves its shards to them until its syncs are fast
    /// again.
    sync_stall_ms: u64 = 3_000, range 1_000..=u64::MAX;
    /// Maximum bytes of rows and payloads per snapshot chunk. A larger record batch is sent alone.
    snapshot_part_bytes: usize = 1 << 20, range 4 << 10..=u64::MAX;
    /// Maximum rate at which this node sends data to replicas that catch up or are rebuilt. It is
    /// exceeded if a copy would otherwise not finish under the current load. 0: unlimited.
    copy_bytes_per_second: u64 = 0;
    /// Rate at which this node verifies the checksums of its stored data in the background. 0: no
    /// scrub.
    scrub_bytes_per_second: u64 = 4 << 20;
    /// Time from the end of one pass of the scrub to the start of the next.
    scrub_interval_ms: u64 = 86_400_000;
    /// Time within which deleted data leaves this node's files, even those that also hold live
    /// data. A node erases earlier if that costs little. It may rewrite all of RocksDB twice in
    /// this time, and needs at least a minute. 0: no erasure.
    erasure_deadline_ms: u64 = 7 * 86_400_000;
    /// Free disk space below which the node rejects new records and transfers leadership to nodes
    /// that have space.
    free_bytes_propose_min: u64 = 512 << 20;
    /// Free disk space below which the node rejects new records even as a follower. Below a quarter
    /// of this value, or 64 MiB if that is less, it also rejects acknowledgments and deletions.
    free_bytes_append_min: u64 = 256 << 20;
    /// Maximum difference between two nodes' clocks for them to count as agreeing. Record expiry,
    /// delays and leases use the time on which a quorum of clocks agrees. Other clocks are ignored
    /// and logged.
    clocks_apart_ms_max: u64 = 1_000, range 10..=60_000;
    /// Settings for compaction, which moves live payloads out of mostly dead segments.
    compaction: kontiki_storage::compaction::Options = Default::default();
}

/// Returns the error for a value outside its range, with the reason for limits that need one.
fn range_error(error: OutOfRange) -> InvalidOption {
    let rule = error.rule();
    let reason = match error.key.as_str() {
        "raft.round_trip_ms_max" => {
            format!("must be {rule}, because a catalog lease must outlast two round trips")
        }
        "raft.commit_gather_ms" => format!(
            "must be {rule}, because followers keep entries in memory until they learn of the \
             commit"
        ),
        "raft.clocks_apart_ms_max" => format!(
            "must be between {}: NTP keeps clocks closer than that, and the cluster time may be \
             wrong by this much",
            rule.replace(" to ", " and ")
        ),
        key if key.ends_with("_ms") => format!("must be {rule}"),
        _ => "value is too small".to_owned(),
    };
    InvalidOption::new(&error.key, &format!("= {}: {reason}", error.value))
}

fn rule(is_valid: bool, name: &str, value: u64, reason: &str) -> Result<(), InvalidOption> {
    if is_valid {
        return Ok(());
    }
    Err(InvalidOption::new(&format!("raft.{name}"), &format!("= {value}: {reason}")))
}

impl Options {
    /// Checks every setting.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        self.check_ranges("raft").map_err(range_error)?;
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
        assert_eq!(too_long.validate().unwrap_err().key, "raft.round_trip_ms_max");
    }
}
