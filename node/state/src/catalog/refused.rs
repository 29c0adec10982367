//! Topics whose creation with settings was refused. For a time they are not created automatically,
//! because the default retention could delete records that their creator meant to keep.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_storage::{Family, WriteBatch, key};

use crate::catalog::rows::VERSION;
use crate::catalog::{Catalog, Reply, validate_new};
use crate::codec;
use crate::rejection::Rejection;
use crate::stamp::Stamp;

/// The delay after a refusal. It outlasts the ten minutes after which MirrorMaker tries again.
const DELAY_MS: i64 = 15 * 60_000;
/// Maximum number of old rows that one refusal removes.
const REMOVALS_MAX: usize = 16;

/// The names, each with the end of its delay. There are at most `topics_max` of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct RefusedTopics {
    by_name: BTreeMap<String, i64>,
    by_end: BTreeSet<(i64, String)>,
}

impl RefusedTopics {
    /// Adds the row of a name that has none.
    pub(super) fn insert(&mut self, (until_ms, name): (i64, String)) {
        self.by_name.insert(name.clone(), until_ms);
        self.by_end.insert((until_ms, name));
    }
}

impl Catalog {
    /// Returns for how many more milliseconds a topic must not be created automatically, if at all.
    pub fn auto_creation_delay_ms(&self, name: &str, now_ms: i64) -> Option<i64> {
        Some(self.refused.by_name.get(name)?.saturating_sub(now_ms)).filter(|left| *left > 0)
    }

    pub(super) fn delay_auto_creation(
        &mut self,
        stamp: Stamp,
        name: &str,
        batch: &mut WriteBatch,
    ) -> Result<Reply, Rejection> {
        let cluster = self.require_cluster()?;
        let count_max = cluster.limits.topics_max as usize;
        validate_new(name, None, cluster.feature_level)?;
        if self.topic_named(name).is_some() {
            return Ok(Reply::Done);
        }
        self.remove_refusal(name, batch);
        for _ in 0..REMOVALS_MAX {
            let is_full = self.refused.by_name.len() >= count_max;
            let oldest = self.refused.by_end.first();
            let oldest = oldest.filter(|(until_ms, _)| is_full || *until_ms <= stamp.time_ms);
            let Some((_, oldest)) = oldest.cloned() else { break };
            self.remove_refusal(&oldest, batch);
        }
        let row = (stamp.time_ms.saturating_add(DELAY_MS), name.to_owned());
        batch.put(
            Family::State,
            key::refused_topic(self.space, name),
            codec::encode(VERSION, &row),
        );
        self.refused.insert(row);
        self.changed = true;
        Ok(Reply::Done)
    }

    pub(super) fn remove_refusal(&mut self, name: &str, batch: &mut WriteBatch) {
        if let Some((name, until_ms)) = self.refused.by_name.remove_entry(name) {
            batch.delete(Family::State, key::refused_topic(self.space, &name));
            self.refused.by_end.remove(&(until_ms, name));
        }
    }
}
