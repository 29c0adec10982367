//! The retry loop. A call tries the nodes in turn until one responds, and is retried where that is
//! safe.
//!
//! The loop works on type-erased messages and returns a boxed future, so that it is compiled once,
//! not for each method in each calling crate.

use std::marker::PhantomData;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_proto::unary::{self, Call, Incoming, Message, Method};
use kontiki_proto::v1;
use tonic::client::Grpc;
use tonic::{Request, Response, Status};

use crate::backoff::Retries;
use crate::security::Channel;
use crate::{Client, Error};

/// Time without a response after which a node is reported as unresponsive. The call keeps waiting,
/// because some calls are slow.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(3);

/// Whether a call may be retried after an attempt with an unknown outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// Always retry: the call is read-only or idempotent.
    Always,
    /// Retry only if the failed attempt is known to have changed nothing.
    IfNoEffect,
}

/// The settings of one call, which [`Caller::unary`] or [`Caller::custom`] then makes.
#[must_use]
pub(crate) struct Caller<'a> {
    client: &'a Client,
    retry_policy: RetryPolicy,
    /// The queue or topic whose leader is tried first.
    queue: Option<&'a str>,
    timeout: Duration,
}

type ErasedFuture<'a, E> = BoxFuture<'a, Result<Incoming, E>>;

/// Sends one attempt, with the metadata of the given request.
struct SendAttempt<'a>(Box<SendFn<'a>>);
type SendFn<'a> = dyn Fn(Channel, Request<()>) -> ErasedFuture<'a, Status> + Send + Sync + 'a;

/// The future of a call whose response is an `A`.
#[must_use]
pub(crate) struct ResponseFuture<'a, A>(ErasedFuture<'a, Error>, PhantomData<fn() -> A>);

impl<A: 'static> Future for ResponseFuture<'_, A> {
    type Output = Result<A, Error>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.get_mut().0.as_mut().poll(context) {
            Poll::Ready(Ok(response)) => Poll::Ready(Ok(response.downcast())),
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl<'a> Caller<'a> {
    /// Sets the timeout of each attempt.
    pub(crate) fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Tries the queue's leader first, if known. Any other node would have to forward the request.
    pub(crate) fn near(self, queue: &'a str) -> Self {
        if self.client.cache().is_stale(queue) {
            self.client.refresh_soon(&Arc::from(queue));
        }
        self.near_cached(Some(queue))
    }

    /// Like [`Caller::near`], but does not refresh stale metadata.
    pub(crate) fn near_cached(self, queue: Option<&'a str>) -> Self {
        Self { queue, ..self }
    }

    /// Calls a unary method, with the client's message size limits.
    pub(crate) fn unary<Q, A>(self, method: Method<Q, A>, request: Q) -> ResponseFuture<'a, A>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        ResponseFuture(self.start_unary(method.call(request)), PhantomData)
    }

    /// Makes each attempt with `send`, which can open a stream, add metadata or convert a status.
    pub(crate) fn custom<Q, A, F, Fut>(self, message: Q, send: F) -> ResponseFuture<'a, A>
    where
        Q: Clone + Send + Sync + 'a,
        A: Send + Sync + 'static,
        F: Fn(Channel, Request<Q>) -> Fut + Send + Sync + 'a,
        Fut: Future<Output = Result<Response<A>, Status>> + Send + 'a,
    {
        let send = SendAttempt(Box::new(move |channel, request| {
            let response = send(channel, request.map(|()| message.clone()));
            Box::pin(async move { Ok(Incoming::new(response.await?.into_inner())) })
        }));
        ResponseFuture(self.start(send), PhantomData)
    }

    #[inline(never)]
    fn start_unary(self, call: Call) -> ErasedFuture<'a, Error> {
        let bytes_max = self.client.options().message_bytes_max;
        self.start(SendAttempt(Box::new(move |channel, request| {
            let request = request.map(|()| call.clone());
            let mut grpc = Grpc::new(channel)
                .max_decoding_message_size(bytes_max)
                .max_encoding_message_size(bytes_max);
            Box::pin(async move { Ok(unary::send(&mut grpc, request).await?.into_inner()) })
        })))
    }

    #[inline(never)]
    fn start(self, send: SendAttempt<'a>) -> ErasedFuture<'a, Error> {
        Box::pin(self.client.retry(self.queue, self.timeout, self.retry_policy, send))
    }
}

impl Client {
    /// Prepares a call to any node, with the default timeout.
    pub(crate) fn call(&self, retry_policy: RetryPolicy) -> Caller<'_> {
        Caller { client: self, retry_policy, queue: None, timeout: self.request_timeout() }
    }

    /// Returns the timeout of one attempt.
    pub(crate) fn request_timeout(&self) -> Duration {
        Duration::from_millis(self.options().request_timeout_ms)
    }

    async fn retry(
        &self,
        queue: Option<&str>,
        timeout: Duration,
        retry_policy: RetryPolicy,
        send: SendAttempt<'_>,
    ) -> Result<Incoming, Error> {
        let mut retries = Retries::new(self.options());
        // Set once any attempt has an unknown outcome. The call may then have succeeded, whatever
        // later attempts report.
        let mut unknown = false;
        let finish = |unknown: bool, failure: Error| {
            if unknown { failure.after_unknown() } else { failure }
        };
        loop {
            let mut last = None;
            for address in self.cache().candidates_near(queue) {
                let attempt = pin!(self.attempt(&address, timeout, &send));
                // Calls to a queue may be long polls, so only other calls report a slow node.
                let response = if queue.is_none() {
                    self.report_if_slow(&address, attempt).await
                } else {
                    attempt.await
                };
                let failure = match response {
                    Ok(response) => {
                        self.shared.availability.on_response();
                        // Prefer this node for later calls. Calls for a queue are an exception,
                        // because they go to that queue's leader.
                        if queue.is_none() {
                            self.cache().prefer(&address);
                        }
                        return Ok(response);
                    }
                    Err(failure) => failure,
                };
                self.cache().avoid(&address);
                let safe = failure.surely_not_done() || retry_policy == RetryPolicy::Always;
                if !failure.is_retriable() {
                    self.shared.availability.on_response();
                }
                if !(safe && failure.is_retriable()) {
                    return Err(finish(unknown, failure));
                }
                self.shared.availability.on_failure(&failure);
                unknown |= !failure.surely_not_done();
                tracing::debug!(%address, error = %failure, "request failed; retrying");
                last = Some(failure);
                if retries.is_expired() {
                    break;
                }
            }
            let last = last.expect("there is at least one bootstrap address");
            if !retries.wait(&last).await {
                return Err(finish(unknown, last));
            }
        }
    }

    async fn attempt(
        &self,
        address: &Arc<str>,
        timeout: Duration,
        send: &SendAttempt<'_>,
    ) -> Result<Incoming, Error> {
        let channel = self.channel(address).await?;
        let mut request = Request::new(());
        request.set_timeout(timeout);
        let failure = match tokio::time::timeout(timeout, send.0(channel, request)).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(status)) => Error::from_status(&status, address),
            Err(_) => {
                let ms = timeout.as_millis();
                let message = format!("{address} did not respond within {ms} ms");
                Error::new(v1::ErrorKind::Unknown, message)
            }
        };
        if failure.is_transport_failure() {
            self.pool().discard(address);
        }
        Err(failure)
    }

    /// Awaits a response, and reports the node as unresponsive if it takes too long.
    async fn report_if_slow<T>(&self, address: &str, response: impl Future<Output = T>) -> T {
        tokio::pin!(response);
        if let Ok(response) = tokio::time::timeout(UNRESPONSIVE_AFTER, &mut response).await {
            return response;
        }
        let message = format!("{address} has not responded for {} s", UNRESPONSIVE_AFTER.as_secs());
        self.shared.availability.on_stall(&Error::new(v1::ErrorKind::Unavailable, message));
        response.await
    }
}
