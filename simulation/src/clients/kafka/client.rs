//! A Kafka wire client with one request in flight. It finds leaders and coordinators, and retries
//! as real clients do. After a timeout it reconnects, so the abandoned request may still arrive.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    FindCoordinatorRequest, MetadataRequest, RequestHeader, ResponseHeader, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use kontiki_checks::history::PartitionName;
use rand::seq::IndexedRandom as _;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout};

use crate::clients::kafka::actor::{Actor, Failure, Socket};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// Time after which a request is not retried any more.
const RETRY_TIMEOUT: Duration = Duration::from_secs(8);
const METADATA_VERSION: i16 = 9;
const FIND_COORDINATOR_VERSION: i16 = 3;

/// The role of the node that must receive a request.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Leader(PartitionName),
    GroupCoordinator(String),
    TransactionCoordinator(String),
    /// The node with this address.
    Node(String),
}

pub(crate) struct Client {
    pub(crate) actor: Actor,
    /// Set when a request gets no final response, so that a node may still apply it.
    pub(crate) has_unanswered: bool,
    request_timeout: Duration,
    /// The bootstrap addresses, and those of the nodes in the latest metadata.
    nodes: Vec<String>,
    /// The nodes that have failed since the last successful lookup. Real clients also try the
    /// others first, so that removed bootstrap nodes cannot use up a deadline.
    failed: BTreeSet<String>,
    routes: BTreeMap<Target, String>,
    /// Idle connections, by address.
    connections: BTreeMap<String, Box<dyn Socket>>,
    correlation_id: i32,
}

impl Client {
    pub(crate) fn new(mut actor: Actor) -> Self {
        Self {
            has_unanswered: false,
            request_timeout: actor.random_duration(800..=3_000),
            nodes: actor.environment.bootstrap.clone(),
            failed: BTreeSet::new(),
            routes: BTreeMap::new(),
            connections: BTreeMap::new(),
            correlation_id: 0,
            actor,
        }
    }

    /// Sends a request until it gets a final response. `code_of` extracts the error code.
    pub(crate) async fn call<R: Request>(
        &mut self,
        target: &Target,
        version: i16,
        request: &R,
        code_of: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, Failure> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        let mut is_uncertain = false;
        loop {
            let (reason, is_final) = match Box::pin(self.route(target)).await {
                Ok(address) => {
                    let (reason, is_final) = match self.send(&address, version, request).await {
                        Ok(response) => match ResponseError::try_from_code(code_of(&response)) {
                            None => return Ok(response),
                            Some(error) => {
                                is_uncertain |= error == ResponseError::UnknownServerError;
                                (format!("{error:?}"), !is_retriable(error))
                            }
                        },
                        Err(error) => (error.to_string(), false),
                    };
                    is_uncertain |= !is_final;
                    (format!("{address}: {reason}"), is_final)
                }
                Err(error) => (format!("no route to {target:?}: {error}"), false),
            };
            self.has_unanswered |= is_uncertain;
            if is_final || Instant::now() >= deadline {
                let failure = if is_uncertain { Failure::Unknown } else { Failure::Rejected };
                return Err(failure(reason));
            }
            self.routes.remove(target);
            self.actor.pause(20..=150).await;
        }
    }

    /// Sends a request once.
    pub(crate) async fn call_once<R: Request>(
        &mut self,
        target: &Target,
        version: i16,
        request: &R,
        code_of: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, Failure> {
        let address = Box::pin(self.route(target)).await;
        let address = address.map_err(|error| Failure::Rejected(error.to_string()))?;
        let failure = match self.send(&address, version, request).await {
            Ok(response) => match ResponseError::try_from_code(code_of(&response)) {
                None => return Ok(response),
                Some(error) => Failure::Rejected(format!("{address}: {error:?}")),
            },
            Err(error) => Failure::Unknown(format!("{address}: {error}")),
        };
        self.routes.remove(target);
        Err(failure)
    }

    pub(crate) fn any_node(&mut self) -> String {
        self.nodes.choose(&mut self.actor.rng).expect("there are nodes").clone()
    }

    /// Returns the target's address, from the cache or from a random node.
    async fn route(&mut self, target: &Target) -> io::Result<String> {
        if let Some(address) = self.routes.get(target) {
            return Ok(address.clone());
        }
        if self.nodes.iter().all(|node| self.failed.contains(node)) {
            self.failed.clear();
        }
        let untried: Vec<_> = self.nodes.iter().filter(|it| !self.failed.contains(*it)).collect();
        let node = String::clone(untried.choose(&mut self.actor.rng).expect("there are nodes"));
        self.failed.insert(node.clone());
        let address = match target {
            Target::Node(address) => address.clone(),
            Target::Leader(at) => self.find_leader(&node, at).await?,
            Target::GroupCoordinator(key) => self.find_coordinator(&node, 0, key).await?,
            Target::TransactionCoordinator(key) => self.find_coordinator(&node, 1, key).await?,
        };
        self.failed.clear();
        self.routes.insert(target.clone(), address.clone());
        Ok(address)
    }

    async fn find_leader(&mut self, node: &str, at: &PartitionName) -> io::Result<String> {
        let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(&at.topic))));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(false);
        let response = self.send(node, METADATA_VERSION, &request).await?;
        let brokers: BTreeMap<i32, String> =
            response.brokers.iter().map(|it| (it.node_id.0, address(&it.host, it.port))).collect();
        self.nodes.clone_from(&self.actor.environment.bootstrap);
        self.nodes.extend(brokers.values().cloned());
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let partition = partitions.find(|it| it.partition_index == at.partition.cast_signed());
        let leader = partition.and_then(|it| brokers.get(&it.leader_id.0));
        leader.cloned().ok_or_else(|| io::Error::other(format!("{node} knows no leader")))
    }

    async fn find_coordinator(&mut self, node: &str, kind: i8, key: &str) -> io::Result<String> {
        let request = FindCoordinatorRequest::default().with_key(text(key)).with_key_type(kind);
        let response = self.send(node, FIND_COORDINATOR_VERSION, &request).await?;
        match ResponseError::try_from_code(response.error_code) {
            None => Ok(address(&response.host, response.port)),
            Some(error) => Err(io::Error::other(format!("{node}: {error:?}"))),
        }
    }

    /// Makes one attempt. If it fails or is cancelled, its connection is closed.
    async fn send<R: Request>(
        &mut self,
        address: &str,
        version: i16,
        request: &R,
    ) -> io::Result<R::Response> {
        let mut socket = match self.connections.remove(address) {
            Some(socket) => socket,
            None => {
                let dialing = (self.actor.environment.dial)(address.to_owned());
                timeout(CONNECT_TIMEOUT, dialing).await??
            }
        };
        self.correlation_id += 1;
        let frame = encode(self.correlation_id, version, request);
        let body = timeout(self.request_timeout, exchange(&mut socket, &frame)).await??;
        self.connections.insert(address.to_owned(), socket);
        Ok(decode::<R>(self.correlation_id, version, body))
    }
}

fn is_retriable(error: ResponseError) -> bool {
    error.is_retriable() || error == ResponseError::ConcurrentTransactions
}

/// Encodes a request with its size and header.
pub fn encode<R: Request>(correlation_id: i32, version: i16, request: &R) -> BytesMut {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(text("simulation")));
    let mut body = BytesMut::new();
    Encodable::encode(&header, &mut body, R::header_version(version)).expect("the header is valid");
    request.encode(&mut body, version).expect("the version has the fields that are set");
    let mut frame = BytesMut::new();
    frame.put_u32(u32::try_from(body.len()).expect("requests are small"));
    frame.extend_from_slice(&body);
    frame
}

/// Decodes the response to a request of type `R`.
pub fn decode<R: Request>(correlation_id: i32, version: i16, mut body: Bytes) -> R::Response {
    let header_version = <R::Response as HeaderVersion>::header_version(version);
    let header = ResponseHeader::decode(&mut body, header_version);
    let header = header.expect("the node sends a valid response header");
    assert_eq!(header.correlation_id, correlation_id, "responses are sent in order");
    let response = <R::Response as Decodable>::decode(&mut body, version);
    response.expect("the node sends a valid response")
}

async fn exchange(socket: &mut Box<dyn Socket>, frame: &[u8]) -> io::Result<Bytes> {
    socket.write_all(frame).await?;
    read_frame(socket).await
}

/// Reads one response, without its size.
pub async fn read_frame(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
    let mut body = vec![0_u8; socket.read_u32().await? as usize];
    socket.read_exact(&mut body).await?;
    Ok(body.into())
}

fn address(host: &StrBytes, port: i32) -> String {
    format!("{}:{port}", host.as_str())
}

/// Converts a string for use in a request.
pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Returns the first code that is an error, or 0.
pub(crate) fn first_error(codes: impl IntoIterator<Item = i16>) -> i16 {
    codes.into_iter().find(|code| *code != 0).unwrap_or(0)
}
