//! Queue policies: who may do which action, beside what the cluster's rules say.
//!
//! A policy is kept as a label of its queue. `parse` compiles it, and refuses all that is not
//! evaluated here.

mod parse;
#[cfg(test)]
mod policy_test;

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};

use kontiki_broker::queues::QueueInfo;

pub(crate) use self::parse::one_or_many;
use crate::action::Sqs;
use crate::options::Options;

/// The label that has a queue's policy.
pub(crate) const LABEL: &str = kontiki_broker::exchanges::sns::POLICY_LABEL;
/// Compiled policies that are kept.
const CACHED_MAX: usize = 1_024;

/// What a statement does. A denial is the greater: it wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    Allow,
    Deny,
}

/// Who wants to do what.
pub(crate) struct Question<'a> {
    pub user: &'a str,
    pub roles: &'a [String],
    pub action: Sqs,
    /// The ARN of the topic that is to send.
    pub topic: Option<&'a str>,
    /// The account of all topics.
    pub account: &'a str,
}

/// The statements that are about one queue.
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
    /// As in AWS, allowing the queue's own account leaves the decision to that account's rules.
    OwnAccount,
    User(String),
    Role(String),
    Sns,
}

#[derive(Debug)]
struct Condition {
    key: Key,
    has_wildcards: bool,
    /// One of them has to match.
    values: Vec<String>,
}

#[derive(Debug, Clone, Copy)]
enum Key {
    SourceArn,
    SourceAccount,
}

impl Policy {
    /// `None`: no statement applies.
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
        // Only what a topic sends has a source.
        let Some(topic) = question.topic else { return false };
        let actual = match self.key {
            Key::SourceArn => topic,
            Key::SourceAccount => question.account,
        };
        let fits = |value: &String| value == actual || self.has_wildcards && like(value, actual);
        self.values.iter().any(fits)
    }
}

/// Whether a text matches a pattern in which `*` is any text and `?` any one byte.
fn like(pattern: &str, text: &str) -> bool {
    let (pattern, text) = (pattern.as_bytes(), text.as_bytes());
    let (mut in_pattern, mut in_text) = (0, 0);
    // Only the last star ever has to take more.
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

/// Compiled policies, by the id of the queue and the version of its settings.
#[derive(Default)]
pub(crate) struct Policies(RwLock<HashMap<(u64, u64), Arc<Policy>>>);

impl Policies {
    pub(crate) fn of(&self, queue: &QueueInfo, options: &Options) -> Option<Arc<Policy>> {
        let text = queue.settings.labels.get(LABEL)?;
        let key = (queue.id, queue.settings_version);
        if let Some(known) = self.0.read().unwrap_or_else(PoisonError::into_inner).get(&key) {
            return Some(Arc::clone(known));
        }
        // The label can be set over other protocols too. It may have been meant to deny.
        let policy = Arc::new(Policy::parse(text, &queue.name, options).unwrap_or_else(|why| {
            tracing::warn!(queue = queue.name, why, "an invalid policy denies all SQS requests");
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
