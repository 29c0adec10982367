//! Divides the process's file descriptors, so that connections never take those of storage.

use rustix::process::Resource;

use crate::config::Config;

/// For listeners, logs, the runtime, and the files that storage is writing.
const OTHER: usize = 64;

/// Connections to other nodes are few, however many the listener for peers accepts.
const DIALED_MAX: usize = 256;

/// Even a limit that is too low for the rest admits an operator.
const CLIENTS_MIN: usize = 8;

/// The most descriptors that each user may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shares {
    /// RocksDB's sorted files.
    pub rows: u32,
    /// Payload segments that are open for reads.
    pub segments: usize,
    /// Connections from other nodes.
    pub peers: usize,
    /// Connections to the port for health and metrics.
    pub pages: usize,
    /// Connections of all listeners for clients together.
    pub clients: usize,
}

/// The current `RLIMIT_NOFILE`.
pub fn limit() -> usize {
    let current = rustix::process::getrlimit(Resource::Nofile).current;
    current.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

impl Shares {
    /// Each setting holds up to a fraction of `limit`; clients get the rest.
    pub fn of(config: &Config, limit: usize) -> Self {
        let rows = (config.storage.open_files_max as usize).min((limit / 8).max(32));
        let segments = config.segments.open_files_max.min((limit / 16).max(8));
        // Each peer opens five connections, one more for every 1,000 waiting consumers, and one
        // for each snapshot. If they are used up, the connection for Raft is refused too.
        let peers = config.server.peer.connections_max.min((limit / 8).max(32));
        let pages = config.server.http.connections_max.min((limit / 32).max(16));
        let reserved = rows + segments + peers + peers.min(DIALED_MAX) + pages + OTHER;
        let clients = limit.saturating_sub(reserved).max(CLIENTS_MIN);
        let rows = u32::try_from(rows).expect("it is at most the setting");
        Self { rows, segments, peers, pages, clients }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_shares_fit_into_the_limit() {
        for limit in [256, 512, 1_024, 4_096, 65_536] {
            let Shares { rows, segments, peers, pages, clients } =
                Shares::of(&Config::default(), limit);
            assert!(rows as usize + segments + peers + pages + clients + OTHER < limit, "{limit}");
        }
        assert_eq!(Shares::of(&Config::default(), 1_024).clients, 480);
    }

    #[test]
    fn a_low_limit_admits_four_peers_with_fifteen_connections_each() {
        assert!(Shares::of(&Config::default(), 512).peers >= 4 * 15);
    }

    #[test]
    fn a_high_limit_leaves_the_settings_alone() {
        let config = Config::default();
        let shares = Shares::of(&config, 1 << 20);
        assert_eq!(shares.rows, config.storage.open_files_max);
        assert_eq!(shares.segments, config.segments.open_files_max);
        assert_eq!(shares.peers, config.server.peer.connections_max);
        assert_eq!(shares.pages, config.server.http.connections_max);
    }
}
