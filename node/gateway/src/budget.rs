//! A limit on the total connections of several listeners, so that they cannot use up all file
//! descriptors.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A limit on client connections, so that file descriptors remain for storage and for other nodes.
/// Clones share the limit.
#[derive(Debug, Clone)]
pub struct ConnectionBudget {
    free: Arc<Semaphore>,
    connections_max: usize,
}

impl ConnectionBudget {
    /// Creates a budget of `connections_max` concurrent connections.
    pub fn new(connections_max: usize) -> Self {
        let connections_max = connections_max.min(Semaphore::MAX_PERMITS);
        Self { free: Arc::new(Semaphore::new(connections_max)), connections_max }
    }

    pub(crate) fn connections_max(&self) -> usize {
        self.connections_max
    }

    pub(crate) fn used(&self) -> usize {
        self.connections_max - self.free.available_permits()
    }

    pub(crate) fn try_acquire(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.free).try_acquire_owned().ok()
    }
}
