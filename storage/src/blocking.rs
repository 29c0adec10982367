//! Runs blocking disk I/O without stalling the other tasks of a Tokio worker.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs the blocking function `call` on this thread. On a Tokio worker, its other tasks move to
/// another thread first, so that a hanging disk cannot block all tasks.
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
