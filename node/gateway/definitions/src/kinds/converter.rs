//! The converters between the versions of a subject.

use kontiki_state::catalog::Catalog;
use kontiki_state::catalog::schemas::{self, Change};
use serde::{Deserialize, Serialize};

use super::subject::command;
use crate::edit::{Edit, Object, Refusal};

/// The definition of a converter.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Converter {
    subject: String,
    from: String,
    to: String,
    patch: String,
}

impl Converter {
    /// Returns the converters of a subject. Their order decides between chains of equal length.
    fn of(name: &str, subject: &schemas::Subject) -> impl Iterator<Item = Self> {
        let all = subject.converters().into_iter();
        all.map(|it| Self { subject: name.to_owned(), from: it.from, to: it.to, patch: it.patch })
    }

    fn stored(&self, catalog: &Catalog) -> Option<Self> {
        let mut all = Self::of(&self.subject, catalog.schemas().subject(&self.subject)?);
        all.find(|one| one.from == self.from && one.to == self.to)
    }
}

impl Object for Converter {
    fn all(catalog: &Catalog) -> Vec<Self> {
        let subjects = catalog.schemas().subjects("", "", false);
        subjects.flat_map(|(name, subject)| Self::of(name, subject)).collect()
    }

    fn name(&self) -> String {
        self.subject.clone()
    }

    fn identity(&self) -> String {
        format!("{} from {:?} to {:?}", self.subject, self.from, self.to)
    }

    fn edit(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let old = self.stored(catalog);
        let mut edit = Edit::between(old.as_ref(), self, &["subject", "from", "to"]);
        if old.as_ref() != Some(self) {
            let Self { subject, from, to, patch } = self.clone();
            let converter = schemas::Converter { from, to, patch };
            let command = command(&subject, Change::SetConverter(converter.clone()));
            edit.step(command, async move |it| it.set_converter(&subject, converter).await);
        }
        Ok(edit)
    }

    fn deletion(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let mut edit = Edit::default();
        if let Some(Self { subject, from, to, .. }) = self.stored(catalog) {
            let change = Change::DeleteConverter { from: from.clone(), to: to.clone() };
            let command = command(&subject, change);
            edit.step(command, async move |it| it.delete_converter(&subject, &from, &to).await);
        }
        Ok(edit)
    }
}
