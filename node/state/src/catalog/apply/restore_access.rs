//! Merges the users, roles and rules of a backup into those of the new cluster.

use kontiki_storage::batch::WriteBatch;
use kontiki_storage::key::{self, Space};

use crate::catalog::Catalog;
use crate::catalog::access::{Role, RuleRow, User};
use crate::catalog::backup::without_secrets;
use crate::catalog::client_quota::ClientQuota;
use crate::catalog::restoring::decode;
use crate::rejection::Rejection;
use crate::restore::RestoredRow;

/// The users, roles and rules of a backup.
#[derive(Debug, Default)]
pub(super) struct AccessRows {
    users: Vec<User>,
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
        let mut access = Self::default();
        for row in rows {
            let full_key = key::with_space(space, &row.key);
            if users.contains(&full_key) {
                let user = decode("user", &row.value)?;
                access.users.push(if keeps_secrets { user } else { without_secrets(user) });
            } else if roles.contains(&full_key) {
                access.roles.push(decode("role", &row.value)?);
            } else if rules.contains(&full_key) {
                access.rules.push(decode("rule", &row.value)?);
            } else if quotas.contains(&full_key) {
                access.client_quotas.push(decode("client quota", &row.value)?);
            }
        }
        Ok(access)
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

    /// Adds the backup's users, roles and rules to the catalog. Existing ones are kept, so the user
    /// who runs the restore keeps their password.
    pub(super) fn add_to(self, catalog: &mut Catalog, batch: &mut WriteBatch) {
        let existing = catalog.access().rules.clone();
        if catalog.cluster().is_some_and(|cluster| cluster.lineage.is_some()) {
            self.retire_ambiguous_numbers(catalog, batch);
        }
        for role in self.roles {
            if !catalog.access().has_role(&role.name) {
                catalog.put_role(role, batch);
            }
        }
        for user in self.users {
            if catalog.access().user(&user.name).is_none() {
                catalog.put_user(user, batch);
            }
        }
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

fn is_same(one: &RuleRow, other: &RuleRow) -> bool {
    one.rule == other.rule && one.acl == other.acl
}
