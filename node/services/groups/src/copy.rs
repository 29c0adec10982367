//! Copies committed offsets from the source of mirrors.

use kontiki_base::Error;
use kontiki_log::offsets::{OffsetSpec, Query};
use kontiki_shards::{ProposeOptions, Retries, Routing, boxed};
use kontiki_state::group::{Command, PartitionCommit, Reply};
use kontiki_state::{Rejection, shard};

use crate::Groups;
use crate::coordinator::Committer;
use crate::offsets::Offset;

impl Groups {
    /// Stores offsets that were read from a source after `time_ms`, except where the group has
    /// committed one itself or has a newer copy. Returns whether any was lowered to its log end.
    ///
    /// # Errors
    /// A topic is not a mirror, there are too many permanent groups, or a shard is unavailable.
    #[boxed]
    pub async fn copy_offsets(
        &self,
        group: &str,
        time_ms: i64,
        offsets: Vec<Offset>,
    ) -> Result<bool, Error> {
        let query = |it: &Offset| Query {
            topic: it.topic.clone(),
            partition: it.partition,
            at: OffsetSpec::Latest,
        };
        let (shard, queries) = (self.shard_of(group)?, offsets.iter().map(query).collect());
        let commits: Result<Vec<PartitionCommit>, Error> =
            self.resolve_offsets(offsets)?.into_iter().collect();
        let (mut offsets, mut is_lowered) = (commits?, false);
        let ends = self.log.list_offsets(queries, Routing::Forward).await?;
        for (commit, end) in offsets.iter_mut().zip(ends) {
            if !self.node.catalog.settings_of(commit.topic_partition.topic).is_mirror {
                return Err(Rejection::NotAMirror.into());
            }
            // A consumer beyond the log end would be reset, and skip or repeat records.
            let end = end?.offset.map_or(0, |(end, _)| end);
            is_lowered |= commit.offset > end;
            commit.offset = commit.offset.min(end);
        }
        let copied_ms = time_ms.min(self.node.time_ms());
        let permanent_max = self.permanent_max();
        let command = Command::Copy { group: group.to_owned(), copied_ms, offsets, permanent_max };
        let command = shard::Command::from(command).encode();
        let options = ProposeOptions::applied_by(self.node.default_deadline());
        let options = options.with_retries(Retries::Safe);
        let copy = || self.node.call(shard, command.clone(), Vec::new(), options);
        let is_done = |reply| matches!(reply, shard::Reply::Group(Reply::Done { .. }));
        if !is_done(copy().await?) {
            // Only its coordinator can create a group.
            let create = self.commit(group, Committer::default(), Vec::new(), Routing::Forward);
            Box::pin(create).await?;
            if !is_done(copy().await?) {
                return Err(Error::not_ready());
            }
        }
        Ok(is_lowered)
    }
}
