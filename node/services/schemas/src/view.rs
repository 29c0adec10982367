//! A subject in the form in which writes are validated and reads are converted.

use std::sync::Arc;

use kontiki_formats::convert::{Converters, Patch};
use kontiki_state::catalog::CatalogVersion;
use kontiki_state::catalog::schemas::Converter;

use crate::compile::PARSED_BYTES_PER_BYTE;
use crate::{Schemas, Version};

/// The versions and converters of a subject at one time.
pub(crate) struct SubjectView {
    revision: CatalogVersion,
    /// Oldest first, including soft-deleted ones.
    pub(crate) versions: Vec<Version>,
    pub(crate) converters: Converters,
}

impl Schemas {
    /// Returns a subject that has versions, from this node's copy of the catalog. Do not call it
    /// while reading the catalog.
    pub(crate) fn subject_view(&self, subject: &str) -> Option<Arc<SubjectView>> {
        let revision = self.registry(|registry| registry.revision(subject));
        if let Some(cached) = self.views.get(subject).filter(|view| view.revision == revision) {
            return Some(cached);
        }
        let (revision, rows, converters) = self.registry(|registry| {
            let rows = Self::rows(registry, subject, true).ok()?;
            Some((registry.revision(subject), rows, registry.subject(subject)?.converters()))
        })?;
        let schemas: usize = rows.iter().map(|(_, schema)| schema.definition.bytes()).sum();
        let patches: usize = converters.iter().map(|converter| converter.patch.len()).sum();
        // Each patch was parsed before it was stored.
        let parse = |one: Converter| Some((one.from, one.to, Patch::parse(&one.patch).ok()?));
        let view = kontiki_storage::blocking::run(|| SubjectView {
            revision,
            versions: self.versions_of(rows),
            converters: Converters::new(converters.into_iter().filter_map(parse).collect()),
        });
        Some(self.views.insert(subject.to_owned(), view, schemas + PARSED_BYTES_PER_BYTE * patches))
    }
}
