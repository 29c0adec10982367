//! Combines concurrent appends into `AppendBatch` calls, with several in flight. It does not retry
//! an append that may have been stored; its caller does.

use std::sync::Arc;

use kontiki_proto::v1::events_client::methods;
use kontiki_proto::{codec, v1};
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::append::AppendError;
use super::service::Service;
use crate::Error;
use crate::client::RetryPolicy;

/// Maximum number of calls in flight. Appends accumulate while all are in use.
const CALLS_MAX: usize = 8;
/// Maximum number of appends in a call. It is below the API's limit, so that about a thousand
/// concurrent appends still form several calls that overlap.
const BATCH_APPENDS_MAX: usize = 256;
/// Maximum size of a call with several appends. A larger append is sent alone, so that it cannot
/// make others exceed a message size limit.
const BATCH_BYTES_MAX: usize = 512 << 10;
/// Maximum number of appends that wait for a call.
const QUEUE_MAX: usize = CALLS_MAX * BATCH_APPENDS_MAX;

type AppendResult = Result<v1::AppendResponse, AppendError>;

#[derive(Debug)]
struct Job {
    request: Arc<v1::AppendRequest>,
    result_tx: oneshot::Sender<AppendResult>,
}

/// A handle to the background task, which ends when the handle is dropped.
#[derive(Debug)]
pub(super) struct Batcher(mpsc::Sender<Job>);

impl Batcher {
    pub(super) fn spawn(service: Service) -> Self {
        let (sender, jobs) = mpsc::channel(QUEUE_MAX);
        tokio::spawn(run(service, jobs));
        Self(sender)
    }

    pub(super) async fn append(&self, request: Arc<v1::AppendRequest>) -> AppendResult {
        let (result_tx, result_rx) = oneshot::channel();
        // If the task has stopped, the job is dropped and `result_rx` reports that.
        let _ = self.0.send(Job { request, result_tx }).await;
        result_rx.await.unwrap_or_else(|_| Err(no_result()))
    }
}

async fn run(service: Service, mut jobs: mpsc::Receiver<Job>) {
    let calls = Arc::new(Semaphore::new(CALLS_MAX));
    let mut next = jobs.recv().await;
    while let Some(first) = next.take() {
        let Ok(permit) = Arc::clone(&calls).acquire_owned().await else { return };
        // Lets the callers that one response has woken add their next appends.
        tokio::task::yield_now().await;
        let mut bytes = codec::encoded_len(&*first.request);
        let mut batch = vec![first];
        while let Ok(job) = jobs.try_recv() {
            bytes += codec::encoded_len(&*job.request);
            if bytes > BATCH_BYTES_MAX || batch.len() == BATCH_APPENDS_MAX {
                next = Some(job);
                break;
            }
            batch.push(job);
        }
        let service = service.clone();
        tokio::spawn(async move {
            send(&service, batch).await;
            drop(permit);
        });
        if next.is_none() {
            next = jobs.recv().await;
        }
    }
}

async fn send(service: &Service, batch: Vec<Job>) {
    let request = v1::AppendBatchRequest {
        appends: batch.iter().map(|job| v1::AppendRequest::clone(&job.request)).collect(),
    };
    match service.call(RetryPolicy::IfNoEffect).unary(methods::append_batch, request).await {
        Ok(response) => {
            for (job, result) in batch.into_iter().zip(response.results) {
                let _ = job.result_tx.send(match result.error {
                    Some(error) => {
                        Err(AppendError { error: error.into(), conflicts: result.conflicts })
                    }
                    None => result.appended.ok_or_else(no_result),
                });
            }
        }
        Err(error) => {
            for job in batch {
                let _ = job.result_tx.send(Err(error.clone().into()));
            }
        }
    }
}

fn no_result() -> AppendError {
    Error::new(v1::ErrorKind::Unknown, "the append ended without a result: repeat it").into()
}
