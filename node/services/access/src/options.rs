//! `[access]`: settings for authentication, auditing and default quotas.

use std::collections::BTreeMap;
use std::path::PathBuf;

use kontiki_storage::settings::{OutOfRange, check_ranges};
use serde::{Deserialize, Serialize};

kontiki_storage::settings! {
    /// Authentication, auditing and default quotas. Users, roles and rules are stored in the
    /// cluster; manage them with `kontiki user`, `kontiki role` and `kontiki rule`.
    pub struct Options;

    /// Whether clients must authenticate and are authorized by rules. Must be the same on every
    /// node. Default {default}.
    enabled: bool = false;
    /// File with one administrator per line, as `name:password`; a line that starts with `#` is a
    /// comment. These administrators have all permissions, even if the cluster has no users yet or
    /// is unavailable. Reloaded when it changes.
    administrator_file: Option<PathBuf> = None;
    /// File with one bearer token per line, of at least 8 bytes. Each allows scraping `/metrics`
    /// and nothing else, even if the cluster is unavailable. Reloaded when it changes.
    metrics_token_file: Option<PathBuf> = None;
    /// File with a secret of at least 16 bytes, shared by all nodes of the cluster. Peers without
    /// it are rejected. Required if nodes have no certificates.
    peer_secret_file: Option<PathBuf> = None;
    /// File with the public keys (JWKS, RFC 7517) that verify bearer tokens. Reloaded when it
    /// changes. If it is set, no other key is trusted. Default: fetch the keys of `token_issuer`.
    jwks_file: Option<PathBuf> = None;
    /// Expected audience of tokens (the `aud` claim), or a list of audiences. Required to accept
    /// tokens.
    token_audience: Option<Audiences> = None;
    /// Expected issuer of tokens (the `iss` claim). Without `jwks_file`, it is the https URL of an
    /// OpenID provider, whose keys the node fetches. Default: any issuer with a key in `jwks_file`.
    token_issuer: Option<String> = None;
    /// URL of an HTTP proxy for the requests to `token_issuer`. Default: connect directly.
    token_proxy: Option<String> = None;
    /// The token claim that contains the user name. Dots separate nested claims, as in
    /// `kubernetes.io.serviceaccount.name`. An `email` must be verified. Default `{default}`.
    token_name_claim: String = "sub".to_owned();
    /// The token claim that lists the user's roles. Roles that do not exist in the cluster are
    /// ignored. Dots separate nested claims, as in `realm_access.roles`. Default `{default}`.
    token_roles_claim: String = "roles".to_owned();
    /// Further claims that list roles, such as `groups`. The user has the roles of all of them and
    /// of `token_roles_claim`. Default: none.
    token_additional_roles_claims: Vec<String> = Vec::new();
    /// Further issuers of tokens, by the name that prefixes their users and roles.
    issuers: BTreeMap<String, IssuerOptions> = BTreeMap::new();
    /// File for the audit log, one JSON object per line. Default: audit events go to the node's
    /// log.
    audit_file: Option<PathBuf> = None;
    /// PBKDF2 iterations for hashing new passwords. {min} ..= {max}; default {default}.
    password_iterations: u32 = 15_000, range 4_096..=1_000_000;
    /// Maximum connections per user to this node. 0: unlimited. Default {default}. A user's own
    /// quota overrides this setting.
    connections_max: u32 = 0;
    /// Maximum requests per second per user. Excess requests are rejected with a retry delay. 0:
    /// unlimited. Default {default}.
    requests_per_s_max: u32 = 0;
    /// Maximum bytes per second per user, sent and received combined. Above it, the user's
    /// connections are throttled. 0: unlimited; otherwise at least 65,536. Default {default}.
    bytes_per_s_max: u64 = 0;
}

/// The audiences of which a token must have one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, expecting = "expected a string or a list of strings")]
pub enum Audiences {
    /// A single audience.
    One(String),
    /// A list of audiences.
    Many(Vec<String>),
}

impl Audiences {
    /// Returns the audiences as a list.
    pub fn as_slice(&self) -> &[String] {
        match self {
            Self::One(audience) => std::slice::from_ref(audience),
            Self::Many(audiences) => audiences,
        }
    }
}

impl From<&str> for Audiences {
    fn from(audience: &str) -> Self {
        Self::One(audience.to_owned())
    }
}

kontiki_storage::settings! {
    /// An issuer of tokens.
    pub struct IssuerOptions;

    /// The `iss` claim of a further issuer's tokens. Its users and roles get the prefix `NAME:`.
    /// Required.
    issuer: Option<String> = None;
    /// Expected audience of its tokens (the `aud` claim), or a list of audiences. Required.
    audience: Option<Audiences> = None;
    /// The claim that contains the user name. Default `sub`.
    name_claim: Option<String> = None;
    /// The claims that list the user's roles. Default: none.
    roles_claims: Vec<String> = Vec::new();
    /// File with the issuer's public keys (JWKS). Reloaded when it changes. Default: fetch them.
    jwks_file: Option<PathBuf> = None;
    /// The https URL of the issuer's public keys. Default: the one in its OpenID configuration.
    jwks_uri: Option<String> = None;
    /// File with the CA certificates (PEM) that verify the issuer's server, read at startup.
    /// Default: those of the system.
    authority_file: Option<PathBuf> = None;
    /// File with a bearer token that authorizes the requests for keys, as Kubernetes requires. Read
    /// for each request. Default: none.
    bearer_token_file: Option<PathBuf> = None;
    /// URL of an HTTP proxy for the requests to the issuer. Default: connect directly.
    proxy: Option<String> = None;
}

impl IssuerOptions {
    /// Returns the first URL that a request for keys goes to; `None` if the keys are in a file.
    pub fn key_source(&self) -> Option<&str> {
        self.jwks_uri.as_deref().or(self.issuer.as_deref()).filter(|_| self.jwks_file.is_none())
    }
}

/// The lowest allowed value for a bytes-per-second quota. It equals the size of one read from a
/// connection.
pub const BYTES_PER_S_MIN: u64 = 64 << 10;

impl Options {
    /// Returns the issuers whose tokens are accepted, by name. The first has an empty name if the
    /// `token_` settings describe one.
    pub fn all_issuers(&self) -> BTreeMap<String, IssuerOptions> {
        let mut roles_claims = vec![self.token_roles_claim.clone()];
        roles_claims.extend_from_slice(&self.token_additional_roles_claims);
        let main = IssuerOptions {
            issuer: self.token_issuer.clone(),
            audience: self.token_audience.clone(),
            name_claim: Some(self.token_name_claim.clone()),
            roles_claims,
            jwks_file: self.jwks_file.clone(),
            proxy: self.token_proxy.clone(),
            ..IssuerOptions::default()
        };
        let mut all = self.issuers.clone();
        if main.jwks_file.is_some() || (main.issuer.is_some() && main.audience.is_some()) {
            all.insert(String::new(), main);
        }
        all
    }

    /// Checks the further issuers. `is_secure` decides whether keys may be fetched from a URL.
    ///
    /// # Errors
    /// Returns the key of the first invalid section, and the reason.
    pub fn validate_issuers(&self, is_secure: fn(&str) -> bool) -> Result<(), (String, String)> {
        for (name, it) in &self.issuers {
            // The command line gives the prefixes `user:` and `role:` another meaning.
            let has_name = !matches!(name.as_str(), "" | "user" | "role")
                && name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '_'));
            let is_unique = it.issuer != self.token_issuer
                && self.issuers.values().filter(|other| other.issuer == it.issuer).count() == 1;
            let needs = [
                (has_name, "a name of a-z, 0-9, - and _, other than user and role"),
                (it.issuer.is_some() && is_unique, "an issuer that no other section has"),
                (it.audience.is_some(), "an audience"),
                (
                    it.jwks_file.is_none() || it.jwks_uri.is_none(),
                    "jwks_file or jwks_uri, not both",
                ),
                (it.key_source().is_none_or(is_secure), "an https URL for its keys, or jwks_file"),
            ];
            if let Some((_, need)) = needs.iter().find(|(is_met, _)| !is_met) {
                return Err((format!("issuers.{name}"), format!("requires {need}")));
            }
        }
        Ok(())
    }

    /// Checks every setting against its documented range.
    pub fn validate(&self) -> Result<(), OutOfRange> {
        self.check_ranges("access")?;
        match self.bytes_per_s_max {
            0 => Ok(()),
            max => check_ranges("access", &[("bytes_per_s_max", max, BYTES_PER_S_MIN..=u64::MAX)]),
        }
    }
}
