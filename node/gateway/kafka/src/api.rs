//! The table of all APIs, and the dispatch of a request to its handler.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use kontiki_broker::Session;
use uuid::Uuid;

use crate::connection::Ended;
use crate::frame::{Frame, Outgoing};
use crate::topic_id::ClusterId;
use crate::{Options, admin, data, decode, groups, login};

/// The API tables, one per module.
const TABLES: [&[Row]; 4] = [login::APIS, data::APIS, groups::APIS, admin::APIS];

/// The handler of one API, implemented by a file in `data`, `groups` or `admin`. It must be listed
/// in the `APIS` table of its module.
pub(crate) trait Api: 'static {
    /// The API key.
    const KEY: ApiKey;
    /// The minimum and maximum advertised versions.
    const VERSIONS: (i16, i16);
    /// Whether requests run serially or concurrently.
    const ORDER: Order = Order::InTurn;
    /// The request type.
    type Request: Decodable;
    /// The response type.
    type Answer: Answer;

    /// Handles a request. With [`Order::AtOnce`], the calls are made in request order.
    fn call(
        call: Call,
        request: Self::Request,
    ) -> impl Future<Output = Self::Answer> + Send + 'static;
}

/// Scheduling of a request on its connection. Responses are always sent in request order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    /// Starts after all earlier serial requests have completed.
    InTurn,
    /// Starts on arrival.
    AtOnce,
}

/// The context of a request.
pub(crate) struct Call {
    /// The client's identity and permissions.
    pub(crate) session: Session,
    /// Limits and settings.
    pub(crate) options: Arc<Options>,
    /// The API version of the request.
    pub(crate) version: i16,
    /// The `client.id` from the request header.
    pub(crate) client_id: Option<StrBytes>,
    /// The client's address.
    pub(crate) from: Option<SocketAddr>,
    /// The cluster ID, which converts between topic numbers and Kafka topic IDs.
    pub(crate) cluster: ClusterId,
    /// The time for which the client must back off: `throttle_time_ms` in the response.
    pub(crate) throttle_ms: i32,
    /// The correlation ID, which the response must echo.
    pub(crate) correlation_id: i32,
}

impl Call {
    /// Returns the name of the topic with this ID, if it exists.
    pub(crate) fn topic_name(&self, id: Uuid) -> Option<String> {
        self.session.topic_name(self.cluster.number(id)?)
    }
}

/// A response that can be encoded into a frame.
pub(crate) trait Answer: Send {
    /// Encodes the response. Returns `false` if the client expects no response.
    ///
    /// # Errors
    /// The reason for closing the connection.
    fn write(self, version: i16, frame: &mut Frame) -> Result<bool, String>;
}

impl<T: Encodable + Send> Answer for T {
    fn write(self, version: i16, frame: &mut Frame) -> Result<bool, String> {
        let written = self.encode(frame.fields(), version);
        written.map(|()| true).map_err(|error| format!("failed to encode the response: {error}"))
    }
}

/// A pending response. Resolves to `None` if the client expects no response.
pub(crate) type Answering = BoxFuture<'static, Result<Option<Outgoing>, Ended>>;

/// Decodes a request and starts its handler.
type Begin = fn(Call, &Bytes) -> Result<Answering, String>;

/// An entry of the API table.
pub(crate) struct Row {
    pub(crate) key: ApiKey,
    /// The minimum and maximum advertised versions.
    pub(crate) versions: (i16, i16),
    pub(crate) order: Order,
    /// `None` for the SASL APIs, which the `login` module handles directly.
    pub(crate) begin: Option<Begin>,
}

impl Row {
    /// Creates the table entry of an API.
    pub(crate) const fn of<A: Api>() -> Self {
        Self { key: A::KEY, versions: A::VERSIONS, order: A::ORDER, begin: Some(begin::<A>) }
    }

    /// Creates the table entry of a SASL API.
    pub(crate) const fn of_login(key: ApiKey, versions: (i16, i16)) -> Self {
        Self { key, versions, order: Order::InTurn, begin: None }
    }
}

fn begin<A: Api>(call: Call, bytes: &Bytes) -> Result<Answering, String> {
    let (version, correlation_id) = (call.version, call.correlation_id);
    let request = decode::message(bytes, version, A::KEY.request_header_version(version) >= 2)?;
    let answer = A::call(call, request);
    Ok(Box::pin(async move {
        let answer = answer.await;
        let mut frame = Frame::new(correlation_id, A::KEY.response_header_version(version));
        match answer.write(version, &mut frame) {
            Ok(expected) => Ok(expected.then(|| frame.finish())),
            Err(why) => Err(Ended(format!("{:?} version {version}: {why}", A::KEY))),
        }
    }))
}

/// Returns all table entries, sorted by API key.
pub(crate) fn all() -> Vec<&'static Row> {
    let mut all: Vec<&Row> = TABLES.into_iter().flatten().collect();
    all.sort_unstable_by_key(|row| row.key as i16);
    all
}

/// Looks up a table entry by API key.
pub(crate) fn find(key: i16) -> Option<&'static Row> {
    TABLES.into_iter().flatten().find(|row| row.key as i16 == key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_api_is_there_once() {
        let keys: Vec<i16> = all().iter().map(|row| row.key as i16).collect();
        assert!(keys.is_sorted_by(|one, next| one < next), "{keys:?}");
        assert!(all().iter().all(|row| row.versions.0 <= row.versions.1));
    }
}
