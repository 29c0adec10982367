//! Enforces `send_rate_max` by counting the messages that this node accepted in the current second.
//!
//! Memory: about 40 bytes per rate-limited queue or group that got a message in this second.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use kontiki_shards::{Code, Error, Kind};
use kontiki_state::queue::{QueueSettings, Scope};
use kontiki_storage::id::PartitionId;

use crate::limits::MESSAGES_MAX;
use crate::message::{NewMessage, group_hash};

#[derive(Debug, Default)]
pub(crate) struct SendRates(Mutex<RateWindow>);

#[derive(Debug, Default)]
struct RateWindow {
    number: i64,
    taken: BTreeMap<RateKey, usize>,
}

/// A queue, and the hash of a message group if the limit applies to each group.
type RateKey = (PartitionId, Option<u64>);

fn key(queue: PartitionId, settings: &QueueSettings, message: &NewMessage) -> RateKey {
    (queue, (settings.send_rate_scope == Scope::Group).then(|| group_hash(&message.group)))
}

fn throttled(max: usize, now_ms: i64) -> Error {
    let left_ms = u32::try_from(1_000 - now_ms.rem_euclid(1_000)).expect("at most 1,000 ms");
    Error::throttled("send_rate_max", max, left_ms)
}

/// The messages that a unit of work has for one queue with a rate limit.
#[derive(Debug)]
pub struct RateDemand {
    max: usize,
    counts: BTreeMap<RateKey, usize>,
}

impl RateDemand {
    /// Returns `None` if the queue has no rate limit. Fails if the messages could never be taken.
    pub(crate) fn of(
        queue: PartitionId,
        settings: &QueueSettings,
        messages: &[NewMessage],
    ) -> Result<Option<Self>, Error> {
        let max = settings.send_rate_max as usize;
        if max == 0 {
            return Ok(None);
        }
        let mut counts: BTreeMap<RateKey, usize> = BTreeMap::new();
        for message in messages {
            *counts.entry(key(queue, settings, message)).or_default() += 1;
        }
        let limit = max.max(MESSAGES_MAX);
        if counts.values().any(|count| *count > limit) {
            let detail = format!(
                "the unit of work exceeds the limit of {limit} messages under a send_rate_max of \
                 {max}: split it into smaller units, or raise send_rate_max"
            );
            return Err(Error::new(Kind::Invalid, Code::UNIT_TOO_LARGE, detail));
        }
        Ok(Some(Self { max, counts }))
    }
}

impl SendRates {
    /// Counts a send toward the queue's rate limit, or rejects it if the limit was already reached.
    /// The send that crosses the limit is accepted whole.
    pub(crate) fn take(
        &self,
        queue: PartitionId,
        settings: &QueueSettings,
        messages: &[NewMessage],
        now_ms: i64,
    ) -> Result<(), Error> {
        let max = settings.send_rate_max as usize;
        if max == 0 {
            return Ok(());
        }
        let keys: Vec<_> = messages.iter().map(|message| key(queue, settings, message)).collect();
        let mut second = self.window(now_ms);
        if keys.iter().any(|key| second.taken.get(key).is_some_and(|taken| *taken >= max)) {
            return Err(throttled(max, now_ms));
        }
        for key in keys {
            *second.taken.entry(key).or_default() += 1;
        }
        Ok(())
    }

    /// Counts all demands or none. Each may cross its limit by no more than a plain send can. An
    /// error has the index of the rejected demand.
    pub(crate) fn take_all(
        &self,
        demands: &[RateDemand],
        now_ms: i64,
    ) -> Result<(), (usize, Error)> {
        if demands.is_empty() {
            return Ok(());
        }
        let mut second = self.window(now_ms);
        for (index, RateDemand { max, counts }) in demands.iter().enumerate() {
            for (key, count) in counts {
                let taken = second.taken.get(key).copied().unwrap_or(0);
                if taken >= *max || taken + count >= max + MESSAGES_MAX {
                    return Err((index, throttled(*max, now_ms)));
                }
            }
        }
        for (key, count) in demands.iter().flat_map(|demand| &demand.counts) {
            *second.taken.entry(*key).or_default() += count;
        }
        Ok(())
    }

    /// Undoes the [`take_all`](Self::take_all) at `taken_ms`, unless its second is over.
    pub(crate) fn refund(&self, demands: &[RateDemand], taken_ms: i64) {
        let mut second = self.0.lock().expect("nothing panics under this lock");
        if second.number != taken_ms.div_euclid(1_000) {
            return;
        }
        for (key, count) in demands.iter().flat_map(|demand| &demand.counts) {
            if let Some(taken) = second.taken.get_mut(key) {
                *taken = taken.saturating_sub(*count);
            }
        }
    }

    fn window(&self, now_ms: i64) -> MutexGuard<'_, RateWindow> {
        let mut second = self.0.lock().expect("nothing panics under this lock");
        let number = now_ms.div_euclid(1_000);
        if second.number != number {
            *second = RateWindow { number, taken: BTreeMap::new() };
        }
        second
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_group_throttles_others_only_with_queue_scope() {
        for send_rate_scope in [Scope::Queue, Scope::Group] {
            let settings =
                QueueSettings { send_rate_max: 2, send_rate_scope, ..QueueSettings::default() };
            let rates = SendRates::default();
            let send = |group: &str, now_ms| {
                let message = NewMessage { group: group.to_owned(), ..NewMessage::default() };
                let taken = rates.take(PartitionId(1), &settings, &[message], now_ms);
                taken.map_err(|error| error.retry_after_ms)
            };
            assert_eq!([send("a", 0), send("a", 1), send("a", 400)], [Ok(()), Ok(()), Err(600)]);
            assert_eq!(send("b", 500).is_ok(), send_rate_scope == Scope::Group);
            assert_eq!(send("a", 1_000), Ok(()));
        }
    }

    #[test]
    fn a_unit_takes_all_its_rates_or_none_and_gets_them_back_in_the_same_second() {
        let settings = QueueSettings { send_rate_max: 2_000, ..QueueSettings::default() };
        let demand = |queue, count| {
            let messages = vec![NewMessage::default(); count];
            RateDemand::of(PartitionId(queue), &settings, &messages).unwrap().unwrap()
        };
        let rates = SendRates::default();
        let take = |demands: &[RateDemand], now_ms| {
            rates.take_all(demands, now_ms).map_err(|(index, _)| index)
        };
        assert_eq!(take(&[demand(2, 1_500)], 0), Ok(()));
        assert_eq!(take(&[demand(1, 2_000), demand(2, 1_500)], 1), Err(1));
        assert_eq!(take(&[demand(1, 2_000)], 2), Ok(()));
        rates.refund(&[demand(1, 2_000)], 2);
        assert_eq!(take(&[demand(1, 2_000)], 3), Ok(()));
        assert_eq!(take(&[demand(1, 2_000)], 1_000), Ok(()));
        rates.refund(&[demand(1, 2_000)], 3);
        assert_eq!(take(&[demand(1, 1)], 1_001), Err(0));
    }
}
