//! Presents the broker's findings: on the overview, on an object's page, and as badges in lists.

use kontiki_broker::Session;
use kontiki_broker::access::Kind;
use kontiki_broker::activity::VisibleActivity;
use kontiki_broker::diagnosis::{Finding, Query, Symptom};
use serde::Serialize;

use super::{Badge, level};

/// Maximum number of objects that a card names.
const OBJECTS_MAX: usize = 5;

/// One kind of finding, and the objects that have it.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Finding"))]
pub(super) struct Card {
    kind: &'static str,
    /// The type of the objects.
    #[cfg_attr(
        test,
        ts(type = "'queue' | 'group' | 'subscription' | 'topic' | 'exchange' | 'transaction'")
    )]
    object: &'static str,
    title: &'static str,
    advice: &'static str,
    /// The objects with the highest counts.
    objects: Vec<Object>,
    /// Number of further objects.
    more: usize,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "FindingObject"))]
struct Object {
    name: String,
    /// Number of affected messages or records.
    count: u64,
    text: String,
    clients: Vec<String>,
}

/// A finding on its object's page.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Problem {
    #[cfg_attr(test, ts(type = "Note['level']"))]
    pub(super) level: &'static str,
    pub(super) text: String,
    pub(super) advice: &'static str,
    pub(super) clients: Vec<String>,
}

pub(super) async fn cards(session: &Session, activity: &VisibleActivity) -> Vec<Card> {
    let found = session.findings(activity, &Query { limit: OBJECTS_MAX, ..Query::default() }).await;
    let object = |it: &Finding| Object {
        name: it.name.clone(),
        count: it.symptom.count,
        text: it.symptom.text(),
        clients: clients(it),
    };
    let card = |same: &[Finding]| {
        let kind = same[0].symptom.kind;
        Card {
            kind: kind.name(),
            object: kind.object().name(),
            title: kind.title(),
            advice: kind.advice(),
            objects: same.iter().map(object).collect(),
            more: found.omitted.get(&kind).copied().unwrap_or(0),
        }
    };
    found.findings.chunk_by(|one, next| one.symptom.kind == next.symptom.kind).map(card).collect()
}

pub(super) async fn problems(
    session: &Session,
    activity: &VisibleActivity,
    kind: Kind,
    name: &str,
) -> Vec<Problem> {
    let found = session.findings(activity, &Query { kind: Some(kind), name, limit: 1 }).await;
    let problem = |it: &Finding| Problem {
        level: level(it.symptom.severity()),
        text: it.symptom.text(),
        advice: it.symptom.kind.advice(),
        clients: clients(it),
    };
    found.findings.iter().map(problem).collect()
}

pub(super) fn badges(symptoms: impl IntoIterator<Item = Symptom>) -> Vec<Badge> {
    symptoms.into_iter().map(|it| Badge::new(level(it.severity()), it.label())).collect()
}

fn clients(finding: &Finding) -> Vec<String> {
    finding.clients.iter().map(ToString::to_string).collect()
}
