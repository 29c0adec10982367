//! Reads the groups of a shard from the local replica, for the lag metrics and the statistics. It
//! sends no request and starts no coordinator, and the result may be slightly out of date.

use std::collections::BTreeSet;

use kontiki_raft::Shard;
use kontiki_state::group::{GroupSummary, read};
use kontiki_storage::key::Space;
use kontiki_storage::{Error, View};

use crate::Groups;
use crate::coordinator::{Coordinator, GroupKind, GroupState, Limits};
use crate::offsets::Position;
use crate::recent::used_ms;

/// Maximum number of groups in a page.
const PAGE_GROUPS_MAX: usize = 200;
/// A page ends with the group that brings it to this many positions.
const PAGE_POSITIONS_MAX: usize = 10_000;

/// A group's membership and positions, as last stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredPositions {
    /// Group name.
    pub group: String,
    /// Number of members.
    pub members: u32,
    /// Whether the members' partitions are being reassigned.
    pub is_rebalancing: bool,
    /// The partitions that [`Groups::lag`] covers, sorted by topic and partition.
    pub positions: Vec<Position>,
    /// The topics that members subscribe to; empty if there are none, or they are unknown.
    pub subscribed: BTreeSet<String>,
    /// Time of the last commit or membership change, in milliseconds since the Unix epoch.
    pub used_ms: i64,
}

impl Groups {
    /// Returns a page of a shard's groups that follow `after`. Only the last page is empty.
    pub fn stored_positions(
        &self,
        shard: &Shard,
        after: &str,
    ) -> Result<Vec<StoredPositions>, Error> {
        let (view, space) = shard.view();
        let (mut page, mut count) = (Vec::new(), 0);
        for (group, head) in read::groups(view.as_ref(), space, after, PAGE_GROUPS_MAX)? {
            let stored = self.read_positions(view.as_ref(), space, group, &head)?;
            count += stored.positions.len();
            page.push(stored);
            if count >= PAGE_POSITIONS_MAX {
                break;
            }
        }
        Ok(page)
    }

    /// Reads the positions of the group whose summary is `head`.
    pub(crate) fn read_positions(
        &self,
        view: &dyn View,
        space: Space,
        group: String,
        head: &GroupSummary,
    ) -> Result<StoredPositions, Error> {
        let committed = read::all_committed(view, space, &group)?;
        let used_ms = used_ms(head, &committed);
        let (mut positions, mut is_rebalancing) = (self.with_topic_names(committed), false);
        let mut subscribed = BTreeSet::new();
        // A share group commits no offsets, so all records of its topics would count as lag.
        if head.kind != GroupKind::Share
            && (head.members > 0 || head.epoch > 0)
            && let Some((_, members)) = read::group(view, space, &group)?
        {
            match Coordinator::load(Limits::default(), head.epoch, &members, 0) {
                Ok(stored) => {
                    let description = stored.describe();
                    is_rebalancing =
                        !matches!(description.state, GroupState::Stable | GroupState::Empty);
                    self.add_uncommitted(&description, &mut positions);
                    subscribed = self.subscribed_topics(&description);
                }
                Err(error) => tracing::debug!(%group, %error, "failed to decode members"),
            }
        }
        positions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        let members = head.members;
        Ok(StoredPositions { group, members, is_rebalancing, positions, subscribed, used_ms })
    }
}
