//! `kontiki schema import`: adds the subjects of an export, with the same ids and versions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use kontiki_client::{Admin, v1};
use kontiki_state::catalog::schemas::context_prefix;
use serde_json::json;

use super::config::{self, REGISTRY};
use super::entry::{Entry, Settings, Version};
use super::input::{Schema, display, read_text};
use super::subjects::names;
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
    let versions = versions_of(&lines).count();
    // A context does not inherit the registry's mode.
    let contexts = config::contexts(versions_of(&lines).map(|version| &version.subject));
    for context in std::iter::once(REGISTRY).chain(contexts.iter().copied()) {
        require_writable(&config::get(admin, context).await?, context)?;
    }
    let defaults = Box::pin(begin(admin, &lines, args.force)).await?;
    let steps = async {
        Box::pin(set_modes(admin, &contexts, "IMPORT")).await?;
        Box::pin(import_versions(admin, &lines)).await?;
        // Settings come last, because deleting a subject's last live version resets them.
        Box::pin(import_settings(admin, &lines, &defaults)).await?;
        Box::pin(set_modes(admin, &contexts, "")).await?;
        Box::pin(config::set_mode(admin, REGISTRY, String::new(), false)).await
    };
    let imported = tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => Err(CommandError::failed("interrupted")),
        imported = steps => imported,
    };
    imported.map_err(|error| {
        let also = if contexts.is_empty() { "" } else { ", and the same for each :.CONTEXT:" };
        error.with_note(format!(
            "the registry stays in the mode IMPORT and refuses new schemas: repeat the import to \
             continue, or abandon it with `kontiki schema mode --reset`{also}"
        ))
    })?;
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

/// Sets the mode IMPORT, raises the id counter, and gives an empty registry the export's defaults.
/// Returns the defaults that the registry lacks, which the imported subjects need instead.
async fn begin(admin: &Admin, lines: &[Line], force: bool) -> Result<Settings, CommandError> {
    let current = config::get(admin, REGISTRY).await?;
    let (mut defaults, mut last_id) = (Settings::default(), None);
    for (_, entry) in lines {
        match entry {
            Entry::Ids { last } => last_id = last_id.max(Some(*last)),
            Entry::Config(settings) if settings.subject == REGISTRY => {
                defaults.clone_from(settings)
            }
            Entry::Config(_) | Entry::Version(_) | Entry::Converter(_) => {}
        }
    }
    defaults.compatibility.take_if(|level| *level == current.compatibility);
    defaults.normalize.take_if(|normalize| *normalize == current.normalize);
    defaults.contract.take_if(|contract| current.own_contract.as_ref() == Some(&*contract));
    // This cannot wait until the end: a repeated import no longer finds the registry empty.
    let is_empty = names(admin, String::new(), false).await?.is_empty();
    let adopted = if is_empty { std::mem::take(&mut defaults) } else { Settings::default() };
    if defaults.contract.take().is_some() {
        output::notice(
            "warning: the registry has subjects, so it keeps its settings for data contracts; to \
             use those of the export, send them with PUT /config",
        );
    }
    let mut request = adopted.into_request();
    (request.mode, request.force, request.last_id) = (Some("IMPORT".to_owned()), force, last_id);
    admin.alter_schema_config(request).await?;
    Ok(defaults)
}

/// Checks the mode of the registry or of a context.
fn require_writable(config: &v1::SchemaConfig, name: &str) -> Result<(), CommandError> {
    let mode = config.mode.as_str();
    if matches!(mode, "READWRITE" | "IMPORT") {
        return Ok(());
    }
    Err(CommandError::conflict(if name == REGISTRY {
        format!(
            "the schema registry is in the mode {mode}: run `kontiki schema mode --reset` first"
        )
    } else {
        format!(
            "context {name} is in the mode {mode}: run `kontiki schema mode {name} --reset` first"
        )
    }))
}

/// Sets the mode of contexts. It is forced, because `begin` has checked the whole registry.
async fn set_modes(
    admin: &Admin,
    contexts: &BTreeSet<&str>,
    mode: &str,
) -> Result<(), CommandError> {
    for context in contexts {
        config::set_mode(admin, context, mode.to_owned(), true).await?;
    }
    Ok(())
}

/// Imports the versions and converters.
async fn import_versions(admin: &Admin, lines: &[Line]) -> Result<(), CommandError> {
    let mut holders = BTreeMap::<_, usize>::new();
    for version in versions_of(lines).filter(|version| !version.label.is_empty()) {
        *holders.entry((&version.subject, &version.label)).or_default() += 1;
    }
    let (mut deleted, mut unlabelled) = (Vec::new(), Vec::new());
    for (number, entry) in lines {
        match entry {
            Entry::Version(version) => {
                if version.deleted && has_version(admin, version).await.map_err(at(*number))? {
                    continue;
                }
                // Live versions cannot share a label, and at first all versions are live.
                let count = holders.get(&(&version.subject, &version.label));
                let is_shared = count.is_some_and(|count| *count > 1);
                let label = if is_shared { "" } else { version.label.as_str() };
                register(admin, version, label).await.map_err(at(*number))?;
                Box::pin(warn_if_invalid(admin, *number, version)).await;
                if version.deleted {
                    deleted.push((*number, version, is_shared));
                } else if is_shared {
                    unlabelled.push((*number, version));
                }
            }
            Entry::Converter(converter) => {
                converter.clone().set(admin).await.map_err(at(*number))?
            }
            Entry::Config(_) | Entry::Ids { .. } => {}
        }
    }
    // A version must be live while others that refer to it are registered or live.
    for (number, version, lacks_label) in deleted.into_iter().rev() {
        if lacks_label {
            register(admin, version, &version.label).await.map_err(at(number))?;
        }
        let mut request = v1::DeleteSchemasRequest::default();
        (request.subject, request.version) = (version.subject.clone(), Some(version.version));
        admin.delete_schemas(request).await.map_err(CommandError::from).map_err(at(number))?;
    }
    for (number, version) in unlabelled {
        register(admin, version, &version.label).await.map_err(at(number))?;
    }
    Ok(())
}

/// Imports the settings of subjects, and applies `defaults` to those of the default context
/// without their own.
async fn import_settings(
    admin: &Admin,
    lines: &[Line],
    defaults: &Settings,
) -> Result<(), CommandError> {
    for (number, entry) in lines {
        if let Entry::Config(settings) = entry
            && settings.subject != REGISTRY
        {
            let altered = admin.alter_schema_config(settings.clone().into_request()).await;
            altered.map_err(CommandError::from).map_err(at(*number))?;
        }
    }
    if defaults.is_empty() {
        return Ok(());
    }
    let subjects: BTreeSet<&String> = versions_of(lines).map(|version| &version.subject).collect();
    for subject in subjects.into_iter().filter(|subject| context_prefix(subject).is_none()) {
        let current = config::get(admin, subject).await?;
        let compatibility = current.own_compatibility.or_else(|| defaults.compatibility.clone());
        let normalize = current.own_normalize.or(defaults.normalize);
        let settings =
            Settings { subject: subject.clone(), compatibility, normalize, contract: None };
        admin.alter_schema_config(settings.into_request()).await?;
    }
    Ok(())
}

fn versions_of(lines: &[Line]) -> impl Iterator<Item = &Version> {
    lines.iter().filter_map(|(_, entry)| match entry {
        Entry::Version(version) => Some(version),
        Entry::Converter(_) | Entry::Config(_) | Entry::Ids { .. } => None,
    })
}

fn at(number: usize) -> impl FnOnce(CommandError) -> CommandError {
    move |error| error.context(format!("line {number}"))
}

/// Whether the registry has exactly this version. Registering a soft-deleted version again would
/// make it live, which its label may no longer allow.
async fn has_version(admin: &Admin, wanted: &Version) -> Result<bool, CommandError> {
    let mut request = v1::GetSchemaVersionRequest::default();
    request.subject.clone_from(&wanted.subject);
    (request.version, request.deleted) = (wanted.version, true);
    let found = match admin.get_schema_version(request).await {
        Err(error) if error.kind == v1::ErrorKind::NotFound => return Ok(false),
        found => found?,
    };
    let v1::SchemaVersion { subject, version, id, label, deleted, .. } =
        found.version.unwrap_or_default();
    let schema = Schema::from_wire(found.schema)?;
    Ok(*wanted == Version { subject, version, id, label, deleted, schema })
}

/// An import accepts schemas that a registration refuses, so a damaged export would go unnoticed.
async fn warn_if_invalid(admin: &Admin, number: usize, version: &Version) {
    let mut request = v1::CheckSchemaRequest::default();
    (request.subject, request.version) = (version.subject.clone(), version.version);
    request.schema = Some(version.schema.clone().into_wire());
    if let Err(error) = admin.check_schema(request).await
        && error.kind == v1::ErrorKind::Invalid
    {
        let text =
            format!("warning: line {number} is imported, but is not a valid schema: {error}");
        output::notice(&text);
    }
}

async fn register(admin: &Admin, version: &Version, label: &str) -> Result<(), CommandError> {
    let mut request = v1::RegisterSchemaRequest::default();
    (request.subject, request.label) = (version.subject.clone(), label.to_owned());
    request.schema = Some(version.schema.clone().into_wire());
    (request.id, request.version) = (version.id, version.version);
    admin.register_schema(request).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_for_data_contracts_reach_the_request() {
        let contract = r#"{"compatibilityGroup":"major"}"#;
        let line = json!({ "kind": "config", "subject": "s", "contract": contract });
        let Some((_, Entry::Config(settings))) = parse(&line.to_string()).unwrap().pop() else {
            panic!("the line has settings");
        };
        assert!(!settings.is_empty());
        assert_eq!(settings.into_request().contract.as_deref(), Some(contract));
    }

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
