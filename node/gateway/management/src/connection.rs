//! HTTP request handling: authentication, body limits and response encoding.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode, header};
use kontiki_amqp::topology::is_remote_guest;
use kontiki_broker::memory::{Purpose, Share};
use kontiki_gateway::authorization::Authorization;
use kontiki_gateway::http::{
    BodyError, BodyLimits, Handler, Incoming, Peer, ResponseFuture, counted, read_body,
};
use kontiki_gateway::line::Line;
use percent_encoding::percent_decode_str;
use serde_json::Value;

use crate::answer::{Answer, Failure, Result};
use crate::call::{Call, Tag};
use crate::{Gateway, health, listing, routes};

/// Approximate ratio of the memory of parsed JSON to the size of its text.
const PARSED_FACTOR: usize = 12;
/// Memory reserved before a request is processed, so that unread responses apply backpressure.
const ANSWER_BYTES: usize = 16 << 10;

impl Handler for Gateway {
    fn handle<'a>(&'a self, request: Request<Incoming>, peer: &'a Peer) -> ResponseFuture<'a> {
        self.answer(request, &peer.line).map(move |answer| self.response(answer)).boxed()
    }
}

impl Gateway {
    async fn answer(&self, request: Request<Incoming>, line: &Line) -> Result {
        let (head, body) = request.into_parts();
        let path = head.uri.path().strip_prefix("/api/").ok_or_else(|| {
            let reason = "this port has no web UI, only the management API under /api/";
            Failure::new(StatusCode::NOT_FOUND, reason)
        })?;
        let call = self.enter(&head, line).await?;
        let decoded = path.strip_suffix('/').unwrap_or(path).split('/').map(|part| {
            percent_decode_str(part)
                .decode_utf8()
                .map_err(|_| Failure::bad("path is not valid UTF-8"))
        });
        let decoded = decoded.collect::<Result<Vec<_>>>()?;
        let path: Vec<&str> = decoded.iter().map(|part| &**part).collect();
        if let ["health", "checks", check @ ..] | ["healthchecks", check @ ..] = &path[..] {
            return health::check(&call, check).map(Answer::Json);
        }
        let (body, _share) = self.read(body).await?;
        let _turn = self.turns.acquire().await.expect("the semaphore is never closed");
        let _room = self.broker.memory().room(ANSWER_BYTES, Purpose::Read).await?;
        match head.method.as_str() {
            "GET" | "HEAD" => {
                listing::shape(Box::pin(routes::get(&call, &path)).await?, &call.query)
                    .map(Answer::Json)
            }
            "PUT" => Box::pin(routes::put(&call, &path, &body)).await,
            "POST" => Box::pin(routes::post(&call, &path, &body)).await,
            "DELETE" => Box::pin(routes::delete(&call, &path)).await.map(|()| Answer::Done),
            _ => Err(Failure::new(StatusCode::METHOD_NOT_ALLOWED, "use GET, PUT, POST or DELETE")),
        }
    }

    async fn enter(&self, head: &Parts, line: &Line) -> Result<Call> {
        // This port serves no web pages, so an `Origin` header means a cross-site request from a
        // browser.
        if head.headers.contains_key(header::ORIGIN) {
            return Err(Failure::new(
                StatusCode::FORBIDDEN,
                "cross-origin requests are not allowed",
            ));
        }
        let (said, from) = (Authorization::of(&head.headers)?, line.from().map(|from| from.ip()));
        let door = self.broker.door().via(self.listener.protocol.name());
        let client = door.enter(said.credentials(line), from).await?.client;
        if is_remote_guest(&client) {
            let session = self.broker.session(self.listener.clone(), client);
            session.audit_refusal("login", "user", "guest");
            return Err(Failure::new(
                StatusCode::UNAUTHORIZED,
                "User can only log in via localhost",
            ));
        }
        line.belongs_to(&client)?;
        client.usage().map_or(Ok(()), |usage| usage.request())?;
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let call = Call {
            broker: self.broker.clone(),
            session: self.broker.session(self.listener.clone(), client),
            ports: Arc::clone(&self.ports),
            query: query.into_owned().collect(),
            method: head.method.clone(),
            uri: head.uri.clone(),
            reason: head.headers.get("x-reason").and_then(|it| it.to_str().ok()).map(str::to_owned),
        };
        call.needs(Tag::Management)?;
        Ok(call)
    }

    async fn read(&self, body: Incoming) -> Result<(Value, Share)> {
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
                    Failure::new(StatusCode::PAYLOAD_TOO_LARGE, reason)
                }
                BodyError::Timeout => {
                    Failure::new(StatusCode::REQUEST_TIMEOUT, "timed out reading the request body")
                }
                BodyError::Read(error) => Failure::bad(error),
                BodyError::Memory(error) => Failure::from(error),
            })?;
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text);
        let fields = serde_json::from_slice(if text.is_empty() { b"{}" } else { text });
        let fields = fields
            .map_err(|why| Failure::bad(format!("request body is not a JSON object: {why}")))?;
        Ok((Value::Object(fields), share))
    }

    fn response(&self, answer: Result) -> Response<Bytes> {
        let (status, text) = match &answer {
            Ok(Answer::Json(value)) => (StatusCode::OK, value.to_string()),
            Ok(Answer::Created | Answer::CreatedAt(_)) => (StatusCode::CREATED, String::new()),
            Ok(Answer::Done) => (StatusCode::NO_CONTENT, String::new()),
            Err(failure) => (failure.status, failure.json().to_string()),
        };
        let has_body = !text.is_empty();
        let mut response = Response::new(counted(text.into_bytes(), &self.broker.memory()));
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
        if let Ok(Answer::CreatedAt(path)) = answer {
            headers.insert(header::LOCATION, path.try_into().expect("the path is percent-encoded"));
        }
        response
    }
}
