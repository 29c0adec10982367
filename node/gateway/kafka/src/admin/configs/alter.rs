//! `AlterConfigs`: sets the listed configs and resets all others to their defaults.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse, ApiKey};
use kontiki_broker::access::{Kind, Right};

use super::changes::{Change, Changes};
use super::{node, resource};
use crate::admin::placing::Placing;
use crate::admin::{Refusal, told};
use crate::api::{Api, Call};

pub(crate) struct AlterConfigs;

impl Api for AlterConfigs {
    const KEY: ApiKey = ApiKey::AlterConfigs;
    const VERSIONS: (i16, i16) = (0, 2);
    type Request = AlterConfigsRequest;
    type Answer = AlterConfigsResponse;

    async fn call(call: Call, request: AlterConfigsRequest) -> AlterConfigsResponse {
        let mut responses = Vec::with_capacity(request.resources.len());
        for wanted in request.resources {
            let asked = wanted.configs.iter().map(|config| {
                let change = config.value.as_ref().map_or(Change::Reset, |it| Change::Set(it));
                (config.name.as_str(), change)
            });
            let alter = Alter {
                kind: wanted.resource_type,
                name: &wanted.resource_name,
                others: Others::Reset,
                validate_only: request.validate_only,
            };
            let (code, why) = told(&alter.carry_out(&call, asked.collect()).await);
            let response = AlterConfigsResourceResponse::default()
                .with_error_code(code)
                .with_error_message(why)
                .with_resource_type(wanted.resource_type);
            responses.push(response.with_resource_name(wanted.resource_name));
        }
        AlterConfigsResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_responses(responses)
    }
}

/// Treatment of the configs that a request does not list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Others {
    Stay,
    Reset,
}

/// A config change for one topic or broker.
pub(super) struct Alter<'a> {
    pub(super) kind: i8,
    pub(super) name: &'a str,
    pub(super) others: Others,
    pub(super) validate_only: bool,
}

impl Alter<'_> {
    pub(super) async fn carry_out(
        &self,
        call: &Call,
        asked: Vec<(&str, Change<'_>)>,
    ) -> Result<(), Refusal> {
        let count = asked.len();
        let asked: BTreeMap<&str, Change<'_>> = asked.into_iter().collect();
        if asked.len() < count {
            let why = "duplicate config name in the request";
            return Err(Refusal::new(ResponseError::InvalidRequest, why));
        }
        match self.kind {
            // Boxed, like every deeply nested future.
            resource::TOPIC => Box::pin(self.topic(call, asked)).await,
            resource::NODE => self.node(call, &asked),
            kind => {
                let why = format!("resource type {kind} has no configs");
                Err(Refusal::new(ResponseError::InvalidConfig, why))
            }
        }
    }

    async fn topic(&self, call: &Call, asked: BTreeMap<&str, Change<'_>>) -> Result<(), Refusal> {
        let mut changes = Changes::of_topic(asked, Placing::of(&call.session)?.quorum())?;
        if self.others == Others::Reset {
            changes.reset_others();
        }
        let (set, reset) = (changes.set.clone(), changes.reset.clone());
        // A request without changes is still validated, so that a missing topic is an error.
        let only = self.validate_only || set.is_empty() && reset.is_empty();
        let altered = call.session.alter_topic(self.name, set, reset, only).await;
        altered.map(drop).map_err(|error| changes.refused(&error))
    }

    /// Broker configs come from the configuration file, so only no-op changes are accepted.
    fn node(&self, call: &Call, asked: &BTreeMap<&str, Change<'_>>) -> Result<(), Refusal> {
        let permitted = call.session.authorize("alter_configs", Right::Alter, Kind::Cluster, "");
        permitted.map_err(Refusal::of_cluster)?;
        let settings = node::settings(call, self.name)?;
        for (name, change) in asked {
            let is_so = match change {
                Change::Set(value) => {
                    settings.iter().any(|one| one.name == *name && one.value == *value)
                }
                Change::Reset | Change::Subtract(_) => true,
                Change::Append(_) => false,
            };
            if !is_so {
                let why = format!(
                    "cannot alter broker config {name}: change it in the node's configuration file"
                );
                return Err(Refusal::new(ResponseError::InvalidConfig, why));
            }
        }
        Ok(())
    }
}
