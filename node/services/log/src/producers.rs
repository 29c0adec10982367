//! Issues ids to idempotent producers, from ranges that the catalog allocates to each node.

use std::ops::Range;

use kontiki_base::Error;
use kontiki_shards::{RetryPolicy, boxed};
use kontiki_state::catalog::{Command, Reply};
use tokio::sync::Mutex;

use crate::Log;

/// Highest producer epoch: record batches store epochs as signed 16-bit integers.
const EPOCH_MAX: u32 = 32_767;

/// This node's range of unused producer ids. The caller that finds it empty allocates a new range
/// from the catalog, while other callers wait.
#[derive(Debug, Default)]
pub(crate) struct ProducerIds(Mutex<Range<u64>>);

impl Log {
    /// Returns a new producer id with epoch 0 or, if `current` is given, the same id with the next
    /// epoch. An id that has reached the highest epoch is replaced by a new one.
    ///
    /// # Errors
    /// The catalog is unavailable, or the id or epoch is invalid.
    #[boxed]
    pub async fn init_producer(&self, current: Option<(u64, u32)>) -> Result<(u64, u32), Error> {
        let Some((id, epoch)) = current else {
            return Ok((self.new_producer_id().await?, 0));
        };
        if epoch > EPOCH_MAX {
            let expected = format!("0 to {EPOCH_MAX}");
            return Err(Error::invalid("producer_epoch", epoch, &expected));
        }
        if !self.is_allocated_producer_id(id) {
            // The id may come from a range that was allocated so recently that this node's catalog
            // lacks it.
            self.node.catalog_barrier(self.node.default_deadline()).await?;
            if !self.is_allocated_producer_id(id) {
                return Err(Error::invalid("producer_id", id, "an id that InitProducer returned"));
            }
        }
        match next_epoch(epoch) {
            Some(next) => Ok((id, next)),
            None => Ok((self.new_producer_id().await?, 0)),
        }
    }
}

fn next_epoch(epoch: u32) -> Option<u32> {
    (epoch < EPOCH_MAX).then_some(epoch + 1)
}

impl Log {
    fn is_allocated_producer_id(&self, id: u64) -> bool {
        id > 0 && self.node.catalog.read(|catalog| id < catalog.next_producer().0)
    }

    async fn new_producer_id(&self) -> Result<u64, Error> {
        let mut left = self.producer_ids.0.lock().await;
        if let Some(id) = left.next() {
            return Ok(id);
        }
        // If the catalog's reply is lost, the allocated ids are never used. That is harmless: ids
        // are plentiful.
        let count = self.node.options.topics.producer_ids;
        let command = Command::AllocateProducerIds { count };
        let proposal = self
            .node
            .propose_to_catalog(command, RetryPolicy::Always, self.node.default_deadline())
            .await;
        let Reply::ProducerIds { first, count } = proposal.into_result()? else {
            return Err(Error::internal("unexpected catalog reply to a producer id allocation"));
        };
        *left = first.0..first.0 + u64::from(count);
        left.next().ok_or_else(|| Error::internal("the catalog allocated an empty id range"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epoch_increases_up_to_the_maximum() {
        assert_eq!(next_epoch(0), Some(1));
        assert_eq!(next_epoch(EPOCH_MAX - 1), Some(EPOCH_MAX));
        assert_eq!(next_epoch(EPOCH_MAX), None);
        assert_eq!(EPOCH_MAX, u32::from(i16::MAX.unsigned_abs()));
    }
}
