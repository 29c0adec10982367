//! `kontiki.v1.Transactions`.
//!
//! * `unit`: commits and prepares units of work
//! * `admin`: decides, describes and lists transactions, and fetches stable offsets

mod admin;
mod unit;

use kontiki_proto::v1;
use kontiki_proto::v1::transactions_server::Transactions;
use tonic::{Request, Response, Status};

use super::Service;
use super::deadline::Deadline;

type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Transactions for Service {
    async fn commit(
        &self,
        request: Request<v1::CommitUnitRequest>,
    ) -> RpcResult<v1::CommitUnitResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let call = Box::pin(self.handle_commit_unit(request.into_inner()));
        let response = deadline.within("Commit", call).await;
        response.map(Response::new).map_err(|error| self.status(error))
    }

    async fn prepare(
        &self,
        request: Request<v1::PrepareUnitRequest>,
    ) -> RpcResult<v1::PrepareUnitResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let call = Box::pin(self.handle_prepare_unit(request.into_inner()));
        let response = deadline.within("Prepare", call).await;
        response.map(Response::new).map_err(|error| self.status(error))
    }

    async fn decide(
        &self,
        request: Request<v1::DecideTransactionRequest>,
    ) -> RpcResult<v1::DecideTransactionResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let call = Box::pin(self.handle_decide_transaction(request.into_inner()));
        let response = deadline.within("Decide", call).await;
        response.map(Response::new).map_err(|error| self.status(error))
    }

    async fn describe(
        &self,
        request: Request<v1::DescribeTransactionRequest>,
    ) -> RpcResult<v1::DescribeTransactionResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let call = Box::pin(self.handle_describe_transaction(request.into_inner()));
        let response = deadline.within("Describe", call).await;
        response.map(Response::new).map_err(|error| self.status(error))
    }

    async fn list(
        &self,
        request: Request<v1::ListTransactionsRequest>,
    ) -> RpcResult<v1::ListTransactionsResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let call = Box::pin(self.handle_list_transactions(request.into_inner()));
        let response = deadline.within("List", call).await;
        response.map(Response::new).map_err(|error| self.status(error))
    }

    async fn fetch_offsets(
        &self,
        request: Request<v1::FetchStableOffsetsRequest>,
    ) -> RpcResult<v1::FetchStableOffsetsResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let call = Box::pin(self.handle_fetch_stable_offsets(request.into_inner()));
        let response = deadline.within("FetchOffsets", call).await;
        response.map(Response::new).map_err(|error| self.status(error))
    }
}

#[cfg(test)]
mod tests;
