//! Every setting of the listeners for clients of SQS and SNS.

use kontiki_gateway::options::{InvalidOption, check_ranges};
use serde::{Deserialize, Serialize};

/// Settings of the listeners for clients of SQS and SNS. Milliseconds and bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// `sigv4`: requests must be signed with the access key of a user. `off`: signatures are not
    /// checked; not possible with `access.enabled`. Default `auto`: `sigv4` with `access.enabled`,
    /// else `off`.
    pub auth: Auth,
    /// The region in ARNs. Clients may sign for any region. Default `us-east-1`.
    pub region: String,
    /// The account in queue URLs and ARNs: 12 digits. Default `000000000000`.
    pub account: String,
    /// What to do with a queue attribute that SQS doesn't have: `refuse` it as SQS does, or
    /// `ignore` it. Default `refuse`.
    pub unknown_attributes: UnknownAttributes,
    /// The largest body of a request. Escaping can make it several times as large as its messages.
    /// 64 KiB ..= 64 MiB; default 8 MiB.
    pub request_bytes_max: usize,
    /// How long the body of a request may take to arrive. 1,000 ..= 600,000; default 30,000.
    pub body_ms: u64,
    /// A connection without a request for this long is closed, at the latest after twice the time.
    /// 60,000 ..= 86,400,000; default 300,000.
    pub idle_ms: u64,
}

/// Whether requests must be signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Auth {
    /// As `access.enabled` says.
    Auto,
    /// With Signature Version 4.
    Sigv4,
    /// Signatures are not checked.
    Off,
}

/// What to do with a queue attribute that SQS doesn't have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum UnknownAttributes {
    /// Answer `InvalidAttributeName`.
    Refuse,
    /// Go on without it.
    Ignore,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            auth: Auth::Auto,
            region: "us-east-1".to_owned(),
            account: "000000000000".to_owned(),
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
    ///
    /// # Errors
    /// The first one that is out of it.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        let rows = [
            ("request_bytes_max", self.request_bytes_max as u64, 64 << 10, 64 << 20),
            ("body_ms", self.body_ms, 1_000, 600_000),
            ("idle_ms", self.idle_ms, 60_000, 86_400_000),
        ];
        check_ranges("sqs", &rows)?;
        let of_region = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        if !(1..=32).contains(&self.region.len()) || !self.region.bytes().all(of_region) {
            let expected = "1 to 32 characters of a-z 0-9 -";
            return Err(invalid_text("region", &self.region, expected));
        }
        if self.account.len() != 12 || !self.account.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(invalid_text("account", &self.account, "12 digits"));
        }
        Ok(())
    }

    /// Checks `auth` against `access.enabled`.
    ///
    /// # Errors
    /// This listener would let everybody into a cluster that has users.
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
    fn the_defaults_are_valid_and_a_wrong_setting_is_named() {
        assert_eq!(Options::default().validate(), Ok(()));
        let options = Options { account: "1".to_owned(), auth: Auth::Off, ..Options::default() };
        let error = options.validate().unwrap_err();
        assert_eq!(error.to_string(), "sqs.account = \"1\": must be 12 digits");
        assert_eq!(options.validate_with_access(false), Ok(()));
        assert_eq!(options.validate_with_access(true).unwrap_err().field, "auth");
    }
}
