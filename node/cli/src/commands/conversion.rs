//! The flags with which a reading command asks for converted or decoded values.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use kontiki_client::{Client, ConsumedRecord};

use super::output;

/// Flags that change the values that a command prints, but not the stored ones.
#[derive(Debug, Clone, Args)]
pub struct ConversionArgs {
    /// Print Avro, Protobuf and JSON values and keys in the schema registry's wire format as plain
    /// JSON
    #[arg(long)]
    decode: bool,
    /// With --decode: print Avro decimals as strings such as "12.30", instead of base64
    #[arg(long, requires = "decode")]
    decimals: bool,
    /// Subject whose converters --as-version uses
    #[arg(long, requires = "as_version", value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// Convert JSON values to the version with this label, such as 2.0; a value that cannot be
    /// converted is printed unchanged, with the reason
    #[arg(long, value_name = "LABEL", requires = "subject")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    as_version: Option<String>,
}

impl ConversionArgs {
    /// Returns a client that reads as the flags ask.
    pub(super) fn apply(&self, client: &Client) -> Client {
        let client = match (self.decode, self.decimals) {
            (true, true) => client.decoding_decimals(),
            (true, false) => client.decoding(),
            (false, _) => client.clone(),
        };
        match (&self.subject, &self.as_version) {
            (Some(subject), Some(version)) => client.converting(subject, version),
            _ => client,
        }
    }

    /// Prints a warning if a record could not be converted or decoded.
    pub(super) fn report(&self, topic: &str, partition: u32, record: &ConsumedRecord) {
        if (self.decode || self.as_version.is_some())
            && let Some(reason) = record.conversion_error()
        {
            report_unchanged(&format!("record {topic}/{partition}/{}", record.offset), reason);
        }
    }
}

/// Prints to standard error why a value could not be converted or decoded.
pub(super) fn report_unchanged(item: &str, reason: &str) {
    output::notice(&format!("warning: {item} is printed as stored: {reason}"));
}
