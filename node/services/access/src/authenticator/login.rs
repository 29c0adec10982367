//! Successful logins and their revalidation: connections and requests outlive the initial
//! authentication.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_base::Error;
use kontiki_state::catalog::access::{ADMINISTRATOR, Password, Quota};

use super::{Authenticator, CACHE_ENTRIES_MAX, not_authenticated};
use crate::claims::{DENY_ONLY, OTHER_USER};
use crate::client::{Client, Identity, Principal};
use crate::credential::Credential;
use crate::grants::Grants;
use crate::roles::{self, LoginKind, certificate_user};
use crate::usage::Usage;

/// An identity and the credential that authenticated it.
pub(crate) struct Login {
    pub(crate) identity: Arc<Identity>,
    pub(crate) credential: Arc<Credential>,
    /// The version of the access rules against which this login was last checked and found
    /// unchanged.
    verified: AtomicU64,
}

/// The user whose [`Usage`] is counted against a quota. An administrator from the administrator
/// file never shares a quota with a catalog user of the same name.
#[derive(PartialEq, Eq, Hash)]
pub(super) enum Account {
    User(Arc<str>),
    FileAdministrator(Arc<str>),
}

impl Authenticator {
    /// Logs in the owner of a verified credential, unless the credential has since expired or been
    /// revoked.
    pub(super) fn log_in(
        &self,
        name: &str,
        kind: &LoginKind,
        credential: Arc<Credential>,
    ) -> Result<Arc<Login>, Error> {
        if self.time_left(&credential) == Some(Duration::ZERO) {
            return Err(not_authenticated("credential expired: get a new token"));
        }
        self.resolve_login(name, kind, credential)
    }

    /// Creates a login unless the credential was revoked. Does not check expiry.
    fn resolve_login(
        &self,
        name: &str,
        kind: &LoginKind,
        credential: Arc<Credential>,
    ) -> Result<Arc<Login>, Error> {
        // Read the version of the access rules before the lookup. If they change during it, the
        // login is checked again later.
        let verified = AtomicU64::new(self.epoch());
        let (secrets, access) = (self.secrets(), self.access());
        if let Some(reason) = credential.revocation(name, &secrets, &self.0.issuers, &access) {
            return Err(not_authenticated(reason));
        }
        let identity = match matches!(*credential, Credential::FilePassword(_)) {
            true => self.file_administrator(name),
            false => self.resolve_identity(name, kind)?,
        };
        Ok(Arc::new(Login { identity, credential, verified }))
    }

    /// Returns the client that a login of this kind would get now, without a credential.
    ///
    /// # Errors
    /// Such a login is refused, or the user has no such credential.
    pub fn client_of(&self, name: &str, kind: LoginKind) -> Result<Client, Error> {
        let user = self.access().user(name).cloned();
        let password = user.as_ref().and_then(|user| user.password.as_ref());
        let missing = |what| Err(not_authenticated(format!("user {name:?} has no {what}")));
        let identity = match kind {
            LoginKind::Password if self.secrets().is_administrator(name) => {
                self.file_administrator(name)
            }
            LoginKind::Password if password.is_none_or(|it| *it == Password::placeholder()) => {
                return missing("password");
            }
            LoginKind::AccessKey if user.as_ref().is_none_or(|it| it.keys.is_empty()) => {
                return missing("access key");
            }
            LoginKind::Password
            | LoginKind::AccessKey
            | LoginKind::Token { .. }
            | LoginKind::Certificate => self.resolve_identity(name, &kind)?,
        };
        Ok(Client { identity, from: None, auth: Some(self.clone()), login: None })
    }

    /// Re-evaluates the permissions of a client with a long-lived connection. The caller must check
    /// [token expiry](super::AuthenticatedClient), because some protocols can replace a token.
    ///
    /// # Errors
    /// The user is disabled or deleted, or the credential was deleted or replaced.
    pub fn renew(&self, client: &Client) -> Result<Client, Error> {
        let Some(old) = &client.login else { return Ok(client.clone()) };
        let name = old.identity.principal.name();
        let new = self.resolve_login(name, &old.identity.kind, Arc::clone(&old.credential))?;
        // A user that was deleted and recreated under the same name is a different user.
        if old.identity.created_ms.is_some_and(|created| new.identity.created_ms != Some(created)) {
            return Err(not_authenticated(format!("user {name:?} was deleted")));
        }
        Ok(self.authenticated_client(new, client.from).client)
    }

    /// Whether the client's credential is still valid and its permissions are unchanged.
    pub(crate) fn is_current(&self, client: &Client) -> bool {
        let Some(login) = &client.login else { return true };
        if self.time_left(&login.credential) == Some(Duration::ZERO) {
            return false;
        }
        let epoch = self.epoch();
        if login.verified.load(Ordering::Relaxed) == epoch {
            return true;
        }
        let unchanged =
            self.renew(client).is_ok_and(|now| now.identity.grants == login.identity.grants);
        if unchanged {
            login.verified.store(epoch, Ordering::Relaxed);
        }
        unchanged
    }

    /// Returns the client with its current permissions, or an error if its credential has expired
    /// or was revoked.
    pub(crate) fn refreshed(&self, client: &Client) -> Result<Client, Error> {
        let left = client.login.as_ref().and_then(|login| self.time_left(&login.credential));
        if left == Some(Duration::ZERO) {
            return Err(not_authenticated("credential expired: get a new token"));
        }
        self.renew(client)
    }

    /// Waits until the client's credential expires or is revoked, or its permissions change.
    pub(crate) async fn changed(&self, client: &Client) {
        let mut epoch = self.0.epoch.subscribe();
        while self.is_current(client) {
            match client.login.as_ref().and_then(|login| self.time_left(&login.credential)) {
                Some(left) => drop(tokio::time::timeout(left, epoch.changed()).await),
                None => epoch.changed().await.expect("the authenticator holds the sender"),
            }
        }
    }

    /// Waits until a client loses access, for example because its user is deleted. Returns the
    /// reason.
    pub async fn revoked(&self, client: &Client) -> Error {
        let mut epoch = self.0.epoch.subscribe();
        let mut client = client.clone();
        loop {
            match self.renew(&client) {
                Ok(renewed) => client = renewed,
                Err(error) => return error,
            }
            epoch.changed().await.expect("the authenticator holds the sender");
        }
    }

    /// Returns the time until a token expires. The current time is the one that a majority of the
    /// nodes' wall clocks agree on.
    pub(super) fn time_left(&self, credential: &Credential) -> Option<Duration> {
        let end = Duration::from_secs(credential.expires_s()?);
        let now_ms = u64::try_from(self.0.node.wall_ms()).unwrap_or_default();
        Some(end.saturating_sub(Duration::from_millis(now_ms)))
    }

    /// Returns the identity of an administrator defined in a file, not in the catalog. No user,
    /// role or rule in the catalog can restrict it.
    fn file_administrator(&self, name: &str) -> Arc<Identity> {
        let name: Arc<str> = name.into();
        Arc::new(Identity {
            grants: Grants::everything(),
            usage: self.usage(Account::FileAdministrator(Arc::clone(&name)), self.default_quota()),
            principal: Principal::User(name),
            created_ms: None,
            kind: LoginKind::Password,
            roles: vec![ADMINISTRATOR.to_owned()],
        })
    }

    /// Returns the current identity of a login, from the cache if possible.
    fn resolve_identity(&self, name: &str, kind: &LoginKind) -> Result<Arc<Identity>, Error> {
        let key = (name.to_owned(), kind.clone());
        let epoch = self.epoch();
        let cached = self.0.identities.read().get(&key).cloned();
        // Use a cached identity only if the access rules have not changed since. The cache is
        // cleared shortly after a change, not at once.
        if let Some((_, identity)) = cached.filter(|(cached_in, _)| *cached_in == epoch) {
            return Ok(identity);
        }
        let access = self.access();
        let roles = roles::resolve(&access, name, kind, self.secrets().is_administrator(name));
        let roles = roles.map_err(not_authenticated)?;
        let user = access.user(name);
        // The usage is shared by name, so all of its logins must apply the same quota.
        let own = (*kind == LoginKind::Certificate).then(|| certificate_user(name));
        let limited = own.and_then(|it| access.user(&it)).filter(|it| it.quota.is_some()).or(user);
        let account = Account::User(limited.map_or(name, |it| &it.name).into());
        let quota = limited.and_then(|it| it.quota).unwrap_or(self.default_quota());
        // The owner of a feed inherits no denials from it, and another user is not that owner.
        let owner = if roles::has(&roles, OTHER_USER) { "" } else { name };
        let mut grants = self.inheritance().apply(owner, Grants::of(&access, name, &roles));
        // Another user of that name must not escape the denials for the user's roles either.
        let stored = user.iter().flat_map(|it| &it.roles).map(|it| format!("{DENY_ONLY}{it}"));
        let possible: Vec<String> = roles.iter().cloned().chain(stored).collect();
        grants.policy_denials = self.policies().denials(name, &possible);
        let identity = Arc::new(Identity {
            grants,
            usage: self.usage(account, quota),
            principal: Principal::User(name.into()),
            created_ms: user.map(|user| user.created_ms),
            kind: kind.clone(),
            roles,
        });
        let mut all = self.0.identities.write();
        if all.len() >= CACHE_ENTRIES_MAX {
            all.clear();
        }
        all.insert(key, (epoch, Arc::clone(&identity)));
        Ok(identity)
    }

    /// Returns the quota of users that have none of their own.
    pub fn default_quota(&self) -> Quota {
        let options = &self.0.options;
        Quota {
            connections: options.connections_max,
            requests_per_s: options.requests_per_s_max,
            bytes_per_s: options.bytes_per_s_max,
        }
    }

    /// Returns the usage counters of the users that have a quota and are logged in to this node.
    pub fn usages(&self) -> Vec<Arc<Usage>> {
        let usages = self.0.usages.lock();
        usages.values().filter_map(Weak::upgrade).collect()
    }

    /// Returns the usage counters that all connections of an account share, and applies `quota` to
    /// them. `None` if there are none yet and the quota is unlimited.
    fn usage(&self, account: Account, quota: Quota) -> Option<Arc<Usage>> {
        let mut usages = self.0.usages.lock();
        if let Some(usage) = usages.get(&account).and_then(Weak::upgrade) {
            usage.set_quota(quota);
            return Some(usage);
        }
        if quota == Quota::default() {
            return None;
        }
        if usages.len() >= CACHE_ENTRIES_MAX {
            usages.retain(|_, usage| usage.strong_count() > 0);
        }
        let (Account::User(name) | Account::FileAdministrator(name)) = &account;
        let usage = Arc::new(Usage::new(Arc::clone(name), quota));
        usages.insert(account, Arc::downgrade(&usage));
        Some(usage)
    }
}
