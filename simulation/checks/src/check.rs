//! The guarantees that must hold in every run despite any faults, about one file per guarantee.
//!
//! A check is a pure function of the [`Evidence`]. It states a guarantee and returns its first
//! violation.

mod acknowledged_not_lost;
mod all;
mod attempts_exact;
mod catalog_linearizable;
mod channels;
mod compaction_keeps_latest;
mod connection_order;
mod consumers;
mod dead_lettered_everywhere;
mod deleted_stay_deleted;
mod events;
mod full_disks;
mod group_hands_over;
mod group_keeps_members;
mod group_offsets_delivered;
mod group_offsets_kept;
mod group_one_owner;
mod group_reads_all;
#[cfg(test)]
mod group_sample;
mod group_settles;
mod kafka;
mod liveness;
mod liveness_during_faults;
mod log_matching;
mod memberships;
mod messages_conserved;
mod moves_finish;
mod no_duplicates;
mod no_phantom;
mod not_before_its_time;
mod nothing_uncommitted_read;
mod offsets_dense;
mod one_active_consumer;
mod one_cluster;
mod one_commit_per_key;
mod one_leader_per_term;
mod one_record_per_offset;
mod outages;
mod pipelines_exact;
mod producer_order;
mod published_everywhere;
mod queue_counts;
mod queues;
mod reads_are_linearizable;
mod redriven_once;
mod redrives_end;
mod restore;
mod routed_as_bound;
mod routes;
mod safe_to_stop;
mod same_entries_applied;
mod same_state_at_same_index;
#[cfg(test)]
mod sample;
mod schemas;
mod stable_under_load;
mod subscription_complete;
mod subscription_history;
mod subscription_in_order;
#[cfg(test)]
mod unit_sample;
mod units;
mod units_atomic;
mod units_finish;
mod units_in_order;
mod unknown_resolved;
mod views;
mod watermark_monotonic;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::all::{ALL, first_violation};
pub use self::liveness_during_faults::{LIVENESS_DURING_FAULTS, ScenarioRecord};
pub use self::moves_finish::{MOVES_FINISH, MoveRecord, MovedPartition, PartitionCopy};
pub use self::one_cluster::{ONE_CLUSTER, Observation};
pub use self::outages::Outage;
pub use self::stable_under_load::LoadRecord;
use crate::history::{FetchedRecord, History, Ms, OpId, PartitionName};

/// The final contents of a partition, as read by a client after the cluster has recovered.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalLog {
    /// The log start offset.
    pub log_start: u64,
    /// The offset after the last record.
    pub high_watermark: u64,
    /// The records from the log start to the high watermark, in the order in which they were read.
    pub records: Vec<FetchedRecord>,
}

/// An event inside a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaEvent {
    /// The replica became leader.
    Leads {
        /// The Raft term in which the replica became leader.
        term: u64,
    },
    /// The replica applied a log entry.
    Applied {
        /// The log index of the entry.
        index: u64,
        /// The term in which the entry was proposed.
        term: u64,
        /// Digest of the entry's contents, including payloads.
        entry: u64,
        /// Digest of the state machine's replies.
        replies: u64,
    },
    /// The replica installed a snapshot.
    Installed {
        /// Index of the first log entry that the snapshot does not include, counted from 0.
        next: u64,
    },
    /// The replica loaded its state from disk at node startup.
    Opened {
        /// Index of the first log entry that the loaded state does not include, counted from 0.
        next: u64,
    },
}

/// An event in a replica, such as becoming leader, with when and where it happened.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// Time of the event.
    pub at: Ms,
    /// The node that hosts the replica.
    pub node: u32,
    /// The replica's shard.
    pub shard: u32,
    /// The replica id. It changes if the node gets a new disk.
    pub replica: u64,
    /// The event.
    pub deed: ReplicaEvent,
}

/// One entry of a replica's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEntry {
    /// The log index.
    pub index: u64,
    /// The term in which the entry was proposed.
    pub term: u64,
    /// Digest of the entry's contents, including payloads.
    pub digest: u64,
}

/// A replica's on-disk state at one point in time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// Time at which the replica's state was read.
    pub at: Ms,
    /// The node that hosts the replica.
    pub node: u32,
    /// The replica's shard.
    pub shard: u32,
    /// The replica id.
    pub replica: u64,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Digest of the whole state, including payloads. Independent of where each node stores the
    /// payloads.
    pub state: u64,
    /// The log, from the first retained entry. Applied entries are committed.
    pub log: Vec<LogEntry>,
}

/// The results of a simulation's last phase, in which all faults have ended and the cluster must
/// recover.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunEnd {
    /// Time at which the last fault ended and everything was repaired.
    pub calm_since: Ms,
    /// Time at which the cluster had recovered: every shard had a leader and every replica had
    /// caught up. `None` if it did not recover within `heal_bound_ms`.
    pub whole_at: Option<Ms>,
    /// Time limit for the cluster's recovery.
    pub heal_bound_ms: u64,
    /// Human-readable reasons why the cluster failed to recover after the faults ended.
    pub not_whole: Vec<String>,
    /// Clients that were still running `client_bound_ms` after the cluster had recovered, each with
    /// the operation that it was stuck in.
    pub unfinished: Vec<String>,
    /// Time limit for clients to finish after the recovery.
    pub client_bound_ms: u64,
    /// Incorrect behavior of nodes with full disks.
    pub full_disks: Vec<Incident>,
    /// Stops of a node that blocked writes, although the cluster was reported as healthy.
    pub unsafe_stops: Vec<Incident>,
    /// The partitions that have had a move.
    pub moved: Vec<MovedPartition>,
}

/// A violation that was detected while the run was in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    /// Time of the incident.
    pub at: Ms,
    /// The affected node.
    pub node: u32,
    /// A description of the incident.
    pub text: String,
}

/// The times of a backup that was restored into a new cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRecord {
    /// Time at which the backup was requested. It has every write that was acknowledged earlier.
    pub backup_from: Ms,
    /// Time by which the point-in-time copy was taken. It has no write that began later.
    pub backup_until: Ms,
    /// Time at which the old cluster was stopped. Later operations run on the restored cluster.
    pub replaced_at: Ms,
}

/// All data recorded about a run; the input of every check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// Start of the run by the simulation's reference clock, in ms since the Unix epoch.
    pub begun_ms: i64,
    /// The operations of all clients.
    pub history: History,
    /// The final contents of every topic that still exists, by topic and partition.
    pub logs: BTreeMap<String, BTreeMap<u32, FinalLog>>,
    /// Replica events in chronological order.
    pub probes: Vec<Probe>,
    /// The states of replicas: samples taken during the run, without their logs, and every
    /// replica's final state.
    pub replicas: Vec<Replica>,
    /// Observations that show whether the nodes stayed one cluster, such as the cluster id that
    /// each node reports. In chronological order.
    pub observations: Vec<(Ms, Observation)>,
    /// The periods in which nodes were down or cut off.
    pub outages: Vec<Outage>,
    /// The moves of partitions between shards, in the order of their decisions.
    pub moves: Vec<MoveRecord>,
    /// The record of the scripted fault scenario. Only simulations with the `liveness` profile have
    /// one.
    pub scenario: Option<ScenarioRecord>,
    /// The work phase, if nothing fails in it.
    pub load: Option<LoadRecord>,
    /// The backup and restore. Only simulations with the `restore` profile have one.
    pub restore: Option<RestoreRecord>,
    /// Whether the restored cluster has the feature level that makes the positions of events jump.
    pub positions_jump: bool,
    /// The highest position of an event that the old cluster has reported, even after the backup.
    /// Set only in the evidence of a restored cluster whose positions jump.
    pub old_head: u64,
    /// The time from which the feature level makes a queue keep the messages that it has failed.
    pub kept_messages_from: Ms,
    /// The time from which the feature level makes idempotency keys store their destinations.
    pub key_scopes_from: Ms,
    /// How the cluster recovered after all faults had ended.
    pub end: RunEnd,
}

impl Evidence {
    /// Returns the final log of a partition.
    pub fn log(&self, part: &PartitionName) -> Option<&FinalLog> {
        self.logs.get(&part.topic)?.get(&part.partition)
    }
}

/// A violated guarantee.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The name of the check.
    pub check: String,
    /// A description of the violation, with offsets, names and times.
    pub text: String,
    /// Time at which the violation became visible, if known.
    pub at: Option<Ms>,
    /// The operations involved.
    pub ops: Vec<OpId>,
    /// The nodes involved.
    pub nodes: Vec<u32>,
}

/// A named guarantee and the function that verifies it.
pub struct Check {
    /// The name used in reports and on the command line.
    pub name: &'static str,
    /// The guarantee, as one sentence.
    pub guarantee: &'static str,
    /// Returns the first violation of the guarantee, if any.
    pub run: fn(&Evidence) -> Result<(), Violation>,
}
