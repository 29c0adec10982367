//! Counts the memory of every gRPC call against the node's budget, [`Memory`].
//!
//! * `costs`: estimates the decoded size of a request from its encoded bytes
//! * `gzip`: decompresses requests first, so that their real size counts
//! * `request`: reserves memory before a request is read, and releases it on completion
//! * `response`: reserves memory for a response until it is written, and sends it in chunks
//!
//! Each gRPC service is wrapped as a whole, so every method is covered. If memory is low, new
//! streams are rejected, and writes wait for memory before they are rejected. Acknowledgements and
//! consumer reads continue.

mod costs;
mod gzip;
mod request;
mod response;

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use kontiki_broker::memory::{Memory, Purpose, Share};
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;

pub use self::costs::DecodeCosts;
use self::request::MeteredRequest;
pub use self::request::Reservations;
use self::response::MeteredResponse;

/// Memory reserved for each unary call, for its state and buffers.
const CALL_BYTES: usize = 8 << 10;
/// Memory reserved for each streaming call, for its tasks and one in-flight response chunk.
pub(crate) const STREAM_BYTES: usize = 64 << 10;
/// The header that names the compression of a call's requests.
const ENCODING_HEADER: &str = "grpc-encoding";

/// Methods that write records or messages. These are rejected first when memory is low.
const WRITE_METHODS: [&str; 13] = [
    "/kontiki.v1.Mirrors/AppendMirror",
    "/kontiki.v1.Log/Produce",
    "/kontiki.v1.Log/ProduceStream",
    "/kontiki.v1.Queue/Send",
    "/kontiki.v1.Queue/SendStream",
    "/kontiki.v1.Exchanges/Publish",
    "/kontiki.v1.Exchanges/PublishStream",
    "/kontiki.v1.Requests/Request",
    "/kontiki.v1.Requests/Reply",
    "/kontiki.v1.Transactions/Commit",
    "/kontiki.v1.Transactions/Prepare",
    "/kontiki.v1.Events/Append",
    "/kontiki.v1.Events/AppendBatch",
];

/// The gRPC method for request/reply. Its memory is released once the request is stored, because
/// waiting for the reply can take long.
const REQUEST_REPLY_METHOD: &str = "/kontiki.v1.Requests/Request";

/// A service whose calls count against the memory budget.
#[derive(Clone)]
pub struct Metered<S> {
    service: S,
    memory: Arc<Memory>,
    costs: Arc<DecodeCosts>,
    /// Maximum request size. The inner service rejects larger requests.
    request_bytes_max: usize,
    write_methods: &'static [&'static str],
}

impl<S> Metered<S> {
    /// Wraps a service, which must reject requests above `request_bytes_max` itself.
    pub fn new(
        service: S,
        memory: &Arc<Memory>,
        costs: &Arc<DecodeCosts>,
        request_bytes_max: usize,
    ) -> Self {
        let (memory, costs) = (Arc::clone(memory), Arc::clone(costs));
        Self { service, memory, costs, request_bytes_max, write_methods: &WRITE_METHODS }
    }

    /// Sets the paths of the methods that store data, for a service of another API.
    #[must_use]
    pub fn with_write_methods(self, write_methods: &'static [&'static str]) -> Self {
        Self { write_methods, ..self }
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
    type Future = MeteredFuture<S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let path = request.uri().path();
        let Some(method) = self.costs.method(path) else {
            // Unknown method: the inner service returns the error.
            return MeteredFuture::Uncounted(self.service.call(request));
        };
        let writes = self.write_methods.contains(&path);
        let releases_early = method.streams || path == REQUEST_REPLY_METHOD;
        let (bytes, purpose) = match method.streams {
            true => (STREAM_BYTES, Purpose::Open),
            false => (CALL_BYTES, Purpose::Small),
        };
        let share = match writes && !releases_early {
            // The overhead of small writes counts against the limit of producers.
            true => Some(self.memory.force_reserve(bytes)),
            false => self.memory.try_reserve(bytes, purpose),
        };
        let Some(share) = share else {
            let rejection = self.memory.limit_error(bytes, purpose);
            return MeteredFuture::Rejected(Some(
                super::error::plain_status(rejection).into_http(),
            ));
        };
        let reservations = Reservations::new(method.streams && !writes);
        let (mut parts, mut body) = request.into_parts();
        if releases_early {
            parts.extensions.insert(reservations.clone());
        }
        let limits = request::Limits { request_bytes_max: self.request_bytes_max, writes };
        let mut decompressed = None;
        if parts.headers.get(ENCODING_HEADER).is_some_and(|encoding| encoding == "gzip") {
            parts.headers.remove(ENCODING_HEADER);
            let shares = Reservations::new(false);
            body = gzip::decompress(body, Arc::clone(&self.memory), limits, shares.clone());
            decompressed = Some(shares);
        }
        let (memory, costs) = (Arc::clone(&self.memory), Arc::clone(&self.costs));
        let body = MeteredRequest::new(
            body,
            memory,
            costs,
            method.request,
            limits,
            reservations.clone(),
            decompressed,
        );
        let future = self.service.call(http::Request::from_parts(parts, Body::new(body)));
        let (memory, streams) = (Arc::clone(&self.memory), method.streams);
        MeteredFuture::Counted {
            future,
            reservation: Some(CallReservation { memory, streams, reservations, share }),
        }
    }
}

/// The memory reserved for a gRPC call until its response is sent or its stream ends.
pub struct CallReservation {
    memory: Arc<Memory>,
    streams: bool,
    reservations: Reservations,
    share: Share,
}

/// The response future of a metered call.
pub enum MeteredFuture<F> {
    Counted { future: F, reservation: Option<CallReservation> },
    Uncounted(F),
    Rejected(Option<http::Response<Body>>),
}

impl<F> Future for MeteredFuture<F>
where
    F: Future<Output = Result<http::Response<Body>, Infallible>> + Unpin,
{
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let polled = match self.get_mut() {
            Self::Uncounted(future) => Pin::new(future).poll(context),
            Self::Rejected(response) => Poll::Ready(Ok(response.take().unwrap_or_default())),
            Self::Counted { future, reservation } => {
                let result = std::task::ready!(Pin::new(future).poll(context));
                let counted = result.map(|response| match reservation.take() {
                    Some(reservation) => {
                        response.map(|body| MeteredResponse::wrap(body, reservation))
                    }
                    None => response,
                });
                Poll::Ready(counted)
            }
        };
        if let Poll::Ready(Ok(response)) = &polled {
            record_status(response.headers());
        }
        polled
    }
}

/// Records the status in the call's span, which ends with the response's headers. These have a
/// status only if the call has failed.
fn record_status(headers: &http::HeaderMap) {
    use tonic::Code::{DataLoss, DeadlineExceeded, Internal, Unavailable, Unimplemented, Unknown};
    let span = tracing::Span::current();
    if span.is_disabled() {
        return;
    }
    let status = headers.get("grpc-status");
    let code = status.map_or(tonic::Code::Ok, |it| tonic::Code::from_bytes(it.as_bytes()));
    span.record("rpc.grpc.status_code", i64::from(i32::from(code)));
    // OpenTelemetry counts only these as errors of a server.
    if [Unknown, DeadlineExceeded, Unimplemented, Internal, Unavailable, DataLoss].contains(&code) {
        span.record("otel.status_code", "error");
    }
}

#[cfg(test)]
mod tests;
