//! Serves fetches on a follower (KIP-392). It has applied only committed entries, so it can be
//! behind but never wrong. Only the leader reports the errors of a partition, because a client may
//! react to them by resetting its offset.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::Shard;
use kontiki_shards::Error;
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::{Fetch, FetchedPart, PeerRequest as _, call};
use kontiki_storage::id::ShardId;
use tokio::time::{Instant, timeout};

use crate::Log;

/// A follower that serves fetches compares itself with its leader at this interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time in which it must then apply what the leader had committed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// The time beyond a fetch's wait after which a follower with a stalled disk refuses it.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// For each shard, the time at which this node's replica last passed its check.
#[derive(Debug, Default)]
pub(crate) struct Followers(Mutex<HashMap<ShardId, Instant>>);

impl Followers {
    fn lock(&self) -> MutexGuard<'_, HashMap<ShardId, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks that the replica keeps up with its leader.
    pub(super) async fn check(&self, reading: &ReadContext<'_>) -> Result<(), Error> {
        let known = self.lock().get(&reading.replica.id()).copied();
        match known {
            _ if reading.replica.has_failed() || reading.replica.is_withdrawn() => {
                Err(not_leader(reading.replica))
            }
            Some(at) if at.elapsed() < CHECK_INTERVAL => Ok(()),
            Some(_) | None => self.catch_up(reading).await,
        }
    }

    /// Waits until the replica has applied all that is committed now.
    pub(super) async fn catch_up(&self, reading: &ReadContext<'_>) -> Result<(), Error> {
        let (now, replica) = (Instant::now(), reading.replica);
        if !reading.node.catches_up(replica, reading.deadline.min(now + CATCH_UP_TIMEOUT)).await {
            return Err(not_leader(replica));
        }
        self.lock().insert(replica.id(), Instant::now());
        Ok(())
    }
}

fn not_leader(replica: &Shard) -> Error {
    Error::not_leader(&format!("shard {}", replica.id()), None)
}

pub(super) async fn fetch(
    log: &Log,
    replica: &Shard,
    fetch: &Fetch,
    deadline: Instant,
) -> Result<(Vec<FetchedPart>, Result<Vec<Bytes>, Error>), Error> {
    if log.node.is_stopping() {
        return Err(not_leader(replica));
    }
    let reading = ReadContext { node: &log.node, replica, deadline, started: Instant::now() };
    let limit = Duration::from_millis(fetch.wait_ms.into()) + READ_TIMEOUT;
    let read = timeout(limit, super::records::fetch(&reading, fetch, Some(&log.followers))).await;
    let Ok(Ok(ReadOutput { response, payloads })) = read else { return Err(not_leader(replica)) };
    let mut parts = call::Fetch::parse(response)?;
    for part in parts.iter_mut().filter(|part| matches!(part, FetchedPart::Failed(_))) {
        *part = Err(not_leader(replica)).into();
    }
    Ok((parts, Ok(payloads)))
}
