//! Compares a schema with the versions that a compatibility level selects.

use std::collections::BTreeSet;

use kontiki_base::{Code, Error, Kind};
use kontiki_formats::{Incompatibility, Schema};
use kontiki_state::catalog::schemas::{Compatibility, Guid, Registry, Selector, Version};

use crate::compile::invalid;
use crate::source::Source;

/// Maximum number of incompatibilities in an error message.
const SHOWN_MAX: usize = 10;

/// The versions with which a schema must be compatible.
pub(crate) struct Comparison {
    subject: String,
    level: Compatibility,
    /// The number and the schema of each, newest first.
    versions: Vec<(u32, Guid)>,
}

impl Comparison {
    /// Selects `against`, or else the live versions that the subject's level requires, ignoring
    /// those of `other_groups`.
    pub(crate) fn new(
        registry: &Registry,
        subject: &str,
        against: Option<Selector>,
        other_groups: &BTreeSet<u32>,
    ) -> Result<Self, Error> {
        let level = registry.configs(subject).compatibility;
        let entry = |one: &Version| Some((one.number, registry.schema_of(one)?.guid));
        if let Some(selector) = against {
            let version = registry.select(subject, selector, false)?;
            let versions = entry(version).into_iter().collect();
            return Ok(Self { subject: subject.to_owned(), level, versions });
        }
        let count = match level {
            Compatibility::None => 0,
            Compatibility::Backward | Compatibility::Forward | Compatibility::Full => 1,
            Compatibility::BackwardTransitive
            | Compatibility::ForwardTransitive
            | Compatibility::FullTransitive => usize::MAX,
        };
        let live = registry.subject(subject).into_iter().flat_map(|one| one.versions(false));
        let live = live.filter(|one| !other_groups.contains(&one.number));
        let versions = live.rev().take(count).filter_map(entry).collect();
        Ok(Self { subject: subject.to_owned(), level, versions })
    }

    /// Returns the incompatibilities with the newest version that has any. Call it on a worker.
    pub(crate) fn run(&self, schemas: &dyn Source, new: &Schema) -> Result<Vec<String>, Error> {
        if let Some(reason) = schemas.obstacle(&self.subject, new) {
            return Ok(vec![reason]);
        }
        let (backward, forward) = match self.level {
            Compatibility::None => (false, false),
            Compatibility::Backward | Compatibility::BackwardTransitive => (true, false),
            Compatibility::Forward | Compatibility::ForwardTransitive => (false, true),
            Compatibility::Full | Compatibility::FullTransitive => (true, true),
        };
        for (index, (number, guid)) in self.versions.iter().enumerate() {
            let old = match schemas.parsed(*guid) {
                // The version was just deleted permanently.
                Err(error) if error.code == Code::SCHEMA_NOT_FOUND => continue,
                old => old?,
            };
            if let Some(reason) = old.parse_error().filter(|_| backward || forward) {
                return Ok(vec![format!(
                    "version {number} was imported as text and cannot be compared ({reason}): \
                     check the change yourself and register it at the compatibility level NONE, \
                     or delete that version"
                )]);
            }
            let mut found = Vec::new();
            if backward {
                let text = |one: Incompatibility| {
                    format!("the new schema cannot read data of version {number}: {one}")
                };
                found.extend(new.can_read(&old).into_iter().map(text));
            }
            // The new version will validate the values that name no schema instead of the latest.
            if backward && index == 0 && found.is_empty() && schemas.is_validated(&self.subject) {
                let text = |one: Incompatibility| {
                    format!("schema_subject would refuse values of version {number}: {one}")
                };
                found.extend(new.can_validate(&old).into_iter().map(text));
            }
            if forward {
                let text = |one: Incompatibility| {
                    format!("version {number} cannot read data of the new schema: {one}")
                };
                found.extend(old.can_read(new).into_iter().map(text));
            }
            if !found.is_empty() {
                return Ok(found);
            }
        }
        Ok(Vec::new())
    }

    /// Like [`run`](Self::run), but incompatibilities are an error.
    pub(crate) fn require(
        &self,
        schemas: &dyn Source,
        subject: &str,
        new: &Schema,
    ) -> Result<(), Error> {
        if let Some(reason) = schemas.obstacle(subject, new) {
            return Err(invalid(reason));
        }
        let mut found = self.run(schemas, new)?;
        let count = found.len();
        if count == 0 {
            return Ok(());
        }
        if count > SHOWN_MAX {
            found.truncate(SHOWN_MAX);
            found.push(format!("and {} more", count - SHOWN_MAX));
        }
        let (level, found) = (self.level, found.join("; "));
        let detail = format!(
            "the schema is incompatible with subject {subject:?} at the level {level}: {found}; \
             change the schema, or the subject's compatibility level"
        );
        Err(Error::new(Kind::Conflict, Code::INCOMPATIBLE_SCHEMA, detail))
    }
}
