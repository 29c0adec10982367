//! Merges the users, roles and rules of a backup into those of the new cluster.

use std::collections::BTreeSet;

use kontiki_storage::batch::WriteBatch;
use kontiki_storage::key::{self, Space};

use crate::catalog::access::{Password, Role, RuleRow, RuleSubject, User, can_have_password};
use crate::catalog::backup::without_secrets;
use crate::catalog::client_quota::ClientQuota;
use crate::catalog::restoring::decode;
use crate::catalog::{Catalog, Cluster, Component, FeatureLevel, Origin, Parameter, Subscription};
use crate::rejection::Rejection;
use crate::restore::RestoredRow;

/// The users, roles and rules of a backup.
#[derive(Debug, Default)]
pub(super) struct AccessRows {
    /// Each has an origin.
    users: Vec<User>,
    /// The names of the users that have, or may have had, a password.
    with_password: BTreeSet<String>,
    /// The names that have virtual host permissions.
    permitted: BTreeSet<String>,
    roles: Vec<Role>,
    rules: Vec<RuleRow>,
    client_quotas: Vec<ClientQuota>,
}

impl AccessRows {
    /// Extracts the users, roles and rules from the catalog rows of a backup.
    pub(super) fn read<'a>(
        space: Space,
        rows: impl Iterator<Item = &'a RestoredRow>,
        keeps_secrets: bool,
    ) -> Result<Self, Rejection> {
        let (users, roles) = (key::access::users(space), key::access::roles(space));
        let (rules, quotas) = (key::access::rules(space), key::access::client_quotas(space));
        let (parameters, cluster_key) = (key::parameter::all(space), key::cluster(space));
        let (mut access, mut cluster) = (Self::default(), None::<Cluster>);
        for row in rows {
            let full_key = key::with_space(space, &row.key);
            if users.contains(&full_key) {
                access.users.push(decode("user", &row.value)?);
            } else if full_key == cluster_key {
                cluster = Some(decode("cluster", &row.value)?);
            } else if parameters.contains(&full_key) {
                let Parameter { key, .. } = decode("parameter", &row.value)?;
                access
                    .permitted
                    .extend((key.component == Component::Permission).then_some(key.name));
            } else if roles.contains(&full_key) {
                access.roles.push(decode("role", &row.value)?);
            } else if rules.contains(&full_key) {
                access.rules.push(decode("rule", &row.value)?);
            } else if quotas.contains(&full_key) {
                access.client_quotas.push(decode("client quota", &row.value)?);
            }
        }
        let marks_passwords =
            cluster.as_ref().is_some_and(|it| it.feature_level >= FeatureLevel::LOST_PASSWORDS);
        // The backup of an older release has no origins, so only its passwords can tell.
        let has_secret = |user: &User| user.password.is_some() || !user.keys.is_empty();
        let cluster = cluster.filter(|_| access.users.iter().any(has_secret));
        let shows_passwords = marks_passwords || cluster.is_some();
        for user in &mut access.users {
            user.origin = Some(match &cluster {
                Some(cluster) => user.origin_in(cluster),
                None => user.derived_origin(true),
            });
            let is_in_doubt = !shows_passwords && user.is_local() && can_have_password(&user.name);
            if user.password.is_some() || is_in_doubt {
                access.with_password.insert(user.name.clone());
            }
        }
        if !keeps_secrets {
            access.users = access.users.into_iter().map(without_secrets).collect();
        }
        Ok(access)
    }

    /// Gives a feed of the backup to the existing user who takes the place of its owner. Otherwise
    /// the owner would count as deleted, and the feed would pause.
    pub(super) fn keep_owner(&self, catalog: &Catalog, row: &mut Subscription) {
        let Some(owner) = row.feed.as_mut().and_then(|feed| feed.owner.as_mut()) else { return };
        let Some(existing) = catalog.access().user(&owner.user) else { return };
        let is_owner =
            |it: &&User| it.name == owner.user && Some(it.created_ms) == owner.created_ms;
        if self.users.iter().find(is_owner).is_some_and(|it| !it.disabled) {
            owner.created_ms = Some(existing.created_ms);
        }
    }

    /// If an existing access rule and a different rule in the backup have the same number,
    /// renumbers the existing one. [`add_to`](Self::add_to) renumbers the other, so deleting by the
    /// old number cannot remove the wrong rule.
    fn retire_ambiguous_numbers(&self, catalog: &mut Catalog, batch: &mut WriteBatch) {
        for row in &self.rules {
            let existing =
                catalog.access().rules.get(&row.number).filter(|existing| !is_same(existing, row));
            if let Some(existing) = existing.map(|existing| RuleRow::clone(existing)) {
                catalog.remove_rule(existing.number, batch);
                catalog.counters.version.0 += 1;
                catalog.put_rule(RuleRow { number: catalog.counters.version.0, ..existing }, batch);
            }
        }
    }

    /// Returns the names that have virtual host permissions, or optionally allow rules.
    fn granted(&self, with_rules: bool) -> BTreeSet<&String> {
        let allowing = self.rules.iter().filter(|row| with_rules && row.rule.allow);
        let named = allowing.filter_map(|row| match &row.rule.subject {
            RuleSubject::User(name) => Some(name),
            RuleSubject::Role(_) | RuleSubject::AllUsers => None,
        });
        named.chain(&self.permitted).collect()
    }

    fn add_users(&self, catalog: &mut Catalog, batch: &mut WriteBatch) {
        let marks_passwords = catalog.marks_lost_passwords();
        let granted = self.granted(marks_passwords);
        for user in &self.users {
            let own = catalog.access().user(&user.name).cloned();
            let mut merged = match &own {
                None => {
                    User { origin: user.origin.and_then(|it| catalog.storable(it)), ..user.clone() }
                }
                // Rules and permissions are restored by name, and a token or certificate must not
                // get them from an existing user with that name.
                Some(own) if granted.contains(&user.name) => {
                    let is_exposed = own.origin == Some(Origin::External) && user.is_local();
                    let origin = if is_exposed { Some(Origin::Unknown) } else { own.origin };
                    User { origin, ..User::clone(own) }
                }
                Some(_) => continue,
            };
            if marks_passwords && self.with_password.contains(&user.name) {
                merged.password.get_or_insert_with(Password::placeholder);
            }
            if own.as_deref() != Some(&merged) {
                catalog.put_user(merged, batch);
            }
        }
    }

    /// Adds the backup's users, roles and rules to the catalog. Existing ones are kept, so the user
    /// who runs the restore keeps their password.
    pub(super) fn add_to(self, catalog: &mut Catalog, batch: &mut WriteBatch) {
        let existing = catalog.access().rules.clone();
        if catalog.cluster().is_some_and(|cluster| cluster.lineage.is_some()) {
            self.retire_ambiguous_numbers(catalog, batch);
        }
        for role in &self.roles {
            if !catalog.access().has_role(&role.name) {
                catalog.put_role(role.clone(), batch);
            }
        }
        self.add_users(catalog, batch);
        for quota in self.client_quotas {
            if !catalog.access().client_quotas().contains_key(&quota.entity) {
                catalog.put_client_quota(quota, batch);
            }
        }
        let is_new = |row: &RuleRow| existing.values().all(|known| !is_same(known, row));
        for mut row in self.rules.into_iter().filter(is_new) {
            if existing.contains_key(&row.number) {
                // The rule's number is taken, so give it a new one. Rule numbers are catalog
                // versions, so the next version is unused.
                catalog.counters.version.0 += 1;
                row.number = catalog.counters.version.0;
            }
            catalog.put_rule(row, batch);
        }
    }
}

impl Catalog {
    fn marks_lost_passwords(&self) -> bool {
        self.cluster().is_some_and(|it| it.feature_level >= FeatureLevel::LOST_PASSWORDS)
    }

    /// Returns the users that a token or certificate must not reach after the pending restore,
    /// which at this feature level does not mark them itself.
    pub fn unmarked_local_users(&self) -> Vec<String> {
        let pending = self.restoring.as_ref().filter(|_| !self.marks_lost_passwords());
        let rows = pending.into_iter().flat_map(|it| &it.parts).flatten();
        let read = AccessRows::read(self.space, rows, self.standby().is_some()).unwrap_or_default();
        let granted = read.granted(true);
        let needs_mark = |user: &&User| match self.access().user(&user.name) {
            Some(own) => own.password.is_none() && granted.contains(&user.name),
            None => user.password.is_none(),
        };
        let had_password = |user: &&User| {
            user.origin == Some(Origin::Unknown) || read.with_password.contains(&user.name)
        };
        read.users
            .iter()
            .filter(had_password)
            .filter(needs_mark)
            .map(|it| it.name.clone())
            .collect()
    }
}

fn is_same(one: &RuleRow, other: &RuleRow) -> bool {
    one.rule == other.rule && one.acl == other.acl
}
