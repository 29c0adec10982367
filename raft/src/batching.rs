//! Lets the commands that a task submits together share a network write and a log entry.
//!
//! The first command wakes the task that sends or proposes it. On another thread, that task would
//! start before the second command exists. Within a batch, such wake-ups wait for its end. A task
//! that is already running is not held up, so overlapping batches cannot starve it.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Poll, Waker};

thread_local! {
    /// The deferred wake-ups, while this thread is within a batch.
    static DEFERRED: RefCell<Option<Vec<Waker>>> = const { RefCell::new(None) };
}

/// Ends the outermost batch, also after a panic.
struct BatchGuard;

impl Drop for BatchGuard {
    fn drop(&mut self) {
        drop(DEFERRED.take().map(HeldWakers));
    }
}

/// Runs `work` as one batch. It must not wait for its commands.
pub fn batch<T>(work: impl FnOnce() -> T) -> T {
    let _guard = DEFERRED.with_borrow_mut(|deferred| {
        deferred.is_none().then(|| {
            *deferred = Some(Vec::new());
            BatchGuard
        })
    });
    work()
}

/// Runs each poll of `future` as one batch.
pub fn batched<F: Future + Unpin>(mut future: F) -> impl Future<Output = F::Output> {
    poll_fn(move |context| batch(|| Pin::new(&mut future).poll(context)))
}

/// Runs `work` as a batch that ends after the thread's other ready tasks have run, so that their
/// commands join it. A woken task would otherwise run before them.
pub async fn batch_with_ready_tasks(work: impl FnOnce()) {
    let held = HeldWakers(batch(|| {
        work();
        DEFERRED.replace(Some(Vec::new())).unwrap_or_default()
    }));
    // Unlike `yield_now`, this waits only for the tasks that are ready now, and other threads can
    // steal the task meanwhile.
    let mut must_yield = !held.0.is_empty();
    poll_fn(|context| {
        if !std::mem::take(&mut must_yield) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Wakes its tasks when it is dropped, also if its own task is canceled.
struct HeldWakers(Vec<Waker>);

impl Drop for HeldWakers {
    fn drop(&mut self) {
        self.0.drain(..).for_each(Waker::wake);
    }
}

/// Wakes a task at the end of the current batch, or at once if there is none.
pub fn wake_after_batch(waker: Waker) {
    let immediate = DEFERRED.with_borrow_mut(|deferred| {
        let Some(deferred) = deferred else { return Some(waker) };
        if !deferred.iter().any(|known| known.will_wake(&waker)) {
            deferred.push(waker);
        }
        None
    });
    immediate.into_iter().for_each(Waker::wake);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Counter(AtomicU32);

    impl Wake for Counter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_task_is_woken_once_at_the_end_of_the_outermost_batch() {
        let counter = Arc::new(Counter::default());
        let (waker, count) = (Waker::from(counter.clone()), || counter.0.load(Ordering::Relaxed));
        batch(|| {
            batch(|| wake_after_batch(waker.clone()));
            wake_after_batch(waker.clone());
            assert_eq!(count(), 0);
        });
        assert_eq!(count(), 1);
        wake_after_batch(waker);
        assert_eq!(count(), 2);
    }

    #[tokio::test]
    async fn tasks_that_are_ready_together_submit_before_the_first_wake_up() {
        let counter = Arc::new(Counter::default());
        let tasks = Vec::from_iter((0..30).map(|_| {
            let counter = Arc::clone(&counter);
            tokio::spawn(batch_with_ready_tasks(move || {
                assert_eq!(counter.0.load(Ordering::Relaxed), 0);
                wake_after_batch(counter.into());
            }))
        }));
        for task in tasks {
            task.await.unwrap();
        }
        assert!(counter.0.load(Ordering::Relaxed) > 0);
    }
}
