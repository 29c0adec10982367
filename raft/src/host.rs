//! What the process around it gives a node's Raft: the time, connections, and an end where going on
//! would be wrong.

use std::sync::Arc;

use tonic::transport::Channel;

use crate::error::FatalError;

/// The node's clock: milliseconds since 1970. It may be wrong.
pub type Clock = Arc<dyn Fn() -> i64 + Send + Sync>;

/// Called when the process must end: going on would risk what has been promised.
pub type FatalHook = Arc<dyn Fn(FatalError) + Send + Sync>;

/// Connects to other nodes.
pub trait Dialer: Send + Sync {
    /// A channel to `host:port` that connects when it is used.
    fn dial(&self, address: &str) -> Channel;

    /// Like [`dial`](Self::dial), but the channel shares its connection with no other one. A dialer
    /// that caches its channels must override this.
    fn dial_dedicated(&self, address: &str) -> Channel {
        self.dial(address)
    }
}
