//! Decides which versions a deletion affects. The proposer and `apply` use the same rules.

use super::command::Selector;
use super::registry::Registry;
use super::rows::Version;
use crate::rejection::{Rejection, SchemaRejection};

impl Registry {
    /// Returns the versions that a deletion affects, oldest first. For a permanent deletion,
    /// [`Selector::Latest`] also considers soft-deleted versions.
    ///
    /// # Errors
    /// The versions do not exist or are in the wrong state, the subject is read-only, or a schema
    /// refers to one of them.
    pub fn deletion(
        &self,
        name: &str,
        selector: Option<Selector>,
        is_permanent: bool,
    ) -> Result<Vec<Version>, Rejection> {
        let subject = self.require_subject(name, true)?;
        let selected: Vec<&Version> = match selector {
            None => subject.versions(is_permanent).collect(),
            Some(Selector::Latest) => subject.versions(is_permanent).rev().take(1).collect(),
            Some(number @ Selector::Number(_)) => vec![self.select(name, number, true)?],
        };
        if selected.is_empty() {
            return Err(SchemaRejection::SoftDeleted(format!("subject {name:?}")).into());
        }
        if let Some(wrong) = selected.iter().find(|version| version.is_deleted != is_permanent) {
            let rejection = if is_permanent {
                SchemaRejection::NotSoftDeleted(name.to_owned(), wrong.number)
            } else {
                let number = wrong.number;
                SchemaRejection::SoftDeleted(format!("version {number} of subject {name:?}"))
            };
            return Err(rejection.into());
        }
        self.require_writable(name)?;
        for version in &selected {
            // A soft-deleted schema can still be read by id, which needs its references.
            if let Some(id) = self.referrers(version, is_permanent).first() {
                let verb = if is_permanent { "permanently delete" } else { "delete" };
                let text = format!(
                    "schema {id} refers to version {} of subject {name:?}: {verb} the versions \
                     that have that schema first",
                    version.number
                );
                return Err(SchemaRejection::InUse(text).into());
            }
        }
        Ok(selected.into_iter().cloned().collect())
    }
}
