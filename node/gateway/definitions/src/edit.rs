//! The steps that change one object, and their description.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::BoxFuture;
use kontiki_broker::{Code, Error, Kind, Session};
use kontiki_state::catalog::{Catalog, Command};
use serde::Serialize;
use serde_json::{Value, json};

/// The characters of a new object's value that a report shows.
const SHOWN_CHARS_MAX: usize = 100;

/// The behavior of one kind of definition.
pub(crate) trait Object {
    /// Returns the objects to export, in an order that does not depend on the cluster's history.
    fn all(catalog: &Catalog) -> Vec<Self>
    where
        Self: Sized;

    /// Returns the name to which a prefix applies.
    fn name(&self) -> String;

    /// Returns a text that distinguishes the object from all others of its kind.
    fn identity(&self) -> String {
        self.name()
    }

    /// Objects with a lower rank are created earlier, and deleted later.
    fn rank(&self) -> u32 {
        0
    }

    /// Returns the steps that create or update the object; none if it matches.
    fn edit(&self, catalog: &Catalog) -> Result<Edit, Refusal>;

    /// Returns the steps that delete the object; none if it does not exist.
    fn deletion(&self, catalog: &Catalog) -> Result<Edit, Refusal>;

    /// Describes a destination that the object names, and that is allowed to be missing.
    fn missing_target(&self, _: &Catalog) -> Option<String> {
        None
    }

    /// Returns the titles of the objects that it names, and whose deletion the catalog permits.
    fn needs(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether its owner's plan deletes it without pruning, once the file omits it. Such an object
    /// has no name of its own, so an edit makes a new one, which must replace it.
    fn is_replaceable(&self) -> bool {
        false
    }

    /// Returns texts of which the object shares one with its form before an edit or a renaming.
    fn likenesses(&self) -> Vec<String> {
        Vec::new()
    }
}

/// The reason why a definition cannot be applied.
#[derive(Debug)]
pub(crate) struct Refusal {
    /// The key or setting that is wrong, or empty.
    pub(crate) key: String,
    pub(crate) error: Error,
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        // Errors about one field begin with its name: "setting lease_ms is 0, expected ...".
        let detail = error.detail.trim_start_matches("setting ");
        let key = detail.split([' ', ':']).next().unwrap_or_default().to_owned();
        Self { key, error }
    }
}

impl Refusal {
    pub(crate) fn at(self, key: &str) -> Self {
        Self { key: key.to_owned(), ..self }
    }
}

pub(crate) fn invalid(detail: impl Into<String>) -> Refusal {
    Error::new(Kind::Invalid, Code::INVALID_FIELD, detail).into()
}

/// Returns a function that attributes an error to `key`.
pub(crate) fn at(key: &str) -> impl FnOnce(Error) -> Refusal {
    move |error| Refusal::from(error).at(key)
}

/// Describes the change of one object.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Whether the object is created.
    pub is_new: bool,
    /// One line for each value that changes.
    pub differences: Vec<String>,
    /// The ways in which the change can drop data.
    pub data_loss: Vec<String>,
    /// Other consequences.
    pub warnings: Vec<String>,
}

type Call = Box<dyn FnOnce(Session) -> BoxFuture<'static, Result<(), Error>> + Send>;

/// The steps that change one object.
#[derive(Default)]
pub(crate) struct Edit {
    pub(crate) report: Report,
    pub(crate) commands: Vec<Command>,
    calls: Vec<Call>,
    /// Whether the last step also runs after a failure.
    pub(crate) ends_with_cleanup: bool,
}

impl Edit {
    /// Returns an edit without steps, whose report compares all fields but those in `identity`.
    pub(crate) fn between<T: Serialize>(old: Option<&T>, new: &T, identity: &[&str]) -> Self {
        let is_new = old.is_none();
        let [old, new] = [json!(old), json!(new)].map(|object| fields(&object, identity));
        let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
        let line = |key: &String| match (old.get(key), new.get(key)) {
            (old, new) if old == new => None,
            (_, Some(new)) if is_new => {
                let more = if new.chars().count() > SHOWN_CHARS_MAX { "..." } else { "" };
                Some(format!("{key} = {new:.SHOWN_CHARS_MAX$}{more}"))
            }
            (old, new) => {
                let [old, new] = [old, new].map(|it| it.map_or("(default)", String::as_str));
                Some(format!("{key}: {old} -> {new}"))
            }
        };
        let differences = keys.into_iter().filter_map(line).collect();
        Self { report: Report { is_new, differences, ..Report::default() }, ..Self::default() }
    }

    /// Adds a step: a call, and the command that it proposes.
    pub(crate) fn step<F, T>(
        &mut self,
        command: Command,
        call: impl FnOnce(Session) -> F + Send + 'static,
    ) where
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        self.commands.push(command);
        self.calls.push(Box::new(|session| {
            let call = Box::pin(call(session));
            Box::pin(async move { call.await.map(drop) })
        }));
    }

    pub(crate) fn move_last_step_first(&mut self) {
        self.commands.rotate_right(1);
        self.calls.rotate_right(1);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Makes the calls, until one fails.
    pub(crate) async fn run(mut self, session: Session) -> Result<(), Error> {
        let cleanup = self.calls.pop_if(|_| self.ends_with_cleanup);
        let mut result = Ok(());
        for call in self.calls {
            result = call(session.clone()).await;
            if result.is_err() {
                break;
            }
        }
        match cleanup {
            Some(call) => result.and(call(session).await),
            None => result,
        }
    }
}

/// Returns the values of an object as JSON, by key. A map contributes one for each entry.
fn fields(object: &Value, omitted: &[&str]) -> BTreeMap<String, String> {
    let mut fields = BTreeMap::new();
    let members = object.as_object().into_iter().flatten();
    for (key, value) in members.filter(|(key, _)| !omitted.contains(&key.as_str())) {
        if let Value::Object(entries) = value {
            let entry = |(name, it): (&String, &Value)| (format!("{key}.{name}"), it.to_string());
            fields.extend(entries.iter().map(entry));
        } else {
            fields.insert(key.clone(), value.to_string());
        }
    }
    fields
}
