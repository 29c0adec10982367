//! The query handler. Queries change nothing, so they need no unit of work.

use kontiki_client::{Client, Response, Verdict, WorkerOptions, v1};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::{Error, json, message};

/// Answers the queries in a queue until `stop` becomes true or its sender is dropped. `Q` is an
/// enum of the queries. The handler's error becomes the error of the reply.
///
/// # Errors
/// Same as [`Client::work`].
pub async fn serve_queries<Q, R, H, F>(
    client: &Client,
    queue: &str,
    options: WorkerOptions,
    stop: watch::Receiver<bool>,
    handler: H,
) -> Result<(), Error>
where
    Q: DeserializeOwned,
    R: Serialize + 'static,
    H: Fn(Q) -> F,
    F: Future<Output = Result<R, Error>> + Send + 'static,
{
    let work = move |request: v1::IncomingMessage| {
        let started = message::decode::<Q>(&request).map(&handler);
        answer(request, started)
    };
    Box::pin(client.work(queue, options, stop, work)).await?;
    Ok(())
}

async fn answer<R: Serialize, F: Future<Output = Result<R, Error>>>(
    request: v1::IncomingMessage,
    started: Result<F, Error>,
) -> Verdict {
    let result = match started {
        Ok(handler) => handler.await,
        Err(error) => Err(error),
    };
    match result.and_then(|result| json::encode(&result)) {
        Ok(body) => Verdict::Reply(Response::new(body)),
        Err(error) => message::refuse(&request, &error),
    }
}
