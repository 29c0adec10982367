//! The state that a compatibility check reads: a node's catalog, or a copy with planned changes.

use std::sync::Arc;

use kontiki_base::Error;
use kontiki_formats::Schema;
use kontiki_state::catalog::Catalog;
use kontiki_state::catalog::schemas::Guid;

use crate::compile::{compile_in, unknown_schema};
use crate::{SchemaKey, Schemas};

/// Provides registered schemas, and their use by topics and queues.
pub(crate) trait Source {
    /// Returns the parsed form of a registered schema.
    fn parsed(&self, guid: Guid) -> Result<Arc<Schema>, Error>;

    /// Whether a topic or queue requires the subject.
    fn is_validated(&self, subject: &str) -> bool;

    /// Returns the reason why a subject's destinations would refuse every value of a new schema.
    fn obstacle(&self, subject: &str, new: &Schema) -> Option<String> {
        let obstacle = new.obstacle().filter(|_| self.is_validated(subject))?;
        Some(format!(
            "a topic or queue validates with subject {subject:?}, but the schema cannot be \
             enforced: {obstacle}; simplify the schema, or remove the setting schema_subject"
        ))
    }
}

impl Source for Schemas {
    fn parsed(&self, guid: Guid) -> Result<Arc<Schema>, Error> {
        self.compiled(guid)
    }

    fn is_validated(&self, subject: &str) -> bool {
        self.node.catalog.read(|catalog| catalog.is_validated(subject))
    }
}

impl Source for Catalog {
    fn parsed(&self, guid: Guid) -> Result<Arc<Schema>, Error> {
        let row = self.schemas().schemas_with(guid).next();
        let row = row.ok_or_else(|| unknown_schema(SchemaKey::Guid(guid)))?;
        let (_, _, schema) = compile_in(self.schemas(), row.definition.clone())?;
        Ok(Arc::new(schema))
    }

    fn is_validated(&self, subject: &str) -> bool {
        self.active_topics().any(|topic| topic.schema_subject() == Some(subject))
    }
}
