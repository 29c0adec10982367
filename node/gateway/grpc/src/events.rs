//! `kontiki.v1.Events`.
//!
//! * `append`: `Append` and `AppendBatch`
//! * `read`: `Read` and `Subscribe`
//! * `streams`: describes, alters and deletes streams
//! * `wire`: protobuf conversions

mod append;
mod read;
mod streams;
mod wire;

use kontiki_proto::v1;
use kontiki_proto::v1::events_server::Events;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

pub(crate) use self::wire::{append_from_wire, appended_to_wire, filter_from_wire};
use super::Service;
use super::deadline::Deadline;

type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Events for Service {
    type SubscribeStream = ReceiverStream<Result<v1::SubscribeEventsResponse, Status>>;

    async fn create_store(
        &self,
        request: Request<v1::CreateStoreRequest>,
    ) -> RpcResult<v1::CreateStoreResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let store = request.into_inner().store;
        let created = deadline.within("CreateStore", self.session.create_event_store(&store)).await;
        created.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::CreateStoreResponse::default()))
    }

    async fn append(&self, request: Request<v1::AppendRequest>) -> RpcResult<v1::AppendResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let response = deadline.within("Append", self.handle_append(request.into_inner())).await;
        response.map(Response::new).map_err(|error| self.status(error))
    }

    async fn append_batch(
        &self,
        request: Request<v1::AppendBatchRequest>,
    ) -> RpcResult<v1::AppendBatchResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let response = self.handle_append_batch(request.into_inner(), deadline).await;
        response.map(Response::new).map_err(|error| self.status(error))
    }

    async fn read(
        &self,
        request: Request<v1::ReadEventsRequest>,
    ) -> RpcResult<v1::ReadEventsResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let conversion = self.conversion(request.metadata()).await?;
        let page = deadline.within("Read", self.handle_read_events(request.into_inner())).await;
        let page = page.map_err(|error| self.status(error))?;
        conversion.of_stream(page.stream.is_some()).truncated(page).await.map(Response::new)
    }

    async fn subscribe(
        &self,
        request: Request<v1::SubscribeEventsRequest>,
    ) -> RpcResult<Self::SubscribeStream> {
        let conversion = self.conversion(request.metadata()).await?;
        let stream = self.handle_subscribe_events(request.into_inner(), conversion);
        stream.map(Response::new).map_err(|error| self.status(error))
    }

    async fn describe_stream(
        &self,
        request: Request<v1::DescribeStreamRequest>,
    ) -> RpcResult<v1::DescribeStreamResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let call = self.handle_describe_stream(request.into_inner());
        let response = deadline.within("DescribeStream", call).await;
        response.map(Response::new).map_err(|error| self.status(error))
    }

    async fn alter_stream(
        &self,
        request: Request<v1::AlterStreamRequest>,
    ) -> RpcResult<v1::AlterStreamResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let call = self.handle_alter_stream(request.into_inner());
        let response = deadline.within("AlterStream", call).await;
        response.map(Response::new).map_err(|error| self.status(error))
    }

    async fn delete_stream(
        &self,
        request: Request<v1::DeleteStreamRequest>,
    ) -> RpcResult<v1::DeleteStreamResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let call = self.handle_delete_stream(request.into_inner());
        let response = deadline.within("DeleteStream", call).await;
        response.map(Response::new).map_err(|error| self.status(error))
    }
}

#[cfg(test)]
mod tests;
