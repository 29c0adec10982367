//! Tests that clients that never read their responses do not affect other clients.

use kontiki_it::Cluster;
use kontiki_proto::v1::{self, fetch_stream_request::Request};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};

use kontiki_it::fixture::{Fixture, TOPIC};

/// Number of streams that are opened with maximum credit and then never read.
const UNREAD_STREAMS: usize = 64;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_streams_do_not_block_writers_or_exhaust_memory() {
    let mut fixture = Fixture::with_cluster(Cluster::start_stable("deaf").await).await;
    for _ in 0..5 {
        fixture.wait_for_progress().await;
    }
    let leader = fixture.leader().await;
    let before = fixture.cluster.node(leader).resident_bytes();
    let mut streams = Vec::new();
    for _ in 0..UNREAD_STREAMS {
        // Use one connection per stream, so that streams do not share a flow control window.
        let api = fixture.cluster.api(leader);
        let partition =
            v1::FetchPartition { topic: TOPIC.to_owned(), partition: 0, offset: 0, max_bytes: 0 };
        let request = |request| v1::FetchStreamRequest {
            request: Some(request),
            format: 0,
            ..Default::default()
        };
        let (sender, receiver) = tokio::sync::mpsc::channel(4);
        let open = v1::fetch_stream_request::Open { partition: Some(partition) };
        sender.send(request(Request::Open(open))).await.expect("the channel is open");
        let credit = v1::fetch_stream_request::Credit { bytes: 64 << 20 };
        sender.send(request(Request::Credit(credit))).await.expect("the channel is open");
        let mut stream = api
            .log()
            .fetch_stream(ReceiverStream::new(receiver))
            .await
            .expect("the stream is opened")
            .into_inner();
        let first = stream
            .next()
            .await
            .expect("the stream yields a response")
            .expect("the response is not an error");
        assert!(first.partition.is_some_and(|partition| !partition.records.is_empty()));
        streams.push((sender, stream));
    }
    for _ in 0..5 {
        fixture.wait_for_progress().await;
    }
    let after = fixture.cluster.node(leader).resident_bytes();
    let grown = after.saturating_sub(before);
    println!("{UNREAD_STREAMS} unread streams, memory grew by {} MiB", grown >> 20);
    assert!(grown < 512 << 20, "unread streams increased the node's memory by {} MiB", grown >> 20);
    drop(streams);
    fixture.stop_and_verify("clients that never read").await;
}
