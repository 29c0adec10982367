//! One part of a scan in each direction: the offsets to read, and the cursor after them.

use std::sync::Arc;

use kontiki_base::Error;
use kontiki_state::partition::Jumps;

use super::cursor::{Range, WINDOW_FIRST};
use super::read::{Reader, Window, merge};
use super::request::{Browse, BrowsePage};
use crate::Log;

/// The offsets that a live scan with a key or filter examines per part, in all partitions.
const LIVE_OFFSETS_MAX: u64 = 10_000;
/// The factor by which the windows of a backward scan grow while their parts are cheap.
const GROWTH: u32 = 4;
/// The largest factor by which a window shrinks.
const SHRINKAGE_MAX: u64 = 8;

pub(super) struct Step<'a> {
    pub(super) log: &'a Arc<Log>,
    pub(super) browse: &'a Browse,
    pub(super) reader: Reader<'a>,
    /// The offsets that take no room in a window, and do not count as skipped records.
    pub(super) jumps: &'a Jumps,
}

impl Step<'_> {
    pub(super) async fn forward(mut self, ranges: &mut [Range]) -> Result<BrowsePage, Error> {
        let mut windows = windows(ranges, |range| range.from);
        self.reader.fill(self.log, &mut windows).await?;
        let records = merge(&mut windows, self.browse.max, false);
        for (range, window) in ranges.iter_mut().zip(windows) {
            range.from = window.found.front().map_or(window.next, |record| record.offset);
        }
        Ok(BrowsePage { records, ..BrowsePage::default() })
    }

    pub(super) async fn backward(mut self, ranges: &mut [Range]) -> Result<BrowsePage, Error> {
        let jumps = self.jumps;
        let start = |range: &Range| jumps.rewind(range.to, range.window).max(range.from);
        let mut windows = windows(ranges, start);
        self.reader.fill(self.log, &mut windows).await?;
        let mut has_shrunk = false;
        for (range, window) in ranges.iter_mut().zip(&mut windows) {
            if !window.is_complete() {
                // The newest records of this window were not reached.
                window.found.clear();
                has_shrunk |= range.window > 1;
                let [read, all] =
                    [window.next, range.to].map(|to| jumps.count_used(start(range)..to));
                range.window = (read / 2).max(all / SHRINKAGE_MAX).max(1);
            }
        }
        // A smaller window may yield records that belong before those of the other partitions.
        let records = merge(&mut windows, if has_shrunk { 0 } else { self.browse.max }, true);
        let growth = if self.reader.has_used(GROWTH) { 1 } else { u64::from(GROWTH) };
        for (range, window) in ranges.iter_mut().zip(windows) {
            if let Some(record) = window.found.back() {
                (range.to, range.window) = (record.offset + 1, range.window.min(WINDOW_FIRST));
            } else if window.is_complete() {
                // A window that is smaller than a batch only decompresses that batch more often.
                let batch = window.batch_records.min(range.window.saturating_mul(GROWTH.into()));
                range.to = start(range);
                range.window =
                    range.window.saturating_mul(growth).max(if has_shrunk { 0 } else { batch });
            }
        }
        Ok(BrowsePage { records, ..BrowsePage::default() })
    }

    pub(super) async fn live(mut self, ranges: &mut [Range]) -> Result<BrowsePage, Error> {
        let Browse { key, filter, search, max, .. } = self.browse;
        let active = ranges.iter().filter(|range| range.length() > 0).count().max(1) as u64;
        let is_selective = key.is_some() || filter.is_some() || search.is_some();
        let span = if is_selective { LIVE_OFFSETS_MAX / active } else { 2 * *max as u64 };
        let jumps = self.jumps;
        let start = |range: &Range| jumps.rewind(range.to, span).max(range.from);
        let mut windows = windows(ranges, start);
        self.reader.fill(self.log, &mut windows).await?;
        let records = merge(&mut windows, *max, true);
        let mut skipped = 0_u64;
        for (range, window) in ranges.iter_mut().zip(windows) {
            let left_out = window.displaced + window.found.len() as u64;
            skipped = skipped.saturating_add(jumps.count_used(range.from..start(range)) + left_out);
            range.from = window.next;
        }
        Ok(BrowsePage { records, skipped, ..BrowsePage::default() })
    }
}

fn windows(ranges: &[Range], start: impl Fn(&Range) -> u64) -> Vec<Window> {
    ranges.iter().map(|range| Window::new(range.partition, start(range), range.to)).collect()
}
