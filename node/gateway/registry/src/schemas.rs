//! `/schemas`: schemas by id, and the list of all versions.

use std::collections::BTreeSet;

use kontiki_broker::memory::Purpose;
use kontiki_broker::schemas::{SchemaInfo, SchemaKey, Subjects, Version};
use serde_json::json;

use crate::call::Call;
use crate::definition::{self, guid_json, schema_json, version_json};
use crate::error::{ApiError, Result};

/// Maximum size of the versions in one list. The registry's own limit is no bound for it, because
/// any number of versions can share a schema.
const LIST_BYTES_MAX: usize = 32 << 20;
/// Approximate size of a version's or reference's JSON without its strings.
const OVERHEAD_BYTES: usize = 128;

pub(crate) async fn list(call: &Call) -> Result {
    let page = call.query.page()?;
    let subjects = Subjects {
        limit: page.end(),
        with_deleted: call.query.flag("deleted"),
        ..call.selected_subjects("")
    };
    let versions = call.session.list_schemas(subjects, call.query.flag("latestOnly")).await?;
    let versions = page.select(versions);
    let bytes: usize = versions.iter().map(listed_bytes).sum();
    if bytes > LIST_BYTES_MAX {
        let message = format!(
            "the list has {bytes} bytes, which exceeds the limit of {LIST_BYTES_MAX}: read it in \
             pages with offset and limit, or set subjectPrefix"
        );
        return Err(ApiError::new(422, message).into());
    }
    let memory = call.session.memory();
    let _reservation = memory.reserve(bytes, Purpose::Read).await?;
    // Encode one version at a time, so that the schemas are in memory only once.
    let mut list = String::with_capacity(bytes);
    list.push('[');
    for (index, version) in versions.iter().enumerate() {
        if index > 0 {
            list.push(',');
        }
        let text = definition::text(call, version.guid, &version.definition).await?;
        list.push_str(&version_json(version, text).to_string());
    }
    list.push(']');
    Ok(list)
}

fn listed_bytes(version: &Version) -> usize {
    let schema = &version.definition;
    let texts = [&version.subject, &schema.text, &schema.metadata, &schema.rule_set];
    let references =
        schema.references.iter().map(|it| it.name.len() + it.subject.len() + OVERHEAD_BYTES);
    texts.into_iter().map(String::len).chain(references).sum::<usize>() + OVERHEAD_BYTES
}

/// Returns a schema. The path or the parameter `subject` selects the context of an id.
async fn find(call: &Call, key: SchemaKey) -> Result<SchemaInfo> {
    let subject = call.qualified(call.query.get("subject").unwrap_or_default());
    Ok(call.session.get_schema_for(key, &subject).await?)
}

pub(crate) async fn get(call: &Call, key: SchemaKey) -> Result {
    let schema = find(call, key).await?;
    let text = definition::text(call, schema.guid, &schema.definition).await?;
    // The client resolves references in the context of its URL, or else in that of the schema.
    let holder = schema.versions.first().map_or("", |version| version.subject.as_str());
    let subject = if call.context.is_empty() { holder } else { call.context.as_str() };
    let mut object = schema_json(&schema.definition, subject, text);
    object["guid"] = guid_json(schema.guid);
    Ok(object.to_string())
}

pub(crate) async fn text(call: &Call, key: SchemaKey) -> Result {
    let schema = find(call, key).await?;
    definition::text(call, schema.guid, &schema.definition).await
}

pub(crate) async fn subjects(call: &Call, key: SchemaKey) -> Result {
    let versions = uses(call, key).await?;
    let names: BTreeSet<String> = versions.into_iter().map(|version| version.subject).collect();
    let names = call.query.page()?.select(names);
    Ok(json!(names).to_string())
}

pub(crate) async fn versions(call: &Call, key: SchemaKey) -> Result {
    let versions = uses(call, key).await?;
    let versions =
        versions.iter().map(|it| json!({ "subject": it.subject, "version": it.version }));
    let versions = call.query.page()?.select(versions);
    Ok(json!(versions).to_string())
}

/// Returns the versions that have a schema, without soft-deleted ones unless they are requested.
async fn uses(call: &Call, key: SchemaKey) -> Result<Vec<Version>> {
    let (mut versions, deleted) = (find(call, key).await?.versions, call.query.deleted());
    versions.retain(|version| deleted.selects(version.is_deleted));
    Ok(versions)
}
