//! Fetches an intact copy of a damaged payload from another replica, and serves such requests.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_proto::node::raft_client::RaftClient;
use kontiki_proto::node::{ReadPayloadRequest, ReadPayloadResponse};
use kontiki_storage::accounting::{Relocation, current_space};
use kontiki_storage::id::{NodeId, ShardId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Error, Family, View, WriteBatch, blocking};
use tokio::time::Instant;
use tonic::Status;

use super::{Damage, DamagedBatch};
use crate::link::PeerChannel;
use crate::node::RaftNode;
use crate::shard::Shard;

/// Timeout for fetching one payload from one replica.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The connections over which payloads are fetched.
pub(super) type Peers = BTreeMap<NodeId, RaftClient<PeerChannel>>;

/// The state of a payload after an attempt to repair it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Readable,
    /// No row of a running replica refers to the payload.
    Unused,
    Damaged,
}

/// The row that refers to a payload.
struct Owner {
    shard: Shard,
    space: Space,
    key: Bytes,
    batch: DamagedBatch,
}

/// The result of asking all other replicas for a payload.
enum Search {
    Found(Bytes),
    /// No replica has an intact copy. `is_unreadable`: one of them had a read error.
    Lost {
        is_unreadable: bool,
    },
    /// A replica that may have an intact copy did not respond.
    Incomplete,
}

/// Tries to repair the payload at `location`, and updates the record of its `damage`. Without
/// `peers`, only checks whether a row still refers to it.
pub(super) async fn attempt(
    node: &RaftNode,
    location: PayloadLocation,
    damage: &mut Damage,
    peers: Option<&mut Peers>,
) -> Outcome {
    let find = || {
        let log = |error: &_| tracing::error!(%error, "failed to find a damaged payload's row");
        find_owner(node, location).inspect_err(log).ok().flatten()
    };
    // A device can take seconds to report a bad sector, so it is read only before a search.
    let Some(peers) = peers else {
        return if find().is_some() { Outcome::Damaged } else { Outcome::Unused };
    };
    // The error may have been transient, or another caller may have repaired the payload.
    let Err(error) = blocking::run(|| node.0.damage.try_read(location)) else {
        return Outcome::Readable;
    };
    let Some(owner) = find() else { return Outcome::Unused };
    let DamagedBatch { shard, partition, base_offset, last_offset, .. } = owner.batch;
    let was_lost = damage.batch.is_some_and(|batch| batch.is_lost);
    if damage.batch.is_none() {
        tracing::warn!(%shard, %partition, base_offset, last_offset, %error,
            "a record batch is damaged; repairing it from another replica");
        damage.applied = owner.shard.applied().0;
    }
    damage.batch = Some(owner.batch);
    let unreadable_since = damage.unreadable_since.take();
    let found = search(node, peers, &owner, location, damage.applied).await;
    damage.searched_at = Some(Instant::now());
    match found {
        Search::Found(payload) => match replace(node, &owner, location, payload).await {
            // The row has changed meanwhile, so the next attempt looks it up again.
            Ok(false) => {}
            Ok(true) => {
                tracing::info!(%shard, %partition, base_offset, "repaired a record batch");
                node.0.metrics.repaired_batches.inc();
                return Outcome::Readable;
            }
            // The disk cannot read new data either, so another replica must serve the shard.
            Err(error) if error.is_corrupt() => {
                owner.shard.quarantine_for(&error).await;
                return Outcome::Unused;
            }
            Err(error) => tracing::debug!(%shard, %error, "failed to store a repaired batch"),
        },
        Search::Lost { is_unreadable } => {
            if is_unreadable || error.is_unreadable() {
                damage.unreadable_since = unreadable_since.or(damage.searched_at);
            }
            if !was_lost {
                tracing::error!(%shard, %partition, base_offset, last_offset,
                    "no replica has an intact copy of a batch; run `kontiki cluster health`");
            }
            damage.batch = Some(DamagedBatch { is_lost: true, ..owner.batch });
        }
        // An earlier report of damage may have been transient, so it must not allow a skip now.
        Search::Incomplete => {}
    }
    Outcome::Damaged
}

fn find_owner(node: &RaftNode, location: PayloadLocation) -> Result<Option<Owner>, Error> {
    let view: &dyn View = node.0.staging.engine.as_ref();
    let reference = key::payload_ref(location.segment, location.offset);
    let Some(row_key) = view.get(Family::State, &reference)? else { return Ok(None) };
    let parsed =
        (key::space_of(&row_key), key::partition_of(&row_key), key::batch_offset(&row_key));
    let (Some(space), Some(partition), Some(offset)) = parsed else { return Ok(None) };
    let shard = node.shard(space.shard).filter(|shard| !shard.has_failed());
    let row = view.get(Family::State, &row_key)?.map(|row| BatchRow::decode(&row)).transpose()?;
    let (Some(shard), Some(row)) = (shard, row) else { return Ok(None) };
    if row.payload != PayloadRef::Stored(location) || current_space(view, space.shard)? != space {
        return Ok(None);
    }
    let batch = DamagedBatch {
        shard: space.shard,
        partition,
        base_offset: offset.0,
        last_offset: offset.0 + u64::from(row.last_offset_delta),
        is_lost: false,
    };
    Ok(Some(Owner { shard, space, key: row_key, batch }))
}

/// Asks each other replica for the payload. One that has not applied the index `applied` may still
/// have it in its log.
async fn search(
    node: &RaftNode,
    peers: &mut Peers,
    owner: &Owner,
    location: PayloadLocation,
    applied: u64,
) -> Search {
    let status = owner.shard.status();
    let request = ReadPayloadRequest {
        cluster_id: node.0.links.cluster(),
        shard: owner.space.shard.0,
        key: owner.key.slice_ref(key::strip_space(&owner.key)),
        length: location.length,
        crc: location.crc,
    };
    // An incomplete replica may not know the current members.
    let lost = Search::Lost { is_unreadable: false };
    let mut result = if owner.shard.is_incomplete() { Search::Incomplete } else { lost };
    let members = status.voters.iter().chain(&status.learners);
    let mut fetches = FuturesUnordered::new();
    for peer in members.map(|replica| replica.node()).filter(|peer| *peer != node.node()) {
        let client = peers.get(&peer).cloned().or_else(|| node.0.links.dedicated_client(peer));
        peers.extend(client.clone().map(|client| (peer, client)));
        let fetched = fetch(client.filter(|_| node.reachable(peer)), request.clone());
        fetches.push(async move { (peer, fetched.await) });
    }
    while let Some((peer, response)) = fetches.next().await {
        if response.is_err() {
            // The node's address may have changed.
            peers.remove(&peer);
        }
        match response {
            Ok(ReadPayloadResponse { payload: Some(payload), .. })
                if is_copy(&PayloadRef::Inline(payload.clone()), &request) =>
            {
                return Search::Found(payload);
            }
            Ok(it) if it.is_damaged || !it.has_unapplied || it.applied >= applied => {
                if let Search::Lost { is_unreadable } = &mut result {
                    *is_unreadable |= it.is_unreadable;
                }
            }
            Ok(_) | Err(_) if matches!(result, Search::Lost { .. }) => result = Search::Incomplete,
            Ok(_) | Err(_) => {}
        }
    }
    result
}

fn is_copy(payload: &PayloadRef, request: &ReadPayloadRequest) -> bool {
    payload.len() == request.length as usize && payload.crc() == request.crc
}

async fn fetch(
    client: Option<RaftClient<PeerChannel>>,
    request: ReadPayloadRequest,
) -> Result<ReadPayloadResponse, Status> {
    let mut client = client.ok_or_else(|| Status::unavailable("the node is unreachable"))?;
    let response = tokio::time::timeout(FETCH_TIMEOUT, client.read_payload(request)).await;
    Ok(response.map_err(|_| Status::deadline_exceeded("timed out"))??.into_inner())
}

/// Stores `payload`, and points its row to it. Returns false if that row no longer exists.
async fn replace(
    node: &RaftNode,
    owner: &Owner,
    from: PayloadLocation,
    payload: Bytes,
) -> Result<bool, Error> {
    let staging = &node.0.staging;
    // No row refers to the copy yet, so only the pins keep its segment.
    let _before = staging.payloads.pin();
    let stored = blocking::run(|| staging.payloads.append(owner.space.shard, &[payload]))?;
    let _after = staging.payloads.pin();
    node.commits().write(WriteBatch::new(), true).await.map_err(|error| Error::clone(&error))?;
    blocking::run(|| node.0.damage.try_read(stored[0]))?;
    let relocation = [Relocation { owner: owner.key.clone(), from, to: stored[0] }];
    // The replica may have been replaced meanwhile, and its successor has another lock.
    let shard = node.shard(owner.space.shard).ok_or_else(Error::stopped)?;
    let moved = blocking::run(|| {
        let _guard = shard.0.lock.lock();
        staging.accounting.relocate(staging.engine.as_ref(), owner.space, &relocation)
    })?;
    if moved > 0 {
        node.0.damage.record_repair(from, stored[0]);
    }
    Ok(moved > 0)
}

impl RaftNode {
    /// Serves another replica's request for a payload. The checksum identifies the payload, so even
    /// a replica that has failed or is incomplete can provide it.
    pub(crate) fn read_for_repair(
        &self,
        request: &ReadPayloadRequest,
    ) -> Result<ReadPayloadResponse, Error> {
        let (shard, staging) = (ShardId(request.shard), &self.0.staging);
        let replica = self.shard(shard);
        let applied = replica.as_ref().map_or(0, |replica| replica.applied().0);
        // A replica that is not open yet may have any entry.
        let has_unapplied =
            replica.is_none_or(|it| !it.is_incomplete() && it.0.log.bounds().1 > applied);
        let mut response = ReadPayloadResponse { applied, has_unapplied, ..Default::default() };
        let _pin = staging.payloads.pin();
        let row_key = key::with_space(current_space(staging.engine.as_ref(), shard)?, &request.key);
        match staging.read_payload(&row_key) {
            Ok(payload) => {
                response.payload =
                    payload.filter(|it| is_copy(&PayloadRef::Inline(it.clone()), request));
            }
            Err(Error::DamagedPayload { source, .. }) => {
                (response.is_damaged, response.is_unreadable) = (true, source.is_unreadable());
            }
            Err(error) => return Err(error),
        }
        Ok(response)
    }
}
