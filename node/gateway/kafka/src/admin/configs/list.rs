//! `ListConfigResources`: the topics, brokers and groups that have configs.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{ApiKey, ListConfigResourcesRequest, ListConfigResourcesResponse};
use kontiki_broker::metadata::TopicSelector;

use super::resource;
use crate::admin::{AdminError, error_fields};
use crate::api::{Api, RequestContext};
use crate::groups::text;

const RESOURCE_TYPES: [i8; 5] =
    [resource::TOPIC, resource::NODE, resource::LOGGER, resource::CLIENT_METRICS, resource::GROUP];

pub(crate) struct ListConfigResources;

impl Api for ListConfigResources {
    const KEY: ApiKey = ApiKey::ListConfigResources;
    const VERSIONS: (i16, i16) = (0, 1);
    type Request = ListConfigResourcesRequest;
    type Response = ListConfigResourcesResponse;

    async fn handle(
        call: RequestContext,
        request: ListConfigResourcesRequest,
    ) -> ListConfigResourcesResponse {
        let response =
            ListConfigResourcesResponse::default().with_throttle_time_ms(call.throttle_ms);
        if call.version == 0 {
            // In version 0, this API lists only client metrics subscriptions, which Kontiki does
            // not have.
            return response;
        }
        if !request.resource_types.iter().all(|kind| RESOURCE_TYPES.contains(kind)) {
            return response.with_error_code(ResponseError::UnsupportedVersion.code());
        }
        let found =
            call.session.metadata(TopicSelector::WithoutQueues).map_err(AdminError::of_cluster);
        let (code, _) = error_fields(&found);
        let response = response.with_error_code(code);
        let Ok(found) = found else { return response };
        let topics = found.topics.into_iter().map(|topic| (resource::TOPIC, topic.topic));
        let nodes = found.nodes.into_iter().map(|node| (resource::NODE, node.node.to_string()));
        let requested = request.resource_types;
        let groups = call.session.configured_groups().into_iter().map(|it| (resource::GROUP, it));
        let all = topics.chain(nodes).chain(groups);
        let all = all.filter(|(kind, _)| requested.is_empty() || requested.contains(kind));
        let resources = all.map(|(kind, name)| {
            ConfigResource::default().with_resource_type(kind).with_resource_name(text(name))
        });
        response.with_config_resources(resources.collect())
    }
}
