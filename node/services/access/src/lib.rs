//! Authentication, authorization and quotas, shared by all protocols.
//!
//! A gateway passes a client's credentials to the [`Authenticator`] and gets a [`Client`]: a
//! principal with its permissions and quota. Users, roles and rules are stored in the catalog,
//! which every node has a copy of, so each node decides locally.
//!
//! * `authenticator`: authenticates clients; `failures`: backoff after failed logins
//! * `credential`: identifies the password, key or token of a login, to detect its revocation
//! * `scram`: SCRAM logins, which do not transmit the password
//! * `password`, `tokens`: verify passwords and JWTs; `keys`: parses the keys of their issuers
//! * `files`: the administrator, metrics token and JWKS files
//! * `issuers`: the trusted issuers of tokens, and their signing keys; `key_cache`: stores those
//! * `claims`: finds the user and the roles in a token's claims
//! * `roles`: decides which stored users a login reaches; `feeds`: the same for a feed's owner
//! * `grants`: a principal's effective rights; `scope`: cluster-wide rights; `rules`: validation
//! * `inheritance`: applies a topic's deny rules to its feeds and their queues
//! * [`policy`]: the policies of SQS queues and SNS topics
//! * `exposure`: the rights that a change of the catalog adds on existing objects
//! * `permissions`, `pattern`, `pcre`: RabbitMQ-style permissions and their regular expressions
//! * `usage`: enforces per-user quotas on connections, requests and bytes
//! * `audit`: the log of administrative changes and denied requests
//! * `admin`: manages users, roles and rules; `explain`: finds the reason for a decision
//! * `kafka_admin`: manages Kafka's ACLs, SCRAM credentials and client quotas
//! * `acls`: the meaning of ACLs; `rate_limit`: enforces client quotas

mod acls;
mod admin;
mod audit;
mod authenticator;
mod claims;
mod client;
mod credential;
mod explain;
mod exposure;
mod failures;
mod feeds;
mod files;
mod grants;
mod inheritance;
mod issuers;
mod kafka_admin;
mod key_cache;
mod keys;
mod options;
mod password;
mod pattern;
mod pcre;
mod permissions;
pub mod policy;
mod rate_limit;
mod roles;
mod rules;
mod scope;
mod scram;
mod tokens;
mod usage;

pub use kontiki_state::catalog::Origin;
pub use kontiki_state::catalog::access::{
    ADMINISTRATOR, AclOperation, Kind, Quota, QuotaChange, ROLES, ResourceNames, Right, Rights,
    Role, Rule, RuleRow, RuleSubject, ScramHash, USERS_MAX, User, can_have_password,
};
pub use kontiki_state::catalog::client_quota::{
    ClientQuota, EntityName, QuotaEntity, RateChange, Traffic,
};
pub use kontiki_state::catalog::kafka::Acl;

pub use self::acls::format_acl;
pub use self::admin::{NewUser, UserChange};
pub use self::audit::{AUDIT_TARGET, AuditEvent};
pub use self::authenticator::{AuthenticatedClient, Authenticator, Credentials};
pub use self::client::{Client, Principal};
pub use self::explain::{Decision, Question, UserAccess};
pub use self::exposure::{Exposure, Opening};
pub use self::feeds::{feed_may_read, feed_topics, is_feed_owner_active};
pub use self::grants::{may_have_role, readable_subjects, readable_topics};
pub use self::inheritance::{check_feed_owner, protected_only_by_feed};
pub use self::kafka_admin::{ANONYMOUS, SaltedPassword, ScramChange, ScramUser};
pub use self::options::{Audiences, IssuerOptions, Options};
pub use self::password::{PASSWORD_BYTES_MIN, is_rabbitmq_hash_of, parse_imported, rabbitmq_hash};
pub use self::pattern::Pattern;
pub use self::permissions::Permission;
pub use self::rate_limit::RateLimit;
pub use self::roles::{LoginKind, is_certificate_user};
pub use self::rules::{check_rule, format_rule, rule_warning};
pub use self::scope::Scope;
pub use self::scram::Scram;
pub use self::usage::{ConnectionPermit, Usage};
