//! Decides when a value with an unknown schema is retried after a catalog barrier.
//!
//! Consumers commit past a failure, so a stale registry must not cause one. The catalog lease
//! covers every acknowledged change, so no other failure needs a barrier. But another node can show
//! a producer a schema's id before its registration is acknowledged.

use std::mem::replace;
use std::time::Duration;

use kontiki_broker::schemas::SchemaKey;
use tokio::time::Instant;

/// The time for which a schema that was unknown after a barrier causes no further one.
const INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of unknown schemas that a call remembers.
const UNKNOWN_MAX: usize = 64;

/// The barriers of one call or stream.
#[derive(Default)]
pub(super) struct Barriers {
    /// Whether the current response has had a barrier. It covers all of its values.
    has_retried: bool,
    /// The schemas that a barrier has covered, each with the time until which it needs no other.
    unknown: Vec<(SchemaKey, Instant)>,
}

impl Barriers {
    pub(super) fn start_response(&mut self) {
        self.has_retried = false;
        self.unknown.retain(|(_, until)| Instant::now() < *until);
    }

    /// Whether a value that names this unknown schema must be retried after a barrier.
    pub(super) fn should_retry(&mut self, schema: SchemaKey) -> bool {
        if self.unknown.iter().any(|(known, _)| *known == schema) {
            return false;
        }
        if self.unknown.len() < UNKNOWN_MAX {
            self.unknown.push((schema, Instant::now() + INTERVAL));
        }
        !replace(&mut self.has_retried, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_new_id_always_gets_a_barrier_and_a_repeated_one_once_per_second() {
        let mut barriers = Barriers::default();
        let mut response = |ids: [u32; 2]| {
            barriers.start_response();
            ids.map(|id| barriers.should_retry(SchemaKey::Id(id)))
        };
        assert_eq!(response([1, 2]), [true, false]);
        assert_eq!(response([2, 1]), [false, false]);
        assert_eq!(response([1, 3]), [false, true]);
        tokio::time::sleep(INTERVAL).await;
        assert_eq!(response([1, 2]), [true, false]);
    }
}
