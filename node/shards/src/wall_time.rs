//! The wall time of the majority of nodes, for absolute times that are exchanged with clients.
//!
//! This time follows a jump of the wall clocks immediately. Durations, retention and expiry use
//! [`Node::time_ms`] instead, which never jumps.

use kontiki_state::catalog::FeatureLevel;
use kontiki_state::partition::{Append, Command};

use crate::node::Node;

impl Node {
    /// The time by the wall clocks of a majority, in milliseconds since 1970. It can step back.
    #[must_use]
    pub fn wall_ms(&self) -> i64 {
        self.time_ms().saturating_add(self.raft.clock_skew_ms())
    }

    /// Returns the timestamp for a record that has none. It does not follow a backward clock jump,
    /// because retention would then delete the record early.
    #[must_use]
    pub fn timestamp_ms(&self) -> i64 {
        let skew_ms = self.raft.clock_skew_ms();
        let follows = skew_ms > 0 && self.supports(FeatureLevel::WALL_TIME);
        self.time_ms().saturating_add(if follows { skew_ms } else { 0 })
    }

    /// Builds the command for an append. It includes the wall-clock time if that differs from the
    /// cluster's clock, which never jumps.
    #[must_use]
    pub fn append_command(&self, append: Append) -> Command {
        if self.raft.clock_skew_ms() != 0 && self.supports(FeatureLevel::WALL_TIME) {
            Command::AppendAt { append, wall_ms: self.wall_ms() }
        } else {
            Command::Append(append)
        }
    }
}
