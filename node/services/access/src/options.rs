//! `[access]`: settings for authentication, auditing and default quotas.

use std::path::PathBuf;

use documented::DocumentedFields;
use kontiki_shards::InvalidOption;
use serde::{Deserialize, Serialize};

/// Authentication, auditing and default quotas. Users, roles and rules are stored in the cluster;
/// manage them with `kontiki user`, `kontiki role` and `kontiki rule`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Whether clients must authenticate and are authorized by rules. Must be the same on every
    /// node. Default false.
    pub enabled: bool,
    /// File with one administrator per line, as `name:password`. These administrators have all
    /// permissions, even if the cluster has no users yet or is unavailable. Reloaded when it
    /// changes.
    pub administrator_file: Option<PathBuf>,
    /// Whether a client certificate can log in as an administrator, or as a user who may change
    /// users and rules. Set it to false if others can get certificates with any name from the CA
    /// in `tls.authority_file`. Default true.
    pub certificate_administrators: bool,
    /// File with a secret of at least 16 bytes, shared by all nodes of the cluster. Peers without
    /// it are rejected. Required if nodes have no certificates.
    pub peer_secret_file: Option<PathBuf>,
    /// File with the public keys (JWKS, RFC 7517) that verify bearer tokens. Reloaded when it
    /// changes.
    pub jwks_file: Option<PathBuf>,
    /// Expected audience of tokens (the `aud` claim). Required with `jwks_file`.
    pub token_audience: Option<String>,
    /// Expected issuer of tokens (the `iss` claim). Default: any issuer with a key in `jwks_file`.
    pub token_issuer: Option<String>,
    /// The token claim that contains the user name. Dots separate nested claims, as in
    /// `kubernetes.io.serviceaccount.name`. Default `sub`.
    pub token_name_claim: String,
    /// The token claim that lists the user's roles. Roles that do not exist in the cluster are
    /// ignored. Dots separate nested claims, as in `realm_access.roles`. Default `roles`.
    pub token_roles_claim: String,
    /// Further claims that list roles, such as `groups`. The user has the roles of all of them and
    /// of `token_roles_claim`. Default: none.
    pub token_additional_roles_claims: Vec<String>,
    /// File for the audit log, one JSON object per line. Default: audit events go to the node's
    /// log.
    pub audit_file: Option<PathBuf>,
    /// PBKDF2 iterations for hashing new passwords. 4,096 ..= 1,000,000; default 15,000.
    pub password_iterations: u32,
    /// Maximum connections per user to this node. 0: unlimited. Default 0. A user's own quota
    /// overrides this setting.
    pub connections_max: u32,
    /// Maximum requests per second per user. Excess requests are rejected with a retry delay. 0:
    /// unlimited. Default 0.
    pub requests_per_s_max: u32,
    /// Maximum bytes per second per user, sent and received combined. Above it, the user's
    /// connections are throttled. 0: unlimited; otherwise at least 65,536. Default 0.
    pub bytes_per_s_max: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            enabled: false,
            administrator_file: None,
            certificate_administrators: true,
            peer_secret_file: None,
            jwks_file: None,
            token_audience: None,
            token_issuer: None,
            token_name_claim: "sub".to_owned(),
            token_roles_claim: "roles".to_owned(),
            token_additional_roles_claims: Vec::new(),
            audit_file: None,
            password_iterations: 15_000,
            connections_max: 0,
            requests_per_s_max: 0,
            bytes_per_s_max: 0,
        }
    }
}

/// The lowest allowed value for a bytes-per-second quota. It equals the size of one read from a
/// connection.
pub const BYTES_PER_S_MIN: u64 = 64 << 10;

impl Options {
    /// Checks every setting against its documented range.
    ///
    /// # Errors
    /// Returns the first setting that is out of range.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        let bytes = self.bytes_per_s_max;
        let bytes = if bytes == 0 { BYTES_PER_S_MIN } else { bytes };
        let rows = [
            ("password_iterations", self.password_iterations.into(), 4_096, 1_000_000),
            ("bytes_per_s_max", bytes, BYTES_PER_S_MIN, u64::MAX),
        ];
        for (field, value, low, high) in rows {
            if !(low..=high).contains(&value) {
                return Err(InvalidOption { field, value, low, high });
            }
        }
        Ok(())
    }
}
