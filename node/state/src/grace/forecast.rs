//! Estimates what the end of a grace period deletes, with a bounded number of reads.

use std::collections::BTreeSet;

use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::index::IndexKeys;
use kontiki_storage::key::{Space, queue as keys};
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Error, Family, View};

use super::Limit;
use crate::partition::PartitionState;
use crate::partition::events::read::EventIndex;
use crate::queue::read;
use crate::settings::UNLIMITED;

/// Maximum number of expiry times of messages, or of streams, that an estimate reads.
const ROWS_MAX: usize = 4_096;

/// Returns the approximate number of a partition's restored records, messages or events that are
/// beyond their limits when its grace period ends.
pub fn expiring(
    view: &dyn View,
    space: Space,
    id: PartitionId,
    state: &PartitionState,
) -> Result<u64, Error> {
    let Some(grace) = state.settings.grace else { return Ok(0) };
    let (until_ms, end) = (grace.until_ms, state.grace_end);
    if state.settings.event_store {
        return events(EventIndex { view, keys: IndexKeys { space, partition: id } }, until_ms);
    }
    // Finds the end of the batches that exceed an age, by binary search.
    let aged_to = |age_ms: Option<i64>, time_of: fn(&BatchRow) -> i64| -> Result<u64, Error> {
        let Some(age_ms) = age_ms else { return Ok(0) };
        let (mut low, mut high, mut found) = (state.first_base_offset.0, end, 0);
        while low < high {
            let middle = low.midpoint(high);
            match read::batches(view, space, id, Offset(middle), 1)?.pop() {
                Some(it) if time_of(&it.row).saturating_add(age_ms) <= until_ms => {
                    (low, found) = (it.next_offset().0, it.next_offset().0.min(end));
                }
                Some(_) | None => high = middle,
            }
        }
        Ok(found)
    };
    let (Some(settings), Some(queue)) = (state.kind.queue(), read::queue(view, space, id)?) else {
        let (limits, start) = ((&state.settings, None), state.log_start_offset.0);
        let by_age = aged_to(Limit::Age.value(limits), |row| row.running_max_timestamp)?;
        let kept = Limit::Size.value(limits).map_or(u64::MAX, i64::unsigned_abs);
        let excess = state.bytes.saturating_sub(kept);
        let by_size = start + excess / (state.bytes / state.records().max(1)).max(1);
        return Ok(by_age.max(by_size.min(end)).saturating_sub(start));
    };
    let (age_ms, own) = if settings.has_dead_letter() {
        (Some(settings.retention_ms).filter(|it| *it != UNLIMITED), 0)
    } else {
        let range = keys::expiries(space, id, (0, Offset(0)), until_ms);
        let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(ROWS_MAX))?;
        let restored = rows.iter().filter_map(|it| keys::time_of(&it.0)).filter(|it| it.1.0 < end);
        let own = if rows.len() == ROWS_MAX { end } else { restored.count() as u64 };
        (Limit::Age.value((&state.settings, Some(&**settings))), own)
    };
    let by_age = aged_to(age_ms, |row| row.append_time)?.saturating_sub(queue.live_from(state).0);
    let retention_ms = Some(settings.retention_ms).filter(|it| *it != UNLIMITED);
    let retained_to = aged_to(retention_ms, |row| row.append_time)?;
    let kept = retained_to.saturating_sub(state.first_base_offset.0).min(queue.kept.messages);
    Ok(queue.grace.held + kept + by_age.max(own).min(queue.unsettled))
}

fn events(index: EventIndex<'_>, until_ms: i64) -> Result<u64, Error> {
    let due = index.cleanups(&(0, String::new()), until_ms.unsigned_abs(), ROWS_MAX)?;
    let mut count = 0;
    for name in due.into_iter().map(|(_, name)| name).collect::<BTreeSet<_>>() {
        let row = index.stream(&name)?;
        let Some(age_ms) = row.expiry_ms(0) else { continue };
        let first = index.first_revision(&name, row.first_visible()..row.count, i64::MIN)?;
        let since_ms = until_ms.saturating_sub(age_ms);
        count += index.first_revision(&name, first..row.count, since_ms)? - first;
    }
    Ok(count)
}
