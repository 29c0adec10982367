//! Divides the file descriptor limit, so that connections cannot use up the descriptors that
//! storage needs.

use rustix::process::Resource;

use crate::config::Config;

/// Descriptors reserved for listeners, logs, the runtime, and files that storage is writing.
const OTHER: usize = 64;

/// Maximum number of file descriptors reserved for connections that this node opens to other nodes.
const DIALED_MAX: usize = 256;

/// Number of client connections that are allowed even under a very low file descriptor limit, so
/// that an operator can connect.
const CLIENTS_MIN: usize = 8;

/// How many file descriptors the node may use for each purpose: storage files and the different
/// kinds of connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DescriptorBudget {
    /// File descriptors for RocksDB's SST files.
    pub rows: u32,
    /// File descriptors for reading payload segment files.
    pub segments: usize,
    /// Connections from other nodes.
    pub peers: usize,
    /// Connections to the HTTP port.
    pub http: usize,
    /// Client connections, across all listeners.
    pub clients: usize,
}

/// Returns the soft `RLIMIT_NOFILE`.
pub fn limit() -> usize {
    let current = rustix::process::getrlimit(Resource::Nofile).current;
    current.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

impl DescriptorBudget {
    /// Divides `limit` file descriptors. Each purpose gets its configured maximum, capped at a
    /// fraction of `limit`; clients get the rest.
    pub fn of(config: &Config, limit: usize) -> Self {
        let rows = (config.storage.open_files_max as usize).min((limit / 8).max(32));
        let segments = config.segments.open_files_max.min((limit / 16).max(8));
        // Allow enough descriptors for peers even under a low limit, because Raft needs them. Each
        // peer opens five connections, plus one per 1,000 waiting consumers and one per snapshot.
        let peers = config.server.peer.connections_max.min((limit / 8).max(32));
        let http = config.server.http.connections_max.min((limit / 32).max(16));
        let reserved = rows + segments + peers + peers.min(DIALED_MAX) + http + OTHER;
        let clients = limit.saturating_sub(reserved).max(CLIENTS_MIN);
        let rows = u32::try_from(rows).expect("the value is capped by a u32 setting");
        Self { rows, segments, peers, http, clients }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_fits_into_the_limit() {
        for limit in [256, 512, 1_024, 4_096, 65_536] {
            let DescriptorBudget { rows, segments, peers, http, clients } =
                DescriptorBudget::of(&Config::default(), limit);
            assert!(rows as usize + segments + peers + http + clients + OTHER < limit, "{limit}");
        }
        assert_eq!(DescriptorBudget::of(&Config::default(), 1_024).clients, 480);
    }

    #[test]
    fn a_low_limit_admits_four_peers_with_fifteen_connections_each() {
        assert!(DescriptorBudget::of(&Config::default(), 512).peers >= 4 * 15);
    }

    #[test]
    fn a_high_limit_keeps_the_configured_values() {
        let config = Config::default();
        let shares = DescriptorBudget::of(&config, 1 << 20);
        assert_eq!(shares.rows, config.storage.open_files_max);
        assert_eq!(shares.segments, config.segments.open_files_max);
        assert_eq!(shares.peers, config.server.peer.connections_max);
        assert_eq!(shares.http, config.server.http.connections_max);
    }
}
