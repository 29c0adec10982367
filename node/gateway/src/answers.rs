//! Pipelines a stream of requests: they start in arrival order, and responses are sent in
//! completion order or in request order.
//!
//! Each stream has one task with bounded memory. It stops reading while too many requests are in
//! flight, counting those whose responses wait for a slow client. A buffered response holds none of
//! the node's memory budget for writes.

use std::collections::VecDeque;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, FuturesUnordered};
use futures_util::{FutureExt as _, Stream, StreamExt as _};
use kontiki_broker::memory::Share;
use tokio::sync::mpsc;

/// Capacity of the response channel between a stream's task and its connection.
pub const ANSWERS: usize = 16;

/// Limits on the in-flight requests of one stream.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// Maximum number of requests.
    pub requests: usize,
    /// Maximum total number of partitions or messages. One request is always allowed.
    pub parts: usize,
    /// Maximum total size in bytes. One request is always allowed.
    pub bytes: usize,
}

/// The order in which responses are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// As soon as the request completes.
    AsFinished,
    /// Once the request and all earlier requests have completed.
    AsAsked,
}

/// Handles the requests (`Q`) of one stream and produces their responses (`A`).
pub trait Serve<Q, A> {
    /// Returns the number of partitions or messages in a request.
    fn parts(&self, request: &Q) -> usize;

    /// Returns the size of a request in bytes. Needed only if no other limit bounds memory use.
    fn bytes(&self, _: &Q) -> usize {
        0
    }

    /// Takes the memory reservation of the request that was read last, which is held until that
    /// request completes. Called once per request, in order.
    fn charge(&self) -> Option<Share> {
        None
    }

    /// Starts a request, which fixes its order, and returns the future of its response.
    fn start(&self, request: Q) -> BoxFuture<'static, A>;
}

/// Requests that have started.
enum UnderWay<F: Future> {
    AsFinished(FuturesUnordered<F>),
    AsAsked(FuturesOrdered<F>),
}

impl<F: Future> UnderWay<F> {
    fn new(order: Order) -> Self {
        match order {
            Order::AsFinished => Self::AsFinished(FuturesUnordered::new()),
            Order::AsAsked => Self::AsAsked(FuturesOrdered::new()),
        }
    }

    /// Returns the number of requests that `next` has not returned yet.
    fn len(&self) -> usize {
        match self {
            Self::AsFinished(all) => all.len(),
            Self::AsAsked(all) => all.len(),
        }
    }

    fn push(&mut self, request: F) {
        match self {
            Self::AsFinished(all) => all.push(request),
            Self::AsAsked(all) => all.push_back(request),
        }
    }

    async fn next(&mut self) -> Option<F::Output> {
        match self {
            Self::AsFinished(all) => all.next().await,
            Self::AsAsked(all) => all.next().await,
        }
    }
}

/// The size of one or more in-flight requests.
#[derive(Debug, Clone, Copy, Default)]
struct Size {
    parts: usize,
    bytes: usize,
}

/// The reason why the stream reads no further requests.
enum Closed<E> {
    /// The client half-closed the stream.
    ByClient,
    /// Reading failed, or the node is stopping.
    Because(E),
}

/// Serves requests until the client half-closes the stream or `stopped` resolves. In-flight
/// requests are completed first; the output of `stopped` is then sent as the final error.
pub async fn serve<Q, A, E>(
    requests: impl Stream<Item = Result<Q, E>>,
    service: impl Serve<Q, A>,
    stopped: impl Future<Output = E>,
    bounds: Bounds,
    order: Order,
    answers: mpsc::Sender<Result<A, E>>,
) {
    tokio::pin!(requests, stopped);
    let mut under_way = UnderWay::new(order);
    let mut finished: VecDeque<(Size, A)> = VecDeque::new();
    let mut size = Size::default();
    let mut closed = None;
    loop {
        let unanswered = under_way.len() + finished.len();
        if closed.is_some() && unanswered == 0 {
            break;
        }
        let has_room = size.parts < bounds.parts && size.bytes < bounds.bytes;
        let room = unanswered < bounds.requests && has_room;
        tokio::select! {
            () = answers.closed() => return,
            told = &mut stopped, if closed.is_none() => closed = Some(Closed::Because(told)),
            request = requests.next(), if closed.is_none() && room => match request {
                Some(Ok(request)) => {
                    let (parts, bytes) = (service.parts(&request).max(1), service.bytes(&request));
                    size.parts += parts;
                    size.bytes += bytes;
                    let own = Size { parts, bytes };
                    let charge = service.charge();
                    under_way.push(service.start(request).map(move |answer| {
                        drop(charge);
                        (own, answer)
                    }));
                }
                Some(Err(error)) => closed = Some(Closed::Because(error)),
                None => closed = Some(Closed::ByClient),
            },
            Some(answer) = under_way.next(), if unanswered > finished.len() => {
                finished.push_back(answer);
            }
            permit = answers.reserve(), if !finished.is_empty() => {
                let Ok(permit) = permit else { return };
                let (own, answer) = finished.pop_front().expect("the branch requires a finished \
                     request");
                size.parts -= own.parts;
                size.bytes -= own.bytes;
                permit.send(Ok(answer));
            }
        }
    }
    if let Some(Closed::Because(error)) = closed {
        // The client may have disconnected.
        let _ = answers.send(Err(error)).await;
    }
}

#[cfg(test)]
#[path = "answers_test.rs"]
mod tests;
