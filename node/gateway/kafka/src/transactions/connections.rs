//! The newest connection on which each producer has added to a transaction.
//!
//! Before KIP-890, all transactions of a producer have the same epoch, so a delayed `EndTxn` would
//! end the next one. But a client repeats an unanswered request only on a new connection, and
//! continues there. So a delayed `EndTxn` arrives on an older connection than the next
//! transaction's first request.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::mem;

use kontiki_broker::transactions::ProducerIdentity;
use parking_lot::{Mutex, MutexGuard};

use crate::api::RequestContext;

/// A producer is remembered until at least this many others have added to a transaction.
const GENERATION_MAX: usize = 32_768;

/// The connection numbers of a listener's recent producers.
#[derive(Debug, Default)]
pub(crate) struct ProducerConnections(Mutex<Generations>);

/// Connection numbers by the hash of a transactional id and its producer. A collision causes at
/// most an extra reconnect.
#[derive(Debug, Default)]
struct Generations {
    current: BTreeMap<u64, u64>,
    /// Replaced by `current` when that is full.
    previous: BTreeMap<u64, u64>,
}

impl Generations {
    fn get(&self, key: u64) -> Option<u64> {
        self.current.get(&key).or_else(|| self.previous.get(&key)).copied()
    }

    fn raise(&mut self, key: u64, connection: u64) {
        let newest = self.get(key).map_or(connection, |known| known.max(connection));
        self.current.insert(key, newest);
        if self.current.len() > GENERATION_MAX {
            self.previous = mem::take(&mut self.current);
        }
    }
}

/// Records that the request may begin a transaction. Call it before the request is applied.
pub(super) fn record(call: &RequestContext, name: &str, producer: ProducerIdentity) {
    if super::may_use(&call.session, name) {
        generations(call).raise(key(name, producer), call.connection.number);
    }
}

/// Whether the producer has added to a transaction on a newer connection than the request's.
pub(super) fn is_superseded(call: &RequestContext, name: &str, producer: ProducerIdentity) -> bool {
    generations(call).get(key(name, producer)).is_some_and(|newest| newest > call.connection.number)
}

fn generations(call: &RequestContext) -> MutexGuard<'_, Generations> {
    call.connection.producers.0.lock()
}

fn key(name: &str, producer: ProducerIdentity) -> u64 {
    let mut hasher = DefaultHasher::new();
    (name, producer).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn active_producers_keep_their_newest_connection_while_idle_ones_are_evicted() {
        let mut generations = Generations::default();
        generations.raise(0, 9);
        for key in 1..3 * GENERATION_MAX as u64 {
            generations.raise(key, 1);
            if key.is_multiple_of(10_000) {
                generations.raise(0, 5);
            }
        }
        assert_eq!((generations.get(0), generations.get(1)), (Some(9), None));
        assert!(generations.current.len() + generations.previous.len() <= 2 * GENERATION_MAX + 1);
    }
}
