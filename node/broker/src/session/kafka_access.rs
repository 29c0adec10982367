//! Kafka's ACLs, SCRAM credentials and client quotas. The calls have the permissions, audit entries
//! and metrics of the corresponding calls for rules and users.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_access::{
    Acl, ClientQuota, EntityName, QuotaEntity, RateChange, RateLimit, ScramChange, ScramUser,
    Traffic, format_acl,
};
use kontiki_base::Error;
use kontiki_shards::boxed;

use crate::counters::Verb;
use crate::session::Session;
use crate::session::audit::Call;

impl Session {
    /// Returns all ACLs, including the rules that ACLs can express, sorted by resource.
    pub fn list_acls(&self) -> Result<BTreeSet<Acl>, Error> {
        let call = self.caller.start(Verb::ListRules, "")?;
        call.finish(Ok(self.caller.auth.acls()))
    }

    /// Creates ACLs. Returns a result for each.
    #[boxed]
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<Vec<Result<(), Error>>, Error> {
        let call = self.call_on_acls(Verb::AddRule, acls);
        let call = call.ensure(self.caller.check(Verb::AddRule, ""))?;
        let results = self.caller.auth.create_acls(acls).await;
        call.finish_all(Ok(results))
    }

    /// Deletes the ACLs that `matches` selects, and returns them.
    pub async fn delete_acls(&self, matches: impl Fn(&Acl) -> bool) -> Result<Vec<Acl>, Error> {
        let checked = self.caller.check(Verb::DeleteRule, "");
        let all = if checked.is_ok() { self.caller.auth.acls() } else { BTreeSet::new() };
        let acls: Vec<Acl> = all.into_iter().filter(matches).collect();
        let call = self.call_on_acls(Verb::DeleteRule, &acls).ensure(checked)?;
        let result = self.caller.auth.delete_acls(&acls).await;
        call.finish(result.map(|()| acls))
    }

    /// Starts a call with an audit entry for each ACL, or with one entry if there is none.
    fn call_on_acls(&self, verb: Verb, acls: &[Acl]) -> Call<'_> {
        if acls.is_empty() {
            return Call::new(&self.caller, verb, "", String::new);
        }
        Call::for_objects(&self.caller, verb, acls.iter().map(|acl| ("", format_acl(acl))))
    }

    /// Returns the users that have SCRAM credentials, sorted by name.
    pub fn list_scram_users(&self) -> Result<Vec<ScramUser>, Error> {
        let call = self.caller.start(Verb::ListUsers, "")?;
        call.finish(Ok(self.caller.auth.scram_users()))
    }

    /// Sets or deletes SCRAM credentials of a user, and creates the user if necessary.
    ///
    /// # Errors
    /// The name or a credential is invalid, a credential to delete does not exist, or the catalog
    /// is unavailable.
    #[boxed]
    pub async fn alter_scram(&self, user: String, changes: Vec<ScramChange>) -> Result<(), Error> {
        let detail = || {
            let each = changes.iter().map(|(hash, password)| {
                format!("{hash}={}", if password.is_some() { "changed" } else { "deleted" })
            });
            each.collect::<Vec<_>>().join(" ")
        };
        let mut call = self.caller.start_with(Verb::AlterUser, &user, detail)?;
        if changes.iter().any(|(_, password)| password.is_some()) {
            call = call.ensure(self.caller.client.may_create_credentials(&user))?;
        }
        let result = self.caller.auth.alter_scram(user, changes).await;
        call.finish(result)
    }

    /// Returns all client quotas.
    ///
    /// # Errors
    /// The client lacks permission to list users.
    pub fn list_client_quotas(&self) -> Result<Vec<Arc<ClientQuota>>, Error> {
        let call = self.caller.start_on_configs(Verb::ListUsers, "", String::new)?;
        call.finish(Ok(self.caller.auth.client_quotas()))
    }

    /// Changes the rates of a client quota, or only validates the change.
    #[boxed]
    pub async fn alter_client_quota(
        &self,
        entity: QuotaEntity,
        changes: Vec<RateChange>,
        validate_only: bool,
    ) -> Result<(), Error> {
        let user = match &entity.user {
            EntityName::Named(name) => name.as_str(),
            EntityName::Absent | EntityName::Default => "",
        };
        let detail = || format!("{entity:?} bytes_per_s={changes:?} validate_only={validate_only}");
        let call = self.caller.start_on_configs(Verb::AlterUser, user, detail)?;
        let result = self.caller.auth.alter_client_quota(entity, changes, validate_only).await;
        call.finish(result)
    }

    /// Returns the rate limit that client quotas impose on this client when it uses `client_id`.
    pub fn rate_limit(&self, client_id: &str, traffic: Traffic) -> Option<Arc<RateLimit>> {
        self.caller.auth.rate_limit(&self.caller.client, client_id, traffic)
    }
}
