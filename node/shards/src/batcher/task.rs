//! Runs a partition's window within the future of its first call, for as long as no other call
//! depends on it. A single write thus needs no task, and its reply wakes the caller directly.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures_util::future::BoxFuture;
use kontiki_lock::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::RecvError;

use crate::Node;

const NAME: &str = "batcher";

/// The future of a window, until it is spawned.
#[derive(Default)]
pub(super) struct WindowTask(Mutex<TaskState>);

#[derive(Default)]
struct TaskState {
    /// `None` while the first caller creates or polls it, and after it has ended or was spawned.
    future: Option<BoxFuture<'static, ()>>,
    is_detached: bool,
}

impl WindowTask {
    /// Keeps the future for the first caller's next poll, or spawns it if it was detached.
    pub(super) fn put(&self, node: &Node, future: BoxFuture<'static, ()>) {
        let mut state = self.0.lock();
        if state.is_detached {
            drop(state);
            spawn(node, future);
        } else {
            state.future = Some(future);
        }
    }

    /// Makes the window independent of its first caller, which may never poll it again.
    pub(super) fn detach(&self, node: &Node) {
        let future = {
            let mut state = self.0.lock();
            state.is_detached = true;
            state.future.take()
        };
        if let Some(future) = future {
            spawn(node, future);
        }
    }

    fn take(&self) -> Option<BoxFuture<'static, ()>> {
        self.0.lock().future.take()
    }
}

fn spawn(node: &Node, future: BoxFuture<'static, ()>) {
    // Without a Tokio runtime the process is exiting.
    if Handle::try_current().is_ok() {
        node.spawn(NAME, future);
    }
}

/// Resolves to the response to a submitted call. Dropping it does not cancel the call.
pub struct Response<R> {
    pub(super) receiver: oneshot::Receiver<R>,
    /// Set for the first call of a window.
    pub(super) window: Option<(Arc<Node>, Arc<WindowTask>)>,
}

impl<R> Future for Response<R> {
    type Output = Result<R, RecvError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { receiver, window } = self.get_mut();
        if let Some((node, task)) = window.as_ref()
            && let Some(mut future) = task.take()
        {
            // Removes the waker, because Tokio wakes another thread for a task that wakes itself.
            let response = Pin::new(&mut *receiver).poll(&mut Context::from_waker(Waker::noop()));
            match catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context))) {
                Ok(Poll::Ready(())) => {}
                Ok(Poll::Pending) => task.put(node, future),
                // The panic must stop the node, as that of a spawned window does.
                Err(panic) => spawn(node, Box::pin(async move { resume_unwind(panic) })),
            }
            if response.is_ready() {
                return response;
            }
        }
        Pin::new(receiver).poll(context)
    }
}

impl<R> Drop for Response<R> {
    fn drop(&mut self) {
        if let Some((node, task)) = &self.window {
            task.detach(node);
        }
    }
}
