//! What the process around it gives a node's Raft: the time, connections, and an end where going on
//! would be wrong.

use std::sync::Arc;
use std::time::Duration;

use tonic::transport::Channel;

use crate::error::FatalError;

/// The node's clock: milliseconds since 1970. It may be wrong.
pub type Clock = Arc<dyn Fn() -> i64 + Send + Sync>;

/// Called when the process must end: going on would risk what has been promised.
pub type FatalHook = Arc<dyn Fn(FatalError) + Send + Sync>;

/// How long a [`Dialer`] waits for a DNS answer: resolvers retry after 5 s. It is not part of the
/// connect timeout.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

/// Connects to other nodes.
pub trait Dialer: Send + Sync {
    /// A channel for one snapshot. It should share no connection with other traffic, and tolerate
    /// keep-alive pings that wait behind megabytes on a slow link.
    fn dial_for_snapshot(&self, address: &str) -> Channel {
        self.dial(address)
    }

    /// A channel to `host:port` that connects when it is used.
    fn dial(&self, address: &str) -> Channel;

    /// Like [`dial`](Self::dial), but the channel shares its connection with no other one. A dialer
    /// that caches its channels must override this.
    fn dial_dedicated(&self, address: &str) -> Channel {
        self.dial(address)
    }

    /// Drops every cached channel to `address`, which may lead to the wrong node: the next
    /// [`dial`](Self::dial) resolves the name and connects again. Calls in progress continue.
    fn forget(&self, _address: &str) {}
}
