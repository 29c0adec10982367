//! Manages users, roles and rules.

use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::join_all;
use kontiki_base::{Error, Kind};
use kontiki_shards::boxed;
use kontiki_state::catalog::access::{
    Password, Quota, QuotaChange, Role, Rule, RuleRow, RuleSubject, User,
};
use kontiki_state::catalog::{AlterUser, Command, CreateUser, FeatureLevel, Origin, Reply};

use crate::authenticator::random;
use crate::options::BYTES_PER_S_MIN;
use crate::password::PASSWORD_BYTES_MIN;
use crate::roles::is_certificate_user;
use crate::{Authenticator, acls, password, rules};

/// Maximum password length, in bytes.
const PASSWORD_BYTES_MAX: usize = 1_024;
/// Maximum number of rules whose deletions are in flight together.
const CONCURRENT_DELETIONS_MAX: usize = 100;

/// A request to create a user.
#[derive(Clone, Default)]
pub struct NewUser {
    /// User name.
    pub name: String,
    /// Password, or empty for a user without one.
    pub password: String,
    /// Roles to assign.
    pub roles: Vec<String>,
    /// The user's quota, or `None` for the nodes' defaults.
    pub quota: Option<Quota>,
}

/// A change to a user. Fields that are `None` stay unchanged.
#[derive(Clone, Default)]
pub struct UserChange {
    /// Name of the user to change.
    pub name: String,
    /// A new password.
    pub password: Option<String>,
    /// The new set of roles, which replaces the current one.
    pub roles: Option<Vec<String>>,
    /// Whether the user is disabled and cannot log in.
    pub disabled: Option<bool>,
    /// A new quota.
    pub quota: Option<Quota>,
}

impl fmt::Debug for NewUser {
    /// Omits the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewUser").field("name", &self.name).finish_non_exhaustive()
    }
}

impl fmt::Debug for UserChange {
    /// Omits the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserChange").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Authenticator {
    /// Creates a user.
    #[boxed]
    pub async fn create_user(&self, new: NewUser) -> Result<(), Error> {
        let NewUser { name, password, roles, quota } = new;
        check_quota(quota)?;
        rules::check_spaces("user", &name)?;
        self.check_not_in_file(&name)?;
        let password = match password.as_str() {
            "" => None,
            text => Some(self.hash_password(&name, text).await?),
        };
        self.propose_change(Command::CreateUser(CreateUser { name, password, roles, quota })).await
    }

    /// Changes a user.
    #[boxed]
    pub async fn alter_user(&self, change: UserChange) -> Result<(), Error> {
        let UserChange { name, password, roles, disabled, quota } = change;
        check_quota(quota)?;
        let password = match password {
            None => None,
            Some(text) => Some(self.hash_password(&name, &text).await?),
        };
        let alter = AlterUser { name, password, roles, disabled, quota, ..AlterUser::default() };
        self.propose_change(Command::AlterUser(alter)).await
    }

    /// Changes some limits of a user's quota and keeps the others. A user without a quota starts
    /// from this node's default quota.
    #[boxed]
    pub async fn alter_user_limits(&self, name: String, change: QuotaChange) -> Result<(), Error> {
        if change == QuotaChange::default() {
            return self.alter_user(UserChange { name, ..UserChange::default() }).await;
        }
        let own = self.access().user(&name).and_then(|user| user.quota);
        let quota = Some(change.apply_to(own.unwrap_or(self.default_quota())));
        check_quota(quota)?;
        let alter = AlterUser { name, quota, quota_change: Some(change), ..AlterUser::default() };
        self.propose_change(Command::AlterUser(alter)).await
    }

    /// Declares whether a token with a user's name gets that user's roles and permissions.
    ///
    /// # Errors
    /// The user does not exist or must stay local, or the catalog is unavailable.
    #[boxed]
    pub async fn set_user_origin(&self, name: String, origin: Origin) -> Result<(), Error> {
        if origin == Origin::Unknown {
            return Err(Error::invalid("origin", origin.name(), "local or external"));
        }
        let has_key = self.access().user(&name).is_some_and(|user| !user.keys.is_empty());
        if origin == Origin::External && has_key {
            let expected = "a user without an access key: one with a key is always local";
            return Err(Error::invalid("user", format_args!("{name:?}"), expected));
        }
        let alter = AlterUser { name, origin: Some(origin), ..AlterUser::default() };
        self.propose_change(Command::AlterUser(alter)).await
    }

    /// Makes the origin of a user without a password unknown.
    #[boxed]
    pub async fn doubt_user(&self, name: String) -> Result<(), Error> {
        let alter = AlterUser { name, origin: Some(Origin::Unknown), ..AlterUser::default() };
        self.propose_change(Command::AlterUser(alter)).await
    }

    /// Keeps tokens and certificates from reaching a user whose password was not exported, until
    /// the user gets a password or is declared.
    #[boxed]
    pub async fn mark_password_lost(&self, name: String) -> Result<(), Error> {
        check_password_owner(&name)?;
        // Below this level, declaring an origin would not remove the placeholder.
        if !self.node().supports(FeatureLevel::LOST_PASSWORDS) {
            return self.doubt_user(name).await;
        }
        let password = Some(Password::placeholder());
        let alter = AlterUser { name, password, ..AlterUser::default() };
        self.propose_change(Command::AlterUser(alter)).await
    }

    /// Sets a user's password from a RabbitMQ password hash.
    #[boxed]
    pub async fn import_password(&self, name: String, hash: &str) -> Result<(), Error> {
        let expected = "Base64 of a 4-byte salt followed by a SHA-256, SHA-512 or MD5 hash";
        let format = password::parse_imported(hash);
        let format =
            format.ok_or_else(|| Error::invalid("password_hash", "malformed", expected))?;
        let keys = self.hash_password(&name, hash).await?;
        let password = Some(Password { imported: Some(format), ..keys });
        self.propose_change(Command::AlterUser(AlterUser {
            name,
            password,
            ..AlterUser::default()
        }))
        .await
    }

    /// Deletes a user and all that it is allowed, so that nobody who takes its name gets that.
    /// Its deny rules remain.
    ///
    /// # Errors
    /// The user does not exist, a policy allows it by name, or the catalog is unavailable. Some
    /// rules may be deleted in the last case.
    #[boxed]
    pub async fn delete_user(&self, name: String) -> Result<(), Error> {
        self.node().catalog_barrier(self.node().default_deadline()).await?;
        // The user goes last, so that an interrupted deletion can be repeated.
        if self.access().user(&name).is_some() {
            // A policy belongs to its queue or topic, and must read back as it was written.
            if let Some(object) = self.policy_allowing(&name) {
                let expected = format!(
                    "a user that no SQS or SNS policy allows by name: remove it from the policy \
                     of {object:?} first, or disable the user"
                );
                return Err(Error::invalid("user", format_args!("{name:?}"), &expected));
            }
            self.delete_rules(self.allow_rules(&name)).await?;
        }
        self.propose_change(Command::DeleteUser { name }).await
    }

    /// Returns the allow rules and ACLs that name `user`.
    pub fn allow_rules(&self, user: &str) -> Vec<Arc<RuleRow>> {
        let access = self.access();
        let rules = access.rules_of(RuleSubject::User(user.to_owned()));
        rules.filter(|row| row.rule.allow).cloned().collect()
    }

    pub(crate) async fn delete_rules(&self, rows: Vec<Arc<RuleRow>>) -> Result<(), Error> {
        for chunk in rows.chunks(CONCURRENT_DELETIONS_MAX) {
            let deadline = self.node().default_deadline();
            let delete = |row: &Arc<RuleRow>| {
                self.node().call_catalog(Command::DeleteRule { number: row.number }, deadline)
            };
            let mut errors = join_all(chunk.iter().map(delete)).await.into_iter();
            if let Some(error) =
                errors.find_map(|it| it.err().filter(|it| it.kind != Kind::NotFound))
            {
                return Err(error);
            }
        }
        self.node().sync_catalog_all().await;
        Ok(())
    }

    /// Refuses a name in the administrator file, whose password would take precedence.
    pub(crate) fn check_not_in_file(&self, user: &str) -> Result<(), Error> {
        if !self.secrets().is_administrator(user) {
            return Ok(());
        }
        let expected = "another name: this one has its password in access.administrator_file";
        Err(Error::invalid("user", format_args!("{user:?}"), expected))
    }

    /// Creates an access key. Returns its id and its secret, which cannot be retrieved later.
    ///
    /// # Errors
    /// The user does not exist or has the maximum number of keys, or the catalog is unavailable.
    #[boxed]
    pub async fn create_key(&self, name: String) -> Result<(String, String), Error> {
        let id = format!("K{}", URL_SAFE_NO_PAD.encode(random::<15>()));
        let secret = URL_SAFE_NO_PAD.encode(random::<30>());
        let add_key = Some((id.clone(), secret.clone()));
        self.change_keys(AlterUser { name, add_key, ..AlterUser::default() }).await?;
        Ok((id, secret))
    }

    /// Deletes an access key.
    #[boxed]
    pub async fn delete_key(&self, name: String, id: String) -> Result<(), Error> {
        self.change_keys(AlterUser { name, remove_key: Some(id), ..AlterUser::default() }).await
    }

    /// Also makes the user local, so that no token reaches it once its last key is gone.
    async fn change_keys(&self, mut alter: AlterUser) -> Result<(), Error> {
        self.node().catalog_barrier(self.node().default_deadline()).await?;
        let origin = self.access().user(&alter.name).and_then(|user| user.origin);
        alter.origin = (origin == Some(Origin::External)).then_some(Origin::Local);
        self.propose_change(Command::AlterUser(alter)).await
    }

    /// Creates a role.
    #[boxed]
    pub async fn create_role(&self, name: String) -> Result<(), Error> {
        rules::check_spaces("role", &name)?;
        self.propose_change(Command::CreateRole { name }).await
    }

    /// Deletes a role that is not assigned to any user.
    ///
    /// # Errors
    /// The role does not exist or is still assigned, or the catalog is unavailable.
    #[boxed]
    pub async fn delete_role(&self, name: String) -> Result<(), Error> {
        self.propose_change(Command::DeleteRole { name }).await
    }

    /// Adds a rule. Returns its number and whether it already existed.
    #[boxed]
    pub async fn add_rule(&self, rule: Rule) -> Result<(u64, bool), Error> {
        self.node().catalog.read(|catalog| rules::check_rule(&rule, catalog))?;
        rules::log_warning(&rule);
        let deadline = self.node().default_deadline();
        let reply = self.node().call_catalog(Command::AddRule { rule }, deadline).await?;
        let Reply::RuleAdded { number, existed } = reply else {
            return Err(Error::internal("unexpected reply from the catalog to AddRule"));
        };
        self.node().sync_catalog_all().await;
        Ok((number, existed))
    }

    /// Deletes a rule.
    #[boxed]
    pub async fn delete_rule(&self, number: u64) -> Result<(), Error> {
        self.propose_change(Command::DeleteRule { number }).await
    }

    /// Returns up to `limit` users whose names sort after `after`, and whether more follow. Each
    /// has an origin.
    pub fn users(&self, after: &str, limit: usize) -> (Vec<Arc<User>>, bool) {
        self.node().catalog.read(|catalog| {
            let mut rest = catalog.access().users_after(after);
            let page = rest.by_ref().take(limit).map(|user| catalog.with_origin(user)).collect();
            (page, rest.next().is_some())
        })
    }

    /// Returns the custom roles, sorted by name.
    pub fn roles(&self) -> Vec<Role> {
        self.access().roles().cloned().collect()
    }

    /// Returns all rules, sorted by number. A Kafka ACL appears as one or more rules with its
    /// number.
    pub fn rules(&self) -> Vec<Arc<RuleRow>> {
        let mut listed = Vec::new();
        for row in self.access().rules() {
            if row.acl.is_none() {
                listed.push(Arc::clone(row));
                continue;
            }
            let rules = row.acls().into_iter().flat_map(|acl| acls::listed_rules(&acl));
            let RuleRow { number, created_ms, acl, .. } = **row;
            listed.extend(rules.map(|rule| Arc::new(RuleRow { number, rule, created_ms, acl })));
        }
        listed
    }

    /// Formats the rule or Kafka ACL with this number for the audit log, if it exists.
    pub fn format_stored_rule(&self, number: u64) -> Option<String> {
        let access = self.access();
        let row = access.rules().find(|row| row.number == number)?;
        match row.acl {
            Some(_) => row.acls().first().map(acls::format_acl),
            None => Some(rules::format_rule(&row.rule)),
        }
    }

    pub(crate) async fn propose_change(&self, command: Command) -> Result<(), Error> {
        let deadline = self.node().default_deadline();
        self.node().call_catalog(command, deadline).await?;
        self.node().sync_catalog_all().await;
        Ok(())
    }

    /// Hashes a password of `user`, but reuses the current hash if it matches. Provisioning tools
    /// set the same password on every run, and a new hash would close the user's connections.
    async fn hash_password(&self, user: &str, text: &str) -> Result<Password, Error> {
        check_password_owner(user)?;
        let current = self.access().user(user).and_then(|user| user.password.clone());
        if !(PASSWORD_BYTES_MIN..=PASSWORD_BYTES_MAX).contains(&text.len()) {
            let expected = format!("{PASSWORD_BYTES_MIN} to {PASSWORD_BYTES_MAX} bytes");
            return Err(Error::invalid("password length", text.len(), &expected));
        }
        let (text, iterations) = (text.to_owned(), self.options().password_iterations);
        let hash = move || {
            let current = current.map(|current| Password { imported: None, ..current });
            current
                .filter(|current| !current.separate)
                .filter(|it| [it.sha256.iterations, it.sha512.iterations] == [iterations; 2])
                .filter(|current| password::verify(Some(current), &text, iterations))
                .unwrap_or_else(|| password::new(&text, iterations))
        };
        let hash_password = tokio::task::spawn_blocking(hash).await;
        hash_password.map_err(|_| Error::internal("failed to hash the password"))
    }
}

pub(crate) fn check_password_owner(user: &str) -> Result<(), Error> {
    if !is_certificate_user(user) {
        return Ok(());
    }
    let expected = "no password, because this name stands for a certificate: use --no-password";
    Err(Error::invalid("user", format_args!("{user:?}"), expected))
}

fn check_quota(quota: Option<Quota>) -> Result<(), Error> {
    match quota {
        Some(Quota { bytes_per_s, .. }) if (1..BYTES_PER_S_MIN).contains(&bytes_per_s) => {
            let expected = format!("0 (unlimited) or at least {BYTES_PER_S_MIN}");
            Err(Error::invalid("bytes_per_s", bytes_per_s, &expected))
        }
        Some(_) | None => Ok(()),
    }
}
