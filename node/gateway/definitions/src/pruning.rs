//! The objects that a file omits: which of them are deleted, and what a plan says about the rest.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_state::catalog::Catalog;

use crate::kinds::binding::Binding;
use crate::kinds::subscription::Subscription;
use crate::ownership::{Owner, owner_of, record_name};
use crate::{Change, Definition, Note, Scope};

/// Maximum number of other objects that one change names.
const NAMED_MAX: usize = 3;
const REPLACED: &str = "reason: the file no longer has it; an owner's omitted rules, bindings and \
                        permissions are deleted regardless of --prune, --prefix and --kind";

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
        let mut omitted = existing(catalog, owner);
        omitted.retain(|one| !titles.contains(&one.title()));
        let mut records = owner.map(|owner| owner.records(catalog)).unwrap_or_default();
        if !records.is_empty() {
            let all = titles.iter().cloned().chain(omitted.iter().map(Definition::title));
            let in_use: BTreeSet<String> = all.map(|title| record_name(&title)).collect();
            records.retain(|record| !in_use.contains(&record.object));
        }
        let is_deleted = |one: &Definition| {
            owner.is_some_and(|it| owner_of(one, catalog).as_ref() == Some(&it.name))
                && (is_pruned(one, prune) || one.is_replaceable())
        };
        let (mut deleted, kept): (Vec<_>, Vec<_>) = omitted.into_iter().partition(is_deleted);
        deleted.extend(records.into_iter().map(|record| Definition::Ownership(Box::new(record))));
        Self { deleted, kept }
    }
}

/// Returns the reason why a file needs an owner. Without one, nothing records what it has defined,
/// so it cannot withdraw anything.
pub(crate) fn missing_owner<'a>(
    mut defined: impl Iterator<Item = &'a Definition> + Clone,
    kept: &'a [Definition],
    prunes: bool,
    catalog: &Catalog,
) -> Option<String> {
    let owners: BTreeSet<_> = defined.clone().filter_map(|one| owner_of(one, catalog)).collect();
    // The file may have lost its owner together with its last rule.
    let stranded = kept.iter().filter(|one| one.is_replaceable()).find_map(|one| {
        owner_of(one, catalog).filter(|name| owners.contains(name)).map(|name| (one, name))
    });
    let mut name = owners.first().map_or("NAME", String::as_str);
    let reason = if let Some(one) = defined.find(|one| one.is_replaceable()) {
        format!("a file with a {} needs one, so that removing it takes effect", one.kind())
    } else if prunes {
        "--prune deletes only the objects of the file's owner".to_owned()
    } else {
        let (one, owner) = stranded.as_ref()?;
        name = owner;
        format!("the file defines objects of {name:?}, but not its {:.256}", one.title())
    };
    Some(format!("{reason}: add the line owner = {name:?} before the first table"))
}

/// Returns the objects of an export, and the owner's routes to missing or temporary queues.
fn existing(catalog: &Catalog, owner: Option<&Owner>) -> Vec<Definition> {
    let mut all = Definition::all(catalog);
    if let Some(owner) = owner {
        let bindings = Binding::listed(catalog, false).into_iter().map(Box::new);
        let feeds = Subscription::listed(catalog, false).into_iter().map(Box::new);
        let routes = bindings.map(Definition::Binding).chain(feeds.map(Definition::Feed));
        all.extend(routes.filter(|one| owner_of(one, catalog).as_ref() == Some(&owner.name)));
    }
    all
}

fn is_pruned(one: &Definition, prune: Option<&Scope>) -> bool {
    prune.is_some_and(|scope| scope.contains(one))
}

/// Gives the reason for each deletion that pruning has not asked for.
pub(crate) fn explain_deletions(changes: &mut [Change], prune: Option<&Scope>) {
    for Change { index, definition, report, .. } in changes {
        if index.is_none() && definition.is_replaceable() && !is_pruned(definition, prune) {
            report.differences.push(REPLACED.to_owned());
        }
    }
}

/// Names the `kept` objects of the owner and of its predecessor. `catalog` has the plan's changes.
pub(crate) fn left_behind(
    kept: &[Definition],
    owner: &Owner,
    prunes: bool,
    catalog: &Catalog,
) -> Vec<Note> {
    // The deletion of one object can include others.
    let remaining = std::cell::LazyCell::new(|| -> BTreeSet<String> {
        existing(catalog, Some(owner)).iter().map(Definition::title).collect()
    });
    let note = |one: &Definition| {
        let (name, object) = (owner_of(one, catalog)?, one.title());
        let detail = if name == owner.name && prunes {
            "the file no longer has it, but it is outside --prefix or --kind".to_owned()
        } else if name == owner.name {
            "the file no longer has it: define it again, or delete it with --prune".to_owned()
        } else if Some(&name) == owner.previous.as_ref() {
            format!("it stays with the previous owner {name:?}: define it here to take it over")
        } else {
            return None;
        };
        remaining.contains(&object).then_some(Note { object, detail })
    };
    kept.iter().filter_map(note).collect()
}

/// Adds warnings about the `kept` objects that need a deleted one, or that an edit leaves behind.
/// Returns the title of each object that must not be deleted, with the reason.
pub(crate) fn describe_kept(
    changes: &mut [Change],
    kept: &[Definition],
    owner: Option<&Owner>,
    prune: Option<&Scope>,
    catalog: &Catalog,
) -> Vec<(String, String)> {
    let (mut dependents, mut alike) = (BTreeMap::new(), BTreeMap::new());
    for Change { index, definition, report, .. } in changes.iter() {
        if index.is_none() {
            dependents.insert(definition.title(), Vec::new());
        } else if report.is_new || definition.is_replaceable() {
            // Adopting a rule names the earlier forms that a file without an owner has left.
            alike.extend(definition.likenesses().into_iter().map(|key| (key, Vec::new())));
        }
    }
    let mut refusals = Vec::new();
    for one in kept {
        let name = owner_of(one, catalog);
        let is_own = name.as_ref() == owner.map(|it| &it.name);
        let other = name.filter(|_| !is_own);
        for title in one.needs() {
            let Some(all) = dependents.get_mut(&title) else { continue };
            all.push(one);
            if let Some(name) = other.as_ref() {
                let needing = one.title();
                let reason = format!("{needing} of the owner {name:?} needs it: delete that first");
                refusals.push((title, reason));
            } else if !is_pruned(one, prune) && one.host_title().as_ref() == Some(&title) {
                let reason = format!("it contains {}, which is outside --kind", one.title());
                refusals
                    .push((title, reason + ": prune that kind too, or define the virtual host"));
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
        } else {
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
