//! Settings of the KurrentDB gateway.

kontiki_storage::settings! {
    /// Settings of the KurrentDB gateway. The limits in `[grpc]` apply to it too.
    pub struct Options;

    /// The event store that KurrentDB clients use. Must be the same on all nodes. Default
    /// `{default}`, which is created on first use; any other store must be created first.
    store: String = kontiki_broker::events::DEFAULT_STORE.to_owned();
}
