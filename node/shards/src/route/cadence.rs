//! Decides when a stage that coalesces requests sends another command while others are in flight.
//!
//! Waiting for the previous commit adds up to a commit to each request. Never waiting costs a
//! command per request. Small commands are therefore spaced in proportion to the number in flight,
//! which then grows with the square root of the commit time. A shard that many partitions keep busy
//! gets about one command per partition at a time. So does one whose commits are short: they are
//! mostly CPU time, which further commands would only add to.

use std::time::Duration;

use kontiki_raft::SHORT_COMMIT;
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use super::Router;

/// About the CPU time that a small commit costs a cluster.
const INTERVAL_PER_COMMAND: Duration = Duration::from_micros(250);
/// The resolution of the runtime's timers.
const INTERVAL_MIN: Duration = Duration::from_millis(1);
/// With this much of a node's commands in flight to a shard, each stage waits for its own.
const COMMANDS_MAX: usize = 256;
const BYTES_MAX: usize = 24 << 20;

impl Router {
    /// Returns the least time between two small commands of a stage, with `in_flight` unfinished.
    pub fn command_interval(in_flight: usize) -> Duration {
        (INTERVAL_PER_COMMAND * u32::try_from(in_flight).unwrap_or(u32::MAX)).max(INTERVAL_MIN)
    }

    /// Returns how long a command from this node takes: the leader's estimate of its commits, as
    /// last seen, and the round trip to it.
    pub fn command_time(&self, shard: ShardId) -> Duration {
        let round_trip = self.leader(shard).and_then(|leader| self.0.raft.round_trip(leader));
        self.pipeline(shard).lock().commit_time.duration + round_trip.unwrap_or_default()
    }

    /// Whether the shard checks the order of the commands in flight.
    pub fn checks_order(&self, shard: ShardId) -> bool {
        self.pipeline(shard).lock().window.is_checked
    }

    /// Returns when a stage with commands in flight may send its next one, or `None` if one of them
    /// must complete first. A command `is_full` if waiting would not make it larger.
    pub fn next_command_at(
        &self,
        shard: ShardId,
        last_sent: Instant,
        is_full: bool,
    ) -> Option<Instant> {
        let pipeline = self.pipeline(shard);
        let state = pipeline.lock();
        let commands = state.window.round_commands();
        // The limits on waiting and on forwarded proposals refuse whatever exceeds them, so they
        // must keep room for the stages that have nothing in flight.
        let has_room = state.window.waiting.is_empty()
            && state.window.held.is_empty()
            && state.link.as_ref().is_none_or(|link| link.is_half_free())
            && commands < COMMANDS_MAX
            && state.window.round_bytes() < BYTES_MAX;
        let least = if state.commit_time.is_short { SHORT_COMMIT * 2 } else { Duration::ZERO };
        let interval =
            if is_full { Duration::ZERO } else { Self::command_interval(commands).max(least) };
        has_room.then(|| last_sent + interval)
    }
}
