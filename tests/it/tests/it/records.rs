//! Tests the guarantees of the log for valid requests: records are returned unchanged and in order,
//! through any node, with unary and streaming calls.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kontiki_it::api::{Api, CallError, item_result};
use kontiki_it::{Cluster, wait};
use kontiki_proto::v1::{self, ErrorKind, partition_records::Data};
use kontiki_records::{BatchBuilder, Compression, Limits};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};

const TOPIC: &str = "records";
const TIME: i64 = 1_700_000_000_000;

fn to_partition(data: Data) -> v1::PartitionRecords {
    v1::PartitionRecords { topic: TOPIC.to_owned(), partition: 0, data: Some(data) }
}

fn record_set(records: Vec<v1::Record>, compression: v1::Compression) -> v1::PartitionRecords {
    let compression = compression.into();
    to_partition(Data::Records(v1::RecordSet { records, compression, producer: None }))
}

fn numbered(number: u64) -> v1::Record {
    let value = Some(Bytes::from(format!("record {number}")));
    v1::Record { value, timestamp_ms: TIME + i64::try_from(number).unwrap(), ..Default::default() }
}

/// Returns edge case records: null and empty keys and values, duplicate and valueless headers, and
/// a large value.
fn edge_case_records() -> Vec<v1::Record> {
    let header = |name: &str, value: Option<&'static str>| v1::Header {
        name: name.to_owned(),
        value: value.map(Bytes::from),
    };
    let headers = vec![
        header("z", Some("1")),
        header("a", None),
        header("z", Some("")),
        header("trace", Some("0af7")),
    ];
    let with = |key: Option<&'static str>, value: Option<&'static str>| v1::Record {
        key: key.map(Bytes::from),
        value: value.map(Bytes::from),
        headers: headers.clone(),
        timestamp_ms: TIME,
        offset: 0,
    };
    vec![
        with(None, None),
        with(Some(""), Some("")),
        with(Some("key"), None),
        with(None, Some("value")),
        v1::Record {
            value: Some(vec![9; 20_000].into()),
            timestamp_ms: TIME,
            ..Default::default()
        },
    ]
}

/// Starts a cluster with the topic, and returns it with a client for each node.
async fn start_cluster(name: &str) -> (Cluster, Vec<Api>) {
    let cluster = Cluster::start_stable(name).await;
    cluster.create_topic(TOPIC, 1).await;
    cluster.leader(TOPIC, 0).await;
    let nodes = cluster.addresses().into_iter().map(Api::new).collect();
    (cluster, nodes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_round_trip_unchanged() {
    let (_cluster, nodes) = start_cluster("as-they-went-in").await;
    let mut expected = Vec::new();
    let compressions = [
        v1::Compression::None,
        v1::Compression::Gzip,
        v1::Compression::Snappy,
        v1::Compression::Lz4,
        v1::Compression::Zstd,
    ];
    for (index, compression) in compressions.into_iter().enumerate() {
        let node = &nodes[index % nodes.len()];
        let written =
            node.produce(record_set(edge_case_records(), compression)).await.expect("written");
        assert_eq!(written.base_offset, expected.len() as u64);
        assert_eq!(written.durability(), v1::Durability::QuorumFsync);
        for record in edge_case_records() {
            let offset = expected.len() as u64;
            expected.push(v1::Record { offset, ..record });
        }
    }
    for node in &nodes {
        let fetched = node.fetch(TOPIC, 0, 0, 0).await.expect("read");
        assert_eq!(fetched.records, expected, "through {}", node.address);
        assert_eq!(fetched.next_offset, 25);
        assert_eq!(fetched.high_watermark, 25);
    }
    // Fetch from the middle of a batch.
    let fetched = nodes[0].fetch(TOPIC, 0, 7, 0).await.expect("read");
    assert_eq!(fetched.records, expected[7..]);
    // A fetch at the end of the log returns no records and no error.
    let fetched = nodes[0].fetch(TOPIC, 0, 25, 0).await.expect("read");
    assert!(fetched.records.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn encoded_batches_are_stored_byte_for_byte() {
    let (_cluster, nodes) = start_cluster("byte-for-byte").await;
    let mut sent = Vec::new();
    for compression in Compression::ALL {
        let mut builder = BatchBuilder::new(Limits::default());
        for number in 0..50 {
            let value = format!("{number}: {}", "text that can be compressed ".repeat(10));
            builder.push(TIME, Some(b"k"), Some(value.as_bytes()), &[]).expect("within limits");
        }
        let batch = builder.finish(compression, None).expect("within limits").into_bytes();
        nodes[0].produce(to_partition(Data::Batch(batch.clone()))).await.expect("written");
        sent.push(batch);
    }
    let request = v1::FetchRequest {
        partitions: vec![v1::FetchPartition { topic: TOPIC.to_owned(), ..Default::default() }],
        format: v1::RecordFormat::Batches.into(),
        ..Default::default()
    };
    let response = nodes[1].log().fetch(request).await.expect("read").into_inner();
    let got = &response.partitions[0].batches;
    let got: Vec<Bytes> = got.clone();
    assert_eq!(got.len(), sent.len());
    for (number, (got, sent)) in got.iter().zip(&sent).enumerate() {
        let base = u64::from_be_bytes(got[..8].try_into().expect("eight bytes"));
        assert_eq!(base, number as u64 * 50);
        // The node sets the base offset and the leader epoch; all other bytes are unchanged.
        assert_eq!(got[8..12], sent[8..12]);
        assert_eq!(got[16..], sent[16..]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_forward_or_return_leader_hint() {
    let (mut cluster, nodes) = start_cluster("any-node").await;
    let (_, leader) = cluster.leader(TOPIC, 0).await;
    let address = cluster.node(leader).spec.client.to_string();
    for node in &nodes {
        let request = v1::ProduceRequest {
            routing: v1::Routing::LeaderOnly.into(),
            partitions: vec![record_set(vec![numbered(0)], v1::Compression::None)],
            ..Default::default()
        };
        let response = node.log().produce(request).await.expect("the call succeeds").into_inner();
        let error = response.results.into_iter().next().and_then(|result| result.error);
        if node.address.to_string() == address {
            assert!(error.is_none(), "the leader rejected the request: {error:?}");
        } else {
            let error = error.expect("a follower rejects a leader-only request");
            assert_eq!(error.kind(), ErrorKind::NotLeader);
            let hint = error.leader.expect("the error names the leader");
            assert_eq!((hint.node_id, hint.address), (leader, address.clone()));
        }
        node.produce(record_set(vec![numbered(0)], v1::Compression::None))
            .await
            .expect("forwarded");
    }
    let (_, end) = nodes[0].offsets(TOPIC, 0).await.expect("read");
    assert_eq!(end, 4, "expected three writes with default routing and one leader-only write");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn produce_stream_preserves_order() {
    const REQUESTS: u64 = 500;
    let (_cluster, nodes) = start_cluster("produce-stream").await;
    // Use every node, to check that forwarding to the leader preserves the order.
    for (index, node) in nodes.iter().enumerate() {
        let start = index as u64 * REQUESTS;
        let requests = (0..REQUESTS).map(move |number| v1::ProduceRequest {
            correlation_id: number,
            partitions: vec![record_set(vec![numbered(start + number)], v1::Compression::None)],
            ..Default::default()
        });
        let responses = node.log().produce_stream(tokio_stream::iter(requests)).await;
        let mut responses = responses.expect("the stream is opened").into_inner();
        let mut offsets = BTreeMap::new();
        while let Some(response) = responses.next().await {
            let mut response = response.expect("the call succeeds");
            let result = response.results.remove(0);
            item_result(result.error).expect("written");
            offsets.insert(response.correlation_id, result.base_offset);
        }
        let expected: BTreeMap<u64, u64> = (0..REQUESTS).map(|n| (n, start + n)).collect();
        assert_eq!(offsets, expected, "through {}", node.address);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_poll_and_fetch_stream_deliver_new_records() {
    let (_cluster, nodes) = start_cluster("following").await;
    let long_poll = {
        let node = nodes[1].clone();
        tokio::spawn(async move { node.fetch(TOPIC, 0, 0, 50_000).await })
    };
    let (sender, receiver) = tokio::sync::mpsc::channel(8);
    let request = |request| v1::FetchStreamRequest {
        request: Some(request),
        format: 0,
        ..Default::default()
    };
    let partition = v1::FetchPartition { topic: TOPIC.to_owned(), ..Default::default() };
    let open = v1::fetch_stream_request::Open { partition: Some(partition) };
    sender.send(request(v1::fetch_stream_request::Request::Open(open))).await.unwrap();
    let credit = |bytes| {
        request(v1::fetch_stream_request::Request::Credit(v1::fetch_stream_request::Credit {
            bytes,
        }))
    };
    sender.send(credit(1 << 20)).await.unwrap();
    let stream = nodes[2].log().fetch_stream(ReceiverStream::new(receiver)).await;
    let mut stream = stream.expect("the stream is opened").into_inner();

    for number in 0..100 {
        let one = record_set(vec![numbered(number)], v1::Compression::None);
        nodes[0].produce(one).await.expect("written");
    }
    let first =
        long_poll.await.expect("no panic").expect("the long poll returns when records arrive");
    assert_eq!(first.records[0].offset, 0);
    let mut next = 0;
    while next < 100 {
        let message = tokio::time::timeout(wait::TIMEOUT, stream.next()).await.expect("in time");
        let message =
            message.expect("the stream stays open").expect("the response is not an error");
        sender.send(credit(message.credit_used)).await.unwrap();
        let Some(partition) = message.partition else { continue };
        item_result(partition.error).expect("no error");
        for record in partition.records {
            assert_eq!(record.offset, next);
            assert_eq!(record.value, numbered(next).value);
            next += 1;
        }
    }
    drop(sender);
    let end = tokio::time::timeout(wait::TIMEOUT, stream.next()).await.expect("in time");
    assert!(
        end.is_none_or(|message| message.is_ok()),
        "closing the request side must end the stream without an error"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_are_found_by_timestamp_and_records_are_deleted() {
    let (_cluster, nodes) = start_cluster("offsets").await;
    for start in [0, 10, 20] {
        let records = (start..start + 10).map(numbered).collect();
        nodes[0].produce(record_set(records, v1::Compression::Lz4)).await.expect("written");
    }
    let at = |timestamp_ms| {
        let node = nodes[1].clone();
        async move {
            use v1::list_offsets_request::{Query, query::At};
            let at = Some(At::TimestampMs(timestamp_ms));
            let query = Query { topic: TOPIC.to_owned(), partition: 0, at, ..Default::default() };
            let request = v1::ListOffsetsRequest { queries: vec![query], ..Default::default() };
            let response =
                node.log().list_offsets(request).await.expect("the call succeeds").into_inner();
            let result = response.results.into_iter().next().expect("one result");
            item_result(result.error.clone()).expect("no error");
            result.found.then_some((result.offset, result.timestamp_ms))
        }
    };
    assert_eq!(at(0).await, Some((0, TIME)));
    assert_eq!(at(TIME + 14).await, Some((14, TIME + 14)));
    assert_eq!(at(TIME + 30).await, None);

    let target = v1::delete_records_request::Target {
        topic: TOPIC.to_owned(),
        partition: 0,
        before_offset: 13,
        all: false,
    };
    let request = v1::DeleteRecordsRequest { targets: vec![target] };
    let response =
        nodes[2].log().delete_records(request).await.expect("the call succeeds").into_inner();
    assert_eq!(response.results[0].error, None);
    assert_eq!(response.results[0].log_start_offset, 13);
    let below = nodes[0].fetch(TOPIC, 0, 12, 0).await.expect_err("offset 12 was deleted");
    assert_eq!(below.kind, ErrorKind::NotFound, "{below}");
    assert!(below.message.contains("13"), "the error must include the valid range: {below}");
    let fetched = nodes[0].fetch(TOPIC, 0, 13, 0).await.expect("offset 13 was not deleted");
    assert_eq!(fetched.records.len(), 17);
    assert_eq!(fetched.records[0].offset, 13);
    assert_eq!(nodes[0].offsets(TOPIC, 0).await.expect("the call succeeds"), (13, 30));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_are_created_changed_and_deleted() {
    let (cluster, nodes) = start_cluster("topics").await;
    let mut topics = nodes[1].topics();
    let settings = [("retention_ms".to_owned(), "60000".to_owned())].into();
    let request = v1::CreateTopicRequest {
        topic: "many".to_owned(),
        partitions: 4,
        settings,
        ..Default::default()
    };
    let created = topics.create_topic(request).await.expect("created").into_inner();
    assert_eq!(created.partitions, 4);
    // The new topic is immediately writable through another node.
    for partition in 0..4 {
        let one = record_set(vec![numbered(1)], v1::Compression::None);
        let one = v1::PartitionRecords { topic: "many".to_owned(), partition, ..one };
        nodes[2].produce(one).await.expect("written");
    }
    let more = v1::AddPartitionsRequest { topic: "many".to_owned(), partitions: 6 };
    assert_eq!(topics.add_partitions(more).await.expect("added").into_inner().partitions, 6);
    let request = v1::AlterTopicRequest {
        topic: "many".to_owned(),
        set: [("retention_bytes".to_owned(), "1000000".to_owned())].into(),
        reset: vec!["retention_ms".to_owned()],
        validate_only: false,
    };
    let altered = topics.alter_topic(request).await.expect("altered").into_inner().settings;
    assert_eq!(altered.get("retention_bytes").map(String::as_str), Some("1000000"));
    assert_eq!(altered.get("retention_ms").map(String::as_str), Some("-1"));
    let request = v1::DescribeTopicRequest { topic: "many".to_owned() };
    let described = topics.describe_topic(request).await.expect("described").into_inner();
    assert_eq!(described.partitions.len(), 6);
    assert_eq!(described.partitions[1].high_watermark, 1);
    let request = v1::ListTopicsRequest { prefix: "ma".to_owned(), ..Default::default() };
    let listed = topics.list_topics(request).await.expect("listed").into_inner();
    assert_eq!(listed.topics.len(), 1);
    assert_eq!(listed.topics[0].partitions, 6);

    let request = v1::DeleteTopicRequest { topic: "many".to_owned() };
    topics.delete_topic(request).await.expect("deleted");
    let one = record_set(vec![numbered(1)], v1::Compression::None);
    let gone = nodes[1].produce(v1::PartitionRecords { topic: "many".to_owned(), ..one }).await;
    let gone: CallError = gone.expect_err("the topic was deleted");
    assert_eq!(gone.kind, ErrorKind::NotFound, "{gone}");
    // The name can be reused, and the new topic is empty.
    cluster.create_topic("many", 1).await;
    let any = cluster.any_node();
    let offsets = any.retry("offsets", |api| async move { api.offsets("many", 0).await }).await;
    assert_eq!(offsets, (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn weaker_acks_report_their_durability() {
    let (_cluster, nodes) = start_cluster("acks").await;
    let request = |acks: v1::Acks| v1::ProduceRequest {
        acks: acks.into(),
        partitions: vec![record_set(vec![numbered(0)], v1::Compression::None)],
        ..Default::default()
    };
    let response =
        nodes[0].log().produce(request(v1::Acks::Leader)).await.expect("the call succeeds");
    let result = response.into_inner().results.remove(0);
    assert_eq!(result.durability(), v1::Durability::Leader);
    assert!(!result.offset_known, "the offset is assigned only at commit");
    let response =
        nodes[0].log().produce(request(v1::Acks::None)).await.expect("the call succeeds");
    let result = response.into_inner().results.remove(0);
    assert_eq!(result.durability(), v1::Durability::None);
    // Neither produce waited for a quorum, but both records are committed soon, because no node
    // fails.
    wait::until_within(Duration::from_secs(30), "two records", || async {
        match nodes[1].offsets(TOPIC, 0).await {
            Ok((_, 2)) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_and_metrics_endpoints_respond() {
    let (cluster, nodes) = start_cluster("pages").await;
    nodes[0].produce(record_set(vec![numbered(0)], v1::Compression::None)).await.expect("written");
    for node in &cluster.nodes {
        for path in ["/livez", "/readyz"] {
            let (status, body) = kontiki_it::http::get(node.spec.http, path).await.expect(path);
            assert_eq!(status, 200, "{path}: {body}");
        }
        let (status, metrics) = kontiki_it::http::get(node.spec.http, "/metrics").await.unwrap();
        assert_eq!(status, 200);
        assert!(metrics.contains("# TYPE kontiki_"), "expected Prometheus text format: {metrics}");
        let (status, _) = kontiki_it::http::get(node.spec.http, "/nowhere").await.unwrap();
        assert_eq!(status, 404);
    }
}
