//! Manages Kafka's ACLs, SCRAM credentials and client quotas.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use kontiki_base::{Code, Error, Kind as ErrorKind};
use kontiki_shards::boxed;
use kontiki_state::catalog::Command;
use kontiki_state::catalog::access::{
    Kind, PRINCIPAL_BYTES_MAX, Rights, RuleSubject, ScramHash, ScramKeys,
};
use kontiki_state::catalog::client_quota::{
    ClientQuota, EntityName, QuotaEntity, RateChange, Traffic,
};
use kontiki_state::catalog::kafka::{Acl, KafkaCommand};

use crate::authenticator::Authenticator;
use crate::client::{Client, Principal};
use crate::password::Scheme;
use crate::rate_limit::RateLimit;
use crate::roles::{LoginKind, certificate_user};
use crate::{acls, admin, rules};

/// Kafka's name for the user of an unauthenticated client.
pub const ANONYMOUS: &str = "ANONYMOUS";
/// Maximum number of ACLs in one command.
const COMMAND_ACLS_MAX: usize = 500;
/// The iteration counts that Kafka accepts. The maximum bounds the cost of a login with the
/// password itself, for which the node runs PBKDF2.
const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;
/// The accepted lengths of a salt, in bytes.
const SALT_BYTES: RangeInclusive<usize> = 1..=512;

/// A password that the client has hashed. Not `Debug`, because it suffices to log in.
#[derive(Clone)]
pub struct SaltedPassword {
    /// The PBKDF2 iteration count.
    pub iterations: u32,
    /// The salt.
    pub salt: Vec<u8>,
    /// The result of PBKDF2.
    pub salted: Vec<u8>,
}

/// A new SCRAM credential; `None` deletes the existing one.
pub type ScramChange = (ScramHash, Option<SaltedPassword>);

/// A user name, and the iteration count of each of its SCRAM credentials.
pub type ScramUser = (String, Vec<(ScramHash, u32)>);

impl SaltedPassword {
    fn into_keys(self, hash: ScramHash) -> Result<ScramKeys, Error> {
        let Self { iterations, salt, salted } = self;
        let scheme = Scheme::of(hash);
        if !ITERATIONS.contains(&iterations) {
            let expected = format!("{} to {}", ITERATIONS.start(), ITERATIONS.end());
            return Err(Error::invalid("iterations", iterations, &expected));
        }
        if !SALT_BYTES.contains(&salt.len()) {
            let expected = format!("{} to {} bytes", SALT_BYTES.start(), SALT_BYTES.end());
            return Err(Error::invalid("salt length", salt.len(), &expected));
        }
        // Kafka accepts a length other than that of the hash, although no password matches it.
        if salted.is_empty() {
            let expected = format!("{} bytes for {hash}", scheme.hash.output_len());
            return Err(Error::invalid("salted password length", salted.len(), &expected));
        }
        Ok(scheme.keys_of_salted(&salted, salt, iterations))
    }
}

impl Authenticator {
    /// Returns all ACLs, including the rules that ACLs can express, sorted by resource.
    pub fn acls(&self) -> BTreeSet<Acl> {
        self.access().rules().flat_map(|row| row.acls()).collect()
    }

    /// Creates ACLs. Returns a result for each.
    #[boxed]
    pub async fn create_acls(&self, acls: &[Acl]) -> Vec<Result<(), Error>> {
        let mut results: Vec<_> = acls.iter().map(|acl| self.check_acl(acl)).collect();
        // Store the denials first, so that a request never grants more than it says, even briefly
        // or if a later command fails.
        let mut valid: Vec<usize> = (0..acls.len()).filter(|at| results[*at].is_ok()).collect();
        valid.sort_by_key(|at| acls[*at].allow);
        valid.iter().for_each(|at| crate::rules::log_warning(&acls[*at].rule(Rights::default())));
        let mut outcome = Ok(());
        for chunk in valid.chunks(COMMAND_ACLS_MAX) {
            if outcome.is_ok() {
                let chunk = chunk.iter().map(|at| acls[*at].clone()).collect();
                outcome = self.propose_kafka(KafkaCommand::CreateAcls(chunk)).await;
            }
            chunk.iter().for_each(|at| results[*at].clone_from(&outcome));
        }
        results
    }

    /// Rejects an ACL that is invalid, or that denies something and would not be enforced.
    pub fn check_acl(&self, acl: &Acl) -> Result<(), Error> {
        acls::check(acl, self.node().feature_level())?;
        if acl.allow {
            return Ok(());
        }
        let is_anonymous = match &acl.subject {
            RuleSubject::User(name) => name == ANONYMOUS,
            RuleSubject::Role(_) | RuleSubject::AllUsers => true,
        };
        if is_anonymous && !self.is_enabled() {
            let detail = "an ACL cannot restrict unauthenticated clients: set access.enabled first";
            return Err(Error::new(ErrorKind::Conflict, Code::ACCESS_DISABLED, detail));
        }
        if acl.kind == Kind::Cluster {
            return Ok(());
        }
        let rule = acl.rule(Rights::ALL);
        let exists = || self.node().catalog.read(|catalog| rules::matches_existing(&rule, catalog));
        rules::check_effect(&rule, exists)
    }

    /// Deletes ACLs.
    ///
    /// # Errors
    /// The catalog is unavailable. Some ACLs may be deleted then.
    #[boxed]
    pub async fn delete_acls(&self, acls: &[Acl]) -> Result<(), Error> {
        // Delete the denials last, so that no permission appears in between.
        let mut acls = acls.to_vec();
        acls.sort_by_key(|acl| !acl.allow);
        for chunk in acls.chunks(COMMAND_ACLS_MAX) {
            self.propose_kafka(KafkaCommand::DeleteAcls(chunk.to_vec())).await?;
        }
        Ok(())
    }

    /// Returns the users that have SCRAM credentials, sorted by name.
    pub fn scram_users(&self) -> Vec<ScramUser> {
        let access = self.access();
        let users = access.users_after("").filter_map(|user| {
            let password = user.password.as_ref()?;
            let iterations =
                |hash: &ScramHash| Some((*hash, password.scram_keys(*hash)?.iterations));
            let credentials: Vec<_> = ScramHash::ALL.iter().filter_map(iterations).collect();
            (!credentials.is_empty()).then(|| (user.name.clone(), credentials))
        });
        users.collect()
    }

    /// Sets or deletes SCRAM credentials of a user, and creates the user if necessary.
    ///
    /// # Errors
    /// The name or a credential is invalid, a credential to delete does not exist, or the catalog
    /// is unavailable.
    #[boxed]
    pub async fn alter_scram(&self, user: String, changes: Vec<ScramChange>) -> Result<(), Error> {
        acls::check_user(&user)?;
        self.check_not_in_file(&user)?;
        if changes.iter().any(|(_, password)| password.is_some()) {
            admin::check_password_owner(&user)?;
        }
        let mut keys = Vec::with_capacity(changes.len());
        for (hash, password) in changes {
            keys.push((hash, password.map(|password| password.into_keys(hash)).transpose()?));
        }
        self.propose_kafka(KafkaCommand::AlterScram { user: user.clone(), changes: keys }).await?;
        if self.access().user(&user).is_some() {
            return Ok(());
        }
        // The user was deleted with its last credential. As in Kafka, its ACLs remain.
        let rules = self.allow_rules(&user).into_iter().filter(|row| row.acl.is_none());
        self.delete_rules(rules.collect()).await
    }

    /// Returns all client quotas.
    pub fn client_quotas(&self) -> Vec<Arc<ClientQuota>> {
        self.access().client_quotas().values().cloned().collect()
    }

    /// Changes the rates of a client quota, or only validates the change.
    #[boxed]
    pub async fn alter_client_quota(
        &self,
        entity: QuotaEntity,
        changes: Vec<RateChange>,
        validate_only: bool,
    ) -> Result<(), Error> {
        if let EntityName::Named(user) = &entity.user {
            acls::check_user(user)?;
        }
        if let EntityName::Named(id) = &entity.client_id
            && !(1..=PRINCIPAL_BYTES_MAX).contains(&id.len())
        {
            let expected = format!("1 to {PRINCIPAL_BYTES_MAX} bytes");
            return Err(Error::invalid("client id length", id.len(), &expected));
        }
        if validate_only {
            return Ok(());
        }
        self.propose_kafka(KafkaCommand::AlterClientQuota { entity, changes }).await
    }

    /// Returns the rate limit that client quotas impose on a Kafka client, if any.
    pub fn rate_limit(
        &self,
        client: &Client,
        client_id: &str,
        traffic: Traffic,
    ) -> Option<Arc<RateLimit>> {
        let is_unused = self.node().catalog.read(|it| it.access().client_quotas().is_empty());
        if is_unused || client.is_file_administrator() {
            return None;
        }
        let user = match client.principal() {
            Principal::Anonymous => ANONYMOUS,
            Principal::User(name) => &**name,
        };
        let access = self.access();
        let quotas = access.client_quotas();
        let has_quota = |name: &String| {
            let user = EntityName::Named(name.clone());
            let first = QuotaEntity { user: user.clone(), client_id: EntityName::Absent };
            quotas.range(first..).next().is_some_and(|(entity, _)| entity.user == user)
        };
        let own = (client.identity.kind == LoginKind::Certificate).then(|| certificate_user(user));
        let own = own.filter(has_quota);
        self.rate_limits().find(quotas, traffic, (own.as_deref().unwrap_or(user), client_id))
    }

    async fn propose_kafka(&self, command: KafkaCommand) -> Result<(), Error> {
        // Boxed, to keep the futures of the callers small.
        Box::pin(self.propose_change(Command::Kafka(Box::new(command)))).await
    }
}
