//! Roles.

use kontiki_state::catalog::{Catalog, Command};
use serde::{Deserialize, Serialize};

use crate::edit::{Edit, Object, Refusal};

/// The definition of a role.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Role {
    name: String,
}

impl Object for Role {
    fn all(catalog: &Catalog) -> Vec<Self> {
        catalog.access().roles().map(|role| Self { name: role.name.clone() }).collect()
    }

    fn name(&self) -> String {
        self.name.clone()
    }

    fn edit(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let (mut edit, name) = (Edit::between(None, self, &["name"]), self.name());
        if !catalog.access().has_role(&name) {
            let command = Command::CreateRole { name: self.name() };
            edit.step(command, async move |session| session.create_role(name).await);
        }
        Ok(edit)
    }

    fn deletion(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let (mut edit, name) = (Edit::default(), self.name());
        if catalog.access().has_role(&name) {
            let command = Command::DeleteRole { name: self.name() };
            edit.step(command, async move |session| session.delete_role(name).await);
        }
        Ok(edit)
    }
}
