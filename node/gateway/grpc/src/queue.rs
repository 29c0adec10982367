//! `kontiki.v1.Queue`.
//!
//! * `admin`: create, alter, list and describe queues
//! * `messages`: send, receive, settle and peek, and protobuf conversions for messages
//! * `redrive`: moves messages to another queue, or back to their source
//! * `send_stream`: streaming send
//! * `stream`: streaming receive

mod admin;
mod messages;
mod redrive;
mod send_stream;
mod stream;
#[cfg(test)]
mod tests;

use kontiki_broker::Error;
use kontiki_broker::queues::{Action, Settle};
use kontiki_proto::v1;
use kontiki_proto::v1::queue_server::Queue;
use tonic::Streaming;

pub(super) use self::messages::{
    headers_from_wire, headers_to_wire, message_from_wire, messages_from_wire, parse_peek_count,
    peeked_to_wire, send_results,
};
pub(super) use self::redrive::parse_filter_kind;
pub(super) use self::stream::settlement_from_wire;
use super::Service;
use super::call::{Call, Responses, calls};
use super::conversion::{Conversion, DeferredResponses, prepend};
use super::deadline::Deadline;
use super::metering::Reservations;

calls! {
    impl Queue {
        timed admin::create_queue(CreateQueueRequest) -> CreateQueueResponse;
        timed admin::alter_queue(AlterQueueRequest) -> AlterQueueResponse;
        timed admin::describe_queue(DescribeQueueRequest) -> DescribeQueueResponse;
        timed admin::list_queues(ListQueuesRequest) -> ListQueuesResponse;
        timed self::delete_queue(DeleteQueueRequest) -> DeleteQueueResponse;
        timed self::purge_queue(PurgeQueueRequest) -> PurgeQueueResponse;
        timed redrive::start_redrive(RedriveRequest) -> StartRedriveResponse;
        timed redrive::list_redrives(ListRedrivesRequest) -> ListRedrivesResponse;
        timed redrive::describe_redrive(DescribeRedriveRequest) -> DescribeRedriveResponse;
        timed redrive::cancel_redrive(CancelRedriveRequest) -> CancelRedriveResponse;
        manual self::send(SendRequest) -> SendResponse;
        manual self::receive(ReceiveRequest) -> ReceiveResponse;
        manual self::receive_attempt(ReceiveAttemptRequest) -> ReceiveResponse;
        timed self::acknowledge(AcknowledgeRequest) -> SettleResponse;
        timed self::release(ReleaseRequest) -> SettleResponse;
        timed self::reject(RejectRequest) -> SettleResponse;
        timed self::extend(ExtendRequest) -> SettleResponse;
        manual self::peek(PeekRequest) -> PeekResponse;
    }
    streams {
        type RedriveStream = Responses<v1::RedriveProgress>;
        redrive::redrive(v1::RedriveRequest);
        type SendStreamStream = Responses<v1::SendStreamResponse>;
        self::send_stream(Streaming<v1::SendRequest>);
        type StreamingReceiveStream = DeferredResponses<v1::StreamingReceiveResponse>;
        self::streaming_receive(Streaming<v1::StreamingReceiveRequest>);
    }
}

async fn delete_queue(
    service: &Service,
    request: v1::DeleteQueueRequest,
) -> Result<v1::DeleteQueueResponse, Error> {
    let queue = request.queue;
    super::fields::non_empty("queue", &queue)?;
    service.session.delete_queue(&queue).await?;
    Ok(v1::DeleteQueueResponse {})
}

async fn purge_queue(
    service: &Service,
    request: v1::PurgeQueueRequest,
) -> Result<v1::PurgeQueueResponse, Error> {
    let queue = request.queue;
    super::fields::non_empty("queue", &queue)?;
    let removed = service.session.purge_queue(&queue).await?;
    Ok(v1::PurgeQueueResponse { removed })
}

async fn send(
    service: &Service,
    request: v1::SendRequest,
    call: Call,
) -> Result<v1::SendResponse, Error> {
    let results = service.send_messages(request, call.deadline)?.await?;
    Ok(v1::SendResponse { results })
}

async fn send_stream(
    service: &Service,
    requests: Streaming<v1::SendRequest>,
    call: Call,
) -> Result<Responses<v1::SendStreamResponse>, Error> {
    let reservations = Reservations::from_extensions(&call.extensions);
    Ok(send_stream::serve(service.clone(), requests, call.deadline, reservations))
}

async fn receive(
    service: &Service,
    request: v1::ReceiveRequest,
    call: Call,
) -> Result<v1::ReceiveResponse, Error> {
    let conversion =
        service.conversion(request.conversion.as_ref(), &call.metadata).await?.of(&request.queue);
    service.receive_converted(request, String::new(), call.deadline, conversion).await
}

async fn receive_attempt(
    service: &Service,
    request: v1::ReceiveAttemptRequest,
    call: Call,
) -> Result<v1::ReceiveResponse, Error> {
    let v1::ReceiveAttemptRequest { receive, attempt_id } = request;
    let request = receive.unwrap_or_default();
    let conversion =
        service.conversion(request.conversion.as_ref(), &call.metadata).await?.of(&request.queue);
    service.receive_converted(request, attempt_id, call.deadline, conversion).await
}

async fn streaming_receive(
    service: &Service,
    requests: Streaming<v1::StreamingReceiveRequest>,
    call: Call,
) -> Result<DeferredResponses<v1::StreamingReceiveResponse>, Error> {
    let conversion = service.conversion(None, &call.metadata).await?;
    let field = |first: &v1::StreamingReceiveRequest| first.conversion.clone();
    Ok(conversion.on_first_request(service, requests, field, |service, first, rest, conversion| {
        conversion.set_source(first.as_ref().map_or("", |first| first.queue.as_str()));
        Ok(stream::serve(service, prepend(first, rest), conversion.failure()))
    }))
}

async fn acknowledge(
    service: &Service,
    request: v1::AcknowledgeRequest,
) -> Result<v1::SettleResponse, Error> {
    let v1::AcknowledgeRequest { queue, receipts, even_if_ended } = request;
    let action = messages::acknowledge_action(even_if_ended);
    service.settle_all(queue, receipts, Ok(action), None).await
}

async fn release(
    service: &Service,
    request: v1::ReleaseRequest,
) -> Result<v1::SettleResponse, Error> {
    let v1::ReleaseRequest { queue, receipts, delay_ms, failed, unattempted, .. } = request;
    let failure = messages::failure_details(request.error_class, request.error);
    let action = messages::release_action(delay_ms, failed, unattempted);
    service.settle_all(queue, receipts, action, failure).await
}

async fn reject(
    service: &Service,
    request: v1::RejectRequest,
) -> Result<v1::SettleResponse, Error> {
    let v1::RejectRequest { queue, receipts, error, error_class } = request;
    let failure = messages::failure_details(error_class, error);
    let action = Action::Reject;
    service.settle_all(queue, receipts, Ok(action), failure).await
}

async fn extend(
    service: &Service,
    request: v1::ExtendRequest,
) -> Result<v1::SettleResponse, Error> {
    let v1::ExtendRequest { queue, receipts, lease_ms } = request;
    let action = messages::extend_action(lease_ms);
    service.settle_all(queue, receipts, action, None).await
}

async fn peek(
    service: &Service,
    request: v1::PeekRequest,
    call: Call,
) -> Result<v1::PeekResponse, Error> {
    let conversion =
        service.conversion(request.conversion.as_ref(), &call.metadata).await?.of(&request.queue);
    let peeked = service.peek_messages(request, call.deadline).await?;
    conversion.truncated(peeked).await
}

impl Service {
    /// Receives messages, and returns to the queue those that no longer fit into the response after
    /// their conversion, or all if the call fails.
    async fn receive_converted(
        &self,
        request: v1::ReceiveRequest,
        attempt_id: String,
        deadline: Deadline,
        mut conversion: Conversion,
    ) -> Result<v1::ReceiveResponse, Error> {
        let queue = conversion.is_active().then(|| request.queue.clone());
        let mut received = self.receive_messages(request, attempt_id, deadline).await?;
        let Some(queue) = queue else { return Ok(received) };
        let (undelivered, result) = match conversion.page(&mut received).await {
            Ok(rest) => (rest, Ok(received)),
            Err(error) => (Some(received), Err(error)),
        };
        if let Some(v1::ReceiveResponse { messages }) = undelivered {
            let returned = |message: v1::IncomingMessage| Settle {
                receipt: message.receipt,
                action: Action::Return,
                cause: None,
            };
            let settlements = messages.into_iter().map(returned).collect();
            let released = Box::pin(self.session.release_held(&queue, settlements));
            // If this fails, the messages are delivered again when their leases expire.
            let _ = deadline.within("Receive", released).await;
        }
        result
    }
}
