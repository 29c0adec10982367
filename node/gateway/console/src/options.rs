//! Settings of the web console.

use std::net::IpAddr;
use std::path::PathBuf;

use kontiki_broker::access;
use kontiki_broker::activity::history::BYTES_MIN;
use reqwest::Url;
use serde::{Deserialize, Deserializer, Serialize};

kontiki_storage::settings! {
    /// Settings of the web console.
    pub struct Options;

    /// The console's features: "status" shows names, settings and statistics; "read" also shows the
    /// contents of messages, connections and users; "full" also makes changes. The user's
    /// permissions apply in every mode. Default "{default}": "full" with `access.enabled`,
    /// otherwise "status".
    mode: Mode = Mode::default();
    /// Further host names under which browsers may read messages and make changes, such as that of
    /// an ingress: a list, or "a.example,*.b.example". IP addresses, `localhost` and the node's
    /// advertised host names are always allowed. Other names are refused, to prevent DNS rebinding.
    #[serde(deserialize_with = "list")]
    allowed_hosts: Vec<String> = Vec::new();
    /// Memory for the charts' 24 hours of rates, depths and lag, in bytes; at least 1 MiB, or 0 to
    /// record nothing. An idle queue needs about 350 bytes, and one that always changes 35 KiB. At
    /// the limit, deleted objects are dropped first, then idle ones, then those with low peaks.
    history_bytes_max: usize = 32 << 20;
    /// The URL at which users open the console, such as `https://ops.example.com/kontiki/`. Its
    /// host is allowed, and a proxy need not remove its path. Required with `oidc_client_id`.
    url: Option<String> = None;
    /// The console's client id at the OpenID provider `access.token_issuer`. Setting it enables
    /// single sign-on. If it equals `access.token_audience`, the ID token identifies the user, and
    /// otherwise the access token. Default: none.
    oidc_client_id: Option<String> = None;
    /// File with the client's secret, read at startup. Default: none, for a public client.
    oidc_client_secret_file: Option<PathBuf> = None;
    /// The scopes to request, separated by spaces. Some providers renew a login only with
    /// `offline_access`. Default "{default}".
    oidc_scopes: String = "openid profile email".to_owned();
    /// File with the CA certificates (PEM) that verify `access.token_issuer`, for logins and for
    /// fetching its keys. Default: those of the system.
    oidc_authority_file: Option<PathBuf> = None;
}

/// The features that the console offers. Each mode after `Auto` includes the one before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// `Full` if users log in, otherwise `Status`.
    #[default]
    Auto,
    /// Names, settings and statistics.
    Status,
    /// The contents of messages, connections and users.
    Read,
    /// Changes.
    Full,
}

impl Mode {
    /// Replaces `Auto` with the mode that it stands for.
    pub(crate) fn resolve(self, has_logins: bool) -> Self {
        match self {
            Self::Auto if has_logins => Self::Full,
            Self::Auto => Self::Status,
            Self::Status | Self::Read | Self::Full => self,
        }
    }
}

impl Options {
    /// Checks the settings.
    ///
    /// # Errors
    /// Returns the name of the first invalid setting, and the reason.
    pub fn validate(&self) -> Result<(), (&'static str, String)> {
        if self.url.is_some() && self.public_url().is_none() {
            let reason = "must be an http or https URL without credentials, query or fragment, \
                          whose path has only letters, digits and -._~/ and is not /api or /auth";
            return Err(("url", reason.to_owned()));
        }
        if (1..BYTES_MIN).contains(&self.history_bytes_max) {
            let reason =
                format!("is {}, expected 0 or at least {BYTES_MIN}", self.history_bytes_max);
            return Err(("history_bytes_max", reason));
        }
        let is_valid = |host: &&String| {
            let name = host.strip_prefix("*.").unwrap_or(host);
            !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        };
        self.allowed_hosts.iter().find(|host| !is_valid(host)).map_or(Ok(()), |host| {
            let expected = "a host name without scheme or port, optionally prefixed with \"*.\"";
            Err(("allowed_hosts", format!("contains {host:?}, expected {expected}")))
        })
    }

    /// Checks that single sign-on has the settings that it needs.
    pub fn validate_login(&self, access: &access::Options) -> Result<(), (&'static str, String)> {
        let Some(client_id) = &self.oidc_client_id else {
            let has_files = self.oidc_client_secret_file.is_some()
                || (self.oidc_authority_file.is_some() && access.token_issuer.is_none());
            let reason = "is required with the other console.oidc settings";
            return if has_files { Err(("oidc_client_id", reason.to_owned())) } else { Ok(()) };
        };
        let has_issuer = access.token_issuer.as_deref().and_then(secure_url).is_some();
        let needs = [
            (!client_id.is_empty(), "a value that is not empty"),
            (self.url.is_some(), "console.url"),
            (access.enabled, "access.enabled"),
            (access.token_audience.is_some(), "access.token_audience"),
            (has_issuer, "an https URL in access.token_issuer"),
            (self.oidc_scopes.split(' ').any(|it| it == "openid"), "openid in console.oidc_scopes"),
        ];
        let missing: Vec<_> = needs.iter().filter(|(is_met, _)| !is_met).map(|it| it.1).collect();
        if missing.is_empty() {
            return Ok(());
        }
        Err(("oidc_client_id", format!("requires {}", missing.join(", "))))
    }

    /// Returns `url` with a final slash, if it is set and valid.
    pub fn public_url(&self) -> Option<Url> {
        let url = Url::parse(&format!("{}/", self.url.as_ref()?.trim_end_matches('/'))).ok()?;
        let path = url.path();
        let is_valid = matches!(url.scheme(), "http" | "https")
            && url.as_str() == url.origin().ascii_serialization() + path
            && path.chars().all(|c| c.is_ascii_alphanumeric() || "-._~/".contains(c))
            && !path.contains("//")
            && !matches!(path, "/api/" | "/auth/");
        is_valid.then_some(url)
    }
}

/// Parses a URL to which secrets may be sent: one with TLS, or on the loopback interface.
pub fn secure_url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    let host = url.host_str()?.trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback());
    (url.scheme() == "https" || (url.scheme() == "http" && is_local)).then_some(url)
}

/// Accepts a list, or comma-separated text as in an environment variable.
fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a list of host names, or \"name,name\"")]
    enum RawValue {
        Text(String),
        List(Vec<String>),
    }
    Ok(match RawValue::deserialize(deserializer)? {
        RawValue::Text(text) => {
            text.split(',').map(str::trim).filter(|it| !it.is_empty()).map(Into::into).collect()
        }
        RawValue::List(list) => list,
    })
}
