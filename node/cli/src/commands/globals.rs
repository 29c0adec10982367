//! What all commands of a client are told: where the cluster is, how to answer, how long to try.

use std::convert::Infallible;

use clap::{Args, ValueEnum};
use kontiki_client::{Client, Error, Options};
use kontiki_state::settings::Unit;
use tokio::sync::watch;

use super::security::SecurityArgs;
use super::{CommandError, output};

/// How to answer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// For people.
    #[default]
    Human,
    /// For programs.
    Json,
}

/// Flags of all commands of a client.
#[derive(Debug, Clone, Args)]
pub struct GlobalArgs {
    /// Nodes to ask first; the others are learnt from them [default: 127.0.0.1:9640, and the other
    /// nodes of your `kontiki dev` on that port]
    #[arg(
        long,
        global = true,
        env = "KONTIKI_BOOTSTRAP",
        value_delimiter = ',',
        value_name = "HOST:PORT,..."
    )]
    pub bootstrap: Vec<String>,
    /// How to answer
    #[arg(long, global = true, value_enum, default_value_t, value_name = "FORMAT")]
    pub output: Output,
    /// For how long to try while no node is able to answer: seconds up to 3600, or such as 5min
    #[arg(
        long,
        global = true,
        default_value = "60",
        value_parser = seconds,
        value_name = "SECONDS"
    )]
    pub timeout: u64,
    /// How the cluster is talked to.
    #[command(flatten)]
    pub security: SecurityArgs,
}

/// A number of milliseconds, or a time with a unit.
///
/// # Errors
/// It is neither, or doesn't fit: what is expected.
pub fn ms<T: TryFrom<i64>>(text: &str) -> Result<T, String> {
    quantity(Unit::Time, text)
}

/// A number of bytes, or a size with a unit.
///
/// # Errors
/// It is neither, or doesn't fit: what is expected.
pub fn bytes<T: TryFrom<i64>>(text: &str) -> Result<T, String> {
    quantity(Unit::Size, text)
}

fn quantity<T: TryFrom<i64>>(unit: Unit, text: &str) -> Result<T, String> {
    let parsed = unit.parse(text).and_then(|number| T::try_from(number).ok());
    parsed.ok_or_else(|| format!("expected {}", unit.examples()))
}

/// A text that may come out of a file, as in `--filter "$(cat filter.cel)"`: the byte-order mark of
/// Windows is no part of it.
pub(super) fn unmarked(text: &str) -> Result<String, Infallible> {
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// A number of seconds, or a time with a unit.
fn seconds(text: &str) -> Result<u64, String> {
    let plain = text.parse().ok();
    let seconds = plain.or_else(|| ms::<u64>(text).ok().map(|ms| ms.div_ceil(1_000)));
    let in_range = seconds.filter(|seconds| (1..=3_600).contains(seconds));
    in_range.ok_or_else(|| "expected 1 to 3600 seconds, or a time such as 90s or 5min".to_owned())
}

/// Says on the standard error what a command waits for, instead of waiting in silence.
async fn tell_trouble(mut trouble: watch::Receiver<Option<Error>>, timeout_s: u64) {
    while trouble.changed().await.is_ok() {
        let failure = trouble.borrow_and_update().clone();
        if let Some(failure) = failure {
            output::notice(&format!("{failure}; trying on, for {timeout_s} s in all (--timeout)"));
        }
    }
}

/// What all commands of a client are told.
#[derive(Debug, Clone)]
pub struct Globals {
    /// Nodes to ask first, `host:port`; empty for the default.
    pub bootstrap: Vec<String>,
    /// How to answer.
    pub output: Output,
    /// For how many milliseconds to try.
    pub timeout_ms: u64,
    /// How the cluster is talked to.
    pub security: SecurityArgs,
}

impl From<GlobalArgs> for Globals {
    fn from(args: GlobalArgs) -> Self {
        let GlobalArgs { bootstrap, output, timeout, security } = args;
        Self { bootstrap, output, timeout_ms: timeout.saturating_mul(1_000), security }
    }
}

impl Globals {
    pub(super) fn client(&self) -> Result<Client, CommandError> {
        let addresses = self.bootstrap.iter().map(|address| address.trim().to_owned());
        let options = Options {
            bootstrap: addresses.filter(|address| !address.is_empty()).collect(),
            request_timeout_ms: self.timeout_ms.min(30_000),
            retry_timeout_ms: self.timeout_ms,
            ..Options::default()
        };
        let client = Client::secured(options, self.security.load()?)?;
        tokio::spawn(tell_trouble(client.trouble(), self.timeout_ms / 1_000));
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
        assert!(ms::<u32>("60d").is_err(), "it must fit");
        assert!(ms::<u64>("-1").is_err());
        assert_eq!(bytes::<u32>("64KiB"), Ok(65_536));
        let said = bytes::<u32>("64M").expect_err("it is two things");
        assert!(said.contains("64KiB, 10MB"), "{said}");
        for (text, expected) in [("5", Some(5)), ("90s", Some(90)), ("1h", Some(3_600))] {
            assert_eq!(seconds(text).ok(), expected, "{text}");
        }
        for text in ["0", "3601", "2h", "soon"] {
            assert!(seconds(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_text_out_of_a_file_of_windows_has_no_mark() {
        assert_eq!(unmarked("\u{feff}{\"a\": [1]}\r\n"), Ok("{\"a\": [1]}\r\n".to_owned()));
    }
}
