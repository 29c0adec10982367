//! Plans the commands that give up a lost batch.

use bytes::Bytes;
use kontiki_shards::leader_read::lost_messages;
use kontiki_state::partition::events::read::EventIndex;
use kontiki_state::partition::read::{self, Batch};
use kontiki_state::{partition, queue, shard};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;
use kontiki_storage::key::index::IndexKeys;
use kontiki_storage::{Error, View};

use super::placeholders;

/// Maximum number of messages that one command removes.
const REMOVALS_MAX: usize = 1_000;

/// The commands that give up one batch, and what is lost with it.
#[derive(Debug, Default)]
pub struct Plan {
    /// The commands with their payloads, in order. Each is idempotent.
    pub commands: Vec<(shard::Command, Vec<Bytes>)>,
    /// The first and last offset of each run of lost records. It omits settled messages and deleted
    /// records. In a compacted topic, a run can include gaps.
    pub lost: Vec<(u64, u64)>,
    /// Number of lost records.
    pub records: u64,
}

impl Plan {
    /// Plans the removal of a batch of `partition`. In an event store, this scans the whole index.
    ///
    /// # Errors
    /// Storage fails, or the rows contradict each other.
    pub fn new(
        view: &dyn View,
        space: Space,
        partition: PartitionId,
        batch: &Batch,
    ) -> Result<Self, Error> {
        let mut plan = Self::default();
        let Some(state) = read::partition(view, space, partition)? else { return Ok(plan) };
        let (base_offset, record_count) = (batch.base_offset, batch.row.record_count);
        let mut payloads = Vec::new();
        if state.kind.is_queue() {
            let offsets = unsettled(view, space, partition, batch)?;
            plan.add_lost(offsets.iter().map(|offset| offset.0));
            for offsets in offsets.chunks(REMOVALS_MAX) {
                let remove = queue::Command::Remove { queue: partition, offsets: offsets.to_vec() };
                plan.commands.push((remove.into(), Vec::new()));
            }
            // The batch outlasts that if a message is in transit or pinned by a transaction.
            let corrupt = |error| Error::corrupt_row(space.shard, "batch", format!("{error}"));
            payloads.push(lost_messages(&batch.row).map_err(corrupt)?);
        } else if state.settings.event_store {
            let index = EventIndex { view, keys: IndexKeys { space, partition } };
            let (offsets, payload) = placeholders::events(index, batch)?;
            plan.add_lost(offsets);
            payloads.push(payload);
        } else {
            plan.add_lost(base_offset.max(state.log_start_offset).0..batch.next_offset().0);
            plan.records = plan.records.min(record_count.into());
        }
        let skip = partition::Command::SkipBatch { partition, base_offset, record_count };
        plan.commands.push((skip.into(), payloads));
        Ok(plan)
    }

    fn add_lost(&mut self, ascending: impl IntoIterator<Item = u64>) {
        for offset in ascending {
            self.records += 1;
            match self.lost.last_mut() {
                Some((_, last)) if *last + 1 == offset => *last = offset,
                Some(_) | None => self.lost.push((offset, offset)),
            }
        }
    }
}

fn unsettled(
    view: &dyn View,
    space: Space,
    id: PartitionId,
    batch: &Batch,
) -> Result<Vec<Offset>, Error> {
    let mut offsets = Vec::new();
    let Some(state) = queue::read::queue(view, space, id)? else { return Ok(offsets) };
    for offset in (batch.base_offset.0..batch.next_offset().0).map(Offset) {
        offsets
            .extend(queue::read::message_state(view, space, id, &state, offset)?.map(|_| offset));
    }
    Ok(offsets)
}
