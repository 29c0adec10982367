//! `kontiki schema import`: adds the subjects of an export, with the same ids and versions.

use std::path::PathBuf;

use clap::Args;
use kontiki_client::{Admin, v1};
use serde_json::json;

use super::config::{self, REGISTRY};
use super::entry::{Entry, Version};
use super::input::{display, read_text};
use crate::commands::CommandError;
use crate::commands::output::{self, counted};
use crate::commands::topic::print_result;

/// Maximum size of an export. A registry holds 64 MiB of schemas, but an export repeats a schema
/// for each version that has it.
const EXPORT_BYTES_MAX: usize = 256 << 20;

/// Arguments of `schema import`.
#[derive(Debug, Args)]
pub struct ImportArgs {
    /// Output of `kontiki schema export`, or - for standard input
    file: PathBuf,
    /// Import although the registry has schemas; an id or version that names another schema is
    /// still refused
    #[arg(long)]
    force: bool,
}

/// An entry and its line number.
type Line = (usize, Entry);

pub(super) async fn run(admin: &Admin, args: ImportArgs, json: bool) -> Result<(), CommandError> {
    let lines = parse(&read_text(&args.file, EXPORT_BYTES_MAX)?);
    let lines = lines.map_err(|error| error.context(display(&args.file)))?;
    let versions = lines.iter().filter(|(_, entry)| matches!(entry, Entry::Version(_))).count();
    // A read-only registry stays so, and refuses the import.
    let switches_mode = config::get(admin, REGISTRY).await?.mode == "READWRITE";
    if switches_mode {
        config::set_mode(admin, REGISTRY, "IMPORT".to_owned(), args.force).await?;
    }
    let imported = tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => Err(CommandError::failed("interrupted")),
        imported = Box::pin(import(admin, lines)) => imported,
    };
    let mut result =
        imported.map_err(|error| error.with_note("to continue, repeat the import with --force"));
    if switches_mode
        && let Err(error) = config::set_mode(admin, REGISTRY, String::new(), false).await
    {
        output::notice("the mode may still be IMPORT: run `kontiki schema mode --reset`");
        result = result.and(Err(error));
    }
    result?;
    let text = format!("Imported {}", counted(versions as u64, "version"));
    print_result(json, &text, || json!({ "versions": versions }))
}

/// Parses all lines, so that a malformed one is found before anything changes.
fn parse(text: &str) -> Result<Vec<Line>, CommandError> {
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    let invalid = |number: usize, reason: &str| {
        CommandError::usage(format!("line {number} is not an entry of a schema export: {reason}"))
    };
    let parse = |(number, line): (usize, &str)| match serde_json::from_str::<Entry>(line) {
        // In requests, 0 would stand for a new id or for the latest version.
        Ok(Entry::Version(Version { id: 0, .. } | Version { version: 0, .. })) => {
            Err(invalid(number, "ids and versions start at 1"))
        }
        Ok(entry) => Ok((number, entry)),
        Err(error) => Err(invalid(number, &error.to_string())),
    };
    lines.map(parse).collect()
}

async fn import(admin: &Admin, lines: Vec<Line>) -> Result<(), CommandError> {
    let at = |number: usize| move |error: CommandError| error.context(format!("line {number}"));
    let (mut deletions, mut levels) = (Vec::new(), Vec::new());
    for (number, entry) in lines {
        match entry {
            Entry::Version(version) => {
                if version.deleted {
                    deletions.push((number, version.subject.clone(), version.version));
                }
                register(admin, version).await.map_err(at(number))?;
            }
            Entry::Converter(converter) => converter.set(admin).await.map_err(at(number))?,
            Entry::Config { subject, compatibility } => {
                levels.push((number, subject, compatibility));
            }
        }
    }
    // A version must be live while others that refer to it are registered or live.
    for (number, subject, version) in deletions.into_iter().rev() {
        let mut request = v1::DeleteSchemasRequest::default();
        (request.subject, request.version) = (subject, Some(version));
        admin.delete_schemas(request).await.map_err(CommandError::from).map_err(at(number))?;
    }
    // Levels come last, because deleting a subject's last live version resets its level.
    for (number, subject, level) in levels {
        config::set_compatibility(admin, &subject, level).await.map_err(at(number))?;
    }
    Ok(())
}

async fn register(admin: &Admin, version: Version) -> Result<(), CommandError> {
    let Version { subject, version, id, label, schema, .. } = version;
    let mut request = v1::RegisterSchemaRequest::default();
    (request.subject, request.schema, request.label) = (subject, Some(schema.into_wire()), label);
    (request.id, request.version) = (id, version);
    admin.register_schema(request).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_line_is_named() {
        let line = concat!(
            r#"{"kind":"version","subject":"s","version":1,"id":7,"#,
            r#""schema":{"format":"json","text":"{}"}}"#
        );
        let lines = parse(&format!("\r\n{line}\r\n\r\n")).unwrap();
        assert!(matches!(lines[..], [(2, Entry::Version(Version { id: 7, .. }))]), "{lines:?}");
        for bad in [&line[..30], &line.replace(":1,", ":0,"), &line.replace("id", "di"), "[]"] {
            let error = parse(&format!("{line}\n{bad}")).unwrap_err().to_string();
            assert!(error.starts_with("line 2 is not an entry"), "{error}");
        }
    }
}
