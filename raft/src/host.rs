//! Dependencies that the host process provides to Raft: a clock, a dialer, and a fatal error hook.

use std::sync::Arc;
use std::time::Duration;

use tonic::transport::Channel;

use crate::error::FatalError;

/// The node's wall clock, in milliseconds since the Unix epoch. It may be wrong.
pub type Clock = Arc<dyn Fn() -> i64 + Send + Sync>;

/// Called when the process must exit because continuing could lose acknowledged data.
pub type FatalHook = Arc<dyn Fn(FatalError) + Send + Sync>;

/// Timeout of a DNS lookup, in addition to the connect timeout. It leaves time for the resolver's
/// retries, which are 5 s apart.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

/// Connects to other nodes.
pub trait Dialer: Send + Sync {
    /// Returns a channel for sending one Raft snapshot. It should have its own connection, with a
    /// keep-alive timeout long enough for pings that wait behind megabytes of data.
    fn dial_for_snapshot(&self, address: &str) -> Channel {
        self.dial(address)
    }

    /// Returns a channel with a dedicated connection, for the Raft entries of all shards.
    fn dial_for_entries(&self, address: &str) -> Channel {
        self.dial_dedicated(address)
    }

    /// Returns a channel to `host:port` that connects lazily. It is the control connection, which
    /// carries heartbeats and votes, so all its messages must be small.
    fn dial(&self, address: &str) -> Channel;

    /// Like [`dial`](Self::dial), but the channel has a dedicated connection. A dialer that caches
    /// its channels must override this.
    fn dial_dedicated(&self, address: &str) -> Channel {
        self.dial(address)
    }

    /// Evicts all cached channels to `address`, which may be connected to the wrong node. The next
    /// [`dial`](Self::dial) resolves the name and reconnects. Calls in progress continue.
    fn evict(&self, _address: &str) {}
}
