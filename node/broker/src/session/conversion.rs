//! Readers that ask for converted or decoded values.

use kontiki_access::{Kind, Right};
use kontiki_schemas::Selector;
use kontiki_schemas::reading::{Target, ValueReader};
use kontiki_shards::Error;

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
            self.get_schema_version(&target.subject, Selector::Latest, false).await?;
        }
        let readable = self.caller.visible(Right::Read, &[Kind::Subject]);
        Ok(ValueReader::new(&self.services.schemas, target, readable, bytes_max))
    }
}
