//! Tests invalid requests. Each must get an error of the right kind that names the problem, while
//! the nodes stay up and concurrent producers are unaffected.

use std::future::Future;

use bytes::Bytes;
use kontiki_it::Cluster;
use kontiki_it::api::{Api, CallError, item_result};
use kontiki_proto::v1::{self, ErrorKind, partition_records::Data};
use kontiki_records::{BatchBuilder, Compression, Limits};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use kontiki_it::fixture::Fixture;

const TOPIC: &str = "victim";

/// Runs a scenario of invalid requests against a cluster with running writers, then checks the
/// nodes and the written records.
async fn with_live_cluster<F: Future<Output = ()>>(name: &str, scenario: impl FnOnce(Api) -> F) {
    let mut fixture = Fixture::with_cluster(Cluster::start_stable(name).await).await;
    fixture.cluster.create_topic(TOPIC, 1).await;
    scenario(fixture.cluster.api(1)).await;
    fixture.wait_for_progress().await;
    for node in &mut fixture.cluster.nodes {
        assert!(node.is_running(), "node {} exited", node.spec.id);
        node.wait_ready().await;
    }
    fixture.stop_and_verify(name).await;
}

/// Asserts that a call failed with `kind` and that its message contains all `words`.
#[track_caller]
fn assert_rejected<T: std::fmt::Debug>(
    what: &str,
    response: Result<T, impl Into<CallError>>,
    kind: ErrorKind,
    words: &[&str],
) {
    let error: CallError = match response {
        Ok(response) => panic!("{what} was accepted: {response:?}"),
        Err(error) => error.into(),
    };
    assert_eq!(error.kind, kind, "{what}: {error}");
    let message = error.message.to_lowercase();
    for word in words {
        assert!(message.contains(word), "{what}: {word:?} is not in {:?}", error.message);
    }
}

fn create(topic: &str, partitions: u32, settings: &[(&str, &str)]) -> v1::CreateTopicRequest {
    let settings = settings.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    v1::CreateTopicRequest { topic: topic.to_owned(), partitions, settings, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_topic_names_and_settings_are_rejected() {
    with_live_cluster("names-and-settings", |api| async move {
        let mut topics = api.topics();
        let long = "a".repeat(250);
        for name in ["", ".", "..", "a/b", "a b", "ü", "a\0b", &long] {
            let response = topics.create_topic(create(name, 1, &[])).await;
            assert_rejected(&format!("topic {name:?}"), response, ErrorKind::Invalid, &["topic"]);
        }
        let response = topics.create_topic(create("many", 10_001, &[])).await;
        assert_rejected("10,001 partitions", response, ErrorKind::Invalid, &["partitions"]);
        let names = vec![TOPIC.to_owned(); 10_001];
        let request = v1::MetadataRequest { topics: names, ..Default::default() };
        let mut log = api.log();
        let response = log.metadata(request).await;
        assert_rejected("10,001 topics", response, ErrorKind::Invalid, &["topics", "10000"]);
        for (name, value) in [
            ("retention_ms", "soon"),
            ("retention_ms", "-2"),
            ("message_bytes_max", "0"),
            ("message_bytes_max", "99999999999"),
            ("durability", "maybe"),
            ("cleanup_policy", "burn"),
            ("no_such_setting", "1"),
        ] {
            let response = topics.create_topic(create("settings", 1, &[(name, value)])).await;
            assert_rejected(&format!("{name}={value}"), response, ErrorKind::Invalid, &[name]);
        }
        let response = topics.create_topic(create(TOPIC, 1, &[])).await;
        assert_rejected("an existing topic", response, ErrorKind::Exists, &[TOPIC]);
        let nowhere = "nowhere".to_owned();
        let response = topics.delete_topic(v1::DeleteTopicRequest { topic: nowhere.clone() }).await;
        assert_rejected("deleting a missing topic", response, ErrorKind::NotFound, &["nowhere"]);
        let response = topics.describe_topic(v1::DescribeTopicRequest { topic: nowhere }).await;
        assert_rejected("describing a missing topic", response, ErrorKind::NotFound, &["nowhere"]);
        let fewer = v1::AddPartitionsRequest { topic: TOPIC.to_owned(), partitions: 1 };
        let response = topics.add_partitions(fewer).await;
        assert_rejected(
            "an unchanged partition count",
            response,
            ErrorKind::Invalid,
            &["partitions"],
        );
    })
    .await;
}

fn record_set(records: Vec<v1::Record>, producer: Option<v1::ProducerSequence>) -> Data {
    Data::Records(v1::RecordSet { records, compression: 0, producer })
}

fn record(bytes: usize) -> v1::Record {
    v1::Record { value: Some(Bytes::from(vec![7; bytes])), ..Default::default() }
}

fn to_partition(topic: &str, partition: u32, data: Data) -> v1::PartitionRecords {
    v1::PartitionRecords { topic: topic.to_owned(), partition, data: Some(data) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_produce_requests_are_rejected() {
    with_live_cluster("produce-requests", |api| async move {
        let one = || record_set(vec![record(1)], None);
        let response = api.produce(to_partition("nowhere", 0, one())).await;
        assert_rejected("an unknown topic", response, ErrorKind::NotFound, &["nowhere"]);
        let response = api.produce(to_partition(TOPIC, 9, one())).await;
        assert_rejected("an unknown partition", response, ErrorKind::NotFound, &["partition", "9"]);
        let response = api.produce(to_partition(TOPIC, 0, record_set(vec![], None))).await;
        assert_rejected("no records", response, ErrorKind::Invalid, &["records"]);
        let response =
            api.produce(v1::PartitionRecords { data: None, ..to_partition(TOPIC, 0, one()) }).await;
        assert_rejected("no data", response, ErrorKind::Invalid, &["data"]);
        let response =
            api.produce(to_partition(TOPIC, 0, record_set(vec![record(2 << 20)], None))).await;
        assert_rejected("a record of 2 MiB", response, ErrorKind::Invalid, &["message_bytes_max"]);

        let request = |count: usize, timeout_ms| v1::ProduceRequest {
            timeout_ms,
            partitions: vec![to_partition(TOPIC, 0, one()); count],
            ..Default::default()
        };
        let response = api.log().produce(request(0, 0)).await;
        assert_rejected("no partitions", response, ErrorKind::Invalid, &["partitions"]);
        let response = api.log().produce(request(1_025, 0)).await;
        assert_rejected("1,025 partitions", response, ErrorKind::Invalid, &["partitions", "1024"]);
        let response = api.log().produce(request(1, 300_001)).await;
        assert_rejected("a timeout of 5 minutes", response, ErrorKind::Invalid, &["timeout_ms"]);

        // A request above the maximum message size is rejected by gRPC itself, before it is
        // decoded.
        let response =
            api.produce(to_partition(TOPIC, 0, record_set(vec![record(120 << 20)], None))).await;
        let error = response.expect_err("120 MiB");
        assert_eq!(error.kind, ErrorKind::Unspecified, "{error}");
    })
    .await;
}

/// Returns a valid batch with one record whose value has `bytes` bytes.
fn batch(bytes: usize, compression: Compression) -> Vec<u8> {
    let limits = Limits { decompressed_bytes_max: 1 << 30, ..Limits::default() };
    let mut builder = BatchBuilder::new(limits);
    builder.push(1_700_000_000_000, None, Some(&vec![0; bytes]), &[]).expect("within limits");
    let batch = builder.finish(compression, None).expect("within limits");
    batch.into_bytes().to_vec()
}

/// Applies `change` to a batch and recomputes its checksum.
fn modified_batch(change: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = batch(100, Compression::None);
    change(&mut bytes);
    let crc = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_encoded_batches_are_rejected() {
    with_live_cluster("encoded-batches", |api| async move {
        let send = |bytes: Vec<u8>| api.produce(to_partition(TOPIC, 0, Data::Batch(bytes.into())));
        let valid = send(batch(100, Compression::Zstd)).await;
        assert_eq!(valid.expect("a valid batch is accepted").base_offset, 0);

        let mut corrupt = batch(100, Compression::None);
        corrupt[80] ^= 1;
        assert_rejected("a wrong checksum", send(corrupt).await, ErrorKind::Invalid, &["crc"]);
        let mut cut = batch(100, Compression::None);
        cut.truncate(90);
        assert_rejected("half a batch", send(cut).await, ErrorKind::Invalid, &[]);
        assert_rejected("an empty batch", send(vec![]).await, ErrorKind::Invalid, &[]);
        assert_rejected("random bytes", send(vec![0xa5; 500]).await, ErrorKind::Invalid, &[]);
        let twice = [batch(9, Compression::None), batch(9, Compression::None)].concat();
        assert_rejected("two batches", send(twice).await, ErrorKind::Invalid, &[]);
        let magic = modified_batch(|bytes| bytes[16] = 1);
        assert_rejected("magic 1", send(magic).await, ErrorKind::Invalid, &["magic"]);
        let codec = modified_batch(|bytes| bytes[22] = 6);
        assert_rejected("codec 6", send(codec).await, ErrorKind::Invalid, &["compression"]);
        let count = modified_batch(|bytes| bytes[60] = 9);
        assert_rejected("a wrong record count", send(count).await, ErrorKind::Invalid, &[]);
        let control = modified_batch(|bytes| bytes[22] |= 0x20);
        assert_rejected("a control batch", send(control).await, ErrorKind::Invalid, &[]);
        let transactional = modified_batch(|bytes| bytes[22] |= 0x10);
        assert_rejected("a transaction", send(transactional).await, ErrorKind::Invalid, &[]);
        for compression in [Compression::Zstd, Compression::Gzip, Compression::Lz4] {
            let bomb = batch(200 << 20, compression);
            let what = format!("a decompression bomb of {} bytes, {compression}", bomb.len());
            assert_rejected(&what, send(bomb).await, ErrorKind::Invalid, &["max"]);
        }
        let (_, end) = api.offsets(TOPIC, 0).await.expect("the topic exists");
        assert_eq!(end, 1, "no invalid batch may be stored");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_epochs_and_sequence_gaps_are_rejected() {
    with_live_cluster("epochs-and-sequences", |api| async move {
        let first = v1::InitProducerRequest { current: None };
        let first = api.log().init_producer(first).await.expect("an id").into_inner();
        let sequence = |epoch: u32, base_sequence: u32| v1::ProducerSequence {
            producer_id: first.producer_id,
            producer_epoch: epoch,
            base_sequence,
        };
        let send = |epoch: u32, base: u32| {
            api.produce(to_partition(
                TOPIC,
                0,
                record_set(vec![record(1), record(2)], Some(sequence(epoch, base))),
            ))
        };
        let early = send(first.producer_epoch, 5).await;
        assert_rejected("a first sequence number of 5", early, ErrorKind::Conflict, &["producer"]);
        let stored = send(first.producer_epoch, 0).await.expect("in order");
        assert!(!stored.duplicate);
        let again = send(first.producer_epoch, 0).await.expect("a retry");
        assert!(again.duplicate, "the retried batch must be detected as a duplicate");
        assert_eq!(again.base_offset, stored.base_offset);
        let gap = send(first.producer_epoch, 7).await;
        assert_rejected("a gap", gap, ErrorKind::Conflict, &["sequence"]);

        let current = Some(sequence(first.producer_epoch, 0));
        let second = api.log().init_producer(v1::InitProducerRequest { current }).await;
        let second = second.expect("the next epoch").into_inner();
        assert_eq!(second.producer_id, first.producer_id);
        assert_eq!(second.producer_epoch, first.producer_epoch + 1);
        send(second.producer_epoch, 0).await.expect("a new epoch begins at 0");
        let stale = send(first.producer_epoch, 2).await;
        assert_rejected("a stale epoch", stale, ErrorKind::Fenced, &["epoch"]);

        let (_, end) = api.offsets(TOPIC, 0).await.expect("the topic exists");
        assert_eq!(end, 4, "expected two batches of two records, each stored once");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_offsets_and_fetches_are_rejected() {
    with_live_cluster("offsets-and-fetches", |api| async move {
        let response = api.fetch("nowhere", 0, 0, 0).await;
        assert_rejected("an unknown topic", response, ErrorKind::NotFound, &["nowhere"]);
        let response = api.fetch(TOPIC, 3, 0, 0).await;
        assert_rejected("an unknown partition", response, ErrorKind::NotFound, &["partition"]);
        let response = api.fetch(TOPIC, 0, 1, 0).await;
        assert_rejected("an offset above the end", response, ErrorKind::NotFound, &["offset"]);
        let response = api.fetch(TOPIC, 0, u64::MAX, 0).await;
        assert_rejected("the largest offset", response, ErrorKind::NotFound, &["offset"]);
        let response = api.fetch(TOPIC, 0, 0, 60_001).await;
        assert_rejected("a wait of over a minute", response, ErrorKind::Invalid, &["max_wait_ms"]);
        let response = api.log().fetch(v1::FetchRequest::default()).await;
        assert_rejected("no partitions", response, ErrorKind::Invalid, &["partitions"]);

        let target = v1::delete_records_request::Target {
            topic: TOPIC.to_owned(),
            before_offset: 1_000,
            ..Default::default()
        };
        let request = v1::DeleteRecordsRequest { targets: vec![target] };
        let mut response =
            api.log().delete_records(request).await.expect("the call succeeds").into_inner();
        let result = item_result(response.results.remove(0).error);
        assert_rejected("deleting beyond the end", result, ErrorKind::Invalid, &["offset"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_bytes_do_not_crash_nodes() {
    let mut fixture = Fixture::start("no-requests").await;
    let specs: Vec<_> = fixture.cluster.nodes.iter().map(|node| node.spec.clone()).collect();
    let garbage: Vec<Vec<u8>> = vec![
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(),
        // The start of a TLS ClientHello.
        [&[0x16, 3, 1, 2, 0, 1][..], &[0; 300]].concat(),
        vec![0xff; 64 << 10],
        // The HTTP/2 preface, then a frame header that claims 16 MiB.
        [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &[0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 1]].concat(),
    ];
    for spec in &specs {
        for address in [spec.client, spec.peer, spec.http] {
            for bytes in &garbage {
                let mut stream = TcpStream::connect(address).await.expect("the node is listening");
                let _ = stream.write_all(bytes).await;
                let _ = stream.shutdown().await;
                let mut response = [0; 1_024];
                let read = stream.read(&mut response);
                let _ = tokio::time::timeout(std::time::Duration::from_secs(2), read).await;
            }
        }
    }
    fixture.wait_for_progress().await;
    for node in &mut fixture.cluster.nodes {
        assert!(node.is_running(), "node {} exited", node.spec.id);
    }
    fixture.stop_and_verify("malformed bytes").await;
}
