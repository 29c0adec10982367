//! Creates topics and adds partitions: first in the catalog, then on the shards.

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::{RetryOutcome, RetryPolicy, boxed};
use kontiki_state::catalog::{
    Command, CreateTopic, PartitionPlacement, Reply, RequestId, Topic, validate_new,
};
use kontiki_state::queue::QueueSettings;
use kontiki_state::rejection::TopicNameFault;
use kontiki_state::settings::{KafkaConfigs, MirrorOf, Overrides, Settings};
use kontiki_state::{Rejection, partition};
use kontiki_storage::id::{ShardId, TopicId};
use tokio::time::Instant;

use crate::entity::Entity;
use crate::{NewTopic, Topics, settings};

/// Kafka's internal topics. Their readers would mistake an ordinary topic for an idle cluster.
const INTERNAL_TOPICS: [&str; 4] =
    ["__cluster_metadata", "__consumer_offsets", "__share_group_state", "__transaction_state"];

/// The settings version of a new topic.
const INITIAL_SETTINGS_VERSION: u64 = 1;

/// Whether a name is reserved for one of Kafka's internal topics.
pub fn is_internal_topic(name: &str) -> bool {
    INTERNAL_TOPICS.contains(&name)
}

/// How the shard of a new queue is chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Locator {
    /// The shard with the fewest partitions.
    Balanced,
    /// Preferably a shard that this node leads. This saves a hop for clients that send every
    /// request over one connection.
    ClientLocal,
    /// Preferably this shard. A unit of work that writes to only one shard takes one commit.
    Shard(ShardId),
}

/// Partitions that the catalog has added to a topic, but that still have to be created on their
/// shards.
struct PartitionPlan {
    topic: TopicId,
    partitions: Vec<PartitionPlacement>,
    settings: Settings,
    settings_version: u64,
    queue: Option<QueueSettings>,
}

impl PartitionPlan {
    fn of(topic: &Topic) -> Self {
        Self {
            topic: topic.topic,
            partitions: topic.partitions.clone(),
            settings: topic.settings(),
            settings_version: topic.settings_version,
            queue: topic.queue.as_deref().cloned(),
        }
    }
}

impl Topics {
    /// Creates a topic. On return, it can be written to through any node. Returns its id (0 with
    /// `validate_only`) and its number of partitions.
    ///
    /// # Errors
    /// The topic exists, the name or a setting is invalid, a limit is reached, or the catalog is
    /// unavailable.
    #[boxed]
    pub async fn create_topic(&self, create: NewTopic) -> Result<(u64, u32), Error> {
        self.create_topic_with_configs(create, None).await
    }

    /// Like [`create_topic`](Self::create_topic). `kafka_configs` is present if a Kafka client
    /// creates the topic, which then has Kafka's default retention, and whose compaction spares
    /// recent records.
    #[boxed]
    pub async fn create_topic_with_configs(
        &self,
        create: NewTopic,
        kafka_configs: Option<KafkaConfigs>,
    ) -> Result<(u64, u32), Error> {
        let has_configs = kafka_configs.as_ref().is_some_and(|configs| !configs.is_empty());
        let has_settings = !create.settings.is_empty() || has_configs;
        let may_delay = has_settings && create.queue.is_none() && !create.validate_only;
        let topic = create.topic.clone();
        let created = self.create(create, kafka_configs, None, Locator::Balanced).await;
        if may_delay && created.as_ref().is_err_and(|error| error.kind == Kind::Invalid) {
            self.delay_auto_creation(&topic).await?;
        }
        created
    }

    /// Like [`create_topic`](Self::create_topic), and lets `locator` choose the shards.
    #[boxed]
    pub async fn create_located(
        &self,
        create: NewTopic,
        locator: Locator,
    ) -> Result<(u64, u32), Error> {
        Box::pin(self.create(create, None, None, locator)).await
    }

    /// Returns the command that creates a topic on the shards that `locator` prefers.
    fn creation(&self, create: CreateTopic, locator: Locator) -> Command {
        let node = &self.node;
        let preferred = match locator {
            Locator::Balanced => return Command::CreateTopic(create),
            Locator::ClientLocal => {
                let mut shards: Vec<ShardId> =
                    node.catalog.read(|catalog| catalog.placements().map(|it| it.shard).collect());
                shards.retain(|shard| node.router.leader(*shard) == Some(node.id));
                shards
            }
            Locator::Shard(shard) => vec![shard],
        };
        Command::CreateTopicOn { create, preferred }
    }

    fn initial_overrides(
        &self,
        create: &NewTopic,
        kafka_configs: Option<KafkaConfigs>,
    ) -> Result<Overrides, Error> {
        let mut overrides = settings::parse(&create.settings)?;
        if let Some(kafka_configs) = kafka_configs {
            // Set whatever the cleanup policy is, because the policy can change later.
            let compaction_spares_recent = Some(true);
            let kafka = Overrides { kafka_configs, compaction_spares_recent, ..Default::default() };
            overrides.set(&kafka);
        } else if create.queue.is_none() {
            overrides.keep_by_default(self.node.feature_level());
        }
        Ok(overrides)
    }

    /// Refuses a new topic with the name of an internal one. Earlier releases have created some.
    fn check_not_internal(&self, create: &NewTopic) -> Result<(), Error> {
        let name = create.topic.as_str();
        let is_internal = create.queue.is_none() && is_internal_topic(name);
        if is_internal && self.node.catalog.read(|it| it.topic_named(name).is_none()) {
            let (name, fault) = (name.to_owned(), TopicNameFault::Internal);
            return Err(Rejection::InvalidTopicName { name, fault }.into());
        }
        Ok(())
    }

    pub(crate) async fn create(
        &self,
        create: NewTopic,
        kafka_configs: Option<KafkaConfigs>,
        mirror: Option<MirrorOf>,
        locator: Locator,
    ) -> Result<(u64, u32), Error> {
        let node = &self.node;
        let entity = Entity::new(create.queue.is_some());
        validate_new(&create.topic, create.queue.as_ref(), node.feature_level())
            .map_err(|rejection| entity.relabel(rejection.into()))?;
        self.check_not_internal(&create)?;
        let partitions = create.partitions.max(1);
        let deadline = node.default_deadline();
        let request = RequestId(node.random());
        let overrides = Overrides { mirror, ..self.initial_overrides(&create, kafka_configs)? };
        let command = CreateTopic {
            name: create.topic.clone(),
            partitions,
            overrides,
            request: Some(request),
            validate_only: create.validate_only,
            queue: create.queue.clone(),
        };
        let command = self.creation(command, locator);
        // Retry only if the command certainly was not applied. Otherwise a retry could recreate the
        // topic after another client has deleted it.
        let proposal = node.propose_to_catalog(command, RetryPolicy::IfNotApplied, deadline).await;
        let plan = match proposal.into_result() {
            Ok(Reply::Valid) => return Ok((0, partitions)),
            Ok(Reply::TopicCreated { topic, partitions, settings, existed: _ }) => {
                let queue = create.queue.clone();
                PartitionPlan {
                    topic,
                    partitions,
                    settings,
                    settings_version: INITIAL_SETTINGS_VERSION,
                    queue,
                }
            }
            Ok(_) => return Err(unexpected_reply(&create.topic)),
            Err(error) if create.if_not_exists && is_topic_exists(&error) => {
                self.existing(&create.topic, partitions, create.queue.as_ref(), deadline).await?
            }
            Err(error) if is_topic_exists(&error) => {
                let owner = node.catalog.read(|it| it.topic_named(&create.topic).map(Entity::of));
                return Err(entity.name_in_use(&create.topic, owner, error));
            }
            Err(error) if error.kind == Kind::Unknown => {
                // The leader may have committed the command before it failed, so check whether this
                // request created the topic.
                let found = self.created_by(request, &create.topic, deadline).await;
                found.ok_or(error)?
            }
            Err(error) => return Err(entity.relabel(error)),
        };
        let topic = plan.topic.0;
        if !create.validate_only {
            self.create_partitions(&create.topic, plan, deadline).await?;
        }
        Ok((topic, partitions))
    }

    /// Increases the number of partitions to `total`, or only validates that. Returns `total`.
    #[boxed]
    pub async fn add_partitions(
        &self,
        topic: &str,
        total: u32,
        validate_only: bool,
    ) -> Result<u32, Error> {
        let node = &self.node;
        let deadline = node.default_deadline();
        let inspect = |topic: &kontiki_state::catalog::Topic| {
            (topic.topic, Entity::of(topic), topic.partitions.len(), topic.settings_version)
        };
        let (id, entity, before, settings_version) =
            node.with_current_topic(topic, deadline, inspect).await?;
        if total as usize == before {
            let expected =
                format!("more than {before}, the current partition count of {entity} {topic}");
            return Err(Error::invalid("partitions", total, &expected));
        }
        let command = Command::AddPartitions { topic: id, total, validate_only };
        let proposal = node.propose_to_catalog(command, RetryPolicy::Always, deadline).await;
        let RetryOutcome { outcome, maybe_applied: maybe_before } = proposal;
        let reply = outcome.map_err(|error| {
            if maybe_before && error.kind == Kind::Invalid {
                // The outcome is unknown: an earlier attempt may have succeeded, and this retry was
                // rejected only because another client has added more partitions since.
                return Error::outcome_unknown("the catalog");
            }
            entity.named(topic, error)
        })?;
        if reply == Reply::Valid {
            return Ok(total);
        }
        let Reply::PartitionsAdded { first: _, mut partitions, settings } = reply else {
            return Err(unexpected_reply(topic));
        };
        if partitions.is_empty() && maybe_before {
            // An earlier attempt already added the partitions, so this reply lists none. Read them
            // from the catalog.
            let all =
                node.with_current_topic(topic, deadline, |topic| topic.partitions.clone()).await?;
            partitions = all.into_iter().skip(before).collect();
        }
        let queue = None;
        let plan = PartitionPlan { topic: id, partitions, settings, settings_version, queue };
        self.create_partitions(topic, plan, deadline).await?;
        Ok(total)
    }

    /// Returns the topic `name` if it exists and was created by `request`.
    async fn created_by(
        &self,
        request: RequestId,
        name: &str,
        deadline: Instant,
    ) -> Option<PartitionPlan> {
        let plan_if_ours =
            |topic: &Topic| (topic.request == Some(request)).then(|| PartitionPlan::of(topic));
        self.node.with_current_topic(name, deadline, plan_if_ours).await.ok().flatten()
    }

    /// Returns the existing topic if its partition count and queue settings match the request.
    async fn existing(
        &self,
        name: &str,
        partitions: u32,
        queue: Option<&QueueSettings>,
        deadline: Instant,
    ) -> Result<PartitionPlan, Error> {
        let plan = self.node.with_current_topic(name, deadline, PartitionPlan::of);
        let plan = plan.await?;
        let count = plan.partitions.len();
        let same = match (&plan.queue, queue) {
            (Some(known), Some(requested)) => {
                known.satisfies(requested)
                    || crate::adoption::own_settings(known)
                        .is_some_and(|it| it.satisfies(requested))
            }
            (known, requested) => known.is_none() && requested.is_none(),
        };
        if count == partitions as usize && same {
            return Ok(plan);
        }
        let exists = Rejection::TopicExists { name: name.to_owned(), topic: plan.topic };
        let mut error = Error::from(exists);
        let (entity, owner) = (Entity::new(queue.is_some()), Entity::new(plan.queue.is_some()));
        if entity != owner {
            return Err(entity.name_in_use(name, Some(owner), error));
        }
        if !same {
            error.detail = format!(
                "queue {name} already exists with different settings: choose another name, or \
                 alter the queue"
            );
            return Err(error);
        }
        error.detail = format!(
            "topic {name} already exists with {count} partitions, not {partitions}: request \
             {count}, or add partitions to the topic"
        );
        Err(error)
    }

    /// Creates the assigned partitions on their shards, and waits for all nodes to see the catalog
    /// change.
    async fn create_partitions(
        &self,
        name: &str,
        plan: PartitionPlan,
        deadline: Instant,
    ) -> Result<(), Error> {
        let PartitionPlan { topic, partitions, settings, settings_version, queue } = plan;
        let (entity, level) = (Entity::new(queue.is_some()), Some(self.node.feature_level()));
        let command = |at: PartitionPlacement| partition::Command::CreatePartition {
            partition: at.partition,
            topic,
            settings: settings.clone(),
            settings_version,
            queue: queue.clone().map(QueueSettings::for_shard),
            level,
        };
        let created = self.propose_to_partitions(
            entity,
            name,
            partitions,
            settings_version,
            deadline,
            command,
        );
        let (created, ()) = tokio::join!(created, self.node.sync_catalog_all());
        created.map_err(|error| {
            let detail = format!(
                "{entity} {name} is in the catalog, but some partitions do not exist yet and will \
                 be created in the background: {}",
                error.detail
            );
            // The partitions are already in the catalog and will be created later, so report an
            // unknown outcome rather than a failure.
            Error::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail)
        })
    }
}

fn is_topic_exists(error: &Error) -> bool {
    let exists = Rejection::TopicExists { name: String::new(), topic: TopicId(0) };
    error.code == Code(exists.code().into())
}

/// Returns the error for a catalog reply that does not match the command.
pub(crate) fn unexpected_reply(name: &str) -> Error {
    Error::internal(format!("{name}: unexpected reply from the catalog"))
}
