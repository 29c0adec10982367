//! The registry keeps its schemas, their ids and their compatibility.

use std::collections::BTreeMap;

use super::ops::{entries, violation};
use crate::check::{Check, Evidence, Violation};
use crate::history::Op;
use crate::history::schemas::{
    IMPORT_SUBJECT, QUEUE_SUBJECT, Schema, SchemasCall as Call, SchemasResponse as Response,
};

/// Compares all responses that have an id and a schema. The workload uses only the default context;
/// another one may import the same id for another schema.
pub const SCHEMA_IDS_UNIQUE: Check = Check {
    name: "schema_ids_unique",
    guarantee: "no schema id ever names two schemas, even after an import or a permanent deletion",
    run: ids_unique,
};

/// Compares each registration with the reads that began after it.
pub const SCHEMAS_FOUND: Check = Check {
    name: "schemas_found",
    guarantee: "an acknowledged registration that nobody deleted is found by every later read, on \
                any node",
    run: found,
};

/// Checks each list of versions. Compatibility is transitive for the workload's schemas, so
/// deleted versions and unknown ids can be skipped.
pub const SCHEMAS_COMPATIBLE: Check = Check {
    name: "schemas_compatible",
    guarantee: "each live version of a BACKWARD subject can read the data of the one before it",
    run: compatible,
};

/// Returns each id that a response gave for a schema.
fn named(evidence: &Evidence) -> impl Iterator<Item = (u32, (Schema, &Op))> {
    entries(evidence).filter_map(|(op, call, response)| match (call, response?) {
        (Call::Register { schema, .. }, Response::Registered(it)) => Some((it.id, (*schema, op))),
        (Call::Get(id), Response::Schema(schema)) => Some((*id, (*schema, op))),
        _ => None,
    })
}

fn ids_unique(evidence: &Evidence) -> Result<(), Violation> {
    let mut known = BTreeMap::new();
    for (id, (schema, op)) in named(evidence) {
        let (first, first_op) = *known.entry(id).or_insert((schema, op));
        if first != schema {
            let text = format!("id {id} names both {first:?} and {schema:?}");
            return Err(violation(&SCHEMA_IDS_UNIQUE, &[first_op, op], text));
        }
    }
    Ok(())
}

fn found(evidence: &Evidence) -> Result<(), Violation> {
    let all: Vec<_> = entries(evidence).collect();
    for &(write, call, response) in &all {
        let (Call::Register { subject, .. }, Some(Response::Registered(version)), Some((at, _))) =
            (call, response, write.response())
        else {
            continue;
        };
        for &(read, call, response) in all.iter().filter(|(read, ..)| read.invoked > at) {
            let is_by_id = match (call, response) {
                (Call::Get(id), Some(Response::Missing)) if *id == version.id => true,
                (Call::Describe(name), Some(Response::Versions(live)))
                    if name == subject && !live.contains(version) =>
                {
                    false
                }
                _ => continue,
            };
            let deletions = deletions_before(evidence, subject, read);
            let is_deleted = deletions.iter().any(|it| it.0.is_none_or(|n| n == version.number));
            // A soft-deleted schema that is registered again moves to a new version, so its
            // permanent deletion can have another number.
            if !is_deleted || (is_by_id && !deletions.iter().any(|it| it.1)) {
                let text = format!("{call:?} does not find {version:?} of subject {subject}");
                return Err(violation(&SCHEMAS_FOUND, &[write, read], text));
            }
        }
    }
    Ok(())
}

/// Returns the version of each deletion that a read may see, and whether it is permanent.
fn deletions_before(evidence: &Evidence, name: &str, read: &Op) -> Vec<(Option<u32>, bool)> {
    let is_visible =
        |op: &Op| op.may_take_effect() && read.response().is_some_and(|(at, _)| op.invoked <= at);
    let deletions = entries(evidence).filter_map(|(op, call, _)| {
        let Call::Delete { subject, version, is_permanent } = call else { return None };
        (subject == name && is_visible(op)).then_some((*version, *is_permanent))
    });
    deletions.collect()
}

fn compatible(evidence: &Evidence) -> Result<(), Violation> {
    let schemas: BTreeMap<_, _> = named(evidence).collect();
    for (read, call, response) in entries(evidence) {
        let (Call::Describe(subject), Some(Response::Versions(live))) = (call, response) else {
            continue;
        };
        if subject == QUEUE_SUBJECT || subject == IMPORT_SUBJECT {
            continue;
        }
        let known = live.iter().filter_map(|it| Some((it.number, *schemas.get(&it.id)?)));
        for ((older, (old, old_op)), (newer, (new, new_op))) in known.clone().zip(known.skip(1)) {
            if old.fields & !new.fields != 0 {
                let text = format!("version {newer} of {subject} lacks a field of version {older}");
                return Err(violation(&SCHEMAS_COMPATIBLE, &[old_op, new_op, read], text));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
