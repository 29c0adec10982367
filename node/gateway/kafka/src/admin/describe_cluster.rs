//! `DescribeCluster`: the cluster ID and the brokers.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{ApiKey, DescribeClusterRequest, DescribeClusterResponse};
use kontiki_broker::access::Kind as Thing;
use kontiki_broker::metadata::{NodeInfo, Which};

use super::{Refusal, told};
use crate::api::{Api, Call, Order};
use crate::brokers::Brokers;
use crate::data::metadata::{broker, host_and_port};
use crate::groups::text;
use crate::operations;
use crate::topic_id::ClusterId;

/// The broker endpoint type. There are no separate controller endpoints.
const BROKERS: i8 = 1;

pub(crate) struct DescribeCluster;

impl Api for DescribeCluster {
    const KEY: ApiKey = ApiKey::DescribeCluster;
    const VERSIONS: (i16, i16) = (0, 2);
    const ORDER: Order = Order::AtOnce;
    type Request = DescribeClusterRequest;
    type Answer = DescribeClusterResponse;

    async fn call(call: Call, request: DescribeClusterRequest) -> DescribeClusterResponse {
        let answer = DescribeClusterResponse::default().with_throttle_time_ms(call.throttle_ms);
        let found = match request.endpoint_type {
            BROKERS => call.session.metadata(Which::Named(Vec::new())).map_err(Refusal::of_cluster),
            _ => {
                let why = "controller endpoints are not supported: connect to a broker instead";
                Err(Refusal::new(ResponseError::MismatchedEndpointType, why))
            }
        };
        let (code, why) = told(&found);
        let answer = answer.with_error_code(code).with_error_message(why);
        let Ok(found) = found else { return answer };
        let answer = if request.include_cluster_authorized_operations {
            let client = call.session.client();
            let allowed = operations::allowed(client, Thing::Cluster, "");
            answer.with_cluster_authorized_operations(allowed)
        } else {
            answer
        };
        let brokers = Brokers::of(&call.session, &found);
        let nodes =
            found.nodes.iter().map(|one| node(one).with_is_fenced(!brokers.lists(one.node)));
        let nodes = nodes.filter(|one| request.include_fenced_brokers || !one.is_fenced);
        answer
            .with_cluster_id(text(ClusterId::new(&found.cluster_id).text()))
            // Any node can handle controller requests.
            .with_controller_id(broker(call.session.node().0))
            .with_brokers(nodes.collect())
    }
}

fn node(node: &NodeInfo) -> DescribeClusterBroker {
    let (host, port) = host_and_port(&node.client_address);
    DescribeClusterBroker::default()
        .with_broker_id(broker(node.node))
        .with_host(host)
        .with_port(port)
        .with_rack(node.rack.clone().map(text))
}
