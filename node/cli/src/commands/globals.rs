//! Flags shared by all client commands: profile, addresses, output format, timeout and security.

use std::borrow::Cow;

use clap::{Args, ValueEnum};
use kontiki_client::{Client, Error, Options, Security};
use kontiki_state::settings::Unit;
use tokio::sync::watch;

use super::confirmation::Confirmation;
use super::security::SecurityArgs;
use super::{CommandError, output};
use crate::invocation::Invocation;

/// Output format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Human-readable text and tables
    #[default]
    Human,
    /// Machine-readable JSON
    Json,
}

/// Flags shared by all client commands.
#[derive(Debug, Clone, Args)]
pub struct GlobalArgs {
    /// Profile with the address, TLS settings and credentials; see `kontiki profile`
    #[arg(long, global = true, env = "KONTIKI_PROFILE", value_name = "NAME")]
    pub profile: Option<String>,
    /// Confirm a destructive command in advance, if the profile asks for confirmation
    #[arg(long, global = true)]
    pub yes: bool,
    /// Addresses of nodes to connect to first; the other nodes are discovered from them [default:
    /// 127.0.0.1:9640, plus the other nodes of your `kontiki dev` cluster on that port]
    #[arg(
        long,
        global = true,
        env = "KONTIKI_BOOTSTRAP",
        value_delimiter = ',',
        value_name = "HOST:PORT,..."
    )]
    pub bootstrap: Vec<String>,
    /// Output format
    #[arg(long, global = true, value_enum, default_value_t, value_name = "FORMAT")]
    pub output: Output,
    /// Maximum time to retry while the cluster is unavailable, from 1s to 1h; a plain number
    /// counts seconds
    #[arg(
        long,
        global = true,
        default_value = "60s",
        value_parser = seconds,
        value_name = "DURATION"
    )]
    pub timeout: u64,
    /// TLS and authentication flags.
    #[command(flatten)]
    pub security: SecurityArgs,
}

/// Parses a number of milliseconds or a duration with a unit.
///
/// # Errors
/// The text is malformed or out of range. The message shows the accepted forms.
pub fn ms<T: TryFrom<i64>>(text: &str) -> Result<T, String> {
    quantity(Unit::Time, text)
}

/// Parses a number of bytes or a size with a unit.
///
/// # Errors
/// The text is malformed or out of range. The message shows the accepted forms.
pub fn bytes<T: TryFrom<i64>>(text: &str) -> Result<T, String> {
    quantity(Unit::Size, text)
}

fn quantity<T: TryFrom<i64>>(unit: Unit, text: &str) -> Result<T, String> {
    let parsed = unit.parse(text).and_then(|number| T::try_from(number).ok());
    parsed.ok_or_else(|| format!("expected {}", unit.examples()))
}

/// Strips a leading byte-order mark, which an argument has if it was read from a file saved on
/// Windows, as in `--filter "$(cat filter.cel)"`.
pub(super) fn strip_bom(text: &str) -> Result<String, String> {
    kontiki_text::decode(text.as_bytes()).map(Cow::into_owned)
}

/// Parses a number of seconds or a duration with a unit.
fn seconds(text: &str) -> Result<u64, String> {
    let plain = text.parse().ok();
    let seconds = plain.or_else(|| ms::<u64>(text).ok().map(|ms| ms.div_ceil(1_000)));
    let in_range = seconds.filter(|seconds| (1..=3_600).contains(seconds));
    in_range
        .ok_or_else(|| "expected 1 to 3600 seconds, or a duration such as 90s or 5min".to_owned())
}

/// Prints the errors that the client is retrying to standard error, so that the command does not
/// appear to hang.
async fn report_retries(mut trouble: watch::Receiver<Option<Error>>, timeout_s: u64) {
    while trouble.changed().await.is_ok() {
        let failure = trouble.borrow_and_update().clone();
        if let Some(failure) = failure {
            output::notice(&format!("{failure}; retrying for up to {timeout_s} s (--timeout)"));
        }
    }
}

/// The options shared by all client commands, after their flags are parsed.
#[derive(Debug, Clone)]
pub struct Globals {
    /// Bootstrap addresses as `host:port`; empty for the default.
    pub bootstrap: Vec<String>,
    /// Output format.
    pub output: Output,
    /// Maximum time to retry a request, in milliseconds.
    pub timeout_ms: u64,
    /// TLS and authentication flags.
    pub security: SecurityArgs,
    /// The profile that the command line or the environment names.
    pub(super) profile: Option<String>,
    /// Whether `--yes` was given.
    pub(super) is_confirmed: bool,
    /// Set if a destructive command must ask first.
    pub(super) confirmation: Option<Confirmation>,
}

impl From<GlobalArgs> for Globals {
    fn from(args: GlobalArgs) -> Self {
        let GlobalArgs { profile, yes, bootstrap, output, timeout, mut security } = args;
        security.allow_plain_text |= Security::default().allows_plain_text();
        Self {
            bootstrap,
            output,
            timeout_ms: timeout.saturating_mul(1_000),
            security,
            profile,
            is_confirmed: yes,
            confirmation: None,
        }
    }
}

impl Globals {
    /// Asks the user to agree to an effect, such as "deletes 2 queues", if the profile demands it.
    pub(super) fn confirm(&self, effect: &str) -> Result<(), CommandError> {
        self.confirmation.as_ref().map_or(Ok(()), |confirmation| confirmation.ask(effect))
    }

    /// Removes the addresses and security flags that come from environment variables.
    pub(super) fn ignore_environment(&mut self, invocation: &Invocation) {
        if !invocation.has("--bootstrap") {
            self.bootstrap.clear();
        }
        self.security = std::mem::take(&mut self.security).filter(|flag| invocation.has(flag));
    }

    pub(super) fn addresses(&self) -> Vec<String> {
        let addresses = self.bootstrap.iter().map(|address| address.trim().to_owned());
        addresses.filter(|address| !address.is_empty()).collect()
    }

    pub(super) fn client(&self) -> Result<Client, CommandError> {
        let options = Options {
            bootstrap: self.addresses(),
            request_timeout_ms: self.timeout_ms.min(30_000),
            retry_timeout_ms: self.timeout_ms,
            ..Options::default()
        };
        let client = Client::secured(options, self.security.load()?)?;
        tokio::spawn(report_retries(client.trouble(), self.timeout_ms / 1_000));
        Ok(client)
    }

    pub(super) fn is_json(&self) -> bool {
        self.output == Output::Json
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_sizes_are_numbers_or_have_units() {
        assert_eq!((ms::<u32>("250"), ms::<u64>("7d")), (Ok(250), Ok(604_800_000)));
        assert!(ms::<u32>("60d").is_err(), "60 days overflow u32");
        assert!(ms::<u64>("-1").is_err());
        assert_eq!(bytes::<u32>("64KiB"), Ok(65_536));
        let message = bytes::<u32>("64M").expect_err("the unit is ambiguous");
        assert!(message.contains("64KiB, 10MB"), "{message}");
        for (text, expected) in [("5", Some(5)), ("90s", Some(90)), ("1h", Some(3_600))] {
            assert_eq!(seconds(text).ok(), expected, "{text}");
        }
        for text in ["0", "3601", "2h", "soon"] {
            assert!(seconds(text).is_err(), "{text}");
        }
    }

    #[test]
    fn byte_order_mark_is_stripped_from_arguments() {
        assert_eq!(strip_bom("\u{feff}{\"a\": [1]}\r\n"), Ok("{\"a\": [1]}\r\n".to_owned()));
    }
}
