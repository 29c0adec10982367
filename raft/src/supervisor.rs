//! Starts the Raft tasks, and terminates the process when one panics.
//!
//! openraft does not monitor its tasks, so after a panic a replica would silently stop making
//! progress. To detect this, openraft spawns every task through [`Runtime`], which reports panics
//! to the [`Supervisor`] of the parent task.
//!
//! A panic while an entry is applied only halts its replica; see [`crate::replica`].

use std::any::Any;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use kontiki_storage::id::ShardId;
use openraft::impls::TokioRuntime;
use openraft::{AsyncRuntime, OptionalSend};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::error::FatalError;
use crate::host::FatalHook;
use crate::shard::Admission;
use crate::task_group::TaskGroup;

/// The tasks of openraft that share their replica's [`TaskGroup`], by a part of the type name of
/// their future, because openraft identifies them in no other way. Any other task runs alone:
/// those of the state machine and of snapshots wait for disk reads. The core can wait for a write
/// to the page cache, but the others have no new work meanwhile.
const GROUPED_TASKS: [&str; 6] = [
    "::RaftCore<",
    "::ReplicationCore<",
    "::HeartbeatWorker<",
    "::DeadlineNotifier<",
    "::StepDownWatcher<",
    "::io_completion_forwarder<",
];

tokio::task_local! {
    static CURRENT: Supervisor;
}

/// Reports panics in the Raft tasks of one replica, or in the tasks that all replicas share.
#[derive(Clone)]
pub(crate) struct Supervisor {
    shard: Option<ShardId>,
    fatal: FatalHook,
    admission: Arc<Admission>,
    group: TaskGroup,
}

impl Supervisor {
    pub(crate) fn new(fatal: FatalHook, admission: Arc<Admission>) -> Self {
        Self { shard: None, fatal, admission, group: TaskGroup::default() }
    }

    pub(crate) fn for_shard(&self, shard: ShardId) -> Self {
        Self { shard: Some(shard), group: TaskGroup::default(), ..self.clone() }
    }

    /// Runs `future` so that a panic in any task that openraft spawns from it is reported to this
    /// supervisor.
    pub(crate) fn scope<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), future)
    }

    pub(crate) fn spawn<F>(&self, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        tokio::spawn(self.supervise(task).map(|it| it.unwrap_or_else(|it| resume_unwind(it))))
    }

    /// Like [`Self::spawn`], for a task that waits for no disk read. The handle cannot abort it.
    pub(crate) fn spawn_grouped<F>(&self, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let (sender, result) = oneshot::channel();
        self.group.spawn(self.supervise(task).map(|it| drop(sender.send(it))));
        // This task only provides the handle. The sender is dropped if the runtime stops.
        tokio::spawn(async move {
            let Ok(result) = result.await else { return std::future::pending().await };
            result.unwrap_or_else(|panic| resume_unwind(panic))
        })
    }

    fn supervise<F: Future>(
        &self,
        task: F,
    ) -> impl Future<Output = std::thread::Result<F::Output>> + use<F> {
        let supervisor = self.clone();
        self.scope(
            AssertUnwindSafe(task)
                .catch_unwind()
                .map(move |result| result.inspect_err(|panic| supervisor.report(panic.as_ref()))),
        )
    }

    /// Reports a fatal error, which terminates the process.
    pub(crate) fn fail(&self, reason: String) {
        (self.fatal)(match self.shard {
            Some(shard) => FatalError::Raft { shard, reason },
            None => FatalError::Task(reason),
        });
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.admission.is_stopping()
    }

    fn report(&self, panic: &(dyn Any + Send)) {
        // Ignore panics during shutdown: Tokio's timers panic when the runtime stops, which is not
        // a failure.
        if self.is_stopping() {
            return;
        }
        self.fail(format!("a task panicked: {}", panic_message(panic)));
    }
}

/// Returns the text of a caught panic.
pub(crate) fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let owned = panic.downcast_ref::<String>().map(String::as_str);
    owned.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

/// The Tokio runtime for openraft, with supervised tasks.
#[derive(Debug)]
pub struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = JoinHandle<T>;
    type Sleep = tokio::time::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = tokio::time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = tokio::time::Timeout<T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let is_grouped = GROUPED_TASKS.iter().any(|it| std::any::type_name::<T>().contains(it));
        match CURRENT.try_with(Supervisor::clone) {
            Ok(supervisor) if is_grouped => supervisor.spawn_grouped(future),
            Ok(supervisor) => supervisor.spawn(future),
            Err(_) => tokio::spawn(future),
        }
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests;
