//! Tracks which requests of a connection are still running, so that later ones can wait for them.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The running requests of one connection.
#[derive(Debug, Default)]
pub(crate) struct RequestOrder {
    state: Mutex<State>,
    completed: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The number of the next request.
    next: u64,
    /// The numbers of the running requests, ascending.
    running: VecDeque<u64>,
}

impl RequestOrder {
    /// Numbers the next request, which counts as running until the result is dropped.
    pub(super) fn start(self: &Arc<Self>) -> RunningRequest {
        let mut state = self.state.lock();
        let number = state.next;
        state.next += 1;
        state.running.push_back(number);
        RunningRequest { order: Arc::clone(self), number }
    }

    /// Whether no request is running.
    pub(super) fn is_idle(&self) -> bool {
        self.state.lock().running.is_empty()
    }

    /// Waits until no request is running.
    pub(super) async fn wait_until_idle(&self) {
        self.wait_for_earlier(u64::MAX).await;
    }

    /// Waits until all requests before the one with this number have completed.
    pub(crate) async fn wait_for_earlier(&self, number: u64) {
        loop {
            let completed = self.completed.notified();
            let first = self.state.lock().running.front().copied();
            if first.is_none_or(|first| first >= number) {
                return;
            }
            completed.await;
        }
    }
}

/// Counts a request as running until it is dropped.
pub(super) struct RunningRequest {
    order: Arc<RequestOrder>,
    pub(super) number: u64,
}

impl Drop for RunningRequest {
    fn drop(&mut self) {
        let mut state = self.order.state.lock();
        if let Ok(at) = state.running.binary_search(&self.number) {
            state.running.remove(at);
        }
        drop(state);
        self.order.completed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_request_waits_for_all_earlier_ones_and_for_no_later_one() {
        let order = Arc::new(RequestOrder::default());
        let [first, second, third, _fourth] = [(); 4].map(|()| order.start());
        let mut waiting = pin!(order.wait_for_earlier(third.number));
        drop(second);
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(first);
        assert!(waiting.now_or_never().is_some());
        assert!(!order.is_idle());
    }
}
