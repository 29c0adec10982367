//! Consumers that acknowledge each message at once. Each has its own connection, and any error
//! fails the test: a full link may only slow them down.

use std::collections::BTreeSet;
use std::time::Duration;

use amq_protocol::protocol::AMQPClass;
use amq_protocol::protocol::basic::{self, AMQPMethod as Basic};
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use kontiki_client::v1;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use v1::fetch_stream_request::{Credit, Open, Request};
use v1::log_client::LogClient;
use v1::queue_client::QueueClient;
use v1::settlement::{Acknowledged, Action};

use super::{DRAIN_MAX, READER};
use crate::connections;

/// The wait of a long poll, which no drain needs in full.
pub const LONG_WAIT_MS: u32 = 20_000;
/// Longer than any test.
const FOREVER: Duration = Duration::from_secs(600);

/// A consumer. It connects when it is first polled.
pub type Reader = LocalBoxFuture<'static, ()>;

/// Returns a body that begins with the message's number.
pub fn body(number: usize, bytes: usize) -> Bytes {
    let mut body = vec![7; bytes];
    body[..8].copy_from_slice(&(number as u64).to_be_bytes());
    body.into()
}

#[derive(Clone, Default)]
pub struct Counts {
    pub numbers: BTreeSet<u64>,
    /// The size of the first deliveries.
    pub bytes: usize,
    pub duplicates: usize,
    /// The deliveries that were not a message's first attempt. Only gRPC reports that.
    pub later_attempts: usize,
}

/// The messages that a group of consumers has received, shared by all clones.
#[derive(Clone)]
pub struct Deliveries(watch::Sender<Counts>);

impl Default for Deliveries {
    fn default() -> Self {
        Self(watch::Sender::new(Counts::default()))
    }
}

impl Deliveries {
    pub fn counts(&self) -> Counts {
        self.0.borrow().clone()
    }

    /// Waits for this many different messages, but at most for [`DRAIN_MAX`].
    pub async fn wait_for(&self, messages: usize) {
        let mut counts = self.0.subscribe();
        // The caller reports the figures of a drain that has timed out.
        drop(timeout(DRAIN_MAX, counts.wait_for(|it| it.numbers.len() >= messages)).await);
    }

    fn record(&self, body: &[u8], attempt: u32) {
        self.0.send_modify(|counts| {
            if counts.numbers.insert(u64::from_be_bytes(*body.first_chunk().unwrap())) {
                counts.bytes += body.len();
            } else {
                counts.duplicates += 1;
            }
            counts.later_attempts += usize::from(attempt > 1);
        });
    }

    /// Records messages, and returns their receipts.
    fn record_messages(&self, messages: Vec<v1::IncomingMessage>) -> Vec<String> {
        messages.iter().for_each(|message| self.record(&message.body, message.deliveries));
        messages.into_iter().map(|message| message.receipt).collect()
    }

    /// Records a partition's records, and returns whether they were its last ones.
    fn record_fetched(&self, fetched: &v1::FetchedPartition) -> bool {
        assert_eq!(fetched.error, None);
        fetched.records.iter().for_each(|record| self.record(record.value.as_ref().unwrap(), 1));
        !fetched.records.is_empty() && fetched.next_offset == fetched.high_watermark
    }
}

/// Consumes over AMQP with a prefetch count of 100.
pub fn amqp(queue: &str, deliveries: Deliveries) -> Reader {
    let consume = basic::Consume { queue: queue.into(), ..Default::default() };
    Box::pin(async move {
        let mut channel = connections::amqp(READER).await.unwrap();
        let qos = basic::Qos { prefetch_count: 100, global: false };
        channel.call(AMQPClass::Basic(Basic::Qos(qos))).await.unwrap();
        channel.send(AMQPClass::Basic(Basic::Consume(consume))).await.unwrap();
        let response = channel.method(FOREVER).await.unwrap();
        assert!(matches!(response, AMQPClass::Basic(Basic::ConsumeOk(_))), "{response:?}");
        loop {
            let method = channel.method(FOREVER).await.unwrap();
            let AMQPClass::Basic(Basic::Deliver(deliver)) = method else {
                panic!("expected a delivery, got {method:?}");
            };
            deliveries.record(&channel.content().await.unwrap(), 1);
            let ack = basic::Ack { delivery_tag: deliver.delivery_tag, multiple: false };
            channel.send(AMQPClass::Basic(Basic::Ack(ack))).await.unwrap();
        }
    })
}

async fn open_stream(
    node: u32,
    first: v1::StreamingReceiveRequest,
) -> (mpsc::Sender<v1::StreamingReceiveRequest>, Streaming<v1::StreamingReceiveResponse>) {
    let (requests, outgoing) = mpsc::channel(1);
    requests.send(first).await.unwrap();
    let mut queues = QueueClient::new(connections::grpc(node).await.unwrap());
    let opened = queues.streaming_receive(ReceiverStream::new(outgoing)).await;
    (requests, opened.unwrap().into_inner())
}

/// Consumes over a gRPC stream, and renews its credit with each acknowledgement.
pub fn stream(queue: &str, credit: u32, deliveries: Deliveries) -> Reader {
    prioritized_stream(READER, queue, (credit, 0), deliveries)
}

/// Like [`stream`], on any node and with a consumer priority.
pub fn prioritized_stream(
    node: u32,
    queue: &str,
    (credit, priority): (u32, i32),
    deliveries: Deliveries,
) -> Reader {
    let queue = queue.to_owned();
    let first = v1::StreamingReceiveRequest { queue, credit, priority, ..Default::default() };
    Box::pin(async move {
        let (requests, mut responses) = open_stream(node, first).await;
        loop {
            let messages = responses.message().await.unwrap().unwrap().messages;
            let credit = messages.len() as u32;
            if credit == 0 {
                continue;
            }
            let action = || Some(Action::Acknowledge(Acknowledged::default()));
            let receipts = deliveries.record_messages(messages).into_iter();
            let settlements =
                receipts.map(|receipt| v1::Settlement { receipt, action: action() }).collect();
            let request = v1::StreamingReceiveRequest { credit, settlements, ..Default::default() };
            requests.send(request).await.unwrap();
        }
    })
}

/// Opens a gRPC stream with credit for a whole backlog, and never reads from it.
pub fn stalled_stream(queue: &str) -> Reader {
    let (queue, credit) = (queue.to_owned(), 1_000);
    Box::pin(async move {
        let first = v1::StreamingReceiveRequest { queue, credit, ..Default::default() };
        let _open = open_stream(READER, first).await;
        sleep(FOREVER).await;
    })
}

/// Calls `Receive` on a node for up to ten messages at a time.
pub fn poll(node: u32, queue: &str, wait_ms: u32, deliveries: Deliveries) -> Reader {
    let request = v1::ReceiveRequest {
        queue: queue.to_owned(),
        max_messages: 10,
        wait_ms,
        ..Default::default()
    };
    Box::pin(async move {
        let mut queues = QueueClient::new(connections::grpc(node).await.unwrap());
        loop {
            let messages = queues.receive(request.clone()).await.unwrap().into_inner().messages;
            if messages.is_empty() {
                sleep(Duration::from_millis(200)).await;
                continue;
            }
            let (queue, receipts) = (request.queue.clone(), deliveries.record_messages(messages));
            let acknowledge = v1::AcknowledgeRequest { queue, receipts, ..Default::default() };
            queues.acknowledge(acknowledge).await.unwrap();
        }
    })
}

pub fn from_start(topic: &str, partition: u32) -> v1::FetchPartition {
    v1::FetchPartition { topic: topic.to_owned(), partition, ..Default::default() }
}

/// Calls `Fetch` with the wait of Kafka's clients, until it has reached the partition's end.
pub fn fetch(mut position: v1::FetchPartition, deliveries: Deliveries) -> Reader {
    Box::pin(async move {
        let mut log = LogClient::new(connections::grpc(READER).await.unwrap());
        loop {
            let partitions = vec![position.clone()];
            let request = v1::FetchRequest { partitions, max_wait_ms: 500, ..Default::default() };
            let fetched = log.fetch(request).await.unwrap().into_inner().partitions.remove(0);
            if deliveries.record_fetched(&fetched) {
                return;
            }
            position.offset = fetched.next_offset;
        }
    })
}

/// Reads a partition over `FetchStream`, with more credit than it has records.
pub fn fetch_stream(position: v1::FetchPartition, deliveries: Deliveries) -> Reader {
    let open = Request::Open(Open { partition: Some(position) });
    let requests = [open, Request::Credit(Credit { bytes: 8 << 20 })]
        .map(|request| v1::FetchStreamRequest { request: Some(request), ..Default::default() });
    Box::pin(async move {
        let mut log = LogClient::new(connections::grpc(READER).await.unwrap());
        let requests = tokio_stream::iter(requests).chain(tokio_stream::pending());
        let mut responses = log.fetch_stream(requests).await.unwrap().into_inner();
        loop {
            let response = responses.message().await.unwrap().unwrap();
            deliveries.record_fetched(&response.partition.unwrap());
        }
    })
}
