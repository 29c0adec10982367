//! `/subjects` and `/compatibility`: registering, finding, checking and deleting versions.

use kontiki_broker::schemas::{Definition, Registration, SchemaKey, Selector, Subjects, Version};
use kontiki_broker::{Code, Error, Kind};
use serde_json::{Value, json};

use crate::call::Call;
use crate::context::{self, WILDCARD};
use crate::definition::{self, guid_json, schema_json, short_version_json, version_json};
use crate::error::{ApiError, Result};
use crate::query::Deleted;

pub(crate) async fn list(call: &Call) -> Result {
    let (page, deleted) = (call.query.page()?, call.query.deleted());
    let names = match deleted {
        Deleted::Excluded => names(call, page.end(), false).await?,
        Deleted::Included => names(call, page.end(), true).await?,
        Deleted::Only => {
            let mut all = names(call, usize::MAX, true).await?;
            let live = names(call, usize::MAX, false).await?;
            all.retain(|name| live.binary_search(name).is_err());
            all
        }
    };
    let names = page.select(names);
    Ok(json!(names).to_string())
}

/// Returns the first `limit` subjects with the requested prefix, sorted.
async fn names(call: &Call, limit: usize, with_deleted: bool) -> Result<Vec<String>> {
    let subjects = Subjects { limit, with_deleted, ..call.selected_subjects(WILDCARD) };
    Ok(call.session.list_subjects(subjects).await?)
}

pub(crate) async fn register(call: &Call, subject: &str) -> Result {
    let registration = definition::read(call, subject)?;
    let sent = registration.definition.clone();
    let version = call.session.register_schema(registration).await?;
    let mut object = inherited_json(sent, &version.definition, subject);
    object["id"] = version.id.into();
    if call.accepts_unknown {
        object["version"] = version.version.into();
        object["guid"] = guid_json(version.guid);
    }
    Ok(object.to_string())
}

/// Returns a registered schema if it has metadata or rules that the request lacked, so that the
/// serializer applies them. Clients cache it, so it keeps the form that they sent.
fn inherited_json(sent: Definition, stored: &Definition, subject: &str) -> Value {
    let is_known = |sent: &str, stored: &str| stored.is_empty() || stored == sent;
    if is_known(&sent.metadata, &stored.metadata) && is_known(&sent.rule_set, &stored.rule_set) {
        return json!({});
    }
    let mut shown = stored.clone();
    if sent.text.is_empty() {
        return schema_json(stored, subject, shown.text);
    }
    if sent.references.is_empty() {
        shown.references.clear();
    }
    schema_json(&shown, subject, sent.text)
}

pub(crate) async fn lookup(call: &Call, subject: &str) -> Result {
    let with_deleted = call.query.flag("deleted");
    let request = definition::read_optional(call, subject)?;
    let Some(request) = request.filter(|request| !request.definition.text.is_empty()) else {
        // A missing subject has its own error code.
        call.session.list_schema_versions(subject, with_deleted).await?;
        return Err(ApiError::schema_not_found().into());
    };
    let Registration { definition: schema, normalize, .. } = request;
    let mut found = call.session.lookup_schema(subject, schema, normalize, with_deleted).await;
    for other in alternatives(call, subject, found.as_ref().err()).await? {
        // The references are relative to each context.
        let schema = definition::read(call, &other)?.definition;
        let result = call.session.lookup_schema(&other, schema, normalize, with_deleted).await;
        if let Ok(Version { id, guid, .. }) = result {
            // The serializer writes only the id, which deserializers look up with `subject`.
            let read = call.session.get_schema_for(SchemaKey::Id(id), subject).await?;
            if read.guid != guid {
                continue;
            }
        }
        if is_conclusive(&result) {
            found = result;
            break;
        }
    }
    let version = found?;
    let text = definition::text(call, version.guid, &version.definition).await?;
    let encode = if call.accepts_unknown { version_json } else { short_version_json };
    Ok(encode(&version, text).to_string())
}

pub(crate) async fn check(call: &Call, subject: &str, against: Option<Selector>) -> Result {
    let Registration { definition: schema, normalize, .. } = definition::read(call, subject)?;
    let mut checked = call.session.check_schema(subject, schema.clone(), against, normalize).await;
    if checked.as_ref().is_err_and(|error| error.code == Code::SUBJECT_NOT_FOUND) {
        if let Some(Selector::Number(number)) = against {
            return Err(ApiError::version_not_found(number).into());
        }
        // Any valid schema can be the first version of a subject.
        checked = call.session.check_schema(subject, schema, None, normalize).await;
    }
    let is_verbose = call.query.flag("verbose");
    let messages = match checked {
        Err(error) if is_verbose && error.code == Code::INVALID_SCHEMA => vec![error.detail],
        checked => checked?,
    };
    let mut object = json!({ "is_compatible": messages.is_empty() });
    if is_verbose {
        object["messages"] = messages.into();
    }
    Ok(object.to_string())
}

pub(crate) async fn versions(call: &Call, subject: &str) -> Result {
    let (page, deleted) = (call.query.page()?, call.query.deleted());
    let versions = call.session.list_schema_versions(subject, deleted != Deleted::Excluded).await?;
    let selected = versions.iter().filter(|version| deleted.selects(version.is_deleted));
    let numbers = page.select(selected.map(|version| version.version));
    Ok(json!(numbers).to_string())
}

pub(crate) async fn version(call: &Call, subject: &str, selector: Selector) -> Result {
    let (version, text) = find(call, subject, selector).await?;
    Ok(version_json(&version, text).to_string())
}

pub(crate) async fn text(call: &Call, subject: &str, selector: Selector) -> Result {
    Ok(find(call, subject, selector).await?.1)
}

/// Returns a version, and its schema's text in the requested form.
async fn find(call: &Call, subject: &str, selector: Selector) -> Result<(Version, String)> {
    let with_deleted = call.query.flag("deleted");
    let mut found = call.session.get_schema_version(subject, selector, with_deleted).await;
    for other in alternatives(call, subject, found.as_ref().err()).await? {
        let result = call.session.get_schema_version(&other, selector, with_deleted).await;
        if is_conclusive(&result) {
            found = result;
            break;
        }
    }
    let version = found?;
    let text = definition::text(call, version.guid, &version.definition).await?;
    Ok((version, text))
}

/// Returns the subjects in other contexts to try after a request has ended with `error`. A schema
/// is also invalid if the default context lacks one of its references.
async fn alternatives(call: &Call, subject: &str, error: Option<&Error>) -> Result<Vec<String>> {
    if error.is_some_and(|it| it.kind == Kind::NotFound || it.code == Code::INVALID_SCHEMA) {
        return context::alternatives(call, subject).await;
    }
    Ok(Vec::new())
}

/// Whether the result for another context replaces the first one. A temporary failure does, because
/// the version may exist.
fn is_conclusive(result: &Result<Version, Error>) -> bool {
    result.as_ref().err().is_none_or(Error::is_retryable)
}

/// Returns the latest version whose metadata has each `key` with the corresponding `value`.
pub(crate) async fn with_metadata(call: &Call, subject: &str) -> Result {
    let (keys, values) = (call.query.all("key"), call.query.all("value"));
    if keys.len() != values.len() {
        return Err(ApiError::new(400, "each key parameter needs one value parameter").into());
    }
    let versions = call.session.list_schema_versions(subject, call.query.flag("deleted")).await?;
    let found = versions.iter().rev().find(|version| {
        let metadata: Value =
            serde_json::from_str(&version.definition.metadata).unwrap_or_default();
        keys.iter().zip(&values).all(|(key, value)| metadata["properties"][*key] == *value)
    });
    let number = found.ok_or_else(ApiError::schema_not_found)?.version;
    // Read it again, because the list omits the schemas instead of failing without `read`.
    version(call, subject, Selector::Number(number)).await
}

/// Returns the ids of the schemas that refer to a version.
pub(crate) async fn referrers(call: &Call, subject: &str, selector: Selector) -> Result {
    let page = call.query.page()?;
    let ids = page.select(call.session.schema_referenced_by(subject, selector).await?);
    Ok(json!(ids).to_string())
}

/// Deletes one version and returns its number, or deletes all and returns their numbers.
pub(crate) async fn delete(call: &Call, subject: &str, selector: Option<Selector>) -> Result {
    let is_permanent = call.query.flag("permanent");
    let numbers = call.session.delete_schemas(subject, selector, is_permanent).await?;
    let deleted = if selector.is_some() { json!(numbers.first()) } else { json!(numbers) };
    Ok(deleted.to_string())
}
