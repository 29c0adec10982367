//! `kontiki schema config` and `kontiki schema mode`.

use std::collections::BTreeSet;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use kontiki_client::{Admin, v1};
use kontiki_state::catalog::schemas::context_prefix;
use serde_json::json;

use super::entry::Settings;
use crate::commands::CommandError;
use crate::commands::topic::print_result;

/// The subject that stands for the registry.
pub(super) const REGISTRY: &str = "";

/// Returns the contexts of subjects, each as the name that stands for it in settings and modes.
pub(super) fn contexts<'a>(subjects: impl Iterator<Item = &'a String>) -> BTreeSet<&'a str> {
    subjects.filter_map(|subject| context_prefix(subject)).collect()
}

/// Arguments of `schema config`.
#[derive(Debug, Args)]
pub struct ConfigArgs {
    /// Subject name, which need not exist yet [default: the registry, whose settings apply to
    /// subjects without their own]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// Set the level: NONE, BACKWARD (new schemas read old data), FORWARD (old schemas read new
    /// data) or FULL (both); the last three with _TRANSITIVE to compare with all versions
    #[arg(long, value_name = "LEVEL", value_parser = NonEmptyStringValueParser::new())]
    compatibility: Option<String>,
    /// Set whether schemas are always registered and looked up in their normal form
    #[arg(long, value_name = "BOOL")]
    normalize: Option<bool>,
    /// Reset both settings to their defaults
    #[arg(long, conflicts_with_all = ["compatibility", "normalize"])]
    reset: bool,
}

/// Arguments of `schema mode`.
#[derive(Debug, Args)]
pub struct ModeArgs {
    /// Subject name, which need not exist yet [default: the registry, whose mode applies to
    /// subjects without their own]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// Set the mode: READWRITE, READONLY, READONLY_OVERRIDE or IMPORT
    #[arg(long, value_name = "MODE", value_parser = NonEmptyStringValueParser::new())]
    set: Option<String>,
    /// Reset the mode to its default
    #[arg(long, conflicts_with = "set")]
    reset: bool,
    /// Set the mode IMPORT although schemas exist
    #[arg(long, requires = "set")]
    force: bool,
}

pub(super) async fn config(
    admin: &Admin,
    args: ConfigArgs,
    json: bool,
) -> Result<(), CommandError> {
    let subject = args.subject.as_deref().unwrap_or(REGISTRY);
    let (compatibility, normalize) = (args.compatibility, args.normalize);
    let settings =
        Settings { subject: subject.to_owned(), compatibility, normalize, contract: None };
    let config = if args.reset {
        let mut request = settings.into_request();
        (request.compatibility, request.normalize) = (Some(String::new()), Some(String::new()));
        admin.alter_schema_config(request).await?
    } else if settings.is_empty() {
        get(admin, subject).await?
    } else {
        admin.alter_schema_config(settings.into_request()).await?
    };
    let (level, normalize) = (config.compatibility, config.normalize);
    let text = format!("{level}{}", if normalize { " normalize=true" } else { "" });
    let document =
        || json!({ "subject": args.subject, "compatibility": level, "normalize": normalize });
    print_result(json, &text, document)
}

pub(super) async fn mode(admin: &Admin, args: ModeArgs, json: bool) -> Result<(), CommandError> {
    let subject = args.subject.as_deref().unwrap_or(REGISTRY);
    let config = match args.set.or(args.reset.then(String::new)) {
        Some(mode) => set_mode(admin, subject, mode, args.force).await?,
        None => get(admin, subject).await?,
    };
    print_result(json, &config.mode, || json!({ "subject": args.subject, "mode": config.mode }))
}

pub(super) async fn get(admin: &Admin, subject: &str) -> Result<v1::SchemaConfig, CommandError> {
    let request = v1::GetSchemaConfigRequest { subject: subject.to_owned() };
    Ok(admin.get_schema_config(request).await?)
}

/// Sets a mode; an empty one resets it.
pub(super) async fn set_mode(
    admin: &Admin,
    subject: &str,
    mode: String,
    force: bool,
) -> Result<v1::SchemaConfig, CommandError> {
    let mut request = v1::AlterSchemaConfigRequest::default();
    (request.subject, request.mode, request.force) = (subject.to_owned(), Some(mode), force);
    Ok(admin.alter_schema_config(request).await?)
}
