//! Compares the events that a read or a subscription returned with the log.

use std::ops::Range;

use super::log::Log;
use crate::history::events::{Source, StoredEvent};

/// Returns the events of `source` that have one of these cursors, in ascending order.
pub(super) fn select<'l>(
    log: &'l Log<'_>,
    source: &Source,
    cursors: &Range<u64>,
) -> Vec<&'l StoredEvent> {
    let is_selected = |it: &&StoredEvent| source.cursor(it).is_some_and(|at| cursors.contains(&at));
    log.events.values().filter(is_selected).collect()
}

/// Checks that `returned` is `due`, except for events that may have been hidden at `head`.
pub(super) fn compare(
    log: &Log<'_>,
    due: &[&StoredEvent],
    returned: &[StoredEvent],
    head: u64,
) -> Result<(), String> {
    let mut returned = returned.iter().peekable();
    for &event in due {
        if returned.next_if(|it| *it == event).is_none() && !log.may_hide(event, head) {
            return Err(format!("{event:?} was due, but the next one was {:?}", returned.peek()));
        }
    }
    returned.next().map_or(Ok(()), |event| Err(format!("{event:?} was returned, but not due")))
}
