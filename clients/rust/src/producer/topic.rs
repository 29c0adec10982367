//! The producer's state for one topic: its partition count and partition writers.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use kontiki_proto::v1;

use super::ProducerCore;
use super::partitioner::{self, StickyPartitioner};
use super::writer::{PartitionWriter, WriterShared};
use crate::{Client, Error, NewRecord};

/// A topic that the producer writes to.
#[derive(Debug)]
pub(crate) struct Topic {
    pub(crate) name: Arc<str>,
    count: AtomicU32,
    sticky: StickyPartitioner,
    writers: RwLock<Vec<Option<Arc<WriterShared>>>>,
}

impl Topic {
    pub(crate) fn new(name: Arc<str>, count: u32, seed: u32) -> Self {
        let (count, sticky) = (AtomicU32::new(count), StickyPartitioner::new(seed));
        Self { name, count, sticky, writers: RwLock::default() }
    }

    /// Chooses the partition of a record.
    ///
    /// # Errors
    /// Returns NOT_FOUND if the requested partition does not exist.
    pub(crate) async fn partition(
        &self,
        record: &NewRecord,
        client: &Client,
    ) -> Result<u32, Error> {
        let choose = |count: u32| {
            let key = record.key.as_deref();
            (count > 0).then(|| partitioner::choose(record.partition, key, &self.sticky, count))?
        };
        if let Some(partition) = choose(self.count.load(Ordering::Relaxed)) {
            return Ok(partition);
        }
        // The partition may have been added since the last metadata refresh.
        let count = client.refresh(&self.name).await?;
        self.count.store(count, Ordering::Relaxed);
        choose(count).ok_or_else(|| {
            let requested = record.partition.unwrap_or(0);
            let message = format!(
                "partition {requested} of topic {} does not exist (partition count: {count})",
                self.name
            );
            Error::new(v1::ErrorKind::NotFound, message)
        })
    }

    /// Moves the sticky partitioner on to the next partition once a batch for its current one is
    /// ready to send.
    pub(crate) fn on_batch_closed(&self, partition: u32, client: &Client) {
        if let Some((count, _)) = client.cache().partitions(&self.name) {
            self.count.store(count, Ordering::Relaxed);
        }
        self.sticky.on_batch_closed(partition, self.count.load(Ordering::Relaxed));
    }

    /// Returns the writer of a partition, and spawns its task on first use.
    ///
    /// # Errors
    /// Returns THROTTLED if the producer has reached `partitions_max`.
    pub(crate) fn writer(
        self: &Arc<Self>,
        partition: u32,
        core: &Arc<ProducerCore>,
    ) -> Result<Arc<WriterShared>, Error> {
        let index = partition as usize;
        {
            let writers = self.writers.read().unwrap_or_else(PoisonError::into_inner);
            if let Some(Some(writer)) = writers.get(index) {
                return Ok(writer.clone());
            }
        }
        let mut writers = self.writers.write().unwrap_or_else(PoisonError::into_inner);
        if writers.len() <= index {
            writers.resize(index + 1, None);
        }
        if let Some(writer) = &writers[index] {
            return Ok(writer.clone());
        }
        core.count_partition()?;
        let shared = Arc::new(WriterShared::new(partition, core));
        writers[index] = Some(shared.clone());
        let (core, topic, writer) = (core.clone(), self.clone(), shared.clone());
        tokio::spawn(async move { PartitionWriter::new(core, topic, writer).await.run().await });
        Ok(shared)
    }

    /// Returns the writers of all partitions used so far.
    pub(crate) fn writers(&self) -> Vec<Arc<WriterShared>> {
        let writers = self.writers.read().unwrap_or_else(PoisonError::into_inner);
        writers.iter().flatten().cloned().collect()
    }
}
