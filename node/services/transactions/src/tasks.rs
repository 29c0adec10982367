//! Runs steps of the commit protocol in their own tasks, so that they continue if the client
//! disconnects. Otherwise leases, keys and offsets would stay blocked until recovery frees them.

use std::sync::Arc;

use kontiki_base::{Error, spawn_for_request, task_output};
use tokio::sync::Semaphore;

/// Maximum number of such tasks on a node.
const TASKS_MAX: usize = 16_384;

/// Limits the tasks that outlive their requests.
#[derive(Debug)]
pub(crate) struct DetachedTasks(Arc<Semaphore>);

impl DetachedTasks {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(TASKS_MAX)))
    }

    /// Runs `work` to its end, even if the returned future is dropped. At the limit, `work` runs in
    /// the caller's task instead.
    pub(crate) async fn detach<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        let work = Box::pin(work);
        let Ok(permit) = Arc::clone(&self.0).try_acquire_owned() else { return work.await };
        let limited = async move {
            let _permit = permit;
            work.await
        };
        let canceled = || Error::outcome_unknown("a transaction while this node was shutting down");
        task_output(spawn_for_request(limited).await).unwrap_or_else(|| Err(canceled()))
    }

    /// Runs `work` without waiting for it. At the limit, it is dropped.
    pub(crate) fn spawn_optional(&self, work: impl Future + Send + 'static) {
        if let Ok(permit) = Arc::clone(&self.0).try_acquire_owned() {
            spawn_for_request(async move {
                let _permit = permit;
                work.await;
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    /// Drops the request after one poll, and returns whether its work still ends.
    async fn survives_drop(tasks: &DetachedTasks) -> bool {
        let (resume, resumed) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let request = tasks.detach(async move {
            resumed.await.unwrap();
            end.send(()).unwrap();
            Ok(())
        });
        assert_eq!(request.now_or_never(), None);
        resume.send(()).is_ok() && ended.await.is_ok()
    }

    #[tokio::test]
    async fn work_outlives_its_request_only_within_the_limit() {
        let tasks = DetachedTasks(Arc::new(Semaphore::new(1)));
        assert!(survives_drop(&tasks).await);
        let _held = Arc::clone(&tasks.0).acquire_owned().await.unwrap();
        assert!(!survives_drop(&tasks).await);
        assert_eq!(tasks.detach(async { Ok(7) }).await, Ok(7));
    }
}
