//! Says which existing objects a plan opens, and to whom.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kontiki_amqp::topology::{Policies, with_policy_route};
use kontiki_broker::access::{Exposure, Opening, RuleSubject};
use kontiki_state::Stamp;
use kontiki_state::catalog::{AlterTopic, Catalog, Command, host};
use kontiki_state::settings::Overrides;
use kontiki_storage::WriteBatch;
use kontiki_storage::id::LogIndex;
use serde_json::Value;

use crate::{Change, Definition, Note};

/// Maximum number of users and roles that one note names.
const NAMED_MAX: usize = 50;

/// The protection of a catalog's objects before a plan.
pub(crate) struct Protection {
    exposure: Exposure,
    policies: BTreeMap<String, Option<String>>,
}

impl Protection {
    pub(crate) fn of(catalog: &Catalog) -> Self {
        Self { exposure: Exposure::of(catalog), policies: aws_policies(catalog) }
    }

    /// Compares it with `catalog`, which has the `changes`.
    pub(crate) fn opened_by(&self, changes: &[Change], catalog: &mut Catalog) -> Vec<Note> {
        if changes.is_empty() {
            return Vec::new();
        }
        follow_policies(changes, catalog);
        let (opened, is_complete) = self.exposure.opened_in(&Exposure::of(catalog));
        let mut notes: Vec<Note> = opened.iter().map(|(it, who)| note(it, who)).collect();
        for (object, new) in aws_policies(catalog) {
            let Some(old) = self.policies.get(&object).filter(|old| **old != new) else { continue };
            for (verb, effect, [more, fewer]) in
                [("allows", "Allow", [&new, old]), ("no longer denies", "Deny", [old, &new])]
            {
                let [more, fewer] = [more, fewer].map(|it| statements(it.as_deref(), effect));
                let who: BTreeSet<_> = more.difference(&fewer).map(|it| it[0].clone()).collect();
                if !who.is_empty() {
                    let detail = format!("its policy {verb} requests of {}", list(who));
                    notes.push(Note { object: object.clone(), detail });
                }
            }
        }
        notes.extend((!is_complete).then(|| Note {
            object: "further objects".to_owned(),
            detail: "this list is incomplete: apply fewer changes at once to see all".to_owned(),
        }));
        notes
    }
}

fn note(opening: &Opening, subjects: &[Arc<RuleSubject>]) -> Note {
    let Opening { kind, name, is_granted, rights, through } = opening;
    let rights = Vec::from_iter(rights.iter().map(|it| it.name())).join(", ");
    let who = list(subjects.iter().map(|subject| match &**subject {
        RuleSubject::User(name) => format!("user:{name}"),
        RuleSubject::Role(name) => format!("role:{name}"),
        RuleSubject::AllUsers => "everybody".to_owned(),
    }));
    let detail = match through {
        Some((kind, name)) => format!("its data reaches {kind} {name}, readable by {who}"),
        None if *is_granted => format!("allows {rights} for {who}"),
        None => format!("no longer denies {rights} for {who}; another role or rule may allow it"),
    };
    Note { object: format!("{kind} {name}").trim_end().to_owned(), detail }
}

fn list(names: impl IntoIterator<Item = String>) -> String {
    let mut names = names.into_iter();
    let shown = Vec::from_iter(names.by_ref().take(NAMED_MAX)).join(", ");
    match names.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// Changes the dead-letter routes as the AMQP gateway will, once the plan has changed policies.
fn follow_policies(changes: &[Change], catalog: &mut Catalog) {
    let hosts = changes.iter().filter_map(|change| {
        if let Definition::Parameter(it) = &change.definition { it.policy_host() } else { None }
    });
    let compile = |name| {
        (name, Policies::new(|kind| catalog.parameters().of(kind, Some(name)).cloned().collect()))
    };
    let hosts: BTreeMap<_, _> = BTreeSet::from_iter(hosts).into_iter().map(compile).collect();
    let commands = catalog.active_topics().filter_map(|row| {
        let policies = hosts.get(&*host::split(&row.name).0)?;
        let queue = Some(with_policy_route(&row.name, row.queue.as_ref()?, policies)?);
        let (topic, set, reset) = (row.topic, Overrides::default(), Vec::new());
        let (settings_version, validate_only) = (None, false);
        let alter = AlterTopic { topic, set, reset, settings_version, validate_only, queue };
        Some(Command::AlterTopic(alter))
    });
    let stamp = Stamp { index: LogIndex(0), term: 0, time_ms: 0 };
    for command in commands.collect::<Vec<_>>() {
        // The gateway cannot make a change either that the catalog refuses.
        let _ = catalog.apply(stamp, &command, &mut WriteBatch::new(), &mut Vec::new());
    }
}

/// Returns the access policy of SQS or SNS for each queue and exchange, by title.
fn aws_policies(catalog: &Catalog) -> BTreeMap<String, Option<String>> {
    let queues = catalog.active_topics().filter_map(|row| {
        Some((format!("queue {}", row.name), row.queue.as_ref()?.labels.get("sqs.Policy").cloned()))
    });
    let exchanges = catalog.routes().exchanges();
    let policy = |it: &kontiki_state::catalog::Exchange| it.labels.get("sns.Policy").cloned();
    queues.chain(exchanges.map(|it| (format!("exchange {}", it.name), policy(it)))).collect()
}

/// Returns a policy's statements with one effect, as a principal, an action and the other terms.
fn statements(policy: Option<&str>, effect: &str) -> BTreeSet<[String; 3]> {
    let policy: Value = policy.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
    let all = &policy["Statement"];
    let all = all.as_array().map_or(std::slice::from_ref(all), Vec::as_slice);
    let mut found = BTreeSet::new();
    for statement in all.iter().filter(|it| it["Effect"] == effect) {
        let terms = format!("{} {}", statement["Resource"], statement["Condition"]);
        for who in texts(&statement["Principal"]) {
            let actions = texts(&statement["Action"]).into_iter();
            found.extend(actions.map(|action| [who.clone(), action, terms.clone()]));
        }
    }
    found
}

fn texts(value: &Value) -> Vec<String> {
    match value {
        Value::Array(all) => all.iter().flat_map(texts).collect(),
        Value::Object(all) => all.values().flat_map(texts).collect(),
        Value::Null => Vec::new(),
        Value::String(_) | Value::Number(_) | Value::Bool(_) => vec![value.to_string()],
    }
}
