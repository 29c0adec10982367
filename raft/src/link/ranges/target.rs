//! The follower's side of a range copy: compares, removes and fetches rows, and installs them.

use bytes::Bytes;
use kontiki_proto::node::range_request::Kind;
use kontiki_proto::node::{RangeRequest, SnapshotPart};
use kontiki_storage::engine::KeyRange;
use kontiki_storage::key::{self, Space};
use kontiki_storage::range::{self, Comparison, Summary};
use kontiki_storage::{Error, Family, WriteBatch, blocking};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use super::missing::Missing;
use super::store::{CopyError, change_rows, store_rows, wait_for_space};
use super::{decode_summary, encode_range};
use crate::codec::{self, AppliedState};
use crate::link::server::SnapshotOffer;
use crate::node::RaftNode;
use crate::salvage::purge_applied;
use crate::shard::Shard;
use crate::snapshot::{self, Snapshot, SnapshotData, checksum};
use crate::types::{AppendError, AppendRequest, SpaceNeed, Vote};

/// Fetched rows are stored, with one sync, once they total this many bytes.
const STORE_BYTES: u64 = 8 << 20;

type Requests = mpsc::Sender<Result<RangeRequest, Status>>;

/// Receives a range copy, and sends its result as the last of the `requests`.
pub(in crate::link) async fn receive(
    node: RaftNode,
    offer: SnapshotOffer,
    parts: Streaming<SnapshotPart>,
    requests: Requests,
) {
    let shard = offer.shard.clone();
    let result = match receive_and_install(node, offer, parts, &requests).await {
        Ok(vote) => {
            let vote = codec::encode_vote(&vote);
            Ok(RangeRequest { kind: Kind::Done.into(), vote, ..RangeRequest::default() })
        }
        Err(CopyError::Status(status)) => Err(status),
        Err(CopyError::Storage(error)) if error.is_full() => {
            Err(Status::resource_exhausted(error.to_string()))
        }
        Err(CopyError::Storage(error)) => {
            // Every retry would fail the same way, so the replica must be rebuilt.
            if error.is_corrupt() {
                shard.quarantine_for(&error).await;
            }
            Err(Status::internal(error.to_string()))
        }
    };
    // The leader may have closed the stream.
    let _ = requests.send(result).await;
}

async fn receive_and_install(
    node: RaftNode,
    SnapshotOffer { shard, vote, meta, applied, if_incomplete }: SnapshotOffer,
    parts: Streaming<SnapshotPart>,
    requests: &Requests,
) -> Result<Vote, CopyError> {
    let (progress, raft) = (&shard.0.progress, &shard.0.raft);
    let applied = codec::decode_applied(applied).ok().filter(|it| it.log_id == meta.last_log_id);
    let applied = applied.ok_or_else(|| Status::invalid_argument("invalid applied row"))?;
    let mut role = shard.watch();
    // An earlier copy may not have noticed that its connection is lost.
    let mut superseded = progress.supersede_copies(vote.leader_id.term);
    let _appends = progress.appends.write().await;
    if if_incomplete && !progress.is_incomplete() {
        return Ok(vote);
    }
    let probe = AppendRequest {
        vote,
        prev_log_id: meta.last_log_id,
        entries: Vec::new(),
        leader_commit: None,
    };
    let unavailable = |error: String| Status::unavailable(error);
    match shard.append(probe).await.map_err(|error| unavailable(error.to_string()))? {
        Err(AppendError::HigherVote(higher)) => return Ok(higher),
        Err(AppendError::Conflict { .. }) => {}
        // This replica can apply its own log, which may have entries that an election needs.
        Ok(_) if !progress.is_incomplete() => {
            return Ok(vote);
        }
        // A new leader may need this replica to commit, and has no later snapshot until then.
        Ok(_) => {
            check_log_follows(&shard, &applied)?;
        }
    }
    let staged = node.0.staging.begin_in_place(shard.id(), applied.clone())?;
    let staged = staged.ok_or_else(|| Status::aborted("another snapshot is in progress"))?;
    tracing::info!(shard = %shard.id(), at = ?meta.last_log_id, "receiving a range copy");
    let space = staged.space();
    let mut copy = RangeCopy { node: &node, shard: &shard, space, parts, requests, rows: 0 };
    let aborted = || Status::aborted("the copy was replaced, or the leader has changed");
    tokio::select! {
        biased;
        _ = superseded.changed() => return Err(aborted().into()),
        _ = role.wait_for(|role| role.term > vote.leader_id.term) => return Err(aborted().into()),
        () = requests.closed() => return Err(aborted().into()),
        copied = copy.run() => copied?,
    }
    let snapshot = Snapshot { meta, snapshot: SnapshotData::Staged(staged) };
    let installed = raft.install_full_snapshot(vote, snapshot).await;
    let response = installed.map_err(|error| unavailable(error.to_string()))?;
    if response.vote == vote && progress.is_incomplete() {
        install_by_restart(&node, &shard, space, &applied).await?;
    }
    tracing::info!(shard = %shard.id(), rows = copy.rows, "snapshot installed");
    Ok(response.vote)
}

/// Fails if the replica has purged entries that follow the position `applied`.
fn check_log_follows(shard: &Shard, applied: &AppliedState) -> Result<(), Status> {
    if shard.0.log.bounds().0 > applied.log_id.map_or(0, |id| id.index + 1) {
        return Err(Status::unavailable("the snapshot is older than the replica's log"));
    }
    Ok(())
}

/// Installs a copy that openraft has ignored, because it does not exceed the commit index. That
/// index is not stored, so the restarted replica applies its log from the copy's position.
async fn install_by_restart(
    node: &RaftNode,
    shard: &Shard,
    space: Space,
    applied: &AppliedState,
) -> Result<(), Status> {
    let mut result = Err(Status::aborted("the replica has stopped"));
    let complete = |rows: &mut WriteBatch| {
        result = check_log_follows(shard, applied);
        if result.is_ok() {
            // After a salvage, the copied state may differ from the result of these entries.
            *rows = purge_applied(shard.id(), applied);
            rows.put(Family::State, key::applied(space), codec::encode_applied(applied));
        }
    };
    let restarted = node.restart_replica(shard, complete).await;
    restarted.map_err(|error| Status::unavailable(error.to_string())).and(result)
}

struct RangeCopy<'a> {
    node: &'a RaftNode,
    shard: &'a Shard,
    space: Space,
    parts: Streaming<SnapshotPart>,
    requests: &'a Requests,
    /// The number of fetched rows.
    rows: u64,
}

impl RangeCopy<'_> {
    async fn run(&mut self) -> Result<(), CopyError> {
        let (staging, progress) = (&self.node.0.staging, &self.shard.0.progress);
        let space = self.space;
        // A crash preserves a prefix of the writes, so no later change survives without the mark.
        change_rows(self.shard, || {
            staging.mark_incomplete(space).inspect(|()| progress.set_incomplete())
        })?;
        let mut start = Some(key::copied_rows().start);
        let mut is_pruned = false;
        while let Some(from) = start {
            let missing = self.compare(from, is_pruned).await?;
            (start, is_pruned) = (missing.overflow.clone(), true);
            self.fetch(missing).await?;
        }
        Ok(())
    }

    /// Removes the rows from `start` on that differ from the source, and lists the missing ones.
    /// The first pass goes to the end even if the list overflows, to free all space first.
    async fn compare(&mut self, start: Bytes, is_pruned: bool) -> Result<Missing, CopyError> {
        let mut rest = KeyRange { start, ..key::copied_rows() };
        let mut missing = Missing::default();
        while !(rest.is_empty() || is_pruned && missing.overflow.is_some()) {
            let summaries = self.digests(Kind::RangeDigests, vec![rest.clone()]).await?;
            let engine = self.node.0.staging.engine.as_ref();
            let compare = |summary: Summary| {
                let range = rest.before(&summary.key);
                rest.start = summary.key.clone();
                Ok((range::compare(engine, self.space, range.clone(), &summary)?, range, summary))
            };
            let page: Vec<_> =
                blocking::run(|| summaries.into_iter().map(compare).collect::<Result<_, Error>>())?;
            let different = page.iter().filter(|(result, ..)| *result == Comparison::Different);
            let different: Vec<KeyRange> = different.map(|(_, range, _)| range.clone()).collect();
            let rows = self.digests(Kind::RowDigests, different).await?;
            for (result, range, summary) in page {
                match result {
                    Comparison::Equal if summary.rows == 0 => {}
                    Comparison::Equal => missing.skip(),
                    Comparison::Empty => missing.add(range, summary.bytes),
                    Comparison::Different => self.prune(range, &rows, &mut missing).await?,
                }
            }
        }
        Ok(missing)
    }

    /// Removes the rows of `range` that are not among the source's `rows`, which may include those
    /// of other ranges.
    async fn prune(
        &mut self,
        mut range: KeyRange,
        rows: &[Summary],
        missing: &mut Missing,
    ) -> Result<(), CopyError> {
        let position = |key: &Bytes| rows.partition_point(|row| row.key < key);
        let rows = &rows[position(&range.start)..position(&range.end)];
        let mut is_kept = vec![false; rows.len()];
        let (staging, space) = (&self.node.0.staging, self.space);
        while !range.is_empty() {
            // Deleting rows takes space before it frees some.
            wait_for_space(self.node, SpaceNeed::Rows).await?;
            let kept = change_rows(self.shard, || {
                range::prune(staging.engine.as_ref(), &staging.accounting, space, &mut range, rows)
            })?;
            kept.into_iter().for_each(|index| is_kept[index] = true);
            tokio::task::yield_now().await;
        }
        for (row, is_kept) in rows.iter().zip(is_kept) {
            if is_kept {
                missing.skip();
            } else {
                missing.add(KeyRange::new(row.key.clone(), range.after(&row.key).start), row.bytes);
            }
        }
        Ok(())
    }

    async fn digests(&mut self, kind: Kind, ranges: Vec<KeyRange>) -> Result<Vec<Summary>, Status> {
        if ranges.is_empty() {
            return Ok(Vec::new());
        }
        self.request(kind, ranges, 0).await?;
        Ok(self.next_part().await?.digests.into_iter().map(decode_summary).collect())
    }

    async fn fetch(&mut self, missing: Missing) -> Result<(), CopyError> {
        self.request(Kind::Rows, missing.ranges, missing.bytes).await?;
        let (mut pending, mut bytes, mut crc) = (Vec::new(), 0, 0);
        loop {
            let part = self.next_part().await?;
            crc = checksum(crc, &part.rows);
            if crc != part.crc {
                return Err(Status::data_loss("checksum mismatch in a range copy").into());
            }
            self.rows += part.rows.len() as u64;
            for mut row in part.rows {
                let full_key = key::with_space(self.space, &row.key);
                let stored = snapshot::stored_payload(&full_key, &row.value);
                let stored = stored.map_err(|error| Status::data_loss(error.to_string()))?;
                // The source's payload is damaged. Store a placeholder, to be repaired later.
                let placeholder = stored.filter(|_| row.payload.is_none());
                let is_damaged = placeholder.is_some();
                row.payload =
                    row.payload.or(placeholder.map(|it| vec![0; it.length as usize].into()));
                bytes += snapshot::size(std::slice::from_ref(&row));
                pending.push((row, is_damaged));
            }
            if part.last || bytes >= STORE_BYTES {
                store_rows(self.node, self.shard, self.space, std::mem::take(&mut pending)).await?;
                bytes = 0;
            }
            if part.last {
                return Ok(());
            }
        }
    }

    async fn request(
        &mut self,
        kind: Kind,
        ranges: Vec<KeyRange>,
        bytes: u64,
    ) -> Result<(), Status> {
        let ranges = ranges.into_iter().map(encode_range).collect();
        let request =
            RangeRequest { kind: kind.into(), ranges, missing_bytes: bytes, vote: Bytes::new() };
        self.requests.send(Ok(request)).await.map_err(|_| ended_early())
    }

    async fn next_part(&mut self) -> Result<SnapshotPart, Status> {
        self.parts.message().await?.ok_or_else(ended_early)
    }
}

fn ended_early() -> Status {
    Status::aborted("the range copy ended early")
}
