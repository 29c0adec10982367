//! Enforces `send_rate_max` by counting the messages that this node accepted in the current second.
//!
//! Memory: about 40 bytes per rate-limited queue or group that got a message in this second.

use std::collections::BTreeMap;
use std::sync::Mutex;

use kontiki_shards::Error;
use kontiki_state::queue::{QueueSettings, Scope};
use kontiki_storage::id::PartitionId;

use crate::message::{NewMessage, group_hash};

#[derive(Debug, Default)]
pub(crate) struct SendRates(Mutex<RateWindow>);

#[derive(Debug, Default)]
struct RateWindow {
    number: i64,
    taken: BTreeMap<(PartitionId, Option<u64>), u32>,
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
        let max = settings.send_rate_max;
        if max == 0 {
            return Ok(());
        }
        let by_group = settings.send_rate_scope == Scope::Group;
        let key = |message: &NewMessage| (queue, by_group.then(|| group_hash(&message.group)));
        let keys: Vec<_> = messages.iter().map(key).collect();
        let mut second = self.0.lock().expect("nothing panics under this lock");
        let number = now_ms.div_euclid(1_000);
        if second.number != number {
            *second = RateWindow { number, taken: BTreeMap::new() };
        }
        if keys.iter().any(|key| second.taken.get(key).is_some_and(|taken| *taken >= max)) {
            let left_ms =
                u32::try_from(1_000 - now_ms.rem_euclid(1_000)).expect("at most 1,000 ms");
            return Err(Error::throttled("send_rate_max", max as usize, left_ms));
        }
        for key in keys {
            *second.taken.entry(key).or_default() += 1;
        }
        Ok(())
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
}
