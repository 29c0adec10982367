//! Reference counts that protect payload segment files from deletion while they are in use.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::id::SegmentId;
use crate::payload::SegmentPin;

/// Reference counts that protect segment files from deletion. Each reference (a "pin") protects all
/// segments up to a given id.
#[derive(Debug, Default)]
pub struct Pins {
    newest: Mutex<BTreeMap<SegmentId, usize>>,
}

impl Pins {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<SegmentId, usize>> {
        self.newest.lock().expect("lock is not poisoned")
    }

    /// Protects all existing segment files from deletion until the returned guard is dropped.
    /// `newest` returns the id of the newest segment, and is called with the lock held.
    pub fn pin(self: &Arc<Self>, newest: impl FnOnce() -> SegmentId) -> SegmentPin {
        let mut pins = self.lock();
        let newest = newest();
        *pins.entry(newest).or_default() += 1;
        SegmentPin::new(Arc::new(Pin { pins: Arc::clone(self), newest }))
    }

    /// Runs `remove` unless the segment file is pinned (protected from deletion). New pins wait
    /// until it returns.
    pub fn unless_pinned<T>(&self, segment: SegmentId, remove: impl FnOnce() -> T) -> Option<T> {
        let pins = self.lock();
        match pins.last_key_value() {
            Some((newest, _)) if *newest >= segment => None,
            Some(_) | None => Some(remove()),
        }
    }
}

struct Pin {
    pins: Arc<Pins>,
    newest: SegmentId,
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut pins = self.pins.lock();
        if let Some(count) = pins.get_mut(&self.newest) {
            *count -= 1;
            if *count == 0 {
                pins.remove(&self.newest);
            }
        }
    }
}
