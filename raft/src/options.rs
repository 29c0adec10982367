//! Limits and times of the consensus layer. Every queue, buffer and wait has its limit here.

use std::time::Duration;

use kontiki_storage::id::ShardId;
use serde::{Deserialize, Serialize};

use crate::mutant::{self, Mutant};

/// Settings of one node's Raft. Milliseconds and bytes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// The longest round trip between two nodes; set it on all nodes if they are more than 100 ms
    /// apart. Heartbeat, election and other peer timeouts, and HTTP/2 windows, are raised to fit
    /// it. A failover then takes up to 17 round trips. 0 ..= 800; default 0, which raises nothing.
    pub round_trip_ms_max: u64,
    /// The interval of a leader's heartbeats, and their timeout. At least a third of
    /// `election_timeout_ms_min` is used.
    pub heartbeat_ms: u64,
    /// A heartbeat waits this long, but no more than a third of `heartbeat_ms`, for those of other
    /// shards to the same node, to share a message with them; 0: it doesn't.
    pub heartbeat_gather_ms: u64,
    /// Followers are told what is committed together with the next entries, or after so long. Those
    /// of the catalog, which acts on every node, are told at once. 0: all are.
    pub commit_gather_ms: u64,
    /// A follower that hears nothing for the leader's lease and at least this long stands for
    /// election. For so long after it has answered its leader it elects nobody else, even if it
    /// restarts meanwhile.
    pub election_timeout_ms_min: u64,
    /// ... and at most this long. Also the length of the leader's lease: for so long after they
    /// have heard of it, followers elect nobody else. Where the connection to the leader's node is
    /// lost as well, they stand for election when it is over.
    pub election_timeout_ms_max: u64,
    /// Payloads below this size are stored inside the log and state rows, larger ones once, in
    /// segments.
    pub inline_bytes_max: usize,
    /// Commands are gathered into one entry up to this many bytes (a larger one goes alone).
    pub entry_bytes_max: usize,
    /// Commands in one entry.
    pub entry_commands_max: usize,
    /// Entries of one shard that are proposed and not applied; later commands are gathered.
    pub entries_in_flight_max: usize,
    /// Bytes of all commands of this node that wait or are in flight; over it: overloaded.
    pub proposals_bytes_max: usize,
    /// Bytes of recent entries kept in memory for followers and for apply, over all shards.
    pub tail_bytes_max: usize,
    /// Bytes of entries in one message to a follower (one entry at least).
    pub append_bytes_max: usize,
    /// Messages to one follower of one shard without an answer.
    pub append_window: usize,
    /// A follower that doesn't answer for so long is taken for unreachable.
    pub append_timeout_ms: u64,
    /// Frames that wait for one peer's connection.
    pub link_frames_max: usize,
    /// The largest message between nodes.
    pub link_message_bytes_max: usize,
    /// Entries that a shard's log keeps after they are applied, for followers that lag.
    pub log_entries_keep: u64,
    /// Bytes of entries that a shard's log keeps after they are applied.
    pub log_bytes_keep: u64,
    /// Bytes of entries that a leader's log keeps for a follower that is receiving a snapshot or
    /// catching up; less if the disk is filling up. It must hold the writes during one snapshot.
    pub log_bytes_catch_up_max: u64,
    /// Entries that all replicas have are purged after this time, which frees their disk space.
    pub log_keep_ms: u64,
    /// A replica that is absent for longer than this no longer keeps entries from being purged,
    /// and may need a snapshot when it returns.
    pub log_absent_keep_ms: u64,
    /// Log operations that wait for the disk.
    pub committer_queue_max: usize,
    /// Bytes written before one sync; more wait for the next one.
    pub commit_bytes_max: usize,
    /// A sync that takes longer is a stall: health reports the node, and it leaves its shards to
    /// the other nodes, if their disks are responsive, until a sync is within this limit again.
    pub sync_stall_ms: u64,
    /// Bytes of rows and payloads in one part of a snapshot.
    pub snapshot_part_bytes: usize,
    /// Below this much free disk, the node accepts no new records, and transfers its leaderships to
    /// nodes that have space.
    pub free_bytes_propose_min: u64,
    /// Below this much free disk, the node stores no records as a follower either. Commands without
    /// records (settling, deleting) are refused below half of it.
    pub free_bytes_append_min: u64,
    /// Clocks of nodes that differ by no more than this agree. The time of the cluster, by which
    /// records expire, delays are over and leases end, is that of a quorum of clocks that agree.
    /// The other ones have no influence, and the log names them.
    pub clocks_apart_ms_max: u64,
    /// When live payloads are moved out of segments that are mostly dead.
    pub compaction: kontiki_storage::compaction::Options,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            round_trip_ms_max: 0,
            heartbeat_ms: 160,
            heartbeat_gather_ms: 40,
            commit_gather_ms: 20,
            election_timeout_ms_min: 300,
            election_timeout_ms_max: 340,
            inline_bytes_max: 4 << 10,
            entry_bytes_max: 1 << 20,
            entry_commands_max: 4096,
            entries_in_flight_max: 4,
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
            free_bytes_propose_min: 512 << 20,
            free_bytes_append_min: 256 << 20,
            clocks_apart_ms_max: 1_000,
            compaction: kontiki_storage::compaction::Options::default(),
        }
    }
}

/// A setting that can't work.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("raft.{field} = {value}: {why}")]
pub struct InvalidOption {
    /// Name of the setting.
    pub field: &'static str,
    /// What it is set to.
    pub value: u64,
    /// What it must be.
    pub why: &'static str,
}

impl Options {
    /// Checks every setting.
    ///
    /// # Errors
    /// The first setting that can't work, with the rule that it breaks.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        let rule = |ok: bool, field, value, why| {
            if ok { Ok(()) } else { Err(InvalidOption { field, value, why }) }
        };
        rule(
            self.round_trip_ms_max <= 800,
            "round_trip_ms_max",
            self.round_trip_ms_max,
            "at most 800: a catalog lease must outlast two round trips",
        )?;
        rule(self.heartbeat_ms >= 10, "heartbeat_ms", self.heartbeat_ms, "at least 10")?;
        rule(
            self.commit_gather_ms <= 1_000,
            "commit_gather_ms",
            self.commit_gather_ms,
            "at most 1,000: what isn't known to be committed isn't applied, and is kept in memory",
        )?;
        rule(
            self.election_timeout_ms_min * 2 >= self.heartbeat_ms * 3,
            "election_timeout_ms_min",
            self.election_timeout_ms_min,
            "at least one and a half times heartbeat_ms: with the lease before it, that is three \
             heartbeats, and fewer would depose healthy leaders",
        )?;
        rule(
            self.election_timeout_ms_max > self.election_timeout_ms_min,
            "election_timeout_ms_max",
            self.election_timeout_ms_max,
            "more than election_timeout_ms_min",
        )?;
        rule(
            (10..=60_000).contains(&self.clocks_apart_ms_max),
            "clocks_apart_ms_max",
            self.clocks_apart_ms_max,
            "10 to 60,000: clocks that are set by NTP differ by less, and the time of the cluster \
             may be wrong by as much",
        )?;
        rule(self.sync_stall_ms >= 1_000, "sync_stall_ms", self.sync_stall_ms, "at least 1,000")?;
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
            rule(value >= least, field, value as u64, "too small to work")?;
        }
        rule(
            self.free_bytes_propose_min >= self.free_bytes_append_min,
            "free_bytes_propose_min",
            self.free_bytes_propose_min,
            "not less than free_bytes_append_min",
        )
    }

    /// The time of `count` round trips of `round_trip_ms_max`: a lower bound for a peer timeout.
    #[must_use]
    pub fn round_trips_ms(&self, count: u64) -> u64 {
        self.round_trip_ms_max.saturating_mul(count)
    }

    /// The settings in force: timeouts raised to fit the round trip and each other. Promises and
    /// leases derive from the result, so nodes with different settings stay safe.
    pub(crate) fn effective(mut self) -> Self {
        self.election_timeout_ms_min = self.election_timeout_ms_min.max(self.round_trips_ms(5));
        // Candidates must start more than a round trip apart, or they split the vote.
        self.election_timeout_ms_max = self.election_timeout_ms_max.max(self.round_trips_ms(7));
        self.append_timeout_ms = self.append_timeout_ms.max(self.round_trips_ms(10));
        if !mutant::is(Mutant::ShortHeartbeatTimeout) {
            // openraft discards a response that takes longer than the interval, and a leader
            // without responses refuses writes, however long its lease is.
            let floor = self.round_trips_ms(2).max(self.election_timeout_ms_min / 3);
            self.heartbeat_ms = self.heartbeat_ms.max(floor);
        }
        self
    }

    /// How long a heartbeat waits for those of other shards.
    pub(crate) fn gather_ms(&self) -> u64 {
        self.heartbeat_gather_ms.min(self.heartbeat_ms / 3)
    }

    /// The longest round trip at which heartbeats neither time out nor let the lease lapse.
    pub(crate) fn round_trip_limit_ms(&self) -> u64 {
        // A heartbeat leaves at openraft's next tick, up to 13/64 of the interval late.
        let gap = self.heartbeat_ms.saturating_mul(77) / 64;
        let limit = self.heartbeat_ms.min(self.election_timeout_ms_max.saturating_sub(gap));
        limit.saturating_sub(self.gather_ms())
    }

    /// Below this much free disk, commands without records are refused as well.
    pub(crate) fn free_bytes_rows_min(&self) -> u64 {
        self.free_bytes_append_min / 2
    }

    /// For how long a follower elects nobody else, at least, after it has answered its leader.
    pub(crate) fn promise_ms(&self) -> u64 {
        self.election_timeout_ms_min
    }

    /// How long commits of a shard wait for entries to travel with.
    pub(crate) fn commit_gather(&self, shard: ShardId) -> Duration {
        let at_once = shard == ShardId::CATALOG;
        Duration::from_millis(if at_once { 0 } else { self.commit_gather_ms })
    }

    /// openraft's own settings that follow from these.
    pub(crate) fn raft(&self, shard: ShardId) -> openraft::Config {
        openraft::Config {
            cluster_name: format!("shard-{shard}"),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_timeout_ms_min,
            election_timeout_max: self.election_timeout_ms_max,
            max_payload_entries: 1024,
            // A snapshot is a view of the engine and costs nothing to take; what is purged is
            // decided by `upkeep`, which knows the followers.
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(4096),
            max_in_snapshot_log_to_keep: u64::MAX,
            replication_lag_threshold: self.log_entries_keep.max(1),
            install_snapshot_timeout: 600_000,
            api_channel_size: Some(4096),
            notification_channel_size: Some(4096),
            broadcast_submitted_on_append: Some(true),
            enable_pre_vote: Some(true),
            // A leader sends entries while it writes them. One that restarts may have lost what a
            // follower has: if it led on in the same term, it would write others in their place.
            enable_leader_restore: Some(false),
            backoff: "100ms".to_owned(),
            ..openraft::Config::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_in_force_unchanged() {
        assert_eq!(Options::default().effective(), Options::default());
        assert_eq!(Options::default().round_trip_limit_ms(), 108);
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
