//! What a partition remembers of idempotent producers.

use kontiki_shards::Error;
use kontiki_shards::reading::Reading;
use kontiki_state::partition::{ProducerState, read};
use kontiki_storage::id::ProducerId;
use tokio::time::Instant;

use crate::Log;

/// A partition remembers no more: the bound of the setting `producers_max`.
const ALL: usize = 50_000;

/// An idempotent producer, as a partition remembers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RememberedProducer {
    /// Its id.
    pub id: u64,
    /// Its newest epoch.
    pub epoch: i16,
    /// The sequence of its last record.
    pub last_sequence: i32,
    /// When it last appended, in milliseconds since 1970.
    pub last_append_ms: i64,
}

impl RememberedProducer {
    fn of((id, state): (ProducerId, ProducerState)) -> Self {
        Self {
            id: id.0,
            epoch: state.epoch.0,
            last_sequence: state.last().last_sequence().0,
            last_append_ms: state.last_append_ms(),
        }
    }
}

impl Log {
    /// The producers that a partition remembers, by id.
    ///
    /// # Errors
    /// No such partition, or another node leads it.
    pub async fn remembered_producers(
        &self,
        topic: &str,
        partition: u32,
    ) -> Result<Vec<RememberedProducer>, Error> {
        let node = &self.node;
        let about = |error: Error| error.about(format_args!("{topic}/{partition}"));
        let place = node.catalog.place(topic, partition)?;
        let replica = node.raft.shard(place.shard);
        let elsewhere = || Error::not_leader(&format!("shard {}", place.shard), None);
        let replica = replica.ok_or_else(elsewhere).map_err(about)?;
        let (deadline, begun) = (node.default_deadline(), Instant::now());
        let reading = Reading { node, replica: &replica, deadline, begun };
        let found = reading
            .current(|view, space| read::producers(view, space, place.partition, ALL))
            .await
            .map_err(about)?;
        Ok(found.into_iter().map(RememberedProducer::of).collect())
    }
}
