//! The conditions of a policy statement: the supported operators and keys, with IAM's rules for a
//! key that a request does not have.

use super::{AccessRequest, wildcard_match};

#[derive(Debug)]
pub(super) struct Condition {
    pub key: ConditionKey,
    /// Whether nodes that predate feature level 8 do not know the operator or the key.
    pub is_extended: bool,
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
        let is_extended =
            !matches!(operator, "ArnEquals" | "ArnLike" | "StringEquals" | "StringLike")
                || !matches!(key, ConditionKey::SourceArn | ConditionKey::SourceAccount);
        let if_absent = if_absent || required != plain;
        Ok(Self { key, is_extended, comparison, is_negated, if_absent, values })
    }

    /// Returns `None` if the cluster cannot evaluate the condition.
    pub(super) fn holds(&self, request: &AccessRequest<'_>) -> Option<bool> {
        let text = |is: bool| if is { "true" } else { "false" };
        let identities;
        let single = match self.key {
            ConditionKey::SourceArn => request.topic,
            ConditionKey::SourceAccount => request.topic.and(Some(request.account)),
            ConditionKey::SourceOwner => Some(request.account),
            ConditionKey::SecureTransport => Some(text(request.is_secure)),
            ConditionKey::PrincipalIsService => Some(text(request.topic.is_some())),
            ConditionKey::Protocol => request.endpoint.and(Some("sqs")),
            ConditionKey::Endpoint => request.endpoint,
            ConditionKey::UserName => request.topic.is_none().then_some(request.user),
            ConditionKey::PrincipalArn => None,
            ConditionKey::Unknown => return None,
        };
        let mut actual = Vec::from_iter(single);
        if self.key == ConditionKey::PrincipalArn && request.topic.is_none() {
            // Another account is a role here, so its users and roles cannot be told apart.
            let mut accounts = self.values.iter().filter_map(|arn| arn.split(':').nth(4));
            if accounts.any(|id| id != request.account && request.roles.iter().any(|it| it == id)) {
                return None;
            }
            identities = identity_arns(request);
            actual.extend(identities.iter().map(String::as_str));
        }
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

    /// Whether nodes that predate feature level 9 would find the condition invalid.
    pub(super) fn has_new_key(&self) -> bool {
        [ConditionKey::UserName, ConditionKey::PrincipalArn, ConditionKey::Unknown]
            .contains(&self.key)
    }
}

/// Returns the ARNs of the caller and of its roles. A user acts in all of its roles at once.
fn identity_arns(request: &AccessRequest<'_>) -> Vec<String> {
    let arn = |kind: &str, name: &str| format!("arn:aws:iam::{}:{kind}/{name}", request.account);
    let roles = request.roles.iter().map(|role| arn("role", role));
    roles.chain([arn("user", request.user)]).collect()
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
