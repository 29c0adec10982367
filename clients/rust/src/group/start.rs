//! The first start of a group with [`Begin::Latest`], which is the only time that it skips records.
//!
//! The members note the end of each partition that exists then. Any other partition without a
//! committed offset may have been added since, and is read from its oldest record.
//!
//! So is a partition without a leader. It must not delay the others, and by the time that its end
//! is known, later records may precede that.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_proto::v1;
use v1::ErrorKind;
use v1::list_offsets_request::query::At;

use super::partitions::LOOKUP_PARTITIONS_MAX;
use super::{Begin, GroupConsumer, GroupOptions};
use crate::consumer::{PartitionKey, offsets};
use crate::{Client, Error};

/// Whether a member with these options starts at the end. Call this before joining: afterwards, the
/// offsets could be those of a member that starts at the same time.
pub(crate) async fn is_at_end(client: &Client, options: &GroupOptions) -> Result<bool, Error> {
    if options.begin == Begin::Earliest {
        return Ok(false);
    }
    // This decides most restarts. Unlike a description, it waits for no partition's leader.
    if let Some(topic) = options.topics.first() {
        let first = vec![v1::TopicPartition { topic: topic.clone(), partition: 0 }];
        let positions = client.fetch_stable_offsets(&options.group, first).await?;
        if positions.iter().any(|position| position.offset.is_some()) {
            return Ok(false);
        }
    }
    Ok(describe(client, &options.group).await?.iter().all(|one| one.committed_ms == 0))
}

/// Returns the end offset of each available partition that the members of a group subscribe to.
pub(crate) async fn ends(
    client: &Client,
    group: &str,
) -> Result<BTreeMap<PartitionKey, u64>, Error> {
    let described = describe(client, group).await?.into_iter();
    let keys: Vec<PartitionKey> = described.map(|one| (one.topic.into(), one.partition)).collect();
    let mut ends = BTreeMap::new();
    for chunk in keys.chunks(LOOKUP_PARTITIONS_MAX) {
        for (key, found) in offsets::find_all(client, chunk.to_vec(), At::Latest(true)).await {
            let end = match found {
                Ok(end) => end,
                // The topic was deleted, or only other members may read it.
                Err(Error { kind: ErrorKind::NotFound | ErrorKind::Denied, .. }) => continue,
                Err(error) if error.is_retriable() => continue,
                Err(error) => return Err(error),
            };
            ends.insert(key, end);
        }
    }
    Ok(ends)
}

/// Returns the partitions in which a group has offsets, or to which its members subscribe.
async fn describe(client: &Client, group: &str) -> Result<Vec<v1::GroupLag>, Error> {
    let (admin, mut all, mut after) = (client.admin(), Vec::new(), None);
    loop {
        let request = v1::DescribeGroupRequest { group: group.to_owned(), after };
        let page = match admin.describe_group(request).await {
            Err(error) if error.kind == ErrorKind::NotFound => return Ok(all),
            page => page?,
        };
        let last = page.offsets.last().filter(|_| page.more);
        after =
            last.map(|it| v1::TopicPartition { topic: it.topic.clone(), partition: it.partition });
        all.extend(page.offsets);
        if after.is_none() {
            return Ok(all);
        }
    }
}

impl GroupConsumer {
    /// Notes the ends of all partitions, and commits those of the first assignment. A group's first
    /// member gets every partition, and releases none before this commit, so a later member cannot
    /// mistake one for an added partition.
    pub(super) async fn start_at_ends(&mut self) -> Result<(), Error> {
        let assigned = Arc::clone(&self.assignments.borrow().partitions);
        self.first_starts = ends(&self.client, &self.options.group).await?;
        for (key, committed) in assigned.iter() {
            if let (None, Some(start)) = (committed, self.first_starts.get(key)) {
                self.commit_start(key.clone(), *start);
            }
        }
        Ok(())
    }

    /// Commits a start offset at once, so that the partition's next owner starts there too.
    pub(super) fn commit_start(&self, key: PartitionKey, offset: u64) {
        self.shared.update(|state| {
            state.pending.entry(key).or_insert(offset.into());
            state.urgent = true;
        });
    }
}
