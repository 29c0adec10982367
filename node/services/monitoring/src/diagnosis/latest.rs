//! The findings of the latest background sample. They are exported, so that alerts need no rules of
//! their own, and they tell new findings from old ones.
//!
//! Memory: about 100 bytes per finding.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use kontiki_access::Kind;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use super::{Diagnosis, Finding, FindingKind, Query, find_all};
use crate::activity::{Activity, VisibleActivity};

/// The findings of the latest background sample. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct LatestFindings(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The time of the first sample that had each finding.
    onsets: BTreeMap<FindingKind, BTreeMap<String, i64>>,
    exported: Vec<Finding>,
}

impl State {
    fn onset(&self, finding: &Finding) -> Option<i64> {
        self.onsets.get(&finding.symptom.kind)?.get(&finding.name).copied()
    }

    /// Keeps `limit` findings of each kind: half with the highest counts, and the newest of the
    /// others. Abandoned objects therefore cannot hide a new fault.
    fn limit(&self, mut all: Vec<Finding>, limit: usize) -> Diagnosis {
        let order = |it: &Finding| (it.symptom.kind, Reverse(it.symptom.count));
        let mut found = Diagnosis::default();
        all.sort_by_key(order);
        for same in all.chunk_by_mut(|one, next| one.symptom.kind == next.symptom.kind) {
            if same.len() > limit {
                found.omitted.insert(same[0].symptom.kind, same.len() - limit);
                let others = &mut same[limit.div_ceil(2)..];
                others.sort_by_cached_key(|it| Reverse(self.onset(it).unwrap_or(i64::MAX)));
            }
            found.findings.extend(same.iter().take(limit).cloned());
        }
        found.findings.sort_by_key(order);
        found
    }
}

impl LatestFindings {
    /// Returns the findings in `activity` that a query selects, without their clients.
    pub fn select(&self, activity: &VisibleActivity, query: &Query<'_>) -> Diagnosis {
        let all = find_all(activity, query);
        Diagnosis { is_complete: activity.is_complete(), ..self.0.lock().limit(all, query.limit) }
    }

    pub(crate) fn publish(&self, activity: &VisibleActivity) {
        let query = Query::default();
        let mut all = find_all(activity, &query);
        // Each transaction would start a new series. The age of the oldest has its own metric.
        all.retain(|it| it.symptom.kind.object() != Kind::Transaction);
        let (mut state, mut next) = (self.0.lock(), State::default());
        // An election must not resolve an alert.
        all.extend(state.exported.iter().filter(|it| is_unreported(&activity.all, it)).cloned());
        for finding in &all {
            let onset = state.onset(finding).unwrap_or_else(|| activity.time_ms());
            next.onsets
                .entry(finding.symptom.kind)
                .or_default()
                .insert(finding.name.clone(), onset);
        }
        next.exported = next.limit(all, query.limit).findings;
        *state = next;
    }
}

/// Whether the figures of a finding's object are missing from a sample.
fn is_unreported(all: &Activity, Finding { name, symptom, .. }: &Finding) -> bool {
    let kind = symptom.kind.object();
    if kind == Kind::Queue {
        let found = all.queues.binary_search_by(|it| it.queue.cmp(name));
        found.is_ok_and(|at| all.queues[at].stats.is_none())
    } else if kind == Kind::Group {
        let found = all.groups.binary_search_by(|it| it.group.cmp(name)).map(|at| &all.groups[at]);
        found.map_or(!all.has_all_groups, |it| it.lag.is_none() && !it.topics.is_empty())
    } else {
        false
    }
}

impl Collector for LatestFindings {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let help = "Messages or records that a finding affects, for up to 20 objects of each kind";
        let mut family =
            encoder.encode_descriptor("broker_finding", help, None, MetricType::Gauge)?;
        for Finding { name, symptom, .. } in &self.0.lock().exported {
            let labels = [("kind", symptom.kind.name()), ("name", name.as_str())];
            ConstGauge::new(symptom.count).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}
