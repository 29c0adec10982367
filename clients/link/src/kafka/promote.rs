//! The cutover: waits until the mirrors equal a source that no longer changes, then promotes them.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_archive::grace;
use kontiki_client::v1;
use tokio::time::{Instant, sleep, sleep_until};

use super::checks::Report;
use super::copier::Copier;
use super::offsets::{Groups, OffsetCopier};
use super::schemas::{self, SchemaCopier};
use super::source::cluster_of;
use super::topics::TopicSync;
use super::{CONCURRENCY, Migration, Mirrors, Offsets};
use crate::Outcome::Waiting;
use crate::findings::{conclude, summarize};
use crate::monitor::Monitor;
use crate::{Error, Finding, Notice, Promotion};

/// The source must not change for this long.
const QUIET_TIME: Duration = Duration::from_secs(1);

impl Migration {
    pub(crate) async fn promote(
        self: &Arc<Self>,
        monitor: Arc<Monitor>,
        options: &Promotion,
        notice: Notice<'_>,
    ) -> Result<String, Error> {
        kontiki_archive::floor::require(&self.destination).await?;
        if options.force {
            return Box::pin(self.promote_without_source(options, notice)).await;
        }
        // The command copies too, so that it needs no running link.
        let copy = async {
            Box::pin(self.copy(&monitor, true)).await;
            std::future::pending::<Infallible>().await
        };
        let Report { findings, mut mirrors, mut ends, accepted, .. } = tokio::select! {
            never = copy => match never {},
            report = Box::pin(self.wait_until_ready(&monitor, options, notice)) => report?,
        };
        conclude(&findings, notice)?;
        ends.extend(accepted);
        let count = Box::pin(self.promote_all(&mut mirrors, ends, options, notice)).await?;
        let (cluster, current) = self.describe().await?;
        let late = Box::pin(self.late(&cluster, &current, true, None)).await?.findings;
        let new = late.iter().filter(|it| !it.refuses() && !findings.contains(it));
        new.for_each(|it| notice(&it.to_string()));
        let late = Vec::from_iter(late.iter().filter(|it| it.refuses()));
        if !late.is_empty() {
            let late = summarize(&late, notice);
            return Err(Error::Conflict(format!("the mirrors are promoted, but: {late}")));
        }
        Ok(format!(
            "Promoted {count} topics; start the applications with Kontiki's addresses, and leave \
             the link running to detect forgotten producers"
        ))
    }

    async fn promote_without_source(
        &self,
        options: &Promotion,
        notice: Notice<'_>,
    ) -> Result<String, Error> {
        let mut mirrors = self.mirrors(None).await?;
        let waiting = mirrors.all.values().filter(|it| !it.source.is_empty());
        if BTreeSet::from_iter(waiting.map(|it| cluster_of(&it.source))).len() > 1 {
            let text = "the selected mirrors have several sources: list this link's in topics";
            return Err(Error::Conflict(text.to_owned()));
        }
        notice("warning: configs, group offsets and schemas stay as the link last copied them");
        let ends = self.mirror_ends(mirrors.all.keys()).await?;
        let count = Box::pin(self.promote_all(&mut mirrors, ends, options, notice)).await?;
        Ok(format!("Promoted {count} topics without reading the source"))
    }

    /// Promotes the mirrors at `ends`, and returns their number. Promoting one again waits until
    /// all its partitions know of it.
    async fn promote_all(
        &self,
        mirrors: &mut Mirrors,
        ends: Offsets,
        options: &Promotion,
        notice: Notice<'_>,
    ) -> Result<usize, Error> {
        for mirror in mirrors.all.values_mut() {
            mirror.cutover.get_or_insert_default().link = self.id;
        }
        mirrors.promoted.append(&mut mirrors.all);
        mirrors.promoted.retain(|_, it| !it.deleted);
        // A link whose file has changed since its promotion has a new id.
        if mirrors.promoted_by(self.id).is_none()
            && let Some(it) = mirrors.promoted.values_mut().find_map(|it| it.cutover.as_mut())
        {
            it.link = self.id;
        }
        for ((topic, number), end) in ends {
            if let Some(it) = mirrors.promoted.get_mut(&topic).and_then(|it| it.cutover.as_mut()) {
                it.ends.resize(it.ends.len().max(number as usize + 1), 0);
                it.ends[number as usize] = end;
            }
        }
        let names = Vec::from_iter(mirrors.promoted.keys().cloned());
        if names.is_empty() {
            return Err(Error::Conflict("the link has no mirrors: check its topics".to_owned()));
        }
        let promotions = mirrors.promoted.values().map(|mirror| async move {
            let mut request = v1::PromoteMirrorRequest::default();
            (request.topic, request.cutover) = (mirror.topic.clone(), mirror.cutover.clone());
            self.destination.promote_mirror(request).await.map(drop)
        });
        let promotions = stream::iter(Vec::from_iter(promotions)).buffer_unordered(CONCURRENCY);
        let promoted = async {
            promotions.try_collect::<()>().await?;
            if self.registry.is_some() {
                schemas::end_import(&self.destination).await?;
            }
            let lines = grace::conclude(&self.destination, Some(&names[..]), options.allow_expiry);
            Box::pin(lines).await?.iter().for_each(|line| notice(line));
            Ok::<_, Error>(names.len())
        };
        let failed = |error| Error::Unavailable(format!("{error}; repeat the command to finish"));
        Box::pin(promoted).await.map_err(failed)
    }

    /// Repeats the checks until they pass, need the operator, or time out.
    async fn wait_until_ready(
        self: &Arc<Self>,
        monitor: &Monitor,
        options: &Promotion,
        notice: Notice<'_>,
    ) -> Result<Report, Error> {
        let deadline = Instant::now() + options.timeout;
        let (mut schemas, mut shown) = (SchemaCopier::default(), BTreeSet::new());
        loop {
            let mut report = Report::default();
            match Box::pin(self.prepare(&mut report, options, &mut schemas)).await {
                Err(error) if report.findings.is_empty() && !error.is_retryable() => {
                    return Err(error);
                }
                prepared => report.add("link", prepared),
            }
            let refusals = Vec::from_iter(report.findings.iter().filter(|it| it.refuses()));
            if refusals.is_empty() {
                return Ok(report);
            }
            let line = |it: &&Finding| format!("{}: {}", it.subject, it.detail);
            let lines = BTreeSet::from_iter(refusals.iter().map(line));
            if Instant::now() >= deadline || refusals.iter().any(|it| !it.is_retryable) {
                report.findings.extend(problems(monitor).filter(|it| !lines.contains(&it.detail)));
                return Ok(report);
            }
            lines.difference(&shown).for_each(|line| notice(&format!("waiting: {line}")));
            shown = lines;
            sleep(QUIET_TIME / 2).await;
        }
    }

    /// Copies the final configs, offsets and schemas between two runs of the checks. Returns the
    /// findings that are not in `report`.
    async fn prepare(
        self: &Arc<Self>,
        report: &mut Report,
        options: &Promotion,
        schemas: &mut SchemaCopier,
    ) -> Result<Vec<Finding>, Error> {
        *report = Box::pin(self.check(Some(options))).await?;
        let Report { cluster, mirrors, findings, .. } = &*report;
        if mirrors.is_done(cluster) || findings.iter().any(Finding::refuses) {
            return Ok(Vec::new());
        }
        let quiet_until = Instant::now() + QUIET_TIME;
        let (monitor, mut sync) = (Monitor::temporary(), TopicSync::default());
        let ready = sync.run(self, &monitor, cluster, mirrors).await?;
        // Equal ends do not show equal records if the source was truncated and has grown again.
        let copier = Copier::new(Arc::clone(self), Arc::clone(&monitor));
        Box::pin(copier.fetch_once(cluster, ready)).await?;
        if let Some(registry) = &self.registry {
            let versions = Box::pin(schemas.run(registry, &self.destination)).await?;
            Box::pin(schemas.copy_configs(registry, &self.destination, &versions)).await?;
        }
        let copied = Box::pin(OffsetCopier::default().run(self, cluster)).await?;
        sleep_until(quiet_until).await;
        let before = std::mem::replace(report, Box::pin(self.check(Some(options))).await?);
        if report.mirrors.is_done(&report.cluster) {
            // Another command has promoted the mirrors.
            return Ok(Vec::new());
        }
        let offsets = |groups: &Groups| {
            Vec::from_iter(groups.iter().map(|(name, it)| (name.clone(), it.offsets.clone())))
        };
        let mut findings = Vec::from_iter(problems(&monitor));
        if before.ends != report.ends || offsets(&copied) != offsets(&report.groups) {
            let detail = "the source still changes: stop its producers and consumers";
            findings.push(Finding::new("applications", Waiting, detail));
        }
        Ok(findings)
    }
}

/// Returns the problems of the copy, which is retried.
fn problems(monitor: &Monitor) -> impl Iterator<Item = Finding> {
    monitor.status().problems.into_iter().map(|it| Finding::new("copy", Waiting, it))
}
