//! Lists, describes and deletes groups.

use futures_util::future::join_all;
use kontiki_coordinator::{Answer, Ask, Description};
use kontiki_shards::options::bounds;
use kontiki_shards::{Error, Routing, Seen};
use kontiki_state::group::Head;
use kontiki_storage::id::ShardId;

use crate::Groups;
use crate::question::{Question, Told, What};

/// One page of a list of groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listed {
    /// Groups, sorted by name.
    pub groups: Vec<(String, Head)>,
    /// Whether more groups follow this page.
    pub more: bool,
    /// Shards that did not respond; their groups are missing from the page.
    pub silent: Vec<u32>,
}

impl Groups {
    /// Lists up to `limit` groups whose names sort after `after`. A `limit` of 0 selects the
    /// default.
    ///
    /// # Errors
    /// The limit is out of range, or the catalog is not available yet.
    pub async fn list(&self, after: &str, limit: u32, seen: &Seen) -> Result<Listed, Error> {
        let limit = bounds::LIST_ASKED.size(limit)?;
        let count = self.node.catalog.look(|catalog| catalog.cluster().map(|one| one.shard_count));
        let shards = 1..=count.ok_or_else(Error::not_ready)?;
        let asked = shards.map(|shard| async move {
            let question = Question { group: after.to_owned(), what: What::List(limit + 1) };
            (shard, self.ask_shard(ShardId(shard), question, Routing::Forward).await)
        });
        let mut listed = Listed::default();
        let mut cut_off: Option<String> = None;
        for (shard, told) in join_all(asked).await {
            match told {
                Ok(Told::Listed(groups)) => {
                    if groups.len() > limit as usize {
                        // This shard may have more groups after the last one that it returned.
                        let last = groups.last().map(|(name, _)| name.clone());
                        cut_off = cut_off.into_iter().chain(last).min();
                    }
                    listed.groups.extend(groups);
                }
                Ok(Told::Answer(_) | Told::Committed(_) | Told::Done) => {
                    return Err(Self::misunderstood());
                }
                Err(error) => {
                    tracing::debug!(shard, %error, "failed to list groups of shard");
                    listed.silent.push(shard);
                }
            }
        }
        listed.groups.sort_by(|a, b| a.0.cmp(&b.0));
        if let Some(last) = cut_off {
            listed.groups.retain(|(name, _)| *name <= last);
            listed.more = true;
        }
        listed.more |= listed.groups.len() > limit as usize;
        listed.groups.truncate(limit as usize);
        listed.groups.retain(|(name, _)| seen.has(name));
        Ok(listed)
    }

    /// Returns a group's state and members.
    ///
    /// # Errors
    /// The group does not exist, or its coordinator is unavailable.
    pub async fn describe(&self, group: &str, routing: Routing) -> Result<Description, Error> {
        match self.ask(group, Ask::Describe, routing).await? {
            Answer::Described(description) => Ok(description),
            Answer::TakeId(_)
            | Answer::Joined(_)
            | Answer::Synced(_)
            | Answer::Done
            | Answer::Left(_)
            | Answer::Beaten(_) => Err(Self::misunderstood()),
        }
    }

    /// Deletes a group with its offsets, if it has no members.
    ///
    /// # Errors
    /// The group has members or does not exist, or its coordinator is unavailable.
    pub async fn delete(&self, group: &str, routing: Routing) -> Result<(), Error> {
        match self.ask_leader(group, What::Delete, routing).await? {
            Told::Done => Ok(()),
            Told::Answer(_) | Told::Committed(_) | Told::Listed(_) => Err(Self::misunderstood()),
        }
    }
}
