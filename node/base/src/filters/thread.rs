//! Moves the evaluation of filters on a large message off the runtime's workers. One evaluation
//! cannot yield, and its cost limit grows with the message.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kontiki_filter::limits::{COST_LIMIT_MIN, COST_LIMIT_PER_BYTE};
use kontiki_filter::{Headers, Message, Meta};
use kontiki_storage::blocking;
use tokio::runtime::{Handle, RuntimeFlavor};

/// Messages up to this size have the lowest cost limit.
const SMALL_BYTES_MAX: u64 = COST_LIMIT_MIN / COST_LIMIT_PER_BYTE;
/// Waiting tasks poll, because one that is not polled itself would hold up a queue.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The number of evaluations that have left a worker. Process-wide, like their threads.
static RUNNING: AtomicUsize = AtomicUsize::new(0);

/// Counts in [`RUNNING`] until it is dropped.
struct Slot;

impl Slot {
    async fn take(count_max: usize) -> Self {
        let add = |running| (running < count_max).then_some(running + 1);
        while RUNNING.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Self
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        RUNNING.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Returns the size of a message, as the cost limit of a filter counts it.
pub fn message_bytes(headers: &impl Headers, key: Option<&[u8]>, body: &[u8]) -> usize {
    Message::new(headers, key, body, Meta::default()).size()
}

/// Calls `evaluate`, which runs filters on a message of this [size](message_bytes). For a large
/// one, the worker's other tasks move to another thread first. At most one such call per worker
/// runs at a time, which bounds their threads and the memory of parsed bodies.
pub async fn run<T>(bytes: usize, evaluate: impl FnOnce() -> T) -> T {
    if bytes as u64 <= SMALL_BYTES_MAX {
        return evaluate();
    }
    let runtime = Handle::current();
    // Simulations share a process, and must not wait for each other.
    if runtime.runtime_flavor() != RuntimeFlavor::MultiThread {
        return evaluate();
    }
    let _slot = Box::pin(Slot::take(runtime.metrics().num_workers())).await;
    blocking::run(evaluate)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_the_evaluation_of_a_large_message_but_no_second_one() {
        let ((started, has_started), (release, released)) =
            (mpsc::sync_channel(1), mpsc::sync_channel(1));
        let first = tokio::spawn(run(1 << 20, move || {
            started.send(()).unwrap();
            released.recv_timeout(Duration::from_secs(30)).is_ok()
        }));
        has_started.recv().unwrap();
        let others = tokio::spawn(async move {
            let large = tokio::time::timeout(POLL_INTERVAL * 5, run(1 << 20, || ())).await;
            run(100, || release.send(())).await.unwrap();
            large.is_err()
        });
        assert!(first.await.unwrap(), "the only worker was blocked");
        assert!(others.await.unwrap(), "two evaluations ran at once");
        run(1 << 20, || ()).await;
    }
}
