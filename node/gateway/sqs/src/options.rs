//! Settings of the SQS and SNS listeners.

use kontiki_broker::access::policy::{ACCOUNT_DEFAULT, is_account};
use kontiki_storage::settings::InvalidOption;
use serde::{Deserialize, Serialize};

kontiki_storage::settings! {
    /// Settings of the SQS and SNS listeners. Times are in milliseconds, sizes in bytes.
    pub struct Options;

    /// Request authentication. `sigv4`: requests must be signed with a user's access key. `off`:
    /// signatures are not checked; not allowed with `access.enabled`. Default `{default}`: `sigv4`
    /// if `access.enabled` is true, otherwise `off`.
    auth: Auth = Auth::Auto;
    /// The region used in ARNs. Clients may sign for any region. Default `{default}`.
    region: String = "us-east-1".to_owned();
    /// The account ID used in queue URLs and ARNs: 12 digits, the same on every node. Default
    /// `{default}`.
    account: String = ACCOUNT_DEFAULT.to_owned();
    /// Handling of queue attributes that SQS does not define: `refuse` rejects the request, as SQS
    /// does; `ignore` skips the attribute. Default `{default}`.
    unknown_attributes: UnknownAttributes = UnknownAttributes::Refuse;
    /// Maximum size of a request body. Escaping can make a body several times larger than its
    /// messages. {min} ..= {max}; default {default}.
    request_bytes_max: usize = 8 << 20, range 64 << 10..=64 << 20;
    /// Timeout for receiving a request body. {min} ..= {max}; default {default}.
    body_ms: u64 = 30_000, range 1_000..=600_000;
    /// Idle time after which a connection is closed; closing may take up to twice this time.
    /// {min} ..= {max}; default {default}.
    idle_ms: u64 = 300_000, range 60_000..=86_400_000;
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

fn invalid_text(name: &str, value: &str, expected: &str) -> InvalidOption {
    InvalidOption::new(&format!("sqs.{name}"), &format!("= {value:?}: must be {expected}"))
}

impl Options {
    /// Checks every setting.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        self.check_ranges("sqs")?;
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
        assert_eq!(options.validate_with_access(true).unwrap_err().key, "sqs.auth");
    }
}
