//! Copies the schemas of a Confluent-compatible registry, with their ids and version numbers.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_client::Admin;
use kontiki_client::v1::{self, ErrorKind};
use reqwest::{StatusCode, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::CONCURRENCY;
use crate::Error;
use crate::http::{cause, read_body};

const RESPONSE_BYTES_MAX: usize = 16 << 20;
const IMPORT: &str = "IMPORT";

/// The source's registry. It does not implement `Debug`, because of the password.
pub(super) struct Registry {
    pub url: Url,
    pub client: reqwest::Client,
    pub login: Option<(String, String)>,
}

/// Whether each version of each subject is live, or else soft-deleted.
pub(super) type Versions = BTreeMap<(String, u32), bool>;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Version {
    id: u32,
    #[serde(default)]
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: u32,
}

#[derive(Deserialize, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
struct Config {
    #[serde(alias = "compatibility")]
    compatibility_level: Option<String>,
    normalize: Option<bool>,
}

impl Registry {
    /// Returns `None` if the resource does not exist.
    async fn get<T: DeserializeOwned>(
        &self,
        path: &[&str],
        query: &str,
    ) -> Result<Option<T>, Error> {
        let failed =
            |reason| Error::Unavailable(format!("registry, /{}: {reason}", path.join("/")));
        let mut url = self.url.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        url.set_query(Some(query).filter(|query| !query.is_empty()));
        let mut request = self.client.get(url);
        if let Some((user, password)) = &self.login {
            request = request.basic_auth(user, Some(password));
        }
        let response = request.send().await.map_err(|error| failed(cause(error)))?;
        let status = response.status();
        let body = read_body(response, RESPONSE_BYTES_MAX).await.map_err(failed)?;
        match status {
            StatusCode::NOT_FOUND if path != ["subjects"] => Ok(None),
            StatusCode::OK => {
                serde_json::from_slice(&body).map_err(|_| failed("unexpected response".to_owned()))
            }
            _ => Err(failed(format!("HTTP status {}", status.as_u16()))),
        }
    }

    pub(super) async fn versions(&self) -> Result<Versions, Error> {
        let mut subjects = BTreeSet::<String>::new();
        // Only Confluent's prefix includes the other contexts. Other registries take it literally.
        for query in ["deleted=true", "deleted=true&subjectPrefix=:*:"] {
            subjects
                .extend(self.get::<Vec<String>>(&["subjects"], query).await?.unwrap_or_default());
        }
        let reads = subjects.iter().map(|subject| async move {
            let path = ["subjects", subject, "versions"];
            let all: Vec<u32> = self.get(&path, "deleted=true").await?.unwrap_or_default();
            // Read second, so that a version which is registered in between is not seen as deleted.
            let live: Vec<u32> = self.get(&path, "").await?.unwrap_or_default();
            let all = all.into_iter().map(|it| ((subject.clone(), it), live.contains(&it)));
            Ok::<_, Error>(Vec::from_iter(all))
        });
        let reads = stream::iter(Vec::from_iter(reads)).buffer_unordered(CONCURRENCY);
        Ok(reads.try_collect::<Vec<_>>().await?.into_iter().flatten().collect())
    }

    /// Returns the id and the schema of a version, unless it was permanently deleted meanwhile.
    async fn schema(
        &self,
        (subject, number): &(String, u32),
    ) -> Result<Option<(u32, v1::Schema)>, Error> {
        let path = ["subjects", subject, "versions", &number.to_string()];
        let Some(version) = self.get::<Version>(&path, "deleted=true").await? else {
            return Ok(None);
        };
        let mut schema = v1::Schema::default();
        schema.set_format(match version.schema_type.as_deref() {
            None | Some("AVRO") => v1::SchemaFormat::Avro,
            Some("JSON") => v1::SchemaFormat::Json,
            Some("PROTOBUF") => v1::SchemaFormat::Protobuf,
            Some(other) => {
                return Err(Error::Conflict(format!("{subject} has the unknown type {other}")));
            }
        });
        for Reference { name, subject, version } in version.references.unwrap_or_default() {
            let mut reference = v1::SchemaReference::default();
            (reference.name, reference.subject, reference.version) = (name, subject, version);
            schema.references.push(reference);
        }
        let text = |value: Option<Value>| {
            let mut value = value.filter(|it| it.as_object().is_some_and(|it| !it.is_empty()))?;
            value.sort_all_objects();
            Some(value.to_string())
        };
        schema.text = version.schema;
        schema.metadata = text(version.metadata).unwrap_or_default();
        schema.rule_set = text(version.rule_set).unwrap_or_default();
        Ok(Some((version.id, schema)))
    }

    /// Describes why a version cannot be copied, if the destination has another with its number
    /// or id.
    pub(super) async fn conflict(
        &self,
        destination: &Admin,
        key: &(String, u32),
    ) -> Result<Option<String>, Error> {
        let Some((id, schema)) = self.schema(key).await? else { return Ok(None) };
        match is_stored_live(destination, key, id, &schema).await {
            Ok(None) => {}
            Err(Error::Conflict(reason)) => return Ok(Some(reason)),
            stored => return stored.map(|_| None),
        }
        if find(destination, &key.0, &schema).await? == Some(id) || !context_of(&key.0).is_empty() {
            return Ok(None);
        }
        let request = v1::GetSchemaRequest { id };
        let Some(known) = optional(destination.get_schema(request).await)? else { return Ok(None) };
        let other = known.versions.first().map_or("", |version| &version.subject);
        let is_same = !other.is_empty() && find(destination, other, &schema).await? == Some(id);
        Ok((!is_same).then(|| format!("Kontiki has another schema with the id {id}")))
    }
}

/// The versions and configs whose copies are up to date.
#[derive(Default)]
pub(super) struct SchemaCopier {
    copied: Versions,
    /// The number and id of each subject's last copied version.
    latest: BTreeMap<String, (u32, u32)>,
    configs: BTreeMap<String, Config>,
}

impl SchemaCopier {
    /// Copies the compatibility levels and `normalize` that have changed.
    pub(super) async fn copy_configs(
        &mut self,
        registry: &Registry,
        destination: &Admin,
        versions: &Versions,
    ) -> Result<(), Error> {
        let live = versions.iter().filter(|(_, is_live)| **is_live).map(|((it, _), _)| it.as_str());
        let subjects: BTreeSet<&str> =
            live.flat_map(|it| [it, context_of(it)]).chain([""]).collect();
        self.configs.retain(|subject, _| subjects.contains(subject.as_str()));
        for subject in subjects {
            let path = ["config", subject];
            let path = if subject.is_empty() { &path[..1] } else { &path };
            let config: Config = registry.get(path, "").await?.unwrap_or_default();
            let known = self.configs.entry(subject.to_owned()).or_default();
            if config != *known {
                let mut request = v1::AlterSchemaConfigRequest {
                    subject: subject.to_owned(),
                    ..Default::default()
                };
                // An empty value removes a setting that the source no longer has.
                let removed = known.compatibility_level.as_ref().map(|_| String::new());
                request.compatibility = config.compatibility_level.clone().or(removed);
                let removed = known.normalize.map(|_| String::new());
                request.normalize = config.normalize.map(|it| it.to_string()).or(removed);
                destination.alter_schema_config(request).await?;
                *known = config;
            }
        }
        Ok(())
    }

    /// Forgets the subjects that were deleted permanently, because their numbers can be used again.
    async fn forget_replaced(&mut self, registry: &Registry) -> Result<(), Error> {
        let mut reads = Vec::new();
        for (subject, (number, id)) in self.latest.clone() {
            reads.push(async move {
                let key = (subject, number);
                let is_same = registry.schema(&key).await?.is_some_and(|(it, _)| it == id);
                Ok::<_, Error>((!is_same).then_some(key.0))
            });
        }
        let reads = stream::iter(reads).buffer_unordered(CONCURRENCY);
        for subject in reads.try_collect::<Vec<_>>().await?.into_iter().flatten() {
            self.latest.remove(&subject);
            self.configs.remove(&subject);
        }
        self.copied.retain(|(subject, _), _| self.latest.contains_key(subject));
        Ok(())
    }

    /// Copies new versions and soft deletions. Returns the source's versions.
    pub(super) async fn run(
        &mut self,
        registry: &Registry,
        destination: &Admin,
    ) -> Result<Versions, Error> {
        let versions = registry.versions().await?;
        Box::pin(self.forget_replaced(registry)).await?;
        let changed =
            versions.iter().filter(|(key, is_live)| self.copied.get(key) != Some(is_live));
        let (mut pending, mut deletions) = (Vec::from_iter(changed), Vec::new());
        // A version needs those that it refers to, and the earlier ones of its subject.
        while !pending.is_empty() {
            let (count, mut failure, mut blocked) = (pending.len(), None, BTreeSet::new());
            for (key, &is_live) in std::mem::take(&mut pending).into_iter() {
                let copied = match blocked.contains(&key.0) {
                    true => None,
                    false => Box::pin(copy(registry, destination, key, is_live, &mut self.latest))
                        .await
                        .map_err(|it| failure = failure.take().or(Some(it)))
                        .ok(),
                };
                match copied {
                    Some(true) if !is_live => deletions.push(key),
                    Some(_) => drop(self.copied.insert(key.clone(), is_live)),
                    None => {
                        // The operator may delete the subject to resolve a conflict.
                        self.latest.remove(&key.0);
                        blocked.insert(&key.0);
                        pending.push((key, &versions[key]));
                    }
                }
            }
            if let Some(error) = failure.filter(|_| pending.len() == count) {
                return Err(error);
            }
        }
        // A version must be live while others that refer to it are registered or live.
        for key in deletions.into_iter().rev() {
            let mut request = v1::DeleteSchemasRequest::default();
            (request.subject, request.version) = (key.0.clone(), Some(key.1));
            optional(destination.delete_schemas(request).await)?;
            self.copied.insert(key.clone(), false);
        }
        Ok(versions)
    }
}

/// Registers a version unless the destination has it. Returns whether it is live there.
async fn copy(
    registry: &Registry,
    destination: &Admin,
    key: &(String, u32),
    is_live: bool,
    latest: &mut BTreeMap<String, (u32, u32)>,
) -> Result<bool, Error> {
    let (subject, number) = key;
    let conflict = |reason: &dyn std::fmt::Display| {
        Error::Conflict(format!(
            "version {number} of subject {subject}: {reason}; to copy the topics without schemas, \
             remove registry from the link's file"
        ))
    };
    let Some((id, schema)) = registry.schema(key).await? else { return Ok(false) };
    let last = latest.entry(subject.clone()).or_default();
    *last = (*number, id).max(*last);
    let stored = is_stored_live(destination, key, id, &schema).await?;
    if let Some(is_live_there) = stored.filter(|it| *it || !is_live) {
        return Ok(is_live_there);
    }
    // Set only for a new version, so that a late link does not undo the promotion.
    set_mode(destination, context_of(subject), IMPORT).await?;
    let mut request = v1::RegisterSchemaRequest::default();
    (request.subject, request.schema) = (subject.clone(), Some(schema));
    (request.id, request.version) = (id, *number);
    match destination.register_schema(request).await {
        Ok(_) => Ok(true),
        Err(error) if error.is_retriable() => Err(error.into()),
        Err(error) => Err(conflict(&error)),
    }
}

/// Returns whether a version is live in the destination, if that has it. Fails if it differs.
async fn is_stored_live(
    destination: &Admin,
    (subject, number): &(String, u32),
    id: u32,
    schema: &v1::Schema,
) -> Result<Option<bool>, Error> {
    let mut request = v1::GetSchemaVersionRequest::default();
    (request.subject, request.version, request.deleted) = (subject.clone(), *number, true);
    let known = optional(destination.get_schema_version(request).await)?;
    let Some(known) = known else { return Ok(None) };
    let version = known.version.unwrap_or_default();
    let is_same = known.schema.as_ref() == Some(schema)
        || find(destination, subject, schema).await?.is_some();
    if version.id != id || !is_same {
        return Err(Error::Conflict(format!(
            "version {number} of subject {subject}: Kontiki has another schema or id for it, so no \
             records are copied; if the source has registered the subject again, run `kontiki \
             schema delete {subject}`, and repeat that with --permanent"
        )));
    }
    Ok(Some(!version.deleted))
}

/// Returns the id of a subject's version that has this schema.
async fn find(
    destination: &Admin,
    subject: &str,
    schema: &v1::Schema,
) -> Result<Option<u32>, Error> {
    let mut request = v1::LookupSchemaRequest::default();
    (request.subject, request.schema) = (subject.to_owned(), Some(schema.clone()));
    request.deleted = true;
    Ok(optional(destination.lookup_schema(request).await)?.and_then(|it| Some(it.version?.id)))
}

/// Returns the prefix `:.NAME:` of a subject, or the empty name of the default context.
fn context_of(subject: &str) -> &str {
    let end = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    &subject[..end.map_or(0, |end| end + 3)]
}

/// Enters the mode IMPORT, or leaves it if `mode` is empty.
async fn set_mode(destination: &Admin, context: &str, mode: &str) -> Result<(), Error> {
    let request = v1::GetSchemaConfigRequest { subject: context.to_owned() };
    let current = destination.get_schema_config(request).await?.mode;
    if (current == IMPORT) == (mode == IMPORT) {
        return Ok(());
    }
    if current.starts_with("READONLY") {
        let text = "Kontiki's registry is read-only: run `kontiki schema mode --reset`";
        return Err(Error::Conflict(text.to_owned()));
    }
    let mut request = v1::AlterSchemaConfigRequest::default();
    (request.subject, request.mode, request.force) =
        (context.to_owned(), Some(mode.to_owned()), true);
    Ok(destination.alter_schema_config(request).await.map(drop)?)
}

/// Lets the destination's registry, and each of its contexts, accept new schemas again.
pub(super) async fn end_import(destination: &Admin) -> Result<(), Error> {
    let (mut contexts, mut request) =
        (BTreeSet::from([String::new()]), v1::ListSubjectsRequest::default());
    (request.prefix, request.deleted) = (":.".to_owned(), true);
    loop {
        let page = destination.list_subjects(request.clone()).await?;
        contexts.extend(page.subjects.iter().map(|subject| context_of(subject).to_owned()));
        let Some(last) = page.subjects.last().filter(|_| page.more) else { break };
        request.after.clone_from(last);
    }
    for context in contexts {
        set_mode(destination, &context, "").await?;
    }
    Ok(())
}

fn optional<T>(result: Result<T, kontiki_client::Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        result => Ok(Some(result?)),
    }
}
