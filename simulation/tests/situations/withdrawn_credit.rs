//! A gRPC stream lowers its credit while messages for it are waiting on its node.

use std::time::Duration;

use kontiki_client::v1;
use kontiki_proto::latest::StreamingReceiveRequest as Request;
use kontiki_proto::latest::queue_client::QueueClient;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use crate::setup::{Situation, client, direct};

const QUEUE: &str = "jobs";
const MESSAGES: u32 = 4_000;
/// Shorter than the time after which a node returns what a stalled consumer has not taken.
const JOB: Duration = Duration::from_millis(20);

#[test]
fn a_stream_that_lowers_its_credit_holds_only_what_it_has_received() {
    Situation::start(3).run(async {
        let (admin, queue) = (client().admin(), || QUEUE.to_owned());
        let create = v1::CreateQueueRequest { queue: queue(), ..Default::default() };
        admin.create_queue(create).await.unwrap();
        let message = v1::OutgoingMessage { body: vec![0; 4_000].into(), ..Default::default() };
        for _ in 0..MESSAGES / 100 {
            let messages = vec![message.clone(); 100];
            let send = v1::SendRequest { queue: queue(), messages, ..Default::default() };
            admin.send(send).await.unwrap();
        }
        let (requests, outgoing) = mpsc::channel(1);
        let first = Request { queue: queue(), credit: MESSAGES, ..Default::default() };
        requests.send(first).await.unwrap();
        let open = async |it: Channel| {
            QueueClient::new(it).streaming_receive(ReceiverStream::new(outgoing)).await
        };
        let direct = direct();
        let mut stream = direct.call(2, open).await.unwrap();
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
        let describe = v1::DescribeQueueRequest { queue: queue() };
        let described = admin.describe_queue(describe).await.unwrap();
        assert!(received < MESSAGES as usize * 3 / 4, "the withdrawal came too late");
        assert_eq!(described.leased, received as u64);
    });
}
