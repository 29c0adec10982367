//! Tests of sends to a queue that requires a schema.

use std::sync::Arc;

use kontiki_broker::testing::orders::{self, INVALID, VALID};
use kontiki_broker::testing::{self, Disk, TestNode};
use kontiki_proto::v1;
use kontiki_proto::v1::queue_server::Queue as _;
use tonic::{Code, Request};

use crate::{Options, Service};

#[tokio::test(start_paused = true)]
async fn an_invalid_body_is_an_invalid_argument_that_names_the_message_and_the_field() {
    let node = Box::pin(TestNode::start(testing::start(&Disk::new(), 1_700_000_000_000))).await;
    let (session, options) = (node.session(), Arc::new(Options::default()));
    let settings = orders::register(&session).await.into_iter().collect();
    let service = Service { session, options, fetch_count: Arc::default(), definitions: None };
    let queue = v1::CreateQueueRequest { queue: "q".to_owned(), settings, ..Default::default() };
    service.create_queue(Request::new(queue)).await.unwrap();
    let send = |bodies: [&'static str; 2]| {
        let message =
            |body: &'static str| v1::OutgoingMessage { body: body.into(), ..Default::default() };
        let (queue, messages) = ("q".to_owned(), bodies.map(message).to_vec());
        service.send(Request::new(v1::SendRequest { queue, messages, ..Default::default() }))
    };
    let status = send([VALID, INVALID]).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    assert!(status.message().contains("message 1: field \"/price\""), "{status}");
    send([VALID, VALID]).await.unwrap();
}
