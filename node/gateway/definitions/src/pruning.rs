//! The objects that a file omits: which of them are deleted, and what a plan says about the rest.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_state::catalog::Catalog;
use kontiki_state::settings::DEFAULT_EVENT_STORE;

use crate::edit::Object as _;
use crate::ownership::{Owner, owner_of, record_name};
use crate::{Change, Definition, Scope};

/// Maximum number of other objects that one change names.
const NAMED_MAX: usize = 3;

/// The existing objects that a file omits.
pub(crate) struct Omitted {
    pub(crate) deleted: Vec<Definition>,
    pub(crate) kept: Vec<Definition>,
}

impl Omitted {
    /// `titles` are those of the file's definitions.
    pub(crate) fn new(
        catalog: &Catalog,
        titles: &BTreeSet<String>,
        owner: Option<&Owner>,
        prune: Option<&Scope>,
    ) -> Self {
        let mut omitted = Definition::all(catalog);
        omitted.retain(|one| !titles.contains(&one.title()));
        let mut records = owner.map(|owner| owner.records(catalog)).unwrap_or_default();
        if !records.is_empty() {
            let all = titles.iter().cloned().chain(omitted.iter().map(Definition::title));
            let in_use: BTreeSet<String> = all.map(|title| record_name(&title)).collect();
            records.retain(|record| !in_use.contains(&record.object));
        }
        let is_deleted = |one: &Definition| {
            let is_pruned = prune.is_some_and(|scope| scope.contains(one));
            match (owner_of(one, catalog), owner) {
                // An edit of a rule or binding is a new object, and must replace the old one.
                (Some(name), Some(owner)) => {
                    name == owner.name && (is_pruned || !one.likenesses().is_empty())
                }
                // The cluster creates the default event store by itself.
                (None, None) => {
                    is_pruned
                        && !matches!(one, Definition::Topic(it) if it.name() == DEFAULT_EVENT_STORE)
                }
                (Some(_), None) | (None, Some(_)) => false,
            }
        };
        let (mut deleted, kept): (Vec<_>, Vec<_>) = omitted.into_iter().partition(is_deleted);
        deleted.extend(records.into_iter().map(|record| Definition::Ownership(Box::new(record))));
        Self { deleted, kept }
    }
}

/// Adds warnings about the `kept` objects that need a deleted one, or that an edit leaves behind.
/// Returns the title of each deleted object that another owner needs, with the reason.
pub(crate) fn describe_kept(
    changes: &mut [Change],
    kept: &[Definition],
    owner: Option<&Owner>,
    catalog: &Catalog,
) -> Vec<(String, String)> {
    let (mut dependents, mut alike) = (BTreeMap::new(), BTreeMap::new());
    for Change { index, definition, report, .. } in changes.iter() {
        if index.is_none() {
            dependents.insert(definition.title(), Vec::new());
        } else if report.is_new {
            alike.extend(definition.likenesses().into_iter().map(|key| (key, Vec::new())));
        }
    }
    let mut refusals = Vec::new();
    for one in kept {
        let other = owner_of(one, catalog).filter(|name| owner.is_none_or(|it| it.name != *name));
        for title in one.needs() {
            let Some(all) = dependents.get_mut(&title) else { continue };
            all.push(one);
            if let Some(name) = other.as_ref() {
                let needing = one.title();
                let reason = format!("{needing} of the owner {name:?} needs it: delete that first");
                refusals.push((title, reason));
            }
        }
        for key in one.likenesses().iter().filter(|_| other.is_none()) {
            alike.get_mut(key).into_iter().for_each(|all| all.push(one));
        }
    }
    for Change { index, definition, report, .. } in changes {
        if index.is_none() {
            let found = named(dependents.get(&definition.title()).into_iter());
            report.warnings.extend(found.map(|it| format!("needed outside the file by {it}")));
        } else if report.is_new {
            let found = named(definition.likenesses().iter().filter_map(|key| alike.get(key)));
            report.warnings.extend(found.map(|it| format!("not in the file, and stays: {it}")));
        }
    }
    refusals
}

/// Returns the first titles in these lists; `None` if they are empty.
fn named<'a>(lists: impl Iterator<Item = &'a Vec<&'a Definition>>) -> Option<String> {
    let first = lists.flat_map(|list| list.iter().take(NAMED_MAX + 1));
    let titles: BTreeSet<String> = first.map(|one| format!("{:.256}", one.title())).collect();
    let more = if titles.len() > NAMED_MAX { "; and more" } else { "" };
    let shown = Vec::from_iter(titles.into_iter().take(NAMED_MAX)).join("; ");
    (!shown.is_empty()).then(|| shown + more)
}
