//! One connection to a node. It counts its open calls and can fail all of them at once.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::future::BoxFuture;
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// The state of a connection, shared by the pool, its channels and its open calls.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) transport: tonic::transport::Channel,
    pub(crate) opened_at: Instant,
    tasks: Tasks,
    open_calls: AtomicUsize,
    retired: AtomicBool,
}

impl Connection {
    pub(crate) fn new(transport: tonic::transport::Channel, tasks: Tasks) -> Self {
        Self {
            transport,
            opened_at: Instant::now(),
            tasks,
            open_calls: AtomicUsize::new(0),
            retired: AtomicBool::new(false),
        }
    }

    /// Counts a call as open until the result is dropped.
    pub(crate) fn begin_call(self: &Arc<Self>) -> OpenCall {
        self.open_calls.fetch_add(1, Ordering::Relaxed);
        OpenCall(Arc::clone(self))
    }

    pub(crate) fn has_open_calls(&self) -> bool {
        self.open_calls.load(Ordering::Relaxed) > 0
    }

    /// Asks the long-lived streams on this connection to finish their in-flight requests and then
    /// move to a new connection.
    pub(crate) fn retire(&self) {
        self.retired.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Relaxed)
    }

    /// Closes the socket. Open calls fail as after a reset: their outcome is unknown.
    pub(crate) fn abort(&self) {
        let tasks = self.tasks.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        for task in tasks.into_iter().flatten() {
            task.abort();
        }
    }
}

/// A call whose response has not been dropped yet.
#[derive(Debug)]
pub(crate) struct OpenCall(Arc<Connection>);

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.0.open_calls.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Spawns the background tasks of a connection and keeps their abort handles. Aborting the tasks is
/// the only way to close a tonic connection that is in use.
#[derive(Debug, Clone)]
pub(crate) struct Tasks(Arc<Mutex<Option<Vec<AbortHandle>>>>);

impl Tasks {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(Some(Vec::new()))))
    }
}

impl hyper::rt::Executor<BoxFuture<'static, ()>> for Tasks {
    fn execute(&self, future: BoxFuture<'static, ()>) {
        let task = tokio::spawn(future).abort_handle();
        let mut tasks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(tasks) = tasks.as_mut() else {
            task.abort();
            return;
        };
        // Remove finished tasks only when the vector is full, so that the amortized cost per task
        // is constant.
        if tasks.len() == tasks.capacity() {
            tasks.retain(|task| !task.is_finished());
            tasks.reserve(tasks.len());
        }
        tasks.push(task);
    }
}
