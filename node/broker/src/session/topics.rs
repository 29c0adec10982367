//! Topics and metadata.

use std::collections::BTreeMap;

use kontiki_access::{Kind, Right};
use kontiki_base::{Error, Kind as ErrorKind};
use kontiki_proto::v1::list_topics_response::Topic as TopicSummary;
use kontiki_shards::{Routing, boxed};
use kontiki_state::settings::CleanupPolicy;
use kontiki_storage::id::TopicId;
use kontiki_topics::grace::{GracePage, GraceRequest};
use kontiki_topics::metadata::{Metadata, TopicSelector};
use kontiki_topics::settings::{KafkaConfigs, Setting};
use kontiki_topics::{NewTopic, TopicDescription, TopicVisibility};
use tokio::time::Instant;

use crate::counters::Verb;
use crate::session::redaction::{SCHEMA_SUBJECT, refuse_placeholders, remove_placeholders};
use crate::session::{Session, audit};

/// Setting values as strings, by name.
type SettingMap = BTreeMap<String, String>;

impl Session {
    /// Creates a topic. Returns its id and partition count.
    ///
    /// # Errors
    /// An invalid name, partition count or setting, an existing topic, or an unavailable catalog.
    #[boxed]
    pub async fn create_topic(&self, create: NewTopic) -> Result<(u64, u32), Error> {
        self.create_any_topic(create, None).await
    }

    /// Like [`create_topic`](Self::create_topic), for a Kafka client. Stores its configs. The
    /// topic has Kafka's default retention, and compaction spares its recent records.
    #[boxed]
    pub async fn create_topic_with_configs(
        &self,
        create: NewTopic,
        configs: KafkaConfigs,
    ) -> Result<(u64, u32), Error> {
        self.create_any_topic(create, Some(configs)).await
    }

    async fn create_any_topic(
        &self,
        create: NewTopic,
        configs: Option<KafkaConfigs>,
    ) -> Result<(u64, u32), Error> {
        let _turn = self.turn().await;
        let detail = || {
            let configs = configs.clone().unwrap_or_default();
            audit_detail(&create.settings, &[], &configs, create.validate_only)
        };
        let call = self.caller.start_with(Verb::CreateTopic, &create.topic, detail)?;
        let call = call.ensure(refuse_placeholders(&create.settings))?;
        let call =
            call.ensure(self.check_schema_subject(Verb::CreateTopic, &create.settings).await)?;
        let result = self.services.topics.create_topic_with_configs(create, configs).await;
        call.finish(result)
    }

    /// Creates a missing topic that a Kafka client has only tried to use.
    ///
    /// # Errors
    /// As [`create_topic`](Self::create_topic), or the topic's creation was refused recently.
    #[boxed]
    pub async fn auto_create_topic(&self, create: NewTopic) -> Result<(u64, u32), Error> {
        // Other clients get the denial, whether or not there is a delay.
        if self.client().allowed(Right::Create, Kind::Topic, &create.topic) {
            self.services.topics.check_auto_creation(&create.topic).await?;
        }
        self.create_topic_with_configs(create, KafkaConfigs::new()).await
    }

    /// Delays the automatic creation of a topic whose settings a gateway has refused.
    ///
    /// # Errors
    /// The client may not create the topic, or the catalog is unavailable.
    pub async fn delay_auto_creation(&self, topic: &str) -> Result<(), Error> {
        self.caller.authorize_for(Verb::CreateTopic, Right::Create, Kind::Topic, topic)?;
        self.services.topics.delay_auto_creation(topic).await
    }

    /// Raises a topic's partition count to `total`, or only validates that. Returns the new count.
    #[boxed]
    pub async fn add_partitions(
        &self,
        topic: &str,
        total: u32,
        validate_only: bool,
    ) -> Result<u32, Error> {
        let _turn = self.turn().await;
        let detail = || format!("partitions={total} validate_only={validate_only}");
        let call = self.caller.start_with(Verb::AddPartitions, topic, detail)?;
        let result = self.services.topics.add_partitions(topic, total, validate_only).await;
        call.finish(result)
    }

    /// Changes settings of a topic. Returns all of its settings after the change.
    #[boxed]
    pub async fn alter_topic(
        &self,
        topic: &str,
        set: SettingMap,
        reset: Vec<String>,
        validate_only: bool,
    ) -> Result<SettingMap, Error> {
        self.alter_topic_with_configs(topic, set, reset, KafkaConfigs::new(), validate_only).await
    }

    /// Like [`alter_topic`](Self::alter_topic), and changes the configs of Kafka clients.
    #[boxed]
    pub async fn alter_topic_with_configs(
        &self,
        topic: &str,
        mut set: SettingMap,
        mut reset: Vec<String>,
        configs: KafkaConfigs,
        validate_only: bool,
    ) -> Result<SettingMap, Error> {
        let _turn = self.turn().await;
        remove_placeholders(&mut set, &mut reset);
        let detail = || audit_detail(&set, &reset, &configs, validate_only);
        let call = self.caller.start_on_configs(Verb::AlterTopic, topic, detail)?;
        let call = call.ensure(self.check_schema_subject(Verb::AlterTopic, &set).await)?;
        let altered = self.services.topics.alter_topic(topic, set, reset, configs, validate_only);
        let result = altered.await;
        call.finish(result.map(|settings| self.visible_settings(topic, settings)))
    }

    /// Returns `settings`, or none if Kafka ACLs let the client describe only the topic itself.
    fn visible_settings(&self, topic: &str, mut settings: SettingMap) -> SettingMap {
        self.caller.redact_subject(&mut settings);
        let is_hidden = self.client().acls_hide_configs(Kind::Topic, topic);
        if is_hidden { SettingMap::new() } else { settings }
    }

    /// Checks that the client may read the subject that `settings` require, because the errors of
    /// refused writes reveal its schemas, and that these can be enforced.
    pub(super) async fn check_schema_subject(
        &self,
        verb: Verb,
        settings: &SettingMap,
    ) -> Result<(), Error> {
        let Some(name) = settings.get(SCHEMA_SUBJECT).filter(|name| !name.is_empty()) else {
            return Ok(());
        };
        self.caller.authorize_for(verb, Right::Read, Kind::Subject, name)?;
        self.services.schemas.check_enforceable(name).await
    }

    /// Deletes a topic with its records. The name can be reused as soon as this returns.
    #[boxed]
    pub async fn delete_topic(&self, topic: &str) -> Result<(), Error> {
        let _turn = self.turn().await;
        let call = self.caller.start(Verb::DeleteTopic, topic)?;
        let result = self.services.topics.delete_topic(topic).await;
        call.finish(result)
    }

    /// Returns the name of the topic with this id, if the client may delete it. Kafka's `Delete` on
    /// the cluster allows that without the permission to describe the topic.
    pub fn deletable_topic(&self, id: u64) -> Option<String> {
        let name = self.services.node.catalog.read(|catalog| {
            let topic = catalog.topic(TopicId(id));
            topic.filter(|it| it.is_active() && it.queue.is_none()).map(|it| it.name.clone())
        });
        name.filter(|name| self.client().allowed(Right::Delete, Kind::Topic, name))
    }

    /// Returns a topic's settings, and the placement and size of each partition.
    #[boxed]
    pub async fn describe_topic(&self, topic: &str) -> Result<TopicDescription, Error> {
        self.describe_topic_until(topic, self.services.node.default_deadline()).await
    }

    /// Like [`describe_topic`](Self::describe_topic). Sizes that have not arrived by `deadline` are
    /// unknown.
    #[boxed]
    pub async fn describe_topic_until(
        &self,
        topic: &str,
        deadline: Instant,
    ) -> Result<TopicDescription, Error> {
        let call = self.caller.start(Verb::DescribeTopic, topic)?;
        let result =
            self.services.topics.describe_topic_until(topic, deadline).await.map(|described| {
                let settings = self.visible_settings(topic, described.settings);
                TopicDescription { settings, ..described }
            });
        call.finish(result)
    }

    /// Returns the settings of a topic, marking those that were set explicitly, and the configs
    /// that Kafka clients have stored.
    ///
    /// # Errors
    /// The topic does not exist, or is a queue.
    #[boxed]
    pub async fn topic_settings(&self, topic: &str) -> Result<(Vec<Setting>, KafkaConfigs), Error> {
        let call = self.caller.start_on_configs(Verb::DescribeTopic, topic, String::new)?;
        let result = self.services.topics.topic_settings(topic).await;
        let (mut settings, configs) = call.finish(result)?;
        if let Some(subject) = settings.iter_mut().find(|it| it.name == SCHEMA_SUBJECT) {
            self.caller.redact_name(Kind::Subject, &mut subject.value);
        }
        Ok((settings, configs))
    }

    /// Whether `topic` exists and its cleanup policy is `compact`. Does not check permissions.
    pub fn is_compact_only(&self, topic: &str) -> bool {
        self.services.node.catalog.read(|catalog| {
            catalog
                .topic_named(topic)
                .is_some_and(|it| it.settings().cleanup_policy == CleanupPolicy::Compact)
        })
    }

    /// Returns a page of topics sorted by name, and whether more follow.
    pub fn list_topics(
        &self,
        prefix: &str,
        after: &str,
        limit: u32,
    ) -> Result<(Vec<TopicSummary>, bool), Error> {
        let call = self.caller.start(Verb::ListTopics, "")?;
        let visible = self.visible_names();
        let result = self.services.topics.list_topics(prefix, after, limit, &visible);
        call.finish(result)
    }

    /// Returns the first grace periods whose names follow `after`.
    #[boxed]
    pub async fn describe_grace(&self, after: &str) -> Result<GracePage, Error> {
        let call = self.caller.start(Verb::DescribeGrace, "")?;
        call.finish(self.services.topics.describe_grace(after, &self.visible_names()).await)
    }

    /// Ends grace periods, or lets a queue deliver its expired messages.
    #[boxed]
    pub async fn change_grace(&self, request: GraceRequest<'_>) -> Result<(), Error> {
        let call = match request {
            GraceRequest::EndAll => self.caller.start(Verb::EndGrace, ""),
            GraceRequest::EndTopic(name) => self.caller.start(Verb::EndTopicGrace, name),
            GraceRequest::EndQueue(name) => self.caller.start(Verb::EndQueueGrace, name),
            GraceRequest::DeliverExpired(name) => self.caller.start(Verb::DeliverExpired, name),
        }?;
        call.finish(self.services.topics.change_grace(request).await)
    }

    fn visible_names(&self) -> TopicVisibility {
        let visible = |kinds| self.caller.visible(Right::Describe, kinds);
        TopicVisibility { topics: visible(&[Kind::Topic]), queues: visible(&[Kind::Queue]) }
    }

    /// Returns the cluster id; `None` until the cluster is bootstrapped.
    pub fn cluster_id(&self) -> Option<String> {
        self.services.topics.cluster_id()
    }

    /// Returns the id of the cluster in which the data was first written. It differs from this
    /// cluster's id after a restore from a backup.
    pub fn origin_id(&self) -> Option<String> {
        self.services.node.catalog.read(|catalog| Some(catalog.cluster()?.origin_id().to_owned()))
    }

    /// Whether the data of every node is encrypted at rest.
    pub fn is_encrypted_at_rest(&self) -> bool {
        self.services.node.catalog.read(|catalog| catalog.is_encrypted_at_rest())
    }

    /// Returns whether clients should be redirected to leaders or have their requests forwarded.
    /// Redirecting is possible only if each node has its own address.
    pub fn routing(&self) -> Routing {
        match self.services.topics.has_distinct_addresses(|node| self.advertised(node)) {
            true => Routing::LeaderOnly,
            false => Routing::Forward,
        }
    }

    /// Checks that this cluster is neither a standby nor in an unfinished restore.
    ///
    /// # Errors
    /// A retryable error that says which.
    pub fn require_restored(&self) -> Result<(), Error> {
        self.services.node.catalog.require_restored()
    }

    /// Whether restored topics may have the ids of topics that were deleted before the restore.
    pub fn has_reused_ids(&self) -> bool {
        self.services.node.catalog.has_reused_ids()
    }

    /// Returns the name of the topic with this id, without checking permissions.
    pub fn topic_name(&self, id: u64) -> Option<String> {
        self.services.topics.name_of(id)
    }

    /// Returns nodes, topics and partition leaders.
    pub fn metadata(&self, selection: TopicSelector) -> Result<Metadata, Error> {
        let call = self.caller.start(Verb::Metadata, "")?;
        let visible = self.visible_names();
        let result =
            self.services.topics.metadata(selection, |node| self.advertised(node), &visible);
        if let Ok(metadata) = &result {
            let is_denied = |error: &Error| error.kind == ErrorKind::Denied;
            for topic in
                metadata.topics.iter().filter(|it| it.outcome.as_ref().is_err_and(is_denied))
            {
                self.caller.audit_denial(Verb::Metadata.name(), Kind::Topic.name(), &topic.topic);
            }
        }
        call.finish(result)
    }
}

/// Formats the audit detail of a call that changes settings and Kafka configs.
fn audit_detail(
    set: &SettingMap,
    reset: &[String],
    configs: &KafkaConfigs,
    validate_only: bool,
) -> String {
    let mut set = set.clone();
    set.extend(configs.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))));
    audit::settings(&set, reset, validate_only)
}
