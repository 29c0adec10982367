//! The subjects of the schema registry, and their versions. The browser compares versions.

use kontiki_broker::schemas::{Converter, Format, Reference, Selector, SubjectSummary, Version};
use kontiki_broker::{Error, Operation};
use kontiki_definitions::Owned;
use serde::{Deserialize, Serialize};

use super::ReadPermission;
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

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct SubjectRow {
    name: String,
    format: &'static str,
    /// The number of live versions.
    versions: usize,
    latest: u32,
    created_ms: i64,
    compatibility: &'static str,
}

async fn list(request: &ViewRequest<'_>) -> Result<String, Error> {
    let query = ListQuery::parse(request.query)?;
    let subjects = in_time(REGISTRY, request.session.summarize_subjects()).await?;
    let row = |summary: &SubjectSummary| SubjectRow {
        name: summary.subject.clone(),
        format: format_name(summary.format),
        versions: summary.versions,
        latest: summary.latest,
        created_ms: summary.created_ms,
        compatibility: summary.compatibility.name(),
    };
    json(&query.select(subjects.iter(), |row| &row.subject, &COLUMNS, row)?)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SubjectParams {
    name: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Subject"))]
pub(super) struct SubjectView {
    /// The newest versions, newest first.
    versions: Vec<VersionRow>,
    total: usize,
    compatibility: &'static str,
    mode: &'static str,
    settings_owner: Option<String>,
    converters: Vec<ConverterRow>,
    can: ReadPermission,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "SchemaVersion"))]
struct VersionRow {
    version: u32,
    id: u32,
    label: String,
    format: &'static str,
    is_deleted: bool,
    created_ms: i64,
    /// Null if the user may not read the schema.
    references: Option<usize>,
    owner: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Converter"))]
struct ConverterRow {
    from: String,
    to: String,
    patch: Content,
    owner: Option<String>,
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
    let version = |one: &Version| VersionRow {
        version: one.version,
        id: one.id,
        label: one.label.clone(),
        format: format_name(one.definition.format),
        is_deleted: one.is_deleted,
        created_ms: one.created_ms,
        references: may_read.then_some(one.definition.references.len()),
        owner: Owned::Schema(&name, one.version).owner(session),
    };
    let converter = |one: &Converter| ConverterRow {
        from: one.from.clone(),
        to: one.to.clone(),
        patch: Content::of(one.patch.as_bytes(), PATCH_BYTES),
        owner: Owned::Converter(&name, &one.from, &one.to).owner(session),
    };
    json(&SubjectView {
        versions: versions.iter().rev().take(VERSIONS_MAX).map(version).collect(),
        total: versions.len(),
        compatibility: configs.compatibility.name(),
        mode: configs.mode.name(),
        settings_owner: Owned::Subject(&name).owner(session),
        converters: converters.iter().map(converter).collect(),
        can: ReadPermission { read: may_read },
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct VersionParams {
    name: String,
    version: u32,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "SchemaDefinition"))]
pub(super) struct DefinitionView<'a> {
    format: &'static str,
    text: &'a str,
    references: Vec<ReferenceRow>,
    /// Confluent's metadata and rules as JSON; empty if there are none.
    metadata: &'a str,
    rule_set: &'a str,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "SchemaReference"))]
struct ReferenceRow {
    name: String,
    subject: String,
    version: u32,
}

async fn version(request: &ViewRequest<'_>) -> Result<String, Error> {
    let VersionParams { name, version } = request.params()?;
    let read = request.session.get_schema_version(&name, Selector::Number(version), true);
    let definition = in_time(REGISTRY, Box::pin(read)).await?.definition;
    let reference = |Reference { name, subject, version }| ReferenceRow { name, subject, version };
    json(&DefinitionView {
        format: format_name(definition.format),
        text: &definition.text,
        references: definition.references.iter().cloned().map(reference).collect(),
        metadata: &definition.metadata,
        rule_set: &definition.rule_set,
    })
}

fn format_name(format: Format) -> &'static str {
    match format {
        Format::Avro => "Avro",
        Format::Json => "JSON Schema",
        Format::Protobuf => "Protobuf",
    }
}
