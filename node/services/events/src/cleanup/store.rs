//! One round of cleanup in one store: finds the due rows, and proposes the commands.

use std::time::Duration;

use bytes::Bytes;
use kontiki_base::{Code, Error};
use kontiki_raft::Shard;
use kontiki_shards::leader_read::ReadContext;
use kontiki_shards::{ProposeOptions, Routing};
use kontiki_state::grace::Limit;
use kontiki_state::partition::events::{CLEANUP_ROWS_MAX, CleanEvents, ExpiredId, IdDigest};
use kontiki_state::partition::{Command, Reply, read};
use kontiki_state::shard;
use kontiki_storage::id::PartitionId;
use tokio::time::{Instant, sleep};

use super::plan::{Plan, Scope, StoreRows, interrupted};
use crate::Events;

/// Maximum number of cleanup rows in a round. A batch is rewritten once for all their streams.
const DUE_ROWS_MAX: usize = 8_192;
/// Maximum number of commands that remove events in a round, after which other stores get a turn.
const COMMANDS_MAX: usize = 64;
/// Rows are handled this long after their time, when the appends that write them are applied.
const DELAY_MS: i64 = 1_000;
/// Maximum pause after a command.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The keys at which the next scans for due rows start, so that they do not skip the deletion
/// markers of all earlier rows again.
#[derive(Debug, Default)]
pub(super) struct Cursors {
    cleanups: (u64, String),
    /// The cursor for [`Scope::Deletions`], used while the disk is full. It moves past the rows
    /// that need a batch to be rewritten. `cleanups` stays before those rows, so that they are
    /// handled once there is space again.
    deletions: (u64, String),
    ids: (u64, IdDigest),
    /// The [`StoreRows::spared_to`] with which the cursors have passed rows.
    spared_to: u64,
}

/// A store that this node leads.
pub(super) struct Store<'a> {
    pub(super) service: &'a Events,
    pub(super) replica: &'a Shard,
    pub(super) partition: PartitionId,
}

impl Store<'_> {
    /// Runs one round. Returns whether due work remains.
    pub(super) async fn clean(&self, cursors: &mut Cursors) -> Result<bool, Error> {
        let (node, replica) = (&self.service.node, self.replica);
        let (deadline, started) = (node.default_deadline(), Instant::now());
        let mut rows = StoreRows {
            reading: ReadContext { node, replica, deadline, started },
            partition: self.partition,
            // Readers hide events by the cluster's clock, and commands by the shard's.
            now_ms: replica.time_ms().min(node.time_ms()),
            spared_to: 0,
        };
        let state = rows.read(|it| read::partition(it.view, it.keys.space, it.keys.partition));
        let in_grace = state.await?.filter(|it| it.grace(Limit::Age, rows.now_ms).is_some());
        let spared_to = in_grace.map_or(0, |it| it.grace_end);
        if spared_to != cursors.spared_to {
            *cursors = Cursors { spared_to, ..Cursors::default() };
        }
        rows.spared_to = spared_to;
        let end_ms = rows.now_ms.saturating_sub(DELAY_MS).max(0).cast_unsigned();
        let mut result = self.remove_events(&rows, &mut cursors.cleanups, end_ms, Scope::All).await;
        if result.as_ref().is_err_and(|error| error.code == Code::DISK_FULL) {
            let cursor = &mut cursors.deletions;
            result = self.remove_events(&rows, cursor, end_ms, Scope::Deletions).await;
        }
        let has_events = result?;
        Ok(self.expire_ids(&rows, &mut cursors.ids, end_ms).await? || has_events)
    }

    async fn remove_events(
        &self,
        rows: &StoreRows<'_>,
        cursor: &mut (u64, String),
        end_ms: u64,
        scope: Scope,
    ) -> Result<bool, Error> {
        let due = rows.read(|index| index.cleanups(&*cursor, end_ms, DUE_ROWS_MAX)).await?;
        let (Some(first), Some(last)) = (due.first().cloned(), due.last().cloned()) else {
            *cursor = (end_ms, String::new());
            return Ok(false);
        };
        *cursor = first;
        // A skipped stream keeps its rows, so a scan from `last` could find that row forever.
        let may_skip = scope == Scope::Deletions || rows.spared_to > 0;
        let passes_all = may_skip && due.len() < DUE_ROWS_MAX;
        let mut started = Instant::now();
        let mut plan = Plan::new(rows, due, scope).await?;
        for _ in 0..COMMANDS_MAX {
            let (command, payloads) = plan.next_command().await?;
            if !command.streams.is_empty() {
                self.propose(command, payloads, started).await?;
            }
            started = Instant::now();
            if plan.is_finished() {
                *cursor = if passes_all { (end_ms, String::new()) } else { last };
                break;
            }
        }
        Ok(true)
    }

    async fn expire_ids(
        &self,
        rows: &StoreRows<'_>,
        cursor: &mut (u64, IdDigest),
        end_ms: u64,
    ) -> Result<bool, Error> {
        // As many ids can expire in a round as events can be removed.
        for _ in 0..COMMANDS_MAX {
            let (from, started) = (*cursor, Instant::now());
            let due = rows.read(|index| index.id_expiries(&from, end_ms, CLEANUP_ROWS_MAX)).await?;
            let Some(&last) = due.last() else {
                *cursor = (end_ms, IdDigest::default());
                return Ok(false);
            };
            let expired_ids =
                due.into_iter().map(|(time_ms, id)| ExpiredId { time_ms, id }).collect();
            let partition = self.partition;
            let command = CleanEvents { partition, expired_ids, ..CleanEvents::default() };
            self.propose(command, Vec::new(), started).await?;
            *cursor = last;
        }
        Ok(true)
    }

    /// Proposes a command whose planning began at `started`. It then pauses, so that cleanup keeps
    /// to the share of time that log compaction may use.
    async fn propose(
        &self,
        command: CleanEvents,
        payloads: Vec<Bytes>,
        started: Instant,
    ) -> Result<(), Error> {
        let node = &self.service.node;
        let removed: usize = command.streams.iter().map(|stream| stream.events.len()).sum();
        let memory = node.memory.force_reserve(payloads.iter().map(Bytes::len).sum());
        let options = ProposeOptions::applied_by(node.default_deadline());
        let options = ProposeOptions { routing: Routing::LeaderOnly, ..options };
        let command = shard::Command::from(Command::CleanEvents(command)).encode();
        let reply = node.call(self.replica.id(), command, payloads, options).await?;
        drop(memory);
        if reply != shard::Reply::Partition(Reply::Compacted { applied: true }) {
            return Err(interrupted());
        }
        self.service.metrics.removed.inc_by(removed as u64);
        let busy_percent = node.options.compaction.busy_percent_max;
        sleep((started.elapsed() * (100 - busy_percent) / busy_percent).min(PAUSE_MAX)).await;
        Ok(())
    }
}
