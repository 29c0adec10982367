//! Shows administrators where a user's rights come from. The decisions are those of `grants`.

use std::sync::Arc;

use kontiki_state::catalog::access::{
    ADMINISTRATOR, Access, Kind, READER, Right, Rule, RuleRow, User, WRITER,
};

use crate::Authenticator;
use crate::grants::{Grants, applies_to};

/// The sources of a user's rights, except roles that a token lists.
#[derive(Debug, Clone)]
pub struct UserAccess {
    /// The stored user; `None` for a name that only a file, certificate or token defines.
    pub user: Option<Arc<User>>,
    /// Whether this node's administrator file lists the name.
    pub is_file_administrator: bool,
    /// The user's roles.
    pub roles: Vec<String>,
    /// The rules for the user, their roles and everybody, sorted by number.
    pub rules: Vec<Arc<RuleRow>>,
    /// RabbitMQ-style permissions: the virtual host, and the patterns in JSON.
    pub permissions: Vec<(String, String)>,
}

/// Whether a user has a right, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// Whether the user has the right.
    pub is_allowed: bool,
    /// The reason. If several apply, this is one of them.
    pub basis: Basis,
}

/// The reason for a [`Decision`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Basis {
    /// The user cannot log in.
    Disabled,
    /// A built-in role grants the right.
    Role(&'static str),
    /// A rule allows or denies it.
    Rule(Arc<RuleRow>),
    /// A permission in a virtual host grants it.
    Permission,
    /// Nothing grants it.
    NoGrant,
}

impl Authenticator {
    /// Returns the names in this node's administrator file, sorted.
    #[must_use]
    pub fn file_administrators(&self) -> Vec<String> {
        self.secrets().administrator_names().cloned().collect()
    }

    /// Returns the sources of a user's rights. The user need not be stored.
    #[must_use]
    pub fn user_access(&self, name: &str) -> UserAccess {
        let (access, is_file_administrator) =
            (self.access(), self.secrets().is_administrator(name));
        let user = access.user(name).map(|it| self.node().catalog.read(|all| all.with_origin(it)));
        let mut roles = user.as_ref().map(|user| user.roles.clone()).unwrap_or_default();
        roles.extend(is_file_administrator.then(|| ADMINISTRATOR.to_owned()));
        roles.sort_unstable();
        roles.dedup();
        let mut rules = self.rules();
        rules.retain(|row| applies_to(&row.rule, name, &roles));
        let permissions = access.permissions(name);
        let permissions =
            permissions.map(|row| (row.key.host.clone(), row.value.clone())).collect();
        UserAccess { user, is_file_administrator, roles, rules, permissions }
    }

    /// Decides whether the user `user` has `right` on a resource, and finds the reason.
    #[must_use]
    pub fn explain(&self, user: &str, right: Right, kind: Kind, name: &str) -> Decision {
        let UserAccess { user: stored, is_file_administrator, roles, rules, .. } =
            self.user_access(user);
        if !is_file_administrator && stored.is_some_and(|stored| stored.disabled) {
            return Decision { is_allowed: false, basis: Basis::Disabled };
        }
        let inheritance = self.inheritance();
        let grants = inheritance.apply(user, Grants::of(&self.access(), user, &roles));
        if !grants.allow(right, kind, name) {
            let denies = |row: &Arc<RuleRow>| {
                inheritance.apply(user, grants_of(&row.rule)).is_denied(right, kind, name)
            };
            let basis = rules.into_iter().find(denies).map_or(Basis::NoGrant, Basis::Rule);
            return Decision { is_allowed: false, basis };
        }
        let role = [ADMINISTRATOR, WRITER, READER].into_iter().find(|role| {
            let alone = [(*role).to_owned()];
            roles.contains(&alone[0])
                && Grants::of(&Access::default(), user, &alone).allow(right, kind, name)
        });
        // A rule whose own rights are all denied does not imply `Describe`.
        let allows = |row: &Arc<RuleRow>| {
            let is_effective =
                |it: &Right| row.rule.rights.has(*it) && grants.allow(*it, kind, name);
            grants_of(&row.rule).allow(right, kind, name) && Right::ALL.iter().any(is_effective)
        };
        let rule = || rules.into_iter().find(allows).map_or(Basis::Permission, Basis::Rule);
        Decision { is_allowed: true, basis: role.map_or_else(rule, Basis::Role) }
    }
}

fn grants_of(rule: &Rule) -> Grants {
    let mut grants = Grants::default();
    grants.add(rule);
    grants
}
