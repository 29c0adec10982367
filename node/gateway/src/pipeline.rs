//! Pipelines a stream of requests: they start in arrival order, and responses are sent in
//! completion order or in request order.
//!
//! One task serves each stream. To bound its memory, it stops reading while too many requests are
//! in flight or have responses that the client has not read. A request's memory reservation is
//! released when it completes, even if its response is still unread. While the node is congested,
//! the task also stops reading once the requests in flight fill a [`WriteWindow`].

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, FuturesUnordered};
use futures_util::{FutureExt as _, Stream, StreamExt as _};
use kontiki_broker::WriteWindow;
use kontiki_broker::memory::Share;
use tokio::sync::mpsc;

/// Capacity of the response channel between a stream's task and its connection.
pub const RESPONSES_MAX: usize = 16;
/// The interval at which a paused stream checks whether the congestion has ended.
const CONGESTION_CHECK: Duration = Duration::from_millis(250);

/// Limits on the in-flight requests of one stream.
#[derive(Debug, Clone, Copy)]
pub struct PipelineLimits {
    /// Maximum number of requests in flight on one stream.
    pub requests: usize,
    /// Maximum total number of partitions or messages in the in-flight requests. A single request
    /// may exceed it.
    pub parts: usize,
    /// Maximum total size of the in-flight requests, in bytes. A single request may exceed it.
    pub bytes: usize,
}

/// The order in which responses are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResponseOrder {
    /// In completion order: a response is sent as soon as its request completes.
    Completion,
    /// In request order: a response is sent once its request and all earlier ones have completed.
    Arrival,
}

/// Handles the requests (`Q`) of one stream and produces their responses (`A`).
pub trait PipelineHandler<Q, A> {
    /// Returns the number of partitions or messages in a request.
    fn parts(&self, request: &Q) -> usize;

    /// Returns the size of a request in bytes, for the limits on in-flight bytes. With the default
    /// of 0, the size of its reservation counts.
    fn bytes(&self, _: &Q) -> usize {
        0
    }

    /// Returns the memory reservation for the request that was just read, to be held until that
    /// request completes. Called once per request, in order.
    fn take_reservation(&self) -> Option<Share> {
        None
    }

    /// See [`kontiki_broker::Session::is_congested`].
    fn is_congested(&self) -> bool;

    /// Starts a request and returns the future of its response. Requests take effect in the order
    /// of these calls.
    fn start(&self, request: Q) -> BoxFuture<'static, A>;
}

/// The requests of one stream that have started but are not yet answered.
enum InFlightRequests<F: Future> {
    Completion(FuturesUnordered<F>),
    Arrival(FuturesOrdered<F>),
}

impl<F: Future> InFlightRequests<F> {
    fn new(order: ResponseOrder) -> Self {
        match order {
            ResponseOrder::Completion => Self::Completion(FuturesUnordered::new()),
            ResponseOrder::Arrival => Self::Arrival(FuturesOrdered::new()),
        }
    }

    /// Returns the number of started requests whose responses have not been taken yet.
    fn len(&self) -> usize {
        match self {
            Self::Completion(all) => all.len(),
            Self::Arrival(all) => all.len(),
        }
    }

    fn push(&mut self, request: F) {
        match self {
            Self::Completion(all) => all.push(request),
            Self::Arrival(all) => all.push_back(request),
        }
    }

    async fn next(&mut self) -> Option<F::Output> {
        match self {
            Self::Completion(all) => all.next().await,
            Self::Arrival(all) => all.next().await,
        }
    }
}

/// The size of one or more in-flight requests.
#[derive(Debug, Clone, Copy, Default)]
struct RequestSize {
    parts: usize,
    bytes: usize,
}

/// The reason why no further requests are read from a client's stream.
enum CloseReason<E> {
    /// The client half-closed the stream.
    HalfClosed,
    /// Reading the next request failed, or the node is stopping.
    Failed(E),
}

/// Serves requests until the client half-closes the stream or `stopped` resolves. In-flight
/// requests are completed first; the output of `stopped` is then sent as the final error.
pub async fn serve<Q, A, E>(
    requests: impl Stream<Item = Result<Q, E>>,
    handler: impl PipelineHandler<Q, A>,
    stopped: impl Future<Output = E>,
    limits: PipelineLimits,
    order: ResponseOrder,
    responses: mpsc::Sender<Result<A, E>>,
) {
    tokio::pin!(requests, stopped);
    let mut in_flight = InFlightRequests::new(order);
    let mut finished: VecDeque<(RequestSize, A)> = VecDeque::new();
    let mut size = RequestSize::default();
    let (mut closed, mut window) = (None, WriteWindow::default());
    loop {
        let pending = in_flight.len() + finished.len();
        if closed.is_some() && pending == 0 {
            break;
        }
        let has_capacity = size.parts < limits.parts && size.bytes < limits.bytes;
        let is_paused = !window.is_open() && handler.is_congested();
        let can_read = pending < limits.requests && has_capacity && !is_paused;
        tokio::select! {
            () = responses.closed() => return,
            error = &mut stopped, if closed.is_none() => closed = Some(CloseReason::Failed(error)),
            request = requests.next(), if closed.is_none() && can_read => match request {
                Some(Ok(request)) => {
                    let (parts, bytes) = (handler.parts(&request).max(1), handler.bytes(&request));
                    size.parts += parts;
                    size.bytes += bytes;
                    let request_size = RequestSize { parts, bytes };
                    let reservation = handler.take_reservation();
                    let slot = window.start(match &reservation {
                        Some(share) if bytes == 0 => share.bytes(),
                        Some(_) | None => bytes,
                    });
                    in_flight.push(handler.start(request).map(move |response| {
                        drop(reservation);
                        (slot, request_size, response)
                    }));
                }
                Some(Err(error)) => closed = Some(CloseReason::Failed(error)),
                None => closed = Some(CloseReason::HalfClosed),
            },
            Some((slot, size, response)) = in_flight.next(), if pending > finished.len() => {
                window.finish(slot);
                finished.push_back((size, response));
            }
            () = async { tokio::time::sleep(CONGESTION_CHECK).await }, if is_paused => {}
            permit = responses.reserve(), if !finished.is_empty() => {
                let Ok(permit) = permit else { return };
                let (request_size, response) = finished.pop_front().expect("the branch requires a \
                     finished request");
                size.parts -= request_size.parts;
                size.bytes -= request_size.bytes;
                permit.send(Ok(response));
            }
        }
    }
    if let Some(CloseReason::Failed(error)) = closed {
        // The client may have disconnected.
        let _ = responses.send(Err(error)).await;
    }
}

#[cfg(test)]
mod tests;
