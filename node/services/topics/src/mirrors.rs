//! Creates, updates and promotes mirrors: topics that copy those of a Kafka cluster.

use kontiki_base::{Code, Error, Kind, NameFilter};
use kontiki_shards::boxed;
use kontiki_state::Rejection;
use kontiki_state::catalog::{AlterTopic, Topic};
use kontiki_state::grace::Grace;
use kontiki_state::settings::{Cutover, KafkaConfigs, MirrorOf, Overrides};
use kontiki_storage::id::TopicId;

use crate::{Locator, NewTopic, Topics, settings};

/// Maximum length of [`MirrorSpec::source`].
const SOURCE_BYTES_MAX: usize = 128;
/// Maximum number of mirrors in one page.
const PAGE_MAX: usize = 10_000;
/// Maximum length of [`Cutover::ends`]. A source can get more partitions than its mirror has.
const ENDS_MAX: usize = 10_000;

/// The properties that a mirror takes from its source.
#[derive(Debug, Clone)]
pub struct MirrorSpec {
    /// The name, partitions and settings.
    pub topic: NewTopic,
    /// Identifies the source's cluster and topic.
    pub source: String,
    /// The settings that have their default in the source.
    pub reset: Vec<String>,
    /// The configs as Kafka clients get them.
    pub kafka_configs: KafkaConfigs,
}

/// A topic that was created as a mirror.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mirror {
    /// Topic name.
    pub topic: String,
    /// Number of partitions.
    pub partitions: usize,
    /// The source, and whether the mirror is promoted.
    pub of: MirrorOf,
    /// Whether the topic was deleted after its promotion.
    pub is_deleted: bool,
}

impl Topics {
    /// Creates a mirror, or updates its partitions and settings.
    ///
    /// # Errors
    /// The topic exists and is not a mirror of the source, a setting is invalid, or the catalog is
    /// unavailable.
    #[boxed]
    pub async fn sync_mirror(&self, spec: MirrorSpec) -> Result<(), Error> {
        let MirrorSpec { topic: new, source, reset, mut kafka_configs } = spec;
        if !(1..=SOURCE_BYTES_MAX).contains(&source.len()) {
            let expected = format!("1 to {SOURCE_BYTES_MAX} bytes");
            return Err(Error::invalid("the length of source", source.len(), &expected));
        }
        let deadline = self.node.default_deadline();
        let inspect = |it: &Topic| (it.topic, it.partitions.len(), it.settings_version);
        let found = self.node.with_current_topic(&new.topic, deadline, inspect).await;
        let (topic, partitions, version) = match found {
            Err(error) if error.kind == Kind::NotFound => {
                kafka_configs.retain(|_, value| value.is_some());
                let mirror = Some(MirrorOf { source, ..MirrorOf::default() });
                let create = self.create(new, Some(kafka_configs), mirror, Locator::Balanced);
                return Box::pin(create).await.map(drop);
            }
            found => found?,
        };
        self.require_mirror(topic, Some(&source)).map_err(|error| error.about(&new.topic))?;
        let alter = AlterTopic {
            topic,
            set: Overrides { kafka_configs, ..settings::parse_changes(&new.settings)? },
            reset: settings::parse_names(&reset)?,
            // A promotion changes the version, so a delayed request cannot undo later changes.
            settings_version: Some(version),
            validate_only: new.validate_only,
            queue: None,
        };
        self.apply_alter(&new.topic, alter, deadline).await?;
        if new.partitions as usize > partitions {
            self.add_partitions(&new.topic, new.partitions, new.validate_only).await?;
        }
        Ok(())
    }

    /// Returns the first mirrors whose names follow `after`, whether more follow, and the time.
    #[boxed]
    pub async fn list_mirrors(
        &self,
        after: &str,
        with_deleted: bool,
        visible: &NameFilter,
    ) -> Result<(Vec<Mirror>, bool, i64), Error> {
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        let mirror = |it: &Topic| {
            let of = it.overrides.mirror.clone().filter(|_| it.is_active() && *it.name > *after)?;
            Some(Mirror {
                topic: it.name.clone(),
                partitions: it.partitions.len(),
                of,
                is_deleted: false,
            })
        };
        let mut all: Vec<Mirror> = self.node.catalog.read(|catalog| {
            let deleted = catalog.deleted_mirrors().filter(|it| with_deleted && **it.0 > *after);
            let deleted = deleted.map(|(name, of)| Mirror {
                topic: name.clone(),
                partitions: 0,
                of: of.clone(),
                is_deleted: true,
            });
            catalog.topics().filter_map(mirror).chain(deleted).collect()
        });
        all.retain(|it| visible.allows(&it.topic));
        all.sort_by(|a, b| a.topic.cmp(&b.topic));
        let has_more = all.len() > PAGE_MAX;
        all.truncate(PAGE_MAX);
        Ok((all, has_more, self.node.time_ms()))
    }

    /// Makes a mirror an ordinary topic, and waits until its partitions have changed. Idempotent.
    ///
    /// # Errors
    /// The topic was never a mirror, or the catalog or a partition is unavailable.
    #[boxed]
    pub async fn promote_mirror(&self, name: &str, cutover: Option<Cutover>) -> Result<(), Error> {
        if let Some(count) = cutover.as_ref().map(|it| it.ends.len()).filter(|it| *it > ENDS_MAX) {
            let expected = format!("at most {ENDS_MAX}");
            return Err(Error::invalid("the number of end offsets", count, &expected));
        }
        let deadline = self.node.default_deadline();
        let inspect = |it: &Topic| it.overrides.mirror.is_some().then_some(it.topic);
        let Some(topic) = self.node.with_current_topic(name, deadline, inspect).await? else {
            let detail = format!("topic {name} is not a mirror, so it needs no promotion");
            return Err(Error::new(Kind::Conflict, Code::NOT_A_MIRROR, detail));
        };
        let cutover = cutover.map(Box::new);
        let mirror = Some(MirrorOf { is_promoted: true, cutover, ..MirrorOf::default() });
        let grace = Some(Grace::until(self.node.grace_until_ms()));
        let alter = AlterTopic {
            topic,
            set: Overrides { mirror, grace, ..Overrides::default() },
            reset: Vec::new(),
            settings_version: None,
            validate_only: false,
            queue: None,
        };
        self.apply_alter(name, alter, deadline).await.map(drop)
    }

    /// Checks that a topic is a mirror that is not promoted, and has `source` if that is given.
    pub fn require_mirror(&self, topic: TopicId, source: Option<&str>) -> Result<(), Error> {
        let is_mirror = self.node.catalog.read(|catalog| {
            let mirror = catalog.topic(topic).and_then(|it| it.overrides.mirror.as_ref());
            mirror.is_some_and(|it| !it.is_promoted && source.is_none_or(|of| of == it.source))
        });
        if is_mirror { Ok(()) } else { Err(Rejection::NotAMirror.into()) }
    }
}
