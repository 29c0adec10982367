//! A subject in the form in which writes are validated and reads are converted.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_formats::convert::{Converters, Patch, is_counter};
use kontiki_state::catalog::CatalogVersion;
use kontiki_state::catalog::schemas::Converter;

use crate::{Schemas, Version};

/// The versions and converters of a subject at one time.
pub(crate) struct SubjectView {
    revision: CatalogVersion,
    /// Oldest first, including soft-deleted ones.
    pub(crate) versions: Vec<Version>,
    pub(crate) converters: Converters,
    /// The labels of the versions, and those that converters name.
    pub(crate) labels: BTreeSet<String>,
    /// Whether any of `labels` is an integer.
    pub(crate) has_integer_labels: bool,
}

impl Schemas {
    /// Returns a subject that has versions, from this node's copy of the catalog. Do not call it
    /// while reading the catalog.
    pub(crate) fn subject_view(&self, subject: &str) -> Option<Arc<SubjectView>> {
        let revision = self.registry(|registry| registry.revision(subject));
        let is_current = |view: &SubjectView| view.revision == revision;
        if let Some(cached) = self.views.get(subject).filter(|view| is_current(view)) {
            return Some(cached);
        }
        let build = || self.build_view(subject).ok_or(());
        kontiki_storage::blocking::run(|| self.views.load(subject.to_owned(), is_current, build))
            .ok()
    }

    /// Returns a view and its estimated memory.
    fn build_view(&self, subject: &str) -> Option<(SubjectView, usize)> {
        let (revision, rows, converters) = self.registry(|registry| {
            let rows = Self::rows(registry, subject, true).ok()?;
            Some((registry.revision(subject), rows, registry.subject(subject)?.converters()))
        })?;
        let schemas: usize = rows.iter().map(|(_, schema)| schema.definition.bytes()).sum();
        let named = converters.iter().flat_map(|one| [&one.from, &one.to]);
        let labels: BTreeSet<_> =
            named.chain(rows.iter().map(|(row, _)| &row.label)).cloned().collect();
        let has_integer_labels = labels.iter().any(|label| is_counter(label));
        // Each patch was parsed before it was stored.
        let parse = |one: Converter| Some((one.from, one.to, Patch::parse(&one.patch).ok()?));
        let converters: Vec<_> = converters.into_iter().filter_map(parse).collect();
        let patches: usize = converters.iter().map(|(_, _, patch)| patch.bytes()).sum();
        let (versions, converters) = (self.versions_of(rows), Converters::new(converters));
        let view = SubjectView { revision, versions, converters, labels, has_integer_labels };
        Some((view, schemas + patches))
    }
}
