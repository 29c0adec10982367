//! The configs that Kafka's admin clients set on groups and brokers.

use kontiki_access::{Kind, Right};
use kontiki_base::Error;
use kontiki_base::options::GroupOptions;
use kontiki_shards::{RetryPolicy, boxed};
use kontiki_state::catalog::Command;
use kontiki_state::catalog::configs::{ConfigChanges, ConfigResource, Configs};
use kontiki_state::catalog::kafka::KafkaCommand;

use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Returns the configs that are set on a group or broker.
    pub fn kafka_configs(&self, resource: ConfigResource, name: &str) -> Result<Configs, Error> {
        let (verb, object) = match resource {
            ConfigResource::Group => (Verb::DescribeGroup, name),
            ConfigResource::Broker => (Verb::DescribeCluster, ""),
        };
        let call = self.caller.start_on_configs(verb, object, String::new)?;
        let found = self.services.node.catalog.read(|it| it.configs(resource).get(name).cloned());
        call.finish(Ok(found.unwrap_or_default()))
    }

    /// Returns the groups that have configs which the client may describe, sorted.
    pub fn configured_groups(&self) -> Vec<String> {
        let catalog = &self.services.node.catalog;
        let mut groups: Vec<String> =
            catalog.read(|it| it.configs(ConfigResource::Group).keys().cloned().collect());
        groups
            .retain(|group| self.client().allowed_on_configs(Right::Describe, Kind::Group, group));
        groups
    }

    /// Returns the defaults and limits of consumer groups. Any client may call this.
    pub fn group_options(&self) -> &GroupOptions {
        &self.services.node.options.groups
    }

    /// Sets and deletes configs of a group or broker, or only validates that. The caller checks
    /// their names and values. The change is in effect on every node on return.
    ///
    /// # Errors
    /// The group name is invalid, too many groups have configs, or the catalog is unavailable.
    #[boxed]
    pub async fn alter_kafka_configs(
        &self,
        resource: ConfigResource,
        name: &str,
        changes: ConfigChanges,
        validate_only: bool,
    ) -> Result<(), Error> {
        let (verb, object) = match resource {
            ConfigResource::Group => (Verb::AlterGroupConfigs, name),
            ConfigResource::Broker => (Verb::AlterBrokerConfigs, ""),
        };
        let detail = || format!("name={name:?} configs={changes:?} validate_only={validate_only}");
        let call = self.caller.start_on_configs(verb, object, detail)?;
        call.finish(Box::pin(self.store_configs(resource, name, changes, validate_only)).await)
    }

    async fn store_configs(
        &self,
        resource: ConfigResource,
        name: &str,
        changes: ConfigChanges,
        validate_only: bool,
    ) -> Result<(), Error> {
        let node = &self.services.node;
        if resource == ConfigResource::Group {
            // Checks the name.
            self.services.groups.shard_of(name)?;
        }
        if validate_only || changes.is_empty() {
            return Ok(());
        }
        let command = KafkaCommand::AlterConfigs { resource, name: name.to_owned(), changes };
        let command = Command::Kafka(Box::new(command));
        let deadline = node.default_deadline();
        node.propose_to_catalog(command, RetryPolicy::IfNotApplied, deadline)
            .await
            .into_result()?;
        node.sync_catalog_all().await;
        Ok(())
    }
}
