//! Chooses the [grace period](kontiki_state::grace) and the other terms of a restore's last step.

use futures_util::future::try_join_all;
use kontiki_base::Error;
use kontiki_shards::boxed;
use kontiki_state::catalog::{Catalog, Command};
use kontiki_state::era::Era;
use kontiki_state::grace::GraceChange;
use kontiki_state::restore::{BackupId, NewEra, QueueEnds, RestoreCommand};
use kontiki_storage::id::ShardId;

use crate::backup::Backups;

/// The part of a period that may pass between the catalog's last step and that of the data shards.
const DELAY_MS_MAX: i64 = 60_000;

impl Backups {
    /// Returns the terms of a restore that finishes now.
    pub(super) fn new_era(&self, era: Era, ends: QueueEnds) -> NewEra {
        let (grace_until_ms, wall_ms) = (Some(self.node.grace_until_ms()), self.node.wall_ms());
        let is_planned = self.node.catalog.read(|catalog| catalog.has_just_switched(wall_ms));
        let queue_updates = Vec::new();
        NewEra { era, ends, grace_until_ms, interrupts_leases: true, is_planned, queue_updates }
    }

    /// Returns the terms for data shards, with the end of the catalog's period. If the restore was
    /// interrupted after that began, begins it again, because the data was not usable meanwhile.
    #[boxed]
    pub(super) async fn era_of_shards(
        &self,
        era: Era,
        backup: BackupId,
        shards: Vec<ShardId>,
    ) -> Result<NewEra, Error> {
        let new = self.new_era(era, QueueEnds::new());
        let Some(until_ms) = new.grace_until_ms.filter(|_| !new.is_planned) else { return Ok(new) };
        let stored_ms = self.node.catalog.read(Catalog::grace).until_ms;
        if stored_ms >= until_ms - DELAY_MS_MAX {
            return Ok(NewEra { grace_until_ms: Some(stored_ms), ..new });
        }
        let status = |shard| self.propose_restore(shard, RestoreCommand::Begin { backup });
        let all = try_join_all(shards.into_iter().map(status)).await?;
        if all.iter().any(|status| !status.finished) {
            let command = Command::Grace(None, GraceChange::Begin(until_ms));
            self.node.call_catalog(command, self.node.default_deadline()).await?;
            self.node.sync_catalog_all().await;
        }
        Ok(new)
    }
}
