//! `kontiki.v1.Tracking`.

use kontiki_broker::{Error, Session};
use kontiki_proto::v1;
use kontiki_proto::v1::tracking_server::Tracking;

use crate::call::calls;
use crate::{Service, fields};

calls! {
    impl Tracking {
        direct Session::find_message(FindMessageRequest) -> FindMessageResponse;
        timed self::describe_processing(DescribeProcessingRequest) -> DescribeProcessingResponse;
    }
}

async fn describe_processing(
    service: &Service,
    request: v1::DescribeProcessingRequest,
) -> Result<v1::DescribeProcessingResponse, Error> {
    fields::non_empty("queue", &request.queue)?;
    service.session.describe_processing(&request.queue).await
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use kontiki_broker::queues::{
        Action, Create, FailureReason, NewMessage, Receive, Send, Settle,
    };
    use kontiki_broker::testing::{self, Disk, TestNode};
    use tonic::{Code, Request, Response};

    use super::*;

    /// Starts a node with one message in the tracked queue `q`, and returns the message's id.
    async fn start() -> (Service, String) {
        let node = TestNode::start(testing::start(&Disk::new(), 1_700_000_000_000)).await;
        let (session, queue) = (node.session(), "q".to_owned());
        let settings = [("track_ms".to_owned(), "3600000".to_owned())].into();
        let create =
            Create { queue: queue.clone(), settings, validate_only: false, if_not_exists: false };
        session.create_queue(create).await.unwrap();
        let (messages, timeout) = (vec![NewMessage::default()], Duration::from_secs(30));
        let id =
            session.send(Send { queue, messages, timeout }).await.unwrap().remove(0).message_id;
        (
            Service {
                session,
                options: Arc::default(),
                fetch_count: Arc::default(),
                definitions: None,
            },
            id,
        )
    }

    async fn find(service: &Service, id: &str) -> Result<v1::FindMessageResponse, Code> {
        let request = v1::FindMessageRequest { id: id.to_owned(), ..Default::default() };
        let response = service.find_message(Request::new(request)).await;
        response.map(Response::into_inner).map_err(|status| status.code())
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_appears_in_the_history_and_the_figures() {
        let (service, id) = Box::pin(start()).await;
        let (queue, consumer) = ("q".to_owned(), "worker".to_owned());
        let receive = Receive { queue, consumer, max: 1, wait_ms: 10_000, ..Receive::default() };
        let receipt = service.session.receive(receive).await.unwrap().remove(0).receipt;
        let cause = FailureReason { class: "timeout".to_owned(), error: "no reply".to_owned() };
        let action = Action::Release { delay_ms: Some(60_000), failed: true };
        let settle = Settle { receipt, action, cause: Some(Arc::new(cause)) };
        service.session.settle("q", vec![settle]).await.unwrap().remove(0).unwrap();

        let message = find(&service, &id).await.unwrap().messages.remove(0);
        assert_eq!((&*message.queue, &message.message_id, message.tracked), ("q", &id, true));
        assert_eq!(message.state(), v1::MessageState::Scheduled);
        let kinds: Vec<_> = message.steps.iter().map(v1::MessageStep::kind).collect();
        assert_eq!(kinds, [v1::StepKind::Stored, v1::StepKind::Delivered, v1::StepKind::Failed]);
        let (delivered, failed) = (&message.steps[1], &message.steps[2]);
        let texts = [&delivered.consumer, &failed.reason, &failed.error];
        assert_eq!(texts, ["worker (grpc)", "timeout", "no reply"]);
        assert!(failed.time_ms >= 1_700_000_000_000);

        let request = v1::DescribeProcessingRequest { queue: "q".to_owned() };
        let figures =
            service.describe_processing(Request::new(request)).await.unwrap().into_inner();
        assert_eq!((figures.sent, figures.processed, figures.failed), (1, 0, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unknown_id_is_no_error_but_an_invalid_one_is() {
        let (service, _) = Box::pin(start()).await;
        let longest = "x".repeat(1_024);
        assert_eq!(find(&service, &longest).await, Ok(v1::FindMessageResponse::default()));
        for id in [String::new(), longest + "x"] {
            assert_eq!(find(&service, &id).await, Err(Code::InvalidArgument));
        }
    }
}
