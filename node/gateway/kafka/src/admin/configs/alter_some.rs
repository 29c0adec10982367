//! `IncrementalAlterConfigs`: changes the listed configs and keeps all others.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{
    ApiKey, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use super::alter::{Alter, Others};
use super::changes::Change;
use crate::admin::{Refusal, told};
use crate::api::{Api, Call};

pub(crate) struct IncrementalAlterConfigs;

impl Api for IncrementalAlterConfigs {
    const KEY: ApiKey = ApiKey::IncrementalAlterConfigs;
    const VERSIONS: (i16, i16) = (0, 1);
    type Request = IncrementalAlterConfigsRequest;
    type Answer = IncrementalAlterConfigsResponse;

    async fn call(
        call: Call,
        request: IncrementalAlterConfigsRequest,
    ) -> IncrementalAlterConfigsResponse {
        let mut responses = Vec::with_capacity(request.resources.len());
        for wanted in request.resources {
            let (code, why) = told(&alter(&call, &wanted, request.validate_only).await);
            let response = AlterConfigsResourceResponse::default()
                .with_error_code(code)
                .with_error_message(why)
                .with_resource_type(wanted.resource_type);
            responses.push(response.with_resource_name(wanted.resource_name));
        }
        IncrementalAlterConfigsResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_responses(responses)
    }
}

async fn alter(
    call: &Call,
    wanted: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), Refusal> {
    let asked: Result<Vec<_>, Refusal> = wanted.configs.iter().map(change).collect();
    let (kind, name) = (wanted.resource_type, &wanted.resource_name);
    let alter = Alter { kind, name, others: Others::Stay, validate_only };
    alter.carry_out(call, asked?).await
}

fn change(config: &AlterableConfig) -> Result<(&str, Change<'_>), Refusal> {
    let change = match (config.config_operation, config.value.as_deref()) {
        (0, Some(value)) => Change::Set(value),
        (1, _) => Change::Reset,
        (2, Some(value)) => Change::Append(value),
        (3, Some(value)) => Change::Subtract(value),
        (operation, _) => {
            let why = format!(
                "config {}: operation {operation} is unknown or requires a value",
                config.name
            );
            return Err(Refusal::new(ResponseError::InvalidRequest, why));
        }
    };
    Ok((&config.name, change))
}
