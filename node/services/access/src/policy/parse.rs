//! Compiles a queue or topic policy. Unsupported elements are errors, because ignoring one could
//! allow more than the author intended.

use serde_json::Value;

use super::condition::Condition;
use super::{
    Account, Action, Effect, Policy, Principal, Service, Sns, Statement, actions_of, wildcard_match,
};

type Document = serde_json::Map<String, Value>;

/// The limits of SQS on the bytes and the statements of a policy.
const QUEUE_LIMITS: (usize, usize) = (8_192, 20);
/// The same limits of SNS.
const TOPIC_LIMITS: (usize, usize) = (30_720, 100);
/// The old name for the permission to get a topic's messages. Some default policies still have it.
const RECEIVE: &str = "sns:receive";
/// Actions that a topic policy may name, although no request is authorized by them.
const UNUSED_ACTIONS: [&str; 3] =
    [RECEIVE, "sns:getdataprotectionpolicy", "sns:putdataprotectionpolicy"];

impl Policy {
    /// Compiles the policy of the queue or topic `name`.
    pub fn parse(
        service: Service,
        text: &str,
        name: &str,
        account: Account<'_>,
    ) -> Result<Self, String> {
        let (bytes_max, statements_max) =
            if service == Service::Sqs { QUEUE_LIMITS } else { TOPIC_LIMITS };
        if text.len() > bytes_max {
            return Err(format!(
                "Policy of {} bytes exceeds the limit of {bytes_max} bytes",
                text.len()
            ));
        }
        let policy: Document = serde_json::from_str(text).map_err(|error| error.to_string())?;
        check_elements(&policy, &["Version", "Id", "Statement"])?;
        if policy.get("Version").is_some_and(|it| it != "2012-10-17" && it != "2008-10-17") {
            return Err("Version must be 2012-10-17 or 2008-10-17".to_owned());
        }
        let statements = one_or_many(policy.get("Statement").ok_or("Statement is missing")?);
        if statements.len() > statements_max {
            return Err(format!("At most {statements_max} statements are allowed"));
        }
        let mut compiled = Vec::new();
        for fields in statements {
            let fields = fields.as_object().ok_or("A statement must be an object")?;
            let statement = statement(fields, service, account)?;
            let resources =
                fields.get("Resource").map(|all| strings("Resource", all)).transpose()?;
            match matches_resource(resources, service, name, account.id) {
                Ok(true) => compiled.push(statement),
                Err(reason) if statement.effect == Effect::Deny => return Err(reason),
                // AWS accepts any text as a resource. Skipping an `Allow` cannot widen access.
                Ok(false) | Err(_) => {}
            }
        }
        Ok(Self { statements: compiled, is_invalid: false })
    }

    /// Returns the replacement for an invalid policy in other protocols. It denies everything to
    /// the users and roles, of any account, that are the `Principal` of a `Deny`.
    pub(super) fn deny_named(service: Service, text: &str) -> Self {
        let policy: Value = serde_json::from_str(text).unwrap_or_default();
        let denials = one_or_many(&policy["Statement"]).iter().filter(|it| it["Effect"] == "Deny");
        let arns = denials.flat_map(|it| one_or_many(&it["Principal"]["AWS"]));
        let named = |arn: &str| principal("AWS", arn, arn.split(':').nth(4)?);
        let named = arns.filter_map(|arn| named(arn.as_str()?));
        Self::deny(service, named.filter(Principal::is_user_or_role).collect())
    }
}

/// Whether `text` is the id of an AWS account.
pub fn is_account(text: &str) -> bool {
    text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the name of a service in actions and ARNs.
fn prefix(service: Service) -> &'static str {
    match service {
        Service::Sqs => "sqs",
        Service::Sns => "sns",
    }
}

fn statement(
    fields: &Document,
    service: Service,
    account: Account<'_>,
) -> Result<Statement, String> {
    check_elements(fields, &["Sid", "Effect", "Principal", "Action", "Resource", "Condition"])?;
    let field = |name: &str| fields.get(name).ok_or_else(|| format!("{name} is missing"));
    let effect = match field("Effect")?.as_str() {
        Some("Allow") => Effect::Allow,
        Some("Deny") => Effect::Deny,
        _ => return Err("Effect must be Allow or Deny".to_owned()),
    };
    // AWS accepts a statement without a principal. It allows nobody anything.
    let principals = match fields.get("Principal") {
        None if effect == Effect::Allow => Vec::new(),
        Some(_) | None => principals(field("Principal")?, account.id)?,
    };
    let conditions = fields.get("Condition").map(|all| conditions(all, account.region));
    Ok(Statement {
        effect,
        principals,
        actions: actions(field("Action")?, service, effect)?,
        conditions: conditions.transpose()?.unwrap_or_default(),
    })
}

/// Whether a policy statement's `Resource` matches `name`. The region in an ARN is ignored.
fn matches_resource(
    resources: Option<Vec<&str>>,
    service: Service,
    name: &str,
    account: &str,
) -> Result<bool, String> {
    let Some(resources) = resources else { return Ok(true) };
    let (own, service) = (format!("{account}:{name}"), prefix(service));
    let mut matches = false;
    for resource in resources {
        matches |= match resource.splitn(5, ':').collect::<Vec<_>>()[..] {
            ["*"] => true,
            ["arn", _, of, "*"] if of == service => true,
            // A `*` may stand for both the region and the account.
            ["arn", _, of, region, rest] if of == service => {
                wildcard_match(rest, &own) || region == "*" && wildcard_match(rest, name)
            }
            _ => return Err(format!("The resource {resource} is not an ARN of {service}")),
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
                     arn:aws:iam::{account}:user/NAME, arn:aws:iam::{account}:role/NAME, or a \
                     service such as sns.amazonaws.com"
                )
            })?);
        }
    }
    Ok(all)
}

fn principal(kind: &str, name: &str, own: &str) -> Option<Principal> {
    let (account, identity) = match (kind, name.strip_prefix("arn:aws:iam::")) {
        ("Service", _) if name.ends_with(".amazonaws.com") && !name.contains(['*', '?']) => {
            // SNS also has a name for each region.
            return Some(if name.starts_with("sns.") {
                Principal::Sns
            } else {
                Principal::OtherService
            });
        }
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

fn actions(value: &Value, service: Service, effect: Effect) -> Result<Vec<Action>, String> {
    let (known, prefix) = (actions_of(service), prefix(service));
    let mut all = Vec::new();
    for written in strings("Action", value)? {
        let pattern = written.to_lowercase();
        // The name of an action includes its batch form.
        let is_named = |action: &Action| {
            let name = format!("{prefix}:{}", action.name().to_lowercase());
            wildcard_match(&pattern, &name)
                || wildcard_match(&pattern, name.trim_end_matches("batch"))
        };
        let named: Vec<Action> = known.iter().copied().filter(is_named).collect();
        let names = |action: &str| service == Service::Sns && wildcard_match(&pattern, action);
        if named.is_empty() && !UNUSED_ACTIONS.into_iter().any(names) {
            let example = if service == Service::Sqs { "SendMessage" } else { "Publish" };
            return Err(format!(
                "{written} is not a valid policy action; expected an action such as \
                 {prefix}:{example}"
            ));
        }
        all.extend(named);
        all.extend(
            (effect == Effect::Deny && names(RECEIVE)).then_some(Action::Sns(Sns::Subscribe)),
        );
    }
    Ok(known.into_iter().filter(|action| all.contains(action)).collect())
}

fn conditions(value: &Value, region: &str) -> Result<Vec<Condition>, String> {
    let mut all = Vec::new();
    for (operator, keys) in value.as_object().ok_or("Condition must be an object")? {
        for (name, values) in keys.as_object().ok_or("A condition must be an object")? {
            // A boolean may be written without quotes, and so may a number that is compared as one.
            let is_numeric = operator.contains("Numeric") || operator.contains("Date");
            let is_bare = |it: &Value| it.is_boolean() || is_numeric && it.is_number();
            let quote =
                |it: &Value| if is_bare(it) { Value::from(it.to_string()) } else { it.clone() };
            let values = Value::Array(one_or_many(values).iter().map(quote).collect());
            all.push(Condition::new(operator, name, &strings(name, &values)?, region)?);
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
pub fn one_or_many(value: &Value) -> &[Value] {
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
