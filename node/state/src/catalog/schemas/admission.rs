//! Decides whether a schema can be added to a subject, except for its compatibility. The proposer
//! and `apply` use the same rules.

use super::command::NewVersion;
use super::config::Mode;
use super::limits::{
    ID_MAX, LABEL_BYTES_MAX, VERSIONS_MAX, check_definition, check_name, check_subject,
};
use super::registry::Registry;
use super::rows::{Version, name_bytes};
use crate::rejection::{Rejection, SchemaRejection};

/// The effect that a registration has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Admission {
    /// None: this live version already has the schema.
    Existing(Version),
    /// This live version already has the schema, and gets the label.
    Unlabelled(Version),
    /// A version is added.
    New {
        /// Its number.
        number: u32,
        /// The schema's id; `None` if it needs a new one.
        id: Option<u32>,
    },
}

impl Registry {
    /// Returns the effect of a registration.
    ///
    /// # Errors
    /// An argument is invalid, the mode forbids it, an id, version or label is taken, a reference
    /// has no live version, or a limit is reached.
    pub fn admit(&self, name: &str, new: &NewVersion) -> Result<Admission, Rejection> {
        check_arguments(name, new)?;
        let all = || self.subject(name).into_iter().flat_map(|subject| subject.versions(true));
        let same = all().rfind(|version| {
            !version.is_deleted
                && self.has_schema(version, new.guid)
                && new.id.is_none_or(|id| id == version.id)
                && new.number.is_none_or(|number| number == version.number)
        });
        // Serializers register their schema before its first use, also in a read-only subject.
        if let Some(same) = same.filter(|same| new.label.is_empty() || new.label == same.label) {
            return Ok(Admission::Existing(same.clone()));
        }
        self.require_writable(name)?;
        let has_label = |one: &&Version| !one.is_deleted && one.label == new.label;
        let taken = same.into_iter().chain(all().filter(has_label)).find(|it| !it.label.is_empty());
        if let Some(Version { number, label, .. }) = taken {
            return Err(not_permitted(format!(
                "version {number} of subject {name:?} already has the label {label:?}: a label \
                 belongs to one version, and cannot be changed"
            )));
        }
        if let Some(same) = same {
            return Ok(Admission::Unlabelled(same.clone()));
        }
        if self.is_context(name) {
            let expected = "a name after the context";
            return Err(Rejection::invalid("subject", format!("{name:?}"), expected));
        }
        self.check_mode(name, new)?;
        self.check_references(new)?;
        let number = self.number_for(name, new, all().next_back())?;
        let in_subject = || all().rfind(|one| self.has_schema(one, new.guid)).map(|one| one.id);
        let context = self.context_of(name);
        let elsewhere = || {
            let mut all = self.schemas_with(new.guid);
            all.find(|schema| schema.context.as_deref() == context).map(|schema| schema.id)
        };
        let id = new.id.or_else(in_subject).or_else(elsewhere);
        let is_stored = id.is_some_and(|id| self.schema(&self.id_for(name, id)).is_some());
        let schema_bytes = if is_stored { 0 } else { new.definition.bytes() };
        self.require_space(name, name_bytes(name) + schema_bytes)?;
        Ok(Admission::New { number, id })
    }

    fn check_mode(&self, name: &str, new: &NewVersion) -> Result<(), Rejection> {
        match (self.configs(name).mode == Mode::Import, new.id) {
            (true, Some(id)) => self.check_imported_id(&self.id_for(name, id), new.guid),
            (false, None) => Ok(()),
            (true, None) => Err(not_permitted(format!(
                "subject {name:?} is in the mode IMPORT: give the schema's id, or set the mode \
                 READWRITE"
            ))),
            (false, Some(_)) => Err(not_permitted(format!(
                "subject {name:?} is not in the mode IMPORT: omit the schema's id, or set that mode"
            ))),
        }
    }

    fn check_references(&self, new: &NewVersion) -> Result<(), Rejection> {
        for reference in &new.definition.references {
            let (subject, number) = (&reference.subject, reference.version);
            check_subject(subject)?;
            if self.version(subject, number).is_none_or(|version| version.is_deleted) {
                let text = format!(
                    "the schema refers to version {number} of subject {subject:?}, which does not \
                     exist: register it first"
                );
                return Err(SchemaRejection::Invalid(text).into());
            }
        }
        Ok(())
    }

    fn number_for(
        &self,
        name: &str,
        new: &NewVersion,
        last: Option<&Version>,
    ) -> Result<u32, Rejection> {
        let next = last.map_or(1, |last| last.number.saturating_add(1));
        let number = new.number.unwrap_or(next);
        if new.id.is_none() && number != next {
            return Err(not_permitted(format!(
                "the next version of subject {name:?} is {next}, not {number}: omit the version, \
                 or set the mode IMPORT"
            )));
        }
        if self.version(name, number).is_some_and(|taken| Some(taken.id) != new.id) {
            return Err(not_permitted(format!(
                "version {number} of subject {name:?} has another schema id: delete it \
                 permanently first"
            )));
        }
        let count = self.subject(name).map_or(0, |subject| subject.versions.len());
        if count >= VERSIONS_MAX || number > ID_MAX {
            let text = format!(
                "{VERSIONS_MAX} versions, numbered up to {ID_MAX}, in subject {name:?}: \
                 permanently delete some"
            );
            return Err(SchemaRejection::Full(text).into());
        }
        Ok(number)
    }
}

fn check_arguments(name: &str, new: &NewVersion) -> Result<(), Rejection> {
    check_subject(name)?;
    if !new.label.is_empty() {
        check_name("label", &new.label, LABEL_BYTES_MAX)?;
    }
    for (field, value) in [("schema id", new.id), ("version", new.number)] {
        if let Some(value) = value.filter(|value| !(1..=ID_MAX).contains(value)) {
            return Err(Rejection::invalid(field, value, &format!("1 to {ID_MAX}")));
        }
    }
    check_definition(&new.definition)
}

fn not_permitted(text: String) -> Rejection {
    SchemaRejection::NotPermitted(text).into()
}
