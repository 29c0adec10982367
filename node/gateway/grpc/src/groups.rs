//! `kontiki.v1.Groups`.
//!
//! * `stream`: group membership, which lasts as long as the `Join` stream
//! * `admin`: list, describe and reset offsets
//! * `wire`: protobuf conversions for members, partitions and offsets

mod admin;
mod stream;
mod wire;

use kontiki_broker::Routing;
use kontiki_gateway::peer_info::PeerInfo;
use kontiki_proto::v1;
use kontiki_proto::v1::groups_server::Groups;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

pub(super) use self::wire::{offset_from_wire, partition_from_wire};
use super::Service;
use super::deadline::Deadline;

type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Groups for Service {
    type JoinStream = ReceiverStream<Result<v1::JoinGroupResponse, Status>>;

    async fn join(
        &self,
        request: Request<Streaming<v1::JoinGroupRequest>>,
    ) -> RpcResult<Self::JoinStream> {
        let from = request.extensions().get::<PeerInfo>().and_then(PeerInfo::remote_address);
        let host = from.map(|from| from.ip().to_string()).unwrap_or_default();
        Ok(Response::new(stream::serve(self.clone(), host, request.into_inner())))
    }

    async fn reset_offsets(
        &self,
        request: Request<v1::ResetOffsetsRequest>,
    ) -> RpcResult<v1::ResetOffsetsResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let result = self.handle_reset_offsets(request.into_inner(), deadline).await;
        result.map(Response::new).map_err(|error| self.status(error))
    }

    async fn describe_group(
        &self,
        request: Request<v1::DescribeGroupRequest>,
    ) -> RpcResult<v1::DescribeGroupResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let described = self.handle_describe_group(request.into_inner(), deadline).await;
        described.map(Response::new).map_err(|error| self.status(error))
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> RpcResult<v1::ListGroupsResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let listed = self.handle_list_groups(request.into_inner(), deadline).await;
        listed.map(Response::new).map_err(|error| self.status(error))
    }

    async fn delete_group(
        &self,
        request: Request<v1::DeleteGroupRequest>,
    ) -> RpcResult<v1::DeleteGroupResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let group = request.into_inner().group;
        let deleted = async {
            super::fields::non_empty("group", &group)?;
            let deleted = self.session.delete_group(&group, Routing::Forward);
            deadline.within("DeleteGroup", deleted).await
        };
        deleted.await.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::DeleteGroupResponse {}))
    }
}
