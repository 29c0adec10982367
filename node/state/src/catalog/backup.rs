//! Prepares users, roles and rules for a backup. Secrets leave the cluster only for a standby.

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::ShardId;
use kontiki_storage::key::{self, Space};

use super::Catalog;
use super::access::User;
use super::rows::VERSION;
use crate::codec;

/// Whether a catalog row can grant permissions or change quotas. `stripped` is the row's key
/// without its shard prefix.
#[must_use]
pub fn is_access_row(stripped: &[u8]) -> bool {
    let space = Space::first(ShardId::CATALOG);
    let full_key = key::with_space(space, stripped);
    let ranges = [
        key::access::users(space),
        key::access::roles(space),
        key::access::rules(space),
        key::access::client_quotas(space),
        key::parameter::all(space),
    ];
    ranges.iter().any(|range| range.contains(&full_key))
}

/// Removes the password and access keys from a catalog row, if it is a user row.
///
/// # Errors
/// The user row is corrupt.
pub fn remove_secrets(stripped: &[u8], value: &mut Bytes) -> Result<(), Error> {
    let space = Space::first(ShardId::CATALOG);
    if key::access::users(space).contains(&key::with_space(space, stripped)) {
        let user: User = codec::decode(VERSION, value)
            .map_err(|error| Error::corrupt_row(space.shard, "user", error.to_string()))?;
        *value = codec::encode(VERSION, &without_secrets(user));
    }
    Ok(())
}

/// Whether a catalog row is that of a user with a password or an access key.
#[must_use]
pub fn has_secrets(stripped: &[u8], value: &Bytes) -> bool {
    let mut removed = value.clone();
    remove_secrets(stripped, &mut removed).is_ok() && removed != value
}

impl Catalog {
    /// Whether any user has a password or an access key.
    pub fn has_secrets(&self) -> bool {
        self.access().users.values().any(|user| user.password.is_some() || !user.keys.is_empty())
    }
}

pub(super) fn without_secrets(user: User) -> User {
    User { password: None, keys: Vec::new(), ..user }
}
