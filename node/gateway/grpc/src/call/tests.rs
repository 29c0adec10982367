//! Tests of the wrappers' deadlines.

use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::testing::{self, Disk, TestNode};

use super::*;
use crate::Options;

fn request(timeout: &str) -> Request<()> {
    let mut request = Request::new(());
    request.metadata_mut().insert("grpc-timeout", timeout.parse().unwrap());
    request
}

async fn slow(_: &Service, (): ()) -> Result<(), Error> {
    tokio::time::sleep(Duration::from_secs(2)).await;
    Ok(())
}

async fn slow_manual(service: &Service, (): (), call: Call) -> Result<Duration, Error> {
    let left = call.deadline.limit(Duration::MAX);
    slow(service, ()).await?;
    Ok(left)
}

#[tokio::test(start_paused = true)]
async fn only_a_timed_handler_is_canceled_at_the_deadline() {
    let node = Box::pin(TestNode::start(testing::start(&Disk::new(), 1_700_000_000_000))).await;
    let (session, options) = (node.session(), Arc::new(Options::default()));
    let service = Service { session, options, fetch_count: Arc::default(), definitions: None };

    timed(&service, "create_topic", request("3S"), slow).await.unwrap();
    let status = timed(&service, "create_topic", request("1S"), slow).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::DeadlineExceeded);
    assert!(status.message().contains("timed out waiting for CreateTopic"), "{status}");

    let left = manual(&service, "fetch", request("1S"), slow_manual).await.unwrap();
    assert_eq!(left.into_inner(), Duration::from_millis(950));
}

#[tokio::test]
async fn a_timer_expires_although_the_task_has_no_budget() {
    let mut timer = Deadline::from_metadata(request("0S").metadata()).timer("fetch");
    let mut busy = Box::pin(async {
        loop {
            tokio::task::coop::consume_budget().await;
        }
    });
    let expired = std::future::poll_fn(|context| {
        assert!(busy.as_mut().poll(context).is_pending());
        timer.poll_expired(context)
    });
    tokio::time::timeout(Duration::from_secs(60), expired).await.unwrap();
}
