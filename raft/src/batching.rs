//! Lets the commands that a task submits together share a network write and a log entry.
//!
//! The first command wakes the task that sends or proposes it. On another thread, that task would
//! start before the second command exists. Within a batch, such wake-ups wait for its end. A task
//! that is already running is not held up, so overlapping batches cannot starve it.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Waker;

thread_local! {
    /// The deferred wake-ups, while this thread is within a batch.
    static DEFERRED: RefCell<Option<Vec<Waker>>> = const { RefCell::new(None) };
}

/// Ends the outermost batch, also after a panic.
struct BatchGuard;

impl Drop for BatchGuard {
    fn drop(&mut self) {
        DEFERRED.take().into_iter().flatten().for_each(Waker::wake);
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
}
