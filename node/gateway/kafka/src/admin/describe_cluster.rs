//! `DescribeCluster`: the cluster ID and the brokers.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{ApiKey, DescribeClusterRequest, DescribeClusterResponse};
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::metadata::{NodeInfo, TopicSelector};

use super::{AdminError, error_fields};
use crate::api::{Api, RequestContext};
use crate::brokers::{Brokers, controller};
use crate::data::metadata::{broker_id, host_and_port};
use crate::groups::text;
use crate::operations;
use crate::topic_id::ClusterId;

/// The broker endpoint type. There are no separate controller endpoints.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) struct DescribeCluster;

impl Api for DescribeCluster {
    const KEY: ApiKey = ApiKey::DescribeCluster;
    const VERSIONS: (i16, i16) = (0, 2);
    type Request = DescribeClusterRequest;
    type Response = DescribeClusterResponse;

    async fn handle(
        call: RequestContext,
        request: DescribeClusterRequest,
    ) -> DescribeClusterResponse {
        let response = DescribeClusterResponse::default().with_throttle_time_ms(call.throttle_ms);
        let found = match request.endpoint_type {
            BROKERS => call
                .session
                .metadata(TopicSelector::ByName(Vec::new()))
                .map_err(AdminError::of_cluster),
            CONTROLLERS => {
                let reason = "controller endpoints are not supported: connect to a broker instead";
                Err(AdminError::new(ResponseError::MismatchedEndpointType, reason))
            }
            other => {
                let reason = format!("unknown endpoint type {other}: use {BROKERS} for brokers");
                Err(AdminError::new(ResponseError::UnsupportedEndpointType, reason))
            }
        };
        let (code, reason) = error_fields(&found);
        let response = response.with_error_code(code).with_error_message(reason);
        let Ok(found) = found else { return response };
        let response = if request.include_cluster_authorized_operations {
            let client = call.session.client();
            let allowed = operations::allowed(client, ResourceKind::Cluster, "");
            response.with_cluster_authorized_operations(allowed)
        } else {
            response
        };
        let brokers = Brokers::of(&call.session, &found);
        let nodes =
            found.nodes.iter().map(|one| node(one).with_is_fenced(!brokers.is_listed(one.node)));
        let nodes = nodes.filter(|one| request.include_fenced_brokers || !one.is_fenced);
        response
            .with_cluster_id(text(ClusterId::new(&found.cluster_id).text()))
            .with_controller_id(controller(&call.session))
            .with_brokers(nodes.collect())
    }
}

fn node(node: &NodeInfo) -> DescribeClusterBroker {
    let (host, port) = host_and_port(&node.client_address);
    DescribeClusterBroker::default()
        .with_broker_id(broker_id(node.node))
        .with_host(host)
        .with_port(port)
        .with_rack(node.rack.clone().map(text))
}
