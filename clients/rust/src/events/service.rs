//! Sends calls of the event service to a store's leader.

use std::sync::Arc;
use std::time::Duration;

use kontiki_proto::v1::events_client::EventsClient;
use tonic::{Request, Response, Status};

use crate::client::RetryPolicy;
use crate::security::Channel;
use crate::{Client, Error};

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
    /// Like [`Client::call_near`], with a gRPC client that has this client's message size limits.
    pub(super) async fn call<Q, A, F, Fut>(
        &self,
        retry_policy: RetryPolicy,
        request: Q,
        send: F,
    ) -> Result<A, Error>
    where
        Q: Clone,
        F: Fn(EventsClient<Channel>, Request<Q>) -> Fut,
        Fut: Future<Output = Result<Response<A>, Status>>,
    {
        if self.client.cache().is_older(&self.store, LEADER_AGE_MAX) {
            self.client.refresh_soon(&self.store);
        }
        let bytes_max = self.client.options().message_bytes_max;
        let send = move |channel: Channel, request: Request<Q>| {
            let events = EventsClient::new(channel).max_decoding_message_size(bytes_max);
            send(events.max_encoding_message_size(bytes_max), request)
        };
        self.client.call_near(&self.store, retry_policy, request, send).await
    }
}
