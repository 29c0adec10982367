//! Settings of the SQS and SNS listeners.

use documented::DocumentedFields;
use kontiki_broker::access::policy::{ACCOUNT_DEFAULT, is_account};
use kontiki_gateway::options::{InvalidOption, check_ranges};
use serde::{Deserialize, Serialize};

/// Settings of the SQS and SNS listeners. Times are in milliseconds, sizes in bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Request authentication. `sigv4`: requests must be signed with a user's access key. `off`:
    /// signatures are not checked; not allowed with `access.enabled`. Default `auto`: `sigv4` if
    /// `access.enabled` is true, otherwise `off`.
    pub auth: Auth,
    /// The region used in ARNs. Clients may sign for any region. Default `us-east-1`.
    pub region: String,
    /// The account ID used in queue URLs and ARNs: 12 digits, the same on every node. Default
    /// `000000000000`.
    pub account: String,
    /// Handling of queue attributes that SQS does not define: `refuse` rejects the request, as SQS
    /// does; `ignore` skips the attribute. Default `refuse`.
    pub unknown_attributes: UnknownAttributes,
    /// Maximum size of a request body. Escaping can make a body several times larger than its
    /// messages. 64 KiB ..= 64 MiB; default 8 MiB.
    pub request_bytes_max: usize,
    /// Timeout for receiving a request body. 1,000 ..= 600,000; default 30,000.
    pub body_ms: u64,
    /// Idle time after which a connection is closed; closing may take up to twice this time. 60,000
    /// ..= 86,400,000; default 300,000.
    pub idle_ms: u64,
}

/// Whether requests must be signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Auth {
    /// Signatures are required if `access.enabled` is true.
    Auto,
    /// Signature Version 4 is required.
    Sigv4,
    /// Signatures are not checked.
    Off,
}

/// Handling of queue attributes that SQS does not define.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum UnknownAttributes {
    /// Reject the request with `InvalidAttributeName`.
    Refuse,
    /// Skip the attribute.
    Ignore,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            auth: Auth::Auto,
            region: "us-east-1".to_owned(),
            account: ACCOUNT_DEFAULT.to_owned(),
            unknown_attributes: UnknownAttributes::Refuse,
            request_bytes_max: 8 << 20,
            body_ms: 30_000,
            idle_ms: 300_000,
        }
    }
}

fn invalid_text(field: &'static str, value: &str, expected: &str) -> InvalidOption {
    InvalidOption { section: "sqs", field, value: format!("{value:?}"), expected: expected.into() }
}

impl Options {
    /// Checks every setting against its documented range.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        let rows = [
            ("request_bytes_max", self.request_bytes_max as u64, 64 << 10, 64 << 20),
            ("body_ms", self.body_ms, 1_000, 600_000),
            ("idle_ms", self.idle_ms, 60_000, 86_400_000),
        ];
        check_ranges("sqs", &rows)?;
        let is_region_byte = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        if !(1..=32).contains(&self.region.len()) || !self.region.bytes().all(is_region_byte) {
            let expected = "1 to 32 characters of a-z 0-9 -";
            return Err(invalid_text("region", &self.region, expected));
        }
        if !is_account(&self.account) {
            return Err(invalid_text("account", &self.account, "12 digits"));
        }
        Ok(())
    }

    /// Checks `auth` against `access.enabled`.
    ///
    /// # Errors
    /// `auth` is `off` although access control is enabled.
    pub fn validate_with_access(&self, enabled: bool) -> Result<(), InvalidOption> {
        if enabled && self.auth == Auth::Off {
            let expected = "\"auto\" or \"sigv4\" while access.enabled is true";
            return Err(invalid_text("auth", "off", expected));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_errors_name_the_setting() {
        assert_eq!(Options::default().validate(), Ok(()));
        let options = Options { account: "1".to_owned(), auth: Auth::Off, ..Options::default() };
        let error = options.validate().unwrap_err();
        assert_eq!(error.to_string(), "sqs.account = \"1\": must be 12 digits");
        assert_eq!(options.validate_with_access(false), Ok(()));
        assert_eq!(options.validate_with_access(true).unwrap_err().field, "auth");
    }
}
