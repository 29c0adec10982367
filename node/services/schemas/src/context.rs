//! Finds the schema that an id names. Imports can give the same id to a schema of each context.

use std::sync::Arc;

use kontiki_base::NameFilter;
use kontiki_state::catalog::schemas::{Registry, Schema, Version};

/// Returns the schema that `id` names for a client that expects it in `subject`.
///
/// As in Confluent's registry, a subject with a context selects that context. Another one selects
/// the first context in which a subject of that name has the id, or else the default context.
/// Without a subject, an id that only one context has had also names its schema there.
pub(crate) fn locate<'a>(
    registry: &'a Registry,
    id: u32,
    subject: Option<&str>,
    readable: &NameFilter,
) -> Option<&'a Arc<Schema>> {
    let key = registry.id_for(subject.unwrap_or_default(), id);
    let (own, mut all) = (registry.schema(&key), registry.schemas_numbered(id));
    match subject {
        Some(_) if key.context.is_some() => own,
        Some(name) => {
            let is_named = |it: &Version| it.local_name() == name && readable.allows(&it.subject);
            all.find(|schema| registry.holders(schema.schema_id()).any(is_named)).or(own)
        }
        None => {
            let (first, second) = (all.next(), all.next());
            own.or(first.filter(|_| second.is_none() && !registry.is_retired(id)))
        }
    }
}
