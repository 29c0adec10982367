//! `IncrementalAlterConfigs`: changes the listed configs and keeps all others.

use futures_util::{StreamExt as _, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{
    ApiKey, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use super::alter::{ConfigAlteration, UnlistedConfigs, concurrency};
use super::changes::ConfigChange;
use crate::admin::{AdminError, error_fields};
use crate::api::{Api, RequestContext};

pub(crate) struct IncrementalAlterConfigs;

impl Api for IncrementalAlterConfigs {
    const KEY: ApiKey = ApiKey::IncrementalAlterConfigs;
    const VERSIONS: (i16, i16) = (0, 1);
    type Request = IncrementalAlterConfigsRequest;
    type Response = IncrementalAlterConfigsResponse;

    async fn handle(
        call: RequestContext,
        request: IncrementalAlterConfigsRequest,
    ) -> IncrementalAlterConfigsResponse {
        let (call, validate_only) = (&call, request.validate_only);
        let limit = concurrency(request.resources.iter().map(|it| it.resource_name.as_str()));
        let responses = stream::iter(request.resources).map(|resource| async move {
            let (code, reason) = error_fields(&alter(call, &resource, validate_only).await);
            let response = AlterConfigsResourceResponse::default()
                .with_error_code(code)
                .with_error_message(reason)
                .with_resource_type(resource.resource_type);
            response.with_resource_name(resource.resource_name)
        });
        let responses: Vec<_> = responses.buffered(limit).collect().await;
        IncrementalAlterConfigsResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_responses(responses)
    }
}

async fn alter(
    call: &RequestContext,
    resource: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), AdminError> {
    let requested: Result<Vec<_>, AdminError> = resource.configs.iter().map(parse_change).collect();
    let (kind, name) = (resource.resource_type, &resource.resource_name);
    let alter = ConfigAlteration { kind, name, unlisted: UnlistedConfigs::Keep, validate_only };
    alter.apply(call, requested?).await
}

fn parse_change(config: &AlterableConfig) -> Result<(&str, ConfigChange<'_>), AdminError> {
    let change = match (config.config_operation, config.value.as_deref()) {
        (0, Some(value)) => ConfigChange::Set(value),
        (1, _) => ConfigChange::Reset,
        (2, Some(value)) => ConfigChange::Append(value),
        (3, Some(value)) => ConfigChange::Subtract(value),
        (operation, _) => {
            let reason = format!(
                "config {}: operation {operation} is unknown or requires a value",
                config.name
            );
            return Err(AdminError::new(ResponseError::InvalidRequest, reason));
        }
    };
    Ok((&config.name, change))
}
