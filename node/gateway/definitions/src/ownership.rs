//! The owners of objects. A file that names an owner owns the objects that it declares.
//!
//! The catalog has one parameter for each such object, whose name is the object's title. It is
//! written before the object is created and cleared after it is deleted, so an interrupted change
//! leaves no object without its owner. The owner's next plan clears those without an object.

pub(crate) mod lookup;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use kontiki_broker::Error;
use kontiki_state::catalog::{
    Catalog, Command, Component, Parameter, ParameterKey, host, validate_name,
};
use serde::{Deserialize, Serialize, de};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::definition::Definition;
use crate::edit::{Edit, Object, Refusal, Report, invalid};
use crate::kinds::is_default;

/// The member of a definition's JSON form that has the owner.
const MEMBER: &str = "owner";
/// Maximum length of an owner's name.
const NAME_BYTES_MAX: usize = 64;
/// A longer title is stored as its start and a hash.
const TITLE_BYTES_MAX: usize = 200;

/// The owner of a file.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Owner {
    /// The owner's name.
    pub name: String,
    /// An owner whose objects the file takes over by declaring them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub previous: Option<String>,
}

impl Owner {
    /// Returns the text that names the owner among the definitions of a plan.
    pub fn to_json(&self) -> String {
        json!({ MEMBER: self }).to_string()
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        let is_valid = |name: &String| name.len() <= NAME_BYTES_MAX && validate_name(name).is_ok();
        if !is_valid(&self.name) || !self.previous.iter().all(is_valid) {
            let expected = format!("1 to {NAME_BYTES_MAX} characters from [a-zA-Z0-9._-]");
            return Err(invalid(format!("an owner's name needs {expected}")));
        }
        Ok(())
    }

    /// Returns the records of this owner.
    pub(crate) fn records(&self, catalog: &Catalog) -> Vec<Record> {
        let all = catalog.parameters().of(Component::Owner, None);
        let own = all.filter(|row| Claim::of(row).is_some_and(|it| it.owner == self.name));
        own.map(|row| Record { object: row.key.name.clone() }).collect()
    }
}

/// The value of a record.
#[derive(Serialize, Deserialize)]
struct Claim {
    owner: String,
    /// Whether the object existed before a file owned it, so that others may rely on it.
    #[serde(default, skip_serializing_if = "is_default")]
    existed: bool,
}

impl Claim {
    fn of(row: &Parameter) -> Option<Self> {
        serde_json::from_str(&row.value).ok()
    }

    fn find(definition: &Definition, catalog: &Catalog) -> Option<Self> {
        Self::of(catalog.parameters().get(&key(definition))?)
    }
}

/// The record of an object's owner. A plan deletes it if the object no longer exists.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Record {
    pub(crate) object: String,
}

impl Object for Record {
    fn all(_: &Catalog) -> Vec<Self> {
        Vec::new()
    }

    fn name(&self) -> String {
        format!("of {}", self.object)
    }

    fn edit(&self, _: &Catalog) -> Result<Edit, Refusal> {
        Err(invalid("it cannot be defined: name the owner of the file instead"))
    }

    fn deletion(&self, _: &Catalog) -> Result<Edit, Refusal> {
        Ok(Edit::default())
    }
}

/// Returns the JSON form of a definition with the owner of its file.
pub(crate) fn to_json(definition: &Definition, owner: Option<&Owner>) -> String {
    match owner {
        Some(owner) => json!({ definition.kind(): definition, MEMBER: owner }).to_string(),
        None => definition.to_json(),
    }
}

/// Reads a definition, an owner, or both.
pub(crate) fn from_json(text: &str) -> Result<(Option<Definition>, Option<Owner>), Error> {
    let parsed = serde_json::from_str(text).and_then(|mut members: BTreeMap<String, Value>| {
        let owner = members.remove(MEMBER).map(Owner::deserialize).transpose()?;
        if members.len() > 1 || members.is_empty() && owner.is_none() {
            return Err(de::Error::custom("expected one member"));
        }
        let definition = members.pop_first().map(|(kind, it)| Definition::read(&kind, it));
        Ok((definition.transpose()?, owner))
    });
    parsed.map_err(|error| invalid(format!("invalid definition: {error}")).error)
}

/// Returns the name of the record for an object with this title.
pub(crate) fn record_name(title: &str) -> String {
    if title.len() <= TITLE_BYTES_MAX && !title.contains(char::is_control) {
        return title.to_owned();
    }
    let start = title.as_bytes().escape_ascii().take(TITLE_BYTES_MAX).map(char::from);
    format!("{} #{}", start.collect::<String>(), BASE64.encode(Sha256::digest(title)))
}

fn key(definition: &Definition) -> ParameterKey {
    let name = if let Definition::Ownership(record) = definition {
        record.object.clone()
    } else {
        record_name(&definition.title())
    };
    key_of(name)
}

fn key_of(name: String) -> ParameterKey {
    ParameterKey { component: Component::Owner, host: host::DEFAULT.to_owned(), name }
}

/// Returns the name of an object's owner.
pub(crate) fn owner_of(definition: &Definition, catalog: &Catalog) -> Option<String> {
    Claim::find(definition, catalog).map(|it| it.owner)
}

/// Returns the steps that make an object match its definition and belong to `owner`.
pub(crate) fn edit(
    definition: &Definition,
    owner: Option<&Owner>,
    catalog: &Catalog,
) -> Result<Edit, Refusal> {
    let current = owner_of(definition, catalog);
    let Some(owner) = owner else {
        let mut edit = definition.edit(catalog)?;
        let warning =
            |name| format!("it belongs to the owner {name:?}, whose file may revert this");
        edit.report.warnings.extend(current.map(warning));
        return Ok(edit);
    };
    owner.check()?;
    if current.as_ref() == Some(&owner.name) {
        return definition.edit(catalog);
    }
    if let Some(other) = current.as_ref().filter(|_| current != owner.previous) {
        return Err(invalid(format!(
            "it belongs to the owner {other:?}: remove it from this file, or take it over with \
             previous_owner = {other:?}"
        )));
    }
    let mut edit = definition.edit(catalog)?;
    if edit.is_empty() {
        edit.report = Report::default();
    }
    if !edit.report.is_new {
        let old = current.map_or_else(|| "(none)".to_owned(), |name| format!("{name:?}"));
        edit.report.differences.push(format!("owner of the file: {old} -> {:?}", owner.name));
    }
    let existed = Claim::find(definition, catalog).map_or(!edit.report.is_new, |it| it.existed);
    let value = json!(Claim { owner: owner.name.clone(), existed }).to_string();
    let record = Parameter { key: key(definition), value };
    edit.step(Command::SetParameter(record.clone()), async move |it| {
        it.set_parameter(record).await
    });
    edit.move_last_step_first();
    Ok(edit)
}

/// Returns the steps that delete an object of `owner`, or else one that has no owner.
pub(crate) fn deletion(
    definition: &Definition,
    owner: Option<&Owner>,
    catalog: &Catalog,
) -> Result<Edit, Refusal> {
    match (Claim::find(definition, catalog), owner) {
        (None, None) => definition.deletion(catalog),
        // An earlier attempt has deleted it, and an object with its name is somebody else's.
        (None, Some(_)) => Ok(Edit::default()),
        (Some(claim), Some(owner)) if claim.owner == owner.name => {
            let (mut edit, key) = (definition.deletion(catalog)?, key(definition));
            if matches!(definition, Definition::Rule(_)) && !claim.existed {
                // Removing a deny rule from the file that created it is the consent.
                edit.report.warnings.append(&mut edit.report.data_loss);
            }
            let command = Command::ClearParameter(key.clone());
            edit.step(command, async move |session| session.clear_parameter(key).await);
            Ok(edit)
        }
        (Some(Claim { owner: name, .. }), _) => {
            Err(invalid(format!("it belongs to the owner {name:?}: remove it from that file")))
        }
    }
}
