//! The cutover: waits until the mirrors equal a source that no longer changes, then promotes them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_client::{latest, v1};
use tokio::time::{Instant, sleep};

use super::copier::Copier;
use super::offsets::{Groups, OffsetCopier};
use super::schemas::{self, SchemaCopier};
use super::source::{Bound, Cluster, Configs, cluster_of};
use super::topics::{TopicSync, without_source};
use super::{CONCURRENCY, Migration, Mirrors, Offsets};
use crate::monitor::Monitor;
use crate::{Error, Notice, Promotion, now_ms};

/// The source must not change for this long.
const QUIET_TIME: Duration = Duration::from_secs(1);

/// The state of a source whose mirrors have caught up.
#[derive(PartialEq, Eq)]
struct Snapshot {
    ends: Offsets,
    groups: Groups,
}

fn not_ready<T>(reason: String) -> Result<T, Error> {
    Err(Error::Unavailable(reason))
}

impl Migration {
    pub(crate) async fn promote(
        self: &Arc<Self>,
        monitor: Arc<Monitor>,
        options: &Promotion,
        notice: Notice<'_>,
    ) -> Result<String, Error> {
        if options.force {
            return Box::pin(self.promote_without_source()).await;
        }
        let deadline = Instant::now() + options.timeout;
        // The command copies too, so that it needs no running link.
        let prepared = tokio::select! {
            // An earlier command has promoted all mirrors.
            () = Box::pin(self.copy(&monitor)) => Offsets::new(),
            ends = Box::pin(self.wait_until_ready(&monitor, options, deadline, notice)) => ends?,
        };
        let cluster = self.source.cluster(&self.topics).await?;
        let mut mirrors = self.mirrors(Some(&cluster.id)).await?;
        // The link may have created a mirror since the checks.
        mirrors.all.retain(|name, _| prepared.contains_key(&(name.clone(), 0)));
        let mut ends = self.mirror_ends(mirrors.promoted.keys()).await?;
        ends.extend(prepared);
        let count = self.promote_all(&mirrors).await?;
        let after = self.source.all_offsets(&cluster, Bound::End).await?;
        if let Some(((topic, number), _)) =
            after.iter().find(|(key, end)| **end > ends.get(key).copied().unwrap_or(0))
        {
            return Err(Error::Conflict(format!(
                "the mirrors are promoted, but the source has newer records in {topic}/{number}: \
                 stop its producers, and copy those records yourself"
            )));
        }
        if let Some(topic) = mirrors.promoted.keys().next() {
            notice(&format!(
                "warning: {} topics, such as {topic}, were already promoted; if applications have \
                 written to them in Kontiki, later records in the source cannot be detected",
                mirrors.promoted.len()
            ));
        }
        Ok(format!("Promoted {count} topics; start the applications with Kontiki's addresses"))
    }

    async fn promote_without_source(&self) -> Result<String, Error> {
        let mirrors = self.mirrors(None).await?;
        let waiting = mirrors.all.values().filter(|it| !it.source.is_empty());
        if BTreeSet::from_iter(waiting.map(|it| cluster_of(&it.source))).len() > 1 {
            let text = "the selected mirrors have several sources: list this link's in topics";
            return Err(Error::Conflict(text.to_owned()));
        }
        Ok(format!(
            "Promoted {} topics without reading the source",
            self.promote_all(&mirrors).await?
        ))
    }

    /// Returns the number of topics. Promoting one again waits until all its partitions know of it.
    async fn promote_all(&self, mirrors: &Mirrors) -> Result<usize, Error> {
        let names = Vec::from_iter(mirrors.all.keys().chain(mirrors.promoted.keys()));
        if names.is_empty() {
            return Err(Error::Conflict("the link has no mirrors: check its topics".to_owned()));
        }
        let promotions = names.iter().map(|&topic| async move {
            let mut request = latest::PromoteMirrorRequest::default();
            request.topic.clone_from(topic);
            self.destination.latest().promote_mirror(request).await.map(drop)
        });
        let promotions = stream::iter(Vec::from_iter(promotions)).buffer_unordered(CONCURRENCY);
        let promoted = async {
            promotions.try_collect::<()>().await?;
            match self.registry {
                Some(_) => schemas::end_import(&self.destination).await,
                None => Ok(()),
            }
        };
        match Box::pin(promoted).await {
            Ok(()) => Ok(names.len()),
            Err(error) => not_ready(format!("{error}; repeat the command to finish")),
        }
    }

    /// Returns the log ends of the mirrors that can be promoted.
    async fn wait_until_ready(
        self: &Arc<Self>,
        monitor: &Monitor,
        options: &Promotion,
        deadline: Instant,
        notice: Notice<'_>,
    ) -> Result<Offsets, Error> {
        let (mut schemas, mut last_reason) = (SchemaCopier::default(), String::new());
        loop {
            let reason = match Box::pin(self.prepare(options, &mut schemas)).await {
                Err(error) if error.is_retryable() => error.to_string(),
                prepared => return prepared,
            };
            if Instant::now() >= deadline {
                let problems = monitor.status().problems.into_iter().map(|it| format!("; {it}"));
                let problems: String = problems.take(3).collect();
                return not_ready(format!("nothing was promoted: {reason}{problems}"));
            }
            if reason != last_reason {
                notice(&format!("waiting: {reason}"));
                last_reason = reason;
            }
            sleep(QUIET_TIME / 2).await;
        }
    }

    /// Copies the final configs, offsets and schemas, if the source does not change meanwhile.
    async fn prepare(
        self: &Arc<Self>,
        options: &Promotion,
        schemas: &mut SchemaCopier,
    ) -> Result<Offsets, Error> {
        let (cluster, mirrors) = self.describe().await?;
        if mirrors.is_done(&cluster) {
            return Ok(Offsets::new());
        }
        let quiet_until = Instant::now() + QUIET_TIME;
        let before = Box::pin(self.snapshot(&cluster, &mirrors, options)).await?;
        let monitor = Monitor::temporary();
        let mut sync = TopicSync::default();
        let ready = sync.run(self, &monitor, &cluster, &mirrors).await?;
        if let Some(problem) = monitor.status().problems.pop() {
            return not_ready(problem);
        }
        Box::pin(self.check_epochs(&cluster, ready)).await?;
        if !options.allow_expiry {
            Box::pin(self.check_expiry(&cluster, &mirrors, &before)).await?;
        }
        if let Some(registry) = &self.registry {
            let versions = Box::pin(schemas.run(registry, &self.destination)).await?;
            Box::pin(registry.copy_configs(&self.destination, &versions)).await?;
        }
        let copied = Box::pin(OffsetCopier::default().run(self, &cluster)).await?;
        tokio::time::sleep_until(quiet_until).await;
        let (cluster, mirrors) = self.describe().await?;
        let after = Box::pin(self.snapshot(&cluster, &mirrors, options)).await?;
        let offsets = |groups: &Groups| {
            Vec::from_iter(groups.iter().map(|(name, it)| (name.clone(), it.offsets.clone())))
        };
        if before.ends != after.ends || offsets(&copied) != offsets(&after.groups) {
            return not_ready(
                "the source still changes: stop its producers and consumers".to_owned(),
            );
        }
        Box::pin(self.check_offsets(&after.groups, &after.ends)).await?;
        Ok(after.ends)
    }

    /// Fails unless the mirrors have all records of the source, and nothing is in progress there.
    async fn snapshot(
        &self,
        cluster: &Cluster,
        mirrors: &Mirrors,
        options: &Promotion,
    ) -> Result<Snapshot, Error> {
        if let Some(name) = mirrors.all.keys().find(|name| !cluster.topics.contains_key(*name)) {
            return Err(without_source(name));
        }
        let ends = self.source.all_offsets(cluster, Bound::End).await?;
        let stable = self.source.all_offsets(cluster, Bound::StableEnd).await?;
        if let Some(((topic, number), _)) =
            ends.iter().find(|(key, end)| stable.get(key) < Some(end))
        {
            return not_ready(format!(
                "{topic}/{number} has an open transaction: let it end or time out"
            ));
        }
        let copied = self.mirror_ends(mirrors.all.keys()).await?;
        for (key @ (topic, number), end) in &ends {
            let is_current = mirrors.all.get(topic).map(|it| &it.source)
                == cluster.topics.get(topic).map(|it| &it.source);
            match copied.get(key).filter(|_| is_current) {
                None => return not_ready(format!("{topic}/{number} has no mirror")),
                Some(at) if at != end => {
                    return not_ready(format!(
                        "{topic}/{number} is copied up to offset {at} of {end}"
                    ));
                }
                Some(_) => {}
            }
        }
        let groups = self.groups(cluster).await?;
        for (name, group) in &groups {
            if group.has_pending {
                return not_ready(format!("group {name} has an offset in an open transaction"));
            }
            if group.has_members && !options.allow_members {
                return not_ready(format!(
                    "group {name} has members: stop them; stopped ones leave after their session \
                     timeout, or pass --allow-members"
                ));
            }
        }
        Ok(Snapshot { ends, groups })
    }

    /// Equal ends do not show equal records if the source was truncated and has grown again.
    async fn check_epochs(
        self: &Arc<Self>,
        cluster: &Cluster,
        ready: &BTreeMap<String, Configs>,
    ) -> Result<(), Error> {
        let monitor = Monitor::temporary();
        let copier = Copier::new(Arc::clone(self), Arc::clone(&monitor));
        copier.fetch_once(cluster, ready).await?;
        monitor.status().problems.pop().map_or(Ok(()), not_ready)
    }

    /// Refuses if retention would delete records that a group has not consumed. Kafka deletes only
    /// whole segments, so it keeps records that Kontiki deletes as soon as a mirror is promoted.
    async fn check_expiry(
        &self,
        cluster: &Cluster,
        mirrors: &Mirrors,
        source: &Snapshot,
    ) -> Result<(), Error> {
        let configs =
            self.source.configs(&Vec::from_iter(cluster.topics.keys().map(String::as_str))).await?;
        let limit = |topic: &str, name| configs.get(topic)?.as_ref().ok()?.limit("delete", name);
        let oldest = |topic: &str| {
            Some(Bound::Time(now_ms().saturating_sub_unsigned(limit(topic, "retention.ms")?)))
        };
        let (recent, failure) = Box::pin(self.source.offsets(cluster, oldest)).await;
        failure.map_or(Ok(()), Err)?;
        for v1::DescribeTopicResponse { topic, partitions, .. } in
            self.describe_mirrors(mirrors.all.keys()).await?
        {
            for (number, it) in (0..).zip(partitions) {
                let (key, start, end) =
                    ((topic.clone(), number), it.log_start_offset, it.high_watermark);
                let by_age =
                    oldest(&topic).map_or(start, |_| recent.get(&key).copied().unwrap_or(end));
                // An estimate, which assumes that all records have the same size.
                let excess = limit(&topic, "retention.bytes")
                    .map_or(0, |kept| it.bytes.saturating_sub(kept));
                let by_size =
                    start + ((end - start) as f64 * excess as f64 / it.bytes.max(1) as f64) as u64;
                for (group, offsets) in &source.groups {
                    let next = offsets
                        .offsets
                        .get(&key)
                        .map_or(u64::MAX, |(offset, _)| start.max(*offset));
                    if let count @ 1.. = by_age.max(by_size).saturating_sub(next) {
                        return Err(Error::Conflict(format!(
                            "nothing was promoted: retention would delete about {count} records of \
                             {topic}/{number} that group {group} has not consumed: let it catch \
                             up, raise the topic's retention in the source, or pass --allow-expiry"
                        )));
                    }
                }
            }
        }
        Ok(())
    }
}
