//! Access control data: users with their credentials, roles, and rules.
//!
//! Authentication happens on the node that a client connects to, not here. A rule may name users
//! that have no row, because they are authenticated externally.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use minicbor::{Decode, Encode};

use super::client_quota::{ClientQuota, QuotaEntity};
use super::parameter::Parameter;
use super::{FeatureLevel, Origin};

/// Maximum number of users in a cluster. Every node keeps all of them in memory.
pub const USERS_MAX: usize = 10_000;
/// Maximum number of roles in a cluster, not counting the built-in roles.
pub const ROLES_MAX: usize = 1_000;
/// Maximum number of rules in a cluster.
pub const RULES_MAX: usize = 10_000;
/// Maximum number of access keys per user.
pub const KEYS_MAX: usize = 8;
/// Maximum length of a user, role or resource name, in bytes.
pub const PRINCIPAL_BYTES_MAX: usize = 255;

/// Returns the maximum length of the resource name in a rule or ACL, in bytes.
pub fn resource_name_bytes_max(kind: Option<Kind>, level: FeatureLevel) -> usize {
    let is_long = kind == Some(Kind::Group) && level >= FeatureLevel::LONG_GROUP_NAMES;
    if is_long { crate::group::NAME_BYTES_MAX } else { PRINCIPAL_BYTES_MAX }
}

/// Built-in role that permits everything, regardless of rules.
pub const ADMINISTRATOR: &str = "administrator";
/// Built-in role that permits reading everything except users, roles and rules.
pub const READER: &str = "reader";
/// Built-in role that permits reading and writing all data, but not creating or altering resources.
pub const WRITER: &str = "writer";
/// The built-in roles.
pub const ROLES: [&str; 3] = [ADMINISTRATOR, READER, WRITER];

/// Whether a user can have a password. HTTP Basic authentication (RFC 7617), which gRPC clients use
/// too, ends the name at the first colon.
pub fn can_have_password(user: &str) -> bool {
    !user.contains(':')
}

/// Whether a user name is meant as a pattern, such as `system:serviceaccount:shop:*`. Names are
/// compared exactly, so a deny rule with such a name would have no effect.
pub fn is_user_pattern(user: &str) -> bool {
    user.contains(':') && user.contains('*')
}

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
            /// All variants, in numeric order.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the name used in APIs and output.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// Returns the variant with the given name.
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
    /// An operation that a rule allows or denies on a resource.
    Right {
        /// Read records, receive and settle messages.
        Read = 0 "read",
        /// Produce records, send and publish messages.
        Write = 1 "write",
        /// Create the resource.
        Create = 2 "create",
        /// Change the resource's settings.
        Alter = 3 "alter",
        /// Delete the resource or its contents.
        Delete = 4 "delete",
        /// List and describe the resource. Implied by every other right on the resource.
        Describe = 5 "describe",
        /// See contents without consuming them. Implied by `Read`, and denied with it.
        Browse = 6 "browse",
    }
}

named! {
    /// The type of a resource.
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
        /// The cluster itself; the resource name is `cluster`.
        Cluster = 5 "cluster",
        /// Users, roles and rules; the resource name is `access`.
        Access = 6 "access",
        /// A Kafka transactional id or an idempotency key.
        Transaction = 7 "transaction",
        /// A subject of the schema registry.
        Subject = 8 "subject",
    }
}

named! {
    /// The operation of a Kafka ACL. The numbers are Kafka's.
    AclOperation {
        /// Every operation.
        All = 2 "All",
        /// Fetch records, or be a member of a group.
        Read = 3 "Read",
        /// Produce records, or use a transactional id.
        Write = 4 "Write",
        /// Create a topic; on the cluster, any topic.
        Create = 5 "Create",
        /// Delete the resource or its contents.
        Delete = 6 "Delete",
        /// Change the resource, except its configs.
        Alter = 7 "Alter",
        /// Describe the resource, except its configs.
        Describe = 8 "Describe",
        /// Send the requests that Kafka's brokers send to each other.
        ClusterAction = 9 "ClusterAction",
        /// Read the resource's configs.
        DescribeConfigs = 10 "DescribeConfigs",
        /// Change the resource's configs.
        AlterConfigs = 11 "AlterConfigs",
        /// Get a producer id.
        IdempotentWrite = 12 "IdempotentWrite",
        /// Create delegation tokens.
        CreateTokens = 13 "CreateTokens",
        /// Describe delegation tokens.
        DescribeTokens = 14 "DescribeTokens",
        /// Take part in a two-phase commit (KIP-939).
        TwoPhaseCommit = 15 "TwoPhaseCommit",
    }
}

named! {
    /// The hash function of a SCRAM mechanism. The numbers are Kafka's.
    ScramHash {
        /// SCRAM-SHA-256.
        Sha256 = 1 "SCRAM-SHA-256",
        /// SCRAM-SHA-512.
        Sha512 = 2 "SCRAM-SHA-512",
    }
}

/// A set of rights.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct Rights(#[n(0)] pub u32);

impl Rights {
    /// All rights, including any that later releases add.
    pub const ALL: Self = Self(u32::MAX);

    /// Returns the set of the given rights.
    pub fn of(rights: &[Right]) -> Self {
        rights.iter().fold(Self::default(), |set, right| set.with(*right))
    }

    /// Returns this set with `right` added.
    #[must_use]
    pub fn with(self, right: Right) -> Self {
        Self(self.0 | 1 << right as u32)
    }

    /// Whether the set contains `right`.
    pub fn has(self, right: Right) -> bool {
        self.0 & 1 << right as u32 != 0
    }
}

/// The users that a rule applies to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum RuleSubject {
    /// One user.
    #[n(0)]
    User(#[n(0)] String),
    /// All users with this role.
    #[n(1)]
    Role(#[n(0)] String),
    /// All authenticated users.
    #[n(2)]
    AllUsers,
}

/// The resource names that a rule applies to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum ResourceNames {
    /// Exactly this name.
    #[n(0)]
    Exact(#[n(0)] String),
    /// All names with this prefix. An empty prefix matches every name.
    #[n(1)]
    Prefix(#[n(0)] String),
}

/// An access rule: allows or denies operations on resources for a user or role.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Rule {
    /// The users that the rule applies to.
    #[n(0)]
    pub subject: RuleSubject,
    /// Whether the rule allows or denies. A deny rule overrides all allow rules.
    #[n(1)]
    pub allow: bool,
    /// The operations that are allowed or denied.
    #[n(2)]
    pub rights: Rights,
    /// The resource type; `None` matches all types.
    #[n(3)]
    pub kind: Option<Kind>,
    /// The resource names.
    #[n(4)]
    pub names: ResourceNames,
}

/// A stored rule.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RuleRow {
    /// The rule's unique number. It is the catalog version at which the rule was added.
    #[n(0)]
    pub number: u64,
    /// The rule.
    #[n(1)]
    pub rule: Rule,
    /// Creation time, in milliseconds since the Unix epoch.
    #[n(2)]
    pub created_ms: i64,
    /// Set if the rule is a Kafka ACL. The operation then determines the rights, and `rule` has
    /// none.
    #[n(3)]
    pub acl: Option<AclOperation>,
}

/// SCRAM credentials (RFC 5802) for one hash function. They verify a password without revealing it.
/// The default value stands for no credentials.
#[derive(Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct ScramKeys {
    /// The PBKDF2 iteration count.
    #[n(0)]
    pub iterations: u32,
    /// The random salt.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub salt: Vec<u8>,
    /// SCRAM's `StoredKey`, which verifies the client's proof.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub stored_key: Vec<u8>,
    /// SCRAM's `ServerKey`, which authenticates the server to the client.
    #[cbor(n(3), with = "minicbor::bytes")]
    pub server_key: Vec<u8>,
}

impl fmt::Debug for ScramKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramKeys").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

/// A stored password: SCRAM credentials for one or both hash functions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Password {
    /// Credentials for SCRAM-SHA-256.
    #[n(0)]
    pub sha256: ScramKeys,
    /// Credentials for SCRAM-SHA-512.
    #[n(1)]
    pub sha512: ScramKeys,
    /// Set if the password was imported as a RabbitMQ hash. The SCRAM keys are then derived from
    /// that hash instead of the password.
    #[n(2)]
    pub imported: Option<ImportedHash>,
    /// Whether a Kafka client has set each credential separately, so that their passwords may
    /// differ.
    #[cbor(n(3), with = "crate::codec::unset", has_nil)]
    pub separate: bool,
}

impl Password {
    /// Returns the credentials for a hash function, if they exist.
    pub fn keys(&self, hash: ScramHash) -> Option<&ScramKeys> {
        let keys = match hash {
            ScramHash::Sha256 => &self.sha256,
            ScramHash::Sha512 => &self.sha512,
        };
        (!keys.stored_key.is_empty()).then_some(keys)
    }

    /// Returns the credentials for a SCRAM login. An imported password has none: its keys are
    /// derived from the imported hash, so anyone who has that hash could log in.
    pub fn scram_keys(&self, hash: ScramHash) -> Option<&ScramKeys> {
        self.keys(hash).filter(|_| self.imported.is_none())
    }
}

/// Parameters of a RabbitMQ password hash: a single hash of the salt followed by the password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct ImportedHash {
    /// The salt.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub salt: [u8; 4],
    /// Whether the hash is SHA-512 instead of SHA-256.
    #[n(1)]
    pub sha512: bool,
    /// `Some(true)` if the hash is MD5, as for users created before RabbitMQ 3.6.
    #[n(2)]
    pub md5: Option<bool>,
}

/// An access key for applications. The secret is stored as is, because it is needed to verify
/// request signatures.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub struct AccessKey {
    /// The key id, which is not secret.
    #[n(0)]
    pub id: String,
    /// The secret.
    #[n(1)]
    pub secret: String,
    /// Creation time, in milliseconds since the Unix epoch.
    #[n(2)]
    pub created_ms: i64,
}

impl fmt::Debug for AccessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessKey").field("id", &self.id).finish_non_exhaustive()
    }
}

/// A user's limits on each node. 0 means unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Quota {
    /// Maximum number of concurrent connections.
    #[n(0)]
    pub connections: u32,
    /// Maximum requests per second.
    #[n(1)]
    pub requests_per_s: u32,
    /// Maximum bytes per second, inbound and outbound.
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
    /// Returns `quota` with the new values applied.
    #[must_use]
    pub fn apply_to(self, quota: Quota) -> Quota {
        Quota {
            connections: self.connections.unwrap_or(quota.connections),
            requests_per_s: self.requests_per_s.unwrap_or(quota.requests_per_s),
            bytes_per_s: self.bytes_per_s.unwrap_or(quota.bytes_per_s),
        }
    }
}

/// A stored user.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct User {
    /// The user name.
    #[n(0)]
    pub name: String,
    /// `None` if the user authenticates only with a certificate, a token or an access key.
    #[n(1)]
    pub password: Option<Password>,
    /// The user's roles, sorted.
    #[n(2)]
    pub roles: Vec<String>,
    /// The user's access keys, in creation order.
    #[n(3)]
    pub keys: Vec<AccessKey>,
    /// Whether authentication as this user is denied.
    #[n(4)]
    pub disabled: bool,
    /// The user's own limits; `None` uses the nodes' configured defaults.
    #[n(5)]
    pub quota: Option<Quota>,
    /// Creation time, in milliseconds since the Unix epoch.
    #[n(6)]
    pub created_ms: i64,
    /// Stored from feature level 11, and in backups. See [`is_local`](Self::is_local).
    #[n(7)]
    pub origin: Option<Origin>,
}

/// A stored role.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Role {
    /// The role name.
    #[n(0)]
    pub name: String,
    /// Creation time, in milliseconds since the Unix epoch.
    #[n(1)]
    pub created_ms: i64,
}

/// All users, roles, rules, virtual host permissions and client quotas, as every node keeps them in
/// memory. Each change clones it, so the large maps are shared until they change themselves.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Access {
    pub(super) users: Arc<BTreeMap<String, Arc<User>>>,
    /// User names by access key id.
    pub(super) keys: Arc<BTreeMap<String, String>>,
    pub(super) roles: BTreeMap<String, Role>,
    pub(super) rules: BTreeMap<u64, Arc<RuleRow>>,
    rules_by_subject: Arc<BTreeSet<(RuleSubject, u64)>>,
    /// Virtual host permissions, by user name and virtual host.
    pub(super) permissions: BTreeMap<(String, String), Arc<Parameter>>,
    pub(super) client_quotas: BTreeMap<QuotaEntity, Arc<ClientQuota>>,
}

impl Access {
    /// Returns the user with the given name.
    pub fn user(&self, name: &str) -> Option<&Arc<User>> {
        self.users.get(name)
    }

    /// Returns the user that owns the access key.
    pub fn user_with_key(&self, id: &str) -> Option<&Arc<User>> {
        self.users.get(self.keys.get(id)?)
    }

    /// Returns the users whose names sort after `after`, in name order.
    pub fn users_after(&self, after: &str) -> impl Iterator<Item = &Arc<User>> {
        let rest = (std::ops::Bound::Excluded(after), std::ops::Bound::Unbounded);
        self.users.range::<str, _>(rest).map(|(_, user)| user)
    }

    /// Whether the role exists, built-in or not.
    pub fn has_role(&self, name: &str) -> bool {
        ROLES.contains(&name) || self.roles.contains_key(name)
    }

    /// Returns all roles except the built-in ones, in name order.
    pub fn roles(&self) -> impl Iterator<Item = &Role> {
        self.roles.values()
    }

    /// Returns all rules, ordered by number.
    pub fn rules(&self) -> impl Iterator<Item = &Arc<RuleRow>> {
        self.rules.values()
    }

    /// Returns the rules for exactly this subject, ordered by number.
    pub fn rules_of(&self, subject: RuleSubject) -> impl Iterator<Item = &Arc<RuleRow>> {
        let keys = self.rules_by_subject.range((subject.clone(), 0)..=(subject, u64::MAX));
        keys.filter_map(|(_, number)| self.rules.get(number))
    }

    /// Returns a user's virtual host permissions, ordered by virtual host.
    pub fn permissions(&self, user: &str) -> impl Iterator<Item = &Arc<Parameter>> {
        let rest = self.permissions.range((user.to_owned(), String::new())..);
        rest.map(|(_, row)| row).take_while(move |row| row.key.name == user)
    }

    /// Returns the quotas of Kafka clients.
    pub fn client_quotas(&self) -> &BTreeMap<QuotaEntity, Arc<ClientQuota>> {
        &self.client_quotas
    }

    pub(super) fn insert_user(&mut self, user: User) {
        self.remove_user(&user.name);
        for key in &user.keys {
            Arc::make_mut(&mut self.keys).insert(key.id.clone(), user.name.clone());
        }
        Arc::make_mut(&mut self.users).insert(user.name.clone(), Arc::new(user));
    }

    pub(super) fn remove_user(&mut self, name: &str) {
        if let Some(previous) = Arc::make_mut(&mut self.users).remove(name) {
            previous
                .keys
                .iter()
                .for_each(|key| drop(Arc::make_mut(&mut self.keys).remove(&key.id)));
        }
    }

    pub(super) fn insert_rule(&mut self, row: RuleRow) {
        self.remove_rule(row.number);
        Arc::make_mut(&mut self.rules_by_subject).insert((row.rule.subject.clone(), row.number));
        self.rules.insert(row.number, Arc::new(row));
    }

    pub(super) fn remove_rule(&mut self, number: u64) {
        if let Some(row) = self.rules.remove(&number) {
            Arc::make_mut(&mut self.rules_by_subject).remove(&(row.rule.subject.clone(), number));
        }
    }
}
