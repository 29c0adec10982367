//! Clients that ask and never read: others don't notice.

use kontiki_it::Cluster;
use kontiki_proto::v1::{self, fetch_stream_request::Request};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};

use kontiki_it::scene::{Scene, TOPIC};

/// Streams that are opened, given all the credit there is, and never read.
const DEAF_STREAMS: usize = 64;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_never_read() {
    let mut scene = Scene::on(Cluster::stable("deaf").await).await;
    for _ in 0..5 {
        scene.progress().await;
    }
    let leader = scene.leader().await;
    let before = scene.cluster.node(leader).resident_bytes();
    let mut held = Vec::new();
    for _ in 0..DEAF_STREAMS {
        // A connection each, so that none of them is held up by another one's window.
        let api = scene.cluster.api(leader);
        let partition =
            v1::FetchPartition { topic: TOPIC.to_owned(), partition: 0, offset: 0, max_bytes: 0 };
        let request = |request| v1::FetchStreamRequest { request: Some(request), format: 0 };
        let (ask, asked) = tokio::sync::mpsc::channel(4);
        let open = v1::fetch_stream_request::Open { partition: Some(partition) };
        ask.send(request(Request::Open(open))).await.expect("there is room");
        let credit = v1::fetch_stream_request::Credit { bytes: 64 << 20 };
        ask.send(request(Request::Credit(credit))).await.expect("there is room");
        let mut stream = api
            .log()
            .fetch_stream(ReceiverStream::new(asked))
            .await
            .expect("the stream is opened")
            .into_inner();
        let first = stream.next().await.expect("it begins").expect("with records");
        assert!(first.partition.is_some_and(|partition| !partition.records.is_empty()));
        held.push((ask, stream));
    }
    for _ in 0..5 {
        scene.progress().await;
    }
    let after = scene.cluster.node(leader).resident_bytes();
    let grown = after.saturating_sub(before);
    println!("{DEAF_STREAMS} streams that nobody reads, {} MiB more", grown >> 20);
    assert!(grown < 512 << 20, "a node's memory follows its clients: {} MiB more", grown >> 20);
    drop(held);
    scene.check("clients that never read").await;
}
