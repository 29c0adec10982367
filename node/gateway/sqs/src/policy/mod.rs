//! Queue policies, which allow or deny actions in addition to the cluster's access rules.
//!
//! A policy is stored in a label (free-form metadata) of its queue. `parse` compiles it and rejects
//! unsupported elements.

mod parse;
#[cfg(test)]
mod policy_test;

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};

use kontiki_broker::queues::QueueInfo;

pub(crate) use self::parse::one_or_many;
use crate::action::Sqs;
use crate::options::Options;

/// Key of the queue label (free-form metadata) that stores the queue's policy.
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
pub(crate) struct AccessRequest<'a> {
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
    Any,
    /// The AWS account that owns the queue. As in AWS, an `Allow` for it has no effect: the
    /// cluster's access rules still decide.
    OwnAccount,
    User(String),
    Role(String),
    Sns,
}

#[derive(Debug)]
struct Condition {
    key: ConditionKey,
    has_wildcards: bool,
    /// The values to compare with; the condition holds if any of them matches.
    values: Vec<String>,
}

#[derive(Debug, Clone, Copy)]
enum ConditionKey {
    SourceArn,
    SourceAccount,
}

impl Policy {
    /// Evaluates the policy. Returns `None` if no statement applies.
    pub(crate) fn evaluate(&self, request: &AccessRequest<'_>) -> Option<Effect> {
        self.0.iter().filter(|one| one.applies(request)).map(|one| one.effect).max()
    }

    fn deny_all() -> Self {
        let (principals, actions) = (vec![Principal::Any], Sqs::ALL.to_vec());
        Self(vec![Statement { effect: Effect::Deny, principals, actions, conditions: Vec::new() }])
    }
}

impl Statement {
    fn applies(&self, request: &AccessRequest<'_>) -> bool {
        let matches_principal = |principal: &Principal| match principal {
            Principal::Any => true,
            Principal::OwnAccount => self.effect == Effect::Deny,
            Principal::User(name) => name == request.user,
            Principal::Role(name) => request.roles.contains(name),
            Principal::Sns => request.topic.is_some(),
        };
        self.actions.contains(&request.action)
            && self.principals.iter().any(matches_principal)
            && self.conditions.iter().all(|condition| condition.holds(request))
    }
}

impl Condition {
    fn holds(&self, request: &AccessRequest<'_>) -> bool {
        // Every supported condition is about the sending SNS topic, so none holds for other
        // requests.
        let Some(topic) = request.topic else { return false };
        let actual = match self.key {
            ConditionKey::SourceArn => topic,
            ConditionKey::SourceAccount => request.account,
        };
        let matches_value =
            |value: &String| value == actual || self.has_wildcards && wildcard_match(value, actual);
        self.values.iter().any(matches_value)
    }
}

/// Whether `text` matches `pattern`, where `*` matches any sequence and `?` any single byte.
fn wildcard_match(pattern: &str, text: &str) -> bool {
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
pub(crate) struct PolicyCache(RwLock<HashMap<(u64, u64), Arc<Policy>>>);

impl PolicyCache {
    pub(crate) fn get_or_compile(
        &self,
        queue: &QueueInfo,
        options: &Options,
    ) -> Option<Arc<Policy>> {
        let text = queue.settings.labels.get(LABEL)?;
        let key = (queue.id, queue.settings_version);
        if let Some(cached) = self.0.read().unwrap_or_else(PoisonError::into_inner).get(&key) {
            return Some(Arc::clone(cached));
        }
        // A policy that was stored through another protocol was not validated. If it is invalid,
        // deny all requests.
        let policy = Arc::new(Policy::parse(text, &queue.name, options).unwrap_or_else(|why| {
            tracing::warn!(
                queue = queue.name,
                why,
                "invalid queue policy; denying all SQS requests"
            );
            Policy::deny_all()
        }));
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= CACHED_MAX {
            all.clear();
        }
        all.insert(key, Arc::clone(&policy));
        Some(policy)
    }
}
