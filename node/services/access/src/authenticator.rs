//! Authenticates clients and resolves their permissions.

mod login;
mod signed;
mod token;

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_base::{Code, Error, Kind, Tasks};
use kontiki_shards::Node;
use kontiki_state::catalog::access::Access;
use parking_lot::{Mutex, RwLock};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::sync::{Semaphore, watch};

use self::login::Account;
pub(crate) use self::login::Login;
use crate::audit::{AuditEvent, AuditLog};
use crate::client::{Client, Identity, Principal};
use crate::credential::Credential;
use crate::failures::LoginFailures;
use crate::files::{SecretFiles, Secrets};
use crate::inheritance::{Inheritance, InheritanceCache};
use crate::issuers::Issuers;
use crate::options::Options;
use crate::password;
use crate::policy::{DenyingPolicies, PolicyIndex};
use crate::rate_limit::RateLimits;
use crate::roles::LoginKind;
use crate::usage::Usage;

/// Interval between checks of the credential files for changes.
const FILE_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum entries in each cache. The login cache avoids hashing a password for every request.
const CACHE_ENTRIES_MAX: usize = 10_000;

/// The credentials that a client presents.
#[derive(Clone, Copy)]
pub enum Credentials<'a> {
    /// The client sent no credentials.
    Missing,
    /// A user name and password, or an access key id and secret.
    Password {
        /// The user name or access key id.
        name: &'a str,
        /// The password or secret.
        password: &'a str,
    },
    /// A bearer token.
    Token(&'a str),
    /// The name in a client certificate that the TLS handshake has already verified.
    Certificate(&'a str),
}

/// The result of a successful authentication.
#[derive(Debug, Clone)]
pub struct AuthenticatedClient {
    /// The client and its permissions.
    pub client: Client,
    /// Expiry of the credential in Unix seconds. The client must authenticate again by then.
    pub expires_s: Option<u64>,
}

/// Key of the identity cache.
type IdentityKey = (String, LoginKind);

/// Key of the login cache: the client's IP address and the hash of its credentials. A cache hit
/// bypasses the throttling of failed logins, so it must not be usable from other addresses.
type LoginKey = (Option<IpAddr>, [u8; 32]);

/// A cached value, with the version of the users, roles and access rules from which it was
/// computed.
type Cached<T> = (u64, Arc<T>);

/// Authenticates clients of all protocols. Cheap to clone.
#[derive(Clone)]
pub struct Authenticator(Arc<Inner>, &'static str);

struct Inner {
    node: Arc<Node>,
    options: Options,
    files: Mutex<SecretFiles>,
    secrets: RwLock<Arc<Secrets>>,
    issuers: Issuers,
    failing_issuers: Gauge,
    /// Incremented on every change to users, roles, rules or credential files.
    epoch: watch::Sender<u64>,
    inheritance: Mutex<InheritanceCache>,
    policies: Mutex<PolicyIndex>,
    identities: RwLock<HashMap<IdentityKey, Cached<Identity>>>,
    logins: RwLock<HashMap<LoginKey, Cached<Login>>>,
    /// Random HMAC key for the login cache's keys, so that they do not reveal passwords.
    key: hmac::Key,
    usages: Mutex<HashMap<Account, Weak<Usage>>>,
    rate_limits: RateLimits,
    failures: LoginFailures,
    /// Allows one password hash at a time, so that password guessing cannot exhaust the CPU.
    hashing: Semaphore,
    audit: AuditLog,
    login_counts: Family<[(&'static str, &'static str); 1], Counter>,
}

/// Returns cryptographically secure random bytes.
pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system random number generator is available");
    bytes
}

fn not_authenticated(detail: impl Into<String>) -> Error {
    Error::new(Kind::Denied, Code::NOT_AUTHENTICATED, detail)
}

/// The same error for a wrong password and an unknown user, so that users cannot be enumerated.
fn wrong_password(name: &str) -> Error {
    not_authenticated(format!("authentication failed for {name:?}: wrong password or unknown user"))
}

impl Authenticator {
    /// Creates an authenticator, reading the files named in `options`.
    ///
    /// # Errors
    /// A file is unreadable or invalid, or the audit file is not writable.
    pub fn new(node: &Arc<Node>, options: Options) -> Result<Self, String> {
        let mut files = SecretFiles::default();
        let mut secrets = Secrets::default();
        files.load(&options, &mut secrets).1?;
        let audit = AuditLog::open(options.audit_file.as_deref())
            .map_err(|error| format!("access.audit_file is not writable: {error}"))?;
        let issuers = Issuers::new(&options);
        issuers.load(&secrets);
        let inner = Inner {
            node: Arc::clone(node),
            options,
            files: Mutex::new(files),
            secrets: RwLock::new(Arc::new(secrets)),
            issuers,
            failing_issuers: Gauge::default(),
            epoch: watch::channel(0).0,
            inheritance: Mutex::default(),
            policies: Mutex::default(),
            identities: RwLock::default(),
            logins: RwLock::default(),
            key: hmac::Key::new(hmac::HMAC_SHA256, &random::<32>()),
            usages: Mutex::default(),
            rate_limits: RateLimits::default(),
            failures: LoginFailures::default(),
            hashing: Semaphore::new(1),
            audit,
            login_counts: Family::default(),
        };
        Ok(Self(Arc::new(inner), ""))
    }

    /// Returns a handle that records `protocol` in the audit events of failed logins.
    #[must_use]
    pub fn with_protocol(&self, protocol: &'static str) -> Self {
        Self(Arc::clone(&self.0), protocol)
    }

    /// Whether clients must authenticate (`access.enabled`).
    pub fn is_enabled(&self) -> bool {
        self.0.options.enabled
    }

    pub(crate) fn node(&self) -> &Node {
        &self.0.node
    }

    pub(crate) fn options(&self) -> &Options {
        &self.0.options
    }

    pub(crate) fn rate_limits(&self) -> &RateLimits {
        &self.0.rate_limits
    }

    /// Registers the login and audit metrics.
    pub fn register(&self, registry: &mut Registry) {
        // Prometheus sees no increase in a series that begins with its first logins.
        for outcome in ["ok", "refused"] {
            drop(self.0.login_counts.get_or_create(&[("outcome", outcome)]));
        }
        let help = "Client logins, by outcome; logins served from the cache are not counted";
        registry.register("access_logins", help, self.0.login_counts.clone());
        let help = "Denied requests omitted from the audit log by its rate limit";
        registry.register("access_audit_dropped", help, self.0.audit.dropped.clone());
        let help = "Token issuers whose signing keys this node failed to fetch at its last attempt";
        registry.register("access_issuers_failing", help, self.0.failing_issuers.clone());
    }

    /// Starts [`run`](Self::run) as a task.
    pub fn spawn_tasks(&self, tasks: &mut Tasks) {
        tasks.spawn_with("access changes", self, |it| Box::pin(it.run()));
    }

    /// Watches users, roles, rules and credential files for changes, until the node stops.
    pub async fn run(&self) {
        let mut catalog = self.0.node.catalog.watch();
        let mut known = (self.access(), self.inheritance(), self.policies());
        let mut last_error = String::new();
        let mut skew_ms = 0;
        // Use an interval: a sleep inside the loop would restart on every catalog change.
        let mut files = tokio::time::interval(FILE_POLL_INTERVAL);
        loop {
            tokio::select! {
                changed = catalog.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let now = (self.access(), self.inheritance(), self.policies());
                    if !Arc::ptr_eq(&now.0, &known.0)
                        || !Arc::ptr_eq(&now.1, &known.1)
                        || !Arc::ptr_eq(&now.2, &known.2)
                    {
                        known = now;
                        self.invalidate_caches();
                    }
                }
                _ = files.tick(), if self.has_files() => {
                    // Token expiry timers do not follow a jump of the wall clock. After a jump,
                    // make all connections recheck their logins.
                    let before = std::mem::replace(&mut skew_ms, self.0.node.raft.clock_skew_ms());
                    if u128::from(skew_ms.abs_diff(before)) > FILE_POLL_INTERVAL.as_millis() {
                        self.invalidate_caches();
                    }
                    match self.read_files() {
                        Ok(()) => last_error.clear(),
                        Err(why) if why == last_error => {}
                        Err(why) => {
                            tracing::error!(%why, "failed to reload an [access] file");
                            last_error = why;
                        }
                    }
                }
            }
        }
    }

    fn has_files(&self) -> bool {
        let Options { administrator_file, metrics_token_file, .. } = &self.0.options;
        administrator_file.is_some() || metrics_token_file.is_some() || self.accepts_tokens()
    }

    fn read_files(&self) -> Result<(), String> {
        let mut files = self.0.files.lock();
        let mut secrets = Secrets::clone(&self.secrets());
        let (has_changed, result) = files.load(&self.0.options, &mut secrets);
        if has_changed {
            self.0.issuers.load(&secrets);
            *self.0.secrets.write() = Arc::new(secrets);
            tracing::info!("reloaded [access] files");
            self.invalidate_caches();
        }
        result
    }

    /// Whether `token` is in `access.metrics_token_file`.
    pub fn is_metrics_token(&self, token: &str) -> bool {
        self.secrets().is_metrics_token(token)
    }

    /// Invalidates all cached identities and logins, by incrementing the access-change counter.
    fn invalidate_caches(&self) {
        self.0.epoch.send_modify(|epoch| *epoch += 1);
        self.0.identities.write().clear();
        self.0.logins.write().clear();
    }

    pub(crate) fn access(&self) -> Arc<Access> {
        self.0.node.catalog.read(|catalog| Arc::clone(catalog.access()))
    }

    pub(crate) fn inheritance(&self) -> Arc<Inheritance> {
        let mut cache = self.0.inheritance.lock();
        self.0.node.catalog.read(|catalog| cache.get(catalog))
    }

    /// Sets the account whose users and roles the policies of SQS and SNS name (`sqs.account`).
    /// Call it before any client logs in.
    pub fn set_sqs_account(&self, account: String) {
        *self.0.policies.lock() = PolicyIndex::new(account);
    }

    /// Returns a queue or exchange whose SQS or SNS policy allows `user` something by name.
    pub(crate) fn policy_allowing(&self, user: &str) -> Option<String> {
        let index = self.0.policies.lock();
        self.0.node.catalog.read(|catalog| index.allowing(catalog, user))
    }

    fn policies(&self) -> Arc<DenyingPolicies> {
        let mut index = self.0.policies.lock();
        self.0.node.catalog.read(|catalog| index.get(catalog))
    }

    pub(crate) fn secrets(&self) -> Arc<Secrets> {
        Arc::clone(&self.0.secrets.read())
    }

    /// The fast path of [`Authenticator::authenticate`]: succeeds only if authentication is
    /// disabled, the client has a verified certificate, or its login is cached.
    pub fn authenticate_cached(
        &self,
        credentials: Credentials<'_>,
        from: Option<IpAddr>,
    ) -> Option<AuthenticatedClient> {
        if !self.is_enabled() {
            let client = Client { from, ..Client::anonymous() };
            return Some(AuthenticatedClient { client, expires_s: None });
        }
        let login = match credentials {
            Credentials::Certificate(name) => self.check_certificate(name).ok()?,
            Credentials::Missing | Credentials::Password { .. } | Credentials::Token(_) => {
                self.cached_login(credentials, from)?
            }
        };
        Some(self.authenticated_client(login, from))
    }

    fn cached_login(
        &self,
        credentials: Credentials<'_>,
        from: Option<IpAddr>,
    ) -> Option<Arc<Login>> {
        let key = (from, self.credential_hash(credentials)?);
        let logins = self.0.logins.read();
        let (_, login) = logins.get(&key).filter(|(epoch, _)| *epoch == self.epoch())?;
        (self.time_left(&login.credential) != Some(Duration::ZERO)).then(|| Arc::clone(login))
    }

    /// Returns a counter that increases on every change to users, roles, rules or credential files.
    pub fn epoch(&self) -> u64 {
        *self.0.epoch.borrow()
    }

    fn authenticated_client(&self, login: Arc<Login>, from: Option<IpAddr>) -> AuthenticatedClient {
        let (identity, expires_s) = (Arc::clone(&login.identity), login.credential.expires_s());
        let client = Client { identity, from, auth: Some(self.clone()), login: Some(login) };
        AuthenticatedClient { client, expires_s }
    }

    fn credential_hash(&self, credentials: Credentials<'_>) -> Option<[u8; 32]> {
        let mut hash = hmac::Context::with_key(&self.0.key);
        match credentials {
            Credentials::Missing | Credentials::Certificate(_) => return None,
            Credentials::Password { name, password } => {
                // Separated by NUL, which names cannot contain.
                let parts = [name.as_bytes(), &[0], password.as_bytes()];
                parts.iter().for_each(|part| hash.update(part));
            }
            Credentials::Token(token) => hash.update(token.as_bytes()),
        }
        hash.sign().as_ref().try_into().ok()
    }

    /// Authenticates a client.
    ///
    /// # Errors
    /// `Denied` with code `NOT_AUTHENTICATED`, or `Throttled` after repeated failures.
    pub async fn authenticate(
        &self,
        credentials: Credentials<'_>,
        from: Option<IpAddr>,
    ) -> Result<AuthenticatedClient, Error> {
        if let Some(entry) = self.authenticate_cached(credentials, from) {
            return Ok(entry);
        }
        let epoch = *self.0.epoch.borrow();
        let checked = match credentials {
            Credentials::Missing => Err(not_authenticated(
                "authentication required: provide a user name and password, an access key, a token \
                 or a client certificate",
            )),
            Credentials::Certificate(name) => return self.authenticate_certificate(name, from),
            Credentials::Token(token) => Box::pin(self.check_token(token)).await,
            Credentials::Password { name, password } => {
                self.check_password(credentials, name, password, from).await
            }
        };
        let name = match credentials {
            Credentials::Password { name, .. } | Credentials::Certificate(name) => name,
            Credentials::Missing | Credentials::Token(_) => "",
        };
        let login = self.record_login(checked, name, from)?;
        if let Some(key) = self.credential_hash(credentials) {
            let mut logins = self.0.logins.write();
            if logins.len() >= CACHE_ENTRIES_MAX {
                logins.clear();
            }
            logins.insert((from, key), (epoch, Arc::clone(&login)));
        }
        Ok(self.authenticated_client(login, from))
    }

    /// Authenticates a client by the name in its verified certificate.
    ///
    /// # Errors
    /// `Denied` with code `NOT_AUTHENTICATED`.
    pub fn authenticate_certificate(
        &self,
        name: &str,
        from: Option<IpAddr>,
    ) -> Result<AuthenticatedClient, Error> {
        let login = self.record_login(self.check_certificate(name), name, from)?;
        Ok(self.authenticated_client(login, from))
    }

    /// Counts a login attempt, and writes a failed one to the audit log.
    pub(crate) fn record_login<T>(
        &self,
        checked: Result<T, Error>,
        name: &str,
        from: Option<IpAddr>,
    ) -> Result<T, Error> {
        // This node's catalog may not contain a new user or password yet, so return a temporary
        // error instead of rejecting the login.
        if checked.is_err() && !name.is_empty() && !self.is_catalog_current() {
            return Err(Error::not_caught_up());
        }
        let outcome = if checked.is_ok() { "ok" } else { "refused" };
        self.0.login_counts.get_or_create(&[("outcome", outcome)]).inc();
        checked.inspect_err(|error| {
            self.audit(&AuditEvent {
                who: &Principal::Anonymous,
                from,
                protocol: self.1,
                verb: "login",
                resource: ("user", name),
                allowed: false,
                outcome: error.kind.name(),
                detail: error.detail.strip_prefix(token::INVALID_TOKEN).unwrap_or(&error.detail),
            });
        })
    }

    /// Fails with `Throttled` while password attempts for `name` from this address are in backoff.
    pub(crate) fn check_backoff(&self, name: &str, from: Option<IpAddr>) -> Result<(), Error> {
        let Some(wait) = self.0.failures.remaining_backoff(from, name) else { return Ok(()) };
        let retry_after_ms = u32::try_from(wait.as_millis().max(1)).unwrap_or(u32::MAX);
        let detail =
            format!("too many failed logins for {name:?}: retry after {retry_after_ms} ms");
        let error = Error::new(Kind::Throttled, Code::THROTTLED, detail);
        Err(Error { retry_after_ms, ..error })
    }

    /// Records the outcome of a password check, and logs the client in if it succeeded. `verified`
    /// is the matching credential, or `None` on failure.
    pub(crate) fn finish_attempt(
        &self,
        name: &str,
        from: Option<IpAddr>,
        verified: Option<Credential>,
    ) -> Result<AuthenticatedClient, Error> {
        let found = if let Some(credential) = verified {
            self.0.failures.reset(from, name);
            self.log_in(name, &LoginKind::Password, Arc::new(credential))
        } else {
            self.0.failures.add(from, name);
            Err(wrong_password(name))
        };
        let login = self.record_login(found, name, from)?;
        Ok(self.authenticated_client(login, from))
    }

    /// Returns a fake SCRAM salt for a user that does not exist. It is unpredictable, but the same
    /// each time for the same `name`.
    pub(crate) fn fake_salt(&self, name: &str) -> Vec<u8> {
        hmac::sign(&self.0.key, name.as_bytes()).as_ref().to_vec()
    }

    fn check_certificate(&self, name: &str) -> Result<Arc<Login>, Error> {
        self.log_in(name, &LoginKind::Certificate, Arc::new(Credential::Certificate))
    }

    async fn check_password(
        &self,
        credentials: Credentials<'_>,
        name: &str,
        password: &str,
        from: Option<IpAddr>,
    ) -> Result<Arc<Login>, Error> {
        self.check_backoff(name, from)?;
        match self.verify_password(credentials, name, password, from).await? {
            Some((owner, credential)) => {
                self.0.failures.reset(from, name);
                let is_key = matches!(*credential, Credential::AccessKey { .. });
                let kind = if is_key { LoginKind::AccessKey } else { LoginKind::Password };
                self.log_in(&owner, &kind, credential)
            }
            // This node's catalog may not contain a new user yet, so do not count this as a failed
            // login.
            None if !self.is_catalog_current() && !self.has_user_or_key(name) => {
                Err(Error::not_caught_up())
            }
            None => {
                self.0.failures.add(from, name);
                Err(wrong_password(name))
            }
        }
    }

    /// Whether this node's copy of users, roles and rules is known to be up to date.
    pub(crate) fn is_catalog_current(&self) -> bool {
        self.0.node.catalog.is_current()
    }

    fn has_user_or_key(&self, name: &str) -> bool {
        let access = self.access();
        access.user(name).is_some() || access.user_with_key(name).is_some()
    }

    /// Returns the user that `name` and `password` authenticate, and the credential that matched.
    async fn verify_password(
        &self,
        credentials: Credentials<'_>,
        name: &str,
        password: &str,
        from: Option<IpAddr>,
    ) -> Result<Option<(String, Arc<Credential>)>, Error> {
        let (secrets, access) = (self.secrets(), self.access());
        let by_password = || {
            let credential = Credential::password_of(name, &secrets, &access)?;
            Some((name.to_owned(), Arc::new(credential)))
        };
        if let Some(is_valid) = secrets.verify_administrator(name, password) {
            return Ok(by_password().filter(|_| is_valid));
        }
        if let Some(user) = access.user_with_key(name) {
            let key = user.keys.iter().find(|key| key.id == name);
            let is_valid = key.is_some_and(|key| {
                password::constant_time_eq(key.secret.as_bytes(), password.as_bytes())
            });
            let credential = Credential::AccessKey { id: name.to_owned() };
            return Ok(is_valid.then(|| (user.name.clone(), Arc::new(credential))));
        }
        let permit = self.0.hashing.acquire().await;
        let _permit = permit.expect("the semaphore is never closed");
        // While this task waited for its turn to hash, another connection may have verified the
        // same credentials.
        if let Some(login) = self.cached_login(credentials, from) {
            let owner = login.identity.principal.name().to_owned();
            return Ok(Some((owner, Arc::clone(&login.credential))));
        }
        // Check again whether logins are throttled: concurrent password guesses may have failed
        // while this one waited.
        self.check_backoff(name, from)?;
        let stored_user = access.user(name).cloned();
        let (text, iterations) = (password.to_owned(), self.0.options.password_iterations);
        let hashed = tokio::task::spawn_blocking(move || {
            let password = stored_user.as_ref().and_then(|user| user.password.as_ref());
            password::verify(password, &text, iterations)
        });
        let is_valid = hashed.await.unwrap_or(false);
        Ok(by_password().filter(|_| is_valid))
    }

    /// Writes an event to the audit log.
    pub fn audit(&self, event: &AuditEvent<'_>) {
        self.0.audit.record(self.0.node.wall_ms(), event);
    }
}
