//! Keeps a mirror of each selected topic, with the source's partitions and configs.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_client::{codes, v1};
use tokio::time::Instant;

use super::source::{Cluster, Configs, Topic};
use super::{CONCURRENCY, Migration, Mirrors, Offsets};
use crate::Error;
use crate::monitor::Monitor;

/// Interval at which the configs of all topics are read again.
const CONFIGS_INTERVAL: Duration = Duration::from_secs(30);

/// The configs that a mirror lacks, each with the reason.
pub(super) type Skipped = BTreeMap<String, String>;

type Names<'a> = std::collections::btree_map::Keys<'a, String, v1::Mirror>;

/// The mirrors that are up to date.
#[derive(Default)]
pub(super) struct TopicSync {
    synced: BTreeMap<String, Configs>,
    configs_read: Option<Instant>,
}

impl TopicSync {
    /// Updates the mirrors, and reports each topic's problem. Returns the configs of the topics
    /// that can be copied.
    pub(super) async fn run(
        &mut self,
        link: &Migration,
        monitor: &Monitor,
        cluster: &Cluster,
        mirrors: &Mirrors,
    ) -> Result<&BTreeMap<String, Configs>, Error> {
        self.synced.retain(|name, _| {
            let both = cluster.topics.get(name).zip(mirrors.all.get(name));
            both.is_some_and(|(topic, mirror)| {
                topic.source == mirror.source && topic.leaders.len() <= mirror.partitions as usize
            })
        });
        let is_due = self.configs_read.is_none_or(|at| at.elapsed() >= CONFIGS_INTERVAL);
        let names = cluster.topics.keys().filter(|name| is_due || !self.synced.contains_key(*name));
        let all = link.source.configs(&Vec::from_iter(names.map(String::as_str))).await?;
        self.configs_read = if is_due { Some(Instant::now()) } else { self.configs_read };
        let mut syncs = Vec::new();
        for (name, configs) in all {
            let is_unchanged = configs.as_ref().is_ok_and(|it| self.synced.get(&name) == Some(it));
            if let Some(topic) = cluster.topics.get(&name).filter(|_| !is_unchanged) {
                syncs.push(async move {
                    let synced = async {
                        let configs = configs.map_err(Error::Conflict)?;
                        link.sync_mirror((&name, topic), &configs, mirrors, false).await?;
                        Ok::<_, Error>(configs)
                    };
                    let synced = Box::pin(synced).await;
                    (name, synced)
                });
            }
        }
        let results: Vec<_> = stream::iter(syncs).buffer_unordered(CONCURRENCY).collect().await;
        for (name, result) in results {
            match monitor.report(&format!("topic {name}"), result) {
                Some(configs) => self.synced.insert(name, configs),
                None => self.synced.remove(&name),
            };
        }
        for name in mirrors.all.keys().filter(|name| !cluster.topics.contains_key(*name)) {
            monitor.report(&format!("topic {name}"), Err::<(), _>(without_source(name)));
        }
        monitor.clear(|subject| {
            let is_known =
                |name| cluster.topics.contains_key(name) || mirrors.all.contains_key(name);
            subject.strip_prefix("topic ").is_some_and(|name| !is_known(name))
        });
        Ok(&self.synced)
    }
}

pub(super) fn without_source(name: &str) -> Error {
    Error::Conflict(format!(
        "the source has deleted {name}, or hides it from the link's user: run `kontiki topic \
         delete {name}`, or add it to exclude_topics"
    ))
}

impl Migration {
    /// Creates or updates a mirror.
    pub(super) async fn sync_mirror(
        &self,
        (name, topic): (&str, &Topic),
        configs: &Configs,
        mirrors: &Mirrors,
        validate_only: bool,
    ) -> Result<Skipped, Error> {
        let mut request = v1::SyncMirrorRequest::default();
        (request.topic, request.source) = (name.to_owned(), topic.source.clone());
        request.partitions = u32::try_from(topic.leaders.len()).unwrap_or(u32::MAX);
        request.configs = configs.changed.clone().into_iter().collect();
        request.validate_only = validate_only;
        match self.destination.sync_mirror(request).await {
            Ok(response) => Ok(response.skipped.into_iter().collect()),
            Err(error) if error.code == codes::NOT_A_MIRROR => {
                let problem = match mirrors.all.get(name) {
                    Some(_) => "the source has created it again, so the mirror has other records",
                    None => "Kontiki has another topic or queue of this name",
                };
                Err(Error::Conflict(format!(
                    "{problem}: delete that to copy the topic, or add it to exclude_topics"
                )))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the partitions of each mirror.
    pub(super) async fn describe_mirrors(
        &self,
        names: Names<'_>,
    ) -> Result<Vec<v1::DescribeTopicResponse>, Error> {
        let describe = |topic: &String| {
            Box::pin(
                self.destination.describe_topic(v1::DescribeTopicRequest { topic: topic.clone() }),
            )
        };
        let calls = stream::iter(Vec::from_iter(names.map(describe)));
        let topics: Vec<_> = calls.buffer_unordered(CONCURRENCY).try_collect().await?;
        match topics.iter().find(|it| it.partitions.iter().any(|partition| !partition.known)) {
            Some(it) => Err(Error::Unavailable(format!("the mirror {} is unavailable", it.topic))),
            None => Ok(topics),
        }
    }

    /// Returns the log end of each partition of the mirrors.
    pub(super) async fn mirror_ends(&self, names: Names<'_>) -> Result<Offsets, Error> {
        let mut ends = Offsets::new();
        for v1::DescribeTopicResponse { topic, partitions, .. } in
            self.describe_mirrors(names).await?
        {
            ends.extend(
                (0..).zip(partitions).map(|(at, it)| ((topic.clone(), at), it.high_watermark)),
            );
        }
        Ok(ends)
    }
}
