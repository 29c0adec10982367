//! `DescribeConfigs`: the configs of topics, brokers and groups.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{ApiKey, DescribeConfigsRequest, DescribeConfigsResponse};

use super::entry::{self, ConfigEntry, ConfigSource};
use super::{canonical, dynamic, node, resource, table};
use crate::admin::placement::Placement;
use crate::admin::{AdminError, error_fields};
use crate::api::{Api, RequestContext};
use crate::groups::text;

pub(crate) struct DescribeConfigs;

impl Api for DescribeConfigs {
    const KEY: ApiKey = ApiKey::DescribeConfigs;
    const VERSIONS: (i16, i16) = (1, 4);
    type Request = DescribeConfigsRequest;
    type Response = DescribeConfigsResponse;

    async fn handle(
        call: RequestContext,
        request: DescribeConfigsRequest,
    ) -> DescribeConfigsResponse {
        let response = DescribeConfigsResponse::default().with_throttle_time_ms(call.throttle_ms);
        let (synonyms, documentation) = (request.include_synonyms, request.include_documentation);
        let mut results = Vec::with_capacity(request.resources.len());
        for requested in request.resources {
            let found = settings(&call, &requested).await;
            let (code, reason) = error_fields(&found);
            let mut found = found.unwrap_or_default();
            if let Some(names) = requested.configuration_keys.as_ref().filter(|it| !it.is_empty()) {
                found.retain(|one| names.iter().any(|name| **name == *one.name));
            }
            let configs = found.into_iter().map(|mut one| {
                one.value = canonical::value(one.kind, &one.value);
                let is_read_only = match requested.resource_type {
                    resource::NODE => !dynamic::is_alterable(one.name),
                    _ => one.is_role(),
                };
                let documentation = documentation.then(|| text(one.documentation));
                let shown = if synonyms { self::synonyms(&one) } else { Vec::new() };
                DescribeConfigsResourceResult::default()
                    .with_name(text(one.name))
                    .with_value(Some(text(one.value)))
                    .with_read_only(is_read_only)
                    .with_config_source(one.source as i8)
                    .with_config_type(one.kind as i8)
                    .with_synonyms(shown)
                    .with_documentation(documentation)
            });
            let result = DescribeConfigsResult::default()
                .with_error_code(code)
                .with_error_message(reason)
                .with_resource_type(requested.resource_type)
                .with_configs(configs.collect());
            results.push(result.with_resource_name(requested.resource_name));
        }
        response.with_results(results)
    }
}

async fn settings(
    call: &RequestContext,
    requested: &DescribeConfigsResource,
) -> Result<Vec<ConfigEntry>, AdminError> {
    let name = &requested.resource_name;
    match requested.resource_type {
        resource::TOPIC => {
            let found = call.session.topic_settings(name).await;
            let (settings, given) = found.map_err(|it| AdminError::of_topic(it).for_name(name))?;
            Ok(entry::of_topic(&settings, &given, Placement::of(&call.session)?.quorum()))
        }
        resource::NODE => node::settings(call, name),
        resource::GROUP => dynamic::of_group(&call.session, name),
        resource::CLIENT_METRICS => Ok(Vec::new()),
        kind => {
            let reason = format!("resource type {kind} has no configs");
            Err(AdminError::new(ResponseError::InvalidRequest, reason))
        }
    }
}

/// Returns the `synonyms` of a config in a DescribeConfigs response: its explicitly set value, if
/// any, and then its default, if Kafka lists it.
fn synonyms(one: &ConfigEntry) -> Vec<DescribeConfigsSynonym> {
    let synonym = |name: &str, value: &str, source: ConfigSource| {
        DescribeConfigsSynonym::default()
            .with_name(text(name))
            .with_value(Some(text(value)))
            .with_source(source as i8)
    };
    let (default, value) = &one.default;
    let explicit =
        (one.source != ConfigSource::Default).then(|| synonym(one.name, &one.value, one.source));
    let has_default = one.source != ConfigSource::Node && !table::omits_default_synonym(one.name);
    let default = has_default.then(|| synonym(default, value, ConfigSource::Default));
    explicit.into_iter().chain(default).collect()
}
