//! Lists, describes and deletes groups.

use futures_util::future::join_all;
use kontiki_base::options::bounds;
use kontiki_base::{Error, NameFilter};
use kontiki_shards::wire::PeerRequest as _;
use kontiki_shards::{Routing, boxed};
use kontiki_state::catalog::Cluster;
use kontiki_state::group::{GroupSummary, SHORT_NAME_BYTES_MAX};
use kontiki_storage::id::ShardId;

use crate::Groups;
use crate::coordinator::GroupDescription;
use crate::request::{Delete, Describe, EnsureShare, List};

/// One page of a list of groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupPage {
    /// Groups, sorted by name.
    pub groups: Vec<(String, GroupSummary)>,
    /// Whether more groups follow this page.
    pub more: bool,
    /// Shards that did not respond; their groups are missing from the page.
    pub unavailable: Vec<u32>,
}

impl Groups {
    /// Lists up to `limit` groups whose names sort after `after`. A `limit` of 0 selects the
    /// default.
    #[boxed]
    pub async fn list(
        &self,
        after: &str,
        limit: u32,
        visible: &NameFilter,
    ) -> Result<GroupPage, Error> {
        let limit = bounds::LIST_REMOTE.size(limit)?;
        let mut after = after.to_owned();
        loop {
            let mut page = self.list_page(&after, limit).await?;
            let last = page.groups.last().map(|(name, _)| name.clone());
            page.groups.retain(|(name, _)| visible.allows(name));
            match last {
                // The client is not allowed to see any group on this page. Read the next page,
                // because an empty one gives the client no name to continue from.
                Some(last) if page.more && page.groups.is_empty() => after = last,
                Some(_) | None => return Ok(page),
            }
        }
    }

    /// Returns a page of consumer groups, without filtering by the client's permissions.
    async fn list_page(&self, after: &str, limit: u32) -> Result<GroupPage, Error> {
        let count = self.node.catalog.read(|catalog| catalog.cluster().map(Cluster::hashed_shards));
        let shards = 1..=count.ok_or_else(Error::not_ready)?;
        let requests = shards.map(|shard| async move {
            let list = List(limit + 1).into_message();
            (shard, self.call_shard(ShardId(shard), after, list, Routing::Forward).await)
        });
        let mut listed = GroupPage::default();
        let mut cut_off: Option<String> = None;
        for (shard, response) in join_all(requests).await {
            match response.and_then(List::parse) {
                Ok(groups) => {
                    if kontiki_state::group::read::is_full_listing(&groups, limit as usize + 1) {
                        // The shard may have more consumer groups after the last one that it
                        // returned.
                        let last = groups.last().map(|(name, _)| name.clone());
                        cut_off = cut_off.into_iter().chain(last).min();
                    }
                    listed.groups.extend(groups);
                }
                Err(error) => {
                    tracing::debug!(shard, %error, "failed to list groups of shard");
                    listed.unavailable.push(shard);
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
        Ok(listed)
    }

    /// Returns a group's state and members.
    #[boxed]
    pub async fn describe(&self, group: &str, routing: Routing) -> Result<GroupDescription, Error> {
        self.call_leader(group, Describe(), routing).await
    }

    /// Describes a share group, and first creates it if no group has the name.
    ///
    /// # Errors
    /// The group has another type, or its coordinator is unavailable.
    #[boxed]
    pub async fn ensure_share(&self, group: &str) -> Result<GroupDescription, Error> {
        self.check_share(group)?;
        self.call_leader(group, EnsureShare(), Routing::Forward).await
    }

    /// Checks that the cluster can have a share group with this name.
    ///
    /// # Errors
    /// The name is too long.
    pub fn check_share(&self, group: &str) -> Result<(), Error> {
        // Every node keeps the name in memory for each partition of the group.
        if group.len() > SHORT_NAME_BYTES_MAX {
            let expected = format!("1 to {SHORT_NAME_BYTES_MAX} bytes");
            return Err(Error::invalid(
                "the length of a share group's name",
                group.len(),
                &expected,
            ));
        }
        Ok(())
    }

    /// Deletes a group with its offsets, if it has no members.
    ///
    /// # Errors
    /// The group has members or does not exist, or its coordinator is unavailable.
    #[boxed]
    pub async fn delete(&self, group: &str, routing: Routing) -> Result<(), Error> {
        self.call_leader(group, Delete(), routing).await
    }
}
