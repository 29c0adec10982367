//! `AlterConfigs`: sets the listed configs and resets all others to their defaults.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse, ApiKey};
use kontiki_broker::Kind as ErrorKind;
use kontiki_broker::access::{Kind, Right};
use kontiki_broker::configs::{ConfigChanges, ConfigResource};

use super::changes::{ConfigChange, SettingChanges};
use super::{dynamic, entry, node, resource};
use crate::admin::placement::Placement;
use crate::admin::{AdminError, CONCURRENCY_MAX, error_fields};
use crate::api::{Api, RequestContext};

pub(crate) struct AlterConfigs;

impl Api for AlterConfigs {
    const KEY: ApiKey = ApiKey::AlterConfigs;
    const VERSIONS: (i16, i16) = (0, 2);
    type Request = AlterConfigsRequest;
    type Response = AlterConfigsResponse;

    async fn handle(call: RequestContext, request: AlterConfigsRequest) -> AlterConfigsResponse {
        let (call, validate_only) = (&call, request.validate_only);
        let limit = concurrency(request.resources.iter().map(|it| it.resource_name.as_str()));
        let responses = stream::iter(request.resources).map(|resource| async move {
            let requested = resource.configs.iter().map(|config| {
                let change =
                    config.value.as_ref().map_or(ConfigChange::Reset, |it| ConfigChange::Set(it));
                (config.name.as_str(), change)
            });
            let alter = ConfigAlteration {
                kind: resource.resource_type,
                name: &resource.resource_name,
                unlisted: UnlistedConfigs::Reset,
                validate_only,
            };
            let (code, reason) = error_fields(&alter.apply(call, requested.collect()).await);
            let response = AlterConfigsResourceResponse::default()
                .with_error_code(code)
                .with_error_message(reason)
                .with_resource_type(resource.resource_type);
            response.with_resource_name(resource.resource_name)
        });
        let responses: Vec<_> = responses.buffered(limit).collect().await;
        AlterConfigsResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_responses(responses)
    }
}

/// Returns how many resources can be changed at a time. Changes of one resource keep their order.
pub(super) fn concurrency<'a>(mut names: impl Iterator<Item = &'a str>) -> usize {
    let mut seen = BTreeSet::new();
    if names.all(|name| seen.insert(name)) { CONCURRENCY_MAX } else { 1 }
}

/// Treatment of the configs that a request does not list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UnlistedConfigs {
    Keep,
    Reset,
}

/// A config change for one topic, broker or group.
pub(super) struct ConfigAlteration<'a> {
    pub(super) kind: i8,
    pub(super) name: &'a str,
    pub(super) unlisted: UnlistedConfigs,
    pub(super) validate_only: bool,
}

impl ConfigAlteration<'_> {
    pub(super) async fn apply(
        &self,
        call: &RequestContext,
        requested: Vec<(&str, ConfigChange<'_>)>,
    ) -> Result<(), AdminError> {
        let count = requested.len();
        let requested: BTreeMap<&str, ConfigChange<'_>> = requested.into_iter().collect();
        if requested.len() < count {
            let reason = "duplicate config name in the request";
            return Err(AdminError::new(ResponseError::InvalidRequest, reason));
        }
        if self.kind == resource::TOPIC && self.name.is_empty() {
            return Err(AdminError::invalid_request("the topic name is empty: name a topic"));
        }
        match self.kind {
            // Box the large future, to keep the enclosing futures small.
            resource::TOPIC => {
                let altered = Box::pin(self.alter_topic(call, requested)).await;
                altered.map_err(|error| error.for_name(self.name))
            }
            resource::NODE => Box::pin(self.alter_broker(call, requested)).await,
            resource::GROUP => Box::pin(self.alter_group(call, requested)).await,
            kind => {
                Err(AdminError::invalid_request(format!("resource type {kind} has no configs")))
            }
        }
    }

    async fn alter_topic(
        &self,
        call: &RequestContext,
        requested: BTreeMap<&str, ConfigChange<'_>>,
    ) -> Result<(), AdminError> {
        if let Err(error) = kontiki_broker::validate_name(self.name) {
            return Err(AdminError::new(ResponseError::InvalidTopicException, error.to_string()));
        }
        let placement = Placement::of(&call.session)?;
        let mut current = Vec::new();
        if requested
            .values()
            .any(|it| matches!(it, ConfigChange::Append(_) | ConfigChange::Subtract(_)))
        {
            // Not atomic: a concurrent change of the list may be overwritten.
            let (all, given) =
                call.session.topic_settings(self.name).await.map_err(AdminError::of_topic)?;
            current = entry::of_topic(&all, &given, placement.quorum());
        }
        let mut changes = SettingChanges::of_topic(requested, &current, placement.replicas)?;
        if self.unlisted == UnlistedConfigs::Reset {
            changes.reset_unlisted();
        }
        changes.drop_long_lists(&call.session);
        let (set, reset) = (changes.set.clone(), changes.reset.clone());
        let given = changes.given.clone();
        // A request without changes is still validated, so that a missing topic is an error.
        let validate_only = self.validate_only || changes == SettingChanges::default();
        let altered = call
            .session
            .alter_topic_with_configs(self.name, set, reset, given, validate_only)
            .await;
        altered.map(drop).map_err(|error| changes.to_admin_error(&error))
    }

    async fn alter_group(
        &self,
        call: &RequestContext,
        requested: BTreeMap<&str, ConfigChange<'_>>,
    ) -> Result<(), AdminError> {
        authorize(call, "alter_group_configs", Kind::Group, self.name)?;
        let (session, group) = (&call.session, ConfigResource::Group);
        let changes = self.dynamic_changes(group, &requested)?;
        dynamic::check_timeouts(session, self.name, &changes)?;
        dynamic::check_isolation(session, self.name, &changes).await?;
        let altered = session.alter_kafka_configs(group, self.name, changes, self.validate_only);
        altered.await.map_err(|error| AdminError::of(&error, Kind::Group))
    }

    /// Most broker configs come from the configuration file, and accept only no-op changes.
    async fn alter_broker(
        &self,
        call: &RequestContext,
        mut requested: BTreeMap<&str, ConfigChange<'_>>,
    ) -> Result<(), AdminError> {
        authorize(call, "alter_configs", Kind::Cluster, "")?;
        let settings = node::settings(call, self.name)?;
        for (name, change) in &requested {
            let is_unchanged = match change {
                ConfigChange::Set(value) => {
                    settings.iter().any(|one| one.name == *name && one.value == *value)
                }
                ConfigChange::Reset | ConfigChange::Subtract(_) => true,
                ConfigChange::Append(_) => false,
            };
            if !is_unchanged && !dynamic::is_alterable(name) {
                let reason = format!(
                    "cannot alter broker config {name}: change it in the node's configuration file"
                );
                return Err(AdminError::new(ResponseError::InvalidConfig, reason));
            }
        }
        requested.retain(|name, _| dynamic::is_alterable(name));
        let (session, broker) = (&call.session, ConfigResource::Broker);
        let changes = self.dynamic_changes(broker, &requested)?;
        let altered = session.alter_kafka_configs(broker, self.name, changes, self.validate_only);
        altered.await.map_err(AdminError::of_cluster)
    }

    fn dynamic_changes(
        &self,
        resource: ConfigResource,
        requested: &BTreeMap<&str, ConfigChange<'_>>,
    ) -> Result<ConfigChanges, AdminError> {
        let mut changes = match self.unlisted {
            UnlistedConfigs::Keep => ConfigChanges::new(),
            UnlistedConfigs::Reset => dynamic::deletions(resource),
        };
        changes.extend(dynamic::parse(resource, requested)?);
        Ok(changes)
    }
}

/// Checks that the client may alter the configs of a resource. A denial takes precedence over an
/// invalid value, and is audited under `verb`.
fn authorize(
    call: &RequestContext,
    verb: &'static str,
    kind: Kind,
    name: &str,
) -> Result<(), AdminError> {
    let permitted = call.session.client().may_on_configs(Right::Alter, kind, name);
    if permitted.as_ref().is_err_and(|error| error.kind == ErrorKind::Denied) {
        call.session.audit_denial(verb, kind.name(), name);
    }
    permitted.map_err(|error| AdminError::of(&error, kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_distinct_resources_are_changed_concurrently() {
        assert_eq!(concurrency(["a", "b", "c"].into_iter()), CONCURRENCY_MAX);
        assert_eq!(concurrency(["a", "b", "a"].into_iter()), 1);
    }
}
