//! Tests the client against scripted node faults: acknowledged records are stored exactly once and
//! in order, and consumers read each record once and in order.

#![allow(clippy::unwrap_used)]
#![allow(clippy::mod_module_files, reason = "Cargo would run `tests/NAME.rs` as a test")]

mod fake;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fake::{Cluster, Fault};
use kontiki_client::v1::ErrorKind;
use kontiki_client::{
    Client, Compression, Connect, Connecting, ConsumerOptions, Delivery, Error, NewRecord, Options,
    OutOfRange, Position, Producer, ProducerOptions,
};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tonic::transport::Endpoint;

fn client(cluster: &Cluster) -> Client {
    let bootstrap = cluster.bootstrap();
    let options = Options {
        bootstrap,
        retry_backoff_ms_min: 1,
        retry_backoff_ms_max: 10,
        retry_timeout_ms: 20_000,
        ..Options::default()
    };
    Client::new(options).unwrap()
}

/// Bound but not listening: connections are refused, and no other process can take the port.
fn refusing_socket() -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    socket
}

/// A connector whose connections are refused until `open` is set.
#[derive(Debug)]
struct GatedConnector {
    open: AtomicBool,
    refusing: TcpSocket,
}

impl Connect for GatedConnector {
    fn connect(&self, endpoint: Endpoint) -> Connecting {
        let open = self.open.load(Ordering::SeqCst);
        let refusing = format!("http://{}", self.refusing.local_addr().unwrap());
        let endpoint = if open { endpoint } else { Endpoint::from_shared(refusing).unwrap() };
        Box::pin(async move { endpoint.connect().await })
    }
}

#[tokio::test]
async fn an_outage_is_reported_while_the_call_is_retried() {
    let cluster = Cluster::start().await;
    let connector =
        Arc::new(GatedConnector { open: AtomicBool::new(false), refusing: refusing_socket() });
    let options = Options { bootstrap: cluster.bootstrap(), ..Options::default() };
    let client = Client::with_connect(options, connector.clone()).unwrap();
    let mut trouble = client.trouble();
    let call = tokio::spawn({
        let client = client.clone();
        async move { client.metadata(&["t"]).await }
    });
    let error = trouble.wait_for(Option::is_some).await.unwrap().clone().unwrap();
    assert_eq!(error.kind, ErrorKind::Unavailable);
    assert!(error.message.contains("is unreachable"), "{error}");
    assert!(!call.is_finished(), "the call is still being retried");
    connector.open.store(true, Ordering::SeqCst);
    call.await.unwrap().unwrap();
    assert!(trouble.wait_for(Option::is_none).await.unwrap().is_none());
}

/// Returns options that put each test record in its own batch.
fn options() -> ProducerOptions {
    ProducerOptions { batch_bytes: 1_024, linger_ms: 0, ..ProducerOptions::default() }
}

fn value(number: usize) -> String {
    format!("{number:05}-{}", "x".repeat(950))
}

async fn send(producer: &Producer, numbers: std::ops::Range<usize>) -> Vec<Delivery> {
    let mut deliveries = Vec::new();
    for number in numbers {
        deliveries.push(producer.send(NewRecord::new("t", value(number))).await.unwrap());
    }
    deliveries
}

async fn outcomes(deliveries: Vec<Delivery>) -> Vec<Result<u64, Error>> {
    let mut outcomes = Vec::new();
    for delivery in deliveries {
        outcomes.push(delivery.await.map(|delivered| delivered.offset.unwrap()));
    }
    outcomes
}

/// Sends `count` records under `faults` and asserts that each is stored once, in order.
async fn all_stored_once(faults: &[Fault], count: usize) -> Cluster {
    let cluster = Cluster::start().await;
    cluster.script(faults);
    let producer = client(&cluster).producer(options()).await.unwrap();
    let outcomes = outcomes(send(&producer, 0..count).await).await;
    let offsets: Vec<u64> = outcomes.into_iter().map(Result::unwrap).collect();
    assert_eq!(offsets, (0..count as u64).collect::<Vec<_>>());
    producer.close().await.unwrap();
    let state = cluster.state.lock().unwrap();
    assert_eq!(state.values(), (0..count).map(value).collect::<Vec<_>>());
    assert!(state.script.is_empty(), "not every fault was injected");
    drop(state);
    cluster
}

#[tokio::test]
async fn records_are_stored_once_without_faults() {
    let cluster = all_stored_once(&[], 100).await;
    let state = cluster.state.lock().unwrap();
    assert_eq!((state.duplicates, state.forwarded, state.epoch), (0, 0, 0));
}

#[tokio::test]
async fn a_batch_is_deduplicated_if_the_stream_breaks_after_storing() {
    let cluster = all_stored_once(&[Fault::None, Fault::BreakAfterStoring], 30).await;
    let state = cluster.state.lock().unwrap();
    assert!(state.duplicates > 0, "the batch was resent and deduplicated");
    assert_eq!(state.epoch, 0, "no batch failed permanently");
}

#[tokio::test]
async fn records_are_stored_once_despite_repeated_stream_failures() {
    use Fault::{BreakAfterStoring, BreakBefore, None};
    let faults = [BreakBefore, BreakAfterStoring, None, None, None, BreakAfterStoring, BreakBefore];
    all_stored_once(&faults, 40).await;
}

#[tokio::test]
async fn the_producer_follows_leader_changes_with_and_without_a_hint() {
    use Fault::{LeaderMoves, LeaderMovesSilently, None};
    let faults = [None, LeaderMoves, None, None, LeaderMovesSilently, None, LeaderMoves];
    all_stored_once(&faults, 40).await;
}

#[tokio::test]
async fn the_producer_fails_over_from_a_hung_leader() {
    let cluster = all_stored_once(&[Fault::None, Fault::Hang], 20).await;
    assert_eq!(cluster.state.lock().unwrap().epoch, 0, "no batch failed permanently");
}

#[tokio::test]
async fn transient_errors_are_retried() {
    let faults = [
        Fault::Reject(ErrorKind::Throttled, 1020),
        Fault::None,
        Fault::Reject(ErrorKind::Unavailable, 1031),
        Fault::Reject(ErrorKind::Unknown, 1040),
        Fault::Reject(ErrorKind::Conflict, 108),
    ];
    all_stored_once(&faults, 40).await;
}

#[tokio::test]
async fn a_rejected_batch_fails_alone_and_starts_a_new_epoch() {
    let cluster = Cluster::start().await;
    cluster.script(&[Fault::None, Fault::Reject(ErrorKind::Invalid, 103)]);
    let producer = client(&cluster).producer(options()).await.unwrap();
    let outcomes = outcomes(send(&producer, 0..20).await).await;
    let error = outcomes[1].as_ref().unwrap_err();
    assert_eq!((error.kind, error.code), (ErrorKind::Invalid, 103));
    assert!(error.surely_not_done());
    let stored = outcomes.iter().filter(|outcome| outcome.is_ok()).count();
    assert_eq!(stored, 19, "{outcomes:?}");
    assert_eq!(producer.identity().await, Some((7, 1)));
    let expected: Vec<String> = (0..20).filter(|number| *number != 1).map(value).collect();
    assert_eq!(cluster.state.lock().unwrap().values(), expected);
}

#[tokio::test]
async fn a_fenced_producer_stops() {
    let cluster = Cluster::start().await;
    cluster.script(&[Fault::None, Fault::Reject(ErrorKind::Fenced, 105)]);
    let producer = client(&cluster).producer(options()).await.unwrap();
    send(&producer, 0..1).await.pop().unwrap().await.unwrap();
    let error = send(&producer, 1..2).await.pop().unwrap().await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Fenced);
    let again = producer.send(NewRecord::new("t", "x")).await;
    assert_eq!(again.unwrap_err().kind, ErrorKind::Fenced);
}

#[tokio::test]
async fn the_delivery_timeout_reports_whether_the_record_may_be_stored() {
    let cluster = Cluster::start().await;
    let rejections = vec![Fault::Reject(ErrorKind::Unavailable, 1031); 1_000_000];
    cluster.script(&rejections);
    // The timeout must be long enough to connect and, at the end of the test, to store a record.
    let short_timeout = ProducerOptions { delivery_timeout_ms: 5_000, ..options() };
    let producer = client(&cluster).producer(short_timeout).await.unwrap();
    let error = send(&producer, 0..1).await.pop().unwrap().await.unwrap_err();
    assert_eq!((error.kind, error.code), (ErrorKind::Unavailable, 1031));
    assert!(error.surely_not_done());
    cluster.state.lock().unwrap().script.clear();
    cluster.script(&[Fault::BreakAfterStoring]);
    cluster.script(&rejections);
    let error = send(&producer, 1..2).await.pop().unwrap().await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unknown);
    assert!(!error.surely_not_done());
    cluster.state.lock().unwrap().script.clear();
    send(&producer, 2..3).await.pop().unwrap().await.unwrap();
    assert_eq!(cluster.state.lock().unwrap().values(), [value(1), value(2)]);
}

#[tokio::test]
async fn without_idempotence_an_unknown_outcome_is_reported() {
    let cluster = Cluster::start().await;
    cluster.script(&[Fault::None, Fault::BreakAfterStoring]);
    let non_idempotent = ProducerOptions { idempotent: false, in_flight_max: 1, ..options() };
    let producer = client(&cluster).producer(non_idempotent).await.unwrap();
    let outcomes = outcomes(send(&producer, 0..10).await).await;
    assert_eq!(outcomes[1].as_ref().unwrap_err().kind, ErrorKind::Unknown);
    assert_eq!(outcomes.iter().filter(|outcome| outcome.is_ok()).count(), 9);
    assert_eq!(cluster.state.lock().unwrap().values().len(), 10);
}

#[tokio::test]
async fn a_full_buffer_blocks_send_and_invalid_records_are_rejected() {
    let cluster = Cluster::start().await;
    let small = ProducerOptions { buffer_bytes_max: 64 << 10, ..options() };
    let producer = client(&cluster).producer(small).await.unwrap();
    // The records are many times larger than the producer's buffer, so this finishes only if the
    // producer frees buffer space.
    let outcomes = outcomes(send(&producer, 0..1_000).await).await;
    assert!(outcomes.iter().all(Result::is_ok));
    let large = producer.send(NewRecord::new("t", vec![0; 65 << 10])).await.unwrap_err();
    assert!(large.message.contains("buffer_bytes_max"), "{large}");
    let unknown_topic = producer.send(NewRecord::new("nowhere", "x")).await.unwrap_err();
    assert_eq!((unknown_topic.kind, unknown_topic.code), (ErrorKind::NotFound, 1010));
    let unknown_partition = producer.send(NewRecord::new("t", "x").partition(9)).await.unwrap_err();
    assert_eq!(unknown_partition.kind, ErrorKind::NotFound);
    let clone = producer.clone();
    producer.close().await.unwrap();
    assert!(clone.send(NewRecord::new("t", "x")).await.is_err(), "the producer is closed");
}

#[tokio::test]
async fn a_dropped_producer_still_sends_buffered_records() {
    let cluster = Cluster::start().await;
    let mut changed = cluster.changed.subscribe();
    let lingering = ProducerOptions { linger_ms: 60_000, ..ProducerOptions::default() };
    let producer = client(&cluster).producer(lingering).await.unwrap();
    let deliveries = send(&producer, 0..3).await;
    drop(producer);
    assert!(outcomes(deliveries).await.iter().all(Result::is_ok));
    assert!(changed.has_changed().unwrap());
    changed.mark_unchanged();
    assert_eq!(cluster.state.lock().unwrap().log.len(), 1, "the records share one batch");
}

#[tokio::test]
async fn a_consumer_reads_everything_once_while_streams_break() {
    let cluster = Cluster::start().await;
    cluster.state.lock().unwrap().fetch_breaks.extend([2, 0, 1, 5]);
    let client = client(&cluster);
    let batched = ProducerOptions {
        compression: Compression::Lz4,
        batch_bytes: 8_000,
        ..ProducerOptions::default()
    };
    let producer = client.producer(batched).await.unwrap();
    let deliveries = send(&producer, 0..200).await;
    producer.flush().await.unwrap();
    assert!(outcomes(deliveries).await.iter().all(Result::is_ok));
    let small_window = ConsumerOptions { credit_bytes: 1_024, ..ConsumerOptions::default() };
    let mut consumer = client.consumer(small_window).unwrap();
    consumer.assign("t", 0, Position::Offset(5)).await.unwrap();
    let mut read = Vec::new();
    while read.len() < 195 {
        for record in consumer.next().await.unwrap().records {
            assert_eq!(record.offset, 5 + read.len() as u64);
            read.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
        }
    }
    assert_eq!(read, (5..200).map(value).collect::<Vec<_>>());
    // Records that are written later are delivered too.
    let late = send(&producer, 200..201).await;
    assert_eq!(consumer.next().await.unwrap().records[0].offset, 200);
    assert!(outcomes(late).await[0].is_ok());
    // Seeking back delivers the records again.
    consumer.assign("t", 0, Position::Timestamp(1)).await.unwrap();
    consumer.assign("t", 0, Position::Earliest).await.unwrap();
    assert_eq!(consumer.next().await.unwrap().records[0].offset, 0);
    consumer.unassign("t", 0).await.unwrap();
    assert_eq!(consumer.assignment().count(), 0);
}

#[tokio::test]
async fn a_consumer_reads_a_compacted_log_after_every_seek() {
    const KEPT: [u64; 6] = [2, 3, 7, 8, 12, 15];
    let cluster = Cluster::start().await;
    let client = client(&cluster);
    let producer = client.producer(ProducerOptions::default()).await.unwrap();
    for number in 0..16 {
        assert!(outcomes(send(&producer, number..number + 1).await).await[0].is_ok());
    }
    let base_offset = |batch: &[u8]| u64::from_be_bytes(*batch.first_chunk().unwrap());
    cluster.state.lock().unwrap().log.retain(|batch| KEPT.contains(&base_offset(batch)));
    let mut consumer = client.consumer(ConsumerOptions::default()).unwrap();
    for from in 0..16 {
        // Responses for this position may still be in flight after the seek below.
        consumer.assign("t", 0, Position::Offset(8)).await.unwrap();
        assert_eq!(consumer.next().await.unwrap().records[0].offset, 8);
        consumer.assign("t", 0, Position::Offset(from)).await.unwrap();
        let mut read = Vec::new();
        while read.last() != KEPT.last() {
            read.extend(consumer.next().await.unwrap().records.iter().map(|record| record.offset));
        }
        assert_eq!(read, KEPT.into_iter().filter(|at| *at >= from).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn a_timestamp_lookup_does_not_skip_concurrent_records() {
    let cluster = Cluster::start().await;
    let client = client(&cluster);
    let producer = client.producer(options()).await.unwrap();
    assert!(outcomes(send(&producer, 0..10).await).await.iter().all(Result::is_ok));
    cluster.state.lock().unwrap().end_before_search = Some(4);
    let mut consumer = client.consumer(ConsumerOptions::default()).unwrap();
    consumer.assign("t", 0, Position::Timestamp(1)).await.unwrap();
    assert!(outcomes(send(&producer, 10..11).await).await[0].is_ok());
    assert_eq!(consumer.next().await.unwrap().records[0].offset, 4);
}

#[tokio::test]
async fn an_out_of_range_offset_fails_or_resets() {
    let cluster = Cluster::start().await;
    let client = client(&cluster);
    let producer = client.producer(options()).await.unwrap();
    assert!(outcomes(send(&producer, 0..10).await).await.iter().all(Result::is_ok));
    cluster.state.lock().unwrap().log_start = 4;
    let mut strict = client.consumer(ConsumerOptions::default()).unwrap();
    strict.assign("t", 0, Position::Offset(2)).await.unwrap();
    let error = strict.next().await.unwrap_err();
    assert_eq!((error.kind, error.code), (ErrorKind::NotFound, 1012));
    assert_eq!(strict.assignment().count(), 0);
    let lenient =
        ConsumerOptions { on_out_of_range: OutOfRange::Earliest, ..ConsumerOptions::default() };
    let mut lenient = client.consumer(lenient).unwrap();
    lenient.assign("t", 0, Position::Offset(99)).await.unwrap();
    assert_eq!(lenient.next().await.unwrap().records[0].offset, 4);
}

#[tokio::test]
async fn unreachable_nodes_are_reported_as_unavailable() {
    let refusing = refusing_socket();
    let address = refusing.local_addr().unwrap().to_string();
    let bootstrap = vec![address.clone()];
    let options = Options { bootstrap, retry_timeout_ms: 50, ..Options::default() };
    let error = Client::new(options).unwrap().metadata(&["t"]).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unavailable);
    assert!(error.surely_not_done());
    assert!(error.message.contains(&address), "{error}");
}

/// Replaces node 1's advertised address with that of a TCP relay. The returned sender selects the
/// node to which new connections are relayed. Sending `None` freezes all connections without
/// closing them.
async fn relay_before_first_node(cluster: &Cluster, node: usize) -> watch::Sender<Option<usize>> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let nodes = cluster.bootstrap();
    cluster.state.lock().unwrap().addresses[0] = listener.local_addr().unwrap().to_string();
    let (control, target) = watch::channel(Some(node));
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let mut target = target.clone();
            let node = *target.borrow();
            let mut far = TcpStream::connect(&nodes[node.unwrap_or(0)]).await.unwrap();
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    _ = target.wait_for(Option::is_none) => {}
                    _ = tokio::io::copy_bidirectional(&mut near, &mut far) => return,
                }
                std::future::pending::<()>().await;
            });
        }
    });
    control
}

#[tokio::test]
async fn a_call_leaves_an_unresponsive_node_without_waiting_for_the_keepalive() {
    let cluster = Cluster::start().await;
    let relay = relay_before_first_node(&cluster, 0).await;
    let options = Options {
        bootstrap: cluster.bootstrap(),
        keepalive_ms: 3_600_000,
        request_timeout_ms: 60_000,
        // Shorter than the request timeout, so that the test fails if the client waits for a
        // request to time out.
        retry_timeout_ms: 50_000,
        ..Options::default()
    };
    let client = Client::new(options).unwrap();
    client.metadata(&["t"]).await.unwrap();
    relay.send_replace(None);
    client.producer(ProducerOptions::default()).await.unwrap();
}

#[tokio::test]
async fn a_producer_redials_a_connection_that_leads_to_the_wrong_node() {
    let cluster = Cluster::start().await;
    let relay = relay_before_first_node(&cluster, 1).await;
    let long_timeout = ProducerOptions { delivery_timeout_ms: 30_000, ..options() };
    let producer = client(&cluster).producer(long_timeout).await.unwrap();
    relay.send_replace(Some(0));
    assert_eq!(outcomes(send(&producer, 0..1).await).await, [Ok(0)]);
    assert!(cluster.state.lock().unwrap().forwarded > 0, "no request reached the wrong node");
}
