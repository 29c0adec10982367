//! Authenticates requests signed with an access key. The client does not send the secret.

use std::net::IpAddr;
use std::sync::Arc;

use kontiki_base::Error;

use super::{Authenticator, not_authenticated};
use crate::client::Client;
use crate::credential::Credential;
use crate::roles::LoginKind;

impl Authenticator {
    /// Counts and audits a request whose signature is missing, malformed or expired.
    pub fn record_invalid_signature(&self, id: &str, from: Option<IpAddr>) {
        let _ = self.record_login::<()>(Err(not_authenticated("invalid signature")), id, from);
    }

    /// Authenticates the owner of access key `id` if `verify` accepts its secret. Failures cause no
    /// backoff, because secrets are random and too long to guess.
    ///
    /// # Errors
    /// Fails with `Denied` (code `NOT_AUTHENTICATED`), or with `Unavailable` if this node's copy of
    /// the catalog may be out of date.
    pub fn authenticate_signed(
        &self,
        id: &str,
        from: Option<IpAddr>,
        verify: impl FnOnce(&str) -> bool,
    ) -> Result<Client, Error> {
        let access = self.access();
        let owner = access.user_with_key(id);
        let key = owner.and_then(|user| user.keys.iter().find(|key| key.id == id));
        let found = match owner.zip(key.map(|key| verify(&key.secret))) {
            Some((user, true)) => self.log_in(
                &user.name,
                &LoginKind::AccessKey,
                Arc::new(Credential::AccessKey { id: id.to_owned() }),
            ),
            Some((_, false)) => {
                Err(not_authenticated(format!("invalid signature for access key {id:?}")))
            }
            None if !self.is_catalog_current() => Err(Error::not_caught_up()),
            None => Err(not_authenticated(format!(
                "access key {id:?} does not exist: an administrator can create one with `kontiki \
                 user create-key`"
            ))),
        };
        // Record only failed logins in the metrics. Otherwise every signed request would count as a
        // login.
        let login = found.or_else(|error| self.record_login(Err(error), id, from))?;
        Ok(self.authenticated_client(login, from).client)
    }
}
