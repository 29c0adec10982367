//! Queue policies, which allow or deny actions in addition to the cluster's access rules.
//!
//! A policy is stored as a label of its queue. `parse` compiles it and rejects every element that
//! is not evaluated here.

mod parse;
#[cfg(test)]
mod policy_test;

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};

use kontiki_broker::queues::QueueInfo;

pub(crate) use self::parse::one_or_many;
use crate::action::Sqs;
use crate::options::Options;

/// The label that holds a queue's policy.
pub(crate) const LABEL: &str = kontiki_broker::exchanges::sns::POLICY_LABEL;
/// Maximum number of cached compiled policies.
const CACHED_MAX: usize = 1_024;

/// The effect of a statement. `Deny` is ordered last, so that it takes precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    Allow,
    Deny,
}

/// The principal and action that a policy is evaluated for.
pub(crate) struct Question<'a> {
    pub user: &'a str,
    pub roles: &'a [String],
    pub action: Sqs,
    /// The ARN of the sending SNS topic, if any.
    pub topic: Option<&'a str>,
    /// The account that owns all topics.
    pub account: &'a str,
}

/// The policy statements that apply to one queue.
#[derive(Debug)]
pub(crate) struct Policy(Vec<Statement>);

#[derive(Debug)]
struct Statement {
    effect: Effect,
    principals: Vec<Principal>,
    actions: Vec<Sqs>,
    conditions: Vec<Condition>,
}

#[derive(Debug)]
enum Principal {
    Everybody,
    /// The queue's own account. As in AWS, allowing it defers to the account's own rules.
    OwnAccount,
    User(String),
    Role(String),
    Sns,
}

#[derive(Debug)]
struct Condition {
    key: Key,
    has_wildcards: bool,
    /// The condition holds if any value matches.
    values: Vec<String>,
}

#[derive(Debug, Clone, Copy)]
enum Key {
    SourceArn,
    SourceAccount,
}

impl Policy {
    /// Evaluates the policy. Returns `None` if no statement applies.
    pub(crate) fn decide(&self, question: &Question<'_>) -> Option<Effect> {
        self.0.iter().filter(|one| one.applies(question)).map(|one| one.effect).max()
    }

    fn denying_all() -> Self {
        let (principals, actions) = (vec![Principal::Everybody], Sqs::ALL.to_vec());
        Self(vec![Statement { effect: Effect::Deny, principals, actions, conditions: Vec::new() }])
    }
}

impl Statement {
    fn applies(&self, question: &Question<'_>) -> bool {
        let is_meant = |principal: &Principal| match principal {
            Principal::Everybody => true,
            Principal::OwnAccount => self.effect == Effect::Deny,
            Principal::User(name) => name == question.user,
            Principal::Role(name) => question.roles.contains(name),
            Principal::Sns => question.topic.is_some(),
        };
        self.actions.contains(&question.action)
            && self.principals.iter().any(is_meant)
            && self.conditions.iter().all(|condition| condition.holds(question))
    }
}

impl Condition {
    fn holds(&self, question: &Question<'_>) -> bool {
        // Only messages from a topic have a source.
        let Some(topic) = question.topic else { return false };
        let actual = match self.key {
            Key::SourceArn => topic,
            Key::SourceAccount => question.account,
        };
        let fits = |value: &String| value == actual || self.has_wildcards && like(value, actual);
        self.values.iter().any(fits)
    }
}

/// Whether `text` matches `pattern`, where `*` matches any sequence and `?` any single byte.
fn like(pattern: &str, text: &str) -> bool {
    let (pattern, text) = (pattern.as_bytes(), text.as_bytes());
    let (mut in_pattern, mut in_text) = (0, 0);
    // Only the most recent `*` ever needs backtracking.
    let mut star = None;
    while in_text < text.len() {
        match (pattern.get(in_pattern), star) {
            (Some(b'*'), _) => {
                in_pattern += 1;
                star = Some((in_pattern, in_text));
            }
            (Some(&byte), _) if byte == b'?' || byte == text[in_text] => {
                (in_pattern, in_text) = (in_pattern + 1, in_text + 1);
            }
            (_, Some((after, taken))) => {
                (in_pattern, in_text) = (after, taken + 1);
                star = Some((in_pattern, in_text));
            }
            (_, None) => return false,
        }
    }
    pattern[in_pattern..].iter().all(|byte| *byte == b'*')
}

/// A cache of compiled policies, keyed by queue ID and settings version.
#[derive(Default)]
pub(crate) struct Policies(RwLock<HashMap<(u64, u64), Arc<Policy>>>);

impl Policies {
    pub(crate) fn of(&self, queue: &QueueInfo, options: &Options) -> Option<Arc<Policy>> {
        let text = queue.settings.labels.get(LABEL)?;
        let key = (queue.id, queue.settings_version);
        if let Some(known) = self.0.read().unwrap_or_else(PoisonError::into_inner).get(&key) {
            return Some(Arc::clone(known));
        }
        // Other protocols can set the label without validation. Fail closed.
        let policy = Arc::new(Policy::parse(text, &queue.name, options).unwrap_or_else(|why| {
            tracing::warn!(
                queue = queue.name,
                why,
                "invalid queue policy; denying all SQS requests"
            );
            Policy::denying_all()
        }));
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= CACHED_MAX {
            all.clear();
        }
        all.insert(key, Arc::clone(&policy));
        Some(policy)
    }
}
