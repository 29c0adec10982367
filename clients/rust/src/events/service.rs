//! Sends calls of the event service to a store's leader.

use std::sync::Arc;
use std::time::Duration;

use crate::Client;
use crate::client::{Caller, RetryPolicy};

/// The store that an empty name stands for. It is created on first use.
pub const DEFAULT_STORE: &str = "_events";
/// Maximum age of the cached leader. Other nodes forward calls, so no error reveals a new leader.
const LEADER_AGE_MAX: Duration = Duration::from_secs(10);

/// Returns the name of a store's topic: [`DEFAULT_STORE`] if `store` is empty.
#[must_use]
pub fn store_name(store: &str) -> &str {
    if store.is_empty() { DEFAULT_STORE } else { store }
}

/// A client and the name of a store.
#[derive(Debug, Clone)]
pub(super) struct Service {
    pub(super) client: Client,
    pub(super) store: Arc<str>,
}

impl Service {
    /// Prepares a call that tries the store's leader first.
    pub(super) fn call(&self, retry_policy: RetryPolicy) -> Caller<'_> {
        if self.client.cache().is_older(&self.store, LEADER_AGE_MAX) {
            self.client.refresh_soon(&self.store);
        }
        self.client.call(retry_policy).near(&self.store)
    }
}
