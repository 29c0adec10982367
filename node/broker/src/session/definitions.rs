//! Access to the definitions of all objects, for `kontiki export` and `kontiki apply`.

use kontiki_access::Acl;
use kontiki_base::Error;
use kontiki_state::catalog::Catalog;

use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Calls `read` with a catalog that has every acknowledged change. Nothing in it is redacted,
    /// so the client needs all permissions. `read` holds the catalog's lock, and must be brief.
    ///
    /// # Errors
    /// The client is not an administrator, or the catalog is unavailable.
    pub async fn read_definitions<T>(&self, read: impl FnOnce(&Catalog) -> T) -> Result<T, Error> {
        let call = self.caller.start(Verb::ReadDefinitions, "")?;
        let is_allowed = self.client().may_do_everything().then_some(());
        let call = call.ensure(is_allowed.ok_or_else(|| {
            self.caller.audit_denial(Verb::ReadDefinitions.name(), "cluster", "");
            self.denied(format_args!("export or apply definitions: use the role administrator"))
        }))?;
        let current = self.catalog_barrier().await.and_then(|()| {
            // A standby's own users and rules can be applied.
            let is_standby = self.services.node.catalog.read(|it| it.standby().is_some());
            if is_standby { Ok(()) } else { self.require_restored() }
        });
        call.finish(current.map(|()| self.services.node.catalog.read(read)))
    }

    /// Validates an ACL without creating it.
    ///
    /// # Errors
    /// [`create_acls`](Self::create_acls) would refuse it.
    pub fn check_acl(&self, acl: &Acl) -> Result<(), Error> {
        self.caller.auth.check_acl(acl)
    }
}
