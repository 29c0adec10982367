//! The conditions of a policy statement: the supported operators and keys, with IAM's rules for a
//! key that a request does not have.

use super::{AccessRequest, wildcard_match};
use crate::claims::{DENY_ONLY, OTHER_USER, UNKNOWN_ROLES};
use crate::roles::{self, CERTIFICATE, certificate_user};

#[derive(Debug)]
pub(super) struct Condition {
    pub key: ConditionKey,
    comparison: Comparison,
    is_negated: bool,
    /// The result for a request without the key.
    if_absent: bool,
    /// The values to compare with; the comparison succeeds if any of them matches.
    values: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ConditionKey {
    SourceArn,
    SourceAccount,
    SourceOwner,
    SecureTransport,
    PrincipalIsService,
    Protocol,
    Endpoint,
    UserName,
    PrincipalArn,
    /// A key such as `aws:PrincipalOrgID`, or a comparison of numbers, dates or IP addresses.
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Exact,
    IgnoreCase,
    Wildcard,
    Bool,
    /// Compares whether the key is absent.
    Null,
}

const KEYS: [(&str, ConditionKey); 9] = [
    ("aws:SourceArn", ConditionKey::SourceArn),
    ("aws:SourceAccount", ConditionKey::SourceAccount),
    ("aws:SourceOwner", ConditionKey::SourceOwner),
    ("aws:SecureTransport", ConditionKey::SecureTransport),
    ("aws:PrincipalIsAWSService", ConditionKey::PrincipalIsService),
    ("aws:username", ConditionKey::UserName),
    ("aws:PrincipalArn", ConditionKey::PrincipalArn),
    ("sns:Protocol", ConditionKey::Protocol),
    ("sns:Endpoint", ConditionKey::Endpoint),
];

impl Condition {
    /// Compiles a condition. `region` replaces the region of ARNs, because requests may use any.
    pub(super) fn new(
        operator: &str,
        name: &str,
        values: &[&str],
        region: &str,
    ) -> Result<Self, String> {
        let unsupported = || format!("{operator} is not a condition operator of IAM");
        if !name.contains(':') {
            return Err(format!("The condition key {name} needs a prefix such as aws:"));
        }
        let known = KEYS.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        let mut key = known.map_or(ConditionKey::Unknown, |(_, key)| key);
        let (qualifier, plain) = operator.split_once(':').unwrap_or(("", operator));
        let required = plain.strip_suffix("IfExists").unwrap_or(plain);
        let (comparison, is_negated) = match required {
            "StringEquals" => (Comparison::Exact, false),
            "StringNotEquals" => (Comparison::Exact, true),
            "StringEqualsIgnoreCase" => (Comparison::IgnoreCase, false),
            "StringNotEqualsIgnoreCase" => (Comparison::IgnoreCase, true),
            "StringLike" | "ArnEquals" | "ArnLike" => (Comparison::Wildcard, false),
            "StringNotLike" | "ArnNotEquals" | "ArnNotLike" => (Comparison::Wildcard, true),
            "Bool" => (Comparison::Bool, false),
            "Null" if operator == "Null" => (Comparison::Null, false),
            _ if is_unevaluated_operator(required) => {
                key = ConditionKey::Unknown;
                (Comparison::Exact, false)
            }
            _ => return Err(unsupported()),
        };
        let if_absent = match qualifier {
            "" => is_negated,
            "ForAnyValue" => false,
            "ForAllValues" => true,
            _ => return Err(unsupported()),
        };
        let is_bool = |value: &&str| ["true", "false"].contains(&value.to_lowercase().as_str());
        if matches!(comparison, Comparison::Bool | Comparison::Null) && !values.iter().all(is_bool)
        {
            return Err(format!("The condition {operator} {name} must be true or false"));
        }
        let values = values.iter().map(|value| in_region(value, region)).collect();
        let if_absent = if_absent || required != plain;
        Ok(Self { key, comparison, is_negated, if_absent, values })
    }

    /// Returns `None` if the cluster cannot evaluate the condition.
    pub(super) fn holds(&self, request: &AccessRequest<'_>) -> Option<bool> {
        let text = |is: bool| if is { "true" } else { "false" };
        let single = match self.key {
            ConditionKey::SourceArn => request.topic,
            ConditionKey::SourceAccount => request.topic.and(Some(request.account)),
            ConditionKey::SourceOwner => Some(request.account),
            ConditionKey::SecureTransport => Some(text(request.is_secure?)),
            ConditionKey::PrincipalIsService => Some(text(request.topic.is_some())),
            ConditionKey::Protocol | ConditionKey::Endpoint if request.is_secure.is_none() => {
                return None;
            }
            ConditionKey::Protocol => request.endpoint.and(Some("sqs")),
            ConditionKey::Endpoint => request.endpoint,
            ConditionKey::UserName | ConditionKey::PrincipalArn => None,
            ConditionKey::Unknown => return None,
        };
        let is_caller = self.is_on_caller() && request.topic.is_none();
        let identities = if is_caller { self.identities(request)? } else { Vec::new() };
        let mut actual =
            Vec::from_iter(single.into_iter().chain(identities.iter().map(String::as_str)));
        if self.comparison == Comparison::Null {
            actual = vec![text(actual.is_empty())];
        } else if actual.is_empty() {
            return Some(self.if_absent);
        }
        let matches = |value: &String| {
            actual.iter().any(|actual| match self.comparison {
                Comparison::Exact => value == actual,
                Comparison::Wildcard => wildcard_match(value, actual),
                Comparison::IgnoreCase | Comparison::Bool | Comparison::Null => {
                    value.eq_ignore_ascii_case(actual)
                }
            })
        };
        Some(self.values.iter().any(matches) != self.is_negated)
    }

    fn is_on_caller(&self) -> bool {
        matches!(self.key, ConditionKey::UserName | ConditionKey::PrincipalArn)
    }

    /// Whether the condition selects or excludes particular users or roles.
    pub(super) fn names_callers(&self) -> bool {
        self.is_on_caller() && self.comparison != Comparison::Null
    }

    /// Returns the caller's names, or the ARNs of the caller and of its roles; `None` if they are
    /// unknown. A user acts in all of its roles at once.
    ///
    /// Tokens and certificates meet only denials. A name or role that such a client may merely
    /// have counts where it is denied, but not where it is exempt.
    fn identities(&self, request: &AccessRequest<'_>) -> Option<Vec<String>> {
        let (has, is_wide) = (|marker| roles::has(request.roles, marker), !self.is_negated);
        let own = if is_wide || !has(OTHER_USER) { request.user } else { OTHER_USER };
        let mut users = vec![own.to_owned()];
        users.extend(has(CERTIFICATE).then(|| certificate_user(request.user)));
        if self.key == ConditionKey::UserName {
            return Some(users);
        }
        // Another account is a role here, so its users and roles cannot be told apart.
        let mut accounts = self.values.iter().filter_map(|arn| arn.split(':').nth(4));
        let names_roles = self.values.iter().any(|arn| !arn.contains(":user/"));
        if accounts.any(|id| id != request.account && has(id))
            || is_wide && names_roles && has(UNKNOWN_ROLES)
        {
            return None;
        }
        let arn =
            |kind: &str, name: &str| format!("arn:aws:iam::{}:{kind}/{name}", request.account);
        let roles = request.roles.iter().filter_map(|role| match role.strip_prefix(DENY_ONLY) {
            Some(role) => is_wide.then_some(role),
            None => {
                (![CERTIFICATE, OTHER_USER, UNKNOWN_ROLES].contains(&&**role)).then_some(&**role)
            }
        });
        let users = users.iter().map(|user| arn("user", user));
        Some(roles.map(|role| arn("role", role)).chain(users).collect())
    }
}

fn is_unevaluated_operator(operator: &str) -> bool {
    const RELATIONS: [&str; 6] =
        ["Equals", "NotEquals", "LessThan", "LessThanEquals", "GreaterThan", "GreaterThanEquals"];
    let relation = operator.strip_prefix("Numeric").or_else(|| operator.strip_prefix("Date"));
    relation.is_some_and(|relation| RELATIONS.contains(&relation))
        || ["IpAddress", "NotIpAddress", "BinaryEquals"].contains(&operator)
}

/// Returns an ARN as this cluster spells it. Other values are unchanged.
fn in_region(value: &str, region: &str) -> String {
    match value.splitn(5, ':').collect::<Vec<_>>()[..] {
        ["arn", _, "iam", "", rest] => format!("arn:aws:iam::{rest}"),
        ["arn", _, service, named, rest] if !named.contains('*') => {
            format!("arn:aws:{service}:{region}:{rest}")
        }
        _ => value.to_owned(),
    }
}
