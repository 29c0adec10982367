//! Keeps the wake-ups that a task causes itself from reaching Tokio's scheduler.
//!
//! Tokio treats such a wake-up as a yield, and wakes another worker thread. `FuturesUnordered` and
//! `FuturesOrdered` cause one whenever they have polled all their futures, and so does a channel
//! with both ends in one task.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// Maximum number of polls in a row, after which other tasks get their turn.
const POLLS_MAX: usize = 4;

#[derive(Default)]
struct WakeState {
    is_woken: AtomicBool,
    /// Empty during a poll.
    task: AtomicWaker,
}

impl Wake for WakeState {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.swap(true, Ordering::AcqRel);
        self.task.wake();
    }
}

/// Polls `future` again at once if it is woken during its poll. Wrap the whole future of a task.
///
/// An exhausted budget still yields, because Tokio defers that wake-up. So does `yield_now`, unless
/// something else wakes the task during the same poll.
pub fn absorb_self_wakes<F: Future>(future: F) -> impl Future<Output = F::Output> {
    let (mut future, state) = (Box::pin(future), Arc::<WakeState>::default());
    let waker = Waker::from(Arc::clone(&state));
    poll_fn(move |context| {
        for _ in 0..POLLS_MAX {
            drop(state.task.take());
            // Unlike a store, a swap makes the writes of the waking thread visible.
            state.is_woken.swap(false, Ordering::AcqRel);
            let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
            if polled.is_ready() {
                return polled;
            }
            state.task.register(context.waker());
            if !state.is_woken.load(Ordering::Acquire) {
                return Poll::Pending;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt as _;
    use futures_util::stream::FuturesUnordered;
    use tokio::sync::{mpsc, oneshot};

    use super::*;

    /// Returns the number of times that the scheduler polls `future`.
    async fn count_polls(future: impl Future<Output = ()> + Send + 'static) -> usize {
        let (mut future, mut polls) = (Box::pin(future), 0);
        let counted = poll_fn(move |context| {
            polls += 1;
            future.as_mut().poll(context).map(|()| polls)
        });
        tokio::spawn(counted).await.unwrap()
    }

    async fn await_request() {
        let (sender, response) = oneshot::channel();
        tokio::spawn(async move {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            sender.send(()).unwrap();
        });
        FuturesUnordered::from_iter([response]).next().await.unwrap().unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_pending_request_does_not_reschedule_its_task() {
        assert_eq!(count_polls(await_request()).await, 3);
        assert_eq!(count_polls(absorb_self_wakes(await_request())).await, 2);
    }

    #[tokio::test]
    async fn a_yield_still_yields() {
        let yielding = async {
            tokio::task::yield_now().await;
            FuturesUnordered::from_iter([tokio::task::yield_now()]).next().await.unwrap();
        };
        assert_eq!(count_polls(absorb_self_wakes(yielding)).await, 3);
    }

    #[tokio::test]
    async fn a_future_that_always_wakes_itself_lets_other_tasks_run() {
        let mut left = 3 * POLLS_MAX;
        let busy = poll_fn(move |context| {
            left -= 1;
            context.waker().wake_by_ref();
            if left == 0 { Poll::Ready(()) } else { Poll::Pending }
        });
        assert_eq!(count_polls(absorb_self_wakes(busy)).await, 3);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn no_wake_up_from_another_thread_is_lost() {
        let (sender, mut receiver) = mpsc::channel(1);
        let received = tokio::spawn(absorb_self_wakes(async move {
            let mut count = 0_u32;
            while receiver.recv().await.is_some() {
                count += 1;
            }
            count
        }));
        for _ in 0..10_000 {
            sender.send(()).await.unwrap();
        }
        drop(sender);
        assert_eq!(received.await.unwrap(), 10_000);
    }
}
