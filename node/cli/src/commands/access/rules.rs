//! `kontiki rule`: access rules that allow or deny operations on resources.

use std::convert::Infallible;

use clap::{Args, Subcommand, ValueEnum};
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};

use crate::commands::topic::print_result;
use crate::commands::{CommandError, Globals, output};

/// Subcommands of `kontiki rule`.
#[derive(Debug, Subcommand)]
pub enum RuleCommand {
    /// Add a rule that allows access
    ///
    /// Example: kontiki rule allow ann read,write topic 'orders.*'
    Allow(RuleArgs),
    /// Add a rule that denies access; deny rules take precedence over allow rules
    Deny(RuleArgs),
    /// Check whether a login has a permission, and say why; a denial exits with status 4
    ///
    /// The node decides as it would for such a client.
    ///
    /// Example: kontiki rule check ann write queue jobs --login token --role crew
    Check(CheckArgs),
    /// List rules and their ids
    List,
    /// Delete a rule
    Delete {
        /// Rule id, as shown by `rule list`
        number: u64,
    },
}

/// Arguments of `rule allow` and `rule deny`.
#[derive(Debug, Args)]
pub struct RuleArgs {
    /// Principal that the rule applies to: a user name, user:NAME, role:NAME, or everybody
    #[arg(value_parser = who)]
    who: Who,
    /// Comma-separated permissions: read (includes receive), write (includes send and publish),
    /// browse (see contents without consuming), create, alter, delete, describe, or all
    #[arg(value_parser = rights)]
    rights: Rights,
    /// Resource type; `any` includes the types `cluster` and `access` only if NAME is '*'
    #[arg(value_enum)]
    kind: Kind,
    /// Resource name, or a prefix followed by *, such as 'orders.*'
    #[arg(default_value = "*")]
    name: String,
}

/// Arguments of `rule check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// User name, or the name in the token or certificate
    #[arg(value_name = "USER")]
    principal: String,
    /// Permission, except `all`
    #[arg(value_enum)]
    right: Right,
    /// Resource type, except `any`
    #[arg(value_enum)]
    kind: Kind,
    /// Resource name, except for `cluster` and `access`; the queue `orders` of the virtual host
    /// `shop` is vhost:shop:orders
    name: Option<String>,
    /// Kind of login [default: the user's own credential, or a token with --role]
    #[arg(long, value_enum)]
    login: Option<Login>,
    /// Role in the token (repeatable)
    #[arg(long = "role", value_name = "ROLE")]
    roles: Vec<String>,
}

/// The user or role that a rule applies to. `None` means all users.
type Who = Option<v1::rule::Who>;

fn who(text: &str) -> Result<Who, Infallible> {
    Ok(match text.split_once(':') {
        None if text == "everybody" => None,
        Some((prefix, name)) if prefix.eq_ignore_ascii_case("role") => {
            Some(v1::rule::Who::Role(name.to_owned()))
        }
        Some((prefix, name)) if prefix.eq_ignore_ascii_case("user") => {
            Some(v1::rule::Who::User(name.to_owned()))
        }
        Some(_) | None => Some(v1::rule::Who::User(text.to_owned())),
    })
}

/// A comma-separated list of permissions.
#[derive(Debug, Clone)]
struct Rights(Vec<Right>);

fn rights(text: &str) -> Result<Rights, String> {
    let one = |word: &str| {
        let known = Right::from_str(word.trim(), true);
        known.map_err(|_| format!("unknown permission {word:?}: see --help for valid values"))
    };
    text.split(',').map(one).collect::<Result<_, _>>().map(Rights)
}

macro_rules! wire {
    ($(#[$meta:meta])* $name:ident as $wire:ident { $($variant:ident $from:ident,)* }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
        enum $name { $($variant,)* }

        impl $name {
            const ALL: &[(Self, v1::$wire)] = &[$((Self::$variant, v1::$wire::$from),)*];

            fn wire(self) -> v1::$wire {
                match self {
                    $(Self::$variant => v1::$wire::$from,)*
                }
            }

            /// Returns the command-line name of a protobuf enum value.
            fn shown(wire: v1::$wire) -> String {
                let known = Self::ALL.iter().find(|(_, other)| *other == wire);
                let name = known.and_then(|(one, _)| one.to_possible_value());
                name.map_or_else(|| "?".to_owned(), |name| name.get_name().to_owned())
            }
        }
    };
}

wire! {
    /// A permission.
    Right as Right {
        Read Read, Write Write, Create Create, Alter Alter, Delete Delete, Describe Describe,
        Browse Browse, All All,
    }
}

wire! {
    /// A resource type.
    Kind as ResourceKind {
        Topic Topic, Queue Queue, Exchange Exchange, Subscription Subscription, Group Group,
        Transaction Transaction, Subject Subject, Cluster Cluster, Access Access, Any Unspecified,
    }
}

wire! {
    /// A kind of login.
    Login as LoginKind {
        Password Password, AccessKey AccessKey, Token Token, Certificate Certificate,
    }
}

pub(in crate::commands) async fn run(
    command: RuleCommand,
    globals: &Globals,
) -> Result<(), CommandError> {
    let admin = globals.client()?.admin();
    let json = globals.is_json();
    match command {
        RuleCommand::Allow(args) => add(&admin, args, false, json).await,
        RuleCommand::Deny(args) => add(&admin, args, true, json).await,
        RuleCommand::Check(args) => check(&admin, args, json).await,
        RuleCommand::List => list(&admin, json).await,
        RuleCommand::Delete { number } => {
            admin.delete_rule(v1::DeleteRuleRequest { rule_id: number }).await?;
            print_result(json, &format!("Deleted rule {number}"), || json!({ "rule": number }))
        }
    }
}

async fn add(admin: &Admin, args: RuleArgs, deny: bool, json: bool) -> Result<(), CommandError> {
    let rule = rule(args, deny);
    let text = rule_words(&rule).join(" ");
    let request = v1::AddRuleRequest { rule: Some(rule), ..Default::default() };
    let added = admin.add_rule(request).await?;
    if !added.warning.is_empty() {
        output::notice(&format!("warning: {}", added.warning));
    }
    let (number, verb) = (added.rule_id, if added.existed { "Kept existing" } else { "Created" });
    print_result(json, &format!("{verb} rule {number}: {text}"), || json!({ "rule": number }))
}

async fn check(admin: &Admin, args: CheckArgs, json: bool) -> Result<(), CommandError> {
    let CheckArgs { principal, right, kind, name, login, roles } = args;
    if right == Right::All || kind == Kind::Any {
        return Err(CommandError::usage("name one permission and one type, not `all` or `any`"));
    }
    if name.is_none() && !matches!(kind, Kind::Cluster | Kind::Access) {
        return Err(CommandError::usage("the resource's name is missing"));
    }
    let login = login.or((!roles.is_empty()).then_some(Login::Token));
    let mut request = v1::CheckPermissionRequest::default();
    (request.user, request.token_roles) = (principal, roles);
    (request.right, request.kind) = (right.wire().into(), kind.wire().into());
    request.login = login.map_or(0, |login| login.wire().into());
    request.name = name.unwrap_or_default();
    let answer = admin.check_permission(request).await?;
    let (login, reason) = (Login::shown(answer.login()), &answer.reason);
    let text =
        format!("{} ({login} login): {reason}", if answer.allowed { "Allowed" } else { "Denied" });
    print_result(
        json,
        &text,
        || json!({ "allowed": answer.allowed, "login": login, "reason": reason }),
    )?;
    if answer.allowed { Ok(()) } else { Err(CommandError::conflict("the permission is denied")) }
}

fn rule(args: RuleArgs, deny: bool) -> v1::Rule {
    let RuleArgs { who, rights, kind, name } = args;
    let (name, prefix) = match name.strip_suffix('*') {
        Some(beginning) => (beginning.to_owned(), true),
        None => (name, false),
    };
    let rights = rights.0.into_iter().map(|right| right.wire().into()).collect();
    v1::Rule { who, deny, rights, kind: kind.wire().into(), name, prefix }
}

/// Formats a rule as its command-line words: decision, principal, permissions, type and name.
fn rule_words(rule: &v1::Rule) -> [String; 5] {
    let principal = match &rule.who {
        None => "everybody".to_owned(),
        Some(v1::rule::Who::User(name)) if who(name).as_ref() == Ok(&rule.who) => name.clone(),
        Some(v1::rule::Who::User(name)) => format!("user:{name}"),
        Some(v1::rule::Who::Role(name)) => format!("role:{name}"),
    };
    let decision = if rule.deny { "deny" } else { "allow" };
    let rights: Vec<String> = rule.rights().map(Right::shown).collect();
    let star = if rule.prefix { "*" } else { "" };
    // `Rule::kind` would show a type that it does not know as `any`.
    let kind = v1::ResourceKind::try_from(rule.kind).map_or_else(|_| "?".to_owned(), Kind::shown);
    [decision.to_owned(), principal, rights.join(","), kind, format!("{}{star}", rule.name)]
}

async fn list(admin: &Admin, json: bool) -> Result<(), CommandError> {
    let rules = admin.list_rules(v1::ListRulesRequest {}).await?.rules;
    let rows = rules.iter().map(|one| {
        let rule = one.rule.clone().unwrap_or_default();
        (one.rule_id, rule_words(&rule))
    });
    if json {
        let document = |(number, [decision, who, rights, kind, name]): (u64, [String; 5])| {
            let rights: Vec<&str> = rights.split(',').collect();
            json!({
                "rule": number, "decision": decision, "who": who, "rights": rights, "kind": kind,
                "name": name,
            })
        };
        return output::json(&json!({ "rules": rows.map(document).collect::<Vec<Value>>() }));
    }
    let row = |(number, cells): (u64, [String; 5])| {
        std::iter::once(number.to_string()).chain(cells).collect()
    };
    let head = ["RULE", "DECISION", "WHO", "RIGHTS", "KIND", "NAME"];
    output::table(&head, &rows.map(row).collect::<Vec<Vec<String>>>())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct TestCli {
        #[command(flatten)]
        rule: RuleArgs,
    }

    fn parse_rule(words: &[&str]) -> v1::Rule {
        let line = [&["rule"], words].concat();
        rule(TestCli::try_parse_from(line).expect("the rule is valid").rule, false)
    }

    #[test]
    fn rule_is_formatted_as_it_was_entered() {
        for words in [
            ["ann", "read,write", "topic", "orders.*"],
            ["role:crew", "all", "queue", "jobs"],
            ["role:support", "browse", "queue", "jobs"],
            ["ann", "write,alter", "transaction", "orders-*"],
            ["ann", "read,write", "subject", "orders-value"],
            ["everybody", "describe", "any", "*"],
            ["system:serviceaccount:shop:worker", "all", "queue", "jobs"],
            ["role:system:serviceaccounts", "all", "queue", "jobs"],
            ["user:role:crew", "all", "queue", "jobs"],
            ["user:everybody", "all", "queue", "jobs"],
        ] {
            assert_eq!(rule_words(&parse_rule(&words))[1..], words);
        }
        assert_eq!(
            parse_rule(&["ann", "alter", "cluster"]),
            parse_rule(&["ann", "alter", "cluster", "*"])
        );
        assert_eq!(who("User:a:b"), Ok(Some(v1::rule::Who::User("a:b".to_owned()))));
        assert!(TestCli::try_parse_from(["rule", "ann", "fly", "topic"]).is_err());
    }

    #[test]
    fn an_unknown_resource_type_is_not_shown_as_any() {
        assert_eq!(rule_words(&v1::Rule { kind: 99, ..v1::Rule::default() })[3], "?");
    }
}
