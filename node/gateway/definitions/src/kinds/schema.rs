//! The live versions of subjects. A version with an id is imported, and one without is registered.

pub(crate) mod comparison;

use std::collections::BTreeSet;

use kontiki_broker::schemas::{self, Mode, Registration, Selector, check_in, compile_in};
use kontiki_state::catalog::Catalog;
use kontiki_state::catalog::schemas::{
    self as stored, Change, NewVersion, Registry, SchemaFormat, Version,
};
use serde::{Deserialize, Serialize};

use super::is_default;
use super::subject::{command, set_mode};
use crate::edit::{Edit, Object, Refusal, at, invalid};

/// The definition of one version of a subject.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Schema {
    subject: String,
    version: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    id: Option<u32>,
    #[serde(default, skip_serializing_if = "is_default")]
    label: String,
    format: Format,
    /// The source.
    #[serde(default)]
    pub text: String,
    /// The path of a file that the command line reads into `text`. A node never opens it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub file: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    metadata: String,
    #[serde(default, skip_serializing_if = "is_default")]
    rule_set: String,
    #[serde(default, skip_serializing_if = "is_default")]
    references: Vec<Reference>,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Format {
    #[serde(alias = "AVRO")]
    Avro,
    #[serde(alias = "JSON")]
    Json,
    #[serde(alias = "PROTOBUF")]
    Protobuf,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Reference {
    name: String,
    subject: String,
    version: u32,
}

impl Schema {
    fn of(row: &Version, definition: &stored::Definition) -> Self {
        let stored::Definition { format, text, references, metadata, rule_set } =
            definition.clone();
        let format = match format {
            SchemaFormat::Avro => Format::Avro,
            SchemaFormat::Json => Format::Json,
            SchemaFormat::Protobuf => Format::Protobuf,
        };
        let reference =
            |stored::Reference { name, subject, version }| Reference { name, subject, version };
        let references = references.into_iter().map(reference).collect();
        let Version { subject, number: version, id, label, .. } = row.clone();
        let (id, file) = (Some(id), None);
        Self { subject, version, id, label, format, text, file, metadata, rule_set, references }
    }

    pub(crate) fn key(&self) -> (String, u32) {
        (self.subject.clone(), self.version)
    }

    /// Whether one of `versions` must be registered before this one.
    pub(crate) fn follows_any(&self, versions: &BTreeSet<(String, u32)>) -> bool {
        versions.range((self.subject.clone(), 0)..self.key()).next().is_some()
            || self.references.iter().any(|to| versions.contains(&(to.subject.clone(), to.version)))
    }

    fn definition(&self) -> Result<stored::Definition, Refusal> {
        let Self { text, metadata, rule_set, references, file, .. } = self.clone();
        if text.is_empty() || file.is_some() {
            return Err(invalid("it needs exactly one of text and file"));
        }
        if references.iter().any(|to| to.version == 0) {
            return Err(invalid("references need a version of at least 1"));
        }
        let format = match self.format {
            Format::Avro => SchemaFormat::Avro,
            Format::Json => SchemaFormat::Json,
            Format::Protobuf => SchemaFormat::Protobuf,
        };
        let reference =
            |Reference { name, subject, version }| stored::Reference { name, subject, version };
        let references = references.into_iter().map(reference).collect();
        Ok(stored::Definition { format, text, references, metadata, rule_set })
    }

    /// Adds the step that registers or labels a version.
    fn register(&self, edit: &mut Edit, schema: (stored::Definition, [u8; 16]), id: Option<u32>) {
        let format = match self.format {
            Format::Avro => schemas::Format::Avro,
            Format::Json => schemas::Format::Json,
            Format::Protobuf => schemas::Format::Protobuf,
        };
        let ((definition, guid), label, number) = (schema, self.label.clone(), Some(self.version));
        let stored::Definition { text, references, metadata, rule_set, .. } = definition.clone();
        let given = schemas::Definition { format, text, references, metadata, rule_set };
        let mut request = Registration::new(&self.subject, given);
        (request.label, request.id, request.version) = (label.clone(), id, number);
        let change = Change::Register(NewVersion { guid, definition, label, id, number });
        edit.step(command(&self.subject, change), async move |it| {
            it.register_schema(request).await
        });
    }

    /// Checks that a stored version has this schema. Only a missing label can be added to it.
    fn update(
        &self,
        row: &Version,
        have: &stored::Schema,
        registry: &Registry,
    ) -> Result<Edit, Refusal> {
        if !comparison::is_same(registry, &self.subject, self.definition()?, &have.definition)? {
            return Err(invalid(format!(
                "version {} has another schema and cannot be changed: add this one as version {}",
                row.number,
                self.next_version(registry)
            )));
        }
        if self.id.is_some_and(|id| id != row.id) {
            return Err(invalid(format!("id is {} in this cluster: correct or omit it", row.id)));
        }
        let mut edit = Edit::default();
        if !self.label.is_empty() && self.label != row.label {
            edit.report.differences.push(format!("label: (default) -> {:?}", self.label));
            self.register(&mut edit, (have.definition.clone(), have.guid), Some(row.id));
        }
        Ok(edit)
    }

    fn next_version(&self, registry: &Registry) -> u32 {
        let last = registry.subject(&self.subject).and_then(|it| it.versions(true).next_back());
        last.map_or(1, |last| last.number.saturating_add(1))
    }

    fn create(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let registry = catalog.schemas();
        let (configs, next) = (registry.configs(&self.subject), self.next_version(registry));
        if matches!(configs.mode, Mode::ReadOnly | Mode::ReadOnlyOverride) {
            return Err(invalid("subject is read-only: change that with `kontiki schema mode`"));
        }
        if self.id.is_none() && self.version != next {
            return Err(invalid(format!("version must be {next}, the next one of the subject")));
        }
        let (definition, guid, parsed) =
            compile_in(registry, self.definition()?).map_err(at("text"))?;
        let mut edit = Edit::between(None, self, &["subject", "version", "text"]);
        let fault =
            check_in(catalog, &self.subject, &definition, &parsed).err().map(|it| it.detail);
        if self.id.is_some() {
            // A subject's history need not meet its current compatibility level.
            edit.report.warnings.extend(fault.map(|fault| format!("imported although {fault}")));
            set_mode(&mut edit, &self.subject, &configs.own, Some(Mode::Import));
            edit.ends_with_cleanup = true;
        } else if let Some(fault) = fault {
            return Err(invalid(fault).at("text"));
        }
        self.register(&mut edit, (definition, guid), self.id);
        Ok(edit)
    }

    /// Returns the import that restores this version with its id, if it is soft-deleted.
    fn restoration(&self, registry: &Registry) -> Result<Option<Self>, Refusal> {
        let row = registry.version(&self.subject, self.version);
        let row = row.filter(|row| row.is_deleted && self.id.is_none());
        let Some((row, have)) = row.and_then(|row| Some((row, registry.schema_of(row)?))) else {
            return Ok(None);
        };
        if !comparison::is_same(registry, &self.subject, self.definition()?, &have.definition)? {
            return Err(invalid(format!(
                "version {} was deleted and had another schema: add this one as version {}",
                row.number,
                self.next_version(registry)
            )));
        }
        Ok(Some(Self { label: self.label.clone(), ..Self::of(row, &have.definition) }))
    }

    fn live<'a>(&self, registry: &'a Registry) -> Option<&'a Version> {
        registry.version(&self.subject, self.version).filter(|row| !row.is_deleted)
    }
}

impl Object for Schema {
    fn all(catalog: &Catalog) -> Vec<Self> {
        let registry = catalog.schemas();
        let rows = registry.subjects("", "", false).flat_map(|(_, it)| it.versions(false));
        rows.filter_map(|row| Some(Self::of(row, &registry.schema_of(row)?.definition))).collect()
    }

    fn name(&self) -> String {
        self.subject.clone()
    }

    fn identity(&self) -> String {
        format!("{} version {}", self.subject, self.version)
    }

    fn rank(&self) -> u32 {
        self.version
    }

    fn edit(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let registry = catalog.schemas();
        if let Some(import) = self.restoration(registry)? {
            return import.edit(catalog);
        }
        let row = self.live(registry);
        let mut edit = match row.zip(row.and_then(|row| registry.schema_of(row))) {
            Some((row, have)) => self.update(row, have, registry)?,
            None => self.create(catalog)?,
        };
        let own = registry.configs(&self.subject).own;
        // A node may have failed during an earlier import.
        let is_importing = self.id.is_some() && own.mode == Some(Mode::Import);
        if is_importing {
            edit.report.differences.push("mode of the subject: IMPORT -> (default)".to_owned());
        }
        if is_importing || edit.ends_with_cleanup {
            set_mode(&mut edit, &self.subject, &own, own.mode.filter(|_| !is_importing));
        }
        Ok(edit)
    }

    /// The deletion is soft, so stored values stay readable.
    fn deletion(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let mut edit = Edit::default();
        if self.live(catalog.schemas()).is_some() {
            let (name, selector) = (self.name(), Some(Selector::Number(self.version)));
            let command = command(&name, Change::Delete { is_permanent: false, selector });
            edit.step(command, async move |it| it.delete_schemas(&name, selector, false).await);
        }
        Ok(edit)
    }
}
