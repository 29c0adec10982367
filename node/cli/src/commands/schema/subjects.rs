//! `kontiki schema get`, `list`, `versions` and `delete`.

use clap::Args;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};

use super::input::{Schema, version_number};
use crate::commands::topic::print_result;
use crate::commands::{CommandError, output};

/// Arguments of `schema get`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Prints the schema's text. With --output json, it also prints its format, id, versions and
references.")]
pub struct GetArgs {
    /// Subject name
    #[arg(required_unless_present = "id")]
    subject: Option<String>,
    /// Version number [default: latest]
    #[arg(value_name = "VERSION", value_parser = version_number)]
    number: Option<u32>,
    /// Same as the argument VERSION
    #[arg(long, value_parser = version_number, conflicts_with = "number")]
    version: Option<u32>,
    /// Schema id, as found in serialized values
    #[arg(long, conflicts_with_all = ["subject", "version"])]
    id: Option<u32>,
    /// Also find soft-deleted versions
    #[arg(long)]
    deleted: bool,
}

/// Arguments of `schema list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// List only names that start with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// Also list subjects that have only soft-deleted versions
    #[arg(long)]
    deleted: bool,
}

/// Arguments of `schema versions`.
#[derive(Debug, Args)]
pub struct VersionsArgs {
    /// Subject name
    subject: String,
    /// Also list soft-deleted versions
    #[arg(long)]
    deleted: bool,
}

/// Arguments of `schema delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Subject name
    subject: String,
    /// Version number, or latest [default: all versions]
    #[arg(value_name = "VERSION", value_parser = version_number)]
    number: Option<u32>,
    /// Same as the argument VERSION
    #[arg(long, value_parser = version_number, conflicts_with = "number")]
    version: Option<u32>,
    /// Remove versions that are already soft-deleted; values written with them may become
    /// unreadable. Without this flag, their schemas can still be read by id
    #[arg(long)]
    permanent: bool,
}

pub(super) async fn get(admin: &Admin, args: GetArgs, json: bool) -> Result<(), CommandError> {
    let (schema, mut document) = if let Some(id) = args.id {
        let found = by_id(admin, id).await?;
        let versions: Value = found.versions.iter().map(version_json).collect();
        (found.schema, json!({ "id": id, "versions": versions }))
    } else {
        let request = v1::GetSchemaVersionRequest {
            subject: args.subject.unwrap_or_default(),
            version: args.number.or(args.version).unwrap_or(0),
            deleted: args.deleted,
        };
        let found = admin.get_schema_version(request).await?;
        let mut document = version_json(&found.version.unwrap_or_default());
        document["referenced_by"] = Value::from(found.referenced_by);
        (found.schema, document)
    };
    let schema = Schema::from_wire(schema)?;
    if !json {
        return output::payload(schema.text.trim_end().as_bytes());
    }
    document["schema"] = json!(schema);
    output::json(&document)
}

pub(super) async fn list(admin: &Admin, args: ListArgs, json: bool) -> Result<(), CommandError> {
    let names = names(admin, args.prefix, args.deleted).await?;
    if json {
        return output::json(&Value::from(names));
    }
    names.iter().try_for_each(|name| output::line(name))
}

pub(super) async fn versions(
    admin: &Admin,
    args: VersionsArgs,
    json: bool,
) -> Result<(), CommandError> {
    let versions = describe(admin, &args.subject, args.deleted).await?.versions;
    if json {
        return output::json(&versions.iter().map(version_json).collect());
    }
    let row = |one: v1::SchemaVersion| {
        let label = if one.label.is_empty() { "-".to_owned() } else { one.label };
        let state = if one.deleted { "deleted" } else { "live" };
        vec![one.version.to_string(), one.id.to_string(), label, state.to_owned()]
    };
    let rows: Vec<_> = versions.into_iter().map(row).collect();
    output::table(&["VERSION", "ID", "LABEL", "STATE"], &rows)
}

pub(super) async fn delete(
    admin: &Admin,
    args: DeleteArgs,
    json: bool,
) -> Result<(), CommandError> {
    let DeleteArgs { subject, number, version, permanent } = args;
    let number = number.or(version);
    let mut request = v1::DeleteSchemasRequest::default();
    (request.subject, request.version, request.permanent) = (subject.clone(), number, permanent);
    let versions = admin.delete_schemas(request).await?.versions;
    let verb = if permanent { "Permanently deleted" } else { "Soft-deleted" };
    let noun = if versions.len() == 1 { "version" } else { "versions" };
    let text = format!("{verb} {noun} {} of subject {subject}", output::list(&versions));
    let document = || json!({ "subject": subject, "versions": versions, "permanent": permanent });
    print_result(json, &text, document)
}

/// Returns the names of all subjects with a prefix.
pub(super) async fn names(
    admin: &Admin,
    prefix: String,
    with_deleted: bool,
) -> Result<Vec<String>, CommandError> {
    let mut request = v1::ListSubjectsRequest::default();
    (request.prefix, request.deleted) = (prefix, with_deleted);
    let mut names = Vec::new();
    loop {
        let page = admin.list_subjects(request.clone()).await?;
        let after = page.subjects.last().filter(|_| page.more).cloned();
        names.extend(page.subjects);
        let Some(after) = after else { return Ok(names) };
        request.after = after;
    }
}

pub(super) async fn describe(
    admin: &Admin,
    subject: &str,
    with_deleted: bool,
) -> Result<v1::DescribeSubjectResponse, CommandError> {
    let mut request = v1::DescribeSubjectRequest::default();
    (request.subject, request.deleted) = (subject.to_owned(), with_deleted);
    Ok(admin.describe_subject(request).await?)
}

async fn by_id(admin: &Admin, id: u32) -> Result<v1::GetSchemaResponse, CommandError> {
    let request = v1::GetSchemaRequest { id };
    Ok(admin.get_schema(request).await?)
}

pub(super) fn version_json(version: &v1::SchemaVersion) -> Value {
    let v1::SchemaVersion { subject, version, id, label, deleted, .. } = version;
    json!({ "subject": subject, "version": version, "id": id, "label": label, "deleted": deleted })
}
