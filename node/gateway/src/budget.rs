//! The file descriptors that the connections of several listeners share.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A limit on connections, which keeps descriptors free for storage and peers. Clones share it.
#[derive(Debug, Clone)]
pub struct ConnectionBudget {
    free: Arc<Semaphore>,
    connections_max: usize,
}

impl ConnectionBudget {
    /// Creates a budget of `connections_max` concurrent connections.
    #[must_use]
    pub fn new(connections_max: usize) -> Self {
        let connections_max = connections_max.min(Semaphore::MAX_PERMITS);
        Self { free: Arc::new(Semaphore::new(connections_max)), connections_max }
    }

    pub(crate) fn connections_max(&self) -> usize {
        self.connections_max
    }

    pub(crate) fn try_acquire(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.free).try_acquire_owned().ok()
    }
}
