//! `DescribeConfigs`: the configs of topics, brokers and groups.

use bytes::{BufMut as _, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{ApiKey, DescribeConfigsRequest};
use kafka_protocol::protocol::Encodable as _;
use kontiki_broker::memory::Purpose;

use super::entry::{self, ConfigEntry, ConfigSource};
use super::{canonical, dynamic, node, resource, table};
use crate::admin::placement::Placement;
use crate::admin::{AdminError, error_fields};
use crate::api::{Api, RequestContext, WriteResponse};
use crate::frame::{Frame, RESERVED_BYTES_MIN, put_varint};
use crate::groups::text;

/// The first version with compact arrays and tagged fields.
const COMPACT_SINCE: i16 = 4;
const MEMORY_FULL: &str = "the response exceeds the free part of broker.memory.client_bytes_max: \
                           describe fewer resources";

pub(crate) struct DescribeConfigs;

/// The throttle time, and the number and bytes of the results. Each result is encoded at once,
/// because the codec's types take several times as much memory.
pub(crate) struct EncodedResults(i32, u32, Result<BytesMut, String>);

impl WriteResponse for EncodedResults {
    fn write(self, version: i16, frame: &mut Frame) -> Result<bool, String> {
        let Self(throttle_ms, count, results) = self;
        let (to, is_compact) = (frame.fields(), version >= COMPACT_SINCE);
        to.put_i32(throttle_ms);
        if is_compact {
            put_varint(to, count + 1)
        } else {
            to.put_u32(count)
        }
        frame.put_shared(results?.freeze());
        frame.fields().put_bytes(0, is_compact.into());
        Ok(true)
    }
}

impl Api for DescribeConfigs {
    const KEY: ApiKey = ApiKey::DescribeConfigs;
    const VERSIONS: (i16, i16) = (1, 4);
    type Request = DescribeConfigsRequest;
    type Response = EncodedResults;

    async fn handle(call: RequestContext, request: DescribeConfigsRequest) -> EncodedResults {
        let count = u32::try_from(request.resources.len()).expect("the request size is limited");
        let (synonyms, documentation) = (request.include_synonyms, request.include_documentation);
        let (mut results, mut share) = (BytesMut::new(), call.session.memory().force_reserve(0));
        for requested in request.resources {
            tokio::task::consume_budget().await;
            let added = results.len() - share.bytes();
            let found = match added < RESERVED_BYTES_MIN || share.grow(added, Purpose::Read) {
                true => settings(&call, &requested).await,
                false => Err(AdminError::new(ResponseError::ThrottlingQuotaExceeded, MEMORY_FULL)),
            };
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
            let result = result.with_resource_name(requested.resource_name);
            if let Err(error) = result.encode(&mut results, call.version) {
                return EncodedResults(call.throttle_ms, count, Err(error.to_string()));
            }
        }
        EncodedResults(call.throttle_ms, count, Ok(results))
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
