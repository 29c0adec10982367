//! `kontiki schema register`, `check` and `lookup`: the commands that take a schema file.

use clap::{Args, value_parser};
use kontiki_client::{Admin, v1};
use serde_json::json;

use super::input::SchemaArgs;
use super::subjects::version_json;
use crate::commands::topic::print_result;
use crate::commands::{CommandError, output};

/// Arguments of `schema register`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
If the schema violates the subject's compatibility level, the error names the field and the reason,
and the exit status is 4.

Examples:
  kontiki schema register orders-value order.avsc
  kontiki schema register orders-value order.json --label 2.0
  kontiki schema register orders-value order.proto --reference money.proto=money:1")]
pub struct RegisterArgs {
    #[command(flatten)]
    schema: SchemaArgs,
    /// Name by which messages and converters refer to this version, such as 2.0
    #[arg(long)]
    label: Option<String>,
    /// Store the schema in its normal form
    #[arg(long)]
    normalize: bool,
    /// Schema id to keep; requires the mode IMPORT
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    id: Option<u32>,
    /// Version number to keep; requires the mode IMPORT
    #[arg(long = "version", value_name = "VERSION", requires = "id")]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    number: Option<u32>,
}

/// Arguments of `schema check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    #[command(flatten)]
    schema: SchemaArgs,
    /// Number of the only version to compare with [default: those that the compatibility level
    /// requires]
    #[arg(long = "version", value_name = "VERSION")]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    against: Option<u32>,
}

/// Arguments of `schema lookup`.
#[derive(Debug, Args)]
pub struct LookupArgs {
    #[command(flatten)]
    schema: SchemaArgs,
    /// Compare normal forms
    #[arg(long)]
    normalize: bool,
    /// Also find soft-deleted versions
    #[arg(long)]
    deleted: bool,
}

pub(super) async fn register(
    admin: &Admin,
    args: RegisterArgs,
    json: bool,
) -> Result<(), CommandError> {
    let mut request = v1::RegisterSchemaRequest::default();
    (request.schema, request.subject) = (Some(args.schema.read()?), args.schema.subject);
    (request.label, request.normalize) = (args.label.unwrap_or_default(), args.normalize);
    (request.id, request.version) = (args.id.unwrap_or(0), args.number.unwrap_or(0));
    print_version(admin.register_schema(request).await?.version, json)
}

pub(super) async fn check(admin: &Admin, args: CheckArgs, json: bool) -> Result<(), CommandError> {
    let subject = &args.schema.subject;
    let mut request = v1::CheckSchemaRequest::default();
    (request.schema, request.subject) = (Some(args.schema.read()?), subject.clone());
    request.version = args.against.unwrap_or(0);
    let found = admin.check_schema(request).await?.incompatibilities;
    let document = || json!({ "compatible": found.is_empty(), "incompatibilities": found });
    if found.is_empty() {
        return print_result(json, &format!("Compatible with subject {subject}"), document);
    }
    // The exit status must report the result even if the output is not read, as with `| head`.
    let _ = match json {
        true => output::json(&document()),
        false => found.iter().try_for_each(|reason| output::line(reason)),
    };
    Err(CommandError::conflict(format!("the schema is incompatible with subject {subject:?}")))
}

pub(super) async fn lookup(
    admin: &Admin,
    args: LookupArgs,
    json: bool,
) -> Result<(), CommandError> {
    let mut request = v1::LookupSchemaRequest::default();
    (request.schema, request.subject) = (Some(args.schema.read()?), args.schema.subject);
    (request.normalize, request.deleted) = (args.normalize, args.deleted);
    print_version(admin.lookup_schema(request).await?.version, json)
}

fn print_version(found: Option<v1::SchemaVersion>, json: bool) -> Result<(), CommandError> {
    let found = found.ok_or_else(|| {
        CommandError::failed("invalid response from the node: the version is missing")
    })?;
    let v1::SchemaVersion { subject, version, id, label, deleted, .. } = &found;
    let label = if label.is_empty() { String::new() } else { format!(", label {label}") };
    let deleted = if *deleted { ", deleted" } else { "" };
    let text = format!("Subject {subject}: version {version}, id {id}{label}{deleted}");
    print_result(json, &text, || version_json(&found))
}
