//! Completes a salvaged replica if its shard has none that can lead, and thus no source for a range
//! copy.
//!
//! The replica with the newest log fetches the batches in its gaps from all other members, and
//! turns the rest into lost batches. Its state may then differ from the result of its log. So this
//! requires that every other member must copy that state before it can apply anything: it is
//! incomplete, or it lacks applied entries, which the completed replica purges. Without a leader,
//! no log changes, so all members select the same replica.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use kontiki_proto::node::raft_client::RaftClient;
use kontiki_proto::node::snapshot_part::Row;
use kontiki_proto::node::{InspectReplicaRequest, InspectReplicaResponse as Report};
use kontiki_storage::engine::KeyRange;
use kontiki_storage::id::{ReplicaId, ShardId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Error, Family, View, WriteBatch, blocking};
use tokio::time::Instant;
use tonic::Status;

use super::{GapHandler, decode_gaps, for_each_page, purge_applied, read_applied};
use crate::codec::{self, AppliedState};
use crate::link::PeerChannel;
use crate::link::ranges::{CopyError, change_rows, encode_range, store_rows};
use crate::node::{NodeInner, RaftNode};
use crate::shard::Shard;
use crate::snapshot::{RowReader, current_space, stored_payload};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Timeout for one report, which includes at most one snapshot part.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause after a storage error, which a repetition is unlikely to resolve.
const FAILURE_BACKOFF: Duration = Duration::from_secs(60);

/// Completes the replicas of a node that need it, until the node is dropped.
pub(crate) async fn run(node: Weak<NodeInner>) {
    // The last error of each shard, and the time of its next attempt.
    let mut failures: BTreeMap<ShardId, (String, Instant)> = BTreeMap::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(node) = node.upgrade().map(RaftNode) else { return };
        failures.retain(|id, _| node.shard(*id).is_some_and(|shard| shard.is_incomplete()));
        for shard in node.shards().into_iter().filter(Shard::is_incomplete) {
            if failures.get(&shard.id()).is_some_and(|(_, retry_at)| Instant::now() < *retry_at) {
                continue;
            }
            let (error, pause) = match Box::pin(complete(&node, &shard)).await {
                Ok(()) => continue,
                Err(CopyError::Status(status)) => (status.message().to_owned(), Duration::ZERO),
                Err(CopyError::Storage(error)) => (error.to_string(), FAILURE_BACKOFF),
            };
            let earlier = failures.insert(shard.id(), (error.clone(), Instant::now() + pause));
            if earlier.is_none_or(|(earlier, _)| earlier != error) {
                tracing::warn!(shard = %shard.id(), error, "cannot complete the salvaged replica \
                    yet; if its shard stays without a leader, run `kontiki recover`");
            }
        }
    }
}

async fn complete(node: &RaftNode, shard: &Shard) -> Result<(), CopyError> {
    let staging = &node.0.staging;
    let Some(handler) = node.0.machines.gap_handler() else { return Ok(()) };
    if shard.has_failed() || !node.report(shard)?.can_fill_gaps {
        return Ok(());
    }
    let view: &dyn View = staging.engine.as_ref();
    let space = current_space(view, shard.id())?;
    let applied = read_applied(view, space)?;
    let completion = Completion { node, shard, space, applied: &applied, handler };
    let Some(mut members) = completion.members_if_selected().await? else { return Ok(()) };
    // This keeps range copies out. One that began meanwhile has removed the list of gaps.
    let Some(_staged) = staging.begin_in_place(shard.id(), applied.clone())? else { return Ok(()) };
    let Some(gaps) = fillable_gaps(view, space, handler)? else { return Ok(()) };
    // The first copy of a row is kept, so the newest must come first.
    members.sort_by_key(|(_, report)| std::cmp::Reverse(report.applied_index));
    // A later member may have a usable copy of a refused row, which the second pass then ignores.
    if completion.fetch_all(&mut members, &gaps).await?.is_some()
        && let Some(refusal) = completion.fetch_all(&mut members, &gaps).await?
    {
        return Err(refusal.into());
    }
    if completion.members_if_selected().await?.is_none() {
        return Ok(());
    }
    // The first reports count, because a member may have applied entries since it was read.
    let lost_before_ms = lost_before_ms(&applied, members.iter().map(|(_, report)| report));
    completion.finish(&gaps, lost_before_ms).await
}

/// Returns the time from which a missing batch may be in a log entry that a member has stored, but
/// cannot apply without a leader. Such a batch is not lost.
fn lost_before_ms<'a>(own: &AppliedState, members: impl Iterator<Item = &'a Report>) -> i64 {
    let applied = own.log_id.map_or(0, |id| id.index);
    let behind = members.filter(|it| it.applied_index < it.last_index.min(applied));
    behind.map(|it| it.time_ms).min().unwrap_or(i64::MAX)
}

/// Returns the gaps of an incomplete replica, if they are known and can be filled.
fn fillable_gaps(
    view: &dyn View,
    space: Space,
    handler: &dyn GapHandler,
) -> Result<Option<Vec<KeyRange>>, Error> {
    let gaps = view.get(Family::State, &key::gaps(space))?.and_then(decode_gaps);
    Ok(gaps.filter(|gaps| handler.can_fill(space, gaps)))
}

/// Orders the members. Only the last one may fill its gaps, because it can win an election.
fn rank(it: &Report) -> impl Ord + use<> {
    (it.last_term, it.last_index, it.can_fill_gaps, it.applied_index, it.replica)
}

/// Whether a member can continue only with a copy of a replica that has purged up to `applied`.
fn needs_copy(member: &Report, applied: &AppliedState) -> bool {
    let applied = applied.log_id.map_or((0, 0), |id| (id.leader_id.term, id.index));
    member.is_incomplete || (member.last_term, member.last_index) < applied
}

type Client = RaftClient<PeerChannel>;

struct Completion<'a> {
    node: &'a RaftNode,
    shard: &'a Shard,
    space: Space,
    applied: &'a AppliedState,
    handler: &'a dyn GapHandler,
}

impl Completion<'_> {
    /// Returns the other members, if this replica ranks above each. All must respond, because any
    /// of them may be intact.
    async fn members_if_selected(&self) -> Result<Option<Vec<(Client, Report)>>, CopyError> {
        let (own, status) = (self.node.report(self.shard)?, self.shard.status());
        let nodes = status.voters.iter().chain(&status.learners).map(|replica| replica.node());
        let mut members = Vec::new();
        for peer in nodes.filter(|peer| *peer != self.node.node()) {
            let client = self.node.0.links.dedicated_client(peer);
            let unreachable = || Status::unavailable(format!("node {peer} is unreachable"));
            let mut client =
                client.filter(|_| self.node.reachable(peer)).ok_or_else(unreachable)?;
            let report = self.inspect(&mut client, None).await?;
            if !own.can_fill_gaps || rank(&report) > rank(&own) {
                return Ok(None);
            }
            members.push((client, report));
        }
        if let Some((_, intact)) = members.iter().find(|(_, it)| !needs_copy(it, self.applied)) {
            let node = ReplicaId(intact.replica).node();
            let reason = format!("node {node} has an intact replica, but not the newest log");
            return Err(Status::unavailable(reason).into());
        }
        Ok(Some(members))
    }

    async fn inspect(&self, client: &mut Client, keys: Option<KeyRange>) -> Result<Report, Status> {
        let (cluster_id, range) = (self.node.0.links.cluster(), keys.map(encode_range));
        let request = InspectReplicaRequest { cluster_id, shard: self.shard.id().0, range };
        let response = tokio::time::timeout(CALL_TIMEOUT, client.inspect_replica(request)).await;
        Ok(response.map_err(|_| Status::deadline_exceeded("timed out"))??.into_inner())
    }

    /// Stores the intact batches that the members have in the gaps, and that this replica lacks.
    /// Returns the reason why a row was refused, if any was.
    async fn fetch_all(
        &self,
        members: &mut [(Client, Report)],
        gaps: &[KeyRange],
    ) -> Result<Option<Error>, CopyError> {
        let strip = |bound: &Bytes| bound.slice_ref(key::strip_space(bound));
        let mut refusal = None;
        for (client, report) in members {
            let lag_ms = self.applied.time_ms - report.time_ms;
            for gap in gaps {
                let keys = KeyRange::new(strip(&gap.start), strip(&gap.end));
                refusal = self.fetch(client, keys, lag_ms).await?.or(refusal);
            }
        }
        Ok(refusal)
    }

    async fn fetch(
        &self,
        from: &mut Client,
        mut rest: KeyRange,
        lag_ms: i64,
    ) -> Result<Option<Error>, CopyError> {
        let mut refusal = None;
        loop {
            let rows = self.inspect(from, Some(rest.clone())).await?.rows;
            let Some(last) = rows.last() else { return Ok(refusal) };
            rest = rest.after(&last.key);
            let mut missing = Vec::new();
            for row in rows {
                match blocking::run(|| self.is_needed(&row, lag_ms)) {
                    Ok(is_needed) => missing.extend(is_needed.then_some((row, false))),
                    Err(error) => refusal = Some(error),
                }
            }
            store_rows(self.node, self.shard, self.space, missing).await?;
        }
    }

    fn is_needed(&self, row: &Row, lag_ms: i64) -> Result<bool, Error> {
        let full = (key::with_space(self.space, &row.key), row.value.clone());
        let is_intact = row.payload.is_some() || stored_payload(&full.0, &full.1)?.is_none();
        let view = self.node.0.staging.engine.as_ref();
        Ok(is_intact && self.handler.is_missing(view, self.space, &full, lag_ms)?)
    }

    /// Fills the gaps, and restarts the replica as a complete one. After a crash before that, it
    /// is still incomplete, and all steps can be repeated.
    async fn finish(&self, gaps: &[KeyRange], lost_before_ms: i64) -> Result<(), CopyError> {
        let applied = self.applied;
        let (staging, space, id) = (&self.node.0.staging, self.space, self.shard.id());
        let lost = change_rows(self.shard, || {
            self.handler.fill(
                staging.engine.as_ref(),
                space,
                gaps,
                applied.time_ms,
                lost_before_ms,
            )?;
            self.acquire_lost_payloads()
        })?;
        let mut is_complete = false;
        let mark_complete = |rows: &mut WriteBatch| {
            *rows = purge_applied(id, applied);
            rows.delete(Family::State, key::gaps(space));
            rows.put(Family::State, key::applied(space), codec::encode_applied(applied));
            is_complete = true;
        };
        let restarted = self.node.restart_replica(self.shard, mark_complete).await;
        restarted.map_err(|error| Status::unavailable(error.to_string()))?;
        if is_complete {
            tracing::warn!(shard = %id, lost_batches = lost.len(),
                "no replica was complete; completed this one with the batches of the others");
        }
        for row_key in lost {
            // The failed read adds the batch to the health report.
            let _ = staging.read_payload(&row_key);
        }
        Ok(())
    }

    /// Adds the references by which damage is traced to its row, and returns the keys of the lost
    /// batches. Their payloads have no bytes, so a repetition counts none twice.
    fn acquire_lost_payloads(&self) -> Result<Vec<Bytes>, Error> {
        let (staging, mut lost, mut rows) = (&self.node.0.staging, Vec::new(), WriteBatch::new());
        for_each_page(staging.engine.as_ref(), key::payload_owners(self.space), |page| {
            for (row_key, value) in page {
                if let Some(at) = stored_payload(&row_key, &value)?.filter(|at| at.length == 0) {
                    rows.acquire(at, row_key.clone());
                    lost.push(row_key);
                }
            }
            Ok(())
        })?;
        staging.accounting.write(staging.engine.as_ref(), self.space, rows)?;
        Ok(lost)
    }
}

impl RaftNode {
    /// Serves another member's request for this node's report, and for the first rows of `keys`.
    pub(crate) fn inspect_replica(
        &self,
        id: ShardId,
        keys: Option<KeyRange>,
    ) -> Result<Report, CopyError> {
        let staging = &self.0.staging;
        let Some(shard) = self.shard(id).filter(|shard| !shard.has_failed()) else {
            if staging.engine.get(Family::State, &key::replica(id))?.is_none() {
                return Ok(Report::default());
            }
            let reason = format!("the replica on node {} is not running", self.node());
            return Err(Status::unavailable(reason).into());
        };
        if staging.is_receiving(id) {
            let reason = format!("the replica on node {} is receiving a copy", self.node());
            return Err(Status::unavailable(reason).into());
        }
        let rows = keys.map(|keys| self.read_part(id, keys)).transpose()?.unwrap_or_default();
        Ok(Report { rows, ..self.report(&shard)? })
    }

    fn report(&self, shard: &Shard) -> Result<Report, Error> {
        let view: &dyn View = self.0.staging.engine.as_ref();
        let (space, last) = (current_space(view, shard.id())?, shard.0.log.last_id());
        let (applied, is_incomplete) = (read_applied(view, space)?, shard.is_incomplete());
        let may_lead = is_incomplete && shard.status().voters.contains(&shard.replica());
        let handler = self.0.machines.gap_handler().filter(|_| may_lead);
        let gaps = handler.map(|it| fillable_gaps(view, space, it)).transpose()?.flatten();
        Ok(Report {
            replica: shard.replica().0,
            is_incomplete,
            can_fill_gaps: gaps.is_some(),
            last_term: last.map_or(0, |id| id.leader_id.term),
            last_index: last.map_or(0, |id| id.index),
            applied_index: applied.log_id.map_or(0, |id| id.index),
            time_ms: applied.time_ms,
            rows: Vec::new(),
        })
    }

    fn read_part(&self, shard: ShardId, keys: KeyRange) -> Result<Vec<Row>, Error> {
        let (staging, part_bytes) = (&self.0.staging, self.0.options.snapshot_part_bytes);
        let rows = RowReader::new(staging.live(shard)?, Arc::clone(&staging.payloads), part_bytes);
        let mut rows = rows.within([keys].into());
        loop {
            let error = match rows.next_part() {
                Ok(part) => return Ok(part),
                Err(error) => error,
            };
            // A read error may be transient, so it must not make the batch count as lost.
            let damaged = error.damaged_payload().filter(|_| !error.is_unreadable());
            rows.omit(damaged.ok_or(error)?);
        }
    }
}

#[cfg(test)]
mod tests;
