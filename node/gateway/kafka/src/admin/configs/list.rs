//! `ListConfigResources`: the topics and brokers that have configs.

use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{ApiKey, ListConfigResourcesRequest, ListConfigResourcesResponse};
use kontiki_broker::metadata::Which;

use super::resource;
use crate::admin::{Refusal, told};
use crate::api::{Api, Call};
use crate::groups::text;

pub(crate) struct ListConfigResources;

impl Api for ListConfigResources {
    const KEY: ApiKey = ApiKey::ListConfigResources;
    const VERSIONS: (i16, i16) = (0, 1);
    type Request = ListConfigResourcesRequest;
    type Answer = ListConfigResourcesResponse;

    async fn call(call: Call, request: ListConfigResourcesRequest) -> ListConfigResourcesResponse {
        let answer = ListConfigResourcesResponse::default().with_throttle_time_ms(call.throttle_ms);
        if call.version == 0 {
            // Version 0 lists only client metrics resources, and there are none.
            return answer;
        }
        let found = call.session.metadata(Which::All).map_err(Refusal::of_cluster);
        let (code, _) = told(&found);
        let answer = answer.with_error_code(code);
        let Ok(found) = found else { return answer };
        let topics = found.topics.into_iter().filter(|topic| !topic.is_queue);
        let topics = topics.map(|topic| (resource::TOPIC, topic.topic));
        let nodes = found.nodes.into_iter().map(|node| (resource::NODE, node.node.to_string()));
        let wanted = request.resource_types;
        let all = topics.chain(nodes);
        let all = all.filter(|(kind, _)| wanted.is_empty() || wanted.contains(kind));
        let shown = all.map(|(kind, name)| {
            ConfigResource::default().with_resource_type(kind).with_resource_name(text(name))
        });
        answer.with_config_resources(shown.collect())
    }
}
