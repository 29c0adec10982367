//! Prepares users, roles and rules for a backup. Secrets leave the cluster only for a standby.

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::ShardId;
use kontiki_storage::key::{self, Space};

use super::access::{Password, User};
use super::rows::VERSION;
use super::{Catalog, Cluster, FeatureLevel};
use crate::codec;

/// Whether a catalog row can grant permissions or change quotas. `stripped` is the row's key
/// without its shard prefix.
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

/// Prepares a catalog row of `cluster` for a backup. A user gets its origin, and loses its password
/// and access keys unless `keeps_secrets` is set. From [`FeatureLevel::LOST_PASSWORDS`], the
/// placeholder shows that it had a password.
pub fn export_row(
    cluster: &Cluster,
    stripped: &[u8],
    value: &mut Bytes,
    keeps_secrets: bool,
) -> Result<(), Error> {
    if let Some(user) = user_of(stripped, value)? {
        let is_marked =
            user.password.is_some() && cluster.feature_level >= FeatureLevel::LOST_PASSWORDS;
        let user = user.with_effective_origin(cluster);
        let mut user = if keeps_secrets { user } else { without_secrets(user) };
        user.password = user.password.or(is_marked.then(Password::placeholder));
        *value = codec::encode(VERSION, &user);
    }
    Ok(())
}

fn user_of(stripped: &[u8], value: &[u8]) -> Result<Option<User>, Error> {
    let space = Space::first(ShardId::CATALOG);
    let is_user = key::access::users(space).contains(&key::with_space(space, stripped));
    let user = is_user.then(|| codec::decode(VERSION, value)).transpose();
    user.map_err(|error| Error::corrupt_row(space.shard, "user", error.to_string()))
}

/// Whether a catalog row is that of a user with a password or an access key.
pub fn has_secrets(stripped: &[u8], value: &Bytes) -> bool {
    user_of(stripped, value).is_ok_and(|user| user.as_ref().is_some_and(has_secret))
}

impl Catalog {
    /// Whether any user has a password or an access key.
    pub fn has_secrets(&self) -> bool {
        self.access().users.values().any(|user| has_secret(user))
    }
}

fn has_secret(user: &User) -> bool {
    user.has_password() || !user.keys.is_empty()
}

pub(super) fn without_secrets(user: User) -> User {
    User { password: None, keys: Vec::new(), ..user }
}
