//! The registry's rows in memory, their indexes, and lookups.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use super::command::Selector;
use super::config::{Config, Configs, Mode};
use super::limits::{BYTES_MAX, SUBJECTS_MAX, check_subject};
use super::rows::{Converter, ConverterRow, Guid, Ids, Row, Schema, SchemaId, Version, name_bytes};
use crate::catalog::cluster::CatalogVersion;
use crate::rejection::{Rejection, SchemaRejection};

/// A subject that has versions or settings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subject {
    revision: CatalogVersion,
    config: Config,
    pub(crate) versions: BTreeMap<u32, Version>,
    pub(crate) converters: BTreeMap<(String, String), ConverterRow>,
}

impl Subject {
    /// Returns the versions, oldest first.
    pub fn versions(&self, with_deleted: bool) -> impl DoubleEndedIterator<Item = &Version> {
        self.versions.values().filter(move |version| with_deleted || !version.is_deleted)
    }

    /// Returns the latest live version. If there is none, `with_deleted` selects the latest
    /// soft-deleted one.
    pub fn latest(&self, with_deleted: bool) -> Option<&Version> {
        self.versions(false).next_back().or_else(|| self.versions(with_deleted).next_back())
    }

    /// Returns the converters, oldest first.
    pub fn converters(&self) -> Vec<Converter> {
        let mut rows: Vec<&ConverterRow> = self.converters.values().collect();
        rows.sort_by_key(|row| row.created);
        rows.into_iter().map(|row| row.converter.clone()).collect()
    }
}

/// The schema registry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Registry {
    pub(crate) ids: Ids,
    /// Whether the cluster's feature level has contexts.
    pub(super) has_contexts: bool,
    schemas: BTreeMap<SchemaId, Arc<Schema>>,
    pub(crate) retired: BTreeMap<SchemaId, Guid>,
    /// The entry with the empty name holds the registry's own settings, and is never removed.
    subjects: BTreeMap<String, Subject>,
    guids: BTreeSet<(Guid, SchemaId)>,
    /// The id, subject and number of each version.
    holders: BTreeSet<(SchemaId, String, u32)>,
    /// The subject and version of each reference, and the id of the schema that has it.
    referrers: BTreeSet<(String, u32, SchemaId)>,
    bytes: usize,
}

impl Registry {
    /// Returns the size that counts toward [`BYTES_MAX`].
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the number of schemas, including those of soft-deleted versions.
    pub fn schemas_count(&self) -> usize {
        self.schemas.len()
    }

    /// Returns the number of subjects that count toward [`SUBJECTS_MAX`].
    pub fn subjects_count(&self) -> usize {
        self.subjects.len() - usize::from(self.subjects.contains_key(""))
    }

    /// Returns the schema with an id.
    pub fn schema(&self, id: &SchemaId) -> Option<&Arc<Schema>> {
        self.schemas.get(id)
    }

    /// Returns the schema of a version.
    pub fn schema_of(&self, version: &Version) -> Option<&Arc<Schema>> {
        self.schemas.get(&version.schema_id())
    }

    /// Returns the schemas that have an id in any context, that of the default context first.
    pub fn schemas_numbered(&self, id: u32) -> impl Iterator<Item = &Arc<Schema>> {
        let rest = self.schemas.range(SchemaId::from(id)..).map(|(_, schema)| schema);
        rest.take_while(move |schema| schema.id == id)
    }

    /// Whether an id is reserved for a permanently deleted schema in any context.
    pub fn is_retired(&self, id: u32) -> bool {
        self.retired.range(SchemaId::from(id)..).next().is_some_and(|(first, _)| first.id == id)
    }

    /// Returns the schemas with an identity in all contexts, in id order.
    pub fn schemas_with(&self, guid: Guid) -> impl Iterator<Item = &Arc<Schema>> {
        let rest = self.guids.range((guid, SchemaId::from(0))..);
        rest.take_while(move |(found, _)| *found == guid).filter_map(|(_, id)| self.schemas.get(id))
    }

    /// Whether a version has the schema with this identity.
    pub fn has_schema(&self, version: &Version, guid: Guid) -> bool {
        self.schema_of(version).is_some_and(|schema| schema.guid == guid)
    }

    /// Returns the versions that have a schema, including soft-deleted ones, sorted by subject.
    pub fn holders(&self, id: SchemaId) -> impl Iterator<Item = &Version> {
        let rest = self.holders.range((id.clone(), String::new(), 0)..);
        rest.take_while(move |(held, ..)| *held == id)
            .filter_map(|(_, subject, number)| self.version(subject, *number))
    }

    /// Returns the ids of the schemas that refer to a version. Without `with_deleted`, it omits
    /// those that no live version has.
    pub fn referrers(&self, version: &Version, with_deleted: bool) -> Vec<SchemaId> {
        let key = |number: u32| (version.subject.clone(), number, SchemaId::from(0));
        let found = self.referrers.range(key(version.number)..key(version.number + 1));
        let is_live = |id: &SchemaId| self.holders(id.clone()).any(|one| !one.is_deleted);
        found.map(|(.., id)| id.clone()).filter(|id| with_deleted || is_live(id)).collect()
    }

    /// Returns the names that have versions or settings, including those of contexts and the
    /// registry's empty one.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.subjects.keys()
    }

    /// Returns a subject, even if it only has settings.
    pub fn subject(&self, name: &str) -> Option<&Subject> {
        self.subjects.get(name)
    }

    /// Returns the subjects that have versions and whose names start with `prefix` and sort after
    /// `after`, in name order.
    pub fn subjects<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
        with_deleted: bool,
    ) -> impl Iterator<Item = (&'a String, &'a Subject)> {
        let start = if prefix > after { Included(prefix) } else { Excluded(after) };
        let rest = self.subjects.range::<str, _>((start, Unbounded));
        rest.take_while(move |(name, _)| name.starts_with(prefix))
            .filter(move |(_, subject)| subject.latest(with_deleted).is_some())
    }

    /// Returns a subject that has a version.
    ///
    /// # Errors
    /// The name is invalid, or the subject has no version.
    pub fn require_subject(&self, name: &str, with_deleted: bool) -> Result<&Subject, Rejection> {
        check_subject(name)?;
        let found = self.subject(name).filter(|subject| subject.latest(with_deleted).is_some());
        found.ok_or_else(|| SchemaRejection::UnknownSubject(name.to_owned()).into())
    }

    /// Returns a version, even if it is soft-deleted.
    pub fn version(&self, subject: &str, number: u32) -> Option<&Version> {
        self.subject(subject)?.versions.get(&number)
    }

    /// Returns the selected version of a subject.
    ///
    /// # Errors
    /// The name is invalid, or the subject or version does not exist.
    pub fn select(
        &self,
        name: &str,
        selector: Selector,
        with_deleted: bool,
    ) -> Result<&Version, Rejection> {
        let subject = self.require_subject(name, with_deleted)?;
        let number = match selector {
            Selector::Latest => subject.latest(with_deleted).map_or(0, |latest| latest.number),
            Selector::Number(number) => number,
        };
        let found = subject.versions.get(&number).filter(|one| with_deleted || !one.is_deleted);
        found.ok_or_else(|| SchemaRejection::UnknownVersion(name.to_owned(), number).into())
    }

    /// Returns the catalog version after the last change of a subject, or a later one.
    pub fn revision(&self, name: &str) -> CatalogVersion {
        let absent = if name.is_empty() { CatalogVersion(0) } else { self.ids.removed };
        self.subject(name).map_or(absent, |subject| subject.revision)
    }

    /// Returns the settings of a subject, which need not exist, or for the empty name those of the
    /// registry.
    pub fn configs(&self, name: &str) -> Configs {
        Configs::new(self.own_config(name), &self.inherited(name), self.ids.last)
    }

    pub(super) fn own_config(&self, name: &str) -> Config {
        self.subject(name).map(|subject| subject.config.clone()).unwrap_or_default()
    }

    pub(crate) fn require_writable(&self, name: &str) -> Result<(), Rejection> {
        match self.configs(name).mode {
            Mode::ReadWrite | Mode::Import => Ok(()),
            mode @ (Mode::ReadOnly | Mode::ReadOnlyOverride) => {
                let object = if name.is_empty() {
                    "the schema registry".to_owned()
                } else {
                    format!("subject {name:?}")
                };
                let text = format!("{object} is in the mode {mode}: set the mode READWRITE first");
                Err(SchemaRejection::NotPermitted(text).into())
            }
        }
    }

    /// Checks that a subject, which may be new, can grow by `bytes`.
    pub(crate) fn require_space(&self, name: &str, mut bytes: usize) -> Result<(), Rejection> {
        let full = |limit: String| {
            let text = format!("{limit}: permanently delete unused subjects or versions");
            Err(SchemaRejection::Full(text).into())
        };
        if !self.subjects.contains_key(name) {
            if self.subjects_count() >= SUBJECTS_MAX {
                return full(format!("{SUBJECTS_MAX} subjects"));
            }
            bytes += name_bytes(name);
        }
        if bytes > 0 && self.bytes + bytes > BYTES_MAX {
            return full(format!("{BYTES_MAX} bytes"));
        }
        Ok(())
    }

    /// Whether the registry has subjects, or has ever had a schema.
    pub(crate) fn is_used(&self) -> bool {
        self.subjects_count() > 0 || !self.retired.is_empty()
    }

    /// Whether every version has its schema, and every reference its version.
    pub(crate) fn is_consistent(&self) -> bool {
        self.holders.iter().all(|(id, ..)| self.schemas.contains_key(id))
            && self.referrers.iter().all(|(name, number, _)| self.version(name, *number).is_some())
    }

    /// Inserts or replaces a row. The result does not depend on the order of rows.
    pub(crate) fn insert(&mut self, row: Row) {
        match row {
            Row::Ids(ids) => self.ids = ids,
            Row::Schema(schema) => {
                let id = schema.schema_id();
                self.remove_schema(&id);
                self.bytes += schema.definition.bytes();
                self.guids.insert((schema.guid, id.clone()));
                for target in &schema.definition.references {
                    self.referrers.insert((target.subject.clone(), target.version, id.clone()));
                }
                self.schemas.insert(id, Arc::new(schema));
            }
            Row::Retired(retired) => {
                self.retired.insert(retired.schema_id(), retired.guid);
            }
            Row::Subject(row) => {
                self.bytes += row.config.bytes();
                let subject = self.entry(&row.name);
                subject.revision = row.revision;
                let old = std::mem::replace(&mut subject.config, row.config);
                self.bytes -= old.bytes();
            }
            Row::Version(version) => {
                self.remove_version(&version);
                self.bytes += name_bytes(&version.subject);
                self.holders.insert((version.schema_id(), version.subject.clone(), version.number));
                let subject = self.entry(&version.subject);
                subject.versions.insert(version.number, version);
            }
            Row::Converter(row) => {
                self.remove_converter(&row);
                self.bytes += row.bytes();
                let labels = (row.converter.from.clone(), row.converter.to.clone());
                let subject = self.entry(&row.subject);
                subject.converters.insert(labels, row);
            }
        }
    }

    /// Removes the row with the same key. A subject's versions and converters must go first.
    pub(crate) fn remove(&mut self, row: &Row) {
        match row {
            Row::Ids(_) => self.ids = Ids::default(),
            Row::Schema(schema) => self.remove_schema(&schema.schema_id()),
            Row::Retired(retired) => {
                self.retired.remove(&retired.schema_id());
            }
            Row::Subject(row) => {
                if let Some(old) = self.subjects.remove(&row.name) {
                    self.bytes -= name_bytes(&row.name) + old.config.bytes();
                }
            }
            Row::Version(version) => self.remove_version(version),
            Row::Converter(row) => self.remove_converter(row),
        }
    }

    fn entry(&mut self, name: &str) -> &mut Subject {
        if !self.subjects.contains_key(name) {
            self.bytes += name_bytes(name);
        }
        self.subjects.entry(name.to_owned()).or_default()
    }

    fn remove_schema(&mut self, id: &SchemaId) {
        let Some(schema) = self.schemas.remove(id) else { return };
        self.bytes -= schema.definition.bytes();
        self.guids.remove(&(schema.guid, id.clone()));
        for target in &schema.definition.references {
            self.referrers.remove(&(target.subject.clone(), target.version, id.clone()));
        }
    }

    fn remove_version(&mut self, version: &Version) {
        let subject = self.subjects.get_mut(&version.subject);
        if let Some(old) = subject.and_then(|subject| subject.versions.remove(&version.number)) {
            self.bytes -= name_bytes(&old.subject);
            self.holders.remove(&(old.schema_id(), old.subject, old.number));
        }
    }

    fn remove_converter(&mut self, row: &ConverterRow) {
        let labels = (row.converter.from.clone(), row.converter.to.clone());
        let subject = self.subjects.get_mut(&row.subject);
        if let Some(old) = subject.and_then(|subject| subject.converters.remove(&labels)) {
            self.bytes -= old.bytes();
        }
    }
}
