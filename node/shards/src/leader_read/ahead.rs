//! Loads the cold payloads of a request together, instead of waiting for the disk once per batch.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_base::memory::Share;
use kontiki_records::Decompressor;
use kontiki_state::partition::read::Batch;
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use tokio::time::Instant;

use super::{ReadContext, StorageResult};
use crate::batch_cache::{Key, OpenBatch};

/// Limits on the payloads that are loaded at once. The first may be larger.
const BYTES_MAX: u32 = 4 << 20;
const PAYLOADS_MAX: usize = 64;

/// A request that has waited this long for the disk responds with a part of its batches. A fetch
/// from several shards gives up on those that take a second longer than the first.
const WAIT_MAX: Duration = Duration::from_millis(200);

/// The payloads that a request is going to read. Cached ones are read on demand. A miss also loads
/// those that follow it. The caller keeps them pinned, and may skip some or read others.
#[derive(Default)]
pub struct ReadAhead {
    planned: Vec<PayloadLocation>,
    loaded: BTreeMap<PayloadLocation, StorageResult<Bytes>>,
    /// Whether the caller has reserved the memory of all payloads. Otherwise `memory` covers those
    /// that are loaded.
    is_reserved: bool,
    memory: Option<Share>,
    first_miss: Option<Instant>,
}

impl ReadAhead {
    /// Plans to read `payloads`, in this order.
    pub fn new<'a>(payloads: impl IntoIterator<Item = &'a PayloadRef>) -> Self {
        let planned = payloads.into_iter().filter_map(PayloadRef::location).collect();
        Self { planned, ..Self::default() }
    }

    /// Plans to read `batches`, in this order.
    pub fn of<'a>(batches: impl IntoIterator<Item = &'a Batch>) -> Self {
        Self::new(batches.into_iter().map(|batch| &batch.row.payload))
    }

    /// Declares that the caller has reserved memory for all planned payloads.
    #[must_use]
    pub fn reserved(self) -> Self {
        Self { is_reserved: true, ..self }
    }

    /// Whether the cache was missed, and all payloads that were loaded then have been read.
    pub fn is_cold(&self) -> bool {
        self.first_miss.is_some() && self.loaded.is_empty()
    }

    /// Whether to respond without the batch `next`, instead of waiting for the disk again.
    pub fn is_late(&mut self, reading: &ReadContext<'_>, next: &Batch) -> bool {
        let is_due = self.first_miss.is_some_and(|at| at.elapsed() >= WAIT_MAX);
        let unloaded =
            next.row.payload.location().filter(|at| is_due && !self.loaded.contains_key(at));
        let Some(at) = unloaded else { return false };
        let Some(bytes) = reading.node.payloads.read_cached(at) else { return true };
        self.loaded.insert(at, Ok(bytes));
        false
    }

    /// See [`ReadContext::batch`].
    ///
    /// # Errors
    /// The batch is [damaged](Error::is_damaged_batch), or cannot be read.
    pub async fn batch(
        &mut self,
        reading: &ReadContext<'_>,
        mut batch: Batch,
    ) -> Result<kontiki_records::Batch, Error> {
        let bytes = match &mut batch.row.payload {
            PayloadRef::Inline(bytes) => std::mem::take(bytes),
            PayloadRef::Stored(location) => self.payload(reading, *location).await?,
        };
        match super::parse_batch(&batch, bytes) {
            Ok(parsed) => Ok(parsed),
            Err(error) => {
                let reason = format!("the batch at offset {}: {error}", batch.base_offset);
                Err(reading.fail_replica(&reason).await)
            }
        }
    }

    /// Like [`batch`](Self::batch), for a request that decodes records. With `keep`, the node
    /// caches the batch for requests that read its other records.
    ///
    /// # Errors
    /// The batch is [damaged](Error::is_damaged_batch), or cannot be read.
    pub async fn open(
        &mut self,
        reading: &ReadContext<'_>,
        stored: Batch,
        keep: bool,
        decompressor: &mut Decompressor,
    ) -> Result<OpenBatch, Error> {
        let (cache, key) =
            (&reading.node.reads.batches, Key::of(&stored).filter(|_| stored.row.record_count > 1));
        if let Some(key) = key
            && let Some(cached) = cache.get(key, keep)
        {
            self.loaded.remove(&key.0);
            return Ok(cached);
        }
        let batch = self.batch(reading, stored).await?;
        let open =
            OpenBatch { decompressed: batch.decompressed(&STORED_LIMITS, decompressor)?, batch };
        if let Some(key) = key.filter(|_| keep) {
            cache.insert(key, &open);
        }
        Ok(open)
    }

    /// See [`ReadContext::payload`].
    ///
    /// # Errors
    /// The batch is [damaged](Error::is_damaged_batch), or storage fails.
    pub async fn payload(
        &mut self,
        reading: &ReadContext<'_>,
        at: PayloadLocation,
    ) -> Result<Bytes, Error> {
        let cached = || reading.node.payloads.read_cached(at).map(Ok);
        let found = match self.loaded.remove(&at).or_else(cached) {
            Some(found) => found,
            None => Box::pin(self.load(reading, at)).await,
        };
        if self.loaded.is_empty() {
            self.memory = None;
        }
        match found {
            Ok(bytes) => Ok(bytes),
            Err(error) => Box::pin(reading.recover_payload(at, error)).await,
        }
    }

    /// Loads the payload `first`, and keeps the planned ones after it.
    async fn load(
        &mut self,
        reading: &ReadContext<'_>,
        first: PayloadLocation,
    ) -> StorageResult<Bytes> {
        self.first_miss.get_or_insert_with(Instant::now);
        (self.loaded, self.memory) = (BTreeMap::new(), None);
        let memory = &reading.node.memory;
        let bytes_max = if self.is_reserved { BYTES_MAX } else { memory.read_size(BYTES_MAX) };
        let (mut locations, mut bytes) = (vec![first], first.length as usize);
        for at in self.planned.iter().skip_while(|at| **at != first).take(PAYLOADS_MAX).skip(1) {
            if bytes + at.length as usize > bytes_max as usize {
                break;
            }
            bytes += at.length as usize;
            locations.push(*at);
        }
        self.memory = (!self.is_reserved).then(|| memory.force_reserve(bytes));
        let results = reading.node.payloads.load(locations.clone()).await;
        self.loaded = locations.into_iter().zip(results).collect();
        self.loaded.remove(&first).expect("each location has a result")
    }
}
