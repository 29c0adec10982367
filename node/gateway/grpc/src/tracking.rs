//! `kontiki.v1.Tracking`.

use kontiki_broker::Error;
use kontiki_broker::tracking::{
    MessageState, Query, Reader, ReaderKind, Step, StepKind, TrackedMessage, TrackedRecord,
};
use kontiki_proto::v1;
use kontiki_proto::v1::tracking_server::Tracking;

use crate::call::calls;
use crate::{Service, fields};

calls! {
    impl Tracking {
        timed self::find_message(FindMessageRequest) -> FindMessageResponse;
        timed self::describe_processing(DescribeProcessingRequest) -> DescribeProcessingResponse;
    }
}

async fn find_message(
    service: &Service,
    request: v1::FindMessageRequest,
) -> Result<v1::FindMessageResponse, Error> {
    let v1::FindMessageRequest { id, topic, stream, .. } = request;
    let report = service.session.find_message(Query { id, topic, stream }).await?;
    Ok(v1::FindMessageResponse {
        messages: report.messages.into_iter().map(message_to_wire).collect(),
        records: report.records.into_iter().map(record_to_wire).collect(),
        warnings: report.warnings,
    })
}

async fn describe_processing(
    service: &Service,
    request: v1::DescribeProcessingRequest,
) -> Result<v1::DescribeProcessingResponse, Error> {
    let queue = request.queue;
    fields::non_empty("queue", &queue)?;
    let figures = service.session.describe_processing(&queue).await?;
    Ok(v1::DescribeProcessingResponse {
        sent: figures.sent,
        processed: figures.processed,
        failed: figures.failed,
        success_rate: figures.success_rate,
        average_processing_ms: figures.average_processing_ms,
    })
}

fn message_to_wire(message: TrackedMessage) -> v1::TrackedMessage {
    let mut wire = v1::TrackedMessage::default();
    wire.set_state(match message.state {
        MessageState::Available => v1::MessageState::Available,
        MessageState::Scheduled => v1::MessageState::Scheduled,
        MessageState::Leased => v1::MessageState::Leased,
        MessageState::Moving => v1::MessageState::Moving,
        MessageState::Kept => v1::MessageState::Kept,
        MessageState::Removed => v1::MessageState::Removed,
    });
    wire.queue = message.queue;
    wire.message_id = message.message_id;
    wire.tracked = message.is_tracked;
    wire.steps = message.steps.into_iter().map(step_to_wire).collect();
    wire.steps_omitted = message.steps_omitted;
    wire
}

fn step_to_wire(step: Step) -> v1::MessageStep {
    let mut wire = v1::MessageStep::default();
    wire.set_kind(match step.kind {
        StepKind::Stored => v1::StepKind::Stored,
        StepKind::Delivered => v1::StepKind::Delivered,
        StepKind::Released => v1::StepKind::Released,
        StepKind::Failed => v1::StepKind::Failed,
        StepKind::LeaseExpired => v1::StepKind::LeaseExpired,
        StepKind::Rejected => v1::StepKind::Rejected,
        StepKind::Acknowledged => v1::StepKind::Acknowledged,
        StepKind::DeadLettered => v1::StepKind::DeadLettered,
        StepKind::Redriven => v1::StepKind::Redriven,
        StepKind::Dropped => v1::StepKind::Dropped,
        StepKind::Purged => v1::StepKind::Purged,
    });
    wire.time_ms = step.at_ms;
    wire.consumer = step.consumer;
    wire.reason = step.reason;
    wire.error = step.error;
    wire.other_queue = step.other_queue;
    wire
}

fn record_to_wire(record: TrackedRecord) -> v1::TrackedRecord {
    v1::TrackedRecord {
        topic: record.topic,
        partition: record.partition,
        offset: record.offset,
        stored: record.is_stored,
        timestamp_ms: record.timestamp_ms,
        stream: record.stream,
        readers: record.readers.into_iter().map(reader_to_wire).collect(),
    }
}

fn reader_to_wire(reader: Reader) -> v1::RecordReader {
    let kind = match reader.kind {
        ReaderKind::Group => "group",
        ReaderKind::Subscription => "subscription",
    };
    v1::RecordReader { kind: kind.to_owned(), name: reader.name, next_offset: reader.next_offset }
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
