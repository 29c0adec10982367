//! Detects records that reach the source after the promotion, and are thus missing in Kontiki.

use std::convert::Infallible;

use kontiki_client::v1;
use tokio::time::sleep;

use super::connection::is_refusal;
use super::source::{Bound, Cluster};
use super::{Migration, Mirrors, Offsets, PartitionKey, SYNC_INTERVAL};
use crate::Outcome::{Blocked, Skipped, Warning};
use crate::monitor::Monitor;
use crate::{Error, Finding};

/// The prefix of the subjects of this module's problems.
const LATE: &str = "late ";

#[derive(Default)]
pub(super) struct Late {
    pub findings: Vec<Finding>,
    /// The source's ends in the partitions whose late records the operator accepts.
    pub accepted: Offsets,
    /// Whether the source has reported on every partition.
    is_complete: bool,
}

struct LateRange<'a> {
    key: &'a PartitionKey,
    start: u64,
    end: u64,
    /// Whether the mirror can store a new end for this source.
    can_accept: bool,
}

impl Late {
    /// Updates the link's problems. They remain while the source cannot be read.
    pub(super) fn report(&self, monitor: &Monitor) {
        let is_found = |subject: &str| self.findings.iter().any(|it| it.subject == subject);
        monitor.clear(|it| self.is_complete && it.starts_with(LATE) && !is_found(it));
        for it in self.findings.iter().filter(|it| it.refuses()) {
            monitor.report(&it.subject, Err::<(), _>(&it.detail));
        }
    }

    /// Adds late ranges. The operator accepts them by their total size, which thus cannot include
    /// records that have arrived since the operator copied them.
    fn add(&mut self, ranges: &[LateRange<'_>], allowed: Option<u64>) {
        let total: u64 = ranges.iter().filter(|it| it.can_accept).map(|it| it.end - it.start).sum();
        for &LateRange { key, start, end, can_accept } in ranges {
            let (topic, number) = key;
            let subject = format!("{LATE}records of {topic}/{number}");
            let offsets = format!("offsets {start} to {}", end - 1);
            if can_accept && allowed == Some(total) {
                self.accepted.insert(key.clone(), end);
                self.findings.push(Finding::new(subject, Skipped, offsets));
                continue;
            }
            let change = match can_accept {
                true => format!("--allow-late {total}"),
                false => "the topic in exclude_topics".to_owned(),
            };
            let detail = format!(
                "the source has newer records than were promoted, at {offsets}: stop their \
                 producer, read them with `kafka-console-consumer.sh --bootstrap-server SOURCE \
                 --topic {topic} --partition {number} --offset {start} --isolation-level \
                 read_committed`, produce them to Kontiki, and repeat the promotion with {change}"
            );
            self.findings.push(Finding::new(subject, Blocked, detail));
        }
    }
}

impl Migration {
    pub(super) async fn watch(&self, monitor: &Monitor) -> Infallible {
        monitor.set_promoted();
        loop {
            let round = async {
                let (cluster, mirrors) = match self.describe().await {
                    // The source is expected to be shut down.
                    Err(Error::Unavailable(text)) if !is_refusal(&text) => return Ok(()),
                    described => described?,
                };
                Box::pin(self.late(&cluster, &mirrors, true, None)).await?.report(monitor);
                Ok::<_, Error>(())
            };
            monitor.report("topics", Box::pin(round).await);
            // A lane can report a problem while it is being stopped.
            monitor.clear(|subject| subject != "topics" && !subject.starts_with(LATE));
            sleep(SYNC_INTERVAL).await;
        }
    }

    /// Compares the source with the promoted offsets. If the whole link `is_promoted`, the topics
    /// that are not promoted are late too.
    pub(super) async fn late(
        &self,
        cluster: &Cluster,
        mirrors: &Mirrors,
        is_promoted: bool,
        allow_late: Option<u64>,
    ) -> Result<Late, Error> {
        let mut watched = Cluster { topics: cluster.promoted.clone(), ..Cluster::default() };
        if is_promoted {
            watched.topics.extend(cluster.topics.clone());
        }
        let (ends, failure) = Box::pin(self.source.offsets(&watched, |_| Some(Bound::End))).await;
        let failure = failure.map(|it| it.to_string()).or_else(|| cluster.failure.clone());
        if let Some(reason) = failure.as_ref().filter(|it| is_refusal(it)) {
            return Err(Error::Conflict(format!(
                "the source runs, but cannot be watched: {reason}"
            )));
        }
        let mut late = Late { is_complete: failure.is_none(), ..Late::default() };
        let unwatched = failure.map(|it| format!("new records cannot be detected: {it}"));
        late.findings.extend(unwatched.map(|it| Finding::new("source", Warning, it)));
        let mut unstored = mirrors.promoted.clone();
        unstored.retain(|_, it| it.cutover.is_none() && !it.deleted);
        let local = self.mirror_ends(unstored.keys()).await?;
        let mut ranges = Vec::new();
        for (name, topic) in &watched.topics {
            let mut ends = ends.range((name.clone(), 0)..=(name.clone(), u32::MAX));
            let Some(v1::Mirror { source, cutover, deleted, .. }) = mirrors.promoted.get(name)
            else {
                if mirrors.all.contains_key(name) || ends.any(|(_, end)| *end > 0) {
                    let detail = "the promotion did not include it: stop its producers, and \
                                  repeat `kontiki link promote` to copy it";
                    late.findings.push(Finding::new(
                        format!("{LATE}topic {name}"),
                        Blocked,
                        detail,
                    ));
                }
                continue;
            };
            let is_same = *source == topic.source;
            for (key, &end) in ends {
                let start = match cutover {
                    _ if !is_same => 0,
                    Some(it) => it.ends.get(key.1 as usize).copied().unwrap_or(0),
                    None if *deleted => end,
                    None => local.get(key).copied().unwrap_or(0),
                };
                if end > start {
                    let can_accept = is_same && !deleted && cutover.is_some();
                    ranges.push(LateRange { key, start, end, can_accept });
                }
            }
        }
        late.add(&ranges, allow_late);
        Ok(late)
    }
}
