//! `Get`: finds the partition of each key, and reads the records with one request to each shard.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::try_join_all;
use kontiki_base::Error;
use kontiki_records::partition_for_key;
use kontiki_shards::boxed;
use kontiki_state::catalog::PartitionPlacement;
use kontiki_storage::id::ShardId;
use minicbor::bytes::ByteVec;

use crate::key::index_key;
use crate::request::{Get, KeyedRecord};
use crate::wire::{self, Entry, GetRecords};
use crate::{Lookups, search};

/// Maximum number of keys in a request.
const KEYS_MAX: usize = 1_000;

impl Lookups {
    /// Returns one entry for each key, in order; only the first ones if they exceed `bytes_max`.
    ///
    /// # Errors
    /// The request is invalid, the topic has no lookups, or its index or the projector is behind.
    #[boxed]
    pub async fn get(&self, get: Get) -> Result<Vec<KeyedRecord>, Error> {
        let Get { topic, keys, partition, after, bytes_max } = get;
        if !(1..=KEYS_MAX).contains(&keys.len()) {
            let expected = format!("1 to {KEYS_MAX}");
            return Err(Error::invalid("the number of keys", keys.len(), &expected));
        }
        let mut partitions = self.partitions(&topic).await?;
        let count = u32::try_from(partitions.len()).unwrap_or(u32::MAX);
        if let Some(number) = partition.filter(|number| *number >= count) {
            return Err(Error::unknown_partition(&topic, number, partitions.len()));
        }
        self.wait_for_projector(after.as_ref()).await?;
        let entry = |key: &Bytes| -> Entry {
            let number = partition.or_else(|| partition_for_key(key, count));
            (index_key(key).into(), number.unwrap_or_default())
        };
        let deadline = self.node.default_deadline();
        loop {
            let mut entries: Vec<Entry> = keys.iter().map(entry).collect();
            let found = if partition.is_none() && count > 1 {
                Box::pin(self.search_entries(&partitions, &mut entries, bytes_max)).await
            } else {
                self.read_entries(&partitions, &entries, bytes_max).await
            };
            let is_moved = found.as_ref().is_err_and(Error::is_moved);
            if !is_moved || !self.follow_move(&mut partitions, deadline).await {
                return found.map_err(|error| error.about(format_args!("topic {topic:?}")));
            }
        }
    }

    /// Like [`read_entries`](Self::read_entries), from the partition to which each key was written
    /// last. It stops searching when the response is full, because the client repeats the rest.
    async fn search_entries(
        &self,
        partitions: &[PartitionPlacement],
        entries: &mut [Entry],
        bytes_max: usize,
    ) -> Result<Vec<KeyedRecord>, Error> {
        let deadline = self.node.default_deadline();
        let (mut records, mut bytes) = (Vec::with_capacity(entries.len()), 0);
        for chunk in entries.chunks_mut(search::keys_max(partitions.len())) {
            let keys = chunk.iter().map(|(key, _)| key.clone()).collect();
            let result = search::all_shards(&self.node, partitions, keys, true, deadline).await?;
            let mut matches = result.matches;
            // Within a millisecond, a value wins over a tombstone, as when a key is moved.
            matches.sort_by_key(|it| {
                (it.time_ms, it.has_value, it.partition == chunk[it.position].1, it.partition)
            });
            for found in matches {
                chunk[found.position].1 = found.partition;
            }
            let expected = records.len() + chunk.len();
            for found in self.read_entries(partitions, chunk, bytes_max).await? {
                bytes += found.bytes();
                if bytes <= bytes_max || records.is_empty() {
                    records.push(found);
                }
            }
            if records.len() < expected {
                break;
            }
        }
        Ok(records)
    }

    /// Returns the records of the first entries, as many as fit into `bytes_max` and at least one.
    pub(crate) async fn read_entries(
        &self,
        partitions: &[PartitionPlacement],
        entries: &[Entry],
        bytes_max: usize,
    ) -> Result<Vec<KeyedRecord>, Error> {
        let mut by_shard: BTreeMap<ShardId, Vec<(u64, ByteVec)>> = BTreeMap::new();
        for (key, number) in entries {
            let at = partitions[*number as usize];
            by_shard.entry(at.shard).or_default().push((at.partition.0, key.clone()));
        }
        let deadline = self.node.default_deadline();
        let mut reads = Vec::with_capacity(by_shard.len());
        for (shard, keys) in by_shard {
            reads.push(async move {
                let read = self.node.read_shard(shard, GetRecords(keys, bytes_max), deadline);
                let ((), payloads) = Box::pin(read).await?;
                Ok::<_, Error>((shard, payloads.into_iter()))
            });
        }
        let mut responses: BTreeMap<_, _> = try_join_all(reads).await?.into_iter().collect();
        let (mut records, mut bytes) = (Vec::with_capacity(entries.len()), 0);
        for &(_, partition) in entries {
            let payloads = responses.get_mut(&partitions[partition as usize].shard);
            let Some(payload) = payloads.and_then(Iterator::next) else { break };
            let found = KeyedRecord { partition, record: wire::decode_record(&payload)? };
            bytes += found.bytes();
            if bytes > bytes_max && !records.is_empty() {
                break;
            }
            records.push(found);
        }
        Ok(records)
    }
}
