//! The error of a cluster whose data has not arrived yet.

use kontiki_state::Rejection;
use kontiki_state::catalog::Catalog;
use kontiki_storage::id::ShardId;

use super::{Code, Error, Kind};

fn code() -> Code {
    Code(Rejection::Restoring(ShardId::CATALOG).code().into())
}

impl Error {
    /// Checks that a catalog has the cluster's objects.
    ///
    /// # Errors
    /// [`Kind::Unavailable`] for a standby, and during a restore.
    pub fn check_restored(catalog: &Catalog) -> Result<(), Self> {
        let detail = match (catalog.is_restoring(), catalog.standby()) {
            (false, _) => return Ok(()),
            (true, Some(_)) => {
                "this cluster is a standby, and serves no clients until `kontiki link promote`: \
                 connect to its primary"
            }
            (true, None) => {
                "this cluster is being restored from a backup: wait, or run the same restore again \
                 if it was interrupted"
            }
        };
        Err(Self::new(Kind::Unavailable, code(), detail))
    }

    /// Whether the request failed because of an unfinished restore, or on a standby.
    pub fn is_restoring(&self) -> bool {
        self.code == code()
    }
}
