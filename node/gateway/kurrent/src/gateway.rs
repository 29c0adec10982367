//! The state that all calls of one listener share.

use kontiki_broker::Broker;

/// One listener's access to its event store.
pub(crate) struct Gateway {
    pub(crate) broker: Broker,
    /// The name of the store; never empty.
    pub(crate) store: String,
    /// The limits of the native gRPC listener, which apply here too.
    pub(crate) limits: kontiki_grpc::Options,
}
