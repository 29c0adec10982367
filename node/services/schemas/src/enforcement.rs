//! Keeps schemas that cannot be enforced away from the destinations that validate.
//!
//! The setting `schema_subject` and a registration each check the other. They are not atomic, and
//! an import is not checked, so `validation` also handles such a version.

use std::sync::Arc;

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::boxed;

use crate::Schemas;

impl Schemas {
    /// Checks that a destination can require a subject. A missing subject passes, because the
    /// catalog refuses it.
    ///
    /// # Errors
    /// A live version cannot be enforced, or the catalog is unavailable.
    #[boxed]
    pub async fn check_enforceable(self: &Arc<Self>, subject: &str) -> Result<(), Error> {
        let (subject, deadline) = (subject.to_owned(), self.node.default_deadline());
        self.node.ensure_current_catalog(deadline).await?;
        let check = move |schemas: &Self| -> Result<(), Error> {
            let Some(view) = schemas.subject_view(&subject) else { return Ok(()) };
            for version in view.versions.iter().filter(|it| !it.is_deleted) {
                let schema = match schemas.compiled(version.guid) {
                    // The version was just deleted permanently.
                    Err(error) if error.code == Code::SCHEMA_NOT_FOUND => continue,
                    schema => schema?,
                };
                if let Some(obstacle) = schema.obstacle() {
                    let detail = format!(
                        "the setting schema_subject cannot be {subject:?}, because its version {} \
                         cannot be enforced: {obstacle}; register a simpler schema, and delete \
                         that version",
                        version.version
                    );
                    return Err(Error::new(Kind::Invalid, Code::INVALID_FIELD, detail));
                }
            }
            Ok(())
        };
        self.on_worker(deadline, check).await
    }
}
