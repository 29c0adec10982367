//! `[access]`: whether clients have to say who they are, and by what.

use std::path::PathBuf;

use kontiki_shards::InvalidOption;
use serde::{Deserialize, Serialize};

/// Who is let in, and how much everybody may take. Users, roles and rules are in the cluster:
/// `kontiki user`, `kontiki role` and `kontiki rule` change them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Clients have to say who they are, and may do what rules permit. The same on every node.
    /// Default false.
    pub enabled: bool,
    /// A file with one administrator in each line, `name:password`, who may do everything also
    /// where the cluster has no users yet, or can't be asked. It is read again when it changes.
    pub administrator_file: Option<PathBuf>,
    /// A file with a secret that all nodes of the cluster have in common, at least 16 bytes. A node
    /// without it isn't let in. Needed where nodes have no certificates.
    pub peer_secret_file: Option<PathBuf>,
    /// A file with the public keys (JWKS, RFC 7517) of who signs bearer tokens. It is read again
    /// when it changes.
    pub jwks_file: Option<PathBuf>,
    /// Whom tokens must be meant for: their claim `aud`. Needed with `jwks_file`.
    pub token_audience: Option<String>,
    /// Whom tokens must come from: their claim `iss`. Default: whoever has the keys.
    pub token_issuer: Option<String>,
    /// The claim of a token that says who its bearer is. Default `sub`.
    pub token_name_claim: String,
    /// The claim of a token that lists the bearer's roles, by name; those that the cluster doesn't
    /// have are left out. Default `roles`.
    pub token_roles_claim: String,
    /// Where the audit log is written, a JSON object in each line. Default: with the node's log.
    pub audit_file: Option<PathBuf>,
    /// How often a hash function is applied to a new password. 4,096 ..= 1,000,000; default 15,000.
    pub password_iterations: u32,
    /// Connections that one user may have to this node; 0 is any number. Default 0. A user may have
    /// limits of their own, which count instead.
    pub connections_max: u32,
    /// Requests of one user in a second; further ones are refused with the time to come back. 0 is
    /// any number. Default 0.
    pub requests_per_s_max: u32,
    /// Bytes of one user in a second, in and out; connections are read and written more slowly
    /// then. 0 is any number, else at least 65,536. Default 0.
    pub bytes_per_s_max: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            enabled: false,
            administrator_file: None,
            peer_secret_file: None,
            jwks_file: None,
            token_audience: None,
            token_issuer: None,
            token_name_claim: "sub".to_owned(),
            token_roles_claim: "roles".to_owned(),
            audit_file: None,
            password_iterations: 15_000,
            connections_max: 0,
            requests_per_s_max: 0,
            bytes_per_s_max: 0,
        }
    }
}

/// The least that a limit of bytes may be: a connection reads so much at a time.
pub const BYTES_PER_S_MIN: u64 = 64 << 10;

impl Options {
    /// Checks every setting against its documented range.
    ///
    /// # Errors
    /// The first one that is out of it.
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
