//! Serves fetches on a follower (KIP-392). It has applied only committed entries, so it can be
//! behind but never wrong. A fetch that it cannot serve is forwarded to the leader: several clients
//! stay on a follower after an error, and only the leader may make a client reset its offset.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_raft::Shard;
use kontiki_shards::Routing;
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::{Fetch, FetchedPart, PeerRequest as _, call};
use kontiki_storage::id::ShardId;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::Log;

/// A follower that serves fetches compares itself with its leader at this interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time in which it must then apply what the leader had committed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// After a failed check, fetches are forwarded for this long, instead of each waiting for another.
const BEHIND_INTERVAL: Duration = Duration::from_secs(10);
/// The time beyond a fetch's wait after which a follower stops waiting for its disk or its leader.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// For each shard, the time of this node's last check of its replica, and whether it passed.
#[derive(Debug, Default)]
pub(crate) struct Followers(Mutex<HashMap<ShardId, (Instant, bool)>>);

impl Followers {
    /// Checks that the replica keeps up with its leader.
    pub(super) async fn check(&self, reading: &ReadContext<'_>) -> Result<(), Error> {
        let known = self.0.lock().get(&reading.replica.id()).copied();
        match known {
            _ if reading.replica.has_failed() || reading.replica.is_withdrawn() => {
                Err(not_leader(reading.replica))
            }
            Some((at, true)) if at.elapsed() < CHECK_INTERVAL => Ok(()),
            Some((at, false)) if at.elapsed() < BEHIND_INTERVAL => Err(not_leader(reading.replica)),
            Some(_) | None => self.catch_up(reading).await,
        }
    }

    /// Waits until the replica has applied all that is committed now.
    pub(super) async fn catch_up(&self, reading: &ReadContext<'_>) -> Result<(), Error> {
        let (now, replica) = (Instant::now(), reading.replica);
        let deadline = reading.deadline.min(now + CATCH_UP_TIMEOUT);
        let has_caught_up = reading.node.catches_up(replica, deadline).await;
        self.0.lock().insert(replica.id(), (Instant::now(), has_caught_up));
        if has_caught_up { Ok(()) } else { Err(not_leader(replica)) }
    }
}

fn not_leader(replica: &Shard) -> Error {
    Error::not_leader(&format!("shard {}", replica.id()), None)
}

/// Serves a fetch on a node that does not lead the shard, and may have no replica of it.
pub(super) async fn fetch(
    log: &Log,
    shard: ShardId,
    mut fetch: Fetch,
    deadline: Instant,
) -> Result<(Vec<FetchedPart>, Result<Vec<Bytes>, Error>), Error> {
    let (node, started) = (&log.node, Instant::now());
    let wait = Duration::from_millis(fetch.wait_ms.into());
    if let Some(replica) = node.raft.shard(shard).filter(|_| !node.is_stopping()) {
        let reading = ReadContext { node, replica: &replica, deadline, started };
        let read = super::records::fetch(&reading, &fetch, Some(&log.followers));
        if let Ok(Ok(ReadOutput { response, payloads })) = timeout(wait + READ_TIMEOUT, read).await
        {
            let parts = call::Fetch::parse(response)?;
            if parts.iter().all(|part| matches!(part, FetchedPart::Done(_))) {
                return Ok((parts, Ok(payloads)));
            }
        }
    }
    let wait = wait.saturating_sub(started.elapsed());
    fetch.wait_ms = u32::try_from(wait.as_millis()).unwrap_or(fetch.wait_ms);
    // The client may still reach a leader that this node cannot.
    let deadline = deadline.min(Instant::now() + wait + READ_TIMEOUT);
    node.read(shard, call::Fetch(fetch), deadline, Routing::Forward).await
}
