//! The user with whose permissions a feed reads.

use kontiki_state::catalog::access::{PRINCIPAL_BYTES_MAX, ROLES_MAX};
use kontiki_state::catalog::{Catalog, FeatureLevel, FeedOwner};
use serde::{Deserialize, Serialize};

use super::is_default;
use crate::edit::{Refusal, invalid};

/// A creation time that no user has, so that a feed with this owner stays paused.
const NEVER_CREATED_MS: i64 = i64::MIN;

/// The owner of a feed, without the creation time that identifies a user within one cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with the key `user`")]
pub(super) struct Owner {
    user: String,
    /// The roles that the owner has besides those of its stored user.
    #[serde(default, skip_serializing_if = "is_default")]
    roles: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    deleted: bool,
}

fn created_ms(user: &str, catalog: &Catalog) -> Option<i64> {
    catalog.access().user(user).map(|it| it.created_ms)
}

impl Owner {
    pub(super) fn of(row: FeedOwner, catalog: &Catalog) -> Self {
        let deleted = row.created_ms.is_some() && row.created_ms != created_ms(&row.user, catalog);
        Self { user: row.user, roles: row.roles, deleted }
    }

    /// Returns the stored form. The `current` owner is not replaced by a later user of its name.
    pub(super) fn stored(
        &self,
        current: Option<&FeedOwner>,
        catalog: &Catalog,
    ) -> Result<FeedOwner, Refusal> {
        let Self { user, roles, deleted } = self.clone();
        let is_valid = |name: &String| (1..=PRINCIPAL_BYTES_MAX).contains(&name.len());
        if !is_valid(&user) || roles.len() > ROLES_MAX || !roles.iter().all(is_valid) {
            return Err(invalid(format!(
                "owner needs names of 1 to {PRINCIPAL_BYTES_MAX} bytes, and at most {ROLES_MAX} \
                 roles"
            )));
        }
        // A file may have named the user before its creation.
        let can_change =
            catalog.cluster().is_some_and(|it| it.feature_level >= FeatureLevel::FEED_OWNERS);
        let is_pending = |it: &FeedOwner| can_change && it.created_ms.is_none() && roles.is_empty();
        let created_ms = match current.filter(|it| it.user == user && !is_pending(it)) {
            Some(same) => same.created_ms,
            None if deleted => Some(NEVER_CREATED_MS),
            None => created_ms(&user, catalog),
        };
        Ok(FeedOwner { user, roles, created_ms })
    }

    /// Describes the user if the cluster does not store it. A token or certificate can name it.
    pub(super) fn missing(&self, catalog: &Catalog) -> Option<String> {
        let is_missing = self.deleted || catalog.access().user(&self.user).is_none();
        is_missing.then(|| format!("the user {:?}, who owns it,", self.user))
    }
}
