//! Runs blocking disk I/O without stalling the other tasks of a Tokio worker.

use std::cell::Cell;

use kontiki_lock::{Mutex, MutexGuard};
use tokio::runtime::{Handle, RuntimeFlavor};

thread_local! {
    static IS_ALLOWED: Cell<bool> = const { Cell::new(false) };
}

/// Restores the previous value of [`IS_ALLOWED`], also after a panic.
struct Section(bool);

impl Drop for Section {
    fn drop(&mut self) {
        IS_ALLOWED.set(self.0);
    }
}

/// Runs the blocking function `call` on this thread. On a Tokio worker, its other tasks move to
/// another thread first, so that a hanging disk cannot block all tasks.
pub fn run<T>(call: impl FnOnce() -> T) -> T {
    let _section = Section(IS_ALLOWED.replace(true));
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(call),
        Ok(_) | Err(_) => call(),
    }
}

/// Whether this thread is inside [`run`].
pub(crate) fn is_allowed() -> bool {
    IS_ALLOWED.get()
}

/// Locks a mutex whose holder may be waiting for the disk.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.try_lock().unwrap_or_else(|| run(|| mutex.lock()))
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
