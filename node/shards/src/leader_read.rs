//! Serves reads on the leader of a shard, for local and forwarded requests.
//!
//! Leadership is checked after the rows are read, so that a paused node cannot return stale data.
//! If the leader lease has expired, a quorum must confirm the leadership, and the rows are then
//! read again.

mod ahead;
mod damage;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_base::{Code, Error, Kind};
use kontiki_raft::Shard;
use kontiki_records::TimestampType;
use kontiki_state::partition::read::Batch;
use kontiki_state::partition::{PartitionState, read};
use kontiki_storage::View;
use kontiki_storage::id::PartitionId;
use kontiki_storage::key::Space;
use kontiki_storage::payload::PayloadRef;
use tokio::time::Instant;

pub use self::ahead::ReadAhead;
pub use self::damage::lost_messages;
pub use crate::batch_cache::OpenBatch;
use crate::boxed;
use crate::hub::PartitionWatch;
use crate::node::Node;
pub use crate::read::ReadOutput;

/// The time to wait for a partition that is in the catalog but not yet in its shard.
const CREATION_WAIT: Duration = Duration::from_secs(2);

/// How often a waiting read checks again, in case it has missed a change notification.
pub const RECHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The context of one read while it is being served.
pub struct ReadContext<'a> {
    /// This node.
    pub node: &'a Arc<Node>,
    /// The replica that is read.
    pub replica: &'a Shard,
    /// The time at which the caller stops waiting for the response.
    pub deadline: Instant,
    /// The time at which the read started.
    pub started: Instant,
}

/// The result of reading rows from storage.
pub type StorageResult<T> = Result<T, kontiki_storage::Error>;

impl ReadContext<'_> {
    /// Runs `read_rows` as a linearizable read, by confirming that this replica is still the
    /// leader.
    pub async fn read_confirmed<T>(
        &self,
        read_rows: impl Fn(&dyn View, Space) -> StorageResult<T>,
    ) -> Result<T, Error> {
        let before = self.replica.role();
        if before.ready {
            let found = self.read_rows(&read_rows);
            if self.replica.lease_holds() && self.replica.role().term == before.term {
                return self.check_corruption(found).await;
            }
        }
        self.barrier().await?;
        let found = self.read_rows(&read_rows);
        self.check_corruption(found).await
    }

    /// Waits until this leader has applied all that is committed. With a slow disk, it can be
    /// behind a follower from which a client has read.
    pub async fn barrier(&self) -> Result<(), Error> {
        let shard = self.replica.id();
        let barrier = tokio::time::timeout_at(self.deadline, self.replica.read_barrier()).await;
        let timed_out = |_| Error::leader_timeout(&format!("shard {shard}"));
        barrier.map_err(timed_out)?.map(drop).map_err(|error| Error::read(shard, &error))
    }

    /// Confirms that this replica is still the leader in `term`, so that the in-memory state of
    /// that term is current.
    pub async fn confirm_term(&self, term: u64) -> Result<(), Error> {
        self.read_confirmed(|_, _| Ok(())).await?;
        if self.replica.role().term == term {
            return Ok(());
        }
        Err(Error::not_leader(&format!("shard {}", self.replica.id()), None))
    }

    /// Runs a request that is decided from the leader's in-memory state, and confirms leadership
    /// before it returns a rejection that clients do not retry. An isolated leader does not know
    /// that it was deposed, and would reject clients that its successor has accepted.
    pub async fn confirm_rejection<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let term = self.replica.role().term;
        match request.await {
            Err(error) if matches!(error.kind, Kind::NotFound | Kind::Fenced | Kind::Conflict) => {
                self.confirm_term(term).await?;
                Err(error)
            }
            result => result,
        }
    }

    /// Reads rows from one consistent state; retries if a snapshot replaces the state meanwhile.
    pub fn read_rows<T>(
        &self,
        read_rows: impl Fn(&dyn View, Space) -> StorageResult<T>,
    ) -> StorageResult<T> {
        loop {
            let (view, space) = self.replica.view();
            let found = read_rows(view.as_ref(), space);
            if self.replica.view().1 == space {
                return found;
            }
        }
    }

    /// Converts a storage result. Corruption takes this replica out of service, and the returned
    /// error makes the caller retry on another one.
    pub async fn check_corruption<T>(&self, found: StorageResult<T>) -> Result<T, Error> {
        match found {
            Ok(found) => Ok(found),
            Err(error) if error.is_corrupt() => {
                self.replica.quarantine_for(&error).await;
                Err(self.corruption_error(&error.to_string()))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Takes the replica out of service as corrupt, and returns the error for the caller.
    #[boxed]
    pub async fn fail_replica(&self, reason: &str) -> Error {
        self.replica.quarantine(reason).await;
        self.corruption_error(reason)
    }

    fn corruption_error(&self, reason: &str) -> Error {
        let shard = self.replica.id();
        let detail = format!(
            "the replica of shard {shard} on node {} is corrupt ({reason}) and is being replaced; \
             no corrupt data was returned: retry",
            self.node.id
        );
        Error::new(Kind::Unavailable, Code::SHARD_FAILED, detail)
    }

    /// Subscribes to changes of these partitions.
    #[must_use]
    pub fn watch(&self, ids: impl Iterator<Item = u64>) -> PartitionWatch {
        self.node.hub.watch(ids.map(PartitionId).collect())
    }

    /// Waits until a watched partition changes, leadership changes, the node stops, or `until`.
    pub async fn wait(&self, watch: &PartitionWatch, until: Instant) {
        let mut role = self.replica.watch();
        role.mark_unchanged();
        if !self.replica.role().leads {
            return;
        }
        tokio::select! {
            () = watch.changed() => {}
            _ = role.changed() => {}
            () = self.node.stopped() => {}
            () = tokio::time::sleep_until(until) => {}
        }
    }

    /// Returns the state of each partition. Waits briefly for partitions that are still being
    /// created.
    pub async fn states(&self, ids: &[u64]) -> Result<Vec<Result<PartitionState, Error>>, Error> {
        let read_rows = |view: &dyn View, space: Space| {
            let states = ids.iter().map(|id| {
                let state = read::partition(view, space, PartitionId(*id))?;
                let is_deleted = state.is_none() && is_purged(view, space, PartitionId(*id))?;
                Ok(if is_deleted { Some(Err(deleted_error())) } else { state.map(live) })
            });
            states.collect::<StorageResult<Vec<_>>>()
        };
        let mut watch = None;
        loop {
            let found = self.read_confirmed(read_rows).await?;
            let missing = found.iter().any(Option::is_none);
            if !missing || Instant::now() >= self.creation_deadline() || self.node.is_stopping() {
                let states = found.into_iter().zip(ids);
                let states =
                    states.map(|(state, id)| state.unwrap_or_else(|| Err(self.missing_error(*id))));
                return Ok(states.collect());
            }
            match &watch {
                // Subscribe to changes and read again without waiting, because the partition may
                // have been created just before subscribing.
                None => watch = Some(self.watch(ids.iter().copied())),
                Some(watch) => self.wait(watch, Instant::now() + RECHECK_INTERVAL).await,
            }
        }
    }

    /// Checks that no move has frozen or taken away one of these partitions. Call it after reading
    /// their rows, which a move removes.
    ///
    /// # Errors
    /// [`Error::moved`], or a storage error.
    pub async fn check_hosted(
        &self,
        partitions: impl IntoIterator<Item = PartitionId>,
    ) -> Result<(), Error> {
        let is_moving = |id| {
            let state = self.read_rows(|view, space| read::partition(view, space, id))?;
            Ok(state.is_some_and(|state| state.is_moving()))
        };
        let found = partitions.into_iter().map(is_moving).find(|it| !matches!(it, Ok(false)));
        if self.check_corruption(found.unwrap_or(Ok(false))).await? {
            Err(Error::moved())
        } else {
            Ok(())
        }
    }

    /// The deadline for waiting for a partition that is still being created.
    pub fn creation_deadline(&self) -> Instant {
        (self.started + CREATION_WAIT).min(self.deadline)
    }

    /// Returns the error for a partition that is not in the shard: deleted, or still being created.
    pub fn missing_error(&self, id: u64) -> Error {
        let known = self.node.catalog.read(|catalog| catalog.partition(PartitionId(id)).is_some());
        if !known {
            return deleted_error();
        }
        let detail = "the topic or queue is still being created: retry";
        let error = Error::new(Kind::Unavailable, Code::NOT_READY, detail);
        Error { retry_after_ms: 200, ..error }
    }

    /// Loads a stored batch for a client, setting its offsets, its leader epoch and, if it uses log
    /// append time, its timestamp. For several batches, use a [`ReadAhead`].
    ///
    /// # Errors
    /// The batch is [damaged](Error::is_damaged_batch), or cannot be read.
    pub async fn batch(&self, batch: Batch) -> Result<kontiki_records::Batch, Error> {
        ReadAhead::default().batch(self, batch).await
    }
}

/// Converts the payload of a stored batch to the batch that a client receives.
fn parse_batch(
    stored: &Batch,
    bytes: Bytes,
) -> Result<kontiki_records::Batch, kontiki_records::Error> {
    let Batch { base_offset, row } = stored;
    let batch = match row.payload {
        PayloadRef::Inline(_) => kontiki_records::Batch::parse(bytes, &STORED_LIMITS)?,
        PayloadRef::Stored(_) => kontiki_records::Batch::from_verified(bytes, &STORED_LIMITS)?,
    };
    let batch = match batch.header().timestamp_type {
        TimestampType::Create => batch,
        // Use the later of the two times, because `append_time` can lag behind the real time
        // after a clock jump.
        TimestampType::LogAppend => {
            batch.with_log_append_time(row.append_time.max(row.max_timestamp))
        }
    };
    let offset = i64::try_from(base_offset.0).unwrap_or(i64::MAX);
    let epoch = i32::try_from(row.leader_epoch).unwrap_or(i32::MAX);
    Ok(batch.at(offset, epoch))
}

fn live(state: PartitionState) -> Result<PartitionState, Error> {
    if state.is_live() { Ok(state) } else { Err(absent_error(&state)) }
}

/// Returns the error for a partition that is not live: it is moving, or else deleted.
pub fn absent_error(state: &PartitionState) -> Error {
    if state.is_moving() { Error::moved() } else { deleted_error() }
}

/// Whether a partition was deleted for good: its row is gone, and its id cannot be used again.
pub fn is_purged(view: &dyn View, space: Space, id: PartitionId) -> StorageResult<bool> {
    // Read the minimum id for new partitions before the row. In the other order, a partition
    // created between the two reads could look deleted.
    Ok(id < read::floor(view, space)? && read::partition(view, space, id)?.is_none())
}

/// Returns the error for a deleted partition.
pub fn deleted_error() -> Error {
    let detail = "the topic or queue was deleted: correct the name, or stop reading it";
    Error::new(Kind::NotFound, Code::UNKNOWN_PARTITION, detail)
}
