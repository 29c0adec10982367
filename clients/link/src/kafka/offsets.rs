//! Copies the committed offsets of consumer groups.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{GroupId, ListGroupsRequest, OffsetFetchRequest};
use kontiki_client::v1;
use tokio::time::Instant;

use super::connection::check;
use super::source::Cluster;
use super::{CONCURRENCY, Migration, Mirrors, Offsets, PartitionKey};
use crate::Outcome::{Blocked, Waiting, Warning};
use crate::{Error, Finding};

/// Unchanged offsets are copied again after this time, so that their group does not expire.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);
const OFFSETS_PER_REQUEST: usize = 1_000;

const KEPT: &str = "it continues at Kontiki's offsets, unless you run `kontiki group delete`";
const COMMITTED: &str = "it has committed in Kontiki, which stops the copy: run `kontiki group \
                         delete` to use the source's offsets, or add it to exclude_groups to keep \
                         Kontiki's";

/// A group of the source that has offsets in the selected topics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Group {
    /// Each committed offset with its metadata.
    pub offsets: BTreeMap<PartitionKey, (u64, String)>,
    pub has_members: bool,
    /// Whether a transaction is committing an offset, which is then missing from `offsets`.
    pub has_pending: bool,
}

pub(super) type Groups = BTreeMap<String, Group>;
/// The names of the groups that are not copied, by the reason.
type Omitted = BTreeMap<&'static str, Vec<String>>;

/// The groups whose copies are up to date.
#[derive(Default)]
pub(super) struct OffsetCopier {
    copied: BTreeMap<String, (Group, Instant)>,
    /// The mirrors that the copies refer to. A mirror that is created again has no offsets.
    mirrors: BTreeMap<String, v1::Mirror>,
}

impl OffsetCopier {
    /// Copies the offsets that have changed. Returns the source's groups.
    pub(super) async fn run(
        &mut self,
        link: &Migration,
        cluster: &Cluster,
    ) -> Result<Groups, Error> {
        let mirrors = link.mirrors(Some(&cluster.id)).await?;
        let (groups, _) = link.groups(cluster).await?;
        if self.mirrors != mirrors.all {
            *self = Self { copied: BTreeMap::new(), mirrors: mirrors.all.clone() };
        }
        self.copied.retain(|name, (copied, at)| {
            groups.get(name) == Some(copied) && at.elapsed() < REFRESH_INTERVAL
        });
        let mut copies = Vec::new();
        for (name, group) in groups.iter().filter(|(name, _)| !self.copied.contains_key(*name)) {
            let copy = Box::pin(link.copy_group(name, group, cluster, &mirrors));
            copies.push(async move { (name, group, copy.await) });
        }
        let results: Vec<_> = stream::iter(copies).buffer_unordered(CONCURRENCY).collect().await;
        let mut failure = None;
        for (name, group, result) in results {
            match result {
                Ok(true) => drop(self.copied.insert(name.clone(), (group.clone(), Instant::now()))),
                Ok(false) => {}
                Err(error) if error.is_retryable() => failure = failure.or(Some(error)),
                Err(error) => failure = Some(Error::Conflict(format!("group {name}: {error}"))),
            }
        }
        failure.map_or(Ok(groups), Err)
    }
}

impl Migration {
    /// Returns the selected groups that have offsets in the selected topics, and the others.
    pub(super) async fn groups(&self, cluster: &Cluster) -> Result<(Groups, Omitted), Error> {
        let lists = cluster.brokers.iter().map(|address| async move {
            let response = self.source.call(address, 4, &ListGroupsRequest::default()).await?;
            let failed = |error| Error::Unavailable(format!("failed to list groups: {error}"));
            check(response.error_code).map_err(failed)?;
            Ok::<_, Error>((address, response.groups))
        });
        let (mut reads, mut omitted) = (Vec::new(), Omitted::new());
        let mut omit =
            |reason, name: &str| omitted.entry(reason).or_default().push(name.to_owned());
        for (address, groups) in try_join_all(Vec::from_iter(lists)).await? {
            for listed in groups {
                if !self.groups.contains(&listed.group_id) {
                    omit("not selected", listed.group_id.as_str());
                } else if listed.protocol_type.as_str() == "share" {
                    omit("the progress of share groups is not copied", listed.group_id.as_str());
                } else {
                    let has_members = !matches!(listed.group_state.as_str(), "Empty" | "Dead");
                    reads.push(self.read_group(address, listed.group_id, has_members, cluster));
                }
            }
        }
        let all: Groups = stream::iter(reads).buffer_unordered(CONCURRENCY).try_collect().await?;
        let (groups, empty): (Groups, Groups) =
            all.into_iter().partition(|(_, it)| !it.offsets.is_empty() || it.has_pending);
        empty.keys().for_each(|name| omit("no offsets in the topics to copy", name.as_str()));
        Ok((groups, omitted))
    }

    async fn read_group(
        &self,
        coordinator: &str,
        id: GroupId,
        has_members: bool,
        cluster: &Cluster,
    ) -> Result<(String, Group), Error> {
        let (name, mut group) = (id.to_string(), Group { has_members, ..Group::default() });
        let failed = |error| Error::Unavailable(format!("failed to read group {name}: {error}"));
        let request = OffsetFetchRequest::default().with_group_id(id).with_topics(None);
        let response = self.source.call(coordinator, 7, &request.with_require_stable(true)).await?;
        // The group may have been deleted since it was listed.
        if response.error_code != ResponseError::GroupIdNotFound.code() {
            check(response.error_code).map_err(failed)?;
        }
        for topic in
            response.topics.iter().filter(|it| cluster.topics.contains_key(it.name.as_str()))
        {
            for it in &topic.partitions {
                if it.error_code == ResponseError::UnstableOffsetCommit.code() {
                    group.has_pending = true;
                    continue;
                }
                check(it.error_code).map_err(failed)?;
                let key = (topic.name.to_string(), it.partition_index.unsigned_abs());
                let metadata = it.metadata.as_ref().map_or_else(String::new, ToString::to_string);
                group.offsets.extend(
                    u64::try_from(it.committed_offset).ok().map(|at| (key, (at, metadata))),
                );
            }
        }
        Ok((name, group))
    }

    /// Finds the groups that would not continue where they stopped in the source. A copy replaces
    /// no offset that the group has committed in Kontiki, and deletes none.
    pub(super) async fn check_offsets(
        &self,
        groups: &Groups,
        ends: &Offsets,
    ) -> Result<Vec<Finding>, Error> {
        let (mut request, mut findings) = (v1::ListGroupsRequest::default(), Vec::new());
        loop {
            let page = self.destination.list_groups(request.clone()).await?;
            if !page.silent_shards.is_empty() {
                return Err(Error::Unavailable("not all groups can be listed".to_owned()));
            }
            for v1::ListedGroup { group, .. } in page.groups {
                if self.groups.contains(&group) {
                    let checked = Box::pin(self.check_group(&group, groups.get(&group), ends));
                    findings.extend(checked.await?);
                }
                request.after = group;
            }
            if !page.more {
                return Ok(findings);
            }
        }
    }

    /// Returns the most severe difference.
    async fn check_group(
        &self,
        name: &str,
        source: Option<&Group>,
        ends: &Offsets,
    ) -> Result<Option<Finding>, Error> {
        let mut request = v1::DescribeGroupRequest { group: name.to_owned(), after: None };
        let mut findings = Vec::new();
        loop {
            let page = self.destination.describe_group(request.clone()).await?;
            for it in page.offsets {
                let v1::GroupLag { topic, partition, offset, committed_ms, copied, .. } = it;
                request.after = Some(v1::TopicPartition { topic: topic.clone(), partition });
                let key = (topic.clone(), partition);
                let Some(end) = ends.get(&key).filter(|_| committed_ms != 0) else { continue };
                let theirs = source.and_then(|it| it.offsets.get(&key)).map(|(at, _)| at);
                let is_equal = theirs.min(Some(end)) == Some(&offset);
                let (outcome, advice) = match (theirs, copied) {
                    (_, Some(false)) if is_equal => (Warning, COMMITTED),
                    _ if is_equal => continue,
                    (None, _) if source.is_none() || copied == Some(true) => (Warning, KEPT),
                    (Some(_), Some(true)) => (Waiting, "the link has yet to copy it"),
                    (Some(_), None) => (Waiting, "if that lasts, run `kontiki group delete`"),
                    _ => (Blocked, COMMITTED),
                };
                let theirs = theirs.map_or("none".to_owned(), u64::to_string);
                let detail = format!(
                    "it has offset {offset} of {topic}/{partition} in Kontiki, {} {theirs} in the \
                     source: {advice}",
                    if is_equal { "and" } else { "but" }
                );
                findings.push(Finding::new(format!("group {name}"), outcome, detail));
            }
            if !page.more {
                return Ok(findings.into_iter().max_by_key(|it| it.outcome));
            }
        }
    }

    /// Returns whether the mirrors have reached all offsets of the group.
    async fn copy_group(
        &self,
        name: &str,
        group: &Group,
        cluster: &Cluster,
        mirrors: &Mirrors,
    ) -> Result<bool, Error> {
        let mut offsets = Vec::new();
        for ((topic, partition), (offset, metadata)) in &group.offsets {
            let both = mirrors.all.get(topic).zip(cluster.topics.get(topic));
            if both.is_some_and(|(mirror, it)| {
                mirror.source == it.source && *partition < mirror.partitions
            }) {
                let mut copied = v1::CopiedOffset::default();
                (copied.topic, copied.partition) = (topic.clone(), *partition);
                (copied.offset, copied.metadata) = (*offset, metadata.clone());
                offsets.push(copied);
            }
        }
        let mut is_complete = offsets.len() == group.offsets.len();
        for offsets in offsets.chunks(OFFSETS_PER_REQUEST) {
            let mut request = v1::CopyOffsetsRequest::default();
            (request.group, request.time_ms) = (name.to_owned(), mirrors.time_ms);
            request.offsets = offsets.to_vec();
            is_complete &= !self.destination.copy_offsets(request).await?.lowered;
        }
        Ok(is_complete)
    }
}
