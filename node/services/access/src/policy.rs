//! The policies of SQS queues and SNS topics, which allow or deny actions in addition to the
//! cluster's access rules.
//!
//! A policy is stored in a label (free-form metadata) of its queue or exchange. The SQS gateway
//! evaluates it for each of its requests.
//!
//! * `parse`: compiles a policy, and rejects unsupported elements
//! * `action`: the table of actions; `condition`: the operators and keys
//! * `denials`: applies the denials for users and roles to the other protocols

mod action;
mod condition;
mod denials;
mod parse;
#[cfg(test)]
mod tests;

use kontiki_state::catalog::sns;

pub use self::action::{Action, Service, Sns, Sqs};
use self::condition::{Condition, ConditionKey};
pub(crate) use self::denials::{Denials, DenyingPolicies, PolicyIndex};
pub use self::parse::{is_account, one_or_many};
use crate::may_have_role;
use crate::roles::is_named;

/// Key of the queue label that stores the queue's policy.
pub const LABEL: &str = sns::POLICY_LABEL;
/// Key of the exchange label that stores a topic's policy.
pub const TOPIC_LABEL: &str = "sns.Policy";
/// The default of the setting `sqs.account`.
pub const ACCOUNT_DEFAULT: &str = "000000000000";

/// The account and the region in the ARNs of the cluster's queues and topics.
#[derive(Debug, Clone, Copy)]
pub struct Account<'a> {
    /// The account's 12 digits.
    pub id: &'a str,
    /// The region.
    pub region: &'a str,
}

/// The effect of a statement. `Deny` is ordered last, so that it takes precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// The request needs no rule.
    Allow,
    /// The request is refused.
    Deny,
}

/// The principal and action that a policy is evaluated for.
pub struct AccessRequest<'a> {
    /// The caller's name; empty for a delivery from SNS.
    pub user: &'a str,
    /// The caller's roles.
    pub roles: &'a [String],
    /// The action.
    pub action: Action,
    /// The ARN of the sending SNS topic, if any.
    pub topic: Option<&'a str>,
    /// The ARN of the queue that is being subscribed, if any.
    pub endpoint: Option<&'a str>,
    /// The account that owns all topics.
    pub account: &'a str,
    /// The value of `aws:SecureTransport`. `None` in other protocols, where neither it nor the
    /// endpoint is known.
    pub is_secure: Option<bool>,
}

/// The policy statements that apply to one queue or topic.
#[derive(Debug)]
pub struct Policy {
    statements: Vec<Statement>,
    /// Whether the stored text could not be compiled, so that the policy denies everything.
    pub is_invalid: bool,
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

impl Principal {
    fn is_user_or_role(&self) -> bool {
        matches!(self, Self::User(_) | Self::Role(_))
    }
}

impl Policy {
    /// Evaluates the policy. Returns `None` if no statement applies.
    pub fn evaluate(&self, request: &AccessRequest<'_>) -> Option<Effect> {
        // A condition that cannot be evaluated must never widen access.
        self.evaluate_favoring(request, Effect::Deny)
    }

    /// A condition that cannot be evaluated holds only in statements with the effect `favored`.
    fn evaluate_favoring(&self, request: &AccessRequest<'_>, favored: Effect) -> Option<Effect> {
        let applying = self.statements.iter().filter(|one| one.applies(request, favored));
        applying.map(|one| one.effect).max()
    }

    /// Evaluates a queue's policy for a delivery from the topic with this ARN.
    pub fn evaluate_delivery(&self, topic: &str, account: &str) -> Option<Effect> {
        self.evaluate(&Self::delivery(topic, account))
    }

    /// Whether a delivery from this topic depends on a condition that cannot be evaluated.
    pub fn is_undecided(&self, topic: &str, account: &str) -> bool {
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
            is_secure: Some(true),
        }
    }

    /// Whether a queue's policy lists the topics or other sources that may send.
    pub fn names_sources(&self) -> bool {
        self.statements.iter().any(|one| {
            one.effect == Effect::Allow
                && one.actions.contains(&Action::Sqs(Sqs::SendMessage))
                && (one.has_condition_on(ConditionKey::SourceArn)
                    || one.principals.iter().any(|it| matches!(it, Principal::Sns)))
        })
    }

    /// Returns the replacement for a stored policy that is invalid.
    pub fn deny_all(service: Service) -> Self {
        Self::deny(service, vec![Principal::Any])
    }

    fn deny(service: Service, principals: Vec<Principal>) -> Self {
        let actions = actions_of(service);
        let deny = Statement { effect: Effect::Deny, principals, actions, conditions: Vec::new() };
        Self { statements: vec![deny], is_invalid: true }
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
            Principal::User(name) if self.effect == Effect::Deny => {
                is_named(request.user, request.roles, name)
            }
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
