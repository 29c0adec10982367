//! HTTP request handling: authentication, body limits and response encoding.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, StreamExt as _, future, stream};
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode, header};
use kontiki_amqp::topology::is_remote_guest;
use kontiki_broker::memory::{Purpose, Share};
use kontiki_gateway::authorization::Authorization;
use kontiki_gateway::browser;
use kontiki_gateway::http::{
    BodyError, BodyLimits, Continuation, Handler, Incoming, Peer, ResponseFuture, evictable,
    read_body,
};
use kontiki_gateway::peer_info::PeerInfo;
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use tokio::sync::mpsc;

use crate::call::{RequestContext, Tag};
use crate::output::{CHUNK_BYTES, Output};
use crate::response::{ApiError, ApiResponse, Result};
use crate::{Gateway, health, multipart, routes};

/// Approximate ratio of the memory of parsed JSON to the size of its text.
const PARSED_FACTOR: usize = 12;
/// Memory reserved for a response before its request is processed. This slows down clients that do
/// not read their responses.
const RESPONSE_BYTES: usize = 16 << 10;

impl Handler for Gateway {
    fn handle<'a>(&'a self, request: Request<Incoming>, peer: &'a Peer) -> ResponseFuture<'a> {
        self.dispatch(request, peer).map(move |result| self.response(result, peer)).boxed()
    }
}

impl Gateway {
    async fn dispatch(&self, request: Request<Incoming>, peer: &Peer) -> Result {
        let (head, body) = request.into_parts();
        let path = head.uri.path().strip_prefix("/api/").ok_or_else(|| {
            let reason = "this port has no web UI, only the management API under /api/";
            ApiError::new(StatusCode::NOT_FOUND, reason)
        })?;
        let call = self.authenticate(&head, &peer.info).await?;
        let decoded = path.strip_suffix('/').unwrap_or(path).split('/').map(|part| {
            percent_decode_str(part)
                .decode_utf8()
                .map_err(|_| ApiError::bad_request("path is not valid UTF-8"))
        });
        let decoded = decoded.collect::<Result<Vec<_>>>()?;
        let path: Vec<&str> = decoded.iter().map(|part| &**part).collect();
        if let ["health", "checks", check @ ..] | ["healthchecks", check @ ..] = &path[..] {
            return health::check(&call, check);
        }
        // Clients of this API do not retry after status 503.
        call.session.await_catalog_lease().await;
        let content_type = head.headers.get(header::CONTENT_TYPE).and_then(|it| it.to_str().ok());
        let is_import = matches!(path[..], ["definitions" | "all-configuration", ..]);
        let boundary = content_type.and_then(multipart::boundary).filter(|_| is_import);
        let (body, _share) = self.read(body, boundary).await?;
        let _permit = self.request_permits.acquire().await.expect("the semaphore is never closed");
        let _reservation = self.broker.memory().reserve(RESPONSE_BYTES, Purpose::Read).await?;
        match head.method.as_str() {
            "GET" | "HEAD" => {
                let path: Vec<String> = path.iter().map(|part| (*part).to_owned()).collect();
                Box::pin(get(call, path, peer.clone())).await
            }
            "PUT" => Box::pin(routes::put(&call, &path, &body)).await,
            "POST" => Box::pin(routes::post(&call, &path, &body)).await,
            "DELETE" => {
                Box::pin(routes::delete(&call, &path)).await.map(|()| ApiResponse::NoContent)
            }
            _ => Err(ApiError::new(StatusCode::METHOD_NOT_ALLOWED, "use GET, PUT, POST or DELETE")),
        }
    }

    async fn authenticate(&self, head: &Parts, peer: &PeerInfo) -> Result<RequestContext> {
        // Although it is a GET, the aliveness test declares a queue and sends a message.
        let path = percent_decode_str(head.uri.path()).decode_utf8_lossy();
        let is_test = path.contains("/aliveness-test/") && browser::is_from_browser(&head.headers);
        if is_test || browser::is_from_page(&head.headers) {
            return Err(ApiError::new(StatusCode::FORBIDDEN, browser::REFUSAL));
        }
        let (authorization, from) = (
            Authorization::from_headers(&head.headers)?,
            peer.remote_address().map(|from| from.ip()),
        );
        let authenticator =
            self.broker.authenticator().with_protocol(self.listener.protocol.name());
        let client =
            authenticator.authenticate(authorization.credentials(peer), from).await?.client;
        if is_remote_guest(&client) {
            let session = self.broker.session(self.listener.clone(), client);
            session.audit_denial("login", "user", "guest");
            return Err(ApiError::new(
                StatusCode::UNAUTHORIZED,
                "User can only log in via localhost",
            ));
        }
        peer.charge_to(&client)?;
        client.usage().map_or(Ok(()), |usage| usage.request())?;
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let call = RequestContext {
            broker: self.broker.clone(),
            hosts: self.hosts.clone(),
            session: self.broker.session(self.listener.clone(), client),
            ports: Arc::clone(&self.ports),
            query: query.into_owned().collect(),
            method: head.method.clone(),
            uri: head.uri.clone(),
            reason: head.headers.get("x-reason").and_then(|it| it.to_str().ok()).map(str::to_owned),
        };
        call.require_tag(Tag::Management)?;
        Ok(call)
    }

    /// Reads a JSON object: the body, or with a `boundary`, the file that a form uploads.
    async fn read(&self, body: Incoming, boundary: Option<&str>) -> Result<(Value, Share)> {
        let (memory, max) = (self.broker.memory(), self.options.request_bytes_max);
        let limits = BodyLimits {
            bytes_max: max,
            rejects_early: false,
            timeout: Duration::from_millis(self.options.read_timeout_ms),
            memory_factor: PARSED_FACTOR,
            small_bytes: 0,
        };
        let (text, share) =
            read_body(body, &memory, limits).await.map_err(|error| match error {
                BodyError::TooLarge => {
                    let reason = format!(
                        "request body exceeds the limit of {max} bytes: split it, or raise \
                         management.request_bytes_max"
                    );
                    ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, reason)
                }
                BodyError::Timeout => {
                    ApiError::new(StatusCode::REQUEST_TIMEOUT, "timed out reading the request body")
                }
                BodyError::Read(error) => ApiError::bad_request(error),
                BodyError::Memory(error) => ApiError::from(error),
            })?;
        let text = match boundary {
            Some(boundary) => multipart::field(&text, boundary, "file")
                .ok_or_else(|| ApiError::bad_request("the form has no complete field \"file\""))?,
            None => &text[..],
        };
        let invalid = |reason: String| {
            ApiError::bad_request(format!("request body is not a JSON object: {reason}"))
        };
        let text = kontiki_text::decode(text).map_err(invalid)?;
        let fields = serde_json::from_str(if text.is_empty() { "{}" } else { &text });
        let fields = fields.map_err(|error| invalid(error.to_string()))?;
        Ok((Value::Object(fields), share))
    }

    fn response(&self, result: Result, peer: &Peer) -> Response<Bytes> {
        let json = |value: &Value| evictable(value.to_string().into(), &self.broker.memory(), peer);
        let (status, body) = match &result {
            Ok(ApiResponse::Json(value)) => (StatusCode::OK, json(value)),
            Ok(ApiResponse::Chunks(first, _)) => (StatusCode::OK, first.clone()),
            Ok(ApiResponse::Created | ApiResponse::CreatedAt(_)) => {
                (StatusCode::CREATED, Bytes::new())
            }
            Ok(ApiResponse::Unhealthy(value)) => (StatusCode::SERVICE_UNAVAILABLE, json(value)),
            Ok(ApiResponse::NoContent) => (StatusCode::NO_CONTENT, Bytes::new()),
            Err(failure) => (failure.status, json(&failure.json())),
        };
        let has_body = !body.is_empty();
        let mut response = Response::new(body);
        *response.status_mut() = status;
        let headers = response.headers_mut();
        let mut set = |name, value| headers.insert(name, HeaderValue::from_static(value));
        set(header::CACHE_CONTROL, "no-store");
        if has_body {
            set(header::CONTENT_TYPE, "application/json");
            set(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
        }
        if status == StatusCode::UNAUTHORIZED {
            set(header::WWW_AUTHENTICATE, "Basic realm=\"RabbitMQ Management\"");
        }
        if let Ok(ApiResponse::CreatedAt(path)) = result {
            headers.insert(header::LOCATION, path.try_into().expect("the path is percent-encoded"));
        } else if let Ok(ApiResponse::Chunks(_, Some(rest))) = result {
            response.extensions_mut().insert(rest);
        }
        response
    }
}

/// Runs a `GET` up to its first chunk. The rest runs while the client reads, without the request's
/// permit, so that a slow client delays no other.
async fn get(call: RequestContext, path: Vec<String>, peer: Peer) -> Result {
    let (sender, receiver) = mpsc::channel::<Bytes>(1);
    let producer = async move {
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        let memory = call.broker.memory();
        let mut out = Output { buffer: String::new(), chunks: sender, memory, peer };
        Box::pin(routes::get(&call, &path, &mut out)).await?;
        out.flush().await
    };
    let mut chunks = merge(producer.boxed(), receiver);
    let first = chunks.next().await.expect("the producer sends a chunk or fails")?;
    let rest = chunks.map(|chunk| chunk.map_err(|error| io::Error::other(error.reason))).boxed();
    let rest = (first.len() >= CHUNK_BYTES).then(|| Continuation(Arc::new(Mutex::new(rest))));
    Ok(ApiResponse::Chunks(first, rest))
}

/// Runs `producer`, and returns its chunks and its failure, if any.
fn merge(
    producer: BoxFuture<'static, Result<()>>,
    mut receiver: mpsc::Receiver<Bytes>,
) -> BoxStream<'static, Result<Bytes>> {
    let failure = producer.into_stream().filter_map(|done| future::ready(done.err().map(Err)));
    stream::select(stream::poll_fn(move |cx| receiver.poll_recv(cx)).map(Ok), failure).boxed()
}
