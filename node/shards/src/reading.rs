//! What the leader of a shard answers to reads, its own node's and those of others.
//!
//! Rows are read first and the leadership is checked afterwards, so that a pause in between does
//! no harm. Where the lease doesn't hold, a quorum confirms the leadership, and the rows are read
//! again: then they have everything that was acknowledged before the question.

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

/// How long a partition that the catalog knows, but its shard doesn't yet, is waited for.
const CREATION: Duration = Duration::from_secs(2);

/// How often something that should be announced is looked at nevertheless.
pub const LOOK_AGAIN: Duration = Duration::from_millis(200);

/// One read, while it is served.
pub struct Reading<'a> {
    /// This node.
    pub node: &'a Arc<Node>,
    /// The replica that is read.
    pub replica: &'a Shard,
    /// Nobody waits for the answer any more then.
    pub deadline: Instant,
    /// When it began.
    pub begun: Instant,
}

/// What rows say.
pub type Looked<T> = Result<T, kontiki_storage::Error>;

impl Reading<'_> {
    /// What a look at the rows finds, when this replica is known to lead.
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

    /// A look at rows of one state: not of two, if a snapshot replaces it meanwhile.
    pub fn look<T>(&self, look: impl Fn(&dyn View, Space) -> Looked<T>) -> Looked<T> {
        loop {
            let (view, space) = self.replica.view();
            let found = look(view.as_ref(), space);
            if self.replica.view().1 == space {
                return found;
            }
        }
    }

    /// What was found, unless it is damaged: then this replica answers nothing any more, and
    /// another one is asked.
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

    /// The replica is damaged: it answers nothing any more.
    pub async fn condemned(&self, why: &str) -> Error {
        self.replica.condemn(why).await;
        self.damage_error(why)
    }

    fn damage_error(&self, why: &str) -> Error {
        let shard = self.replica.id();
        let detail = format!(
            "the replica of shard {shard} on node {} is damaged ({why}); nothing of it was \
             returned, and it is being replaced: try again",
            self.node.id
        );
        Error::new(Kind::Unavailable, Code::SHARD_FAILED, detail)
    }

    /// Hears of changes of these partitions.
    #[must_use]
    pub fn watch(&self, ids: impl Iterator<Item = u64>) -> Watch {
        self.node.hub.watch(ids.map(PartitionId).collect())
    }

    /// Until something has changed, the leadership moves, the node stops or it is time.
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

    /// The state of each partition. One that has been created but isn't here yet is waited for.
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
                // What happened before the watch is seen by looking once more.
                None => watch = Some(self.watch(ids.iter().copied())),
                Some(watch) => self.wait(watch, Instant::now() + LOOK_AGAIN).await,
            }
        }
    }

    /// Until when a partition that isn't here may still come.
    pub fn created_until(&self) -> Instant {
        (self.begun + CREATION).min(self.deadline)
    }

    /// Why a partition isn't here.
    #[must_use]
    pub fn missing(&self, id: u64) -> Error {
        let known = self.node.catalog.look(|catalog| catalog.partition(PartitionId(id)).is_some());
        if !known {
            return gone();
        }
        let detail = "it is being created: try again";
        let error = Error::new(Kind::Unavailable, Code::NOT_READY, detail);
        Error { retry_after_ms: 200, ..error }
    }

    /// A stored batch as a client gets it: with its offsets, its leader epoch and, where it counts,
    /// its append time.
    ///
    /// # Errors
    /// It is damaged, or can't be read.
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
            // After a step ahead of the wall clocks, only `max_timestamp` has the wall time.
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

/// Whether a partition has no row and can never get one.
///
/// # Errors
/// Of storage.
pub fn is_forgotten(view: &dyn View, space: Space, id: PartitionId) -> Looked<bool> {
    // The floor is read first: a partition may be created, and the floor raised, between two reads.
    Ok(id < read::floor(view, space)? && read::partition(view, space, id)?.is_none())
}

/// The partition is deleted.
#[must_use]
pub fn gone() -> Error {
    let detail = "it is deleted: correct the name, or stop reading it";
    Error::new(Kind::NotFound, Code::UNKNOWN_PARTITION, detail)
}
