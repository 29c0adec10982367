//! Runs messages that are on their last attempt one at a time. A crash uses an attempt of every
//! leased message, so those that ran with a crashing one reach their last attempt together.
//!
//! A worker cannot tell them from messages whose handlers failed, and which need its concurrency.
//! The limit therefore applies only briefly.

use std::time::Duration;

use kontiki_proto::v1::{DescribeQueueResponse, IncomingMessage};
use tokio::time::Instant;

use super::leases::Leases;

/// Time for which the limit applies, from the first message that it holds back.
const LIMIT_DURATION: Duration = Duration::from_secs(3);
/// Minimum time between two starts of the limit.
const LIMIT_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct LastAttempts {
    /// The queue's `attempts_max`, once a redelivery has needed it.
    attempts_max: Option<u32>,
    /// Whether the queue has `attempts_counted=failures`.
    counts_failures: bool,
    /// The receipt of the latest last attempt that was kept.
    receipt: String,
    /// The latest start of the limit.
    limited_since: Option<Instant>,
    /// Set if the last receive had a surplus. Receives resume with fewer tasks than this.
    paused_at: Option<usize>,
}

impl LastAttempts {
    pub(super) fn needs_settings(&self, messages: &[IncomingMessage]) -> bool {
        self.attempts_max.is_none() && messages.iter().any(|it| it.deliveries > 1)
    }

    pub(super) fn configure(&mut self, queue: &DescribeQueueResponse) {
        let setting = |name: &str| queue.settings.get(name).map_or("", String::as_str);
        self.attempts_max = Some(setting("attempts_max").parse().unwrap_or(0));
        self.counts_failures = setting("attempts_counted") == "failures";
    }

    fn is_last(&self, message: &IncomingMessage) -> bool {
        let IncomingMessage { deliveries, failures, .. } = *message;
        let attempt = if self.counts_failures { failures.saturating_add(1) } else { deliveries };
        self.attempts_max.is_some_and(|max| max > 1 && attempt >= max)
    }

    /// Removes the messages from a second last attempt on, and returns their receipts. `tasks` is
    /// the number of running handlers.
    pub(super) fn take_surplus(
        &mut self,
        messages: &mut Vec<IncomingMessage>,
        leases: &Leases,
        tasks: usize,
    ) -> Vec<String> {
        self.paused_at = None;
        let positions = (0..messages.len()).filter(|at| self.is_last(&messages[*at]));
        let mut positions = positions.collect::<Vec<_>>().into_iter();
        if !leases.is_held(&self.receipt)
            && let Some(first) = positions.next()
        {
            self.receipt.clone_from(&messages[first].receipt);
        }
        let Some(kept) = positions.next() else { return Vec::new() };
        let recent = self.limited_since.filter(|since| since.elapsed() < LIMIT_INTERVAL);
        let since = recent.unwrap_or_else(Instant::now);
        self.limited_since = Some(since);
        if since.elapsed() >= LIMIT_DURATION {
            return Vec::new();
        }
        self.paused_at = Some((tasks + kept.min(1)).max(1));
        messages.drain(kept..).map(|it| it.receipt).collect()
    }

    /// Returns the time until which a receive would only return the surplus again, unless one of
    /// the `tasks` ends.
    pub(super) fn paused_until(&self, tasks: usize) -> Option<Instant> {
        let is_paused = self.paused_at.is_some_and(|paused_at| tasks >= paused_at);
        self.limited_since.filter(|_| is_paused).map(|since| since + LIMIT_DURATION)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configured(attempts_max: &str, counted: &str) -> LastAttempts {
        let settings = [("attempts_max", attempts_max), ("attempts_counted", counted)];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let mut last = LastAttempts::default();
        last.configure(&DescribeQueueResponse { settings, ..Default::default() });
        last
    }

    /// Returns how many of three equal messages are held back.
    fn surplus(last: &mut LastAttempts, deliveries: u32, failures: u32) -> usize {
        let mut messages = vec![IncomingMessage { deliveries, failures, ..Default::default() }; 3];
        last.take_surplus(&mut messages, &Leases::new(LIMIT_INTERVAL), 0).len()
    }

    #[tokio::test(start_paused = true)]
    async fn attempts_are_counted_as_the_queue_counts_them() {
        assert_eq!(surplus(&mut configured("1", "deliveries"), 1, 0), 0);
        assert_eq!(surplus(&mut configured("3", "deliveries"), 3, 0), 2);
        assert_eq!(surplus(&mut configured("3", "failures"), 5, 1), 0);
        assert_eq!(surplus(&mut configured("3", "failures"), 5, 2), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn the_limit_ends_and_returns_after_its_interval() {
        let mut last = configured("2", "deliveries");
        assert_eq!(surplus(&mut last, 2, 1), 2);
        let end = Instant::now() + LIMIT_DURATION;
        assert_eq!((last.paused_until(1), last.paused_until(0)), (Some(end), None));
        tokio::time::advance(LIMIT_DURATION).await;
        assert_eq!((surplus(&mut last, 2, 1), last.paused_until(1)), (0, None));
        tokio::time::advance(LIMIT_INTERVAL).await;
        assert_eq!(surplus(&mut last, 2, 1), 2);
    }
}
