//! Who may do what: users with what they prove themselves by, roles, and rules.
//!
//! Nobody is let in here: how somebody proves who they are is the business of the node that they
//! connect to. A rule may name users that have no row, because somebody else vouches for them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use minicbor::{Decode, Encode};

use super::parameter::Parameter;

/// Users that a cluster may have; all of them are in memory on every node.
pub const USERS_MAX: usize = 10_000;
/// Roles that a cluster may have, on top of those that are always there.
pub const ROLES_MAX: usize = 1_000;
/// Rules that a cluster may have.
pub const RULES_MAX: usize = 10_000;
/// Access keys of one user.
pub const KEYS_MAX: usize = 8;
/// Longest name of a user, role or thing in a rule, in bytes.
pub const PRINCIPAL_BYTES_MAX: usize = 255;

/// Whoever has this role may do everything, whatever rules say.
pub const ADMINISTRATOR: &str = "administrator";
/// Whoever has this role may read everything but who may do what.
pub const READER: &str = "reader";
/// Whoever has this role may read and write everything, but create and change nothing.
pub const WRITER: &str = "writer";
/// The roles that are always there.
pub const ROLES: [&str; 3] = [ADMINISTRATOR, READER, WRITER];

macro_rules! named {
    ($(#[$meta:meta])* $type:ident {
        $($(#[doc = $doc:literal])* $variant:ident = $number:literal $name:literal,)*
    }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
        #[cbor(index_only)]
        pub enum $type {
            $($(#[doc = $doc])* #[n($number)] $variant = $number,)*
        }

        impl $type {
            /// All of them, in the order of their numbers.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Its name for people and programs.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// The one of this name.
            #[must_use]
            pub fn named(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|one| one.name() == name)
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

named! {
    /// What may be done with a thing.
    Right {
        /// Read records, receive and settle messages.
        Read = 0 "read",
        /// Produce records, send and publish messages.
        Write = 1 "write",
        /// Create it.
        Create = 2 "create",
        /// Change what it is set to.
        Alter = 3 "alter",
        /// Delete it, or what is in it.
        Delete = 4 "delete",
        /// See that it is there, and how it is. Every other right to a thing includes it.
        Describe = 5 "describe",
    }
}

named! {
    /// The kind of a thing.
    Kind {
        /// A topic.
        Topic = 0 "topic",
        /// A queue.
        Queue = 1 "queue",
        /// An exchange.
        Exchange = 2 "exchange",
        /// A durable subscription.
        Subscription = 3 "subscription",
        /// A consumer group.
        Group = 4 "group",
        /// The cluster itself; its name is `cluster`.
        Cluster = 5 "cluster",
        /// Users, roles and rules; their name is `access`.
        Access = 6 "access",
    }
}

/// A set of rights.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct Rights(#[n(0)] pub u32);

impl Rights {
    /// All of them, also those that later releases add.
    pub const ALL: Self = Self(u32::MAX);

    /// Those with these.
    #[must_use]
    pub fn of(rights: &[Right]) -> Self {
        rights.iter().fold(Self::default(), |set, right| set.with(*right))
    }

    /// The same with one more.
    #[must_use]
    pub fn with(self, right: Right) -> Self {
        Self(self.0 | 1 << right as u32)
    }

    /// Whether it is among them.
    #[must_use]
    pub fn has(self, right: Right) -> bool {
        self.0 & 1 << right as u32 != 0
    }
}

/// Whom a rule is about.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Who {
    /// One user.
    #[n(0)]
    User(#[n(0)] String),
    /// Whoever has a role.
    #[n(1)]
    Role(#[n(0)] String),
    /// Whoever has proved to be somebody.
    #[n(2)]
    Everybody,
}

/// The names that a rule is about.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Names {
    /// This one.
    #[n(0)]
    Exactly(#[n(0)] String),
    /// All that begin so; an empty text: all.
    #[n(1)]
    Prefix(#[n(0)] String),
}

/// Who may, or may not, do what with which things.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Rule {
    /// Who.
    #[n(0)]
    pub who: Who,
    /// May; if not, may not, whatever other rules say.
    #[n(1)]
    pub allow: bool,
    /// Do what.
    #[n(2)]
    pub rights: Rights,
    /// With things of which kind; none: of every kind.
    #[n(3)]
    pub kind: Option<Kind>,
    /// With which names.
    #[n(4)]
    pub names: Names,
}

/// The row of a rule.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RuleRow {
    /// Its number: the version of the catalog that it came with, so it is never used again.
    #[n(0)]
    pub number: u64,
    /// The rule.
    #[n(1)]
    pub rule: Rule,
    /// When it was added, in milliseconds since 1970.
    #[n(2)]
    pub created_ms: i64,
}

/// A password as SCRAM (RFC 5802) stores it with one hash function: it can be checked against, and
/// not found out.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub struct ScramKeys {
    /// So many times the hash function was applied.
    #[n(0)]
    pub iterations: u32,
    /// Random bytes.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub salt: Vec<u8>,
    /// What a client's proof leads to.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub stored_key: Vec<u8>,
    /// What the server proves itself with.
    #[cbor(n(3), with = "minicbor::bytes")]
    pub server_key: Vec<u8>,
}

impl fmt::Debug for ScramKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramKeys").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

/// A password, for both hash functions that clients use.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Password {
    /// With SHA-256.
    #[n(0)]
    pub sha256: ScramKeys,
    /// With SHA-512.
    #[n(1)]
    pub sha512: ScramKeys,
    /// Set where only RabbitMQ's hash of the password was known: the keys are made of that hash.
    #[n(2)]
    pub imported: Option<ImportedHash>,
}

/// How RabbitMQ hashed a password: once, behind a salt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct ImportedHash {
    /// The salt.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub salt: [u8; 4],
    /// With SHA-512 instead of SHA-256.
    #[n(1)]
    pub sha512: bool,
}

/// A key with a secret, for programs. The secret itself is stored: requests are signed with it.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub struct AccessKey {
    /// Its id, which is no secret.
    #[n(0)]
    pub id: String,
    /// The secret.
    #[n(1)]
    pub secret: String,
    /// When it was made, in milliseconds since 1970.
    #[n(2)]
    pub created_ms: i64,
}

impl fmt::Debug for AccessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessKey").field("id", &self.id).finish_non_exhaustive()
    }
}

/// What somebody may take of each node; 0: as much as there is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Quota {
    /// Connections at a time.
    #[n(0)]
    pub connections: u32,
    /// Requests in a second.
    #[n(1)]
    pub requests_per_s: u32,
    /// Bytes in a second, in and out.
    #[n(2)]
    pub bytes_per_s: u64,
}

/// New values for some limits of a [`Quota`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct QuotaChange {
    /// See [`Quota::connections`].
    #[n(0)]
    pub connections: Option<u32>,
    /// See [`Quota::requests_per_s`].
    #[n(1)]
    pub requests_per_s: Option<u32>,
    /// See [`Quota::bytes_per_s`].
    #[n(2)]
    pub bytes_per_s: Option<u64>,
}

impl QuotaChange {
    /// `quota` with the new values.
    #[must_use]
    pub fn apply_to(self, quota: Quota) -> Quota {
        Quota {
            connections: self.connections.unwrap_or(quota.connections),
            requests_per_s: self.requests_per_s.unwrap_or(quota.requests_per_s),
            bytes_per_s: self.bytes_per_s.unwrap_or(quota.bytes_per_s),
        }
    }
}

/// The row of a user.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct User {
    /// Their name.
    #[n(0)]
    pub name: String,
    /// Without one, they prove themselves by a certificate, a token or an access key.
    #[n(1)]
    pub password: Option<Password>,
    /// Their roles, sorted.
    #[n(2)]
    pub roles: Vec<String>,
    /// Their access keys, in the order in which they were made.
    #[n(3)]
    pub keys: Vec<AccessKey>,
    /// Nobody is let in under this name.
    #[n(4)]
    pub disabled: bool,
    /// What they may take; none: what the nodes are set to.
    #[n(5)]
    pub quota: Option<Quota>,
    /// When they were created, in milliseconds since 1970.
    #[n(6)]
    pub created_ms: i64,
}

/// The row of a role.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Role {
    /// Its name.
    #[n(0)]
    pub name: String,
    /// When it was created, in milliseconds since 1970.
    #[n(1)]
    pub created_ms: i64,
}

/// All of it, as every node has it in memory. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Access {
    pub(super) users: BTreeMap<String, Arc<User>>,
    /// Whose each access key is.
    pub(super) keys: BTreeMap<String, String>,
    pub(super) roles: BTreeMap<String, Role>,
    pub(super) rules: BTreeMap<u64, Arc<RuleRow>>,
    /// By user and virtual host.
    pub(super) permissions: BTreeMap<(String, String), Arc<Parameter>>,
}

impl Access {
    /// The user of this name.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<&Arc<User>> {
        self.users.get(name)
    }

    /// The user who has this access key.
    #[must_use]
    pub fn user_with_key(&self, id: &str) -> Option<&Arc<User>> {
        self.users.get(self.keys.get(id)?)
    }

    /// Users after a name, by name.
    pub fn users_after(&self, after: &str) -> impl Iterator<Item = &Arc<User>> {
        let rest = (std::ops::Bound::Excluded(after), std::ops::Bound::Unbounded);
        self.users.range::<str, _>(rest).map(|(_, user)| user)
    }

    /// Whether there is such a role.
    #[must_use]
    pub fn has_role(&self, name: &str) -> bool {
        ROLES.contains(&name) || self.roles.contains_key(name)
    }

    /// The roles that were created, by name.
    pub fn roles(&self) -> impl Iterator<Item = &Role> {
        self.roles.values()
    }

    /// All rules, by number.
    pub fn rules(&self) -> impl Iterator<Item = &Arc<RuleRow>> {
        self.rules.values()
    }

    /// What a user may do in virtual hosts, by host.
    pub fn permissions(&self, user: &str) -> impl Iterator<Item = &Arc<Parameter>> {
        let rest = self.permissions.range((user.to_owned(), String::new())..);
        rest.map(|(_, row)| row).take_while(move |row| row.key.name == user)
    }

    pub(super) fn insert_user(&mut self, user: User) {
        self.take_user(&user.name);
        for key in &user.keys {
            self.keys.insert(key.id.clone(), user.name.clone());
        }
        self.users.insert(user.name.clone(), Arc::new(user));
    }

    pub(super) fn take_user(&mut self, name: &str) {
        if let Some(former) = self.users.remove(name) {
            former.keys.iter().for_each(|key| drop(self.keys.remove(&key.id)));
        }
    }
}
