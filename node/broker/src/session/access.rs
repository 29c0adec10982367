//! Users, roles and rules.

use std::sync::Arc;

use kontiki_access::{
    Decision, NewUser, Origin, Question, QuotaChange, Role, Rule, RuleRow, User, UserAccess,
    UserChange, format_rule,
};
use kontiki_base::Error;
use kontiki_base::options::bounds;
use kontiki_shards::boxed;

use crate::counters::Verb;
use crate::session::Session;
use crate::session::audit::Call;

impl Session {
    /// Counts a `who_am_i` request in the metrics and against the rate limit. The caller gets the
    /// identity from [`Session::client`].
    pub fn who_am_i(&self) -> Result<(), Error> {
        let call = self.caller.start(Verb::WhoAmI, "")?;
        call.finish(Ok(()))
    }

    /// Creates a user.
    #[boxed]
    pub async fn create_user(&self, new: NewUser) -> Result<(), Error> {
        let detail = || format!("roles={:?} quota={:?}", new.roles, new.quota);
        let mut call = self.caller.start_with(Verb::CreateUser, &new.name, detail)?;
        if !new.password.is_empty() {
            call = call.ensure(self.caller.client.may_create_credentials(&new.name))?;
        }
        let result = self.caller.auth.create_user(new).await;
        call.finish(result)
    }

    /// Changes a user. A user who authenticated with a password may change their own password.
    #[boxed]
    pub async fn alter_user(&self, change: UserChange) -> Result<(), Error> {
        let UserChange { name, roles, disabled, quota, .. } = &change;
        let client = &self.caller.client;
        let is_own =
            *name == client.principal().name() && client.used_password() && client.is_current();
        let mut call = Call::new(&self.caller, Verb::AlterUser, name, || user_change(&change));
        if !(is_own && roles.is_none() && disabled.is_none() && quota.is_none()) {
            call = call.ensure(self.caller.check(Verb::AlterUser, name))?;
        }
        if change.password.is_some() {
            call = call.ensure(client.require_current_rights())?;
            call = call.ensure(client.may_create_credentials(name))?;
        }
        let result = self.caller.auth.alter_user(change).await;
        call.finish(result)
    }

    /// Changes some limits of a user, and keeps the others.
    #[boxed]
    pub async fn alter_user_limits(&self, name: String, change: QuotaChange) -> Result<(), Error> {
        let call =
            self.caller.start_with(Verb::AlterUser, &name, || format!("quota={change:?}"))?;
        let result = self.caller.auth.alter_user_limits(name, change).await;
        call.finish(result)
    }

    /// Declares whether a token with a user's name gets that user's roles and permissions.
    ///
    /// # Errors
    /// The user does not exist or must stay local, or the catalog is unavailable.
    #[boxed]
    pub async fn set_user_origin(&self, name: String, origin: Origin) -> Result<(), Error> {
        let detail = || format!("origin={}", origin.name());
        let call = self.caller.start_with(Verb::AlterUser, &name, detail)?;
        let result = self.caller.auth.set_user_origin(name, origin).await;
        call.finish(result)
    }

    /// Makes the origin of an imported user without a password unknown.
    #[boxed]
    pub async fn doubt_user(&self, name: String) -> Result<(), Error> {
        let call =
            self.caller.start_with(Verb::AlterUser, &name, || "origin=unknown".to_owned())?;
        let result = self.caller.auth.doubt_user(name).await;
        call.finish(result)
    }

    /// Keeps tokens and certificates from reaching an imported user whose password is missing.
    #[boxed]
    pub async fn mark_password_lost(&self, name: String) -> Result<(), Error> {
        let call = self.caller.start_with(Verb::AlterUser, &name, || "password=lost".to_owned())?;
        let result = self.caller.auth.mark_password_lost(name).await;
        call.finish(result)
    }

    /// Sets a user's password from a RabbitMQ password hash.
    #[boxed]
    pub async fn import_password(&self, name: String, hash: &str) -> Result<(), Error> {
        let detail = || "password=imported".to_owned();
        let call = self.caller.start_with(Verb::AlterUser, &name, detail)?;
        let call = call.ensure(self.caller.client.may_create_credentials(&name))?;
        let result = self.caller.auth.import_password(name, hash).await;
        call.finish(result)
    }

    /// Deletes a user.
    #[boxed]
    pub async fn delete_user(&self, name: String) -> Result<(), Error> {
        let detail = || {
            let numbers = self.caller.auth.allow_rules(&name).into_iter().map(|row| row.number);
            let rules = Vec::from_iter(numbers);
            if rules.is_empty() { String::new() } else { format!("rules={rules:?}") }
        };
        let call = self.caller.start_with(Verb::DeleteUser, &name, detail)?;
        let result = self.caller.auth.delete_user(name).await;
        call.finish(result)
    }

    /// Returns a page of users sorted by name, and whether more follow.
    pub fn list_users(&self, after: &str, limit: u32) -> Result<(Vec<Arc<User>>, bool), Error> {
        let call = self.caller.start(Verb::ListUsers, "")?;
        let limit = bounds::LIST.size(limit);
        let result = limit.map(|limit| self.caller.auth.users(after, limit as usize));
        call.finish(result)
    }

    /// Returns the names in this node's administrator file, sorted.
    pub fn list_file_administrators(&self) -> Result<Vec<String>, Error> {
        let call = self.caller.start(Verb::ListUsers, "")?;
        call.finish(Ok(self.caller.auth.file_administrators()))
    }

    /// Returns the roles, rules and virtual host permissions of a user, who need not be stored.
    ///
    /// # Errors
    /// The client lacks permission to list rules.
    pub fn describe_user(&self, name: &str) -> Result<UserAccess, Error> {
        let call = self.caller.start(Verb::ListRules, "")?;
        call.finish(Ok(self.caller.auth.user_access(name)))
    }

    /// Returns whether a login has a right on a resource, and why.
    ///
    /// # Errors
    /// The client lacks permission to list rules, or this node's copy of the catalog may be stale.
    pub fn check_permission(&self, question: &Question<'_>) -> Result<Decision, Error> {
        let call = self.caller.start(Verb::ListRules, "")?;
        // An administrator of the file is served even then, but the client in question is not.
        let is_current = self.caller.catalog.is_current();
        let decision = is_current.then(|| self.caller.auth.explain(question));
        call.finish(decision.ok_or_else(Error::not_caught_up))
    }

    /// Creates an access key for a user. Returns its id and secret.
    ///
    /// # Errors
    /// The user does not exist or has the maximum number of keys, or the catalog is unavailable.
    #[boxed]
    pub async fn create_access_key(&self, user: String) -> Result<(String, String), Error> {
        let call = self.caller.start(Verb::CreateAccessKey, &user)?;
        let mut call = call.ensure(self.caller.client.may_create_credentials(&user))?;
        let result = self.caller.auth.create_key(user).await;
        if let Ok((id, _)) = &result {
            call.set_detail(&format!("key={id:?}"));
        }
        call.finish(result)
    }

    /// Deletes an access key.
    #[boxed]
    pub async fn delete_access_key(&self, user: String, id: String) -> Result<(), Error> {
        let detail = || format!("key={id:?}");
        let call = self.caller.start_with(Verb::DeleteAccessKey, &user, detail)?;
        let result = self.caller.auth.delete_key(user, id).await;
        call.finish(result)
    }

    /// Creates a role.
    #[boxed]
    pub async fn create_role(&self, name: String) -> Result<(), Error> {
        let call = self.caller.start(Verb::CreateRole, &name)?;
        let result = self.caller.auth.create_role(name).await;
        call.finish(result)
    }

    /// Deletes a role that is not assigned to any user.
    ///
    /// # Errors
    /// The role does not exist or is still assigned, or the catalog is unavailable.
    #[boxed]
    pub async fn delete_role(&self, name: String) -> Result<(), Error> {
        let call = self.caller.start(Verb::DeleteRole, &name)?;
        let result = self.caller.auth.delete_role(name).await;
        call.finish(result)
    }

    /// Returns the user-defined roles, sorted by name.
    pub fn list_roles(&self) -> Result<Vec<Role>, Error> {
        let call = self.caller.start(Verb::ListRoles, "")?;
        call.finish(Ok(self.caller.auth.roles()))
    }

    /// Adds an access rule. Returns its number, and whether it already existed.
    #[boxed]
    pub async fn add_rule(&self, rule: Rule) -> Result<(u64, bool), Error> {
        let detail = || format_rule(&rule);
        let mut call = self.caller.start_with(Verb::AddRule, "", detail)?;
        let result = self.caller.auth.add_rule(rule).await;
        if let Ok((number, _)) = &result {
            call.set_name(number);
        }
        call.finish(result)
    }

    /// Deletes an access rule.
    #[boxed]
    pub async fn delete_rule(&self, number: u64) -> Result<(), Error> {
        let detail = || self.caller.auth.format_stored_rule(number).unwrap_or_default();
        let call = self.caller.start_with(Verb::DeleteRule, &number.to_string(), detail)?;
        let result = self.caller.auth.delete_rule(number).await;
        call.finish(result)
    }

    /// Returns all access rules, sorted by number.
    pub fn list_rules(&self) -> Result<Vec<Arc<RuleRow>>, Error> {
        let call = self.caller.start(Verb::ListRules, "")?;
        call.finish(Ok(self.caller.auth.rules()))
    }
}

/// Formats the changed fields for the audit log.
fn user_change(change: &UserChange) -> String {
    let fields = [
        change.password.as_ref().map(|_| "password=changed".to_owned()),
        change.roles.as_ref().map(|roles| format!("roles={roles:?}")),
        change.disabled.map(|disabled| format!("disabled={disabled}")),
        change.quota.as_ref().map(|quota| format!("quota={quota:?}")),
    ];
    fields.into_iter().flatten().collect::<Vec<_>>().join(" ")
}
