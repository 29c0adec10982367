//! Settings of the web console.

use documented::DocumentedFields;
use kontiki_broker::activity::history::BYTES_MIN;
use serde::{Deserialize, Deserializer, Serialize};

/// Settings of the web console.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// The console's features: "status" shows names, settings and statistics; "read" also shows the
    /// contents of messages, connections and users; "full" also makes changes. The user's
    /// permissions apply in every mode. Default "auto": "full" with `access.enabled`, otherwise
    /// "status".
    pub mode: Mode,
    /// Further host names under which browsers may read messages and make changes, such as that of
    /// an ingress: a list, or "a.example,*.b.example". IP addresses, `localhost` and the node's
    /// advertised host names are always allowed. Other names are refused, to prevent DNS rebinding.
    #[serde(deserialize_with = "list")]
    pub allowed_hosts: Vec<String>,
    /// Memory for the charts' 24 hours of rates, depths and lag, in bytes; at least 1 MiB, or 0 to
    /// record nothing. An idle queue needs about 350 bytes, and one that always changes 35 KiB. At
    /// the limit, deleted objects are dropped first, then idle ones, then those with low peaks.
    pub history_bytes_max: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self { mode: Mode::default(), allowed_hosts: Vec::new(), history_bytes_max: 32 << 20 }
    }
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
