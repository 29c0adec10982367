//! Runs blocking disk I/O without stalling the other tasks of a Tokio worker.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `call` on this thread. On a Tokio worker, the other tasks move to another thread first: a
/// few hanging syncs would otherwise block all workers, including the disk stall detection.
pub fn run<T>(call: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(call),
        Ok(_) | Err(_) => call(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier};

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn more_calls_than_workers_can_block() {
        let barrier = Arc::new(Barrier::new(3));
        let wait = || {
            let barrier = Arc::clone(&barrier);
            tokio::spawn(async move { super::run(|| barrier.wait().is_leader()) })
        };
        for task in [wait(), wait(), wait()] {
            task.await.unwrap();
        }
    }
}
