//! Lists what a Kafka link would copy, and what Kontiki cannot represent.

use kafka_protocol::messages::{DescribeAclsRequest, DescribeClientQuotasRequest};

use super::Migration;
use super::source::{Bound, Cluster};
use crate::Outcome::{Blocked, Included, Skipped};
use crate::{Error, Finding};

/// A copy of a compacted topic may outlast a shorter `delete.retention.ms`.
const TOMBSTONE_MS_MIN: u64 = 3_600_000;
/// The value of an ACL filter's enums that matches all.
const ANY: i8 = 1;

impl Migration {
    pub(crate) async fn dry_run(&self) -> Result<Vec<Finding>, Error> {
        let (cluster, mut findings) = Box::pin(self.topic_findings()).await?;
        for (name, group) in self.groups(&cluster).await? {
            let detail = format!("offsets in {} partitions", group.offsets.len());
            findings.push(Finding::new(format!("group {name}"), Included, detail));
        }
        if let Some(registry) = &self.registry {
            let versions = registry.versions().await?;
            findings.push(Finding::new(
                "schemas",
                Included,
                format!("{} versions", versions.len()),
            ));
            for key in versions.keys() {
                let conflict = Box::pin(registry.conflict(&self.destination, key)).await?;
                let subject = format!("subject {}, version {}", key.0, key.1);
                findings.extend(conflict.map(|reason| Finding::new(subject, Blocked, reason)));
            }
        } else {
            findings.push(Finding::new("schemas", Skipped, "the file names no registry"));
        }
        findings.push(Box::pin(self.access_finding(&cluster)).await);
        let detail = "only committed records are copied; restart all producers after the promotion";
        findings.push(Finding::new("producer ids and transactions", Skipped, detail));
        Ok(findings)
    }

    async fn topic_findings(&self) -> Result<(Cluster, Vec<Finding>), Error> {
        let (cluster, mirrors) = self.describe().await?;
        let starts = self.source.all_offsets(&cluster, Bound::Start).await?;
        let ends = self.source.all_offsets(&cluster, Bound::End).await?;
        let names = Vec::from_iter(cluster.topics.keys().map(String::as_str));
        let (mut configs, mut findings) = (self.source.configs(&names).await?, Vec::new());
        for (name, topic) in &cluster.topics {
            let subject = format!("topic {name}");
            let configs = configs.remove(name).unwrap_or_else(|| Err("it was deleted".to_owned()));
            let checked = async {
                let configs = configs.map_err(Error::Conflict)?;
                let skipped = self.sync_mirror((name, topic), &configs, &mirrors, true).await?;
                Ok::<_, Error>((configs.tombstone_ms(), skipped))
            };
            let (tombstone_ms, skipped) = match Box::pin(checked).await {
                Ok(checked) => checked,
                Err(error) if error.is_retryable() => return Err(error),
                Err(error) => {
                    findings.push(Finding::new(subject, Blocked, error));
                    continue;
                }
            };
            let partitions = ends.range((name.clone(), 0)..=(name.clone(), u32::MAX));
            let count: u64 = partitions
                .map(|(key, end)| end.saturating_sub(starts.get(key).copied().unwrap_or(0)))
                .sum();
            let mut detail = format!("{} partitions, {count} offsets", topic.leaders.len());
            if let Some(ms) = tombstone_ms.filter(|ms| *ms < TOMBSTONE_MS_MIN) {
                detail += &format!("; the copy stops if it outlasts delete.retention.ms ({ms})");
            }
            findings.push(Finding::new(&subject, Included, detail));
            for (config, reason) in skipped {
                findings.push(Finding::new(format!("{subject}, config {config}"), Skipped, reason));
            }
        }
        for pattern in &self.topics.include {
            if !cluster.topics.keys().any(|name| super::matches(pattern, name)) {
                let detail = "no topic matches, or the source hides it from the link's user";
                findings.push(Finding::new(format!("topic {pattern}"), Skipped, detail));
            }
        }
        Ok((cluster, findings))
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
