//! `DescribeConfigs`: the configs of topics, brokers and groups.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{ApiKey, DescribeConfigsRequest, DescribeConfigsResponse};

use super::shown::{self, Shown, Source};
use super::{node, resource};
use crate::admin::placing::Placing;
use crate::admin::{Refusal, told};
use crate::api::{Api, Call};
use crate::groups::text;

pub(crate) struct DescribeConfigs;

impl Api for DescribeConfigs {
    const KEY: ApiKey = ApiKey::DescribeConfigs;
    const VERSIONS: (i16, i16) = (1, 4);
    type Request = DescribeConfigsRequest;
    type Answer = DescribeConfigsResponse;

    async fn call(call: Call, request: DescribeConfigsRequest) -> DescribeConfigsResponse {
        let answer = DescribeConfigsResponse::default().with_throttle_time_ms(call.throttle_ms);
        let (synonyms, about) = (request.include_synonyms, request.include_documentation);
        let mut results = Vec::with_capacity(request.resources.len());
        for wanted in request.resources {
            let found = settings(&call, &wanted).await;
            let (code, why) = told(&found);
            let mut found = found.unwrap_or_default();
            if let Some(names) = &wanted.configuration_keys {
                found.retain(|one| names.iter().any(|name| **name == *one.name));
            }
            let is_fixed = wanted.resource_type != resource::TOPIC;
            let configs = found.into_iter().map(|one| {
                let about = about.then(|| text(one.about));
                let shown = if synonyms { self::synonyms(&one) } else { Vec::new() };
                DescribeConfigsResourceResult::default()
                    .with_name(text(one.name))
                    .with_value(Some(text(one.value)))
                    .with_read_only(is_fixed)
                    .with_config_source(one.source as i8)
                    .with_config_type(one.kind as i8)
                    .with_synonyms(shown)
                    .with_documentation(about)
            });
            let result = DescribeConfigsResult::default()
                .with_error_code(code)
                .with_error_message(why)
                .with_resource_type(wanted.resource_type)
                .with_configs(configs.collect());
            results.push(result.with_resource_name(wanted.resource_name));
        }
        answer.with_results(results)
    }
}

async fn settings(call: &Call, wanted: &DescribeConfigsResource) -> Result<Vec<Shown>, Refusal> {
    let name = &wanted.resource_name;
    match wanted.resource_type {
        resource::TOPIC => {
            let settings = call.session.topic_settings(name).await.map_err(Refusal::of_topic)?;
            Ok(shown::of_topic(&settings, Placing::of(&call.session)?.quorum()))
        }
        resource::NODE => node::settings(call, name),
        // These resources have no configurable values.
        resource::GROUP | resource::CLIENT_METRICS => Ok(Vec::new()),
        kind => {
            let why = format!("resource type {kind} has no configs");
            Err(Refusal::new(ResponseError::InvalidRequest, why))
        }
    }
}

/// Returns a config's synonyms: the explicitly set value, if any, then the default.
fn synonyms(one: &Shown) -> Vec<DescribeConfigsSynonym> {
    let synonym = |name: &str, value: &str, source: Source| {
        DescribeConfigsSynonym::default()
            .with_name(text(name))
            .with_value(Some(text(value)))
            .with_source(source as i8)
    };
    let (default, value) = &one.default;
    let chosen = (one.source != Source::Default).then(|| synonym(one.name, &one.value, one.source));
    let default = (one.source != Source::Node).then(|| synonym(default, value, Source::Default));
    chosen.into_iter().chain(default).collect()
}
