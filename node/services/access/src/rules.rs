//! Validates new rules, and formats rules for the audit log.
//!
//! Rules are validated before they are written to the Raft log, so that a stored rule never fails
//! to load.

use kontiki_base::{Code, Error, Kind as ErrorKind};
use kontiki_state::catalog::access::{Kind, ResourceNames, Right, Rights, Rule, RuleSubject};
use kontiki_state::catalog::{Catalog, host};

use crate::Scope;

const SYNTAX: &str = "use an exact name, or a prefix followed by a single *";

/// Validates a rule against `catalog`, without adding it.
///
/// # Errors
/// The rule is new, and would not do what it appears to.
pub fn check_rule(rule: &Rule, catalog: &Catalog) -> Result<(), Error> {
    let access = catalog.access();
    if access.rules_of(rule.subject.clone()).any(|row| row.rule == *rule) {
        return Ok(());
    }
    if let RuleSubject::User(name) = &rule.subject
        && access.user(name).is_none()
    {
        check_spaces("user", name)?;
    }
    if let Some(scope) = rule.kind.and_then(Scope::of)
        && rule.allow
        && !scope.is_subject_of(rule)
    {
        let expected = format!("none: {} rules have no resource name", scope.kind());
        return Err(Error::invalid("name", format_args!("{:?}", pattern(&rule.names)), &expected));
    }
    check_effect(rule, || matches_existing(rule, catalog))
}

/// Rejects a name that looks like another one, usually because it was pasted.
pub(crate) fn check_spaces(field: &str, name: &str) -> Result<(), Error> {
    if name.trim() == name {
        return Ok(());
    }
    let shown = format!("{name:.255}");
    Err(Error::invalid(field, format_args!("{shown:?}"), "no space at its start or end"))
}

/// Returns a warning if a valid rule probably does not mean what its author intends.
pub fn rule_warning(rule: &Rule) -> Option<String> {
    let RuleSubject::User(name) = &rule.subject else { return None };
    name.eq_ignore_ascii_case("everybody").then(|| {
        format!(
            "the rule applies only to a user named {name:?}: for all users, write `everybody` in \
             lowercase and without `user:`, or `User:*` in a Kafka ACL"
        )
    })
}

/// Logs the warning about a new rule, because some protocols and clients cannot show it.
pub(crate) fn log_warning(rule: &Rule) {
    if let Some(warning) = rule_warning(rule) {
        tracing::warn!("{warning}");
    }
}

/// Formats a rule in command-line syntax, such as `deny role:crew read,write topic orders.*`.
pub fn format_rule(rule: &Rule) -> String {
    let decision = if rule.allow { "allow" } else { "deny" };
    let subject = match &rule.subject {
        RuleSubject::User(name) if needs_user_prefix(name) => format!("user:{name}"),
        RuleSubject::User(name) => name.clone(),
        RuleSubject::Role(name) => format!("role:{name}"),
        RuleSubject::AllUsers => "everybody".to_owned(),
    };
    let rights = Right::ALL.iter().filter(|right| rule.rights.has(**right)).map(|it| it.name());
    let rights: Vec<&str> = if rule.rights == Rights::ALL { vec!["all"] } else { rights.collect() };
    let kind = rule.kind.map_or("any", Kind::name);
    format!("{decision} {subject} {} {kind} {}", rights.join(","), pattern(&rule.names))
}

/// Whether the command line would read a user name as another principal.
fn needs_user_prefix(name: &str) -> bool {
    let prefix = name.split_once(':').map(|(prefix, _)| prefix.to_ascii_lowercase());
    name == "everybody" || matches!(prefix.as_deref(), Some("user" | "role"))
}

fn pattern(names: &ResourceNames) -> String {
    match names {
        ResourceNames::Exact(name) => name.clone(),
        ResourceNames::Prefix(prefix) => format!("{prefix}*"),
    }
}

/// Rejects a deny rule that would have no effect because it can never match. `exists` returns
/// whether the rule matches an existing resource.
pub(crate) fn check_effect(rule: &Rule, exists: impl FnOnce() -> bool) -> Result<(), Error> {
    let (ResourceNames::Exact(text) | ResourceNames::Prefix(text)) = &rule.names;
    let has_plain_names = rule.kind == Some(Kind::Subscription)
        || rule.kind == Some(Kind::Topic) && !text.starts_with(host::NATIVE_PREFIX);
    let has_any_names = matches!(rule.kind, Some(Kind::Group | Kind::Transaction));
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let reason = match rule.kind.and_then(Scope::of) {
        _ if rule.allow => return Ok(()),
        _ if rule.rights.has(Right::Browse) && !rule.rights.has(Right::Read) => {
            let detail = "denying only browse hides nothing, because read shows the same \
                          contents: deny read, which includes browse";
            return Err(Error::new(ErrorKind::Invalid, Code::INVALID_FIELD, detail));
        }
        Some(scope) if scope.is_subject_of(rule) => return Ok(()),
        Some(scope) => format!("{} rules have no resource name; omit it", scope.kind()),
        None if rule.names == ResourceNames::Exact(String::new()) => {
            format!("the pattern is empty; {SYNTAX}")
        }
        None if rule.kind == Some(Kind::Exchange) && host::local(text) == "amq.default" => {
            "access to the default exchange is checked per queue; deny write on the queues instead"
                .to_owned()
        }
        // A name with wildcard characters is probably a mistake. Accept it only if a resource with
        // that literal name exists.
        None if has_wildcard(text) && !exists() => {
            format!("other wildcards and regular expressions are not supported; {SYNTAX}")
        }
        None if has_plain_names && !text.bytes().all(is_plain) => {
            format!("names of this kind contain only a-z A-Z 0-9 . _ -; {SYNTAX}")
        }
        None if !has_any_names && text.chars().any(char::is_control) => {
            format!("names cannot contain control characters; {SYNTAX}")
        }
        None => return Ok(()),
    };
    let detail = format!("the deny pattern {:?} matches nothing: {reason}", pattern(&rule.names));
    Err(Error::new(ErrorKind::Invalid, Code::INVALID_FIELD, detail))
}

/// Whether the text looks like a glob, a topic pattern of AMQP or NATS, or a regular expression.
fn has_wildcard(text: &str) -> bool {
    let name = host::local(text);
    text.contains(['*', '?'])
        || name.starts_with('^')
        || name.ends_with('$')
        || name.split('.').any(|word| matches!(word, "#" | ">"))
}

/// Whether a rule matches an existing topic, queue, exchange or subject.
pub(crate) fn matches_existing(rule: &Rule, catalog: &Catalog) -> bool {
    let matches = |kind, name: &str| {
        rule.kind.is_none_or(|rule_kind| rule_kind == kind)
            && match &rule.names {
                ResourceNames::Exact(exact) => name == exact,
                ResourceNames::Prefix(prefix) => name.starts_with(prefix),
            }
    };
    catalog.active_topics().any(|topic| {
        matches(if topic.queue.is_some() { Kind::Queue } else { Kind::Topic }, &topic.name)
    }) || catalog.routes().exchanges().any(|exchange| matches(Kind::Exchange, &exchange.name))
        || catalog.schemas().subjects("", "", true).any(|(name, _)| matches(Kind::Subject, name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deny(kind: &str, pattern: &str) -> Rule {
        let names = match pattern.strip_suffix('*') {
            Some(prefix) => ResourceNames::Prefix(prefix.to_owned()),
            None => ResourceNames::Exact(pattern.to_owned()),
        };
        let kind = Kind::named(kind);
        Rule { subject: RuleSubject::AllUsers, allow: false, rights: Rights::ALL, kind, names }
    }

    #[test]
    fn a_deny_rule_that_matches_nothing_is_rejected() {
        for kind in ["topic", "queue", "exchange", "subscription", "group", "transaction", "any"] {
            for pattern in ["*.private", "a.*.b*", "a.#", "a.>", "a?", "^a.*", "a$", "", "**"] {
                let error = check_effect(&deny(kind, pattern), || false).expect_err(pattern);
                assert!(error.detail.contains("matches nothing"), "{error}");
            }
            for pattern in ["*", "orders", "orders.*", "vh*"] {
                assert_eq!(check_effect(&deny(kind, pattern), || false), Ok(()), "{pattern}");
            }
        }
        for (kind, pattern, is_accepted) in [
            ("topic", "a,b", false),
            ("topic", "vhost:shop:a b", true),
            ("topic", "vhost:*:a", false),
            ("subscription", "a b*", false),
            ("queue", "a b#1", true),
            ("queue", "a\n", false),
            ("transaction", "a\n", true),
            ("subject", "a/b c.proto", true),
            ("subject", "a\n", false),
            ("subject", "*-value", false),
            ("exchange", "amq.default", false),
            ("access", "ann", false),
            ("access", "access", true),
            ("cluster", "*", true),
        ] {
            let checked = check_effect(&deny(kind, pattern), || false);
            assert_eq!(checked.is_ok(), is_accepted, "{kind} {pattern}");
        }
        assert_eq!(check_effect(&deny("queue", "a*b"), || true), Ok(()), "such a queue exists");
    }

    #[test]
    fn rules_are_formatted_in_command_line_syntax() {
        assert_eq!(format_rule(&deny("any", "a*")), "deny everybody all any a*");
        let (subject, rights) =
            (RuleSubject::Role("crew".into()), Rights::of(&[Right::Read, Right::Write]));
        let rule = Rule { subject, allow: true, rights, ..deny("topic", "a") };
        assert_eq!(format_rule(&rule), "allow role:crew read,write topic a");
        for (name, shown) in [
            ("system:node:a", "system:node:a"),
            ("role:crew", "user:role:crew"),
            ("User:ann", "user:User:ann"),
            ("everybody", "user:everybody"),
        ] {
            let rule = Rule { subject: RuleSubject::User(name.into()), ..deny("any", "a") };
            assert_eq!(format_rule(&rule), format!("deny {shown} all any a"));
        }
    }

    #[test]
    fn a_rule_for_a_user_named_everybody_gets_a_warning() {
        let warns = |subject| {
            let names = ResourceNames::Prefix(String::new());
            let rule = Rule { subject, allow: false, rights: Rights::ALL, kind: None, names };
            rule_warning(&rule).is_some()
        };
        assert!(warns(RuleSubject::User("Everybody".into())));
        assert!(!warns(RuleSubject::User("ann".into())) && !warns(RuleSubject::AllUsers));
    }
}
