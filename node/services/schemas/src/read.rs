//! Lookups and lists. Each sees every change that was acknowledged before it started.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_base::{Error, NameFilter};
use kontiki_shards::boxed;
use kontiki_state::catalog::schemas::{
    self as stored, Configs, Converter, Guid, Registry, Selector, check_subject,
};

use crate::compile::unknown_schema;
use crate::context::locate;
use crate::request::format_of;
use crate::{Definition, SchemaInfo, SchemaKey, Schemas, SubjectSummary, Subjects, Version};

/// Versions with their schemas. Definitions are copied only after the catalog is unlocked.
pub(crate) type Rows = Vec<(stored::Version, Arc<stored::Schema>)>;

impl Schemas {
    /// Returns a schema and all versions that have it. `subject` selects the context of an id. If
    /// it has no context itself, only `readable` subjects of that name can select another one.
    #[boxed]
    pub async fn get(
        &self,
        key: SchemaKey,
        subject: Option<&str>,
        readable: &NameFilter,
    ) -> Result<SchemaInfo, Error> {
        let deadline = self.node.default_deadline();
        self.node.ensure_current_catalog(deadline).await?;
        if let Some(found) = self.find(key, subject, readable) {
            return Ok(found);
        }
        // Another node may have shown the id before its registration was acknowledged.
        self.node.catalog_barrier(deadline).await?;
        self.find(key, subject, readable).ok_or_else(|| unknown_schema(key))
    }

    /// Returns a Protobuf schema as a `FileDescriptorProto` in base64; `None` for other formats,
    /// and for a schema that cannot be parsed.
    ///
    /// # Errors
    /// This node's copy of the catalog lacks the schema, or the node is overloaded.
    #[boxed]
    pub async fn serialized(self: &Arc<Self>, guid: Guid) -> Result<Option<String>, Error> {
        let serialize = move |schemas: &Self| schemas.compiled(guid).map(|it| it.serialized());
        self.on_worker(self.node.default_deadline(), serialize).await
    }

    /// Returns one version of a subject.
    #[boxed]
    pub async fn version(
        &self,
        subject: &str,
        selector: Selector,
        with_deleted: bool,
    ) -> Result<Version, Error> {
        self.catch_up().await?;
        let (row, schema) = self.registry(|registry| {
            let row = registry.select(subject, selector, with_deleted)?;
            with_schema(registry, row).ok_or_else(|| unknown_schema(SchemaKey::Id(row.id)))
        })?;
        Ok(self.version_of(row, &schema))
    }

    /// Returns the versions of a subject, oldest first.
    #[boxed]
    pub async fn versions(&self, subject: &str, with_deleted: bool) -> Result<Vec<Version>, Error> {
        self.catch_up().await?;
        let rows = self.registry(|registry| Self::rows(registry, subject, with_deleted))?;
        Ok(self.versions_of(rows))
    }

    /// Returns the ids of the live schemas that refer to a version, which may be soft-deleted. It
    /// omits those of other contexts, whose ids would be taken for ids of this one.
    #[boxed]
    pub async fn referenced_by(
        &self,
        subject: &str,
        selector: Selector,
    ) -> Result<Vec<u32>, Error> {
        self.catch_up().await?;
        self.registry(|registry| {
            let version = registry.select(subject, selector, true)?;
            let all = registry.referrers(version, false).into_iter();
            Ok(all.filter(|it| it.context == version.context).map(|it| it.id).collect())
        })
    }

    /// Returns the names of the visible subjects, sorted.
    #[boxed]
    pub async fn subjects(
        &self,
        page: &Subjects,
        visible: &NameFilter,
    ) -> Result<Vec<String>, Error> {
        self.catch_up().await?;
        Ok(self.registry(|registry| {
            let all = page.select(registry);
            let names = all.map(|(name, _)| name).filter(|name| visible.allows(name));
            names.take(page.limit).cloned().collect()
        }))
    }

    /// Summarizes the visible subjects, sorted by name. It copies no schema.
    #[boxed]
    pub async fn summaries(&self, visible: &NameFilter) -> Result<Vec<SubjectSummary>, Error> {
        self.catch_up().await?;
        Ok(self.registry(|registry| {
            let all = registry.subjects("", "", true).filter(|(name, _)| visible.allows(name));
            let summaries = all.filter_map(|(name, subject)| {
                let latest = subject.latest(true)?;
                Some(SubjectSummary {
                    subject: name.clone(),
                    versions: subject.versions(false).count(),
                    latest: latest.number,
                    format: format_of(registry.schema_of(latest)?.definition.format),
                    created_ms: latest.created_ms,
                    compatibility: registry.configs(name).compatibility,
                })
            });
            summaries.collect()
        }))
    }

    /// Returns the versions of the visible subjects, sorted by subject and number.
    #[boxed]
    pub async fn list(
        &self,
        page: &Subjects,
        latest_only: bool,
        visible: &NameFilter,
    ) -> Result<Vec<Version>, Error> {
        self.catch_up().await?;
        let rows: Rows = self.registry(|registry| {
            let all = page.select(registry);
            let versions = all.filter(|(name, _)| visible.allows(name)).flat_map(|(_, subject)| {
                let latest = subject.latest(page.with_deleted).map(|latest| latest.number);
                let versions = subject.versions(page.with_deleted);
                versions.filter(move |row| !latest_only || Some(row.number) == latest)
            });
            versions.take(page.limit).filter_map(|row| with_schema(registry, row)).collect()
        });
        Ok(self.versions_of(rows))
    }

    /// Returns the settings of a subject, which need not exist, or for the empty name those of the
    /// registry.
    #[boxed]
    pub async fn config(&self, subject: &str) -> Result<Configs, Error> {
        if !subject.is_empty() {
            check_subject(subject)?;
        }
        self.catch_up().await?;
        Ok(self.registry(|registry| registry.configs(subject)))
    }

    /// Returns the converters of a subject, oldest first.
    #[boxed]
    pub async fn converters(&self, subject: &str) -> Result<Vec<Converter>, Error> {
        self.catch_up().await?;
        self.registry(|registry| Ok(registry.require_subject(subject, true)?.converters()))
    }

    /// Returns a schema in this node's copy of the catalog. If a GUID has several ids, it
    /// returns the lowest, with the versions of all.
    pub(crate) fn find(
        &self,
        key: SchemaKey,
        subject: Option<&str>,
        readable: &NameFilter,
    ) -> Option<SchemaInfo> {
        let (schema, mut rows) = self.registry(|registry| {
            let schemas: Vec<&Arc<stored::Schema>> = match key {
                SchemaKey::Id(id) => locate(registry, id, subject, readable).into_iter().collect(),
                SchemaKey::Guid(guid) => registry.schemas_with(guid).collect(),
            };
            let holders = schemas.iter().flat_map(|schema| registry.holders(schema.schema_id()));
            let rows: Vec<stored::Version> = holders.cloned().collect();
            schemas.first().copied().map(|first| (Arc::clone(first), rows))
        })?;
        rows.sort_by(|one, other| (&one.subject, one.number).cmp(&(&other.subject, other.number)));
        let (id, guid, definition) = (schema.id, schema.guid, self.definition_of(&schema));
        let versions = rows.into_iter().map(|row| Version::new(row, guid, Arc::clone(&definition)));
        let versions = versions.collect();
        Some(SchemaInfo { id, guid, definition, versions })
    }

    async fn catch_up(&self) -> Result<(), Error> {
        self.node.ensure_current_catalog(self.node.default_deadline()).await
    }

    /// Returns the versions of a subject that has any, oldest first.
    pub(crate) fn rows(registry: &Registry, name: &str, with_deleted: bool) -> Result<Rows, Error> {
        let versions = registry.require_subject(name, with_deleted)?.versions(with_deleted);
        Ok(versions.filter_map(|row| with_schema(registry, row)).collect())
    }

    pub(crate) fn version_of(&self, row: stored::Version, schema: &stored::Schema) -> Version {
        Version::new(row, schema.guid, self.definition_of(schema))
    }

    /// Copies each definition at most once, even if the cache cannot hold them all.
    pub(crate) fn versions_of(&self, rows: Rows) -> Vec<Version> {
        let mut copied: BTreeMap<Guid, Arc<Definition>> = BTreeMap::new();
        let mut versions = Vec::with_capacity(rows.len());
        for (row, schema) in rows {
            let definition =
                copied.entry(schema.guid).or_insert_with(|| self.definition_of(&schema));
            versions.push(Version::new(row, schema.guid, Arc::clone(definition)));
        }
        versions
    }

    fn definition_of(&self, schema: &stored::Schema) -> Arc<Definition> {
        self.definitions.get(&schema.guid).unwrap_or_else(|| {
            let definition = Definition::from_stored(&schema.definition);
            self.definitions.insert(schema.guid, definition, schema.definition.bytes())
        })
    }
}

fn with_schema(
    registry: &Registry,
    row: &stored::Version,
) -> Option<(stored::Version, Arc<stored::Schema>)> {
    Some((row.clone(), Arc::clone(registry.schema_of(row)?)))
}
