//! Lists what a Kafka link copies, what stays behind, and what prevents its promotion.

use std::collections::BTreeMap;

use futures_util::stream::{self, StreamExt as _};
use kafka_protocol::messages::{DescribeAclsRequest, DescribeClientQuotasRequest};

use super::config::INTERNAL_TOPICS;
use super::offsets::Groups;
use super::source::{Bound, Cluster, Configs, Topic};
use super::topics::without_source;
use super::{CONCURRENCY, Migration, Mirrors, Offsets, PartitionKey, TRUNCATED, matches};
use crate::Outcome::{self, Blocked, Included, Skipped, Unconfirmed, Waiting, Warning};
use crate::monitor::Monitor;
use crate::{Error, Finding, Promotion, now_ms};

/// A copy of a compacted topic may outlast a shorter `delete.retention.ms`.
const TOMBSTONE_MS_MIN: u64 = 3_600_000;
/// The value of an ACL filter's enums that matches all.
const ANY: i8 = 1;
const NO_MATCH: &str = "nothing matches, or the source hides it from the link's user";

/// The findings, and the state of the clusters that they describe.
#[derive(Default)]
pub(super) struct Report {
    pub findings: Vec<Finding>,
    pub cluster: Cluster,
    pub mirrors: Mirrors,
    pub groups: Groups,
    /// The source's ends in the partitions that are not promoted.
    pub ends: Offsets,
    /// The same in the promoted partitions whose late records the operator accepts.
    pub accepted: Offsets,
    starts: Offsets,
    /// The log end and the bytes of each mirrored partition.
    copied: BTreeMap<PartitionKey, (u64, u64)>,
    configs: BTreeMap<String, Result<Configs, String>>,
    backlog: Option<u64>,
}

impl Report {
    /// Adds the findings of a check, or its failure.
    pub(super) fn add(&mut self, subject: &str, checked: Result<Vec<Finding>, Error>) {
        self.findings.extend(checked.unwrap_or_else(|it| vec![Finding::failed(subject, &it)]));
    }

    /// Returns the key, log start and end of each partition of a topic in the source.
    fn partitions(&self, topic: &str) -> impl Iterator<Item = (&PartitionKey, u64, u64)> {
        let ends = self.ends.range((topic.to_owned(), 0)..=(topic.to_owned(), u32::MAX));
        ends.map(|(key, end)| (key, self.starts.get(key).map_or(0, |it| *it.min(end)), *end))
    }
}

/// Returns one finding that names all objects, if there are any.
fn listed<'a>(
    subject: &str,
    outcome: Outcome,
    reason: &str,
    names: impl IntoIterator<Item = &'a String>,
) -> Option<Finding> {
    let mut names = Vec::from_iter(names.into_iter().map(String::as_str));
    names.sort_unstable();
    let detail = format!("{reason}: {}", names.join(", "));
    (!names.is_empty()).then(|| Finding::new(subject, outcome, detail))
}

impl Migration {
    /// Returns the findings of a promotion without flags, and records the backlog.
    pub(crate) async fn checks(&self, monitor: &Monitor) -> Result<Vec<Finding>, Error> {
        let report = Box::pin(self.check(None)).await?;
        monitor.set_backlog(report.backlog);
        Ok(report.findings)
    }

    /// Runs all checks, also if some fail, and changes nothing.
    pub(super) async fn check(&self, promotion: Option<&Promotion>) -> Result<Report, Error> {
        let options = promotion.cloned().unwrap_or_default();
        let (cluster, mirrors) = self.describe().await?;
        let is_promoted = promotion.is_none() && mirrors.promoted_by(self.id).is_some();
        let late = Box::pin(self.late(&cluster, &mirrors, is_promoted, options.allow_late)).await?;
        let (findings, accepted) = (late.findings, late.accepted);
        let mut report = Report { findings, cluster, mirrors, accepted, ..Report::default() };
        report.findings.extend(self.omitted_topics(&report.cluster, &report.mirrors));
        if is_promoted || report.mirrors.is_done(&report.cluster) {
            return Ok(report);
        }
        let checked = Box::pin(self.check_records(&mut report)).await;
        report.add("records", checked);
        let checked = Box::pin(self.check_topics(&mut report)).await;
        report.add("topics", checked);
        let checked = Box::pin(self.check_groups(&mut report, &options)).await;
        report.add("groups", checked);
        let checked = Box::pin(self.check_offsets(&report.groups, &report.ends)).await;
        report.add("groups", checked);
        let checked = Box::pin(self.check_expiry(&report, &options)).await;
        report.add("retention", checked);
        report.add("schemas", Box::pin(self.check_schemas()).await);
        report.findings.push(Box::pin(self.access_finding(&report.cluster)).await);
        let detail = "only committed records are copied; restart all producers after the promotion";
        report.findings.push(Finding::new("producer ids and transactions", Skipped, detail));
        report.findings.sort_by_key(|it| it.outcome);
        Ok(report)
    }

    fn omitted_topics(&self, cluster: &Cluster, mirrors: &Mirrors) -> Vec<Finding> {
        let is_internal = |name: &&String| INTERNAL_TOPICS.iter().any(|it| matches(it, name));
        let (internal, others): (Vec<_>, Vec<_>) = cluster.unselected.iter().partition(is_internal);
        let deleted = mirrors.promoted.values().filter(|it| it.deleted).map(|it| &it.topic);
        let unstored = mirrors.promoted.values().filter(|it| it.cutover.is_none());
        let unwatched = "their promoted offsets were not stored, so new records in the source \
                         cannot be detected once applications have written to them in Kontiki";
        let absent = mirrors.promoted.keys().filter(|it| !cluster.promoted.contains_key(*it));
        let absent = absent.filter(|_| cluster.failure.is_none());
        let lists = [
            listed("topics", Warning, "not watched: the source has deleted or hides them", absent),
            listed("topics", Skipped, "names that count as internal", internal),
            listed("topics", Skipped, "not selected", others),
            listed(
                "topics",
                Skipped,
                "deleted after the promotion, and not in copy_again",
                deleted,
            ),
            listed("topics", Warning, unwatched, unstored.map(|it| &it.topic)),
        ];
        let mut findings = Vec::from_iter(lists.into_iter().flatten());
        for pattern in &self.topics.include {
            let mut names = cluster.topics.keys().chain(mirrors.promoted.keys());
            if !names.any(|name| matches(pattern, name)) {
                findings.push(Finding::new(format!("topic {pattern}"), Skipped, NO_MATCH));
            }
        }
        for name in mirrors.all.keys().filter(|name| !cluster.topics.contains_key(*name)) {
            findings.push(Finding::failed(format!("topic {name}"), &without_source(name)));
        }
        findings
    }

    /// Checks that the mirrors have all records of the source, and no transaction is open there.
    async fn check_records(&self, report: &mut Report) -> Result<Vec<Finding>, Error> {
        let (cluster, mut findings) = (&report.cluster, Vec::new());
        // The mirrors are read first, so that they cannot seem to be ahead of the source.
        for it in self.describe_mirrors(report.mirrors.all.keys()).await? {
            for (number, partition) in (0..).zip(it.partitions) {
                let copied = (partition.high_watermark, partition.bytes);
                report.copied.insert((it.topic.clone(), number), copied);
            }
        }
        report.starts = self.source.all_offsets(cluster, Bound::Start).await?;
        report.ends = self.source.all_offsets(cluster, Bound::End).await?;
        let stable = self.source.all_offsets(cluster, Bound::StableEnd).await?;
        let (mut backlog, mut behind) = (0, Vec::new());
        for (key @ (topic, number), end) in &report.ends {
            let (name, copied) =
                (format!("{topic}/{number}"), report.copied.get(key).map(|it| &it.0));
            backlog += end.saturating_sub(*copied.max(report.starts.get(key)).unwrap_or(&0));
            if stable.get(key) < Some(end) {
                let detail = format!("{name} has an open transaction: let it end or time out");
                findings.push(Finding::new("producers", Waiting, detail));
            }
            match copied {
                None => behind.push(format!("{name} has no mirror")),
                Some(at) if at < end => {
                    behind.push(format!("{name} is copied up to offset {at} of {end}"))
                }
                Some(at) if at > end => {
                    findings.push(Finding::new(format!("partition {name}"), Blocked, TRUNCATED))
                }
                Some(_) => {}
            }
        }
        report.backlog = Some(backlog);
        let detail = behind.first().map(|it| format!("{it}; partitions behind: {}", behind.len()));
        findings.extend(detail.map(|it| Finding::new("records", Waiting, it)));
        Ok(findings)
    }

    async fn check_topics(&self, report: &mut Report) -> Result<Vec<Finding>, Error> {
        let names = Vec::from_iter(report.cluster.topics.keys().map(String::as_str));
        report.configs = self.source.configs(&names).await?;
        let report = &*report;
        let checks = report.cluster.topics.iter().map(|(name, topic)| async move {
            let checked = Box::pin(self.check_topic(report, name, topic)).await;
            checked.unwrap_or_else(|it| vec![Finding::failed(format!("topic {name}"), &it)])
        });
        Ok(stream::iter(Vec::from_iter(checks)).buffered(CONCURRENCY).concat().await)
    }

    async fn check_topic(
        &self,
        report: &Report,
        name: &str,
        topic: &Topic,
    ) -> Result<Vec<Finding>, Error> {
        let configs = report.configs.get(name).cloned();
        let configs = configs.unwrap_or_else(|| Err("it was deleted".to_owned()));
        let configs = configs.map_err(Error::Conflict)?;
        let validate =
            || Box::pin(self.sync_mirror((name, topic), &configs, &report.mirrors, true));
        let skipped = match validate().await {
            // A running link may have created or changed the mirror during the request.
            Err(error) if !error.is_retryable() => validate().await?,
            skipped => skipped?,
        };
        let count: u64 = report.partitions(name).map(|(_, start, end)| end - start).sum();
        let mut detail = format!("{} partitions, {count} offsets", topic.leaders.len());
        if let Some(ms) = configs.tombstone_ms().filter(|ms| *ms < TOMBSTONE_MS_MIN) {
            detail += &format!("; the copy stops if it outlasts delete.retention.ms ({ms})");
        }
        let mut findings = vec![Finding::new(format!("topic {name}"), Included, detail)];
        for (config, reason) in skipped {
            findings.push(Finding::new(format!("topic {name}, config {config}"), Skipped, reason));
        }
        Ok(findings)
    }

    async fn check_groups(
        &self,
        report: &mut Report,
        options: &Promotion,
    ) -> Result<Vec<Finding>, Error> {
        let (groups, omitted) = self.groups(&report.cluster).await?;
        let lists = omitted.iter().filter_map(|(why, names)| listed("groups", Skipped, why, names));
        let mut findings = Vec::from_iter(lists);
        for pattern in &self.groups.include {
            if !groups.keys().chain(omitted.values().flatten()).any(|it| matches(pattern, it)) {
                findings.push(Finding::new(format!("group {pattern}"), Skipped, NO_MATCH));
            }
        }
        for (name, group) in &groups {
            let detail = format!("offsets in {} partitions", group.offsets.len());
            findings.push(Finding::new(format!("group {name}"), Included, detail));
            if group.has_pending {
                let detail = format!("group {name} has an offset in an open transaction");
                findings.push(Finding::new("consumers", Waiting, detail));
            }
            if group.has_members && !options.allow_members {
                let detail = format!(
                    "group {name} has members: stop them; stopped ones leave after their session \
                     timeout, or pass --allow-members"
                );
                findings.push(Finding::new("consumers", Waiting, detail));
            }
        }
        report.groups = groups;
        Ok(findings)
    }

    /// Finds records that are beyond their topic's retention. Kafka deletes only whole segments, so
    /// it keeps records that Kontiki deletes.
    async fn check_expiry(
        &self,
        report: &Report,
        options: &Promotion,
    ) -> Result<Vec<Finding>, Error> {
        let Report { cluster, configs, .. } = report;
        let limit = |topic: &str, name| configs.get(topic)?.as_ref().ok()?.limit("delete", name);
        let oldest = |topic: &str| {
            Some(Bound::Time(now_ms().saturating_sub_unsigned(limit(topic, "retention.ms")?)))
        };
        let (recent, failure) = Box::pin(self.source.offsets(cluster, oldest)).await;
        failure.map_or(Ok(()), Err)?;
        let mut findings = Vec::new();
        for topic in cluster.topics.keys() {
            let (mut count, mut unconsumed) = (0, BTreeMap::<&String, u64>::new());
            for (key, start, end) in report.partitions(topic) {
                let by_age =
                    oldest(topic).map_or(start, |_| recent.get(key).copied().unwrap_or(end));
                // An estimate, which assumes that all records have the same size.
                let bytes = report.copied.get(key).map_or(0, |it| it.1);
                let excess =
                    limit(topic, "retention.bytes").map_or(0, |it| bytes.saturating_sub(it));
                let by_size = ((end - start) as f64 * excess as f64 / bytes.max(1) as f64) as u64;
                let kept = by_age.max(start + by_size);
                count += kept - start;
                for (name, group) in &report.groups {
                    let next = group.offsets.get(key).map_or(u64::MAX, |it| start.max(it.0));
                    if next < kept {
                        *unconsumed.entry(name).or_default() += kept - next;
                    }
                }
            }
            let mut detail = format!("retention would delete about {count} of its records");
            if !options.allow_expiry {
                detail += " after the grace period";
            }
            for (name, count) in &unconsumed {
                detail += &format!(", including {count} that group {name} has not consumed");
            }
            detail += ": to keep them, raise the topic's retention in the source";
            let needs_consent = !options.allow_expiry && !unconsumed.is_empty();
            if needs_consent {
                detail += "; or let the groups catch up, or add them to exclude_groups; \
                           --allow-expiry deletes the old records of all topics at once";
            }
            let outcome = if needs_consent { Unconfirmed } else { Warning };
            if count > 0 {
                findings.push(Finding::new(format!("topic {topic}"), outcome, detail));
            }
        }
        Ok(findings)
    }

    async fn check_schemas(&self) -> Result<Vec<Finding>, Error> {
        let Some(registry) = &self.registry else {
            return Ok(vec![Finding::new("schemas", Skipped, "the file names no registry")]);
        };
        let versions = registry.versions().await?;
        let checks = versions.keys().map(|key| async move {
            (key, Box::pin(registry.conflict(&self.destination, key)).await)
        });
        let mut checks = stream::iter(Vec::from_iter(checks)).buffered(CONCURRENCY);
        let detail = format!("{} versions", versions.len());
        let mut findings = vec![Finding::new("schemas", Included, detail)];
        while let Some(((subject, number), conflict)) = checks.next().await {
            let subject = format!("subject {subject}, version {number}");
            findings.extend(conflict?.map(|reason| Finding::new(subject, Blocked, reason)));
        }
        Ok(findings)
    }

    /// Counts the ACLs and quotas, if the link's user may read them.
    async fn access_finding(&self, cluster: &Cluster) -> Finding {
        let mut detail = "create them in Kontiki before the promotion".to_owned();
        let address = cluster.brokers.first().map_or("", String::as_str);
        let acls = DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        if let Some(acls) =
            self.source.call(address, 1, &acls).await.ok().filter(|it| it.error_code == 0)
        {
            let count: usize = acls.resources.iter().map(|resource| resource.acls.len()).sum();
            detail += &format!("; {count} ACLs");
        }
        let quotas = self.source.call(address, 0, &DescribeClientQuotasRequest::default()).await;
        if let Some(entries) = quotas.ok().and_then(|response| response.entries) {
            detail += &format!("; {} quotas", entries.len());
        }
        Finding::new("users, ACLs and quotas", Skipped, detail)
    }
}
