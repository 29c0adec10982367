//! Tells the cluster's own users from those that stand for an account of a token issuer.
//!
//! Rows from before feature level 11 have no [`Origin`], and a password marks their local users.
//! Backups omit passwords, so the origin is derived before they do, and stored when the level is
//! raised.

use std::sync::Arc;

use minicbor::{Decode, Encode};

use super::access::{Password, User, can_have_password};
use super::{Catalog, Cluster, FeatureLevel};

/// Determines whether a token with a user's name gets that user's roles, rules and permissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Origin {
    /// The user has or had a password or an access key, or was declared local. Such a token names
    /// somebody else.
    #[n(0)]
    Local,
    /// Such a token logs in as this user.
    #[n(1)]
    External,
    /// The user may have lost a password in a restore. It counts as local.
    #[n(2)]
    Unknown,
}

impl Origin {
    /// Returns the name used in APIs and output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::External => "external",
            Self::Unknown => "unknown",
        }
    }
}

impl Password {
    /// Returns a password that nothing matches. It stands for one that a backup or an export has
    /// omitted, and keeps tokens and certificates from reaching the user.
    pub fn placeholder() -> Self {
        Self { separate: true, ..Self::default() }
    }
}

impl User {
    /// Whether a token with this user's name gets none of its roles and permissions.
    pub fn is_local(&self) -> bool {
        self.password.is_some() || self.origin.is_some_and(|it| it != Origin::External)
    }

    /// Whether the user has a password other than the [placeholder](Password::placeholder).
    pub fn has_password(&self) -> bool {
        self.password.as_ref().is_some_and(|it| *it != Password::placeholder())
    }

    /// Returns this user of `cluster` with an origin, and without a placeholder password.
    #[must_use]
    pub fn with_origin(mut self, cluster: &Cluster) -> Self {
        self.origin = Some(self.origin_in(cluster));
        self.password.take_if(|it| *it == Password::placeholder());
        self
    }

    /// Returns this user of `cluster` with an origin that keeps tokens out even without its access
    /// keys, which a backup omits. Earlier releases stored users with a key as external.
    #[must_use]
    pub(super) fn with_effective_origin(self, cluster: &Cluster) -> Self {
        let mut user = self.with_origin(cluster);
        if user.origin == Some(Origin::External) && !user.keys.is_empty() {
            user.origin = Some(Origin::Local);
        }
        user
    }

    pub(super) fn origin_in(&self, cluster: &Cluster) -> Origin {
        // Early releases stored no lineage, but their restored users are older than the cluster.
        let restored_ms = cluster.lineage.as_ref().map(|it| it.era.0.cast_signed());
        let may_be_restored = self.created_ms < cluster.created_ms
            || restored_ms.is_some_and(|time_ms| self.created_ms <= time_ms);
        self.derived_origin(may_be_restored)
    }

    /// Returns the stored origin, or else the one that the password implies.
    pub(super) fn derived_origin(&self, may_have_lost_password: bool) -> Origin {
        self.origin.unwrap_or_else(|| match &self.password {
            Some(password) if *password == Password::placeholder() => Origin::Unknown,
            Some(_) => Origin::Local,
            None if may_have_lost_password && can_have_password(&self.name) => Origin::Unknown,
            None => Origin::External,
        })
    }
}

impl Catalog {
    /// Returns `user` [with an origin](User::with_origin).
    #[must_use]
    pub fn with_origin(&self, user: &Arc<User>) -> Arc<User> {
        match self.cluster().filter(|_| user.origin.is_none()) {
            Some(cluster) => Arc::new(User::clone(user).with_origin(cluster)),
            None => Arc::clone(user),
        }
    }

    /// Counts the users whose origin is unknown.
    pub fn users_in_doubt(&self) -> usize {
        let Some(cluster) = self.cluster() else { return 0 };
        self.access().users.values().filter(|it| it.origin_in(cluster) == Origin::Unknown).count()
    }

    /// Returns `origin` if the feature level allows storing it.
    pub(super) fn storable(&self, origin: Origin) -> Option<Origin> {
        (self.cluster()?.feature_level >= FeatureLevel::LOCAL_USERS).then_some(origin)
    }
}
