//! `kontiki schema converter`: sets, lists and deletes the converters of a subject.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use kontiki_client::{Admin, v1};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::input::read_text;
use super::subjects::describe;
use crate::commands::topic::print_result;
use crate::commands::{CommandError, output};

/// The API's limit on the size of a patch.
const PATCH_BYTES_MAX: usize = 64 << 10;

/// Subcommands of `kontiki schema converter`.
#[derive(Debug, Subcommand)]
pub enum ConverterCommand {
    /// Add a converter, or replace the one between the same versions
    #[command(after_long_help = "\
A message's version is its header \"version\", else its member \"version\", else 1.0. Readers get
converted messages with --subject and --as-version; stored messages never change.

Example:
  echo '[{\"op\": \"add\", \"path\": \"/source\", \"value\": \"unknown\"}]' |
    kontiki schema converter set orders-value 1.0 2.0 -")]
    Set {
        /// The subject and the two versions.
        #[command(flatten)]
        which: ConverterArgs,
        /// File with a JSON Patch (RFC 6902), or - for standard input
        file: PathBuf,
    },
    /// List the converters of a subject, oldest first
    List {
        /// Subject name
        subject: String,
    },
    /// Delete a converter
    Delete(ConverterArgs),
}

/// Arguments that identify a converter.
#[derive(Debug, Args)]
pub struct ConverterArgs {
    /// Subject name
    subject: String,
    /// Label of the version that it reads, such as 1.0
    from: String,
    /// Label of the version that it produces
    to: String,
}

/// A converter, as it appears in JSON output and in exports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Converter {
    subject: String,
    from: String,
    to: String,
    patch: String,
}

impl Converter {
    pub(super) fn from_wire(subject: &str, wire: v1::Converter) -> Self {
        let v1::Converter { from_version: from, to_version: to, patch, .. } = wire;
        Self { subject: subject.to_owned(), from, to, patch }
    }

    pub(super) async fn set(self, admin: &Admin) -> Result<(), CommandError> {
        let mut request = v1::SetConverterRequest { subject: self.subject, ..Default::default() };
        let wire = request.converter.insert(v1::Converter::default());
        (wire.from_version, wire.to_version, wire.patch) = (self.from, self.to, self.patch);
        admin.set_converter(request).await?;
        Ok(())
    }
}

pub(super) async fn run(
    admin: &Admin,
    command: ConverterCommand,
    json: bool,
) -> Result<(), CommandError> {
    let (verb, ConverterArgs { subject, from, to }) = match command {
        ConverterCommand::List { subject } => return list(admin, &subject, json).await,
        ConverterCommand::Set { which, file } => {
            let (subject, from, to) = (which.subject.clone(), which.from.clone(), which.to.clone());
            let patch = read_text(&file, PATCH_BYTES_MAX)?;
            Converter { subject, from, to, patch }.set(admin).await?;
            ("Set", which)
        }
        ConverterCommand::Delete(which) => {
            let mut request = v1::DeleteConverterRequest::default();
            request.subject.clone_from(&which.subject);
            (request.from_version, request.to_version) = (which.from.clone(), which.to.clone());
            admin.delete_converter(request).await?;
            ("Deleted", which)
        }
    };
    let text = format!("{verb} the converter from {from} to {to} of subject {subject}");
    print_result(json, &text, || json!({ "subject": subject, "from": from, "to": to }))
}

async fn list(admin: &Admin, subject: &str, json: bool) -> Result<(), CommandError> {
    let converters = describe(admin, subject, false).await?.converters.into_iter();
    let converters = converters.map(|wire| Converter::from_wire(subject, wire));
    if json {
        return output::json(&converters.map(|converter| json!(converter)).collect());
    }
    let row = |Converter { from, to, patch, .. }| {
        vec![from, to, patch.lines().map(str::trim).collect::<Vec<_>>().join(" ")]
    };
    output::table(&["FROM", "TO", "PATCH"], &converters.map(row).collect::<Vec<_>>())
}
