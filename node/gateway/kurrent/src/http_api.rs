//! The parts of KurrentDB's HTTP API that are served: the append of one event, for programs without
//! a gRPC client, and the probe on which containers wait. Atom feeds are not served.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::Either;
use http::header::{CONTENT_TYPE, LOCATION, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Version};
use kontiki_broker::events::event::NewEvent;
use kontiki_broker::events::request::Expected;
use kontiki_gateway::browser;
use kontiki_gateway::http::{BodyError, BodyLimits, ReasonPhrase, read_body};
use kontiki_gateway::peer_info::PeerInfo;
use percent_encoding::percent_decode_str;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, StdError};
use tonic::service::Routes;
use tonic::{Code, Status};

use crate::append::{self, Builder, Failure, Mismatch};
use crate::authentication::Authenticator;
use crate::error::status;
use crate::event::check_writable;
use crate::gateway::Gateway;
use crate::id;

/// Time allowed for a request's body to arrive.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The media types of a body that is one event's data.
const DATA_TYPES: [&str; 2] = ["application/json", "application/octet-stream"];

/// Passes gRPC calls to their services, and all other requests to the HTTP API.
#[derive(Clone)]
pub(crate) struct Dispatcher {
    pub(crate) grpc: Routes,
    pub(crate) http: Arc<HttpApi>,
}

impl<B> Service<Request<B>> for Dispatcher
where
    B: tonic::codegen::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<StdError>,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future =
        Either<<Routes as Service<Request<B>>>::Future, BoxFuture<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        // tonic checks neither, so a form on any web page could otherwise make a browser call it.
        let media_type = request.headers().get(CONTENT_TYPE);
        if request.version() == Version::HTTP_2
            && media_type.is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"))
            && !browser::is_from_page(request.headers())
        {
            return Either::Left(self.grpc.call(request));
        }
        let (api, request) = (Arc::clone(&self.http), request.map(Body::new));
        let responding: BoxFuture<Response<Body>, Infallible> =
            Box::pin(async move { Ok(Box::pin(api.respond(request)).await.map(Body::new)) });
        Either::Right(responding)
    }
}

pub(crate) struct HttpApi {
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) gateway: Arc<Gateway>,
}

impl HttpApi {
    async fn respond(&self, request: Request<Body>) -> Response<String> {
        let (head, body) = request.into_parts();
        let path = head.uri.path();
        if path == "/health/live" && [Method::GET, Method::HEAD].contains(&head.method) {
            return response(StatusCode::NO_CONTENT, "");
        }
        if browser::is_from_page(&head.headers) {
            return response(StatusCode::FORBIDDEN, browser::REFUSAL);
        }
        let name = path.strip_prefix("/streams/").filter(|it| !it.is_empty() && !it.contains('/'));
        let Some(name) = name.filter(|_| head.method == Method::POST) else {
            let message = "Of KurrentDB's HTTP API, Kontiki serves only POST /streams/NAME and GET \
                           /health/live: use a gRPC client";
            return response(StatusCode::NOT_IMPLEMENTED, message);
        };
        let Some(media_type) = data_type(&head.headers) else {
            let message = "the Content-Type must be application/json or application/octet-stream: \
                           send the data of one event, or use a gRPC client";
            return response(StatusCode::UNSUPPORTED_MEDIA_TYPE, message);
        };
        match Box::pin(self.append(&head, name, media_type, body)).await {
            Ok(revision) => {
                let location = format!("{path}/{revision}");
                with_header(response(StatusCode::CREATED, ""), LOCATION, &location)
            }
            Err(Failure::Conflict(failed)) => conflict(&failed),
            Err(Failure::TooLarge { message, .. }) => {
                response(StatusCode::PAYLOAD_TOO_LARGE, &message)
            }
            Err(Failure::Other(error)) => failure(&error),
        }
    }

    /// Appends the body to the stream with this percent-encoded name, and returns its revision.
    async fn append(
        &self,
        head: &Parts,
        name: &str,
        media_type: &str,
        body: Body,
    ) -> Result<u64, Failure> {
        let peer = head.extensions.get::<PeerInfo>().cloned().unwrap_or_default();
        peer.set_user_agent(&head.headers);
        let session = Box::pin(self.authenticator.authenticate(&head.headers, &peer)).await?;
        let (event, expected) = decode(&head.headers, name)?;
        let bytes_max = self.gateway.limits.message_bytes_max;
        let limits = BodyLimits {
            bytes_max,
            rejects_early: true,
            timeout: READ_TIMEOUT,
            memory_factor: 2,
            small_bytes: 0,
        };
        let memory = self.gateway.broker.memory();
        let read = read_body(body, &memory, limits).await;
        let (data, _share) = read.map_err(|error| body_failure(error, bytes_max))?;
        let mut builder = Builder::new(self.gateway.limits.message_bytes_max);
        builder.require(event.stream.clone(), expected);
        builder.push(NewEvent { data, content_type: media_type.to_owned(), ..event })?;
        let store = &self.gateway.store;
        let appended = Box::pin(append::one(&session, store, builder.finish())).await?;
        Ok(appended.streams.first().map_or(0, |(_, revision)| *revision))
    }
}

fn data_type(headers: &HeaderMap) -> Option<&'static str> {
    let given = headers.get(CONTENT_TYPE)?.to_str().ok()?.split(';').next()?.trim();
    DATA_TYPES.into_iter().find(|known| known.eq_ignore_ascii_case(given))
}

/// Returns an event without its data, and the state that its stream must have.
fn decode(headers: &HeaderMap, name: &str) -> Result<(NewEvent, Expected), Status> {
    let stream = percent_decode_str(name).decode_utf8();
    let stream = stream.map_err(|_| Status::invalid_argument("the stream name is not UTF-8"))?;
    check_writable(&stream)?;
    let event_type = header(headers, "EventType")?
        .ok_or_else(|| Status::invalid_argument("the request has no Kurrent-EventType header"))?;
    // The store generates a missing id.
    let id = header(headers, "EventId")?.map(id::parse).transpose()?;
    let version = header(headers, "ExpectedVersion")?.map(str::parse::<i64>);
    let expected = match version {
        None | Some(Ok(-2)) => Expected::Any,
        Some(Ok(-1)) => Expected::NoStream,
        Some(Ok(-4)) => Expected::Exists,
        Some(Ok(revision @ 0..)) => Expected::Revision(revision.cast_unsigned()),
        Some(_) => {
            return Err(Status::invalid_argument(
                "the expected version must be a revision, -1 (no stream), -2 (any) or -4 (exists)",
            ));
        }
    };
    let event = NewEvent {
        stream: stream.into_owned(),
        id: id.map(|id| id.to_string()).unwrap_or_default(),
        event_type: event_type.to_owned(),
        ..NewEvent::default()
    };
    Ok((event, expected))
}

/// Returns a header that has KurrentDB's prefix or EventStoreDB's.
fn header<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Status> {
    let find = |prefix: &str| headers.get(format!("{prefix}-{name}"));
    let text = find("Kurrent").or_else(|| find("ES")).map(|it| str::from_utf8(it.as_bytes()));
    text.transpose().map_err(|_| Status::invalid_argument(format!("the {name} is not UTF-8")))
}

fn body_failure(error: BodyError<Status>, bytes_max: usize) -> Failure {
    match error {
        BodyError::TooLarge => {
            let message = format!(
                "the event exceeds grpc.message_bytes_max = {bytes_max}: append a smaller one"
            );
            Failure::TooLarge { message, bytes: bytes_max.saturating_add(1), bytes_max }
        }
        BodyError::Timeout => Status::invalid_argument("timed out reading the body").into(),
        BodyError::Read(error) => Status::invalid_argument(error.message()).into(),
        BodyError::Memory(error) => status(error).into(),
    }
}

/// Clients recognize these refusals by their reason phrases.
fn conflict(failed: &[Mismatch]) -> Response<String> {
    let current = failed.first().filter(|_| !failed.iter().any(Mismatch::is_deleted));
    let (code, reason) = match current {
        Some(_) => (StatusCode::BAD_REQUEST, "Wrong expected EventNumber"),
        None => (StatusCode::GONE, "Stream deleted"),
    };
    let mut refusal = response(code, reason);
    refusal.extensions_mut().insert(ReasonPhrase::from_static(reason.as_bytes()));
    if let Some(mismatch) = current {
        for name in ["kurrent-currentversion", "es-currentversion"] {
            refusal.headers_mut().insert(name, HeaderValue::from(mismatch.actual_number()));
        }
    }
    refusal
}

fn failure(error: &Status) -> Response<String> {
    let code = match error.code() {
        // KurrentDB does not distinguish these.
        Code::Unauthenticated | Code::PermissionDenied => {
            let refusal = response(StatusCode::UNAUTHORIZED, error.message());
            return with_header(refusal, WWW_AUTHENTICATE, r#"Basic realm="Kontiki""#);
        }
        Code::InvalidArgument
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::NotFound
        | Code::AlreadyExists => StatusCode::BAD_REQUEST,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Ok
        | Code::Cancelled
        | Code::Unknown
        | Code::DeadlineExceeded
        | Code::Aborted
        | Code::Internal
        | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    };
    response(code, error.message())
}

fn response(code: StatusCode, text: &str) -> Response<String> {
    let mut response = Response::new(text.to_owned());
    *response.status_mut() = code;
    with_header(response, CONTENT_TYPE, "text/plain; charset=utf-8")
}

fn with_header(mut response: Response<String>, name: HeaderName, value: &str) -> Response<String> {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
    response
}

#[cfg(test)]
mod tests;
