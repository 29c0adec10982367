//! The settings of a subject, of a context or of the schema registry. Their mode is not part of a
//! definition, because it is set for the duration of an operation.

use kontiki_broker::schemas::{Compatibility, Config, ConfigChange, Mode, contract};
use kontiki_state::catalog::schemas::{Change, SchemaCommand};
use kontiki_state::catalog::{Catalog, CatalogVersion, Command};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::is_default;
use crate::edit::{Edit, Object, Refusal, invalid};

/// The definition of a subject's settings.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Subject {
    name: String,
    #[serde(default, skip_serializing_if = "is_default")]
    compatibility: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    normalize: Option<bool>,
    #[serde(default, skip_serializing_if = "is_default")]
    contract: Option<String>,
}

/// Returns the command for a change of a subject. The planner sets its catalog version.
pub(super) fn command(subject: &str, change: Change) -> Command {
    let (subject, seen) = (subject.to_owned(), CatalogVersion(0));
    Command::Schemas(Box::new(SchemaCommand { subject, seen, change }))
}

/// Adds the step that sets the mode of a subject with the settings `own`.
pub(super) fn set_mode(edit: &mut Edit, subject: &str, own: &Config, mode: Option<Mode>) {
    let change = ConfigChange { mode: Some(mode), force: true, ..ConfigChange::default() };
    configure(edit, subject.to_owned(), Config { mode, ..own.clone() }, change);
}

fn configure(edit: &mut Edit, name: String, config: Config, change: ConfigChange) {
    let command = command(&name, Change::Configure { config, force: change.force, last_id: None });
    edit.step(command, async move |session| session.alter_schema_config(&name, change).await);
}

impl Subject {
    fn of(name: &str, config: &Config) -> Self {
        let compatibility = config.compatibility.map(|level| level.to_string());
        let (normalize, contract) = (config.normalize, config.contract.clone());
        Self { name: name.to_owned(), compatibility, normalize, contract }
    }

    fn parse(&self, mode: Option<Mode>) -> Result<Config, Refusal> {
        let level = |name: &str| {
            Compatibility::from_name(name).ok_or_else(|| {
                let all: Vec<_> = Compatibility::ALL.iter().map(|level| level.name()).collect();
                invalid(format!("compatibility is {name:?}, expected one of {}", all.join(", ")))
            })
        };
        let compatibility = self.compatibility.as_deref().map(level).transpose()?;
        let mut members = contract::parse_change(self.contract.as_deref().unwrap_or("{}"))?;
        members.retain(|_, it| !it.is_null() && !it.as_object().is_some_and(Map::is_empty));
        let contract = (!members.is_empty()).then(|| {
            let mut object = Value::Object(members);
            object.sort_all_objects();
            object.to_string()
        });
        Ok(Config { compatibility, normalize: self.normalize, mode, contract })
    }
}

impl Object for Subject {
    fn all(catalog: &Catalog) -> Vec<Self> {
        let registry = catalog.schemas();
        let all = registry.names().map(|name| (name, registry.configs(name).own));
        all.filter(|(_, own)| own.has_settings()).map(|(name, own)| Self::of(name, &own)).collect()
    }

    fn name(&self) -> String {
        self.name.clone()
    }

    fn identity(&self) -> String {
        format!("settings of {:?}", self.name)
    }

    fn edit(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let old = catalog.schemas().configs(&self.name).own;
        let new = self.parse(old.mode)?;
        let before = old.has_settings().then(|| Self::of(&self.name, &old));
        let mut edit = Edit::between(before.as_ref(), &Self::of(&self.name, &new), &["name"]);
        if old != new {
            let mut contract = contract::settings(&old);
            contract.values_mut().for_each(|value| *value = Value::Null);
            contract.extend(contract::settings(&new));
            let (compatibility, normalize) = (Some(new.compatibility), Some(new.normalize));
            let change = ConfigChange { compatibility, normalize, contract, ..Default::default() };
            configure(&mut edit, self.name(), new, change);
        }
        Ok(edit)
    }

    fn deletion(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        Self::of(&self.name, &Config::default()).edit(catalog)
    }
}
