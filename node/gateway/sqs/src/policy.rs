//! Queue and topic policies, which allow or deny actions in addition to the cluster's access rules.
//!
//! A policy is stored in a label (free-form metadata) of its queue or exchange. `parse` compiles it
//! and rejects unsupported elements; `condition` has the operators and keys.

mod condition;
mod parse;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, PoisonError, RwLock, Weak};

use kontiki_broker::FeatureLevel;
use kontiki_broker::access::may_have_role;
use kontiki_broker::exchanges::{Exchange, sns};
use kontiki_broker::queues::{QueueInfo, QueueSettings};

use self::condition::{Condition, ConditionKey};
pub(crate) use self::parse::one_or_many;
use crate::action::{Action, Service, Sns, Sqs};
use crate::options::Options;

/// Key of the queue label (free-form metadata) that stores the queue's policy.
pub(crate) const LABEL: &str = sns::POLICY_LABEL;
/// Key of the exchange label that stores a topic's policy.
pub(crate) const TOPIC_LABEL: &str = "sns.Policy";
/// Maximum number of cached topic policies.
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
    pub action: Action,
    /// The ARN of the sending SNS topic, if any.
    pub topic: Option<&'a str>,
    /// The ARN of the queue that is being subscribed, if any.
    pub endpoint: Option<&'a str>,
    /// The account that owns all topics.
    pub account: &'a str,
    /// The value of `aws:SecureTransport`.
    pub is_secure: bool,
}

/// The policy statements that apply to one queue or topic.
#[derive(Debug)]
pub(crate) struct Policy {
    statements: Vec<Statement>,
    /// Whether the stored text could not be compiled, so that the policy denies everything.
    pub is_invalid: bool,
    /// Whether nodes that predate feature level 8 would ignore the policy or find it invalid.
    is_extended: bool,
    /// The same for feature level 9.
    has_new_keys: bool,
}

#[derive(Debug)]
struct Statement {
    effect: Effect,
    principals: Vec<Principal>,
    actions: Vec<Action>,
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
    /// An AWS service other than SNS, which never makes a request to the cluster.
    OtherService,
}

impl Policy {
    /// Evaluates the policy. Returns `None` if no statement applies.
    pub(crate) fn evaluate(&self, request: &AccessRequest<'_>) -> Option<Effect> {
        // A condition that cannot be evaluated must never widen access.
        self.evaluate_favoring(request, Effect::Deny)
    }

    /// A condition that cannot be evaluated holds only in statements with the effect `favored`.
    fn evaluate_favoring(&self, request: &AccessRequest<'_>, favored: Effect) -> Option<Effect> {
        let applying = self.statements.iter().filter(|one| one.applies(request, favored));
        applying.map(|one| one.effect).max()
    }

    /// Evaluates a queue's policy for a delivery from the topic with this ARN.
    pub(crate) fn evaluate_delivery(&self, topic: &str, account: &str) -> Option<Effect> {
        self.evaluate(&Self::delivery(topic, account))
    }

    /// Whether a delivery from this topic depends on a condition that cannot be evaluated.
    pub(crate) fn is_undecided(&self, topic: &str, account: &str) -> bool {
        let request = Self::delivery(topic, account);
        self.evaluate_favoring(&request, Effect::Allow) != self.evaluate(&request)
    }

    fn delivery<'a>(topic: &'a str, account: &'a str) -> AccessRequest<'a> {
        AccessRequest {
            user: "",
            roles: &[],
            action: Action::Sqs(Sqs::SendMessage),
            topic: Some(topic),
            endpoint: None,
            account,
            is_secure: true,
        }
    }

    /// Whether a queue's policy lists the topics or other sources that may send.
    pub(crate) fn names_sources(&self) -> bool {
        self.statements.iter().any(|one| {
            one.effect == Effect::Allow
                && one.actions.contains(&Action::Sqs(Sqs::SendMessage))
                && (one.has_condition_on(ConditionKey::SourceArn)
                    || one.principals.iter().any(|it| matches!(it, Principal::Sns)))
        })
    }

    /// Returns the feature level that all nodes need to evaluate the policy, if any.
    pub(crate) fn feature_level(&self) -> Option<FeatureLevel> {
        let extended = self.is_extended.then_some(FeatureLevel::SNS_TOPICS);
        self.has_new_keys.then_some(FeatureLevel::POLICY_KEYS).or(extended)
    }

    fn deny_all(service: Service) -> Self {
        let (principals, actions) = (vec![Principal::Any], actions_of(service));
        let deny = Statement { effect: Effect::Deny, principals, actions, conditions: Vec::new() };
        Self { statements: vec![deny], is_invalid: true, is_extended: false, has_new_keys: false }
    }
}

fn actions_of(service: Service) -> Vec<Action> {
    match service {
        Service::Sqs => Sqs::ALL.iter().copied().map(Action::Sqs).collect(),
        Service::Sns => Sns::ALL.iter().copied().map(Action::Sns).collect(),
    }
}

impl Statement {
    fn applies(&self, request: &AccessRequest<'_>, favored: Effect) -> bool {
        let matches_principal = |principal: &Principal| match principal {
            // `*` limited by `aws:SourceOwner`, as in the default policy of a topic, means the own
            // account. It must not give every user access.
            Principal::Any => {
                self.effect == Effect::Deny
                    || request.topic.is_some()
                    || !self.has_condition_on(ConditionKey::SourceOwner)
            }
            // A delivery has no user: SNS is not part of the account.
            Principal::OwnAccount => self.effect == Effect::Deny && !request.user.is_empty(),
            Principal::User(name) => name == request.user,
            Principal::Role(name) if self.effect == Effect::Deny => {
                may_have_role(request.roles, name)
            }
            Principal::Role(name) => request.roles.contains(name),
            Principal::Sns => request.topic.is_some(),
            Principal::OtherService => false,
        };
        let holds = |it: &Condition| it.holds(request).unwrap_or(self.effect == favored);
        self.actions.contains(&request.action)
            && self.principals.iter().any(matches_principal)
            && self.conditions.iter().all(holds)
    }

    fn has_condition_on(&self, key: ConditionKey) -> bool {
        self.conditions.iter().any(|condition| condition.key == key)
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

/// A topic's compiled policy, and the version of the exchange that it was compiled from.
type TopicPolicy = (Arc<Exchange>, Arc<Policy>);

/// A queue's compiled policy, and the settings that it was compiled from.
type QueuePolicy = (Weak<QueueSettings>, Arc<Policy>);

/// A cache of compiled policies.
#[derive(Default)]
pub(crate) struct PolicyCache {
    /// By queue ID, settings version and creation time. It has room for all current policies,
    /// because each publish needs those of all subscribed queues.
    queues: RwLock<HashMap<(u64, u64, i64), QueuePolicy>>,
    /// By exchange name.
    topics: RwLock<HashMap<String, TopicPolicy>>,
}

impl PolicyCache {
    /// Returns the policy of a queue, if it has one.
    pub(crate) fn get_or_compile(
        &self,
        queue: &QueueInfo,
        options: &Options,
    ) -> Option<Arc<Policy>> {
        let text = queue.settings.labels.get(LABEL)?;
        // A restored queue can have the id and the version of a deleted one.
        let key = (queue.id, queue.settings_version, queue.created_ms);
        if let Some((_, cached)) =
            self.queues.read().unwrap_or_else(PoisonError::into_inner).get(&key)
        {
            return Some(Arc::clone(cached));
        }
        let policy = compile_stored(text, Service::Sqs, &queue.name, options);
        let mut all = self.queues.write().unwrap_or_else(PoisonError::into_inner);
        if all.len() == all.capacity() {
            all.retain(|_, (settings, _)| settings.strong_count() > 0);
        }
        all.insert(key, (Arc::downgrade(&queue.settings), Arc::clone(&policy)));
        Some(policy)
    }

    /// Returns the policy of the topic that `exchange` represents, if it has one.
    pub(crate) fn of_topic(
        &self,
        exchange: &Arc<Exchange>,
        options: &Options,
    ) -> Option<Arc<Policy>> {
        let text = exchange.labels.get(TOPIC_LABEL)?;
        if let Some((version, cached)) =
            self.topics.read().unwrap_or_else(PoisonError::into_inner).get(&exchange.name)
            && Arc::ptr_eq(version, exchange)
        {
            return Some(Arc::clone(cached));
        }
        let name = exchange.name.strip_prefix(sns::EXCHANGE_PREFIX)?;
        let policy = compile_stored(text, Service::Sns, name, options);
        insert(&self.topics, exchange.name.clone(), (Arc::clone(exchange), Arc::clone(&policy)));
        Some(policy)
    }
}

/// A policy that was stored through another protocol was not validated. If it is invalid, it denies
/// all requests.
fn compile_stored(text: &str, service: Service, name: &str, options: &Options) -> Arc<Policy> {
    Arc::new(Policy::parse_for(service, text, name, options).unwrap_or_else(|why| {
        tracing::warn!(?service, resource = name, why, "invalid policy; denying all requests");
        Policy::deny_all(service)
    }))
}

fn insert<K: Eq + Hash, V>(cache: &RwLock<HashMap<K, V>>, key: K, value: V) {
    let mut all = cache.write().unwrap_or_else(PoisonError::into_inner);
    if all.len() >= CACHED_MAX {
        all.clear();
    }
    all.insert(key, value);
}
