//! Tracks recently changed topics, so that background tasks need not scan all topics.

use std::collections::{BTreeSet, VecDeque};

use kontiki_storage::id::TopicId;

use super::cluster::CatalogVersion;

/// Maximum number of topic changes that are remembered, 16 bytes each. A task that falls further
/// behind must scan all topics.
const CHANGES_MAX: usize = 16_384;

/// A list of the topics that changed recently. It is kept only in memory, so it is empty after the
/// catalog is loaded.
#[derive(Debug, Clone, Default)]
pub(super) struct TopicChanges {
    /// `recent` lists every topic change after this catalog version; older ones may be missing.
    complete_after: CatalogVersion,
    /// Changed topics, each with the catalog version before the change.
    recent: VecDeque<(CatalogVersion, TopicId)>,
    /// A version number that increases whenever a topic or a durable subscription changes. Changes
    /// to queues do not affect it.
    pub(super) streams: CatalogVersion,
}

impl TopicChanges {
    pub(super) fn after(version: CatalogVersion) -> Self {
        Self { complete_after: version, recent: VecDeque::new(), streams: version }
    }

    pub(super) fn record_stream(&mut self, before: CatalogVersion) {
        self.streams = CatalogVersion(before.0 + 1);
    }

    pub(super) fn record(&mut self, before: CatalogVersion, topic: TopicId) {
        if self.recent.len() == CHANGES_MAX
            && let Some((dropped, _)) = self.recent.pop_front()
        {
            self.complete_after = CatalogVersion(dropped.0 + 1);
        }
        self.recent.push_back((before, topic));
    }

    pub(super) fn since(&self, version: CatalogVersion) -> Option<BTreeSet<TopicId>> {
        let newer = self.recent.iter().rev().take_while(|(before, _)| *before >= version);
        (version >= self.complete_after).then(|| newer.map(|(_, topic)| *topic).collect())
    }
}

impl PartialEq for TopicChanges {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for TopicChanges {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_reported_completely_or_not_at_all() {
        let mut changes = TopicChanges::after(CatalogVersion(5));
        changes.record(CatalogVersion(5), TopicId(1));
        changes.record(CatalogVersion(6), TopicId(2));
        let count = |changes: &TopicChanges, version| {
            changes.since(CatalogVersion(version)).map(|topics| topics.len())
        };
        let counts = [4, 5, 6, 7].map(|version| count(&changes, version));
        assert_eq!(counts, [None, Some(2), Some(1), Some(0)]);
        for _ in 1..CHANGES_MAX {
            changes.record(CatalogVersion(7), TopicId(3));
        }
        assert_eq!([5, 6].map(|version| count(&changes, version)), [None, Some(2)]);
    }
}
