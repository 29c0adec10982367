//! The connections of this node that can own exclusive queues, and the question whether such an
//! owner still exists. Only the owner's node can answer it.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// The state of the connection that owns an exclusive queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwnerState {
    /// It is connected.
    Open,
    /// It has ended, and will delete its queues once its pending work is stored.
    Closing,
    /// It has closed, or its node has restarted.
    Gone,
    /// Its node does not respond.
    Unknown,
}

/// The ids of this node's owners, and whether each is closing.
#[derive(Default, Clone)]
pub(crate) struct Owners(Arc<Mutex<BTreeMap<String, bool>>>);

impl Owners {
    pub(crate) fn register(&self, id: String) -> Owner {
        self.0.lock().insert(id.clone(), false);
        Owner { id, all: self.clone() }
    }

    /// Whether the owner `id` is closing; `None` if it is gone.
    pub(crate) fn is_closing(&self, id: &str) -> Option<bool> {
        self.0.lock().get(id).copied()
    }
}

/// A connection that can own exclusive queues. It is gone once this value is dropped.
pub struct Owner {
    id: String,
    all: Owners,
}

impl Owner {
    /// Returns the id, which is never used again.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Records that the connection has ended.
    pub fn begin_closing(&self) {
        self.all.0.lock().insert(self.id.clone(), true);
    }

    /// Whether the connection has ended.
    pub fn is_closing(&self) -> bool {
        self.all.0.lock().get(&self.id) == Some(&true)
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.id);
    }
}
