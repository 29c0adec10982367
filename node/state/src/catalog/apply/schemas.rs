//! Applies changes of the schema registry.

use kontiki_storage::batch::WriteBatch;

use crate::catalog::schemas::{
    Admission, CONVERTERS_MAX, Change, Config, Configs, Converter, ConverterRow, Ids, Mode,
    NewVersion, RETIRED_MAX, Retired, Row, Schema, SchemaCommand, SchemaId, Selector, SubjectRow,
    Version, check_converter, check_subject,
};
use crate::catalog::{Catalog, CatalogVersion, FeatureLevel, Reply};
use crate::era::Era;
use crate::mutant::{self, Mutant};
use crate::rejection::{Rejection, SchemaRejection};
use crate::stamp::Stamp;

pub(super) fn apply(
    catalog: &mut Catalog,
    stamp: Stamp,
    command: &SchemaCommand,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    check(catalog, command)?;
    let name = command.subject.as_str();
    let mut edit = Edit { config: catalog.schemas.configs(name).own, catalog, batch, name };
    let reply = match &command.change {
        Change::Register(new) => Reply::SchemaRegistered(edit.register(new, stamp.time_ms)?),
        Change::Delete { is_permanent, selector } => edit.delete(*selector, *is_permanent)?,
        Change::Configure { config, force, last_id } => {
            edit.configure(config.clone(), *force, *last_id)?
        }
        Change::SetConverter(converter) => edit.set_converter(converter)?,
        Change::DeleteConverter { from, to } => edit.delete_converter(from, to)?,
    };
    edit.finish();
    Ok(reply)
}

/// Checks the feature level, the name, and that the proposer has seen the current state.
fn check(catalog: &Catalog, command: &SchemaCommand) -> Result<(), Rejection> {
    let level = catalog.require_cluster()?.feature_level;
    level.require(FeatureLevel::SCHEMAS, "the schema registry")?;
    let name = command.subject.as_str();
    if !(name.is_empty() && matches!(command.change, Change::Configure { .. })) {
        check_subject(name)?;
    }
    if let Change::Configure { config, .. } = &command.change {
        config.check(level)?;
    }
    let mut basis = vec![name, ""];
    basis.extend(catalog.schemas.context_of(name));
    if let Change::Register(new) = &command.change {
        if mutant::is(Mutant::SchemasRegistrationUnconditional) {
            return Ok(());
        }
        basis.extend(new.definition.references.iter().map(|reference| reference.subject.as_str()));
    }
    if basis.into_iter().any(|subject| catalog.schemas.revision(subject) > command.seen) {
        return Err(SchemaRejection::Changed(name.to_owned()).into());
    }
    Ok(())
}

/// A change of one subject.
struct Edit<'a> {
    catalog: &'a mut Catalog,
    batch: &'a mut WriteBatch,
    name: &'a str,
    /// The subject's settings after the change.
    config: Config,
}

impl Edit<'_> {
    fn put(&mut self, row: Row) {
        self.catalog.put_schema_row(row, self.batch);
    }

    fn remove(&mut self, row: &Row) {
        self.catalog.remove_schema_row(row, self.batch);
    }

    /// Returns the catalog version after this change.
    fn revision(&self) -> CatalogVersion {
        CatalogVersion(self.catalog.version().0 + 1)
    }

    fn versions(&self, matches: impl Fn(&Version) -> bool) -> Vec<Version> {
        let all = self.catalog.schemas.subject(self.name).into_iter();
        all.flat_map(|subject| subject.versions(true)).filter(|it| matches(it)).cloned().collect()
    }

    /// Records the subject's new revision, or removes a subject that has nothing left.
    fn finish(mut self) {
        let subject = self.catalog.schemas.subject(self.name);
        let has_versions = subject.is_some_and(|subject| !subject.versions.is_empty());
        let orphaned = subject.filter(|_| !has_versions).map(|subject| subject.converters.clone());
        for row in orphaned.unwrap_or_default().into_values() {
            self.remove(&Row::Converter(row));
        }
        let (name, revision) = (self.name.to_owned(), self.revision());
        let row = Row::Subject(SubjectRow { name, revision, config: self.config.clone() });
        if has_versions || self.config != Config::default() || self.name.is_empty() {
            self.put(row);
        } else {
            self.remove(&row);
            self.put(Row::Ids(Ids { removed: revision, ..self.catalog.schemas.ids }));
        }
    }

    fn register(&mut self, new: &NewVersion, created_ms: i64) -> Result<Version, Rejection> {
        let label = new.label.clone();
        let mut version = match self.catalog.schemas.admit(self.name, new)? {
            Admission::Existing(version) => return Ok(version),
            Admission::Unlabelled(version) => Version { label, ..version },
            Admission::New { number, id } => {
                let SchemaId { id, context } = self.store_schema(id, new)?;
                let subject = self.name.to_owned();
                Version { subject, number, id, label, is_deleted: false, created_ms, context }
            }
        };
        // As in Confluent's registry, the new version replaces soft-deleted ones with its schema.
        let (id, number) = (version.id, version.number);
        for old in self.versions(|old| old.is_deleted && old.id == id && old.number <= number) {
            if version.label.is_empty() && !old.label.is_empty() {
                // The label is taken, so the old version stays: stored values need its label.
                if !self.versions(|one| !one.is_deleted && one.label == old.label).is_empty() {
                    continue;
                }
                version.label.clone_from(&old.label);
            }
            if self.catalog.schemas.referrers(&old, true).is_empty() {
                self.remove(&Row::Version(old));
            }
        }
        self.put(Row::Version(version.clone()));
        Ok(version)
    }

    /// Stores a schema unless it exists, and returns its id.
    fn store_schema(&mut self, id: Option<u32>, new: &NewVersion) -> Result<SchemaId, Rejection> {
        let registry = &self.catalog.schemas;
        let lineage = self.catalog.cluster().and_then(|cluster| cluster.lineage.as_ref());
        let id = match id {
            Some(id) => id,
            None => registry.next_id(lineage.map_or(Era::FIRST, |lineage| lineage.era))?,
        };
        let key = registry.id_for(self.name, id);
        if registry.schema(&key).is_some() {
            return Ok(key);
        }
        let ids = registry.ids.after(id, new.id.is_some());
        if registry.retired.contains_key(&key) {
            self.remove(&Row::Retired(Retired::new(key.clone(), new.guid)));
        }
        self.put(Row::Ids(ids));
        let (definition, context) = (new.definition.clone(), key.context.clone());
        self.put(Row::Schema(Schema { id, guid: new.guid, definition, context }));
        Ok(key)
    }

    fn delete(
        &mut self,
        selector: Option<Selector>,
        is_permanent: bool,
    ) -> Result<Reply, Rejection> {
        let selected = self.catalog.schemas.deletion(self.name, selector, is_permanent)?;
        if !is_permanent && selected.len() == self.versions(|one| !one.is_deleted).len() {
            check_not_required(self.catalog, self.name)?;
            // As in Confluent's registry, the settings go with the last live version.
            self.config = Config::default();
        }
        for version in selected {
            if is_permanent {
                let id = version.schema_id();
                self.remove(&Row::Version(version));
                self.retire_if_unused(id);
            } else {
                self.put(Row::Version(Version { is_deleted: true, ..version }));
            }
        }
        Ok(Reply::Done)
    }

    fn retire_if_unused(&mut self, id: SchemaId) {
        let registry = &self.catalog.schemas;
        let is_unused = registry.holders(id.clone()).next().is_none();
        let unused = registry.schema(&id).filter(|_| is_unused);
        let Some(schema) = unused.map(|schema| Schema::clone(schema)) else { return };
        self.put(Row::Retired(Retired::new(id, schema.guid)));
        self.remove(&Row::Schema(schema));
        let registry = &self.catalog.schemas;
        if registry.retired.len() > RETIRED_MAX
            && let Some((id, &guid)) = registry.retired.first_key_value()
        {
            let oldest = Retired::new(id.clone(), guid);
            let ids = Ids { forgotten: registry.ids.forgotten.max(oldest.id), ..registry.ids };
            self.remove(&Row::Retired(oldest));
            self.put(Row::Ids(ids));
        }
    }

    fn configure(
        &mut self,
        config: Config,
        force: bool,
        last_id: Option<u32>,
    ) -> Result<Reply, Rejection> {
        let (registry, name) = (&self.catalog.schemas, self.name);
        let current = registry.configs(name);
        let inherited = registry.inherited(name);
        let mode = Configs::new(config.clone(), &inherited, current.last_id).mode;
        let stays_read_only = matches!(mode, Mode::ReadOnly | Mode::ReadOnlyOverride);
        let changes_only_mode = config == Config { mode: config.mode, ..current.own.clone() };
        if stays_read_only && !changes_only_mode {
            registry.require_writable(name)?;
        }
        let sets_import = config.mode == Some(Mode::Import) && config.mode != current.own.mode;
        if sets_import && current.mode != Mode::Import && !force {
            let has_versions = if name.is_empty() || registry.is_context(name) {
                registry.subjects(name, "", false).next().is_some()
            } else {
                self.catalog.has_live_subject(name)
            };
            if has_versions {
                let text = "the mode IMPORT is for an empty subject or registry, but schemas \
                            exist: delete them, or force the change";
                return Err(SchemaRejection::NotPermitted(text.to_owned()).into());
            }
        }
        let growth = config.bytes().saturating_sub(current.own.bytes());
        if growth > 0 || !name.is_empty() && config != Config::default() {
            registry.require_space(name, growth)?;
        }
        if let Some(last_id) = last_id {
            if !name.is_empty() || mode != Mode::Import {
                let text = "the last schema id can be raised only for the whole registry, in the \
                            mode IMPORT: name no subject, and set that mode";
                return Err(SchemaRejection::NotPermitted(text.to_owned()).into());
            }
            let ids = registry.ids.raised(last_id)?;
            self.put(Row::Ids(ids));
        }
        self.config = config;
        Ok(Reply::Done)
    }

    fn set_converter(&mut self, converter: &Converter) -> Result<Reply, Rejection> {
        check_converter(converter)?;
        let (registry, name) = (&self.catalog.schemas, self.name);
        let converters = &registry.require_subject(name, false)?.converters;
        registry.require_writable(name)?;
        let old = converters.get(&(converter.from.clone(), converter.to.clone()));
        if old.is_none() && converters.len() >= CONVERTERS_MAX {
            let text = format!("{CONVERTERS_MAX} converters in subject {name:?}: delete some");
            return Err(SchemaRejection::Full(text).into());
        }
        let created = old.map_or(self.revision(), |old| old.created);
        let row = ConverterRow { subject: name.to_owned(), created, converter: converter.clone() };
        let growth = row.bytes().saturating_sub(old.map_or(0, ConverterRow::bytes));
        registry.require_space(name, growth)?;
        self.put(Row::Converter(row));
        Ok(Reply::Done)
    }

    fn delete_converter(&mut self, from: &str, to: &str) -> Result<Reply, Rejection> {
        let (registry, name) = (&self.catalog.schemas, self.name);
        let labels = (from.to_owned(), to.to_owned());
        let Some(row) = registry.require_subject(name, true)?.converters.get(&labels).cloned()
        else {
            let (from, to) = labels;
            return Err(SchemaRejection::UnknownConverter(name.to_owned(), from, to).into());
        };
        registry.require_writable(name)?;
        self.remove(&Row::Converter(row));
        Ok(Reply::Done)
    }
}

/// Checks that no topic or queue validates its writes against a subject.
fn check_not_required(catalog: &Catalog, name: &str) -> Result<(), Rejection> {
    let Some(topic) = catalog.active_topics().find(|topic| topic.schema_subject() == Some(name))
    else {
        return Ok(());
    };
    let kind = if topic.queue.is_some() { "queue" } else { "topic" };
    let text = format!(
        "{kind} {:?} requires subject {name:?}, so its last version cannot be deleted: reset the \
         setting schema_subject first",
        topic.name
    );
    Err(SchemaRejection::InUse(text).into())
}
