//! Readers that ask for converted or decoded values.

use kontiki_access::{Kind, Right};
use kontiki_schemas::Selector;
use kontiki_schemas::reading::{Target, ValueReader};
use kontiki_shards::Error;

use super::caller::Caller;
use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Returns a reader that decodes the formats of the subjects that the client may read, and
    /// converts values to `target`. Its results have at most `bytes_max` bytes.
    ///
    /// # Errors
    /// The target's subject does not exist, or the client may not read it.
    pub async fn value_reader(
        &self,
        target: Option<Target>,
        bytes_max: usize,
    ) -> Result<ValueReader, Error> {
        if let Some(target) = &target {
            // Converters survive a soft deletion.
            self.get_schema_version(&target.subject, Selector::Latest, true).await?;
        }
        let readable = self.caller.visible(Right::Read, &[Kind::Subject]);
        Ok(ValueReader::new(&self.services.schemas, target, readable, bytes_max))
    }

    /// Updates a reader with the current registry and the client's current permissions. See
    /// [`ValueReader::refresh`].
    ///
    /// # Errors
    /// The catalog is unavailable, the login has ended, or the client may no longer read the
    /// target's subject.
    pub async fn refresh_value_reader(
        &self,
        reader: &mut ValueReader,
        with_barrier: bool,
    ) -> Result<(), Error> {
        reader.refresh(with_barrier).await?;
        if self.caller.client.is_current() {
            return Ok(());
        }
        let client = self.caller.client.refreshed().map_err(|_| Error::permissions_changed())?;
        let caller = Caller { client, ..self.caller.clone() };
        if let Some(subject) = reader.subject() {
            caller.authorize_verb(Verb::GetSchemaVersion, subject)?;
        }
        reader.set_readable(caller.visible(Right::Read, &[Kind::Subject]));
        Ok(())
    }
}
