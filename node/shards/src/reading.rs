//! Serves reads on the leader of a shard, for local and forwarded requests.
//!
//! Rows are read first and leadership is checked afterwards, so that a pause in between is
//! harmless. If the leader lease has expired, a quorum confirms the leadership and the rows are
//! read again; they then include every write that was acknowledged before the request.

use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::Shard;
use kontiki_records::TimestampType;
use kontiki_state::partition::read::Batch;
use kontiki_state::partition::{PartitionState, read};
use kontiki_storage::View;
use kontiki_storage::id::PartitionId;
use kontiki_storage::key::Space;
use kontiki_storage::payload::PayloadRef;
use tokio::time::Instant;

use crate::batch::ANY;
use crate::error::{Code, Error, Kind};
use crate::hub::Watch;
use crate::node::Node;
pub use crate::read::Answer;

/// The time to wait for a partition that is in the catalog but not yet in its shard.
const CREATION: Duration = Duration::from_secs(2);

/// The polling interval for changes whose notification may be missed.
pub const LOOK_AGAIN: Duration = Duration::from_millis(200);

/// The context of one read while it is being served.
pub struct Reading<'a> {
    /// This node.
    pub node: &'a Arc<Node>,
    /// The replica that is read.
    pub replica: &'a Shard,
    /// The time at which the caller stops waiting for the response.
    pub deadline: Instant,
    /// The time at which the read started.
    pub begun: Instant,
}

/// The result of reading rows from storage.
pub type Looked<T> = Result<T, kontiki_storage::Error>;

impl Reading<'_> {
    /// Runs a linearizable read: `look` reads the rows, and this replica's leadership is confirmed.
    pub async fn current<T>(
        &self,
        look: impl Fn(&dyn View, Space) -> Looked<T>,
    ) -> Result<T, Error> {
        let before = self.replica.role();
        if before.ready {
            let found = self.look(&look);
            if self.replica.lease_holds() && self.replica.role().term == before.term {
                return self.sound(found).await;
            }
        }
        let shard = self.replica.id();
        let barrier = tokio::time::timeout_at(self.deadline, self.replica.read_barrier()).await;
        let late = |_| Error::not_done_in_time(&format!("shard {shard}"));
        barrier.map_err(late)?.map_err(|error| Error::read(shard, &error))?;
        let found = self.look(&look);
        self.sound(found).await
    }

    /// Reads rows from one consistent state; retries if a snapshot replaces the state meanwhile.
    pub fn look<T>(&self, look: impl Fn(&dyn View, Space) -> Looked<T>) -> Looked<T> {
        loop {
            let (view, space) = self.replica.view();
            let found = look(view.as_ref(), space);
            if self.replica.view().1 == space {
                return found;
            }
        }
    }

    /// Converts a storage result. Corruption takes this replica out of service, and the returned
    /// error makes the caller retry on another one.
    pub async fn sound<T>(&self, found: Looked<T>) -> Result<T, Error> {
        match found {
            Ok(found) => Ok(found),
            Err(error) if error.is_corrupt() => {
                self.replica.condemn_for(&error).await;
                Err(self.damage_error(&error.to_string()))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Takes the replica out of service as corrupt, and returns the error for the caller.
    pub async fn condemned(&self, why: &str) -> Error {
        self.replica.condemn(why).await;
        self.damage_error(why)
    }

    fn damage_error(&self, why: &str) -> Error {
        let shard = self.replica.id();
        let detail = format!(
            "the replica of shard {shard} on node {} is corrupt ({why}) and is being replaced; no \
             corrupt data was returned: retry",
            self.node.id
        );
        Error::new(Kind::Unavailable, Code::SHARD_FAILED, detail)
    }

    /// Subscribes to changes of these partitions.
    #[must_use]
    pub fn watch(&self, ids: impl Iterator<Item = u64>) -> Watch {
        self.node.hub.watch(ids.map(PartitionId).collect())
    }

    /// Waits until a watched partition changes, leadership changes, the node stops, or `until`.
    pub async fn wait(&self, watch: &Watch, until: Instant) {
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
        let look = |view: &dyn View, space: Space| {
            let states = ids.iter().map(|id| {
                let state = read::partition(view, space, PartitionId(*id))?;
                let is_gone = state.is_none() && is_forgotten(view, space, PartitionId(*id))?;
                Ok(if is_gone { Some(Err(gone())) } else { state.map(live) })
            });
            states.collect::<Looked<Vec<_>>>()
        };
        let mut watch = None;
        loop {
            let found = self.current(look).await?;
            let missing = found.iter().any(Option::is_none);
            if !missing || Instant::now() >= self.created_until() || self.node.is_stopping() {
                let states = found.into_iter().zip(ids);
                let states =
                    states.map(|(state, id)| state.unwrap_or_else(|| Err(self.missing(*id))));
                return Ok(states.collect());
            }
            match &watch {
                // Reads once more, to see changes from before the watch was created.
                None => watch = Some(self.watch(ids.iter().copied())),
                Some(watch) => self.wait(watch, Instant::now() + LOOK_AGAIN).await,
            }
        }
    }

    /// The deadline for waiting for a partition that is still being created.
    pub fn created_until(&self) -> Instant {
        (self.begun + CREATION).min(self.deadline)
    }

    /// Returns the error for a partition that is not in the shard: deleted, or still being created.
    #[must_use]
    pub fn missing(&self, id: u64) -> Error {
        let known = self.node.catalog.look(|catalog| catalog.partition(PartitionId(id)).is_some());
        if !known {
            return gone();
        }
        let detail = "the topic or queue is still being created: retry";
        let error = Error::new(Kind::Unavailable, Code::NOT_READY, detail);
        Error { retry_after_ms: 200, ..error }
    }

    /// Loads a stored batch for a client, setting its offsets, its leader epoch and, if it uses log
    /// append time, its timestamp.
    ///
    /// # Errors
    /// The batch is corrupt, or cannot be read.
    pub async fn batch(&self, batch: Batch) -> Result<kontiki_records::Batch, Error> {
        let Batch { base_offset, row } = batch;
        let parsed = match row.payload {
            PayloadRef::Inline(bytes) => kontiki_records::Batch::parse(bytes, &ANY),
            PayloadRef::Stored(location) => {
                let bytes = self.node.payloads.read(location);
                let bytes = self.sound(bytes).await?;
                kontiki_records::Batch::from_verified(bytes, &ANY)
            }
        };
        let batch = match parsed {
            Ok(batch) => batch,
            Err(error) => {
                let why = format!("the batch at offset {base_offset}: {error}");
                return Err(self.condemned(&why).await);
            }
        };
        let batch = match batch.header().timestamp_type {
            TimestampType::Create => batch,
            // After the wall clocks jump ahead, only `max_timestamp` has the wall time.
            TimestampType::LogAppend => {
                batch.with_log_append_time(row.append_time.max(row.max_timestamp))
            }
        };
        let offset = i64::try_from(base_offset.0).unwrap_or(i64::MAX);
        let epoch = i32::try_from(row.leader_epoch).unwrap_or(i32::MAX);
        Ok(batch.at(offset, epoch))
    }
}

fn live(state: PartitionState) -> Result<PartitionState, Error> {
    if state.is_live() { Ok(state) } else { Err(gone()) }
}

/// Whether a partition is purged: it has no row and can never get one.
///
/// # Errors
/// Storage fails.
pub fn is_forgotten(view: &dyn View, space: Space, id: PartitionId) -> Looked<bool> {
    // The floor is read first: a partition may be created, and the floor raised, between two reads.
    Ok(id < read::floor(view, space)? && read::partition(view, space, id)?.is_none())
}

/// Returns the error for a deleted partition.
#[must_use]
pub fn gone() -> Error {
    let detail = "the topic or queue was deleted: correct the name, or stop reading it";
    Error::new(Kind::NotFound, Code::UNKNOWN_PARTITION, detail)
}
