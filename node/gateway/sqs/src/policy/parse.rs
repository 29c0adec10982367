//! Compiles a queue policy. Unsupported elements are errors, because ignoring a condition would
//! allow more than the author intended.

use serde_json::Value;

use super::{Condition, ConditionKey, Effect, Policy, Principal, Statement, wildcard_match};
use crate::action::Sqs;
use crate::names::is_account;
use crate::options::Options;
use crate::wire::json::{self, Document};

/// The policy limits of SQS.
const BYTES_MAX: usize = 8_192;
const STATEMENTS_MAX: usize = 20;

impl Policy {
    /// Compiles the policy of `queue`. The error is a message for the client.
    pub(crate) fn parse(text: &str, queue: &str, options: &Options) -> Result<Self, String> {
        if text.len() > BYTES_MAX {
            return Err(format!(
                "Policy of {} bytes exceeds the limit of {BYTES_MAX} bytes",
                text.len()
            ));
        }
        let policy = json::parse_document(text)?;
        check_elements(&policy, &["Version", "Id", "Statement"])?;
        if policy.get("Version").is_some_and(|it| it != "2012-10-17" && it != "2008-10-17") {
            return Err("Version must be 2012-10-17 or 2008-10-17".to_owned());
        }
        let statements = one_or_many(policy.get("Statement").ok_or("Statement is missing")?);
        if statements.len() > STATEMENTS_MAX {
            return Err(format!("At most {STATEMENTS_MAX} statements are allowed"));
        }
        let mut compiled = Vec::new();
        for fields in statements {
            let fields = fields.as_object().ok_or("A statement must be an object")?;
            let statement = statement(fields, &options.account)?;
            if matches_resource(fields.get("Resource"), queue, &options.account)? {
                compiled.push(statement);
            }
        }
        Ok(Self(compiled))
    }
}

fn statement(fields: &Document, account: &str) -> Result<Statement, String> {
    check_elements(fields, &["Sid", "Effect", "Principal", "Action", "Resource", "Condition"])?;
    let field = |name: &str| fields.get(name).ok_or_else(|| format!("{name} is missing"));
    let effect = match field("Effect")?.as_str() {
        Some("Allow") => Effect::Allow,
        Some("Deny") => Effect::Deny,
        _ => return Err("Effect must be Allow or Deny".to_owned()),
    };
    Ok(Statement {
        effect,
        principals: principals(field("Principal")?, account)?,
        actions: actions(field("Action")?)?,
        conditions: fields.get("Condition").map_or(Ok(Vec::new()), conditions)?,
    })
}

/// Whether a policy statement's `Resource` matches `queue`. The region in an ARN is ignored.
fn matches_resource(resources: Option<&Value>, queue: &str, account: &str) -> Result<bool, String> {
    let Some(resources) = resources else { return Ok(true) };
    let own = format!("{account}:{queue}");
    let mut matches = false;
    for resource in strings("Resource", resources)? {
        matches |= match resource.splitn(5, ':').collect::<Vec<_>>()[..] {
            ["*"] | ["arn", _, "sqs", "*"] => true,
            ["arn", _, "sqs", _, rest] => wildcard_match(rest, &own),
            _ => return Err(format!("The resource {resource} is not a queue ARN")),
        };
    }
    Ok(matches)
}

fn principals(value: &Value, account: &str) -> Result<Vec<Principal>, String> {
    if value == "*" {
        return Ok(vec![Principal::Any]);
    }
    let mut all = Vec::new();
    for (kind, names) in value.as_object().ok_or("Principal must be * or an object")? {
        for name in strings("Principal", names)? {
            all.push(principal(kind, name, account).ok_or_else(|| {
                format!(
                    "The principal {kind} {name} is not supported: use *, an account, \
                     arn:aws:iam::{account}:user/NAME, arn:aws:iam::{account}:role/NAME, or the \
                     service sns.amazonaws.com"
                )
            })?);
        }
    }
    Ok(all)
}

fn principal(kind: &str, name: &str, own: &str) -> Option<Principal> {
    let (account, identity) = match (kind, name.strip_prefix("arn:aws:iam::")) {
        ("Service", _) if name == "sns.amazonaws.com" => return Some(Principal::Sns),
        ("AWS", _) if name == "*" => return Some(Principal::Any),
        ("AWS", Some(rest)) if !rest.contains(['*', '?']) => rest.split_once(':')?,
        ("AWS", None) => (name, "root"),
        _ => return None,
    };
    match (identity.split_once('/'), account == own) {
        (Some(("user", name)), true) => Some(Principal::User(name.to_owned())),
        (Some(("role", name)), true) => Some(Principal::Role(name.to_owned())),
        (None, true) if identity == "root" => Some(Principal::OwnAccount),
        // A cluster has only one AWS account. Treat any other account id as the name of a role.
        (None, false) if identity == "root" && is_account(account) => {
            Some(Principal::Role(account.to_owned()))
        }
        _ => None,
    }
}

fn actions(value: &Value) -> Result<Vec<Sqs>, String> {
    let patterns = strings("Action", value)?;
    let names = |pattern: &str, action: &Sqs| {
        wildcard_match(
            &pattern.to_lowercase(),
            &format!("sqs:{}", action.permission().to_lowercase()),
        )
    };
    let is_unknown = |pattern: &&&str| !Sqs::ALL.iter().any(|action| names(pattern, action));
    if let Some(unknown) = patterns.iter().find(is_unknown) {
        return Err(format!(
            "{unknown} is not a valid policy action; expected an action such as sqs:SendMessage"
        ));
    }
    let is_named = |action: &Sqs| patterns.iter().any(|pattern| names(pattern, action));
    Ok(Sqs::ALL.iter().copied().filter(is_named).collect())
}

fn conditions(value: &Value) -> Result<Vec<Condition>, String> {
    let mut all = Vec::new();
    for (operator, keys) in value.as_object().ok_or("Condition must be an object")? {
        for (name, values) in keys.as_object().ok_or("A condition must be an object")? {
            let unsupported = || {
                format!(
                    "The condition {operator} {name} is not supported: use ArnEquals, ArnLike, \
                     StringEquals or StringLike on aws:SourceArn or aws:SourceAccount"
                )
            };
            let has_wildcards = match operator.as_str() {
                "ArnEquals" | "ArnLike" | "StringLike" => true,
                "StringEquals" => false,
                _ => return Err(unsupported()),
            };
            let key = match name.to_lowercase().as_str() {
                "aws:sourcearn" => ConditionKey::SourceArn,
                "aws:sourceaccount" => ConditionKey::SourceAccount,
                _ => return Err(unsupported()),
            };
            let values = strings(name, values)?.into_iter().map(str::to_owned).collect();
            all.push(Condition { key, has_wildcards, values });
        }
    }
    Ok(all)
}

fn check_elements(fields: &Document, known: &[&str]) -> Result<(), String> {
    match fields.keys().find(|name| !known.contains(&name.as_str())) {
        Some(name) => {
            Err(format!("{name} is not supported (supported elements: {})", known.join(", ")))
        }
        None => Ok(()),
    }
}

/// Returns `value` as a list: policies allow a single element in place of any list.
pub(crate) fn one_or_many(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn strings<'a>(name: &str, value: &'a Value) -> Result<Vec<&'a str>, String> {
    let all: Option<Vec<&str>> = one_or_many(value).iter().map(Value::as_str).collect();
    let all = all.filter(|all| !all.is_empty());
    let all = all.ok_or_else(|| format!("{name} must be one or more strings"))?;
    if all.iter().any(|text| text.contains("${")) {
        return Err(format!("Variables in {name} are not supported"));
    }
    Ok(all)
}
