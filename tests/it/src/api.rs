//! Thin `kontiki.v1` gRPC clients, for one node or for any available node.
//!
//! Unlike the Rust client, they do no leader discovery or batching, and retry only on request, so
//! that tests see the nodes' own responses.

use std::fmt::Display;
use std::future::Future;
use std::net::SocketAddrV4;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kontiki_proto::v1::cluster_client::ClusterClient;
use kontiki_proto::v1::events_client::EventsClient;
use kontiki_proto::v1::log_client::LogClient;
use kontiki_proto::v1::queue_client::QueueClient;
use kontiki_proto::v1::topics_client::TopicsClient;
use kontiki_proto::v1::transactions_client::TransactionsClient;
use kontiki_proto::v1::{self, ErrorKind};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use crate::wait;

/// Timeout before a call is retried at another node. Needed because a process paused by SIGSTOP
/// never responds.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// Larger than any response that a node sends.
const MESSAGE_BYTES_MAX: usize = 80 << 20;

/// The error of a call, or of one item in its response.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{kind:?} {code}: {message} (gRPC {status:?})")]
pub struct CallError {
    /// The `kontiki.v1.ErrorKind`; `Unspecified` if the error came from the transport and not from
    /// Kontiki.
    pub kind: ErrorKind,
    /// The stable error code.
    pub code: u32,
    /// The human-readable message.
    pub message: String,
    /// The gRPC status of the call; `Ok` if only one item of the response failed.
    pub status: Code,
}

impl CallError {
    /// Whether an idempotent caller may succeed by retrying later or at another node.
    pub fn is_retryable(&self) -> bool {
        match self.kind {
            ErrorKind::NotLeader
            | ErrorKind::Throttled
            | ErrorKind::Unavailable
            | ErrorKind::Unknown => true,
            // A transport error: the connection failed or the call timed out.
            ErrorKind::Unspecified => {
                matches!(self.status, Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled)
                    || matches!(self.status, Code::Unknown | Code::Internal)
            }
            ErrorKind::Invalid
            | ErrorKind::NotFound
            | ErrorKind::Exists
            | ErrorKind::Denied
            | ErrorKind::Fenced
            | ErrorKind::Conflict
            | ErrorKind::Internal => false,
        }
    }
}

impl From<Status> for CallError {
    fn from(status: Status) -> Self {
        let code = status.code();
        match kontiki_proto::details::error(&status) {
            Some(error) => Self { status: code, ..Self::from(error) },
            None => Self {
                kind: ErrorKind::Unspecified,
                code: 0,
                message: status.message().to_owned(),
                status: code,
            },
        }
    }
}

impl From<v1::Error> for CallError {
    fn from(error: v1::Error) -> Self {
        Self { kind: error.kind(), code: error.code, message: error.message, status: Code::Ok }
    }
}

/// Converts the `error` field of one response item into a `Result`.
pub fn item_result(error: Option<v1::Error>) -> Result<(), CallError> {
    error.map_or(Ok(()), |error| Err(error.into()))
}

/// The gRPC clients for one node.
#[derive(Debug, Clone)]
pub struct Api {
    /// The node's client address.
    pub address: SocketAddrV4,
    channel: Channel,
    timeout: Duration,
}

impl Api {
    /// Creates clients for the node at `address`. They connect on first use and reconnect as
    /// needed.
    ///
    /// # Panics
    /// Never: a socket address always forms a valid URI.
    pub fn new(address: SocketAddrV4) -> Self {
        Self::with_timeout(address, wait::TIMEOUT)
    }

    fn with_timeout(address: SocketAddrV4, timeout: Duration) -> Self {
        let endpoint = Endpoint::try_from(format!("http://{address}"))
            .expect("a socket address forms a valid URI");
        let endpoint = endpoint.connect_timeout(timeout).timeout(timeout);
        Self { address, channel: endpoint.connect_lazy(), timeout }
    }

    /// Returns a client for `kontiki.v1.Log`.
    pub fn log(&self) -> LogClient<Channel> {
        let client = LogClient::new(self.channel.clone());
        client.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(usize::MAX)
    }

    /// Returns a client for `kontiki.v1.Transactions`.
    pub fn transactions(&self) -> TransactionsClient<Channel> {
        TransactionsClient::new(self.channel.clone())
    }

    /// Returns a client for `kontiki.v1.Topics`.
    pub fn topics(&self) -> TopicsClient<Channel> {
        TopicsClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns a client for `kontiki.v1.Queue`.
    pub fn queues(&self) -> QueueClient<Channel> {
        QueueClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns a client for `kontiki.v1.Events`.
    pub fn events(&self) -> EventsClient<Channel> {
        EventsClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns a client for `kontiki.v1.Cluster`.
    pub fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Produces to one partition with quorum acknowledgement.
    pub async fn produce(
        &self,
        records: v1::PartitionRecords,
    ) -> Result<v1::ProduceResult, CallError> {
        let request = v1::ProduceRequest {
            acks: v1::Acks::Quorum.into(),
            // Shorter than the call's timeout, so that the node can report why the request failed.
            timeout_ms: u32::try_from(self.timeout.as_millis() * 4 / 5)
                .expect("the timeout is at most a minute"),
            partitions: vec![records],
            ..Default::default()
        };
        let mut results = self.log().produce(request).await?.into_inner().results;
        assert_eq!(results.len(), 1, "one result per partition");
        let mut result = results.remove(0);
        item_result(result.error.take())?;
        Ok(result)
    }

    /// Fetches from one partition, waiting at most `max_wait_ms` for records.
    pub async fn fetch(
        &self,
        topic: &str,
        partition: u32,
        offset: u64,
        max_wait_ms: u32,
    ) -> Result<v1::FetchedPartition, CallError> {
        let fetch_partition =
            v1::FetchPartition { topic: topic.to_owned(), partition, offset, max_bytes: 4 << 20 };
        let request = v1::FetchRequest {
            partitions: vec![fetch_partition],
            max_wait_ms,
            format: v1::RecordFormat::Records.into(),
            ..Default::default()
        };
        let mut fetched = self.log().fetch(request).await?.into_inner().partitions;
        assert_eq!(fetched.len(), 1, "one result per partition");
        let mut fetched = fetched.remove(0);
        item_result(fetched.error.take())?;
        Ok(fetched)
    }

    /// Returns the earliest and the latest offset of a partition.
    pub async fn offsets(&self, topic: &str, partition: u32) -> Result<(u64, u64), CallError> {
        use v1::list_offsets_request::{Query, query::At};
        let query =
            |at| Query { topic: topic.to_owned(), partition, at: Some(at), ..Default::default() };
        let request = v1::ListOffsetsRequest {
            queries: vec![query(At::Earliest(true)), query(At::Latest(true))],
            ..Default::default()
        };
        let results = self.log().list_offsets(request).await?.into_inner().results;
        assert_eq!(results.len(), 2, "one result per query");
        for result in &results {
            item_result(result.error.clone())?;
        }
        Ok((results[0].offset, results[1].offset))
    }
}

/// A client that uses one of several nodes and fails over to the next.
#[derive(Debug, Clone)]
pub struct AnyNode {
    nodes: Arc<Vec<Api>>,
    index: Arc<AtomicUsize>,
}

impl AnyNode {
    /// Creates a client for the nodes at `addresses`.
    ///
    /// # Panics
    /// Panics if `addresses` is empty.
    pub fn new(addresses: impl IntoIterator<Item = SocketAddrV4>) -> Self {
        let connect = |address| Api::with_timeout(address, FAILOVER_TIMEOUT);
        let nodes: Vec<Api> = addresses.into_iter().map(connect).collect();
        assert!(!nodes.is_empty(), "no addresses");
        Self { nodes: Arc::new(nodes), index: Arc::default() }
    }

    /// Returns the currently selected node.
    pub fn current(&self) -> Api {
        self.nodes[self.index.load(Ordering::Relaxed) % self.nodes.len()].clone()
    }

    /// Selects the next node, typically after the current one has failed.
    pub fn fail_over(&self) {
        self.index.fetch_add(1, Ordering::Relaxed);
    }

    /// Runs `call` against one node after another until it succeeds. `what` names the operation in
    /// panic messages.
    ///
    /// # Panics
    /// Panics on a non-retryable error, or if no node succeeds within [`wait::TIMEOUT`].
    pub async fn retry<T, F>(&self, what: &str, call: impl Fn(Api) -> F) -> T
    where
        F: Future<Output = Result<T, CallError>>,
    {
        wait::until(what, || async {
            let api = self.current();
            let address = api.address;
            let result = call(api).await;
            if let Err(error) = &result {
                assert!(error.is_retryable(), "request for {what} failed at {address}: {error}");
                self.fail_over();
            }
            result.map_err(|error| with_address(address, &error))
        })
        .await
    }
}

fn with_address(address: SocketAddrV4, error: &dyn Display) -> String {
    format!("{address}: {error}")
}
