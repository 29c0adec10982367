//! Somebody who was let in.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use kontiki_shards::{Code, Error, Kind as ErrorKind};
use kontiki_state::catalog::access::{Kind, Names, Right, Rights, Rule, Who};

use crate::Usage;
use crate::credential::Credential;
use crate::door::{Door, Login};
use crate::grants::Grants;

/// Who a client is.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Principal {
    /// Somebody who didn't have to say.
    Anonymous,
    /// A user of the cluster, or somebody for whom a certificate or a token vouches.
    User(Arc<str>),
}

impl Principal {
    /// The name, in logs and errors.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Anonymous => "anonymous",
            Self::User(name) => name,
        }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// What is the same for all connections of somebody.
#[derive(Debug, Clone)]
pub(crate) struct Known {
    pub(crate) principal: Principal,
    /// When the user was created, if the catalog has them.
    pub(crate) created_ms: Option<i64>,
    /// Those that a token has named; others are in the catalog.
    pub(crate) told_roles: Vec<String>,
    /// All of them.
    pub(crate) roles: Vec<String>,
    pub(crate) grants: Grants,
    pub(crate) usage: Option<Arc<Usage>>,
}

/// Somebody who was let in, with what they may do. Cheap to clone.
#[derive(Clone)]
pub struct Client {
    pub(crate) known: Arc<Known>,
    pub(crate) from: Option<IpAddr>,
    /// Who let them in; nobody, where nobody has to say who they are.
    pub(crate) door: Option<Door>,
    /// `None` for an anonymous client. Its rights exclude those added by [`Client::with_right`].
    pub(crate) login: Option<Arc<Login>>,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Client({} from {:?})", self.known.principal, self.from)
    }
}

impl Client {
    /// Somebody who didn't have to say who they are, and may do everything.
    #[must_use]
    pub fn anonymous() -> Self {
        let known = Known {
            principal: Principal::Anonymous,
            created_ms: None,
            told_roles: Vec::new(),
            roles: Vec::new(),
            grants: Grants::everything(),
            usage: None,
        };
        Self { known: Arc::new(known), from: None, door: None, login: None }
    }

    /// Who they are.
    #[must_use]
    pub fn principal(&self) -> &Principal {
        &self.known.principal
    }

    /// Their roles.
    #[must_use]
    pub fn roles(&self) -> &[String] {
        &self.known.roles
    }

    /// What they take of this node, where that is limited.
    #[must_use]
    pub fn usage(&self) -> Option<&Arc<Usage>> {
        self.known.usage.as_ref()
    }

    /// Where they connect from, as far as that is known.
    #[must_use]
    pub fn from(&self) -> Option<IpAddr> {
        self.from
    }

    /// Whether there is nothing that would be refused.
    #[must_use]
    pub fn may_do_everything(&self) -> bool {
        self.known.grants.is_everything()
    }

    /// Whether something may be done with a thing.
    #[must_use]
    pub fn allowed(&self, right: Right, kind: Kind, name: &str) -> bool {
        self.known.grants.allow(right, kind, name)
    }

    /// The same as a refusal. It is the same whether there is such a thing or not.
    ///
    /// # Errors
    /// Denied.
    pub fn may(&self, right: Right, kind: Kind, name: &str) -> Result<(), Error> {
        if self.allowed(right, kind, name) {
            // Operators need the cluster's health most when a node is cut off.
            let is_diagnosis = (right, kind) == (Right::Describe, Kind::Cluster);
            return if is_diagnosis { Ok(()) } else { self.require_current_rights() };
        }
        if self.door.as_ref().is_some_and(|door| !door.is_sure()) {
            return Err(Error::not_caught_up());
        }
        let who = &self.known.principal;
        let thing = match kind {
            Kind::Cluster => "the cluster".to_owned(),
            Kind::Access => "users, roles and rules".to_owned(),
            Kind::Topic | Kind::Queue | Kind::Exchange | Kind::Subscription | Kind::Group => {
                format!("{kind} {name:?}")
            }
        };
        let detail = format!(
            "{who} may not {right} {thing}: an administrator can permit it with `kontiki rule \
             allow`"
        );
        Err(Error::new(ErrorKind::Denied, Code::NOT_PERMITTED, detail))
    }

    /// Refuses if this node may have missed a change of the client's rights.
    ///
    /// # Errors
    /// Unavailable.
    pub fn require_current_rights(&self) -> Result<(), Error> {
        match &self.door {
            Some(door) if !door.is_sure() && !self.is_file_administrator() => {
                Err(Error::not_caught_up())
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Completes when [`require_current_rights`](Self::require_current_rights) begins to fail.
    pub async fn rights_unknown(&self) {
        match &self.door {
            Some(door) if !self.is_file_administrator() => {
                door.node().catalog.lease_expired().await;
            }
            Some(_) | None => std::future::pending().await,
        }
    }

    /// This user's rights do not come from the catalog.
    fn is_file_administrator(&self) -> bool {
        matches!(self.credential(), Some(Credential::FilePassword(_)))
    }

    /// The same client for one request, with a right that a thing's own policy gives. A rule that
    /// denies it still wins.
    #[must_use]
    pub fn with_right(&self, right: Right, kind: Kind, name: &str) -> Self {
        let mut known = Known::clone(&self.known);
        known.grants.add(&Rule {
            who: Who::Everybody,
            allow: true,
            rights: Rights::of(&[right]),
            kind: Some(kind),
            names: Names::Exactly(name.to_owned()),
        });
        Self { known: Arc::new(known), ..self.clone() }
    }

    /// Whether the client logged in with the password of a cluster user.
    #[must_use]
    pub fn used_password(&self) -> bool {
        matches!(self.credential(), Some(Credential::Password { .. }))
    }

    /// Checks that the client may give `user` a password or access key, which never expires.
    ///
    /// # Errors
    /// Denied: it is that user, and logged in with a credential that expires.
    pub fn may_create_credentials(&self, user: &str) -> Result<(), Error> {
        if user != self.known.principal.name() {
            return Ok(());
        }
        let used = match self.credential() {
            Some(Credential::Token { .. }) => "token",
            Some(Credential::Certificate) => "certificate",
            Some(
                Credential::FilePassword(_)
                | Credential::Password { .. }
                | Credential::AccessKey { .. },
            )
            | None => return Ok(()),
        };
        let detail = format!(
            "{} may not create their own password or access key with a {used}, which expires: ask \
             another administrator",
            self.known.principal
        );
        Err(Error::new(ErrorKind::Denied, Code::NOT_PERMITTED, detail))
    }

    fn credential(&self) -> Option<&Credential> {
        self.login.as_ref().map(|login| &*login.credential)
    }

    /// Whether the login is still valid, with the same rights. Cheap while no user, role or rule
    /// changes.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.door.as_ref().is_none_or(|door| door.is_current(self))
    }

    /// The same client with its current rights.
    ///
    /// # Errors
    /// The user is locked or deleted, or the credential has expired or was deleted or replaced.
    pub fn refreshed(&self) -> Result<Self, Error> {
        self.door.as_ref().map_or_else(|| Ok(self.clone()), |door| door.refreshed(self))
    }

    /// Resolves when [`Client::is_current`] becomes false: streams have to end then.
    pub async fn changed(&self) {
        match &self.door {
            Some(door) => door.changed(self).await,
            None => std::future::pending().await,
        }
    }
}
