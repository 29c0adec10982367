//! Rules, and the question whether they give a user a right.

use kontiki_broker::access::{
    Decision, Kind, LoginKind, Question, ResourceNames, Right, Rights, Rule, RuleRow, RuleSubject,
    format_rule, rule_warning,
};
use kontiki_broker::{Error, Session};
use kontiki_definitions::Owned;
use serde::{Deserialize, Serialize};

use crate::list::ListQuery;
use crate::request::{ViewRequest, json};

/// Stands for all rights, including those that later releases add.
const ALL: &str = "all";
/// Stands for every kind of resource.
const ANY: &str = "any";

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Rule"))]
pub(in crate::views) struct Row<'a> {
    /// The rule in the syntax of the command line.
    name: String,
    number: String,
    allow: bool,
    /// A rule with neither a user nor a role applies to everybody.
    user: Option<&'a str>,
    role: Option<&'a str>,
    rights: Vec<&'static str>,
    kind: &'static str,
    /// A name, or a prefix followed by `*`.
    pattern: String,
    is_acl: bool,
    owner: Option<String>,
}

fn row<'a>(stored: &'a RuleRow, session: &Session) -> Row<'a> {
    let rule = &stored.rule;
    let (user, role) = match &rule.subject {
        RuleSubject::User(name) => (Some(name.as_str()), None),
        RuleSubject::Role(name) => (None, Some(name.as_str())),
        RuleSubject::AllUsers => (None, None),
    };
    let rights = Right::ALL.iter().filter(|right| rule.rights.has(**right)).map(|it| it.name());
    Row {
        name: format_rule(rule),
        number: stored.number.to_string(),
        allow: rule.allow,
        user,
        role,
        rights: if rule.rights == Rights::ALL { vec![ALL] } else { rights.collect() },
        kind: rule.kind.map_or(ANY, Kind::name),
        pattern: match &rule.names {
            ResourceNames::Exact(name) => name.clone(),
            ResourceNames::Prefix(prefix) => format!("{prefix}*"),
        },
        is_acl: stored.acl.is_some(),
        owner: Owned::Rule(stored).owner(session),
    }
}

/// Lists rules in the order of their creation.
pub(super) fn list(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    struct Params {
        /// Lists only the rules that apply to this user, directly or through a role.
        user: Option<String>,
        /// Lists only the rules of this role.
        role: Option<String>,
    }
    let (query, Params { user, role }) = (ListQuery::parse(request.query)?, request.params()?);
    let mut rules = match user {
        Some(user) => request.session.describe_user(&user)?.rules,
        None => request.session.list_rules()?,
    };
    if let Some(subject) = role.map(RuleSubject::Role) {
        rules.retain(|stored| stored.rule.subject == subject);
    }
    let rules: Vec<(String, &RuleRow)> =
        rules.iter().map(|stored| (format_rule(&stored.rule), &**stored)).collect();
    json(&query.select(
        rules.iter(),
        |(text, _)| text.as_str(),
        &[],
        |(_, stored)| row(stored, request.session),
    )?)
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Decision"))]
pub(in crate::views) struct DecisionView {
    is_allowed: bool,
    /// The kind of login that the decision is for.
    #[cfg_attr(test, ts(type = "'password' | 'access-key' | 'token' | 'certificate'"))]
    login: &'static str,
    reason: String,
}

pub(super) fn check(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    struct Params {
        user: String,
        right: String,
        kind: String,
        #[serde(default)]
        resource: String,
        login: Option<String>,
        /// The roles in a token, separated by commas.
        #[serde(default)]
        roles: String,
    }
    let Params { user, right, kind, resource, login, roles } = request.params()?;
    let (right, kind) = (parse_right(&right)?, parse_kind(&kind)?);
    let roles = roles.split(',').map(|role| role.trim().to_owned()).filter(|it| !it.is_empty());
    let logins = [
        ("password", LoginKind::Password),
        ("access-key", LoginKind::AccessKey),
        ("token", LoginKind::Token { roles: roles.collect() }),
        ("certificate", LoginKind::Certificate),
    ];
    let parse_login = |name: String| {
        let known = logins.iter().find(|(known, _)| *known == name).map(|it| it.1.clone());
        let expected = "password, access-key, token or certificate";
        known.ok_or_else(|| Error::invalid("login", quoted(&name), expected))
    };
    let login = login.map(parse_login).transpose()?;
    let question = Question { user: &user, login, right, kind, name: &resource };
    let Decision { is_allowed, login, reason } = request.session.check_permission(&question)?;
    let login = logins.iter().find(|(_, known)| *known == login).map_or("token", |it| it.0);
    json(&DecisionView { is_allowed, login, reason })
}

fn parse_right(name: &str) -> Result<Right, Error> {
    let expected = "read, browse, write, create, alter, delete or describe";
    Right::named(name).ok_or_else(|| Error::invalid("right", quoted(name), expected))
}

fn parse_kind(name: &str) -> Result<Kind, Error> {
    Kind::named(name).ok_or_else(|| {
        let names: Vec<&str> = Kind::ALL.iter().map(|kind| kind.name()).collect();
        Error::invalid("kind", quoted(name), &format!("one of {}", names.join(", ")))
    })
}

fn quoted(text: &str) -> String {
    format!("{:?}", format!("{text:.40}"))
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(in crate::views) struct AddedRule {
    number: String,
    existed: bool,
    warning: Option<String>,
}

pub(super) async fn add(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Subject {
        User(String),
        Role(String),
        Everybody,
    }
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Input {
        allow: bool,
        subject: Subject,
        rights: Vec<String>,
        kind: String,
        pattern: String,
    }
    let input: Input = request.input()?;
    let mut rights = Rights::default();
    for name in &input.rights {
        rights = if name == ALL { Rights::ALL } else { rights.with(parse_right(name)?) };
    }
    let rule = Rule {
        subject: match input.subject {
            Subject::User(name) => RuleSubject::User(name),
            Subject::Role(name) => RuleSubject::Role(name),
            Subject::Everybody => RuleSubject::AllUsers,
        },
        allow: input.allow,
        rights,
        kind: (input.kind != ANY).then(|| parse_kind(&input.kind)).transpose()?,
        names: match input.pattern.strip_suffix('*') {
            Some(prefix) => ResourceNames::Prefix(prefix.to_owned()),
            None => ResourceNames::Exact(input.pattern.clone()),
        },
    };
    let warning = rule_warning(&rule);
    let (number, existed) = request.session.add_rule(rule).await?;
    json(&AddedRule { number: number.to_string(), existed, warning })
}

pub(super) async fn delete(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Input {
        number: String,
    }
    let Input { number } = request.input()?;
    let Ok(number) = number.parse::<u64>() else {
        return Err(Error::invalid("number", quoted(&number), "the number of a rule"));
    };
    // Another operator may have deleted the rule since the page was loaded.
    let existed = match request.session.delete_rule(number).await {
        Ok(()) => true,
        Err(error) if error.kind == kontiki_broker::Kind::NotFound => false,
        Err(error) => return Err(error),
    };
    json(&serde_json::json!({ "existed": existed }))
}
