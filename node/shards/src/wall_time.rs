//! The wall-clock time according to a majority of the nodes. It is used for timestamps that clients
//! send or see.
//!
//! This time follows a jump of the wall clocks immediately. Durations, retention and expiry use
//! [`Node::time_ms`] instead, which never jumps.

use kontiki_state::partition::{Append, Command};

use crate::node::Node;

impl Node {
    /// Returns the wall-clock time according to a majority of the nodes, in milliseconds
    /// since 1970. It can jump backward.
    pub fn wall_ms(&self) -> i64 {
        self.time_ms().saturating_add(self.raft.clock_skew_ms())
    }

    /// Returns the timestamp for a record that the client sent without one. It ignores backward
    /// jumps of the wall clocks, which would make retention delete the record early.
    pub fn timestamp_ms(&self) -> i64 {
        self.time_ms().saturating_add(self.raft.clock_skew_ms().max(0))
    }

    /// Builds the Raft command for an append. If the wall-clock time differs from the cluster's
    /// monotonic clock, the command also carries the wall-clock time.
    pub fn append_command(&self, append: Append) -> Command {
        match self.append_wall_ms() {
            Some(wall_ms) => Command::AppendAt { append, wall_ms },
            None => Command::Append(append),
        }
    }

    /// Returns the wall-clock time that an append must carry; `None` if it equals the cluster's
    /// monotonic clock.
    pub fn append_wall_ms(&self) -> Option<i64> {
        (self.raft.clock_skew_ms() != 0).then(|| self.wall_ms())
    }
}
