//! Remembers which partitions of a connection were redirected to a follower (KIP-392). A client
//! may return for a reason that the leader does not see: the follower has reported an offset out of
//! range, cannot reach the leader, or does not serve fetches.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

/// The time after a redirection, or after a return without records, in which the leader serves.
const INTERVAL: Duration = Duration::from_secs(10);
/// The time for which a return is expected. Clients leave a follower after five minutes.
const RETURN_WITHIN: Duration = Duration::from_secs(600);

/// For each topic id and partition, the start of the interval, and the offset at which the client
/// was redirected unless it has returned with that offset.
#[derive(Debug, Default)]
pub(crate) struct Redirections(HashMap<(u64, u32), (Instant, Option<i64>)>);

impl Redirections {
    pub(crate) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, (since, _)| now - *since < RETURN_WITHIN);
    }

    /// Returns whether a fetch at `offset` is redirected, and records that.
    pub(crate) fn redirects(&mut self, partition: (u64, u32), offset: i64, now: Instant) -> bool {
        let redirected_at = match self.0.get(&partition) {
            Some((_, earlier)) if *earlier == Some(offset) => None,
            Some((since, _)) if now - *since < INTERVAL => return false,
            Some(_) | None => Some(offset),
        };
        self.0.insert(partition, (now, redirected_at));
        redirected_at.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_returns_without_records_is_served_however_late() {
        let (mut all, start) = (Redirections::default(), Instant::now());
        // The second of a fetch, its offset, and whether it is redirected.
        let fetches =
            [(0, 0, true), (300, 0, false), (309, 5, false), (310, 9, true), (311, 12, false)];
        for (second, offset, expected) in fetches.into_iter().chain([(610, 99, true)]) {
            let now = start + Duration::from_secs(second);
            all.expire(now);
            assert_eq!(all.redirects((1, 0), offset, now), expected, "at {second} s");
        }
    }
}
