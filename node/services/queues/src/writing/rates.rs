//! Enforces `send_rate_max` by counting the messages that this node accepted in the current second.
//!
//! One request can exceed the rate by less than [`MESSAGES_MAX`] messages at no cost. The rest of a
//! larger unit of work counts toward the following seconds.
//!
//! Memory: about 60 bytes per rate-limited queue or group that has messages counted in this second.

use std::collections::BTreeMap;

use kontiki_base::Error;
use kontiki_lock::{Mutex, MutexGuard};
use kontiki_state::queue::{QueueSettings, Scope};
use kontiki_storage::id::PartitionId;

use crate::limits::MESSAGES_MAX;
use crate::messages::message::{NewMessage, group_hash};

#[derive(Debug, Default)]
pub(crate) struct SendRates(Mutex<RateWindow>);

#[derive(Debug, Default)]
struct RateWindow {
    number: i64,
    taken: BTreeMap<RateKey, Taken>,
}

/// The messages that count toward a limit in the current second.
#[derive(Debug, Default)]
struct Taken {
    count: usize,
    /// The limit when the latest message was counted.
    max: usize,
}

impl RateWindow {
    fn is_used_up(&self, key: &RateKey, max: usize) -> bool {
        self.taken.get(key).is_some_and(|taken| taken.count >= max)
    }

    fn add(&mut self, key: RateKey, count: usize, max: usize) {
        let taken = self.taken.entry(key).or_default();
        *taken = Taken { count: taken.count + count, max };
    }
}

/// Returns how many of `count` messages still count after `seconds`. Each second removes as many as
/// plain sends can add in one.
fn carried(count: usize, max: usize, seconds: u64) -> usize {
    let seconds = usize::try_from(seconds).unwrap_or(usize::MAX);
    count.saturating_sub((max + MESSAGES_MAX).saturating_mul(seconds))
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
    /// Returns `None` if the queue has no rate limit.
    pub(crate) fn of<'a>(
        queue: PartitionId,
        settings: &QueueSettings,
        messages: impl IntoIterator<Item = &'a NewMessage>,
    ) -> Option<Self> {
        let max = settings.send_rate_max as usize;
        if max == 0 {
            return None;
        }
        let mut counts: BTreeMap<RateKey, usize> = BTreeMap::new();
        for message in messages {
            *counts.entry(key(queue, settings, message)).or_default() += 1;
        }
        Some(Self { max, counts })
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
        if keys.iter().any(|key| second.is_used_up(key, max)) {
            return Err(throttled(max, now_ms));
        }
        for key in keys {
            second.add(key, 1, max);
        }
        Ok(())
    }

    /// Counts all demands or none. Like a send, a demand that crosses its limit is accepted whole.
    /// An error has the index of the rejected demand.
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
            if counts.keys().any(|key| second.is_used_up(key, *max)) {
                return Err((index, throttled(*max, now_ms)));
            }
        }
        for RateDemand { max, counts } in demands {
            for (key, count) in counts {
                second.add(*key, *count, *max);
            }
        }
        Ok(())
    }

    /// Undoes the [`take_all`](Self::take_all) at `taken_ms`, as far as it still counts.
    pub(crate) fn refund(&self, demands: &[RateDemand], taken_ms: i64) {
        let mut second = self.0.lock();
        let seconds = second.number.abs_diff(taken_ms.div_euclid(1_000));
        for RateDemand { max, counts } in demands {
            for (key, count) in counts {
                if let Some(taken) = second.taken.get_mut(key) {
                    taken.count = taken.count.saturating_sub(carried(*count, *max, seconds));
                }
            }
        }
    }

    fn window(&self, now_ms: i64) -> MutexGuard<'_, RateWindow> {
        let mut second = self.0.lock();
        let number = now_ms.div_euclid(1_000);
        if second.number != number {
            let seconds = second.number.abs_diff(number);
            second.number = number;
            second.taken.retain(|_, taken| {
                taken.count = carried(taken.count, taken.max, seconds);
                taken.count > 0
            });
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
            RateDemand::of(PartitionId(queue), &settings, &messages).unwrap()
        };
        let rates = SendRates::default();
        let take = |demands: &[RateDemand], now_ms| {
            rates.take_all(demands, now_ms).map_err(|(index, _)| index)
        };
        assert_eq!(take(&[demand(2, 2_000)], 0), Ok(()));
        assert_eq!(take(&[demand(1, 2_000), demand(2, 1_500)], 1), Err(1));
        assert_eq!(take(&[demand(1, 2_000)], 2), Ok(()));
        rates.refund(&[demand(1, 2_000)], 2);
        assert_eq!(take(&[demand(1, 2_000)], 3), Ok(()));
        assert_eq!(take(&[demand(1, 2_000)], 1_000), Ok(()));
        rates.refund(&[demand(1, 2_000)], 3);
        assert_eq!(take(&[demand(1, 1)], 1_001), Err(0));
    }

    #[test]
    fn a_large_unit_is_accepted_beside_other_sends_and_counts_toward_later_seconds() {
        let (queue, rates) = (PartitionId(1), SendRates::default());
        let settings = QueueSettings { send_rate_max: 2_000, ..QueueSettings::default() };
        let send = |now_ms| rates.take(queue, &settings, &[NewMessage::default()], now_ms).is_ok();
        let messages = vec![NewMessage::default(); 9_000];
        let unit = [RateDemand::of(queue, &settings, &messages).unwrap()];
        assert!(send(0));
        rates.take_all(&unit, 1).unwrap();
        assert_eq!([2, 1_000, 2_000, 3_000].map(send), [false, false, false, true]);

        rates.take_all(&unit, 10_000).unwrap();
        assert!(!send(11_000));
        rates.refund(&unit, 10_000);
        assert!(send(11_001));
    }
}
