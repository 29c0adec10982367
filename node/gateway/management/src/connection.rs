//! HTTP: the login, the body and its limits, and the answer.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use kontiki_amqp::topology::is_remote_guest;
use kontiki_broker::memory::{Purpose, Share};
use kontiki_gateway::authorization::Authorization;
use kontiki_gateway::connection::Connection;
use kontiki_gateway::line::Line;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::answer::{Answer, Failure, Result};
use crate::call::{Call, Tag};
use crate::{Gateway, health, listing, routes};

const HEADER_BYTES_MAX: usize = 32 << 10;
/// Parsed JSON takes about so many times the memory of its text.
const PARSED_FACTOR: usize = 12;
/// Free memory that a request needs to begin: unread answers hold up further ones.
const ANSWER_BYTES: usize = 16 << 10;
/// How long a request may go on when the node stops.
const LAST_REQUEST: Duration = Duration::from_secs(5);

pub(crate) async fn serve(
    gateway: Arc<Gateway>,
    connection: Connection,
    mut stop: watch::Receiver<bool>,
) {
    let (gateway, line) = (&*gateway, &connection.line().clone());
    let service = service_fn(|request| async move {
        Ok::<_, Infallible>(gateway.response(Box::pin(gateway.answer(request, line)).await))
    });
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(gateway.read_timeout())
        .max_buf_size(HEADER_BYTES_MAX);
    let mut served = pin!(builder.serve_connection(TokioIo::new(connection), service));
    let ended = tokio::select! {
        ended = served.as_mut() => ended,
        () = async { drop(stop.wait_for(|stop| *stop).await) } => {
            served.as_mut().graceful_shutdown();
            timeout(LAST_REQUEST, served).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection to the management API ended");
    }
}

/// The text of an answer, counted until the client has taken it.
struct Held {
    text: String,
    _share: Share,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl Gateway {
    fn read_timeout(&self) -> Duration {
        Duration::from_millis(self.options.read_timeout_ms)
    }

    async fn answer(&self, request: Request<Incoming>, line: &Line) -> Result {
        let (head, body) = request.into_parts();
        let path = head.uri.path().strip_prefix("/api/").ok_or_else(|| {
            let reason = "this port has the management API under /api/, and no pages";
            Failure::new(StatusCode::NOT_FOUND, reason)
        })?;
        let call = self.enter(&head, line).await?;
        let decoded = path.strip_suffix('/').unwrap_or(path).split('/').map(|part| {
            percent_decode_str(part).decode_utf8().map_err(|_| Failure::bad("the path isn't UTF-8"))
        });
        let decoded = decoded.collect::<Result<Vec<_>>>()?;
        let path: Vec<&str> = decoded.iter().map(|part| &**part).collect();
        if let ["health", "checks", check @ ..] | ["healthchecks", check @ ..] = &path[..] {
            return health::check(&call, check).map(Answer::Json);
        }
        let late = |_| Failure::new(StatusCode::REQUEST_TIMEOUT, "the body didn't arrive in time");
        let (body, _share) =
            timeout(self.read_timeout(), self.read(body)).await.map_err(late)??;
        let _turn = self.turns.acquire().await.expect("nobody closes it");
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
        // This port has no pages, so it is a page of another site that uses somebody's browser.
        if head.headers.contains_key(header::ORIGIN) {
            return Err(Failure::new(StatusCode::FORBIDDEN, "requests from web pages are refused"));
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

    async fn read(&self, mut body: Incoming) -> Result<(Value, Share)> {
        let (memory, max) = (self.broker.memory(), self.options.request_bytes_max);
        let (mut text, mut share) = (Vec::new(), memory.hold(0));
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame.map_err(Failure::bad)?.into_data() else { continue };
            if text.len() + data.len() > max {
                let reason = format!(
                    "the body has more than {max} bytes: send it in parts, or raise \
                     management.request_bytes_max"
                );
                return Err(Failure::new(StatusCode::PAYLOAD_TOO_LARGE, reason));
            }
            text.extend_from_slice(&data);
            if !share.grow(data.len() * PARSED_FACTOR, Purpose::Write) {
                return Err(memory.refusal(text.len() * PARSED_FACTOR, Purpose::Write).into());
            }
        }
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text);
        let fields = serde_json::from_slice(if text.is_empty() { b"{}" } else { text });
        let fields =
            fields.map_err(|why| Failure::bad(format!("the body is no JSON object: {why}")))?;
        Ok((Value::Object(fields), share))
    }

    fn response(&self, answer: Result) -> Response<Full<Bytes>> {
        let (status, text) = match &answer {
            Ok(Answer::Json(value)) => (StatusCode::OK, value.to_string()),
            Ok(Answer::Created | Answer::CreatedAt(_)) => (StatusCode::CREATED, String::new()),
            Ok(Answer::Done) => (StatusCode::NO_CONTENT, String::new()),
            Err(failure) => (failure.status, failure.json().to_string()),
        };
        let has_body = !text.is_empty();
        let held = Held { _share: self.broker.memory().hold(text.len()), text };
        let mut response = Response::new(Full::new(Bytes::from_owner(held)));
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
            headers.insert(header::LOCATION, path.try_into().expect("it is percent-encoded"));
        }
        response
    }
}
