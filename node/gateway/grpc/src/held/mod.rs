//! Counts the memory of every gRPC call against the node's budget, [`Memory`].
//!
//! * `costs`: estimates the decoded size of a request from its encoded bytes
//! * `request`: reserves memory before a request is read, and releases it on completion
//! * `response`: counts a response until it is written, and passes it on in chunks
//!
//! One wrapper around each service sees the bytes of all its calls, so every method is covered. If
//! memory is low, a request with records waits and is then rejected, and new streams are rejected.
//! Acknowledgements and consumer reads continue.

mod answer;
mod costs;
mod request;

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use kontiki_broker::memory::{Memory, Purpose, Share};
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;

use self::answer::Answer;
pub(super) use self::costs::Costs;
pub(crate) use self::request::Charges;
use self::request::Incoming;

/// Base reservation of a unary call, for its state and buffers.
const CALL_BYTES: usize = 8 << 10;
/// Base reservation of a stream, for its tasks and one in-flight response chunk.
const STREAM_BYTES: usize = 64 << 10;

/// Methods that write records or messages. These are rejected first when memory is low.
const WRITES: [&str; 8] = [
    "/kontiki.v1.Log/Produce",
    "/kontiki.v1.Log/ProduceStream",
    "/kontiki.v1.Queue/Send",
    "/kontiki.v1.Queue/SendStream",
    "/kontiki.v1.Exchanges/Publish",
    "/kontiki.v1.Exchanges/PublishStream",
    "/kontiki.v1.Requests/Request",
    "/kontiki.v1.Requests/Reply",
];

/// The request/reply method, which keeps running long after its message is stored.
const REQUEST: &str = "/kontiki.v1.Requests/Request";

/// A service whose calls count against the memory budget.
#[derive(Clone)]
pub(super) struct Metered<S> {
    service: S,
    memory: Arc<Memory>,
    costs: Arc<Costs>,
    /// Maximum request size. The inner service rejects larger requests.
    request_bytes_max: usize,
}

impl<S> Metered<S> {
    pub(super) fn new(
        service: S,
        memory: &Arc<Memory>,
        costs: &Arc<Costs>,
        request_bytes_max: usize,
    ) -> Self {
        let (memory, costs) = (Arc::clone(memory), Arc::clone(costs));
        Self { service, memory, costs, request_bytes_max }
    }
}

impl<S: NamedService> NamedService for Metered<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for Metered<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
    S::Future: Unpin,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Answering<S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let path = request.uri().path();
        let Some(method) = self.costs.method(path) else {
            // Unknown method: the inner service returns the error.
            return Answering::Uncounted(self.service.call(request));
        };
        let writes = WRITES.contains(&path);
        let gives_back = method.streams || path == REQUEST;
        let (bytes, purpose) = match method.streams {
            true => (STREAM_BYTES, Purpose::Open),
            false => (CALL_BYTES, Purpose::Small),
        };
        let Some(share) = self.memory.take(bytes, purpose) else {
            let refusal = self.memory.refusal(bytes, purpose);
            return Answering::Refused(Some(super::error::plain_status(refusal).into_http()));
        };
        let charges = Charges::new(method.streams && !writes);
        let (mut parts, body) = request.into_parts();
        if gives_back {
            parts.extensions.insert(charges.clone());
        }
        let limits = request::Limits { request_bytes_max: self.request_bytes_max, writes };
        let (memory, costs) = (Arc::clone(&self.memory), Arc::clone(&self.costs));
        let body = Incoming::new(body, memory, costs, method.request, limits, charges.clone());
        let answering = self.service.call(http::Request::from_parts(parts, Body::new(body)));
        let (memory, streams) = (Arc::clone(&self.memory), method.streams);
        Answering::Counted { answering, held: Some(Held { memory, streams, charges, share }) }
    }
}

/// The memory that a call holds until its response is sent or its stream ends.
pub(super) struct Held {
    memory: Arc<Memory>,
    streams: bool,
    charges: Charges,
    share: Share,
}

/// The response future of a metered call.
pub(super) enum Answering<F> {
    Counted { answering: F, held: Option<Held> },
    Uncounted(F),
    Refused(Option<http::Response<Body>>),
}

impl<F> Future for Answering<F>
where
    F: Future<Output = Result<http::Response<Body>, Infallible>> + Unpin,
{
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.get_mut() {
            Self::Uncounted(answering) => Pin::new(answering).poll(context),
            Self::Refused(response) => Poll::Ready(Ok(response.take().unwrap_or_default())),
            Self::Counted { answering, held } => {
                let answered = std::task::ready!(Pin::new(answering).poll(context));
                let counted = answered.map(|response| match held.take() {
                    Some(held) => response.map(|body| Answer::body(body, held)),
                    None => response,
                });
                Poll::Ready(counted)
            }
        }
    }
}

#[cfg(test)]
#[path = "held_test.rs"]
mod tests;
