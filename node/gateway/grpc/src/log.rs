//! `kontiki.v1.Log`, with one file per method.
//!
//! `decode` converts record batches into individual records for clients that request that format.
//! `isolation` parses the isolation level of a read.

mod decode;
mod delete_records;
mod fetch;
mod fetch_stream;
mod init_producer;
mod isolation;
mod list_offsets;
mod metadata;
mod produce;
mod produce_stream;
mod split;

use kontiki_proto::v1;
use kontiki_proto::v1::log_server::Log;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

pub(super) use self::metadata::partition_info;
pub(super) use self::produce::records_from_wire;
use super::Service;
use super::deadline::Deadline;
use super::metering::Reservations;

type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Log for Service {
    async fn metadata(
        &self,
        request: Request<v1::MetadataRequest>,
    ) -> RpcResult<v1::MetadataResponse> {
        self.handle_metadata(request.into_inner()).map(Response::new)
    }

    async fn produce(
        &self,
        request: Request<v1::ProduceRequest>,
    ) -> RpcResult<v1::ProduceResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        self.handle_produce(request.into_inner(), deadline).await.map(Response::new)
    }

    type ProduceStreamStream = ReceiverStream<Result<v1::ProduceResponse, Status>>;

    async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceRequest>>,
    ) -> RpcResult<Self::ProduceStreamStream> {
        let deadline = Deadline::from_metadata(request.metadata());
        let reservations = Reservations::from_extensions(request.extensions());
        Ok(Response::new(self.handle_produce_stream(request.into_inner(), deadline, reservations)))
    }

    async fn fetch(&self, request: Request<v1::FetchRequest>) -> RpcResult<v1::FetchResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let isolation = isolation::parse(request.metadata()).map_err(|error| self.status(error))?;
        let conversion = self.conversion(request.metadata()).await?;
        let fetched = self.handle_fetch(request.into_inner(), deadline, isolation).await?;
        conversion.truncated(fetched).await.map(Response::new)
    }

    type FetchStreamStream = ReceiverStream<Result<v1::FetchStreamResponse, Status>>;

    async fn fetch_stream(
        &self,
        request: Request<Streaming<v1::FetchStreamRequest>>,
    ) -> RpcResult<Self::FetchStreamStream> {
        let isolation = isolation::parse(request.metadata()).map_err(|error| self.status(error))?;
        let conversion = self.conversion(request.metadata()).await?;
        let responses = self.handle_fetch_stream(request.into_inner(), isolation);
        Ok(Response::new(conversion.stream(responses)))
    }

    async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> RpcResult<v1::ListOffsetsResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let isolation = isolation::parse(request.metadata()).map_err(|error| self.status(error))?;
        self.handle_list_offsets(request.into_inner(), deadline, isolation).await.map(Response::new)
    }

    async fn init_producer(
        &self,
        request: Request<v1::InitProducerRequest>,
    ) -> RpcResult<v1::InitProducerResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        self.handle_init_producer(request.into_inner(), deadline).await.map(Response::new)
    }

    async fn delete_records(
        &self,
        request: Request<v1::DeleteRecordsRequest>,
    ) -> RpcResult<v1::DeleteRecordsResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        self.handle_delete_records(request.into_inner(), deadline).await.map(Response::new)
    }
}
