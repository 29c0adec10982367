//! `kontiki schema export`: prints the registry as JSON lines.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::io::{self, BufWriter, Write as _};

use kontiki_client::{Admin, v1};
use kontiki_state::catalog::schemas::context_prefix;
use serde_json::json;

use super::config::{self, REGISTRY};
use super::converter::Converter;
use super::entry::{Entry, Settings, Version};
use super::input::Schema;
use super::subjects::{describe, names};
use crate::commands::{CommandError, output};

/// Reads everything before it prints, so that a failure leaves no export that looks complete.
pub(super) async fn run(admin: &Admin) -> Result<(), CommandError> {
    let mut settings = Vec::new();
    let (mut versions, mut schemas) = (Vec::new(), BTreeMap::new());
    let subjects = names(admin, String::new(), true).await?;
    for context in config::contexts(subjects.iter()) {
        settings.extend(own_settings(admin, context.to_owned()).await?);
    }
    for subject in subjects {
        let described = describe(admin, &subject, true).await?;
        for version in &described.versions {
            if let btree_map::Entry::Vacant(entry) = schemas.entry(key_of(version)) {
                entry.insert(schema_of(admin, version).await?);
            }
        }
        versions.extend(described.versions);
        let converter = |wire| Entry::Converter(Converter::from_wire(&subject, wire));
        settings.extend(described.converters.into_iter().map(converter));
        settings.extend(own_settings(admin, subject).await?);
    }
    // The counter is read last, so that it covers every exported id.
    let registry = config::get(admin, REGISTRY).await?;
    let (compatibility, normalize) = (Some(registry.compatibility), Some(registry.normalize));
    let (subject, contract) = (REGISTRY.to_owned(), registry.own_contract);
    let defaults = Settings { subject, compatibility, normalize, contract };
    let head = [Entry::Ids { last: registry.last_id }, Entry::Config(defaults)];
    let versions = references_first(versions, &schemas).into_iter().map(|version| {
        let schema = schemas[&key_of(&version)].clone();
        let v1::SchemaVersion { subject, version, id, label, deleted, .. } = version;
        Entry::Version(Version { subject, version, id, label, deleted, schema })
    });
    let mut out = BufWriter::new(io::stdout().lock());
    for entry in head.into_iter().chain(versions).chain(settings) {
        output::json_line(&mut out, &json!(entry))?;
    }
    Ok(out.flush()?)
}

/// Identifies a version's schema. The id alone can name another schema in each context.
fn key_of(version: &v1::SchemaVersion) -> (Option<String>, u32) {
    (context_prefix(&version.subject).map(|_| version.subject.clone()), version.id)
}

async fn schema_of(admin: &Admin, version: &v1::SchemaVersion) -> Result<Schema, CommandError> {
    let mut request = v1::GetSchemaVersionRequest::default();
    request.subject.clone_from(&version.subject);
    (request.version, request.deleted) = (version.version, true);
    let found = admin.get_schema_version(request).await?;
    // A permanent deletion frees the version's number.
    if found.version.is_none_or(|now| now.id != version.id) {
        let subject = &version.subject;
        let text = format!("subject {subject:?} was changed during the export: repeat it");
        return Err(CommandError::conflict(text));
    }
    Schema::from_wire(found.schema)
}

/// Returns the entry for the settings of a subject or context, if it has any.
async fn own_settings(admin: &Admin, subject: String) -> Result<Option<Entry>, CommandError> {
    let config = config::get(admin, &subject).await?;
    let (compatibility, normalize) = (config.own_compatibility, config.own_normalize);
    let own = Settings { subject, compatibility, normalize, contract: config.own_contract };
    Ok((!own.is_empty()).then_some(Entry::Config(own)))
}

/// Sorts versions so that each follows those that it refers to. Ids do not give that order,
/// because imported ones are arbitrary.
fn references_first(
    mut pending: Vec<v1::SchemaVersion>,
    schemas: &BTreeMap<(Option<String>, u32), Schema>,
) -> Vec<v1::SchemaVersion> {
    let mut sorted = Vec::with_capacity(pending.len());
    loop {
        let waiting: BTreeSet<(String, u32)> =
            pending.iter().map(|one| (one.subject.clone(), one.version)).collect();
        let (ready, rest): (Vec<_>, Vec<_>) = pending.into_iter().partition(|one| {
            let mut references = schemas[&key_of(one)].references.iter();
            !references.any(|to| waiting.contains(&(to.subject.clone(), to.version)))
        });
        if ready.is_empty() {
            // Only changes during the export can make the rest a cycle.
            sorted.extend(rest);
            return sorted;
        }
        sorted.extend(ready);
        pending = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::super::input::{Format, Reference};
    use super::*;

    #[test]
    fn a_version_follows_its_references_whatever_the_ids_and_names() {
        let (mut versions, mut schemas) = (Vec::new(), BTreeMap::new());
        for (id, subject, to) in [(1, "a", "b"), (2, "b", "c"), (3, "c", "hidden"), (4, "d", "d")] {
            let mut version = v1::SchemaVersion::default();
            (version.subject, version.version, version.id) = (subject.to_owned(), 1, id);
            versions.push(version);
            let references =
                vec![Reference { name: to.to_owned(), subject: to.to_owned(), version: 1 }];
            schemas.insert((None, id), Schema::new(Format::Avro, String::new(), references));
        }
        let ids: Vec<u32> = references_first(versions, &schemas).iter().map(|one| one.id).collect();
        assert_eq!(ids, [3, 2, 1, 4]);
    }
}
