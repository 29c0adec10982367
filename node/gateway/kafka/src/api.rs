//! The interface of an API, and the dispatch of a request to its handler.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use kontiki_broker::Session;
use uuid::Uuid;

use crate::connection::CloseReason;
use crate::connection::state::ConnectionState;
use crate::frame::{EncodedResponse, Frame};
use crate::topic_id::ClusterId;
use crate::{Options, decode};

/// The handler of one API, implemented by a file in `data`, `groups`, `transactions` or `admin`.
/// It must be listed in the `APIS` table of its module.
pub(crate) trait Api: 'static {
    /// The API key.
    const KEY: ApiKey;
    /// The minimum and maximum advertised versions.
    const VERSIONS: (i16, i16);
    /// The oldest version that `kafka-protocol` decodes, if older requests have the same fields.
    const DECODED_VERSION_MIN: i16 = 0;
    /// The newest version that `kafka-protocol` knows, if newer messages have the same fields.
    const CODEC_VERSION_MAX: i16 = i16::MAX;
    /// The request type.
    type Request: Decodable;
    /// The response type.
    type Response: WriteResponse;

    /// Handles a request. It is called after the connection's earlier requests have completed,
    /// except that consecutive `Produce` requests do not wait for each other.
    fn handle(
        call: RequestContext,
        request: Self::Request,
    ) -> impl Future<Output = Self::Response> + Send + 'static;
}

/// The context of a request.
pub(crate) struct RequestContext {
    /// The client's identity and permissions.
    pub(crate) session: Session,
    /// The Kafka gateway's limits and settings.
    pub(crate) options: Arc<Options>,
    /// The state of the client's connection.
    pub(crate) connection: Arc<ConnectionState>,
    /// The request's number in its connection's [order](ConnectionState::order).
    pub(crate) number: u64,
    /// Whether the request has waited so long for the node to read it that its client may give up.
    pub(crate) is_overdue: bool,
    /// The API version of the request.
    pub(crate) version: i16,
    /// The `client.id` from the request header.
    pub(crate) client_id: Option<StrBytes>,
    /// The client's address.
    pub(crate) peer_address: Option<SocketAddr>,
    /// The cluster ID, which is needed to convert between internal topic IDs and Kafka's topic
    /// UUIDs.
    pub(crate) cluster: ClusterId,
    /// The time for which the client must back off: `throttle_time_ms` in the response.
    pub(crate) throttle_ms: i32,
    /// The correlation ID, which the response must echo.
    pub(crate) correlation_id: i32,
}

impl RequestContext {
    /// Returns the name of the topic with this ID, if it exists.
    pub(crate) fn topic_name(&self, id: Uuid) -> Option<String> {
        self.session.topic_name(self.cluster.topic_number(id)?)
    }
}

/// A response that can be encoded into a frame.
pub(crate) trait WriteResponse: Send {
    /// Encodes the response. Returns `false` if the client expects no response.
    ///
    /// # Errors
    /// The reason for closing the connection.
    fn write(self, version: i16, frame: &mut Frame) -> Result<bool, String>;
}

impl<T: Encodable + Send> WriteResponse for T {
    fn write(self, version: i16, frame: &mut Frame) -> Result<bool, String> {
        let written = self.encode(frame.fields(), version);
        written.map(|()| true).map_err(|error| format!("failed to encode the response: {error}"))
    }
}

/// A pending response. Resolves to `None` if the client expects no response.
pub(crate) type ResponseFuture = BoxFuture<'static, Result<Option<EncodedResponse>, CloseReason>>;

/// Decodes a request and starts its handler.
type DispatchFn = fn(RequestContext, &Bytes) -> Result<ResponseFuture, String>;

/// A supported Kafka API: its key, versions and handler.
pub(crate) struct ApiEntry {
    pub(crate) key: ApiKey,
    /// The minimum and maximum advertised versions.
    pub(crate) versions: (i16, i16),
    /// Decodes a request and starts its handler; `None` for the SASL APIs, which the `login` module
    /// handles.
    pub(crate) dispatch: Option<DispatchFn>,
}

impl ApiEntry {
    /// Describes the Kafka API that `A` handles, for the list of supported APIs.
    pub(crate) const fn of<A: Api>() -> Self {
        Self { key: A::KEY, versions: A::VERSIONS, dispatch: Some(dispatch::<A>) }
    }

    /// Describes a SASL API, which has no handler of its own, for the list of supported APIs.
    pub(crate) const fn sasl(key: ApiKey, versions: (i16, i16)) -> Self {
        Self { key, versions, dispatch: None }
    }
}

fn dispatch<A: Api>(call: RequestContext, bytes: &Bytes) -> Result<ResponseFuture, String> {
    let (version, correlation_id) = (call.version, call.correlation_id);
    let is_flexible = A::KEY.request_header_version(version) >= 2;
    let known = version.min(A::CODEC_VERSION_MAX);
    let request = decode::message(bytes, known.max(A::DECODED_VERSION_MIN), is_flexible)?;
    // A fetch reserves memory when it reads its records.
    let memory = (A::KEY != ApiKey::Fetch).then(|| call.session.memory());
    let response = A::handle(call, request);
    Ok(Box::pin(async move {
        let response = response.await;
        let mut frame = Frame::new(correlation_id, A::KEY.response_header_version(version));
        match response.write(known, &mut frame) {
            Ok(false) => Ok(None),
            Ok(true) => Ok(Some(frame.finish().reserved_in(memory.as_ref()))),
            Err(reason) => Err(CloseReason(format!("{:?} version {version}: {reason}", A::KEY))),
        }
    }))
}
