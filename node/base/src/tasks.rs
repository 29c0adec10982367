//! Named, supervised background tasks. A panic passes from each task to the owner of its set, and
//! so reaches the broker, which stops the node. Tasks without an owner report to the node's
//! [`Supervisor`] instead.

use std::any::Any;
use std::panic::{AssertUnwindSafe, resume_unwind};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinError, JoinHandle, JoinSet};

/// A set of tasks, which are aborted when it is dropped. The owner must keep calling
/// [`join_next`](Self::join_next) or [`take_finished`](Self::take_finished), which resume the panic
/// of a task with its name.
pub struct Tasks<T = ()>(JoinSet<T>);

impl<T> Default for Tasks<T> {
    fn default() -> Self {
        Self(JoinSet::new())
    }
}

impl<T: Send + 'static> Tasks<T> {
    /// Starts a task. It is boxed, so that Tokio's task code is not compiled for each future.
    pub fn spawn(&mut self, name: &'static str, task: BoxFuture<'static, T>) -> AbortHandle {
        self.0.spawn(async move {
            let outcome = AssertUnwindSafe(task).catch_unwind().await;
            outcome.unwrap_or_else(|panic| resume_named(name, &*panic))
        })
    }

    /// Starts a task that borrows its own clone of `service`.
    pub fn spawn_with<S: Clone + Send + Sync + 'static>(
        &mut self,
        name: &'static str,
        service: &S,
        run: fn(&S) -> BoxFuture<'_, T>,
    ) {
        let service = service.clone();
        self.spawn(name, Box::pin(async move { run(&service).await }));
    }

    /// Waits until a task returns, which is never if the set is empty. Cancel safe.
    pub async fn join_next(&mut self) -> T {
        while let Some(joined) = self.0.join_next().await {
            if let Some(output) = task_output(joined) {
                return output;
            }
        }
        std::future::pending().await
    }

    /// Removes the tasks that have ended, and returns the outputs of those that were not aborted.
    pub fn take_finished(&mut self) -> Vec<T> {
        std::iter::from_fn(|| self.0.try_join_next()).filter_map(task_output).collect()
    }

    /// Aborts all tasks, and waits until they are dropped.
    pub async fn shutdown(&mut self) {
        self.0.shutdown().await;
    }
}

/// Reports the panics of tasks that start on demand, such as a queue's dispatcher. Unlike those of
/// [`Tasks`], they are not aborted, so they can still answer their requests during shutdown.
#[derive(Clone, Default)]
pub struct Supervisor {
    first_panic: watch::Sender<Option<String>>,
}

impl Supervisor {
    /// Starts a task. It is not registered, because some start for each batch.
    pub fn spawn(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        self.spawn_boxed(name, Box::pin(task))
    }

    /// Tokio generates hundreds of functions for each type of task, so all tasks have one type.
    fn spawn_boxed(&self, name: &'static str, task: BoxFuture<'static, ()>) -> JoinHandle<()> {
        let supervisor = self.clone();
        tokio::spawn(AssertUnwindSafe(task).catch_unwind().map(move |outcome| {
            outcome.unwrap_or_else(|panic| supervisor.report(name, &*panic));
        }))
    }

    fn report(&self, name: &str, panic: &(dyn Any + Send)) {
        // Later panics may only be consequences of the first.
        self.first_panic.send_modify(|first| {
            first.get_or_insert_with(|| named_message(name, panic));
        });
    }

    /// Waits until a task has panicked, and resumes its panic.
    pub async fn run(&self) {
        let mut panics = self.first_panic.subscribe();
        let first = panics.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        resume_unwind(Box::new(first.expect("the supervisor holds the sender")))
    }
}

/// Starts a task that completes one request. As in the request's handler, a panic fails only that
/// request. If other requests depend on the task, use `Node::spawn`.
pub fn spawn_for_request<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tokio::spawn(task.boxed())
}

/// Returns a task's output, or `None` if the task was aborted. Resumes its panic.
pub fn task_output<T>(joined: Result<T, JoinError>) -> Option<T> {
    match joined {
        Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
        joined => joined.ok(),
    }
}

/// Prefixes a panic's message with `name`. Unlike `panic!`, it does not run the panic hook again.
fn resume_named(name: &str, panic: &(dyn Any + Send)) -> ! {
    resume_unwind(Box::new(named_message(name, panic)))
}

fn named_message(name: &str, panic: &(dyn Any + Send)) -> String {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let message = formatted.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
    format!("{name}: {message}")
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn a_panic_reaches_the_owner_with_the_names_of_its_tasks() {
        let (mut outer, mut inner) = (Tasks::<()>::default(), Tasks::<()>::default());
        inner.spawn("sweep", Box::pin(async { panic!("broken") }));
        outer.spawn("compaction", Box::pin(async move { inner.join_next().await }));
        let error = tokio::spawn(async move { outer.join_next().await }).await.unwrap_err();
        assert!(error.to_string().contains("compaction: sweep: broken"), "{error}");
    }

    #[tokio::test]
    async fn the_supervisor_resumes_only_the_first_panic() {
        let supervisor = Supervisor::default();
        supervisor.spawn("aborted", pending()).abort();
        supervisor.spawn("finished", async {}).await.unwrap();
        assert_eq!(supervisor.run().now_or_never(), None);
        for name in ["first", "second"] {
            supervisor.spawn(name, async { panic!("broken") }).await.unwrap();
        }
        let error = tokio::spawn(async move { supervisor.run().await }).await.unwrap_err();
        assert!(error.to_string().contains("first: broken"), "{error}");
    }

    #[tokio::test]
    async fn an_aborted_task_has_no_output() {
        let mut tasks = Tasks::<u8>::default();
        tasks.spawn("aborted", Box::pin(pending::<u8>())).abort();
        tasks.spawn("finished", Box::pin(async { 7_u8 }));
        assert_eq!(tasks.join_next().await, 7);
        assert_eq!(tasks.join_next().now_or_never(), None);
    }

    #[tokio::test]
    async fn shutdown_releases_the_service() {
        let (mut tasks, service) = (Tasks::<()>::default(), Arc::new(()));
        tasks.spawn_with("idle", &service, |_| Box::pin(pending::<()>()));
        assert_eq!(Arc::strong_count(&service), 2);
        tasks.shutdown().await;
        assert_eq!(Arc::strong_count(&service), 1);
    }
}
