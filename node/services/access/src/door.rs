//! Lets clients in: finds out who they are, and what they may do.

mod login;
mod signed;

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError, RwLock, Weak};
use std::time::Duration;

use kontiki_shards::{Code, Error, Kind, Node};
use kontiki_state::catalog::access::Access;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::sync::{Semaphore, watch};

use self::login::Account;
pub(crate) use self::login::Login;
use crate::audit::{Audit, Event};
use crate::client::{Client, Known, Principal};
use crate::credential::Credential;
use crate::failures::Failures;
use crate::files::{Files, Secrets};
use crate::options::Options;
use crate::password;
use crate::usage::Usage;

/// How often the files are looked at.
const FILES: Duration = Duration::from_secs(5);
/// Logins that are remembered, so that a password isn't hashed for each call.
const REMEMBERED: usize = 10_000;

/// What a client proves itself by.
#[derive(Clone, Copy)]
pub enum Credentials<'a> {
    /// It has said nothing.
    Nothing,
    /// A user with their password, or an access key with its secret.
    Password {
        /// The user, or the id of the key.
        name: &'a str,
        /// The password or secret.
        password: &'a str,
    },
    /// A bearer token.
    Token(&'a str),
    /// A certificate of this name, which has been checked.
    Certificate(&'a str),
}

/// Somebody who was let in.
#[derive(Debug, Clone)]
pub struct Entry {
    /// Who.
    pub client: Client,
    /// They have to prove themselves again then: seconds since 1970.
    pub until: Option<u64>,
}

/// A name, and the roles that a token has named.
type Named = (String, Vec<String>);

/// Where credentials came from, and their hash. A remembered login skips the pause after wrong
/// passwords, so it must not tell somebody at another address that a guess was right.
type Proof = (Option<IpAddr>, [u8; 32]);

/// A cached value, and the epoch in which it is valid.
type Cached<T> = (u64, Arc<T>);

/// See the module. Cheap to clone.
#[derive(Clone)]
pub struct Door(Arc<Inner>, &'static str);

struct Inner {
    node: Arc<Node>,
    options: Options,
    files: Mutex<Files>,
    secrets: RwLock<Arc<Secrets>>,
    /// Rises with every change of who may do what.
    epoch: watch::Sender<u64>,
    /// What was found out since then, by name and by the roles of a token.
    known: RwLock<HashMap<Named, Cached<Known>>>,
    logins: RwLock<HashMap<Proof, Cached<Login>>>,
    /// Under it, logins are remembered: nobody else can find out passwords from them.
    key: hmac::Key,
    usages: Mutex<HashMap<Account, Weak<Usage>>>,
    failures: Failures,
    /// One password is hashed at a time: whoever guesses doesn't take the processor from others.
    hashing: Semaphore,
    audit: Audit,
    counts: Family<[(&'static str, &'static str); 1], Counter>,
}

/// Random bytes.
pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system has random bytes");
    bytes
}

fn refused(detail: impl Into<String>) -> Error {
    Error::new(Kind::Denied, Code::NOT_AUTHENTICATED, detail)
}

/// Who may know which users there are?
fn wrong_password(name: &str) -> Error {
    refused(format!("the password of {name:?} is wrong, or there is no such user"))
}

impl Door {
    /// Reads the files that the options name.
    ///
    /// # Errors
    /// One that can't be used, for people.
    pub fn new(node: &Arc<Node>, options: Options) -> Result<Self, String> {
        let mut files = Files::default();
        let secrets = files.read(&options)?.unwrap_or_default();
        let audit = Audit::open(options.audit_file.as_deref())
            .map_err(|error| format!("access.audit_file can't be written: {error}"))?;
        let inner = Inner {
            node: Arc::clone(node),
            options,
            files: Mutex::new(files),
            secrets: RwLock::new(Arc::new(secrets)),
            epoch: watch::channel(0).0,
            known: RwLock::default(),
            logins: RwLock::default(),
            key: hmac::Key::new(hmac::HMAC_SHA256, &random::<32>()),
            usages: Mutex::default(),
            failures: Failures::default(),
            hashing: Semaphore::new(1),
            audit,
            counts: Family::default(),
        };
        Ok(Self(Arc::new(inner), ""))
    }

    /// The same, naming a protocol in the audit entries of refused logins.
    #[must_use]
    pub fn via(&self, protocol: &'static str) -> Self {
        Self(Arc::clone(&self.0), protocol)
    }

    /// Whether clients have to say who they are.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.options.enabled
    }

    pub(crate) fn node(&self) -> &Node {
        &self.0.node
    }

    pub(crate) fn options(&self) -> &Options {
        &self.0.options
    }

    /// Registers what is counted.
    pub fn register(&self, registry: &mut Registry) {
        let help =
            "Logins of clients, by outcome; each user and password is checked once in a while";
        registry.register("access_logins", help, self.0.counts.clone());
        let help = "Refusals that were not written to the audit log, since there were too many";
        registry.register("access_audit_dropped", help, self.0.audit.dropped.clone());
    }

    /// Follows changes of users, roles, rules and files, until the node ends.
    pub async fn run(&self) {
        let mut catalog = self.0.node.catalog.watch();
        let mut access = self.access();
        let mut trouble = String::new();
        let mut skew_ms = 0;
        // Not a sleep in the loop: each change of the catalog would begin it anew.
        let mut files = tokio::time::interval(FILES);
        loop {
            tokio::select! {
                changed = catalog.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let now = self.access();
                    if !Arc::ptr_eq(&now, &access) {
                        access = now;
                        self.begin_anew();
                    }
                }
                _ = files.tick(), if self.has_files() => {
                    // Connections sleep until their tokens expire, and would miss a step.
                    let before = std::mem::replace(&mut skew_ms, self.0.node.raft.clock_skew_ms());
                    if u128::from(skew_ms.abs_diff(before)) > FILES.as_millis() {
                        self.begin_anew();
                    }
                    match self.read_files() {
                        Ok(()) => trouble.clear(),
                        Err(why) if why == trouble => {}
                        Err(why) => {
                            tracing::error!(%why, "a file of [access] can't be used");
                            trouble = why;
                        }
                    }
                }
            }
        }
    }

    fn has_files(&self) -> bool {
        self.0.options.administrator_file.is_some() || self.0.options.jwks_file.is_some()
    }

    fn read_files(&self) -> Result<(), String> {
        let mut files = self.0.files.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(secrets) = files.read(&self.0.options)? {
            *self.0.secrets.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(secrets);
            tracing::info!("files of [access] have changed and are in force");
            self.begin_anew();
        }
        Ok(())
    }

    /// Whatever was found out before counts no more.
    fn begin_anew(&self) {
        self.0.epoch.send_modify(|epoch| *epoch += 1);
        self.0.known.write().unwrap_or_else(PoisonError::into_inner).clear();
        self.0.logins.write().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// Whether bearer tokens are taken.
    #[must_use]
    pub fn takes_tokens(&self) -> bool {
        self.secrets().tokens.is_some()
    }

    pub(crate) fn access(&self) -> Arc<Access> {
        self.0.node.catalog.look(|catalog| Arc::clone(catalog.access()))
    }

    pub(crate) fn secrets(&self) -> Arc<Secrets> {
        Arc::clone(&self.0.secrets.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Lets somebody in who needs no checking, or has been checked a while ago.
    #[must_use]
    pub fn recall(&self, credentials: Credentials<'_>, from: Option<IpAddr>) -> Option<Entry> {
        if !self.is_closed() {
            let client = Client { from, ..Client::anonymous() };
            return Some(Entry { client, until: None });
        }
        let login = match credentials {
            Credentials::Certificate(name) => self.check_certificate(name).ok()?,
            Credentials::Nothing | Credentials::Password { .. } | Credentials::Token(_) => {
                self.cached_login(credentials, from)?
            }
        };
        Some(self.entry(login, from))
    }

    fn cached_login(
        &self,
        credentials: Credentials<'_>,
        from: Option<IpAddr>,
    ) -> Option<Arc<Login>> {
        let key = (from, self.remembered_as(credentials)?);
        let logins = self.0.logins.read().unwrap_or_else(PoisonError::into_inner);
        let (_, login) = logins.get(&key).filter(|(epoch, _)| *epoch == self.epoch())?;
        (self.time_left(&login.credential) != Some(Duration::ZERO)).then(|| Arc::clone(login))
    }

    /// Rises with every change of who may do what.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        *self.0.epoch.borrow()
    }

    fn entry(&self, login: Arc<Login>, from: Option<IpAddr>) -> Entry {
        let (known, until) = (Arc::clone(&login.known), login.credential.expires_s());
        let client = Client { known, from, door: Some(self.clone()), login: Some(login) };
        Entry { client, until }
    }

    fn remembered_as(&self, credentials: Credentials<'_>) -> Option<[u8; 32]> {
        let mut hash = hmac::Context::with_key(&self.0.key);
        match credentials {
            Credentials::Nothing | Credentials::Certificate(_) => return None,
            Credentials::Password { name, password } => {
                // A name has no such byte.
                let parts = [name.as_bytes(), &[0], password.as_bytes()];
                parts.iter().for_each(|part| hash.update(part));
            }
            Credentials::Token(token) => hash.update(token.as_bytes()),
        }
        hash.sign().as_ref().try_into().ok()
    }

    /// Lets somebody in, or not.
    ///
    /// # Errors
    /// Denied, with code `NOT_AUTHENTICATED`; throttled after many failures.
    pub async fn enter(
        &self,
        credentials: Credentials<'_>,
        from: Option<IpAddr>,
    ) -> Result<Entry, Error> {
        if let Some(entry) = self.recall(credentials, from) {
            return Ok(entry);
        }
        let epoch = *self.0.epoch.borrow();
        let checked = match credentials {
            Credentials::Nothing => Err(refused(
                "this node wants to know who calls: give a user and password, an access key, a \
                 token or a client certificate",
            )),
            Credentials::Certificate(name) => self.check_certificate(name),
            Credentials::Token(token) => self.check_token(token),
            Credentials::Password { name, password } => {
                self.check_password(credentials, name, password, from).await
            }
        };
        let name = match credentials {
            Credentials::Password { name, .. } | Credentials::Certificate(name) => name,
            Credentials::Nothing | Credentials::Token(_) => "",
        };
        let login = self.noted(checked, name, from)?;
        if let Some(key) = self.remembered_as(credentials) {
            let mut logins = self.0.logins.write().unwrap_or_else(PoisonError::into_inner);
            if logins.len() >= REMEMBERED {
                logins.clear();
            }
            logins.insert((from, key), (epoch, Arc::clone(&login)));
        }
        Ok(self.entry(login, from))
    }

    /// Counts a login, and notes a refusal.
    pub(crate) fn noted<T>(
        &self,
        checked: Result<T, Error>,
        name: &str,
        from: Option<IpAddr>,
    ) -> Result<T, Error> {
        // The user or the password may be newer than this node's catalog.
        if checked.is_err() && !name.is_empty() && !self.is_sure() {
            return Err(Error::not_caught_up());
        }
        let outcome = if checked.is_ok() { "ok" } else { "refused" };
        self.0.counts.get_or_create(&[("outcome", outcome)]).inc();
        checked.inspect_err(|error| {
            self.audit(&Event {
                who: &Principal::Anonymous,
                from,
                protocol: self.1,
                verb: "login",
                thing: ("user", name),
                allowed: false,
                outcome: error.kind.name(),
                detail: "",
            });
        })
    }

    /// Somebody says that they know the password of a user: whether they may try.
    pub(crate) fn attempt(&self, name: &str, from: Option<IpAddr>) -> Result<(), Error> {
        let Some(wait) = self.0.failures.wait(from, name) else { return Ok(()) };
        let retry_after_ms = u32::try_from(wait.as_millis().max(1)).unwrap_or(u32::MAX);
        let detail =
            format!("too many wrong passwords for {name:?}: try again after {retry_after_ms} ms");
        let error = Error::new(Kind::Throttled, Code::THROTTLED, detail);
        Err(Error { retry_after_ms, ..error })
    }

    /// The outcome of such an attempt: `proven` is the password that the client knew, if any.
    pub(crate) fn attempted(
        &self,
        name: &str,
        from: Option<IpAddr>,
        proven: Option<Credential>,
    ) -> Result<Entry, Error> {
        let found = if let Some(credential) = proven {
            self.0.failures.forget(from, name);
            self.log_in(name, &[], Arc::new(credential))
        } else {
            self.0.failures.add(from, name);
            Err(wrong_password(name))
        };
        let login = self.noted(found, name, from)?;
        Ok(self.entry(login, from))
    }

    /// Bytes that are always the same for a name, and that nobody else can find out.
    pub(crate) fn secret_of(&self, name: &str) -> Vec<u8> {
        hmac::sign(&self.0.key, name.as_bytes()).as_ref().to_vec()
    }

    fn check_certificate(&self, name: &str) -> Result<Arc<Login>, Error> {
        self.log_in(name, &[], Arc::new(Credential::Certificate))
    }

    fn check_token(&self, token: &str) -> Result<Arc<Login>, Error> {
        let secrets = self.secrets();
        let tokens = secrets.tokens.as_ref();
        let tokens = tokens
            .ok_or_else(|| refused("this node takes no tokens: access.jwks_file isn't set"))?;
        let now_s = u64::try_from(self.0.node.wall_ms() / 1_000).unwrap_or_default();
        let bearer = tokens.check(token, now_s);
        let bearer = bearer.map_err(|why| refused(format!("the token is not taken: {why}")))?;
        let credential = Credential::Token { expires_s: bearer.until, key: bearer.key };
        self.log_in(&bearer.name, &bearer.roles, Arc::new(credential))
    }

    async fn check_password(
        &self,
        credentials: Credentials<'_>,
        name: &str,
        password: &str,
        from: Option<IpAddr>,
    ) -> Result<Arc<Login>, Error> {
        self.attempt(name, from)?;
        match self.owner(credentials, name, password, from).await? {
            Some((owner, credential)) => {
                self.0.failures.forget(from, name);
                self.log_in(&owner, &[], credential)
            }
            // The user may be new, and is no stranger who guesses.
            None if !self.is_sure() && !self.knows(name) => Err(Error::not_caught_up()),
            None => {
                self.0.failures.add(from, name);
                Err(wrong_password(name))
            }
        }
    }

    /// Whether this node knows who there is and what they may do.
    pub(crate) fn is_sure(&self) -> bool {
        self.0.node.catalog.is_current()
    }

    fn knows(&self, name: &str) -> bool {
        let access = self.access();
        access.user(name).is_some() || access.user_with_key(name).is_some()
    }

    /// The user whom a name and password authenticate, and the credential that matched.
    async fn owner(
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
        if let Some(right) = secrets.administrator(name, password) {
            return Ok(by_password().filter(|_| right));
        }
        if let Some(user) = access.user_with_key(name) {
            let key = user.keys.iter().find(|key| key.id == name);
            let right =
                key.is_some_and(|key| password::same(key.secret.as_bytes(), password.as_bytes()));
            let credential = Credential::AccessKey { id: name.to_owned() };
            return Ok(right.then(|| (user.name.clone(), Arc::new(credential))));
        }
        let permit = self.0.hashing.acquire().await;
        let _permit = permit.expect("nobody closes it");
        // Another connection may have asked the same meanwhile.
        if let Some(login) = self.cached_login(credentials, from) {
            let owner = login.known.principal.name().to_owned();
            return Ok(Some((owner, Arc::clone(&login.credential))));
        }
        // Guesses that were sent at once have all passed the first check.
        self.attempt(name, from)?;
        let known = access.user(name).cloned();
        let (text, iterations) = (password.to_owned(), self.0.options.password_iterations);
        let hashed = tokio::task::spawn_blocking(move || {
            let password = known.as_ref().and_then(|user| user.password.as_ref());
            password::fits(password, &text, iterations)
        });
        let right = hashed.await.unwrap_or(false);
        Ok(by_password().filter(|_| right))
    }

    /// Notes something in the audit log.
    pub fn audit(&self, event: &Event<'_>) {
        self.0.audit.add(self.0.node.wall_ms(), event);
    }
}
