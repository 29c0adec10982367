//! An in-process fake cluster: loopback nodes that share one log and inject scripted faults.
//!
//! The partition checks sequence numbers as a real node does. Each test supplies the faults.

use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::Stream;
use kontiki_client::v1;
use kontiki_records::{Batch, Limits};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status, Streaming};
use v1::log_server::{Log, LogServer};
use v1::{ErrorKind, fetch_stream_request};

/// The fault to inject into one produce request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The request is handled normally.
    None,
    /// The batch is stored, and the stream breaks before the response.
    BreakAfterStoring,
    /// The stream breaks before the batch is stored.
    BreakBefore,
    /// The batch is rejected with this error kind and code.
    Reject(ErrorKind, u32),
    /// The other node becomes the leader, and this one returns NOT_LEADER with a leader hint.
    LeaderMoves,
    /// The other node becomes the leader, and this one returns NOT_LEADER without a hint.
    LeaderMovesSilently,
    /// The node hangs with its connection open, and another one becomes the leader.
    Hang,
}

/// A producer's epoch and its last five batches, each as (sequence, record count, offset).
type ProducerState = (i16, VecDeque<(i32, u32, u64)>);

/// State shared by all fake nodes.
#[derive(Debug, Default)]
pub struct ClusterState {
    /// Encoded batches with their offsets.
    pub log: Vec<Bytes>,
    pub end: u64,
    pub log_start: u64,
    producers: HashMap<i64, ProducerState>,
    /// The faults to inject into the next produce requests, one per request.
    pub script: VecDeque<Fault>,
    /// For each upcoming fetch stream, the number of responses after which it breaks.
    pub fetch_breaks: VecDeque<usize>,
    pub leader: u32,
    pub addresses: Vec<String>,
    pub epoch: u32,
    pub forwarded: u32,
    pub duplicates: u32,
    /// If set, the fake reports this outdated end offset until a client looks up an offset by
    /// timestamp.
    pub end_before_search: Option<u64>,
}

impl ClusterState {
    fn append(&mut self, bytes: &Bytes) -> Result<(u64, bool), (ErrorKind, u32)> {
        let limits = Limits::default();
        let batch = Batch::parse(bytes.clone(), &limits).expect("the client sends valid batches");
        let count = batch.header().record_count;
        if let Some(producer) = batch.header().producer {
            let sequence = producer.base_sequence;
            let known = self.producers.get(&producer.id);
            match known {
                Some((epoch, _)) if *epoch > producer.epoch => {
                    return Err((ErrorKind::Fenced, 105));
                }
                Some((epoch, window)) if *epoch == producer.epoch => {
                    let same = window.iter().find(|entry| entry.0 == sequence && entry.1 == count);
                    if let Some((_, _, offset)) = same {
                        self.duplicates += 1;
                        return Ok((*offset, true));
                    }
                    let last = window.back().expect("the window is never empty");
                    if last.0 + last.1 as i32 != sequence {
                        return Err((ErrorKind::Conflict, 106));
                    }
                }
                Some(_) if sequence != 0 => return Err((ErrorKind::Conflict, 106)),
                None if sequence != 0 => return Err((ErrorKind::Conflict, 107)),
                Some(_) | None => {
                    let fresh = (producer.epoch, VecDeque::new());
                    self.producers.insert(producer.id, fresh);
                }
            }
            let window = &mut self
                .producers
                .get_mut(&producer.id)
                .expect("the producer was inserted above")
                .1;
            window.push_back((sequence, count, self.end));
            if window.len() > 5 {
                window.pop_front();
            }
        }
        let offset = self.end;
        self.log.push(batch.at(offset as i64, 1).into_bytes());
        self.end += u64::from(count);
        Ok((offset, false))
    }

    /// Returns the values of all records, in order.
    pub fn values(&self) -> Vec<String> {
        let limits = Limits::default();
        let batches = self.log.iter().map(|b| Batch::parse(b.clone(), &limits).unwrap());
        let records = batches.flat_map(|batch| batch.records(&limits).unwrap());
        records
            .map(|record| String::from_utf8(record.unwrap().value.unwrap().to_vec()).unwrap())
            .collect()
    }

    fn hint(&self) -> v1::LeaderHint {
        let address = self.addresses[self.leader as usize - 1].clone();
        v1::LeaderHint { node_id: self.leader, address }
    }
}

/// A running two-node cluster with one single-partition topic, `t`. Node 1 starts as the leader.
pub struct Cluster {
    pub state: Arc<Mutex<ClusterState>>,
    pub changed: watch::Sender<()>,
    servers: Vec<tokio::task::JoinHandle<()>>,
}

impl Cluster {
    pub async fn start() -> Self {
        let state = Arc::new(Mutex::new(ClusterState { leader: 1, ..ClusterState::default() }));
        let (changed, _) = watch::channel(());
        let mut servers = Vec::new();
        for node_id in 1..=2 {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            state.lock().unwrap().addresses.push(address);
            let node = Node { node_id, state: state.clone(), changed: changed.clone() };
            let incoming = TcpListenerStream::new(listener);
            let server = tonic::transport::Server::builder()
                .add_service(LogServer::new(node))
                .serve_with_incoming(incoming);
            servers.push(tokio::spawn(async move { server.await.unwrap() }));
        }
        Self { state, changed, servers }
    }

    pub fn bootstrap(&self) -> Vec<String> {
        self.state.lock().unwrap().addresses.clone()
    }

    pub fn script(&self, faults: &[Fault]) {
        self.state.lock().unwrap().script.extend(faults);
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.servers.iter().for_each(tokio::task::JoinHandle::abort);
    }
}

struct Node {
    node_id: u32,
    state: Arc<Mutex<ClusterState>>,
    changed: watch::Sender<()>,
}

fn error(kind: ErrorKind, code: u32, leader: Option<v1::LeaderHint>) -> v1::Error {
    let message = format!("scripted: {kind:?} {code}");
    v1::Error { kind: kind.into(), code, message, leader, retry_after_ms: 0 }
}

impl Node {
    /// Handles a produce request. Returns `None` to hang, or an error to break the stream.
    fn handle_produce(
        &self,
        request: &v1::ProduceRequest,
    ) -> Result<Option<v1::ProduceResponse>, Status> {
        let mut state = self.state.lock().unwrap();
        let part = &request.partitions[0];
        let Some(v1::partition_records::Data::Batch(bytes)) = &part.data else {
            panic!("the client sends batches");
        };
        let mut rejection = None;
        if state.leader != self.node_id {
            if request.routing() == v1::Routing::LeaderOnly {
                rejection = Some(error(ErrorKind::NotLeader, 1030, Some(state.hint())));
            }
            state.forwarded += 1;
        }
        if rejection.is_none() {
            match state.script.pop_front().unwrap_or(Fault::None) {
                Fault::None => {}
                Fault::Hang => {
                    state.leader = 3 - state.leader;
                    return Ok(None);
                }
                Fault::BreakAfterStoring => {
                    let _ = state.append(bytes);
                    return Err(Status::unavailable("the node was killed"));
                }
                Fault::BreakBefore => return Err(Status::unavailable("the node was killed")),
                Fault::Reject(kind, code) => rejection = Some(error(kind, code, None)),
                moved @ (Fault::LeaderMoves | Fault::LeaderMovesSilently) => {
                    state.leader = 3 - state.leader;
                    let hint = (moved == Fault::LeaderMoves).then(|| state.hint());
                    rejection = Some(error(ErrorKind::NotLeader, 1030, hint));
                }
            }
        }
        let mut result = v1::ProduceResult {
            topic: part.topic.clone(),
            partition: part.partition,
            error: rejection,
            ..v1::ProduceResult::default()
        };
        if result.error.is_none() {
            match state.append(bytes) {
                Ok((offset, duplicate)) => {
                    result.base_offset = offset;
                    result.offset_known = true;
                    result.duplicate = duplicate;
                    result.durability = v1::Durability::QuorumFsync.into();
                }
                Err((kind, code)) => result.error = Some(error(kind, code, None)),
            }
        }
        self.changed.send_replace(());
        let correlation_id = request.correlation_id;
        Ok(Some(v1::ProduceResponse { correlation_id, results: vec![result] }))
    }

    /// Returns the next fetch response for a reader at `offset`, if there is one.
    fn read(&self, offset: u64) -> Option<v1::FetchStreamResponse> {
        let state = self.state.lock().unwrap();
        let mut part = v1::FetchedPartition {
            topic: "t".to_owned(),
            high_watermark: state.end,
            log_start_offset: state.log_start,
            ..v1::FetchedPartition::default()
        };
        if offset < state.log_start || offset > state.end {
            part.error = Some(error(ErrorKind::NotFound, 1012, None));
            return Some(v1::FetchStreamResponse { partition: Some(part), credit_used: 0 });
        }
        let limits = Limits::default();
        let mut batches =
            state.log.iter().map(|bytes| Batch::parse(bytes.clone(), &limits).unwrap());
        let batch = batches.find(|batch| batch.header().next_offset() as u64 > offset)?;
        part.next_offset = batch.header().next_offset() as u64;
        let credit_used = batch.header().batch_bytes;
        part.batches = vec![batch.into_bytes()];
        Some(v1::FetchStreamResponse { partition: Some(part), credit_used })
    }
}

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

fn not_scripted<T>() -> Result<Response<T>, Status> {
    Err(Status::unimplemented("not part of this fake"))
}

impl Log for Node {
    async fn metadata(
        &self,
        request: Request<v1::MetadataRequest>,
    ) -> Result<Response<v1::MetadataResponse>, Status> {
        let state = self.state.lock().unwrap();
        let node = |(index, address): (usize, &String)| v1::NodeInfo {
            node_id: index as u32 + 1,
            address: address.clone(),
        };
        let topics = request.into_inner().topics.into_iter().map(|topic| {
            let known = topic == "t";
            let partition = v1::PartitionInfo { leader: state.leader, ..Default::default() };
            v1::TopicMetadata {
                error: (!known).then(|| error(ErrorKind::NotFound, 1010, None)),
                topic,
                topic_id: 1,
                partitions: if known { vec![partition] } else { Vec::new() },
            }
        });
        Ok(Response::new(v1::MetadataResponse {
            cluster_id: "fake".to_owned(),
            nodes: state.addresses.iter().enumerate().map(node).collect(),
            topics: topics.collect(),
            version: 1,
            more: false,
        }))
    }

    async fn init_producer(
        &self,
        request: Request<v1::InitProducerRequest>,
    ) -> Result<Response<v1::InitProducerResponse>, Status> {
        let producer_epoch = match request.into_inner().current {
            Some(current) => current.producer_epoch + 1,
            None => 0,
        };
        self.state.lock().unwrap().epoch = producer_epoch;
        Ok(Response::new(v1::InitProducerResponse { producer_id: 7, producer_epoch }))
    }

    type ProduceStreamStream = ResponseStream<v1::ProduceResponse>;

    async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceRequest>>,
    ) -> Result<Response<Self::ProduceStreamStream>, Status> {
        let mut requests = request.into_inner();
        let (responses, out) = mpsc::channel(64);
        let (state, changed) = (self.state.clone(), self.changed.clone());
        let node = Node { node_id: self.node_id, state, changed };
        tokio::spawn(async move {
            while let Ok(Some(request)) = requests.message().await {
                let Some(response) = node.handle_produce(&request).transpose() else {
                    // Hang until the client closes the stream.
                    responses.closed().await;
                    return;
                };
                let failed = response.is_err();
                if responses.send(response).await.is_err() || failed {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(out))))
    }

    type FetchStreamStream = ResponseStream<v1::FetchStreamResponse>;

    async fn fetch_stream(
        &self,
        request: Request<Streaming<v1::FetchStreamRequest>>,
    ) -> Result<Response<Self::FetchStreamStream>, Status> {
        let mut requests = request.into_inner();
        let (responses, out) = mpsc::channel(1);
        let (state, changed) = (self.state.clone(), self.changed.clone());
        let mut wake = changed.subscribe();
        let node = Node { node_id: self.node_id, state, changed };
        let breaks = node.state.lock().unwrap().fetch_breaks.pop_front();
        let mut remaining = breaks.unwrap_or(usize::MAX);
        tokio::spawn(async move {
            let (mut position, mut credit) = (None, 0_i64);
            loop {
                let next = position.filter(|_| credit > 0).and_then(|at| node.read(at));
                if let Some(next) = next {
                    if remaining == 0 {
                        let _ = responses.send(Err(Status::unavailable("killed"))).await;
                        return;
                    }
                    remaining -= 1;
                    credit -= i64::from(next.credit_used);
                    let part = next.partition.as_ref().unwrap();
                    position = part.error.is_none().then_some(part.next_offset);
                    if responses.send(Ok(next)).await.is_err() {
                        return;
                    }
                    continue;
                }
                tokio::select! {
                    request = requests.message() => match request {
                        Ok(Some(request)) => match request.request.unwrap() {
                            fetch_stream_request::Request::Open(open) => {
                                position = Some(open.partition.unwrap().offset);
                            }
                            fetch_stream_request::Request::Close(_) => position = None,
                            fetch_stream_request::Request::Credit(more) => {
                                credit += i64::from(more.bytes);
                            }
                        },
                        Ok(None) | Err(_) => return,
                    },
                    _ = wake.changed() => {}
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(out))))
    }

    async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> Result<Response<v1::ListOffsetsResponse>, Status> {
        use v1::list_offsets_request::query::At;
        let mut state = self.state.lock().unwrap();
        let results = request.into_inner().queries.into_iter().map(|query| {
            let (found, offset) = match query.at.unwrap() {
                At::Earliest(_) => (true, state.log_start),
                At::Latest(_) => (true, state.end_before_search.unwrap_or(state.end)),
                At::TimestampMs(_) => {
                    state.end_before_search = None;
                    (false, 0)
                }
            };
            v1::list_offsets_response::Result { found, offset, ..Default::default() }
        });
        Ok(Response::new(v1::ListOffsetsResponse { results: results.collect() }))
    }

    async fn produce(
        &self,
        _: Request<v1::ProduceRequest>,
    ) -> Result<Response<v1::ProduceResponse>, Status> {
        not_scripted()
    }

    async fn fetch(
        &self,
        _: Request<v1::FetchRequest>,
    ) -> Result<Response<v1::FetchResponse>, Status> {
        not_scripted()
    }

    async fn skip_damaged(
        &self,
        _: Request<v1::SkipDamagedRequest>,
    ) -> Result<Response<v1::SkipDamagedResponse>, Status> {
        not_scripted()
    }

    async fn delete_records(
        &self,
        _: Request<v1::DeleteRecordsRequest>,
    ) -> Result<Response<v1::DeleteRecordsResponse>, Status> {
        not_scripted()
    }
}
