//! Who clients are, what they may do, and how much of it: once for all protocols.
//!
//! A gateway hands what a client proves itself by to the [`Door`], and gets a [`Client`]: a
//! principal with what rules permit and how much it may take. Users, roles and rules are in the
//! catalog, so every node decides by itself, without asking another one.
//!
//! * `door`: lets clients in; `failures`: slows down who guesses
//! * `credential`: identifies the password, key or token of a login, to detect its revocation
//! * `scram`: a login that doesn't need the password itself
//! * `password`, `tokens`: what clients prove themselves by; `files`: secrets that are in files
//! * `grants`: what rules permit somebody; `scope`: cluster-wide rights; `rules`: validation
//! * `permissions`, `pattern`: what a user may do in a virtual host, by regular expressions
//! * `usage`: connections, requests and bytes of somebody, against limits
//! * `audit`: what administrators did, and what was refused
//! * `admin`: changes users, roles and rules

mod admin;
mod audit;
mod client;
mod credential;
mod door;
mod failures;
mod files;
mod grants;
mod options;
mod password;
mod pattern;
mod permissions;
mod rules;
mod scope;
mod scram;
mod tokens;
mod usage;

pub use kontiki_state::catalog::access::{
    Kind, Names, Quota, QuotaChange, Right, Rights, Role, Rule, RuleRow, User, Who,
};

pub use self::admin::{NewUser, UserChange};
pub use self::audit::{AUDIT_TARGET, Event};
pub use self::client::{Client, Principal};
pub use self::door::{Credentials, Door, Entry};
pub use self::grants::readable_topics;
pub use self::options::Options;
pub use self::password::{is_rabbitmq_hash_of, rabbitmq_hash};
pub use self::pattern::Pattern;
pub use self::permissions::Permission;
pub use self::rules::format_rule;
pub use self::scope::Scope;
pub use self::scram::{Scram, ScramHash};
pub use self::usage::{Occupied, Usage};
