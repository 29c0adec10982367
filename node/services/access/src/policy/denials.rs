//! Applies the `Deny` statements that name users or roles to every protocol.
//!
//! Other protocols have rights instead of actions, so a denied action removes the right that it
//! needs. The result is part of a client's grants: it ends open consumers like a changed rule, and
//! costs one lookup per request.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_state::catalog::access::{ADMINISTRATOR, Kind, Right, Rights};
use kontiki_state::catalog::sns::EXCHANGE_PREFIX;
use kontiki_state::catalog::{Catalog, CatalogVersion, Exchange, Topic, host};

use super::{
    ACCOUNT_DEFAULT, AccessRequest, Account, Condition, Effect, LABEL, Policy, Principal, Service,
    TOPIC_LABEL, actions_of,
};
use crate::roles;

/// The rights that policies deny to one client.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Denials {
    queues: DeniedNames,
    exchanges: DeniedNames,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct DeniedNames {
    names: BTreeMap<String, Rights>,
    /// The rights that are denied on any name, by virtual host.
    hosts: BTreeMap<String, Rights>,
}

impl Denials {
    fn of_kind(&self, kind: Kind) -> Option<&DeniedNames> {
        let exchanges = (kind == Kind::Exchange).then_some(&self.exchanges);
        (kind == Kind::Queue).then_some(&self.queues).or(exchanges)
    }

    /// Returns the rights that are denied on an object.
    pub(crate) fn on(&self, kind: Kind, name: &str) -> Rights {
        self.of_kind(kind).and_then(|it| it.names.get(name)).copied().unwrap_or_default()
    }

    /// Whether `right` is denied on any name in `host`, or in any virtual host if `None`.
    pub(crate) fn has_any(&self, right: Right, kind: Kind, host: Option<&str>) -> bool {
        let mut hosts = self.of_kind(kind).into_iter().flat_map(|it| &it.hosts);
        hosts.any(|(name, rights)| rights.has(right) && host.is_none_or(|host| host == name))
    }
}

/// The statements of one policy that apply to every protocol.
#[derive(Debug)]
struct DenyingPolicy {
    service: Service,
    /// The name of the queue or exchange.
    name: String,
    text: String,
    policy: Policy,
}

/// The policies that deny something to named users or roles.
#[derive(Debug, Default)]
pub(crate) struct DenyingPolicies {
    account: String,
    all: Vec<Arc<DenyingPolicy>>,
}

impl DenyingPolicies {
    /// Returns the denials for a user with these roles; `None` if there are none.
    pub(crate) fn denials(&self, user: &str, roles: &[String]) -> Option<Arc<Denials>> {
        // As in SQS, administrators can always find, read and replace a policy.
        let is_kept = |right| {
            matches!(right, Right::Describe | Right::Create | Right::Alter)
                && roles::has(roles, ADMINISTRATOR)
        };
        let (account, mut denials) = (&*self.account, Denials::default());
        for one in &self.all {
            let mut rights = Rights::default();
            for action in actions_of(one.service) {
                let (topic, endpoint, is_secure) = (None, None, None);
                let request =
                    AccessRequest { user, roles, action, topic, endpoint, account, is_secure };
                if one.policy.evaluate(&request).is_some() && !is_kept(action.right()) {
                    rights = rights.with(action.right());
                }
            }
            if rights.has(Right::Read) {
                rights = rights.with(Right::Browse);
            }
            if rights != Rights::default() {
                let DeniedNames { names, hosts } = match one.service {
                    Service::Sqs => &mut denials.queues,
                    Service::Sns => &mut denials.exchanges,
                };
                names.insert(one.name.clone(), rights);
                hosts.entry(host::split(&one.name).0.to_string()).or_default().0 |= rights.0;
            }
        }
        (denials != Denials::default()).then(|| Arc::new(denials))
    }
}

/// The [`DenyingPolicies`] of the latest catalog. It compiles only the policies that change.
pub(crate) struct PolicyIndex {
    account: String,
    version: Option<CatalogVersion>,
    /// By queue id.
    queues: BTreeMap<u64, Arc<DenyingPolicy>>,
    /// All SNS topics that have a policy, in name order.
    topics: Vec<(Arc<Exchange>, Option<Arc<DenyingPolicy>>)>,
    current: Arc<DenyingPolicies>,
}

impl Default for PolicyIndex {
    fn default() -> Self {
        Self::new(ACCOUNT_DEFAULT.to_owned())
    }
}

impl PolicyIndex {
    pub(crate) fn new(account: String) -> Self {
        let (queues, topics, current) = Default::default();
        Self { account, version: None, queues, topics, current }
    }

    /// Returns the same `Arc` for as long as its contents are unchanged.
    pub(crate) fn get(&mut self, catalog: &Catalog) -> Arc<DenyingPolicies> {
        let known = self.version.replace(catalog.version());
        if known != self.version {
            self.update_queues(catalog, known);
            self.update_topics(catalog);
            let of_topics = self.topics.iter().filter_map(|(_, policy)| policy.as_ref());
            let all = self.queues.values().chain(of_topics);
            if !all.clone().map(Arc::as_ptr).eq(self.current.all.iter().map(Arc::as_ptr)) {
                let (account, all) = (self.account.clone(), all.cloned().collect());
                self.current = Arc::new(DenyingPolicies { account, all });
            }
        }
        Arc::clone(&self.current)
    }

    /// Returns a queue or exchange whose policy has an `Allow` with `user` as its principal.
    pub(crate) fn allowing(&self, catalog: &Catalog, user: &str) -> Option<String> {
        let names_user = |it: &Principal| matches!(it, Principal::User(name) if name == user);
        let allows = |service, name: &str, text: Option<&String>| {
            let policy = parse_stored(service, name, text?, &self.account).ok()?;
            let mut allowing = policy.statements.iter().filter(|one| one.effect == Effect::Allow);
            allowing.any(|one| one.principals.iter().any(names_user)).then(|| name.to_owned())
        };
        let of_queue =
            |row: &Topic| allows(Service::Sqs, &row.name, row.queue.as_ref()?.labels.get(LABEL));
        catalog.active_topics().find_map(of_queue).or_else(|| {
            let mut all =
                catalog.routes().exchanges().filter(|it| it.name.starts_with(EXCHANGE_PREFIX));
            all.find_map(|it| allows(Service::Sns, &it.name, it.labels.get(TOPIC_LABEL)))
        })
    }

    fn update_queues(&mut self, catalog: &Catalog, known: Option<CatalogVersion>) {
        let changed = known.and_then(|version| catalog.topic_ids_changed_since(version));
        let before: BTreeMap<_, _> = match &changed {
            Some(ids) => ids.iter().filter_map(|id| self.queues.remove_entry(&id.0)).collect(),
            None => std::mem::take(&mut self.queues),
        };
        let compile = |row: &Topic| {
            let text = row.queue.as_ref().filter(|_| row.is_active())?.labels.get(LABEL)?;
            let old = before.get(&row.topic.0);
            Some((row.topic.0, compile(Service::Sqs, &row.name, text, &self.account, old)?))
        };
        self.queues.extend(catalog.topics_changed_since(known).into_iter().filter_map(compile));
    }

    fn update_topics(&mut self, catalog: &Catalog) {
        let exchanges = catalog.routes().exchanges_from(EXCHANGE_PREFIX, true);
        let mut before = std::mem::take(&mut self.topics).into_iter().peekable();
        for exchange in exchanges.take_while(|it| it.name.starts_with(EXCHANGE_PREFIX)) {
            let Some(text) = exchange.labels.get(TOPIC_LABEL) else { continue };
            while before.next_if(|(old, _)| old.name < exchange.name).is_some() {}
            let policy = match before.next_if(|(old, _)| old.name == exchange.name) {
                Some((old, policy)) if Arc::ptr_eq(&old, exchange) => policy,
                old => {
                    let old = old.and_then(|(_, policy)| policy);
                    compile(Service::Sns, &exchange.name, text, &self.account, old.as_ref())
                }
            };
            self.topics.push((Arc::clone(exchange), policy));
        }
    }
}

/// Parses the policy of the queue or exchange `name`.
fn parse_stored(service: Service, name: &str, text: &str, account: &str) -> Result<Policy, String> {
    let own = if service == Service::Sns { &name[EXCHANGE_PREFIX.len()..] } else { name };
    // Only the ARNs of topics and endpoints have a region, and no request here has one of those.
    Policy::parse(service, text, own, Account { id: account, region: "" })
}

/// Compiles a policy, unless it is the `old` one. `None` if it denies nothing to anybody by name.
fn compile(
    service: Service,
    name: &str,
    text: &str,
    account: &str,
    old: Option<&Arc<DenyingPolicy>>,
) -> Option<Arc<DenyingPolicy>> {
    if let Some(old) = old.filter(|old| old.name == name && old.text == text) {
        return Some(Arc::clone(old));
    }
    let policy = parse_stored(service, name, text, account);
    let mut policy = policy.unwrap_or_else(|_| Policy::deny_named(service, text));
    policy.statements.retain_mut(|one| {
        if !one.conditions.iter().any(Condition::names_callers) {
            one.principals.retain(Principal::is_user_or_role);
        }
        one.effect == Effect::Deny && !one.principals.is_empty()
    });
    let (name, text) = (name.to_owned(), text.to_owned());
    (!policy.statements.is_empty()).then(|| Arc::new(DenyingPolicy { service, name, text, policy }))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const ANN: &str = "arn:aws:iam::000000000000:user/ann";
    const STAFF: &str = "arn:aws:iam::000000000000:role/staff";

    /// Returns the rights that a `Deny` of receiving with these `fields` removes.
    fn denied(fields: &Value, user: &str, roles: &[&str]) -> Rights {
        let mut deny = json!({"Effect": "Deny", "Principal": "*", "Action": "sqs:ReceiveMessage"});
        deny.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let text = json!({"Statement": deny}).to_string();
        let all = Vec::from_iter(compile(Service::Sqs, "jobs", &text, ACCOUNT_DEFAULT, None));
        let policies = DenyingPolicies { account: ACCOUNT_DEFAULT.to_owned(), all };
        let roles = Vec::from_iter(roles.iter().map(|role| (*role).to_owned()));
        policies.denials(user, &roles).map(|it| it.on(Kind::Queue, "jobs")).unwrap_or_default()
    }

    #[test]
    fn only_a_denial_that_names_users_or_roles_applies() {
        let when = |operator: &str, key: &str, to| json!({"Condition": {operator: {key: to}}});
        let (ann, plain) = (json!({"AWS": ANN}), json!({"Bool": {"aws:SecureTransport": false}}));
        for (fields, expected) in [
            (json!({"Principal": ann}), [true, false]),
            (json!({"Principal": {"AWS": STAFF}}), [false, true]),
            (json!({"Principal": {"AWS": ["*", ANN]}}), [true, false]),
            (json!({"Principal": ann, "Condition": plain}), [true, false]),
            (json!({"Principal": ann, "NotResource": "invalid"}), [true, false]),
            (when("StringEquals", "aws:username", "ann"), [true, false]),
            (when("ArnNotEquals", "aws:PrincipalArn", ANN), [false, true]),
            (json!({}), [false; 2]),
            (json!({"Principal": {"AWS": ACCOUNT_DEFAULT}}), [false; 2]),
            (json!({"Condition": plain}), [false; 2]),
            (json!({"Principal": ann, "Effect": "Allow"}), [false; 2]),
            (json!({"Principal": ann, "Resource": "arn:aws:sqs:*:*:other"}), [false; 2]),
        ] {
            let found = [denied(&fields, "ann", &[]), denied(&fields, "bob", &["staff"])];
            assert_eq!(found.map(|it| it.has(Right::Read)), expected, "{fields}");
        }
    }

    #[test]
    fn an_uncertain_name_or_role_is_denied_but_not_exempt() {
        use crate::claims::{OTHER_USER, UNKNOWN_ROLES};
        for (arn, role) in [(ANN, OTHER_USER), (STAFF, UNKNOWN_ROLES), (STAFF, "(deny only) staff")]
        {
            for operator in ["ArnEquals", "ArnNotEquals"] {
                let fields = json!({"Condition": {operator: {"aws:PrincipalArn": arn}}});
                assert!(denied(&fields, "ann", &[role]).has(Right::Read), "{fields} {role}");
            }
        }
    }

    #[test]
    fn an_action_removes_its_right_but_administrators_can_replace_the_policy() {
        let of = |action, roles: &[&str]| {
            denied(&json!({"Principal": {"AWS": ANN}, "Action": action}), "ann", roles)
        };
        assert_eq!(of("sqs:SendMessage", &[]), Rights::of(&[Right::Write]));
        assert_eq!(of("sqs:RemovePermission", &[]), Rights::of(&[Right::Alter]));
        assert_eq!(of("sqs:*", &[]), Rights::of(Right::ALL));
        let messages = [Right::Read, Right::Browse, Right::Write, Right::Delete];
        assert_eq!(of("sqs:*", &[ADMINISTRATOR]), Rights::of(&messages));
    }
}
