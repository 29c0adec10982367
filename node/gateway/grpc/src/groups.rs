//! `kontiki.v1.Groups`.
//!
//! * `stream`: group membership, which lasts as long as the `Join` stream
//! * `admin`: list, describe and reset offsets
//! * `wire`: protobuf conversions for members, partitions and offsets

mod admin;
mod stream;
mod wire;

use kontiki_broker::{Error, Routing};
use kontiki_gateway::peer_info::PeerInfo;
use kontiki_proto::v1;
use kontiki_proto::v1::groups_server::Groups;
use tonic::Streaming;

pub(super) use self::wire::{offset_from_wire, partition_from_wire};
use super::Service;
use super::call::{Call, Responses, calls};

calls! {
    impl Groups {
        timed admin::reset_offsets(ResetOffsetsRequest) -> ResetOffsetsResponse;
        timed admin::describe_group(DescribeGroupRequest) -> DescribeGroupResponse;
        timed admin::list_groups(ListGroupsRequest) -> ListGroupsResponse;
        timed self::delete_group(DeleteGroupRequest) -> DeleteGroupResponse;
    }
    streams {
        type JoinStream = Responses<v1::JoinGroupResponse>;
        self::join(Streaming<v1::JoinGroupRequest>);
    }
}

async fn join(
    service: &Service,
    requests: Streaming<v1::JoinGroupRequest>,
    call: Call,
) -> Result<Responses<v1::JoinGroupResponse>, Error> {
    let from = call.extensions.get::<PeerInfo>().and_then(PeerInfo::remote_address);
    let host = from.map(|from| from.ip().to_string()).unwrap_or_default();
    Ok(stream::serve(service.clone(), host, requests))
}

async fn delete_group(
    service: &Service,
    request: v1::DeleteGroupRequest,
) -> Result<v1::DeleteGroupResponse, Error> {
    let group = request.group;
    super::fields::non_empty("group", &group)?;
    service.session.delete_group(&group, Routing::Forward).await?;
    Ok(v1::DeleteGroupResponse {})
}
