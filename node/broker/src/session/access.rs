//! Users, roles and rules.

use std::sync::Arc;

use kontiki_access::{NewUser, QuotaChange, Role, Rule, RuleRow, User, UserChange};
use kontiki_shards::Error;
use kontiki_shards::options::bounds;

use crate::counts::Verb;
use crate::session::Session;

/// What users, roles and rules are called where a rule is about them.
pub(super) const ACCESS: &str = "access";

impl Session {
    /// Counts that somebody asked who they are. [`Session::client`] knows.
    ///
    /// # Errors
    /// They ask too often.
    pub fn who_am_i(&self) -> Result<(), Error> {
        self.caller.may(Verb::WhoAmI, "")?;
        self.caller.done(Verb::WhoAmI, Ok(()))
    }

    /// Creates a user.
    ///
    /// # Errors
    /// A name, role or password that can't be, one that exists, or the catalog can't be asked.
    pub async fn create_user(&self, new: NewUser) -> Result<(), Error> {
        self.caller.may(Verb::CreateUser, ACCESS)?;
        if !new.password.is_empty() {
            self.may_create_credentials(Verb::CreateUser)?;
        }
        let done = self.caller.door.create_user(new).await;
        self.caller.done(Verb::CreateUser, done)
    }

    /// Changes a user. A user who logged in with their password may replace it.
    ///
    /// # Errors
    /// No such user, a role or password that can't be, or the catalog can't be asked.
    pub async fn alter_user(&self, change: UserChange) -> Result<(), Error> {
        let UserChange { name, roles, disabled, quota, .. } = &change;
        let client = &self.caller.client;
        let is_own =
            *name == client.principal().name() && client.used_password() && client.is_current();
        if !(is_own && roles.is_none() && disabled.is_none() && quota.is_none()) {
            self.caller.may(Verb::AlterUser, ACCESS)?;
        }
        if change.password.is_some() {
            self.may_create_credentials(Verb::AlterUser)?;
        }
        let done = self.caller.door.alter_user(change).await;
        self.caller.done(Verb::AlterUser, done)
    }

    /// Changes some limits of a user, and keeps the others.
    ///
    /// # Errors
    /// No such user, a limit out of range, or the catalog is unavailable.
    pub async fn alter_user_limits(&self, name: String, change: QuotaChange) -> Result<(), Error> {
        self.caller.may(Verb::AlterUser, ACCESS)?;
        let done = self.caller.door.alter_user_limits(name, change).await;
        self.caller.done(Verb::AlterUser, done)
    }

    fn may_create_credentials(&self, verb: Verb) -> Result<(), Error> {
        let permitted = self.caller.client.may_create_credentials();
        permitted.inspect_err(|error| self.caller.count(verb, Some(error)))
    }

    /// Gives a user the password of which RabbitMQ has this hash.
    ///
    /// # Errors
    /// No such user, a hash that is none, or the catalog can't be asked.
    pub async fn import_password(&self, name: String, hash: &str) -> Result<(), Error> {
        self.caller.may(Verb::AlterUser, ACCESS)?;
        self.may_create_credentials(Verb::AlterUser)?;
        self.rooms.queues.check_amqp_level("an imported password")?;
        let done = self.caller.door.import_password(name, hash).await;
        self.caller.done(Verb::AlterUser, done)
    }

    /// Deletes a user.
    ///
    /// # Errors
    /// No such user, or the catalog can't be asked.
    pub async fn delete_user(&self, name: String) -> Result<(), Error> {
        self.caller.may(Verb::DeleteUser, ACCESS)?;
        let done = self.caller.door.delete_user(name).await;
        self.caller.done(Verb::DeleteUser, done)
    }

    /// Users by name, a page; and whether more follow.
    ///
    /// # Errors
    /// A limit out of bounds.
    pub fn list_users(&self, after: &str, limit: u32) -> Result<(Vec<Arc<User>>, bool), Error> {
        self.caller.may(Verb::ListUsers, ACCESS)?;
        let limit = bounds::LIST.size(limit);
        let done = limit.map(|limit| self.caller.door.users(after, limit as usize));
        self.caller.done(Verb::ListUsers, done)
    }

    /// Makes an access key for a user: its id and its secret.
    ///
    /// # Errors
    /// No such user, one with as many keys as there may be, or the catalog can't be asked.
    pub async fn create_access_key(&self, user: String) -> Result<(String, String), Error> {
        self.caller.may(Verb::CreateAccessKey, ACCESS)?;
        self.may_create_credentials(Verb::CreateAccessKey)?;
        let done = self.caller.door.create_key(user).await;
        self.caller.done(Verb::CreateAccessKey, done)
    }

    /// Deletes an access key.
    ///
    /// # Errors
    /// No such user or key, or the catalog can't be asked.
    pub async fn delete_access_key(&self, user: String, id: String) -> Result<(), Error> {
        self.caller.may(Verb::DeleteAccessKey, ACCESS)?;
        let done = self.caller.door.delete_key(user, id).await;
        self.caller.done(Verb::DeleteAccessKey, done)
    }

    /// Creates a role.
    ///
    /// # Errors
    /// A name that can't be, one that exists, or the catalog can't be asked.
    pub async fn create_role(&self, name: String) -> Result<(), Error> {
        self.caller.may(Verb::CreateRole, ACCESS)?;
        let done = self.caller.door.create_role(name).await;
        self.caller.done(Verb::CreateRole, done)
    }

    /// Deletes a role that nobody has.
    ///
    /// # Errors
    /// No such role, one that somebody has, or the catalog can't be asked.
    pub async fn delete_role(&self, name: String) -> Result<(), Error> {
        self.caller.may(Verb::DeleteRole, ACCESS)?;
        let done = self.caller.door.delete_role(name).await;
        self.caller.done(Verb::DeleteRole, done)
    }

    /// The roles that were created, by name.
    ///
    /// # Errors
    /// The client may not see them.
    pub fn list_roles(&self) -> Result<Vec<Role>, Error> {
        self.caller.may(Verb::ListRoles, ACCESS)?;
        self.caller.done(Verb::ListRoles, Ok(self.caller.door.roles()))
    }

    /// Adds a rule: its number, and whether it was there already.
    ///
    /// # Errors
    /// No such role, a name that can't be, or the catalog can't be asked.
    pub async fn add_rule(&self, rule: Rule) -> Result<(u64, bool), Error> {
        self.caller.may(Verb::AddRule, ACCESS)?;
        let done = self.caller.door.add_rule(rule).await;
        self.caller.done(Verb::AddRule, done)
    }

    /// Deletes a rule.
    ///
    /// # Errors
    /// No such rule, or the catalog can't be asked.
    pub async fn delete_rule(&self, number: u64) -> Result<(), Error> {
        self.caller.may(Verb::DeleteRule, ACCESS)?;
        let done = self.caller.door.delete_rule(number).await;
        self.caller.done(Verb::DeleteRule, done)
    }

    /// All rules, by number.
    ///
    /// # Errors
    /// The client may not see them.
    pub fn list_rules(&self) -> Result<Vec<Arc<RuleRow>>, Error> {
        self.caller.may(Verb::ListRules, ACCESS)?;
        self.caller.done(Verb::ListRules, Ok(self.caller.door.rules()))
    }
}
