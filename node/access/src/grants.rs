//! What rules permit one principal, so that a question takes two look-ups.

use std::collections::BTreeMap;

use kontiki_domain::catalog::access::{
    ADMINISTRATOR, Access, Kind, Names, READER, Right, Rights, Rule, WRITER, Who,
};
use kontiki_domain::catalog::host;

use crate::Permission;

/// The kinds of things that are in virtual hosts.
const HOSTED: [Kind; 3] = [Kind::Queue, Kind::Exchange, Kind::Topic];

/// Rights that are allowed and denied, for each kind of thing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Masks {
    allowed: [Rights; Kind::ALL.len()],
    denied: [Rights; Kind::ALL.len()],
}

/// See the module.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Grants {
    /// Everything, whatever rules say.
    everything: bool,
    names: BTreeMap<String, Masks>,
    prefixes: Vec<(String, Masks)>,
    /// By virtual host.
    permissions: BTreeMap<String, Permission>,
}

impl Grants {
    /// Everything.
    pub(crate) fn everything() -> Self {
        Self { everything: true, ..Self::default() }
    }

    /// What a user with these roles may do.
    pub(crate) fn of(access: &Access, name: &str, roles: &[String]) -> Self {
        let has = |wanted: &str| roles.iter().any(|role| role == wanted);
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
                // Nobody but administrators reads or writes the cluster as a whole.
                let of_cluster: &[Right] = &[Right::Describe];
                let rights = if *kind == Kind::Cluster { of_cluster } else { rights };
                grants.add(&Rule {
                    who: Who::Everybody,
                    allow: true,
                    rights: Rights::of(rights),
                    kind: Some(*kind),
                    names: Names::Prefix(String::new()),
                });
            }
        }
        for row in access.permissions(name) {
            // One that this release can't compile permits nothing.
            let permission = Permission::parse(&row.value).ok();
            grants.permissions.extend(permission.map(|it| (row.key.host.clone(), it)));
        }
        for row in access.rules() {
            let applies = match &row.rule.who {
                Who::User(user) => user == name,
                Who::Role(role) => has(role),
                Who::Everybody => true,
            };
            if applies {
                grants.add(&row.rule);
            }
        }
        grants
    }

    pub(crate) fn add(&mut self, rule: &Rule) {
        let masks = match &rule.names {
            Names::Exactly(name) => self.names.entry(name.clone()).or_default(),
            Names::Prefix(prefix) => {
                let known = self.prefixes.iter().position(|(known, _)| known == prefix);
                let at = known.unwrap_or_else(|| {
                    self.prefixes.push((prefix.clone(), Masks::default()));
                    self.prefixes.len() - 1
                });
                &mut self.prefixes[at].1
            }
        };
        let side = if rule.allow { &mut masks.allowed } else { &mut masks.denied };
        for (kind, rights) in Kind::ALL.iter().zip(side) {
            if rule.kind.is_none_or(|wanted| wanted == *kind) {
                rights.0 |= rule.rights.0;
            }
        }
    }

    /// Whether something may be done with a thing. What is denied is, whatever else is allowed;
    /// whoever may do anything with a thing may also see it.
    pub(crate) fn allow(&self, right: Right, kind: Kind, name: &str) -> bool {
        if self.everything {
            return true;
        }
        let prefixes = self.prefixes.iter().filter(|(prefix, _)| name.starts_with(prefix.as_str()));
        let matching = self.names.get(name).into_iter().chain(prefixes.map(|(_, masks)| masks));
        let (mut allowed, mut denied) = (0, 0);
        for masks in matching {
            allowed |= masks.allowed[kind as usize].0;
            denied |= masks.denied[kind as usize].0;
        }
        if !self.permissions.is_empty() && HOSTED.contains(&kind) {
            let (host, name) = host::split(name);
            let name = if name.is_empty() && kind == Kind::Exchange { "amq.default" } else { name };
            allowed |= self.permissions.get(&*host).map_or(0, |it| it.rights(name).0);
        }
        let left = Rights(allowed & !denied);
        match right {
            Right::Describe => left.0 != 0 && !Rights(denied).has(Right::Describe),
            Right::Read | Right::Write | Right::Create | Right::Alter | Right::Delete => {
                left.has(right)
            }
        }
    }

    /// The names and prefixes of all rules.
    fn masks(&self) -> impl Iterator<Item = (&String, &Masks)> {
        self.names.iter().chain(self.prefixes.iter().map(|(prefix, masks)| (prefix, masks)))
    }

    pub(crate) fn may_enter(&self, host: &str) -> bool {
        if self.everything || self.permissions.contains_key(host) {
            return true;
        }
        let allows = |masks: &Masks| HOSTED.iter().any(|kind| masks.allowed[*kind as usize].0 != 0);
        let all = host::prefix(host);
        self.masks().any(|(name, masks)| allows(masks) && host::split(name).0 == host)
            || self.prefixes.iter().any(|(prefix, masks)| allows(masks) && all.starts_with(prefix))
    }

    /// Only a permission allows it, and only while no rule denies a write that it could evade.
    pub(crate) fn may_use_default_exchange(&self, host: &str) -> bool {
        let denies = |masks: &Masks| masks.denied.iter().any(|rights| rights.has(Right::Write));
        let permits = |permission: &Permission| permission.rights("amq.default").has(Right::Write);
        self.everything
            || self.permissions.get(host).is_some_and(permits)
                && !self.masks().any(|(_, masks)| denies(masks))
    }

    /// Whether there is nothing that it would refuse.
    pub(crate) fn is_everything(&self) -> bool {
        self.everything
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(allow: bool, rights: &[Right], kind: Option<Kind>, names: Names) -> Rule {
        Rule { who: Who::Everybody, allow, rights: Rights::of(rights), kind, names }
    }

    fn exactly(name: &str) -> Names {
        Names::Exactly(name.to_owned())
    }

    fn prefix(name: &str) -> Names {
        Names::Prefix(name.to_owned())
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
    fn what_is_denied_is_denied_whatever_is_allowed() {
        let grants = grants(&[
            rule(true, &[Right::Read, Right::Write], Some(Kind::Topic), prefix("orders.")),
            rule(false, &[Right::Write], None, exactly("orders.old")),
        ]);
        let may = |right, name| grants.allow(right, Kind::Topic, name);
        assert!(may(Right::Read, "orders.new") && may(Right::Write, "orders.new"));
        assert!(may(Right::Read, "orders.old") && !may(Right::Write, "orders.old"));
        assert!(!may(Right::Read, "orders") && !may(Right::Delete, "orders.new"));
        assert!(!grants.allow(Right::Read, Kind::Queue, "orders.new"), "another kind");
    }

    #[test]
    fn a_permission_holds_in_its_host_and_yields_to_a_denial() {
        let mut grants = Grants::default();
        let permission = Permission::parse(r#"{"configure":"","write":".*","read":"^a"}"#);
        grants.permissions.insert("shop".to_owned(), permission.unwrap());
        let may = |right, name| grants.allow(right, Kind::Queue, name);
        assert!(may(Right::Read, "vhost:shop:a") && !may(Right::Read, "vhost:shop:b"));
        assert!(!may(Right::Create, "vhost:shop:a") && !may(Right::Write, "a"));
        assert!(grants.may_enter("shop") && !grants.may_enter("/"));
        assert!(grants.may_use_default_exchange("shop") && !grants.may_use_default_exchange("/"));
        grants.add(&rule(false, &[Right::Write], None, exactly("vhost:shop:a")));
        assert!(!grants.allow(Right::Write, Kind::Queue, "vhost:shop:a"));
        assert!(!grants.may_use_default_exchange("shop"));
        grants.add(&rule(true, &[Right::Read], None, prefix("jobs.")));
        assert!(grants.may_enter("/") && !grants.may_enter("other"));
    }

    #[test]
    fn whoever_may_use_a_thing_sees_it_unless_that_is_denied() {
        let allowed = rule(true, &[Right::Write], Some(Kind::Queue), exactly("jobs"));
        assert!(grants(std::slice::from_ref(&allowed)).allow(Right::Describe, Kind::Queue, "jobs"));
        let hidden = rule(false, &[Right::Describe], None, prefix(""));
        let grants = grants(&[allowed, hidden]);
        assert!(!grants.allow(Right::Describe, Kind::Queue, "jobs"));
        assert!(grants.allow(Right::Write, Kind::Queue, "jobs"));
    }

    #[test]
    fn the_roles_that_are_always_there_do_what_they_are_called() {
        let access = Access::default();
        let of = |role: &str| Grants::of(&access, "ann", &[role.to_owned()]);
        let (reader, writer, other) = (of(READER), of(WRITER), of("other"));
        assert!(of(ADMINISTRATOR).is_everything());
        assert!(reader.allow(Right::Read, Kind::Topic, "t"));
        assert!(!reader.allow(Right::Write, Kind::Topic, "t"));
        assert!(writer.allow(Right::Write, Kind::Queue, "q"));
        assert!(!writer.allow(Right::Create, Kind::Queue, "q"));
        assert!(writer.allow(Right::Describe, Kind::Cluster, "cluster"));
        assert!(!writer.allow(Right::Read, Kind::Cluster, "cluster"));
        assert!(!writer.allow(Right::Describe, Kind::Access, "access"));
        assert_eq!(other, Grants::default());
    }
}
