//! Limits the bytes that a node's copiers have in flight to a leader to what commits well within
//! [`UNIT_TIMEOUT`]. The timeout of a unit of work starts only with its turn, so a full link delays
//! units instead of failing them.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_base::{WriteSlot, WriteWindow};
use kontiki_storage::id::NodeId;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::ACTIVE_MAX;
use crate::copier::UNIT_TIMEOUT;

/// Maximum number of copiers that wait with their records in memory. The other active ones can read
/// the new records of idle feeds meanwhile.
const PLACES_MAX: usize = ACTIVE_MAX * 3 / 4;
/// The total size of the units of idle feeds that may pass the waiting ones.
const HEAD_START_BYTES: usize = 256 << 10;
/// The bytes of each such unit that do not count, so that a small one can always pass.
const UNCOUNTED_BYTES: usize = 4 << 10;

/// A window for each node that leads queues, so that a slow one delays only the feeds into its own.
#[derive(Default)]
pub(crate) struct CopyWindows(Mutex<BTreeMap<Option<NodeId>, Arc<CopyWindow>>>);

impl CopyWindows {
    /// Returns the window to a leader. The queues without a known leader have one of their own.
    pub(crate) fn to(&self, leader: Option<NodeId>) -> Arc<CopyWindow> {
        let mut windows = self.0.lock();
        Arc::clone(windows.entry(leader).or_insert_with(|| Arc::new(CopyWindow::new())))
    }
}

/// The window of the copiers whose queues have the same leader.
pub(crate) struct CopyWindow {
    writes: Mutex<WriteWindow>,
    /// Orders the waiting copiers. Only its holder waits for `freed`.
    line: tokio::sync::Mutex<()>,
    freed: Notify,
    places: Semaphore,
    head_start: Semaphore,
}

/// Gets the turns for the units of one pass of a copier.
pub(crate) struct Turns<'a> {
    window: &'a CopyWindow,
    place: Option<SemaphorePermit<'a>>,
    /// Whether a unit has found the window full.
    pub(crate) is_delayed: bool,
}

/// Counts a unit of work until it is dropped.
pub(crate) struct Turn<'a> {
    window: &'a CopyWindow,
    started_at: Instant,
    slot: Option<WriteSlot>,
    _head_start: Option<SemaphorePermit<'a>>,
}

impl CopyWindow {
    fn new() -> Self {
        Self {
            writes: Mutex::new(WriteWindow::new(WriteWindow::BYTES_MIN)),
            line: tokio::sync::Mutex::new(()),
            freed: Notify::new(),
            places: Semaphore::new(PLACES_MAX),
            head_start: Semaphore::new(HEAD_START_BYTES),
        }
    }

    /// Begins a pass. If the previous one `was_delayed`, waits for a place before it reads.
    pub(crate) async fn turns(&self, was_delayed: bool) -> Turns<'_> {
        let place = if was_delayed { self.places.acquire().await.ok() } else { None };
        Turns { window: self, place, is_delayed: false }
    }

    fn try_start(&self, bytes: usize) -> Option<Turn<'_>> {
        let mut writes = self.writes.lock();
        let slot = Some(writes.is_open().then(|| writes.start(bytes))?);
        Some(Turn { window: self, started_at: Instant::now(), slot, _head_start: None })
    }

    fn try_head_start(&self, bytes: usize) -> Option<Turn<'_>> {
        let counted = u32::try_from(bytes.saturating_sub(UNCOUNTED_BYTES)).ok()?;
        let permit = Some(self.head_start.try_acquire_many(counted).ok()?);
        Some(Turn { window: self, started_at: Instant::now(), slot: None, _head_start: permit })
    }
}

impl<'a> Turns<'a> {
    /// Returns the size to which a unit should be cut now.
    pub(crate) fn room(&self) -> usize {
        self.window.writes.lock().room()
    }

    /// Waits for the turn of a unit, which `is_whole` if it has all records of the pass. `None`:
    /// too many copiers wait, so the pass must end and free its records.
    pub(crate) async fn next(&mut self, bytes: usize, is_whole: bool) -> Option<Turn<'a>> {
        let window = self.window;
        if is_whole
            && self.place.is_none()
            && let Some(turn) = window.try_head_start(bytes)
        {
            return Some(turn);
        }
        if let Some(turn) = window.line.try_lock().ok().and_then(|_first| window.try_start(bytes)) {
            return Some(turn);
        }
        self.is_delayed = true;
        if self.place.is_none() {
            self.place = Some(window.places.try_acquire().ok()?);
        }
        let _first = window.line.lock().await;
        loop {
            if let Some(turn) = window.try_start(bytes) {
                return Some(turn);
            }
            window.freed.notified().await;
        }
    }
}

impl Turn<'_> {
    /// Adapts the window to the unit's latency. A quick refusal says nothing about the link.
    pub(crate) fn finish(mut self, is_committed: bool) {
        if (is_committed || self.started_at.elapsed() >= UNIT_TIMEOUT / 2)
            && let Some(slot) = self.slot.take()
        {
            self.window.writes.lock().finish_unordered(slot);
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.slot = None;
        self.window.freed.notify_one();
    }
}
