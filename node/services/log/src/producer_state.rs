//! Lists the idempotent producers that a partition tracks.

use kontiki_base::Error;
use kontiki_shards::boxed;
use kontiki_shards::leader_read::ReadContext;
use kontiki_state::partition::transaction::OpenTransaction;
use kontiki_state::partition::{PartitionState, ProducerState, read};
use kontiki_storage::id::ProducerId;
use tokio::time::Instant;

use crate::Log;

/// Upper bound of the `producers_max` setting: no partition tracks more producers.
const PRODUCERS_MAX: usize = 50_000;

/// The state that a partition stores for an idempotent producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerInfo {
    /// Producer id.
    pub id: u64,
    /// The producer's latest epoch.
    pub epoch: i16,
    /// Sequence number of the producer's last record.
    pub last_sequence: i32,
    /// Time of the producer's last append, in milliseconds since the Unix epoch.
    pub last_append_ms: i64,
    /// First offset of the producer's open transaction, if that has records in the partition.
    pub transaction_start_offset: Option<u64>,
}

impl ProducerInfo {
    fn new(id: ProducerId, state: &ProducerState, open: &[OpenTransaction]) -> Self {
        let transaction = open.iter().find(|open| open.producer.id == id);
        Self {
            id: id.0,
            epoch: state.epoch.0,
            last_sequence: state.last().last_sequence().0,
            last_append_ms: state.last_append_ms(),
            transaction_start_offset: transaction.and_then(|open| Some(open.first_offset?.0)),
        }
    }
}

impl Log {
    /// Returns the producers that a partition tracks, sorted by id.
    ///
    /// # Errors
    /// The partition does not exist or is moving, or another node leads it.
    #[boxed]
    pub async fn describe_producers(
        &self,
        topic: &str,
        partition: u32,
    ) -> Result<Vec<ProducerInfo>, Error> {
        let node = &self.node;
        let with_partition = |error: Error| error.about(format_args!("{topic}/{partition}"));
        let location = node.catalog.locate(topic, partition)?;
        let replica = node.raft.shard(location.shard);
        let not_leader = || Error::not_leader(&format!("shard {}", location.shard), None);
        let replica = replica.ok_or_else(not_leader).map_err(with_partition)?;
        let (deadline, started) = (node.default_deadline(), Instant::now());
        let reading = ReadContext { node, replica: &replica, deadline, started };
        let (state, producers) = reading
            .read_confirmed(|view, space| {
                let state = read::partition(view, space, location.partition)?;
                Ok((state, read::producers(view, space, location.partition, PRODUCERS_MAX)?))
            })
            .await
            .map_err(with_partition)?;
        if state.as_ref().is_some_and(PartitionState::is_moving) {
            return Err(with_partition(Error::moved()));
        }
        reading.check_hosted([location.partition]).await.map_err(with_partition)?;
        let open = state.as_ref().map(PartitionState::open_transactions).unwrap_or_default();
        Ok(producers.iter().map(|(id, state)| ProducerInfo::new(*id, state, open)).collect())
    }
}
