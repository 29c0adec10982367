//! The part of transactional offset commits that needs the group's coordinator: validating the
//! committer, reading stable offsets (KIP-447), and refusing resets of pending ones. The
//! transaction itself stages the offsets.

use std::collections::BTreeSet;

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::{Routing, boxed};
use kontiki_state::group::OFFSETS_MAX;

use crate::Groups;
use crate::coordinator::{Committer, TopicPartition};
use crate::offsets::{Offset, Position, ValidatedOffsets};
use crate::request::{GetStable, StoredOffsets, Validate};

impl Groups {
    /// Validates offsets that a Kafka transaction wants to commit, and stores the group if it is
    /// new. Membership is checked only if `by` names a member or an epoch.
    ///
    /// # Errors
    /// There are too many offsets, or the coordinator rejects the committer or is unavailable.
    #[boxed]
    pub async fn validate_transactional(
        &self,
        group: &str,
        by: Committer,
        offsets: Vec<Offset>,
    ) -> Result<ValidatedOffsets, Error> {
        self.validate_offsets(group, by, offsets, false).await
    }

    /// Like [`validate_transactional`](Self::validate_transactional), for a unit of work.
    ///
    /// # Errors
    /// Also fails if the group has members and `by` names none.
    #[boxed]
    pub async fn validate_unit(
        &self,
        group: &str,
        by: Committer,
        offsets: Vec<Offset>,
    ) -> Result<ValidatedOffsets, Error> {
        self.validate_offsets(group, by, offsets, true).await
    }

    async fn validate_offsets(
        &self,
        group: &str,
        by: Committer,
        offsets: Vec<Offset>,
        is_unit: bool,
    ) -> Result<ValidatedOffsets, Error> {
        let shard = self.shard_of(group)?;
        self.node.ensure_current_catalog(self.node.default_deadline()).await?;
        let offsets = self.resolve_offsets(offsets)?;
        let partitions = offsets.iter().flatten().map(|one| one.topic_partition).collect();
        let request = Validate(by, partitions, is_unit);
        let version = self.call_leader(group, request, Routing::Forward).await?;
        Ok(ValidatedOffsets { shard, version, offsets })
    }

    /// Like [`committed`](Self::committed), and also returns for each position whether a
    /// transaction has a pending offset there. Without `wanted`, partitions that have only a
    /// pending offset are included.
    #[boxed]
    pub async fn committed_stable(
        &self,
        group: &str,
        wanted: Option<Vec<(String, u32)>>,
        routing: Routing,
    ) -> Result<Vec<(Position, bool)>, Error> {
        // An outdated catalog would hide new topics.
        self.node.ensure_current_catalog(self.node.default_deadline()).await?;
        let Some(wanted) = wanted else {
            return Ok(self.all_positions(self.read_stable(group, None, routing).await?));
        };
        let resolved = self.resolve_partitions(&wanted);
        let requested = resolved.iter().flatten().copied().collect();
        let found = self.read_stable(group, Some(requested), routing).await?;
        let position = |((topic, partition), at): ((String, u32), Option<TopicPartition>)| {
            let committed = at.and_then(|at| found.committed.get(&at).cloned());
            let is_pending = at.is_some_and(|at| found.pending.0.contains(&at));
            (Position { topic, partition, committed }, is_pending)
        };
        Ok(wanted.into_iter().zip(resolved).map(position).collect())
    }

    /// Sets the committed offsets of a group that has no members. Returns one result per offset.
    ///
    /// # Errors
    /// Like [`commit`](Self::commit). Also fails if a transaction has a pending offset in one of
    /// the partitions, because its commit would undo the reset.
    #[boxed]
    pub async fn reset(
        &self,
        group: &str,
        offsets: Vec<Offset>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        // `commit` reports an excess of offsets.
        let wanted = offsets.iter().take(OFFSETS_MAX).map(|it| (it.topic.clone(), it.partition));
        let wanted = Some(wanted.collect());
        let found = self.committed_stable(group, wanted, Routing::Forward).await?;
        if let Some((Position { topic, partition, .. }, _)) = found.iter().find(|it| it.1) {
            let detail = format!(
                "group {group:?} has a pending offset in {topic}/{partition}, which would replace \
                 the reset: wait for its transaction, or commit or abort it (`kontiki transaction \
                 list`), then retry"
            );
            return Err(Error::new(Kind::Unavailable, Code::TRANSACTION_CONTENDED, detail));
        }
        match self.commit(group, Committer::default(), offsets, Routing::Forward).await {
            // The coordinator treats a reset as a commit by a client that is not a member.
            Err(error) if error.code == Code::GROUP_UNKNOWN_MEMBER => {
                let detail = format!(
                    "group {group:?} has active members, which would overwrite the new offsets: \
                     stop its consumers, then try again"
                );
                Err(Error::new(Kind::Conflict, Code::GROUP_NOT_EMPTY, detail))
            }
            result => result,
        }
    }

    /// Returns the positions of all partitions in `found`, sorted by name. Partitions of deleted
    /// topics are omitted.
    fn all_positions(&self, found: StoredOffsets) -> Vec<(Position, bool)> {
        let StoredOffsets { mut committed, pending } = found;
        let all: BTreeSet<TopicPartition> = committed.keys().chain(&pending.0).copied().collect();
        let mut positions: Vec<(Position, bool)> = self.node.catalog.read(|catalog| {
            let position = |at: TopicPartition| {
                let topic = catalog.topic(at.topic).filter(|topic| topic.is_active())?.name.clone();
                let (partition, committed) = (at.partition, committed.remove(&at));
                Some((Position { topic, partition, committed }, pending.0.contains(&at)))
            };
            all.into_iter().filter_map(position).collect()
        });
        positions.sort_by(|(a, _), (b, _)| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        positions
    }

    /// Reads committed and pending offsets from the leader of the group's shard.
    pub(crate) async fn read_stable(
        &self,
        group: &str,
        wanted: Option<Vec<TopicPartition>>,
        routing: Routing,
    ) -> Result<StoredOffsets, Error> {
        self.call_leader(group, GetStable(wanted), routing).await
    }
}
