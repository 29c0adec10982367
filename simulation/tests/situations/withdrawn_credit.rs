//! A gRPC stream lowers its credit or stops reading while messages for it are waiting on its node.

use std::time::Duration;

use kontiki_client::v1;
use kontiki_proto::v1::queue_client::QueueClient;
use kontiki_proto::v1::{StreamingReceiveRequest as Request, StreamingReceiveResponse as Response};
use kontiki_simulation::cluster::{ClientHost, StopMode};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;

use crate::setup::{DATA, Situation, client, direct};

const QUEUE: &str = "jobs";
const MESSAGES: u32 = 4_000;
/// The messages that a stream takes at once.
const RESPONSE_MESSAGES: u64 = 1_000;
/// Shorter than the time after which a node returns what a stalled consumer has not taken.
const JOB: Duration = Duration::from_millis(20);

async fn fill_queue() {
    let (admin, queue) = (client().admin(), || QUEUE.to_owned());
    let create = v1::CreateQueueRequest { queue: queue(), ..Default::default() };
    admin.create_queue(create).await.unwrap();
    let message = v1::OutgoingMessage { body: vec![0; 4_000].into(), ..Default::default() };
    for _ in 0..MESSAGES / 100 {
        let messages = vec![message.clone(); 100];
        let send = v1::SendRequest { queue: queue(), messages, ..Default::default() };
        admin.send(send).await.unwrap();
    }
}

/// Opens a stream with credit for all messages.
async fn open_stream(node: u32) -> (mpsc::Sender<Request>, Streaming<Response>) {
    let (requests, outgoing) = mpsc::channel(1);
    let first = Request { queue: QUEUE.to_owned(), credit: MESSAGES, ..Default::default() };
    requests.send(first).await.unwrap();
    let open = async |it: Channel| {
        QueueClient::new(it).streaming_receive(ReceiverStream::new(outgoing)).await
    };
    (requests, direct().call(node, open).await.unwrap())
}

async fn leased() -> u64 {
    let describe = v1::DescribeQueueRequest { queue: QUEUE.to_owned() };
    client().admin().describe_queue(describe).await.unwrap().leased
}

#[test]
fn a_stream_that_lowers_its_credit_holds_only_what_it_has_received() {
    Situation::start(3).run(async {
        fill_queue().await;
        let (requests, mut stream) = open_stream(2).await;
        let mut received = stream.message().await.unwrap().unwrap().messages.len();
        // The connection's window fills, so the node has no receive pending at the withdrawal.
        sleep(2 * JOB).await;
        requests.send(Request { withdraw_credit: MESSAGES, ..Default::default() }).await.unwrap();
        sleep(JOB).await;
        for _ in 0..50 {
            requests.send(Request { credit: 1, ..Default::default() }).await.unwrap();
            while let Ok(response) = timeout(JOB, stream.message()).await {
                received += response.unwrap().unwrap().messages.len();
            }
        }
        sleep(JOB).await;
        assert!(received < MESSAGES as usize * 3 / 4, "the withdrawal came too late");
        assert_eq!(leased().await, received as u64);
    });
}

#[test]
fn a_stalled_stream_returns_its_surplus_as_soon_as_a_lost_quorum_is_back() {
    for outage_ms in [2_000, 12_000] {
        let mut it = Situation::start(3);
        it.run(fill_queue());
        it.cluster.add_client(ClientHost::Readers, async {
            let _open = open_stream(1).await;
            sleep(Duration::from_secs(600)).await;
        });
        it.wait_ms(50);
        it.run(async { assert!(leased().await > RESPONSE_MESSAGES) });
        (2..=3).for_each(|node| it.cluster.stop(node, StopMode::Killed));
        it.wait_ms(outage_ms);
        it.cluster.start(2);
        it.until("a leader", |it| it.cluster.leader(DATA.0).is_some());
        it.run(async move {
            sleep(Duration::from_millis(1_500)).await;
            assert_eq!(leased().await, RESPONSE_MESSAGES, "after {outage_ms} ms");
        });
    }
}
