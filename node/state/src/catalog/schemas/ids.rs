//! Assigns schema ids, so that no id ever names two schemas in one context. Stored records carry
//! these ids. All contexts share one counter, so only an import gives an id to several contexts.
//!
//! Ids count from 1. The id of a permanently deleted schema stays reserved for that schema. After a
//! restore, ids continue from the number of seconds between 2020 and the restore, which fits in 31
//! bits until 2088. That skips the ids that the backup lacks, unless on average more than one was
//! assigned per second.

use super::limits::ID_MAX;
use super::registry::Registry;
use super::rows::{Guid, Ids, SchemaId};
use crate::era::Era;
use crate::mutant::{self, Mutant};
use crate::rejection::{Rejection, SchemaRejection};

/// The start of 2020, in seconds since the Unix epoch.
const EPOCH_S: u64 = 1_577_836_800;
/// An imported id from here on does not advance the counter. Otherwise one import could leave no
/// ids to assign.
const FOLLOWED_MAX: u32 = 1 << 30;
/// The highest value to which an import can raise the counter, for the same reason. A counter that
/// has followed an imported id can be above [`FOLLOWED_MAX`].
const RAISED_MAX: u32 = 3 << 29;
/// The least number of ids that a restore skips if the backup's ids are ahead of the clock.
const GAP: u32 = 1 << 20;

/// Returns the id after which an era starts.
fn start_of(era: Era) -> u32 {
    u32::try_from((era.0 / 1_000).saturating_sub(EPOCH_S)).unwrap_or(ID_MAX).min(ID_MAX)
}

impl Ids {
    /// Returns the counters after `id` was assigned or imported.
    pub(crate) fn after(self, id: u32, is_imported: bool) -> Self {
        let is_followed = !is_imported || id < FOLLOWED_MAX;
        Self { last: if is_followed { self.last.max(id) } else { self.last }, ..self }
    }

    /// Returns the counters after an import from a registry that has assigned ids up to `last`.
    pub(crate) fn raised(self, last: u32) -> Result<Self, Rejection> {
        if last > RAISED_MAX {
            let expected = format!("at most {RAISED_MAX}");
            return Err(Rejection::invalid("the last schema id", last, &expected));
        }
        Ok(Self { last: self.last.max(last), ..self })
    }

    /// Returns the counters of a backup for the era that its restore starts.
    pub(crate) fn restored(self, era: Era) -> Self {
        let start = start_of(era);
        // The jump depends on the time, so that two restores of the same backup differ.
        let ahead = self.last.saturating_add(GAP + start % GAP).min(ID_MAX);
        Self { last: if start > self.last { start } else { ahead }, ..self }
    }
}

impl Registry {
    /// Returns the next id that no schema has had. `era` matters if the restored backup had no
    /// counters.
    pub(crate) fn next_id(&self, era: Era) -> Result<u32, Rejection> {
        if mutant::is(Mutant::SchemasIdsReused)
            && let Some(id) = self.retired.keys().next()
        {
            return Ok(id.id);
        }
        let last = self.ids.last.max(self.ids.forgotten).max(start_of(era)).min(ID_MAX);
        let is_free =
            |id: &u32| self.schemas_numbered(*id).next().is_none() && !self.is_retired(*id);
        let next = (last + 1..=ID_MAX).find(is_free);
        next.ok_or_else(|| SchemaRejection::Full(format!("{ID_MAX} for schema ids")).into())
    }

    /// Checks that an imported id has never named another schema in its context.
    pub(super) fn check_imported_id(&self, id: &SchemaId, guid: Guid) -> Result<(), Rejection> {
        let known = self.schema(id).map(|schema| schema.guid);
        let fault = match known.or_else(|| self.retired.get(id).copied()) {
            Some(known) if known == guid => return Ok(()),
            Some(_) => "belongs to another schema, or did before a permanent deletion",
            None if id.id > self.ids.forgotten => return Ok(()),
            None => "may have belonged to a schema that was permanently deleted",
        };
        let text = format!("schema id {id} {fault}: import the schema with another id");
        Err(SchemaRejection::NotPermitted(text).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ERA: Era = Era(1_800_000_000_000);

    #[test]
    fn a_restore_skips_ids_even_if_the_backup_is_ahead_of_the_clock() {
        let restored = |last: u32, era: Era| Ids { last, ..Ids::default() }.restored(era).last;
        assert_eq!(restored(7, ERA), 222_163_200);
        let [one, other] = [ERA, Era(ERA.0 + 60_000)].map(|era| restored(900_000_000, era));
        assert!(one >= 900_000_000 + GAP && other == one + 60);
        assert_eq!((restored(ID_MAX - 1, ERA), restored(0, Era(u64::MAX))), (ID_MAX, ID_MAX));
    }

    #[test]
    fn ids_end_at_31_bits() {
        let mut registry = Registry::default();
        assert_eq!(registry.next_id(Era::FIRST), Ok(1));
        registry.ids.last = ID_MAX - 1;
        assert_eq!(registry.next_id(ERA), Ok(ID_MAX));
        registry.ids.last = ID_MAX;
        assert_eq!(registry.next_id(ERA).unwrap_err().code(), 328);
    }
}
