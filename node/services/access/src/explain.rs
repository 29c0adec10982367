//! Answers whether a login has a right, and why. The answer is that of the [`Client`] which the
//! login would get; only the reason is worked out here.

use std::sync::Arc;

use kontiki_state::catalog::access::{
    ADMINISTRATOR, Access, Kind, READER, Right, RuleRow, User, WRITER,
};
use kontiki_state::catalog::host;

use crate::grants::{Grants, applies_to};
use crate::{Authenticator, Client, LoginKind, format_acl, format_rule, is_certificate_user};

/// The user, rules and permissions that the cluster stores for a name.
#[derive(Debug, Clone)]
pub struct UserAccess {
    /// The stored user; `None` for a name that only a file, certificate or token defines.
    pub user: Option<Arc<User>>,
    /// Whether this node's administrator file lists the name.
    pub is_file_administrator: bool,
    /// Whether a restore or an import left the user with a password that nothing matches.
    pub has_lost_password: bool,
    /// The rules for the name, the stored user's roles and everybody, sorted by number.
    pub rules: Vec<Arc<RuleRow>>,
    /// RabbitMQ-style permissions: the virtual host, and the patterns in JSON.
    pub permissions: Vec<(String, String)>,
}

/// A login, and a right on a resource.
#[derive(Debug, Clone)]
pub struct Question<'a> {
    /// The name of the user, or that in the token or certificate.
    pub user: &'a str,
    /// `None` selects the user's own kind of credential.
    pub login: Option<LoginKind>,
    /// The right that the client needs.
    pub right: Right,
    /// The kind of the resource.
    pub kind: Kind,
    /// The name of the resource, with the prefix of its virtual host.
    pub name: &'a str,
}

/// The answer to a [`Question`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// Whether the client has the right.
    pub is_allowed: bool,
    /// The kind of login that the answer is for.
    pub login: LoginKind,
    /// The reason, for people. If several apply, this is one of them.
    pub reason: String,
}

impl Authenticator {
    /// Returns the names in this node's administrator file, sorted.
    pub fn file_administrators(&self) -> Vec<String> {
        self.secrets().administrator_names().cloned().collect()
    }

    /// Returns what the cluster stores about a name, which need not be a stored user.
    pub fn user_access(&self, name: &str) -> UserAccess {
        let (access, is_file_administrator) =
            (self.access(), self.secrets().is_administrator(name));
        let user = access.user(name).map(|it| self.node().catalog.read(|all| all.with_origin(it)));
        let has_lost_password =
            access.user(name).is_some_and(|it| it.password.is_some() && !it.has_password());
        let roles = user.as_ref().map_or(&[][..], |user| &user.roles);
        let mut rules = self.rules();
        rules.retain(|row| applies_to(&row.rule, name, roles));
        let permissions = access.permissions(name);
        let permissions =
            permissions.map(|row| (row.key.host.clone(), row.value.clone())).collect();
        UserAccess { user, is_file_administrator, has_lost_password, rules, permissions }
    }

    /// Returns what this node would decide for a client, and why.
    pub fn explain(&self, question: &Question<'_>) -> Decision {
        let login = question.login.clone().unwrap_or_else(|| self.usual_login(question.user));
        // Users are listed as `CN=NAME`, but their certificates have only NAME.
        let is_certified = login == LoginKind::Certificate && is_certificate_user(question.user);
        let common_name = question.user.split_once('=').filter(|_| is_certified);
        let user = common_name.map_or(question.user.into(), |(_, name)| name.replace("\\,", ","));
        let client = match login {
            LoginKind::Token { .. } if !self.accepts_tokens() => {
                Err("this node accepts no tokens".to_owned())
            }
            LoginKind::Token { .. }
            | LoginKind::Password
            | LoginKind::AccessKey
            | LoginKind::Certificate => {
                self.client_of(&user, login.clone()).map_err(|it| it.detail)
            }
        };
        let (is_allowed, reason) = match client {
            Ok(client) => self.decide(&client, question),
            Err(why) => (false, format!("the login is refused: {why}")),
        };
        if self.is_enabled() {
            return Decision { is_allowed, login, reason };
        }
        let outcome = if is_allowed { "allowed" } else { "denied" };
        let reason = format!("logins are off; with them, it would be {outcome}, because {reason}");
        Decision { is_allowed: true, login, reason }
    }

    fn usual_login(&self, name: &str) -> LoginKind {
        let access = self.access();
        let user = access.user(name);
        if self.secrets().is_administrator(name) || user.is_some_and(|it| it.password.is_some()) {
            LoginKind::Password
        } else if user.is_some_and(|it| !it.keys.is_empty()) {
            LoginKind::AccessKey
        } else if !self.accepts_tokens()
            || is_certificate_user(name)
            || user.is_some_and(|it| it.is_local())
        {
            LoginKind::Certificate
        } else {
            LoginKind::Token { roles: Vec::new() }
        }
    }

    fn decide(&self, client: &Client, question: &Question<'_>) -> (bool, String) {
        let Question { right, kind, name, .. } = *question;
        let (host, local) = host::split(name);
        let has_default_exchange = right == Right::Write && client.may_use_default_exchange(&host);
        let is_default_exchange = kind == Kind::Exchange && matches!(local, "" | "amq.default");
        if right == Right::Write && is_default_exchange && !client.may_do_everything() {
            let reason = match has_default_exchange {
                true => "a permission in the virtual host allows it, for all of its queues",
                false => "the default exchange reaches only the queues that the client may write",
            };
            return (has_default_exchange, reason.to_owned());
        }
        let is_allowed = client.allowed(right, kind, name);
        let is_routed = matches!(kind, Kind::Queue | Kind::Topic) && has_default_exchange;
        if !is_allowed && is_routed && !client.is_denied(right, kind, name) {
            let reason = "a permission on `amq.default` allows publishing to it through the \
                          default exchange, as in RabbitMQ; other ways to write to it are denied";
            return (true, reason.to_owned());
        }
        let mut reason =
            if is_allowed { grant(client, question) } else { self.denial(client, question) };
        let has_configs = matches!(kind, Kind::Topic | Kind::Group | Kind::Cluster)
            && matches!(right, Right::Alter | Right::Describe);
        if has_configs && client.allowed_on_configs(right, kind, name) != is_allowed {
            let outcome = if is_allowed { "do not allow" } else { "allow" };
            reason = format!("{reason}; but Kafka ACLs {outcome} it for the settings");
        }
        (is_allowed, reason)
    }

    fn denial(&self, client: &Client, question: &Question<'_>) -> String {
        let Question { right, kind, name, .. } = *question;
        if client.is_denied_by_policy(right, kind, name) {
            return "a statement in its SQS or SNS policy denies it".to_owned();
        }
        let (inheritance, owner) = (self.inheritance(), client.user().unwrap_or_default());
        for row in client.rules() {
            if grants_of(&row).is_denied(right, kind, name) {
                return format!("rule {} denies it: {}", row.number, format_row(&row));
            }
            if inheritance.apply(owner, grants_of(&row)).is_denied(right, kind, name) {
                let (number, rule) = (row.number, format_row(&row));
                return format!("a feed passes on the denial of rule {number}: {rule}");
            }
        }
        match client.user() {
            Some(_) => "nothing allows it".to_owned(),
            None => "nothing allows it; this login gets no rights of the user with its name".into(),
        }
    }
}

fn grant(client: &Client, question: &Question<'_>) -> String {
    let Question { user, right, kind, name, .. } = *question;
    let roles = [ADMINISTRATOR, WRITER, READER].map(str::to_owned);
    let role = roles.iter().filter(|role| client.roles().contains(role)).find(|role| {
        Grants::of(&Access::default(), user, std::slice::from_ref(role)).allow(right, kind, name)
    });
    if let Some(role) = role {
        return format!("the built-in role {role} allows it");
    }
    // A rule whose own rights are all denied does not imply `Describe`.
    let allows = |row: &Arc<RuleRow>| {
        let own = grants_of(row);
        let is_effective = |it: &Right| {
            let is_implied =
                *it == Right::Describe && !row.rule.rights.has(*it) && row.acl.is_none();
            !is_implied && own.allow(*it, kind, name) && client.allowed(*it, kind, name)
        };
        own.allow(right, kind, name) && Right::ALL.iter().any(is_effective)
    };
    match client.rules().into_iter().find(allows) {
        Some(row) => format!("rule {} allows it: {}", row.number, format_row(&row)),
        None => "a permission in the virtual host allows it".to_owned(),
    }
}

fn grants_of(row: &RuleRow) -> Grants {
    Grants::default().with_rules([row])
}

fn format_row(row: &RuleRow) -> String {
    match row.acl {
        Some(_) => row.acls().iter().map(format_acl).collect::<Vec<_>>().join("; "),
        None => format_rule(&row.rule),
    }
}
