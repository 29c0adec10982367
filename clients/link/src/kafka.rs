//! A Kafka link: copies topics at their own offsets, with their configs, group offsets and schemas.
//!
//! * `config`: the table `[kafka.NAME]`
//! * `connection`, `sasl`, `source`: a Kafka client, with the requests that the link needs
//! * `topics`: creates and updates the mirrors
//! * `copier`, `batches`: fetch records, and append the committed ones to the mirrors
//! * `offsets`, `schemas`: copy consumer groups and the schema registry
//! * `checks`, `promote`: the conditions of a promotion, and the promotion
//! * `late`: detects records that reach the source after the promotion

mod batches;
mod checks;
mod config;
mod connection;
mod copier;
mod late;
mod offsets;
mod promote;
mod sasl;
mod schemas;
mod source;
mod topics;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use kontiki_client::{Admin, v1};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

pub(crate) use self::config::Section;
use self::copier::Copier;
use self::offsets::OffsetCopier;
use self::schemas::{Registry, SchemaCopier};
use self::source::{Bound, Cluster, Source};
use self::topics::TopicSync;
use crate::monitor::Monitor;
use crate::rate::RateLimit;
use crate::{Error, stopped};

/// Interval at which topics, group offsets and schemas are compared.
const SYNC_INTERVAL: Duration = Duration::from_secs(3);
/// Minimum time between two metadata requests, when a leader has changed.
const REFRESH_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum number of concurrent requests about topics, partitions, groups or subjects.
const CONCURRENCY: usize = 16;

const TRUNCATED: &str = "the source has lost records that the mirror has, for example in an \
                         unclean election: delete the mirror to copy the topic again";

/// A topic's name and a partition's number.
type PartitionKey = (String, u32);
type Offsets = BTreeMap<PartitionKey, u64>;

pub(crate) struct Migration {
    source: Source,
    destination: Admin,
    topics: Selection,
    groups: Selection,
    /// The topics that are copied although they were promoted and then deleted.
    copy_again: Selection,
    /// A checksum of the link's name and its selection of topics.
    id: u32,
    registry: Option<Registry>,
    rate: Option<RateLimit>,
    pub behind_max: Duration,
}

/// Selects names by patterns in which `*` stands for any text.
struct Selection {
    include: Vec<String>,
    exclude: Vec<String>,
}

/// The destination's mirrors that a link selects, and the destination's time.
#[derive(Default)]
struct Mirrors {
    /// Those that are not promoted.
    all: BTreeMap<String, v1::Mirror>,
    /// These include deleted ones.
    promoted: BTreeMap<String, v1::Mirror>,
    time_ms: i64,
}

impl Selection {
    fn contains(&self, name: &str) -> bool {
        let any = |patterns: &[String]| patterns.iter().any(|pattern| matches(pattern, name));
        any(&self.include) && !any(&self.exclude)
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, suffix) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = name.strip_prefix(prefix).and_then(|name| name.strip_suffix(suffix));
    let after = |name: &str, part: &str| Some(name.find(part)? + part.len());
    inner.is_some_and(|inner| {
        middle.split('*').try_fold(0, |at, part| Some(at + after(&inner[at..], part)?)).is_some()
    })
}

impl Mirrors {
    /// Whether the migration has ended. Another link may have promoted only some of the topics.
    fn is_done(&self, cluster: &Cluster) -> bool {
        !self.promoted.is_empty() && self.all.is_empty() && cluster.topics.is_empty()
    }

    /// Returns a mirror that the link with this id has promoted.
    fn promoted_by(&self, id: u32) -> Option<&v1::Mirror> {
        self.promoted.values().find(|it| it.cutover.as_ref().is_some_and(|it| it.link == id))
    }
}

impl Migration {
    pub(crate) async fn run(self: Arc<Self>, monitor: Arc<Monitor>, stop: watch::Receiver<bool>) {
        let work = async {
            Box::pin(self.copy(&monitor, false)).await;
            Box::pin(self.watch(&monitor)).await
        };
        tokio::select! {
            never = work => match never {},
            () = stopped(stop) => {}
        }
    }

    /// Copies everything until the link is promoted. Only a repeated promotion copies topics that
    /// appear later, because that also changes the schema registry.
    async fn copy(self: &Arc<Self>, monitor: &Arc<Monitor>, is_promotion: bool) {
        let copier = Arc::new(Copier::new(Arc::clone(self), Arc::clone(monitor)));
        let (publish, cluster) = watch::channel(None);
        let topics = async {
            let (mut sync, mut lanes) = (TopicSync::default(), JoinSet::new());
            loop {
                let round = async {
                    let (cluster, mirrors) = self.describe().await?;
                    let is_promoted = !is_promotion && mirrors.promoted_by(self.id).is_some();
                    if is_promoted || mirrors.is_done(&cluster) {
                        return Ok(true);
                    }
                    let ready = sync.run(self, monitor, &cluster, &mirrors).await?;
                    copier.start(&cluster, ready, &mut lanes);
                    let cluster = Arc::new(cluster);
                    publish.send_replace(Some(Arc::clone(&cluster)));
                    if !is_promotion {
                        Box::pin(self.late(&cluster, &mirrors, false, None)).await?.report(monitor);
                    }
                    Ok::<_, Error>(false)
                };
                if monitor.report("topics", Box::pin(round).await) == Some(true) {
                    return;
                }
                if let Some(Err(error)) = lanes.try_join_next() {
                    std::panic::resume_unwind(error.into_panic());
                }
                sleep(REFRESH_INTERVAL).await;
                let _ = timeout(SYNC_INTERVAL, copier.needs_metadata.notified()).await;
            }
        };
        let progress = async {
            loop {
                copier.report_progress();
                sleep(Duration::from_millis(500)).await;
            }
        };
        let _: Infallible = tokio::select! {
            () = Box::pin(topics) => return,
            never = Box::pin(self.copy_offsets(monitor, cluster.clone())) => never,
            never = Box::pin(self.copy_schemas(&copier, monitor, cluster)) => never,
            never = progress => never,
        };
    }

    async fn copy_offsets(&self, monitor: &Monitor, mut cluster: Published) -> Infallible {
        let mut offsets = OffsetCopier::default();
        loop {
            let (cluster, started) = (current(&mut cluster).await, Instant::now());
            monitor.report("groups", Box::pin(offsets.run(self, &cluster)).await);
            sleep(SYNC_INTERVAL.max(4 * started.elapsed())).await;
        }
    }

    /// Lets the copier pass an offset only after the schemas that existed then are copied.
    async fn copy_schemas(
        &self,
        copier: &Copier,
        monitor: &Monitor,
        mut cluster: Published,
    ) -> Infallible {
        let Some(registry) = &self.registry else { return std::future::pending().await };
        let mut schemas = SchemaCopier::default();
        loop {
            let (cluster, started) = (current(&mut cluster).await, Instant::now());
            let (ends, _) = self.source.offsets(&cluster, |_| Some(Bound::StableEnd)).await;
            let copied = Box::pin(schemas.run(registry, &self.destination)).await;
            if let Some(versions) = monitor.report("schemas", copied) {
                copier.set_ceilings(&ends);
                let copied = schemas.copy_configs(registry, &self.destination, &versions);
                monitor.report("schema configs", Box::pin(copied).await);
            }
            sleep((SYNC_INTERVAL / 3).max(2 * started.elapsed()).min(10 * SYNC_INTERVAL)).await;
        }
    }

    /// Returns the source's topics and their mirrors. After the promotion, the source may be gone.
    async fn describe(&self) -> Result<(Cluster, Mirrors), Error> {
        let mut cluster = match Box::pin(self.source.cluster(&self.topics)).await {
            Ok(cluster) => cluster,
            Err(error) => {
                let Some(mirrors) = Box::pin(self.finished()).await else { return Err(error) };
                let failure = Some(error.to_string());
                return Ok((Cluster { failure, ..Cluster::default() }, mirrors));
            }
        };
        let mirrors = self.mirrors(Some(&cluster.id)).await?;
        let topics = std::mem::take(&mut cluster.topics).into_iter();
        (cluster.promoted, cluster.topics) =
            topics.partition(|(name, _)| mirrors.promoted.contains_key(name));
        Ok((cluster, mirrors))
    }

    /// Returns the mirrors, if this link is known to have finished its promotion.
    async fn finished(&self) -> Option<Mirrors> {
        let all = self.mirrors(None).await.ok()?;
        let cluster_id = source::cluster_of(&all.promoted_by(self.id)?.source);
        self.mirrors(Some(cluster_id)).await.ok().filter(|it| it.all.is_empty())
    }

    /// Returns the selected mirrors of one source cluster, or of all.
    async fn mirrors(&self, cluster_id: Option<&str>) -> Result<Mirrors, Error> {
        let (mut all, mut promoted) = (BTreeMap::new(), BTreeMap::new());
        let mut request = v1::ListMirrorsRequest { deleted: true, ..Default::default() };
        loop {
            let page = self.destination.list_mirrors(request.clone()).await?;
            for mirror in page.mirrors {
                request.after.clone_from(&mirror.topic);
                let is_own = cluster_id.is_none_or(|id| source::cluster_of(&mirror.source) == id);
                let is_forgotten = mirror.deleted && self.copy_again.contains(&mirror.topic);
                if is_own && !is_forgotten && self.topics.contains(&mirror.topic) {
                    let kind = if mirror.promoted { &mut promoted } else { &mut all };
                    kind.insert(mirror.topic.clone(), mirror);
                }
            }
            if !page.more {
                return Ok(Mirrors { all, promoted, time_ms: page.time_ms });
            }
        }
    }

    /// Records whether all mirrors are promoted, unless the checks have found topics to copy.
    pub(crate) async fn measure(&self, monitor: &Monitor) -> Result<(), Error> {
        let is_known = monitor.status().backlog.is_some();
        if !is_known && self.mirrors(None).await?.is_done(&Cluster::default()) {
            monitor.set_promoted();
        }
        Ok(())
    }
}

/// The source's metadata, once it was read.
type Published = watch::Receiver<Option<Arc<Cluster>>>;

async fn current(published: &mut Published) -> Arc<Cluster> {
    let cluster = published.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
    cluster.expect("the sender outlives its receivers")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, yes, no) in [
            ("orders", "orders", "orders2"),
            ("a*", "a", "ba"),
            ("*-changelog", "x-changelog", "x-changelogs"),
            ("a*a", "aa", "a"),
            ("a*b*c*d", "a-b-c-d", "a-c-b-d"),
        ] {
            assert!(
                matches(pattern, yes) && !matches(pattern, no) && matches("*", no),
                "{pattern}"
            );
        }
    }
}
