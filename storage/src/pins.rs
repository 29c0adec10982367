//! Reference counts that protect payload segment files from deletion while they are in use.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_lock::Mutex;

use crate::id::SegmentId;
use crate::payload::SegmentPin;

/// Reference counts that protect segment files from deletion. Each reference (a "pin") protects all
/// segments up to a given id.
#[derive(Debug, Default)]
pub struct Pins {
    state: Mutex<PinState>,
}

#[derive(Debug, Default)]
struct PinState {
    /// The number of pins for each newest segment and epoch.
    counts: BTreeMap<(SegmentId, u64), usize>,
    /// The number of barriers created so far.
    epoch: u64,
}

/// Tells when all pins that existed at its creation have been dropped. Later pins do not count, so
/// overlapping reads cannot hold it forever.
#[derive(Debug)]
pub struct PinBarrier {
    pins: Arc<Pins>,
    epoch: u64,
}

impl PinBarrier {
    /// Whether all earlier pins have been dropped.
    pub fn is_released(&self) -> bool {
        self.pins.state.lock().counts.keys().all(|(_, epoch)| *epoch >= self.epoch)
    }
}

impl Pins {
    /// Protects all existing segment files from deletion until the returned guard is dropped.
    /// `newest` returns the id of the newest segment, and is called with the lock held.
    pub fn pin(self: &Arc<Self>, newest: impl FnOnce() -> SegmentId) -> SegmentPin {
        let mut pins = self.state.lock();
        let key = (newest(), pins.epoch);
        *pins.counts.entry(key).or_default() += 1;
        SegmentPin::new(Arc::new(Pin { pins: Arc::clone(self), key }))
    }

    /// Returns a barrier for the existing pins.
    pub fn barrier(self: &Arc<Self>) -> PinBarrier {
        let mut pins = self.state.lock();
        pins.epoch += 1;
        PinBarrier { pins: Arc::clone(self), epoch: pins.epoch }
    }

    /// Runs `remove` unless the segment file is pinned (protected from deletion). New pins wait
    /// until it returns.
    pub fn unless_pinned<T>(&self, segment: SegmentId, remove: impl FnOnce() -> T) -> Option<T> {
        let pins = self.state.lock();
        match pins.counts.last_key_value() {
            Some(((newest, _), _)) if *newest >= segment => None,
            Some(_) | None => Some(remove()),
        }
    }
}

struct Pin {
    pins: Arc<Pins>,
    key: (SegmentId, u64),
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut pins = self.pins.state.lock();
        if let Some(count) = pins.counts.get_mut(&self.key) {
            *count -= 1;
            if *count == 0 {
                pins.counts.remove(&self.key);
            }
        }
    }
}
