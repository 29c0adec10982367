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

use kontiki_broker::queues::{Action, Settle};
use kontiki_proto::v1;
use kontiki_proto::v1::queue_server::Queue;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

pub(super) use self::messages::{
    headers_from_wire, headers_to_wire, message_from_wire, messages_from_wire, parse_peek_count,
    peeked_to_wire, send_results,
};
pub(super) use self::redrive::parse_filter_kind;
pub(super) use self::stream::settlement_from_wire;
use super::Service;
use super::conversion::Conversion;
use super::deadline::Deadline;
use super::metering::Reservations;

type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Queue for Service {
    async fn create_queue(
        &self,
        request: Request<v1::CreateQueueRequest>,
    ) -> RpcResult<v1::CreateQueueResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let created = self.handle_create_queue(request.into_inner(), deadline).await;
        created.map(Response::new).map_err(|error| self.status(error))
    }

    async fn alter_queue(
        &self,
        request: Request<v1::AlterQueueRequest>,
    ) -> RpcResult<v1::AlterQueueResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let altered = self.handle_alter_queue(request.into_inner(), deadline).await;
        altered.map(Response::new).map_err(|error| self.status(error))
    }

    async fn describe_queue(
        &self,
        request: Request<v1::DescribeQueueRequest>,
    ) -> RpcResult<v1::DescribeQueueResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let described = self.handle_describe_queue(request.into_inner(), deadline).await;
        described.map(Response::new).map_err(|error| self.status(error))
    }

    async fn list_queues(
        &self,
        request: Request<v1::ListQueuesRequest>,
    ) -> RpcResult<v1::ListQueuesResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let listed = self.handle_list_queues(request.into_inner(), deadline).await;
        listed.map(Response::new).map_err(|error| self.status(error))
    }

    async fn delete_queue(
        &self,
        request: Request<v1::DeleteQueueRequest>,
    ) -> RpcResult<v1::DeleteQueueResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let queue = request.into_inner().queue;
        let deleted = async {
            super::fields::non_empty("queue", &queue)?;
            deadline.within("DeleteQueue", self.session.delete_queue(&queue)).await
        };
        deleted.await.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::DeleteQueueResponse {}))
    }

    async fn purge_queue(
        &self,
        request: Request<v1::PurgeQueueRequest>,
    ) -> RpcResult<v1::PurgeQueueResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let queue = request.into_inner().queue;
        let purged = async {
            super::fields::non_empty("queue", &queue)?;
            deadline.within("PurgeQueue", self.session.purge_queue(&queue)).await
        };
        let removed = purged.await.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::PurgeQueueResponse { removed }))
    }

    type RedriveStream = ReceiverStream<Result<v1::RedriveProgress, Status>>;

    async fn redrive(
        &self,
        request: Request<v1::RedriveRequest>,
    ) -> RpcResult<Self::RedriveStream> {
        let started = self.handle_redrive(request.into_inner()).await;
        started.map(Response::new).map_err(|error| self.status(error))
    }

    async fn start_redrive(
        &self,
        request: Request<v1::RedriveRequest>,
    ) -> RpcResult<v1::StartRedriveResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let started = self.handle_start_redrive(request.into_inner(), deadline).await;
        started.map(Response::new).map_err(|error| self.status(error))
    }

    async fn list_redrives(
        &self,
        request: Request<v1::ListRedrivesRequest>,
    ) -> RpcResult<v1::ListRedrivesResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let listed = self.handle_list_redrives(request.into_inner(), deadline).await;
        listed.map(Response::new).map_err(|error| self.status(error))
    }

    async fn describe_redrive(
        &self,
        request: Request<v1::DescribeRedriveRequest>,
    ) -> RpcResult<v1::DescribeRedriveResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let described = self.handle_describe_redrive(request.into_inner(), deadline).await;
        described.map(Response::new).map_err(|error| self.status(error))
    }

    async fn cancel_redrive(
        &self,
        request: Request<v1::CancelRedriveRequest>,
    ) -> RpcResult<v1::CancelRedriveResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let cancelled = self.handle_cancel_redrive(request.into_inner(), deadline).await;
        cancelled.map(Response::new).map_err(|error| self.status(error))
    }

    async fn send(&self, request: Request<v1::SendRequest>) -> RpcResult<v1::SendResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let sent = async { self.send_messages(request.into_inner(), deadline)?.await };
        let results = sent.await.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::SendResponse { results }))
    }

    type SendStreamStream = ReceiverStream<Result<v1::SendStreamResponse, Status>>;

    async fn send_stream(
        &self,
        request: Request<Streaming<v1::SendRequest>>,
    ) -> RpcResult<Self::SendStreamStream> {
        let deadline = Deadline::from_metadata(request.metadata());
        let reservations = Reservations::from_extensions(request.extensions());
        let requests = request.into_inner();
        Ok(Response::new(send_stream::serve(self.clone(), requests, deadline, reservations)))
    }

    async fn receive(
        &self,
        request: Request<v1::ReceiveRequest>,
    ) -> RpcResult<v1::ReceiveResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let conversion = self.conversion(request.metadata()).await?;
        self.receive_converted(request.into_inner(), String::new(), deadline, conversion).await
    }

    async fn receive_attempt(
        &self,
        request: Request<v1::ReceiveAttemptRequest>,
    ) -> RpcResult<v1::ReceiveResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let conversion = self.conversion(request.metadata()).await?;
        let v1::ReceiveAttemptRequest { receive, attempt_id } = request.into_inner();
        self.receive_converted(receive.unwrap_or_default(), attempt_id, deadline, conversion).await
    }

    type StreamingReceiveStream = ReceiverStream<Result<v1::StreamingReceiveResponse, Status>>;

    async fn streaming_receive(
        &self,
        request: Request<Streaming<v1::StreamingReceiveRequest>>,
    ) -> RpcResult<Self::StreamingReceiveStream> {
        let mut conversion = self.conversion(request.metadata()).await?;
        let responses = stream::serve(self.clone(), request.into_inner(), conversion.failure());
        Ok(Response::new(conversion.stream(responses)))
    }

    async fn acknowledge(
        &self,
        request: Request<v1::AcknowledgeRequest>,
    ) -> RpcResult<v1::SettleResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let v1::AcknowledgeRequest { queue, receipts, even_if_ended } = request.into_inner();
        let action = messages::acknowledge_action(even_if_ended);
        let settled =
            self.settle_all("Acknowledge", queue, receipts, Ok(action), None, deadline).await;
        settled.map(Response::new).map_err(|error| self.status(error))
    }

    async fn release(&self, request: Request<v1::ReleaseRequest>) -> RpcResult<v1::SettleResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let request = request.into_inner();
        let v1::ReleaseRequest { queue, receipts, delay_ms, failed, unattempted, .. } = request;
        let failure = messages::failure_details(request.error_class, request.error);
        let action = messages::release_action(delay_ms, failed, unattempted);
        let settled = self.settle_all("Release", queue, receipts, action, failure, deadline).await;
        settled.map(Response::new).map_err(|error| self.status(error))
    }

    async fn reject(&self, request: Request<v1::RejectRequest>) -> RpcResult<v1::SettleResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let v1::RejectRequest { queue, receipts, error, error_class } = request.into_inner();
        let failure = messages::failure_details(error_class, error);
        let action = Action::Reject;
        let settled =
            self.settle_all("Reject", queue, receipts, Ok(action), failure, deadline).await;
        settled.map(Response::new).map_err(|error| self.status(error))
    }

    async fn extend(&self, request: Request<v1::ExtendRequest>) -> RpcResult<v1::SettleResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let v1::ExtendRequest { queue, receipts, lease_ms } = request.into_inner();
        let action = messages::extend_action(lease_ms);
        let settled = self.settle_all("Extend", queue, receipts, action, None, deadline).await;
        settled.map(Response::new).map_err(|error| self.status(error))
    }

    async fn peek(&self, request: Request<v1::PeekRequest>) -> RpcResult<v1::PeekResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let conversion = self.conversion(request.metadata()).await?;
        let peeked = self.peek_messages(request.into_inner(), deadline).await;
        conversion.truncated(peeked.map_err(|error| self.status(error))?).await.map(Response::new)
    }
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
    ) -> RpcResult<v1::ReceiveResponse> {
        let queue = conversion.is_active().then(|| request.queue.clone());
        let received = self.receive_messages(request, attempt_id, deadline).await;
        let mut received = received.map_err(|error| self.status(error))?;
        let Some(queue) = queue else { return Ok(Response::new(received)) };
        let (undelivered, result) = match conversion.page(&mut received).await {
            Ok(rest) => (rest, Ok(Response::new(received))),
            Err(status) => (Some(received), Err(status)),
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
