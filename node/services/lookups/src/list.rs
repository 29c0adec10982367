//! `List`: merges the keys of all shards, and then reads only the records of the page.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::try_join_all;
use kontiki_base::Error;
use kontiki_shards::boxed;
use kontiki_state::catalog::PartitionPlacement;
use kontiki_storage::id::ShardId;

use crate::Lookups;
use crate::key::{HASHED_BYTES, WHOLE_BYTES_MAX};
use crate::request::{List, Page};
use crate::wire::{Entry, KeyScan, ListKeys};

const LIMIT_DEFAULT: u32 = 100;
const LIMIT_MAX: u32 = 1_000;

impl Lookups {
    /// Returns a page of the newest records in a range of keys.
    ///
    /// # Errors
    /// The request is invalid, the topic has no lookups, or its index or the projector is behind.
    #[boxed]
    pub async fn list(&self, list: List) -> Result<Page, Error> {
        let scan = key_scan(&list)?;
        let mut partitions = self.partitions(&list.topic).await?;
        self.wait_for_projector(list.after.as_ref()).await?;
        let deadline = self.node.default_deadline();
        let page = loop {
            match self.read_page(&partitions, &scan, list.bytes_max).await {
                Err(error)
                    if error.is_moved() && self.follow_move(&mut partitions, deadline).await => {}
                page => break page,
            }
        };
        page.map_err(|error| error.about(format_args!("topic {:?}", list.topic)))
    }

    async fn read_page(
        &self,
        partitions: &[PartitionPlacement],
        scan: &KeyScan,
        bytes_max: usize,
    ) -> Result<Page, Error> {
        let mut by_shard: BTreeMap<ShardId, KeyScan> = BTreeMap::new();
        for (number, at) in (0..).zip(partitions) {
            let of_shard = by_shard.entry(at.shard).or_insert_with(|| scan.clone());
            of_shard.partitions.push((number, at.partition.0));
        }
        let deadline = self.node.default_deadline();
        let mut reads = Vec::with_capacity(by_shard.len());
        for (shard, scan) in by_shard {
            reads.push(Box::pin(self.node.read_shard(shard, ListKeys(scan), deadline)));
        }
        let responses = try_join_all(reads).await?;
        let mut entries: Vec<Entry> = responses.into_iter().flat_map(|(keys, _)| keys).collect();
        entries.sort();
        let on_page = entries.len().min(scan.limit - 1);
        let mut records = self.read_entries(partitions, &entries[..on_page], bytes_max).await?;
        let next_page_token = match records.len().checked_sub(1) {
            Some(last) if records.len() < entries.len() => token_after(&entries[last]),
            Some(_) | None => Bytes::new(),
        };
        // A key may have been deleted since it was listed, or be below the log start.
        records.retain(|found| found.record.is_some());
        Ok(Page { records, next_page_token })
    }
}

/// Validates a request, and returns its scan without any partitions. The scan asks for one entry
/// more than a page holds, to find out whether another page follows.
fn key_scan(list: &List) -> Result<KeyScan, Error> {
    let List { prefix, start, end, .. } = list;
    for (field, bound) in [("prefix", prefix), ("start", start), ("end", end)] {
        if bound.len() > WHOLE_BYTES_MAX {
            let expected = format!("at most {WHOLE_BYTES_MAX} bytes");
            return Err(Error::invalid(&format!("the length of {field}"), bound.len(), &expected));
        }
    }
    let limit = match list.limit {
        0 => LIMIT_DEFAULT,
        valid @ 1..=LIMIT_MAX => valid,
        invalid => return Err(Error::invalid("limit", invalid, &format!("at most {LIMIT_MAX}"))),
    };
    let first: Entry = (start.to_vec().into(), 0);
    Ok(KeyScan {
        partitions: Vec::new(),
        prefix: prefix.to_vec(),
        start: first.max(parse_token(&list.page_token)?),
        end: end.to_vec(),
        limit: limit as usize + 1,
    })
}

/// Returns the token of the page that follows an entry: the lowest entry that this page can have.
fn token_after((key, partition): &Entry) -> Bytes {
    [&(partition + 1).to_be_bytes()[..], &key[..]].concat().into()
}

fn parse_token(token: &[u8]) -> Result<Entry, Error> {
    match token.split_first_chunk::<4>() {
        Some((partition, key)) if key.len() <= HASHED_BYTES => {
            Ok((key.to_vec().into(), u32::from_be_bytes(*partition)))
        }
        None if token.is_empty() => Ok((Vec::new().into(), 0)),
        Some(_) | None => {
            let expected = "the next_page_token of the previous response, or none";
            Err(Error::invalid("page_token", "malformed", expected))
        }
    }
}
