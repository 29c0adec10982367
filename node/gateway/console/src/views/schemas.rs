//! The subjects of the schema registry, and their versions. The browser compares versions.

use kontiki_broker::schemas::{Converter, Format, Reference, Selector, SubjectSummary, Version};
use kontiki_broker::{Error, Operation};
use kontiki_definitions::Owned;
use serde::Deserialize;
use serde_json::json;

use super::deadline::in_time;
use crate::content::Content;
use crate::list::{Column, ListQuery};
use crate::request::{Route, ViewRequest, json, route};

pub(super) const ROUTES: &[Route] = &[
    route!(Status "schemas" => list),
    route!(Status "schema" => subject),
    route!(Status "schema/version" => version),
];

/// The subject of timeouts.
const REGISTRY: &str = "the schema registry";
/// The number of newest versions that are listed for a subject.
const VERSIONS_MAX: usize = 1_000;
/// The size of the preview of a converter's patch. A subject has at most 100 converters.
const PATCH_BYTES: usize = 8 << 10;

const COLUMNS: [Column<SubjectSummary>; 2] =
    [("versions", |row| row.versions as f64), ("changed", |row| row.created_ms as f64)];

async fn list(request: &ViewRequest<'_>) -> Result<String, Error> {
    let query = ListQuery::parse(request.query)?;
    let subjects = in_time(REGISTRY, request.session.summarize_subjects()).await?;
    let row = |summary: &SubjectSummary| {
        json!({
            "name": summary.subject,
            "format": format_name(summary.format),
            "versions": summary.versions,
            "latest": summary.latest,
            "created_ms": summary.created_ms,
            "compatibility": summary.compatibility.name(),
        })
    };
    json(&query.select(subjects.iter(), |row| &row.subject, &COLUMNS, row)?)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SubjectParams {
    name: String,
}

async fn subject(request: &ViewRequest<'_>) -> Result<String, Error> {
    let (SubjectParams { name }, session) = (request.params()?, request.session);
    let read = async {
        let versions = session.list_schema_versions(&name, true).await?;
        let configs = session.schema_config(&name).await?;
        Ok::<_, Error>((versions, configs, session.list_converters(&name).await?))
    };
    let (versions, configs, converters) = in_time(REGISTRY, Box::pin(read)).await?;
    let may_read = session.can(Operation::GetSchemaVersion, &name);
    let version = |one: &Version| {
        json!({
            "version": one.version,
            "id": one.id,
            "label": one.label,
            "format": format_name(one.definition.format),
            "is_deleted": one.is_deleted,
            "created_ms": one.created_ms,
            "references": may_read.then_some(one.definition.references.len()),
            "owner": Owned::Schema(&name, one.version).owner(session),
        })
    };
    let converter = |one: &Converter| {
        let patch = Content::of(one.patch.as_bytes(), PATCH_BYTES);
        let owner = Owned::Converter(&name, &one.from, &one.to).owner(session);
        json!({ "from": one.from, "to": one.to, "patch": patch, "owner": owner })
    };
    let newest: Vec<_> = versions.iter().rev().take(VERSIONS_MAX).map(version).collect();
    let converters: Vec<_> = converters.iter().map(converter).collect();
    json(&json!({
        "versions": newest,
        "total": versions.len(),
        "compatibility": configs.compatibility.name(),
        "mode": configs.mode.name(),
        "settings_owner": Owned::Subject(&name).owner(session),
        "converters": converters,
        "can": { "read": may_read },
    }))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct VersionParams {
    name: String,
    version: u32,
}

async fn version(request: &ViewRequest<'_>) -> Result<String, Error> {
    let VersionParams { name, version } = request.params()?;
    let read = request.session.get_schema_version(&name, Selector::Number(version), true);
    let definition = in_time(REGISTRY, Box::pin(read)).await?.definition;
    let reference = |one: &Reference| {
        let Reference { name, subject, version } = one;
        json!({ "name": name, "subject": subject, "version": version })
    };
    let references: Vec<_> = definition.references.iter().map(reference).collect();
    json(&json!({
        "format": format_name(definition.format),
        "text": definition.text,
        "references": references,
        "metadata": definition.metadata,
        "rule_set": definition.rule_set,
    }))
}

fn format_name(format: Format) -> &'static str {
    match format {
        Format::Avro => "Avro",
        Format::Json => "JSON Schema",
        Format::Protobuf => "Protobuf",
    }
}
