//! The rules of one principal, precomputed so that an authorization check takes a few lookups.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use kontiki_base::NameFilter;
use kontiki_state::catalog::access::{
    ADMINISTRATOR, Access, AclOperation, Kind, READER, ResourceNames, Right, Rights, Rule, RuleRow,
    RuleSubject, WRITER,
};
use kontiki_state::catalog::kafka::Acl;
use kontiki_state::catalog::{SharePartition, host};

use crate::claims::{DENY_ONLY, OTHER_USER, UNKNOWN_ROLES};
use crate::policy::Denials;
use crate::roles::{self, CERTIFICATE, certificate_user, is_named};
use crate::{Permission, Scope, acls};

/// The kinds of resources that belong to a virtual host.
const VHOST_KINDS: [Kind; 3] = [Kind::Queue, Kind::Exchange, Kind::Topic];

/// The right to create a resource, without the `Describe` that other rights imply. Kafka's `Create`
/// is such a right.
const CREATE_ONLY: Rights = Rights(1 << 31);
/// Like [`CREATE_ONLY`], for Kafka's `Delete` on the cluster.
const DELETE_ONLY: Rights = Rights(1 << 30);

/// Bit masks of allowed and denied rights, by resource kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Masks {
    allowed: [Rights; Kind::ALL.len()],
    denied: [Rights; Kind::ALL.len()],
}

impl Masks {
    fn add(&mut self, rule: &Rule, kind: Kind) {
        let side = if rule.allow { &mut self.allowed } else { &mut self.denied };
        // Reading a topic or a schema consumes nothing, so browsing one is the same.
        let reads = rule.rights.has(Right::Browse) && matches!(kind, Kind::Topic | Kind::Subject);
        let rights = if reads { rule.rights.with(Right::Read) } else { rule.rights };
        let rights = if rights.has(Right::Read) { rights.with(Right::Browse) } else { rights };
        side[kind as usize].0 |= rights.0;
    }
}

/// Returns a filter for the topics that a user with these roles may read.
pub fn readable_topics(access: &Access, user: &str, roles: &[String]) -> NameFilter {
    let grants = Grants::of(access, user, roles);
    NameFilter::matching(move |topic| grants.allow(Right::Read, Kind::Topic, topic))
}

/// Returns a filter for the schema subjects that a user with these roles may read.
pub fn readable_subjects(access: &Access, user: &str, roles: &[String]) -> NameFilter {
    let grants = Grants::of(access, user, roles);
    NameFilter::matching(move |subject| grants.allow(Right::Read, Kind::Subject, subject))
}

/// Whether the denials for `role` apply to a client with these roles.
pub fn may_have_role(roles: &[String], role: &str) -> bool {
    let matches = |own: &String| own == role || own.strip_prefix(DENY_ONLY) == Some(role);
    roles.iter().any(|own| matches(own) || own == UNKNOWN_ROLES)
}

/// Whether a rule applies to a user with these roles.
pub(crate) fn applies_to(rule: &Rule, name: &str, roles: &[String]) -> bool {
    match &rule.subject {
        RuleSubject::User(user) if rule.allow => users(name, roles).any(|it| it == *user),
        RuleSubject::User(user) => is_named(name, roles, user),
        RuleSubject::Role(role) if rule.allow => roles.contains(role),
        RuleSubject::Role(role) => may_have_role(roles, role),
        RuleSubject::AllUsers => true,
    }
}

/// Returns the users whose allow rules and permissions a client with these roles gets.
fn users(name: &str, roles: &[String]) -> impl Iterator<Item = String> {
    let own = (!roles::has(roles, OTHER_USER)).then(|| name.to_owned());
    own.into_iter().chain(roles::has(roles, CERTIFICATE).then(|| certificate_user(name)))
}

/// Returns the rules that apply to a user with these roles, without reading those of others.
fn applicable_rules<'a>(access: &'a Access, name: &str, roles: &[String]) -> Vec<&'a RuleRow> {
    let applies = |row: &&RuleRow| applies_to(&row.rule, name, roles);
    if roles::has(roles, UNKNOWN_ROLES) {
        return access.rules().map(|row| &**row).filter(applies).collect();
    }
    let plain = roles.iter().filter_map(|role| role.strip_prefix(DENY_ONLY));
    let subjects = roles.iter().map(String::as_str).chain(plain);
    let subjects = subjects.map(|role| RuleSubject::Role(role.to_owned()));
    let users = [name.to_owned(), certificate_user(name)].map(RuleSubject::User);
    let subjects = subjects.chain(users).chain([RuleSubject::AllUsers]);
    subjects.flat_map(|it| access.rules_of(it)).map(|row| &**row).filter(applies).collect()
}

/// Whether `prefix` is an incomplete `vhost:`, such as `v`. A rule with such a prefix must not
/// match the resources of virtual hosts, whose names all start with `vhost:`.
fn is_partial_vhost_prefix(prefix: &str) -> bool {
    !prefix.is_empty()
        && prefix.len() < host::NATIVE_PREFIX.len()
        && host::NATIVE_PREFIX.starts_with(prefix)
}

/// Whether this is the name of a share group's queue or feed. Any reader of a topic can cause such
/// copies of its records, so only a rule that names them grants more than `Describe`.
fn is_share_copy(kind: Kind, name: &str) -> bool {
    matches!(kind, Kind::Queue | Kind::Subscription | Kind::Topic)
        && name.starts_with(SharePartition::PREFIX)
}

/// The effective rights of one principal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Grants {
    /// Whether everything is allowed, regardless of rules.
    everything: bool,
    /// Rights on cluster-wide kinds of resource ([`Scope`]), which have no names.
    scopes: Masks,
    names: BTreeMap<String, Masks>,
    prefixes: BTreeMap<String, Masks>,
    /// RabbitMQ-style permissions, by virtual host. A certificate can have those of two users.
    permissions: BTreeMap<String, Vec<Permission>>,
    /// The rights on configs, if Kafka ACLs make them differ from those on the resources.
    configs: Option<Box<Self>>,
    /// The denials of SQS and SNS policies, which also apply to administrators.
    pub(crate) policy_denials: Option<Arc<Denials>>,
}

impl Grants {
    /// Returns grants that allow everything.
    pub(crate) fn everything() -> Self {
        Self { everything: true, ..Self::default() }
    }

    /// Computes the grants of a user with these roles.
    pub(crate) fn of(access: &Access, name: &str, roles: &[String]) -> Self {
        let has = |role| roles::has(roles, role);
        if has(ADMINISTRATOR) {
            return Self::everything();
        }
        let mut grants = Self::default();
        if has(READER) || has(WRITER) {
            let rights: &[Right] = if has(WRITER) {
                &[Right::Read, Right::Write, Right::Describe]
            } else {
                &[Right::Read, Right::Describe]
            };
            for kind in Kind::ALL.iter().filter(|kind| **kind != Kind::Access) {
                // On the cluster resource itself, the built-in reader and writer roles get only
                // `Describe`.
                let of_cluster: &[Right] = &[Right::Describe];
                let rights = if *kind == Kind::Cluster { of_cluster } else { rights };
                grants.add(&Rule {
                    subject: RuleSubject::AllUsers,
                    allow: true,
                    rights: Rights::of(rights),
                    kind: Some(*kind),
                    names: ResourceNames::Prefix(String::new()),
                });
            }
        }
        for user in users(name, roles) {
            for row in access.permissions(&user) {
                // A permission that this release cannot compile grants nothing.
                if let Ok(permission) = Permission::parse(&row.value) {
                    grants.permissions.entry(row.key.host.clone()).or_default().push(permission);
                }
            }
        }
        grants.with_rules(applicable_rules(access, name, roles))
    }

    /// Adds stored rules and ACLs.
    pub(crate) fn with_rules<'a>(mut self, rows: impl IntoIterator<Item = &'a RuleRow>) -> Self {
        let mut acls = Vec::new();
        for row in rows {
            match row.acl {
                Some(_) => acls.extend(row.acls()),
                None => self.add(&row.rule),
            }
        }
        self.add_acls(&acls);
        self
    }

    /// Adds all of a principal's ACLs, after its rules.
    fn add_acls(&mut self, all: &[Acl]) {
        if all.is_empty() {
            return;
        }
        let mut configs = self.clone();
        for acl in all {
            let is_create_only =
                acl.allow && (acl.kind, acl.operation) == (Kind::Topic, AclOperation::Create);
            let rights = if is_create_only { CREATE_ONLY } else { acls::resource_rights(acl) };
            acls::rules(acl, rights).iter().for_each(|rule| self.add(rule));
            acls::rules(acl, acls::config_rights(acl)).iter().for_each(|rule| configs.add(rule));
        }
        let on_any_topic =
            [(AclOperation::Create, CREATE_ONLY), (AclOperation::Delete, DELETE_ONLY)];
        for (operation, rights) in on_any_topic {
            let mut covering = all.iter().filter(|acl| acls::covers_on_cluster(acl, operation));
            // A denial on the cluster cancels only that permission, not those on single topics.
            if let Some(acl) = covering.next()
                && acl.allow
                && covering.all(|other| other.allow)
            {
                self.add(&acls::on_all(acl, Kind::Topic, rights));
            }
        }
        self.configs = Some(Box::new(configs));
    }

    /// Returns the rights on the configs of resources.
    pub(crate) fn on_configs(&self) -> &Self {
        self.configs.as_deref().unwrap_or(self)
    }

    /// Whether Kafka ACLs apply to the principal.
    pub(crate) fn has_acls(&self) -> bool {
        self.configs.is_some()
    }

    pub(crate) fn add(&mut self, rule: &Rule) {
        for scope in Scope::ALL.into_iter().filter(|scope| scope.is_subject_of(rule)) {
            self.scopes.add(rule, scope.kind());
        }
        let masks = match &rule.names {
            ResourceNames::Exact(name) => self.names.entry(name.clone()).or_default(),
            ResourceNames::Prefix(prefix) => self.prefixes.entry(prefix.clone()).or_default(),
        };
        for kind in Kind::ALL.iter().filter(|kind| Scope::of(**kind).is_none()) {
            if rule.kind.is_none_or(|expected| expected == *kind) {
                masks.add(rule, *kind);
            }
        }
    }

    /// Returns the prefixes that `name` starts with. Each lookup shortens the name to the part that
    /// it shares with the preceding prefix, so the number of other prefixes hardly matters.
    fn prefixes_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a String, &'a Masks)> {
        let mut rest = Some(name);
        let preceding = std::iter::from_fn(move || {
            let text = rest?;
            let found = self.prefixes.range::<str, _>((Unbounded, Included(text))).next_back()?;
            let shared = found.0.bytes().zip(text.bytes()).take_while(|(a, b)| a == b).count();
            let end = shared.checked_sub(usize::from(shared == found.0.len()));
            rest = end.map(|end| &text[..text.floor_char_boundary(end)]);
            Some(found)
        });
        preceding.filter(move |(prefix, _)| name.starts_with(prefix.as_str()))
    }

    /// Returns the bit masks of allowed and denied rights on a resource. `name` is ignored for
    /// cluster-wide kinds of resource ([`Scope`]).
    fn rights(&self, kind: Kind, name: &str) -> (u32, u32) {
        let of = |masks: &Masks| (masks.allowed[kind as usize].0, masks.denied[kind as usize].0);
        if Scope::of(kind).is_some() {
            return of(&self.scopes);
        }
        let (mut allowed, mut denied) = self.names.get(name).map_or((0, 0), of);
        for (prefix, masks) in self.prefixes_of(name) {
            let mut rights = of(masks);
            if is_share_copy(kind, name) && !prefix.starts_with(SharePartition::PREFIX) {
                rights.0 = if rights.0 == 0 { 0 } else { Rights::of(&[Right::Describe]).0 };
            }
            if !(name.starts_with(host::NATIVE_PREFIX) && is_partial_vhost_prefix(prefix)) {
                allowed |= rights.0;
            }
            denied |= rights.1;
        }
        // A deny rule must also cover a stream under the name that AMQP clients use for it.
        if kind == Kind::Topic
            && let Some(stream) = host::stream_alias(name)
        {
            denied |= self.rights(kind, stream).1;
        }
        (allowed, denied | self.denied_by_policy(kind, name).0)
    }

    pub(crate) fn denied_by_policy(&self, kind: Kind, name: &str) -> Rights {
        self.policy_denials.as_ref().map(|it| it.on(kind, name)).unwrap_or_default()
    }

    /// Whether `right` is granted on the named resource. Deny rules override allow rules. Any right
    /// on a resource implies `Describe`.
    pub(crate) fn allow(&self, right: Right, kind: Kind, name: &str) -> bool {
        if self.everything {
            return !self.denied_by_policy(kind, name).has(right);
        }
        let (mut allowed, denied) = self.rights(kind, name);
        if !self.permissions.is_empty() && VHOST_KINDS.contains(&kind) && !is_share_copy(kind, name)
        {
            let (host, name) = host::split(name);
            let name = if name.is_empty() && kind == Kind::Exchange { "amq.default" } else { name };
            allowed |= self.permitted(&host, name).0;
        }
        let left = Rights(allowed & !denied);
        let is_implied_by = |mask: u32| left.0 & mask != 0 && !Rights(denied).has(right);
        match right {
            Right::Describe => is_implied_by(!(CREATE_ONLY.0 | DELETE_ONLY.0)),
            Right::Create => left.has(right) || is_implied_by(CREATE_ONLY.0),
            Right::Delete => left.has(right) || is_implied_by(DELETE_ONLY.0),
            Right::Browse => left.has(right) || left.has(Right::Read),
            Right::Read | Right::Write | Right::Alter => left.has(right),
        }
    }

    /// Returns the rights that RabbitMQ-style permissions grant on a name in a virtual host.
    fn permitted(&self, host: &str, name: &str) -> Rights {
        let permissions = self.permissions.get(host).into_iter().flatten();
        Rights(permissions.fold(0, |all, permission| all | permission.rights(name).0))
    }

    /// Returns the allowed and denied rights of each name and prefix that a rule mentions.
    fn masks(&self) -> impl Iterator<Item = (&String, &Masks)> {
        self.names.iter().chain(&self.prefixes)
    }

    pub(crate) fn may_access_host(&self, host: &str) -> bool {
        if self.everything || self.permissions.contains_key(host) {
            return true;
        }
        let allows =
            |masks: &Masks| VHOST_KINDS.iter().any(|kind| masks.allowed[*kind as usize].0 != 0);
        let all = host::prefix(host);
        self.masks().any(|(name, masks)| allows(masks) && host::split(name).0 == host)
            || self.prefixes.iter().any(|(prefix, masks)| {
                allows(masks) && all.starts_with(prefix) && !is_partial_vhost_prefix(prefix)
            })
    }

    /// Whether the user may publish through the default exchange. This needs a RabbitMQ-style write
    /// permission. That exchange reaches every queue, so any rule that denies writes in the virtual
    /// host forbids it.
    pub(crate) fn may_use_default_exchange(&self, host: &str) -> bool {
        let is_denied = |kind: &Kind| self.is_denied_any(Right::Write, *kind, Some(host));
        let is_permitted = self.permitted(host, "amq.default").has(Right::Write);
        self.everything || is_permitted && !VHOST_KINDS.iter().any(is_denied)
    }

    /// Whether a rule explicitly denies `right`, as opposed to no rule granting it.
    pub(crate) fn is_denied(&self, right: Right, kind: Kind, name: &str) -> bool {
        Rights(self.rights(kind, name).1).has(right)
    }

    /// Whether a rule denies `right` on any name in `host`, or in any virtual host if `None`.
    pub(crate) fn is_denied_any(&self, right: Right, kind: Kind, host: Option<&str>) -> bool {
        let is_in_host = |name: &str| {
            host.is_none_or(|host| {
                host::split(name).0 == host || host::prefix(host).starts_with(name)
            })
        };
        self.masks().any(|(name, masks)| masks.denied[kind as usize].has(right) && is_in_host(name))
    }

    /// Whether a rule grants `right` on some name, or a permission might. Deny rules may apply.
    pub(crate) fn is_granted_any(&self, right: Right, kind: Kind) -> bool {
        let has_permissions = VHOST_KINDS.contains(&kind) && !self.permissions.is_empty();
        self.everything
            || has_permissions
            || self.masks().any(|(_, masks)| masks.allowed[kind as usize].has(right))
    }

    /// Whether a single rule grants `right` on all names in `host`. Deny rules may still apply.
    pub(crate) fn is_granted_all(&self, right: Right, kind: Kind, host: &str) -> bool {
        let covers = |prefix: &str| {
            prefix.is_empty()
                || host != host::DEFAULT
                    && !is_partial_vhost_prefix(prefix)
                    && host::prefix(host).starts_with(prefix)
        };
        self.everything
            || self
                .prefixes
                .iter()
                .any(|(prefix, masks)| masks.allowed[kind as usize].has(right) && covers(prefix))
    }

    /// Whether every operation is allowed.
    pub(crate) fn is_everything(&self) -> bool {
        self.everything
    }
}

#[cfg(test)]
mod tests {
    mod acls;

    use super::*;

    fn rule(allow: bool, rights: &[Right], kind: Option<Kind>, names: ResourceNames) -> Rule {
        Rule { subject: RuleSubject::AllUsers, allow, rights: Rights::of(rights), kind, names }
    }

    fn exactly(name: &str) -> ResourceNames {
        ResourceNames::Exact(name.to_owned())
    }

    fn prefix(name: &str) -> ResourceNames {
        ResourceNames::Prefix(name.to_owned())
    }

    fn grants(rules: &[Rule]) -> Grants {
        let mut grants = Grants::default();
        rules.iter().for_each(|rule| grants.add(rule));
        grants
    }

    #[test]
    fn without_a_rule_nothing_is_allowed() {
        let none = Grants::default();
        for (right, kind) in Right::ALL.iter().flat_map(|r| Kind::ALL.iter().map(move |k| (r, k))) {
            assert!(!none.allow(*right, *kind, "x"));
            assert!(Grants::everything().allow(*right, *kind, "x"));
        }
    }

    #[test]
    fn the_prefixes_of_a_name_are_found_among_any_others() {
        let all = ["", "a", "aa", "aab", "ab", "aä", "aäb", "aö", "b"];
        for subset in 0..1_u32 << all.len() {
            let chosen = (0_u32..).zip(all).filter(|(bit, _)| subset & (1_u32 << *bit) != 0);
            let chosen: Vec<&str> = chosen.map(|(_, text)| text).collect();
            let allow = |text: &&str| rule(true, &[Right::Read], None, prefix(text));
            let grants = grants(&chosen.iter().map(allow).collect::<Vec<_>>());
            for name in all.into_iter().chain(["aac", "aäc", "aü", "c"]) {
                let found: Vec<&str> = grants.prefixes_of(name).map(|it| it.0.as_str()).collect();
                let expected = chosen.iter().rev().copied().filter(|it| name.starts_with(*it));
                assert_eq!(found, expected.collect::<Vec<_>>(), "{name} in {chosen:?}");
            }
        }
    }

    #[test]
    fn deny_rules_override_allow_rules() {
        let grants = grants(&[
            rule(true, &[Right::Read, Right::Write], Some(Kind::Topic), prefix("orders.")),
            rule(false, &[Right::Write], None, exactly("orders.old")),
        ]);
        let may = |right, name| grants.allow(right, Kind::Topic, name);
        assert!(may(Right::Read, "orders.new") && may(Right::Write, "orders.new"));
        assert!(may(Right::Read, "orders.old") && !may(Right::Write, "orders.old"));
        assert!(!may(Right::Read, "orders") && !may(Right::Delete, "orders.new"));
        assert!(
            !grants.allow(Right::Read, Kind::Queue, "orders.new"),
            "the rule applies only to topics"
        );
    }

    #[test]
    fn a_permission_applies_in_its_virtual_host_and_deny_rules_override_it() {
        let mut grants = Grants::default();
        let permission = Permission::parse(r#"{"configure":"","write":".*","read":"^a"}"#);
        grants.permissions.insert("shop".to_owned(), vec![permission.unwrap()]);
        let may = |right, name| grants.allow(right, Kind::Queue, name);
        assert!(may(Right::Read, "vhost:shop:a") && !may(Right::Read, "vhost:shop:b"));
        assert!(!may(Right::Create, "vhost:shop:a") && !may(Right::Write, "a"));
        assert!(grants.may_access_host("shop") && !grants.may_access_host("/"));
        assert!(grants.may_use_default_exchange("shop") && !grants.may_use_default_exchange("/"));
        grants.add(&rule(false, &[Right::Write], None, prefix("audit.")));
        assert!(
            grants.may_use_default_exchange("shop"),
            "the deny rule is for another virtual host"
        );
        grants.add(&rule(false, &[Right::Write], None, exactly("vhost:shop:a")));
        assert!(!grants.allow(Right::Write, Kind::Queue, "vhost:shop:a"));
        assert!(!grants.may_use_default_exchange("shop"));
        grants.add(&rule(true, &[Right::Read], None, prefix("jobs.")));
        assert!(grants.may_access_host("/") && !grants.may_access_host("other"));
    }

    #[test]
    fn names_grant_no_cluster_wide_right() {
        for scope in Scope::ALL {
            let (kind, name) = (scope.kind(), scope.kind().name());
            let may = |rules: &[Rule]| grants(rules).allow(Right::Alter, kind, name);
            let allow = |kind, names| rule(true, Right::ALL, kind, names);
            for end in 1..=name.len() {
                assert!(!may(&[allow(None, prefix(&name[..end]))]), "{name} {end}");
                assert!(may(&[allow(Some(kind), prefix(&name[..end]))]), "{name} {end}");
            }
            assert!(!may(&[allow(None, exactly(name))]));
            assert!(!may(&[allow(Some(kind), exactly("ann"))]));
            assert!(may(&[allow(Some(kind), exactly(name))]));
            assert!(may(&[allow(Some(kind), prefix(""))]));
            let unless =
                |names| may(&[allow(None, prefix("")), rule(false, Right::ALL, None, names)]);
            assert!(unless(prefix(&name[..1])));
            assert!(!unless(prefix("")) && !unless(exactly(name)));
        }
    }

    #[test]
    fn only_the_complete_vhost_prefix_grants_names_in_virtual_hosts() {
        for (text, expected) in [("v", false), ("vhost", false), ("vhost:", true), ("", true)] {
            let grants = grants(&[rule(true, Right::ALL, None, prefix(text))]);
            assert_eq!(grants.allow(Right::Read, Kind::Queue, "vhost:shop:a"), expected, "{text}");
            assert_eq!(grants.may_access_host("shop"), expected, "{text}");
            assert_eq!(
                grants.is_granted_all(Right::Write, Kind::Queue, "shop"),
                expected,
                "{text}"
            );
            assert!(grants.allow(Right::Read, Kind::Queue, &format!("{text}s")), "{text}");
        }
    }

    #[test]
    fn a_deny_rule_covers_a_stream_whose_topic_has_the_prefix_of_the_default_host() {
        let deny = |names| rule(false, Right::ALL, None, names);
        let all = rule(true, Right::ALL, None, prefix(""));
        let others = deny(exactly("vhost:shop:a"));
        let grants = grants(&[all, deny(prefix("secret")), deny(exactly("a_b")), others]);
        for (name, is_denied) in [
            ("vhost:/:secret@x", true),
            ("vhost:/:a_b", true),
            ("vhost:/:public@x", false),
            ("vhost:shop:secret@x", false),
            // The stream `vhost:shop:a` of `/` is not the stream `a` of `shop`.
            ("vhost:/:vhost:shop:a", false),
        ] {
            assert_eq!(grants.allow(Right::Read, Kind::Topic, name), !is_denied, "{name}");
            assert_eq!(grants.is_denied(Right::Write, Kind::Topic, name), is_denied, "{name}");
        }
    }

    #[test]
    fn any_right_implies_describe_unless_describe_is_denied() {
        let allowed = rule(true, &[Right::Write], Some(Kind::Queue), exactly("jobs"));
        assert!(grants(std::slice::from_ref(&allowed)).allow(Right::Describe, Kind::Queue, "jobs"));
        let hidden = rule(false, &[Right::Describe], None, prefix(""));
        let grants = grants(&[allowed, hidden]);
        assert!(!grants.allow(Right::Describe, Kind::Queue, "jobs"));
        assert!(grants.allow(Right::Write, Kind::Queue, "jobs"));
    }

    #[test]
    fn built_in_roles_grant_their_documented_rights() {
        let access = Access::default();
        let of = |role: &str| Grants::of(&access, "ann", &[role.to_owned()]);
        let (reader, writer, other) = (of(READER), of(WRITER), of("other"));
        assert!(of(ADMINISTRATOR).is_everything());
        assert!(reader.allow(Right::Read, Kind::Topic, "t"));
        assert!(!reader.allow(Right::Write, Kind::Topic, "t"));
        assert!(writer.allow(Right::Write, Kind::Queue, "q"));
        assert!(!writer.allow(Right::Create, Kind::Queue, "q"));
        assert!(writer.allow(Right::Write, Kind::Transaction, "key"));
        assert!(!writer.allow(Right::Alter, Kind::Transaction, "key"));
        assert!(!reader.allow(Right::Write, Kind::Transaction, "key"));
        assert!(writer.allow(Right::Write, Kind::Subject, "s"));
        assert!(!writer.allow(Right::Delete, Kind::Subject, "s"));
        assert!(reader.allow(Right::Read, Kind::Subject, "s"));
        assert!(!reader.allow(Right::Write, Kind::Subject, "s"));
        assert!(writer.allow(Right::Describe, Kind::Cluster, "cluster"));
        assert!(!writer.allow(Right::Read, Kind::Cluster, "cluster"));
        assert!(!writer.allow(Right::Describe, Kind::Access, "access"));
        assert_eq!(other, Grants::default());
    }
}
