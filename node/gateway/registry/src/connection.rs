//! HTTP request handling: authentication, body limits and response encoding.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, header};
use kontiki_broker::memory::{Purpose, Share};
use kontiki_broker::{Broker, Listener, Session};
use kontiki_gateway::authorization::Authorization;
use kontiki_gateway::browser;
use kontiki_gateway::http::{
    BodyError, BodyLimits, Handler, Incoming, Peer, ResponseFuture, evictable, read_body,
};
use kontiki_gateway::peer_info::PeerInfo;

use crate::call::Call;
use crate::error::{ApiError, Failure, Result};
use crate::query::Query;
use crate::resource::{self, Resource};
use crate::{context, media, routes};

/// Time limit for receiving the request headers, and separately the body. Also the timeout of idle
/// connections.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum size of a request body. It leaves room for the largest schema as an escaped JSON string.
pub(crate) const REQUEST_BYTES_MAX: usize = 4 << 20;
/// Approximate ratio of the memory of parsed JSON to the size of its text.
const PARSED_FACTOR: usize = 12;
/// Memory reserved for a response before its request is processed. This slows down clients that do
/// not read their responses.
const RESPONSE_BYTES: usize = 16 << 10;
/// The header with which a client declares that it ignores unknown members in responses.
const ACCEPTS_UNKNOWN: &str = "confluent-accept-unknown-properties";

/// State shared by all connections of a listener.
pub(crate) struct Gateway {
    pub(crate) broker: Broker,
    pub(crate) listener: Listener,
}

impl Handler for Gateway {
    fn handle<'a>(&'a self, request: Request<Incoming>, peer: &'a Peer) -> ResponseFuture<'a> {
        async move {
            let accepted = media::negotiate(request.headers());
            let result = match accepted {
                Some(_) => Box::pin(self.dispatch(request, &peer.info)).await,
                None => Err(ApiError::http(StatusCode::NOT_ACCEPTABLE)),
            };
            self.response(result, accepted.unwrap_or(media::DEFAULT), peer)
        }
        .boxed()
    }
}

impl Gateway {
    async fn dispatch(
        &self,
        request: Request<Incoming>,
        peer: &PeerInfo,
    ) -> Result<String, ApiError> {
        let (head, body) = request.into_parts();
        let session = self.authenticate(&head.headers, peer).await?;
        session.await_rights().await;
        let (body, _share) = self.read(body).await?;
        let mut segments = resource::segments(head.uri.path())?;
        let context = context::resolve(&mut segments)?;
        let segments: Vec<&str> = segments.iter().map(|segment| &**segment).collect();
        let resource = Resource::parse(&segments)?;
        let query = Query::parse(head.uri.query().unwrap_or_default());
        if !body.is_empty() && !media::is_readable(&head.headers) {
            return Err(ApiError::http(StatusCode::UNSUPPORTED_MEDIA_TYPE));
        }
        let memory = self.broker.memory();
        let _reservation = memory.reserve(RESPONSE_BYTES, Purpose::Read).await?;
        let accepts_unknown = head.headers.get(ACCEPTS_UNKNOWN);
        let call = Call {
            session,
            context,
            query,
            body,
            accepts_unknown: accepts_unknown
                .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true")),
        };
        let result = routes::route(&call, head.method.as_str(), resource).await;
        result.map_err(|failure| match failure {
            Failure::Api(error) => error,
            Failure::Broker(error) => ApiError::about(error, resource.target()),
        })
    }

    async fn authenticate(
        &self,
        headers: &HeaderMap,
        peer: &PeerInfo,
    ) -> Result<Session, ApiError> {
        if browser::is_from_page(headers) {
            return Err(ApiError::new(403, browser::REFUSAL));
        }
        let authorization = Authorization::from_headers(headers)?;
        let from = peer.remote_address().map(|from| from.ip());
        let authenticator =
            self.broker.authenticator().with_protocol(self.listener.protocol.name());
        let login = authenticator.authenticate(authorization.credentials(peer), from).await?;
        peer.charge_to(&login.client)?;
        Ok(self.broker.session(self.listener.clone(), login.client))
    }

    async fn read(&self, body: Incoming) -> Result<(Bytes, Share), ApiError> {
        let limits = BodyLimits {
            bytes_max: REQUEST_BYTES_MAX,
            rejects_early: false,
            timeout: READ_TIMEOUT,
            memory_factor: PARSED_FACTOR,
            small_bytes: 0,
        };
        let memory = self.broker.memory();
        read_body(body, &memory, limits).await.map_err(|error| match error {
            BodyError::TooLarge => {
                let message = format!(
                    "request body exceeds the limit of {REQUEST_BYTES_MAX} bytes: split the \
                     schema into several that refer to each other"
                );
                ApiError::new(413, message)
            }
            BodyError::Timeout => ApiError::new(408, "timed out reading the request body"),
            BodyError::Read(error) => ApiError::new(400, error),
            BodyError::Memory(error) => error.into(),
        })
    }

    fn response(
        &self,
        result: Result<String, ApiError>,
        media_type: &'static str,
        peer: &Peer,
    ) -> Response<Bytes> {
        let (status, text) = match result {
            Ok(text) => (StatusCode::OK, text),
            Err(error) => (error.status(), error.json()),
        };
        let mut response = Response::new(evictable(text.into_bytes(), &self.broker.memory(), peer));
        *response.status_mut() = status;
        let headers = response.headers_mut();
        let mut set = |name, value| headers.insert(name, HeaderValue::from_static(value));
        set(header::CONTENT_TYPE, media_type);
        set(header::CACHE_CONTROL, "no-store");
        set(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
        if status == StatusCode::UNAUTHORIZED {
            set(header::WWW_AUTHENTICATE, "Basic realm=\"Schema Registry\"");
        }
        response
    }
}
