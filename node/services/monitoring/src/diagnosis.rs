//! Decides which objects, such as queues, groups and subscriptions, need attention. The console,
//! the command line and the alerts all show these findings.
//!
//! * `rules`: derives symptoms from the statistics, without I/O
//! * `symptom`: their names, descriptions and next steps
//! * `recent`: the clients that have used each object through this node
//! * `clients`: collects them from all nodes, and selects those that a finding names
//! * `latest`: selects the findings to show, and exports them for alerts

mod clients;
mod latest;
mod recent;
mod rules;
mod symptom;

use std::collections::BTreeMap;

use kontiki_access::Kind;

pub use self::clients::ClientInfo;
pub use self::clients::{name_clients, queue_consumers, report_clients};
pub use self::latest::LatestFindings;
pub use self::recent::{RecentClients, Visitor};
pub use self::rules::transaction_symptom;
pub use self::symptom::{FindingKind, Symptom};
use crate::activity::VisibleActivity;

/// The types of objects that a query can select.
pub const OBJECTS: [Kind; 4] = [Kind::Queue, Kind::Group, Kind::Subscription, Kind::Transaction];
/// The highest [`Query::limit`].
pub const LIMIT_MAX: usize = 100;

/// Selects findings.
#[derive(Debug, Clone, Copy)]
pub struct Query<'a> {
    /// Only objects of this type.
    pub kind: Option<Kind>,
    /// Only objects with this name, unless it is empty.
    pub name: &'a str,
    /// Maximum number of findings of each kind.
    pub limit: usize,
}

impl Default for Query<'_> {
    fn default() -> Self {
        Self { kind: None, name: "", limit: 20 }
    }
}

impl Query<'_> {
    fn selects(&self, kind: Kind, name: &str) -> bool {
        self.kind.is_none_or(|it| it == kind) && (self.name.is_empty() || self.name == name)
    }

    /// Whether the named object exists, so that a misspelled name does not look healthy. A missing
    /// transaction may have finished.
    pub fn has_match(&self, activity: &VisibleActivity) -> bool {
        self.name.is_empty()
            || self.kind == Some(Kind::Transaction)
            || activity.queues().any(|it| self.selects(Kind::Queue, &it.queue))
            || activity.groups().any(|it| self.selects(Kind::Group, &it.group))
            || activity.subscriptions().any(|it| self.selects(Kind::Subscription, &it.subscription))
    }
}

/// A reason why an object needs attention.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The object's name, or a transaction's id.
    pub name: String,
    /// The observation.
    pub symptom: Symptom,
    /// Some of the consumers or producers involved.
    pub clients: Vec<ClientInfo>,
}

/// The findings that a query selects.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Diagnosis {
    /// Sorted by kind, then by descending count.
    pub findings: Vec<Finding>,
    /// The number of findings beyond the limit, by kind.
    pub omitted: BTreeMap<FindingKind, usize>,
    /// Whether all figures are known. Otherwise findings may be missing.
    pub is_complete: bool,
}

/// Returns all findings on the selected objects, without their clients.
fn find_all(activity: &VisibleActivity, query: &Query<'_>) -> Vec<Finding> {
    let (mut all, now_ms) = (Vec::new(), activity.time_ms());
    let mut add = |name: &str, symptom: Option<Symptom>| {
        if let Some(symptom) = symptom.filter(|it| query.selects(it.kind.object(), name)) {
            all.push(Finding { name: name.to_owned(), symptom, clients: Vec::new() });
        }
    };
    for queue in activity.queues().filter(|it| query.selects(Kind::Queue, &it.queue)) {
        activity.queue_symptoms(queue).for_each(|it| add(&queue.queue, Some(it)));
    }
    for group in activity.groups() {
        group.symptoms().for_each(|it| add(&group.group, Some(it)));
    }
    activity.discard_symptoms().for_each(|(name, it)| add(name, Some(it)));
    activity.subscriptions().for_each(|it| add(&it.subscription, it.symptom(now_ms)));
    let transactions = activity.all.transactions.transactions.iter();
    for one in transactions.filter(|it| activity.transactions.allows(&it.name)) {
        add(&one.id.to_string(), transaction_symptom(one, now_ms));
    }
    all
}
