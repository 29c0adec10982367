//! An authenticated client, and authorization checks on its requests.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use kontiki_base::{Code, Error, Kind as ErrorKind};
use kontiki_state::catalog::FeedOwner;
use kontiki_state::catalog::access::{
    ADMINISTRATOR, Kind, ResourceNames, Right, Rights, Rule, RuleRow, RuleSubject,
};

use crate::Usage;
use crate::authenticator::{Authenticator, Login};
use crate::claims::{DENY_ONLY, OTHER_USER, TOKEN, UNKNOWN_ROLES};
use crate::credential::Credential;
use crate::grants::{Grants, applies_to};
use crate::roles::{self, CERTIFICATE, LoginKind, certificate_user};

/// The identity under which a client acts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Principal {
    /// An unauthenticated client, when authentication is disabled.
    Anonymous,
    /// A named user. It is either defined in the cluster, or identified by a certificate or token.
    User(Arc<str>),
}

impl Principal {
    /// Returns the name used in logs and errors.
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

/// A principal with its roles, grants and quota usage, shared by all of its connections.
#[derive(Debug, Clone)]
pub(crate) struct Identity {
    pub(crate) principal: Principal,
    /// The time at which the user was created; `None` if the user is not defined in the catalog.
    pub(crate) created_ms: Option<i64>,
    pub(crate) kind: LoginKind,
    /// The result of [`roles::resolve`].
    pub(crate) roles: Vec<String>,
    pub(crate) grants: Grants,
    pub(crate) usage: Option<Arc<Usage>>,
}

/// An authenticated or anonymous client and its permissions. Cheap to clone.
#[derive(Clone)]
pub struct Client {
    pub(crate) identity: Arc<Identity>,
    pub(crate) from: Option<IpAddr>,
    /// The authenticator that verified the client's credentials, or `None` if authentication is
    /// disabled.
    pub(crate) auth: Option<Authenticator>,
    /// The client's credential and permissions as of its login, unaffected by
    /// [`Client::with_right`]. `None` for an anonymous client.
    pub(crate) login: Option<Arc<Login>>,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Client({} from {:?})", self.identity.principal, self.from)
    }
}

impl Client {
    /// Returns an anonymous client with all permissions, for use when authentication is disabled.
    pub fn anonymous() -> Self {
        let identity = Identity {
            principal: Principal::Anonymous,
            created_ms: None,
            kind: LoginKind::Password,
            roles: Vec::new(),
            grants: Grants::everything(),
            usage: None,
        };
        Self { identity: Arc::new(identity), from: None, auth: None, login: None }
    }

    /// Returns the client's principal.
    pub fn principal(&self) -> &Principal {
        &self.identity.principal
    }

    /// Returns the client's effective roles.
    pub fn roles(&self) -> &[String] {
        &self.identity.roles
    }

    /// Returns the roles that are shown to the client: all but the marker of a certificate.
    pub fn listed_roles(&self) -> Vec<String> {
        self.roles().iter().filter(|role| *role != CERTIFICATE).cloned().collect()
    }

    /// Returns the name of the user whose rights the client has. `None` for a token or certificate
    /// that only has the name of a user, and is somebody else.
    pub fn user(&self) -> Option<&str> {
        (!roles::has(self.roles(), OTHER_USER)).then(|| self.principal().name())
    }

    /// Returns the name with which a client that logged in as `name` may sign its messages. It is
    /// another one if the client is not that [`user`](Self::user).
    pub fn user_id(&self, name: &str) -> String {
        self.user().map_or_else(|| format!("{OTHER_USER} {name}"), |_| name.to_owned())
    }

    /// Whether a denial for `user` applies to the client.
    pub fn is_named(&self, user: &str) -> bool {
        roles::is_named(self.principal().name(), self.roles(), user)
    }

    /// Returns the stored rules and ACLs that apply to the client, sorted by number.
    pub fn rules(&self) -> Vec<Arc<RuleRow>> {
        let access = self.auth.as_ref().map(Authenticator::access).unwrap_or_default();
        let applies = |rule| applies_to(rule, self.principal().name(), self.roles());
        access.rules().filter(|row| applies(&row.rule)).cloned().collect()
    }

    /// Returns the client as the owner of a feed. `None` for an anonymous client or an
    /// administrator of the file, whose rights the catalog does not record.
    ///
    /// A token's roles grant the owner nothing, because the cluster would not learn that the
    /// provider has withdrawn them. The exception is an administrator, who could also create a feed
    /// without an owner.
    pub fn feed_owner(&self) -> Option<FeedOwner> {
        let Identity { principal, created_ms, kind, roles, .. } = &*self.identity;
        let mut own = match kind {
            LoginKind::Password if created_ms.is_none() => return None,
            LoginKind::Password | LoginKind::AccessKey => Vec::new(),
            LoginKind::Token { roles: claimed } => {
                let granted = roles.iter().filter(|role| claimed.contains(role));
                let recorded = granted.map(|role| {
                    let is_marker = role == UNKNOWN_ROLES || role.starts_with(DENY_ONLY);
                    let is_kept = is_marker || role == ADMINISTRATOR;
                    if is_kept { role.clone() } else { format!("{DENY_ONLY}{role}") }
                });
                recorded.chain([TOKEN.to_owned()]).collect()
            }
            LoginKind::Certificate => vec![CERTIFICATE.to_owned()],
        };
        own.extend(self.user().is_none().then(|| OTHER_USER.to_owned()));
        // The deletion of another user with this name must not pause the feed.
        let created_ms = created_ms.filter(|_| self.user().is_some());
        Some(FeedOwner { user: principal.name().to_owned(), roles: own, created_ms })
    }

    /// Returns the principal's quota usage on this node, or `None` if it is unlimited.
    pub fn usage(&self) -> Option<&Arc<Usage>> {
        self.identity.usage.as_ref()
    }

    /// Returns the client's IP address, if known.
    pub fn from(&self) -> Option<IpAddr> {
        self.from
    }

    /// Whether the client is authorized for every operation.
    pub fn may_do_everything(&self) -> bool {
        self.identity.grants.is_everything()
    }

    /// Whether the client has `right` on the named resource.
    pub fn allowed(&self, right: Right, kind: Kind, name: &str) -> bool {
        self.identity.grants.allow(right, kind, name)
    }

    /// Checks that the client has `right` on the named resource. The error does not reveal whether
    /// the resource exists.
    ///
    /// # Errors
    /// Permission is denied, or this node's copy of the catalog may be stale.
    pub fn may(&self, right: Right, kind: Kind, name: &str) -> Result<(), Error> {
        self.decide(self.allowed(right, kind, name), right, kind, name)
    }

    /// Whether the client has `right` on the configs of a resource. Rules do not distinguish them
    /// from the resource, but Kafka's ACLs do.
    pub fn allowed_on_configs(&self, right: Right, kind: Kind, name: &str) -> bool {
        self.identity.grants.on_configs().allow(right, kind, name)
    }

    /// Whether the client has Kafka ACLs, and may not describe the configs of a resource.
    pub fn acls_hide_configs(&self, kind: Kind, name: &str) -> bool {
        self.identity.grants.has_acls() && !self.allowed_on_configs(Right::Describe, kind, name)
    }

    /// Like [`may`](Self::may), for the configs of a resource.
    ///
    /// # Errors
    /// Permission is denied, or this node's copy of the catalog may be stale.
    pub fn may_on_configs(&self, right: Right, kind: Kind, name: &str) -> Result<(), Error> {
        self.decide(self.allowed_on_configs(right, kind, name), right, kind, name)
    }

    fn decide(&self, is_allowed: bool, right: Right, kind: Kind, name: &str) -> Result<(), Error> {
        if is_allowed {
            // Describing the cluster is allowed even with a stale catalog, so that operators can
            // inspect a node during a network partition.
            let is_diagnosis = (right, kind) == (Right::Describe, Kind::Cluster);
            return if is_diagnosis { Ok(()) } else { self.require_current_rights() };
        }
        if self.auth.as_ref().is_some_and(|auth| !auth.is_catalog_current()) {
            return Err(Error::not_caught_up());
        }
        let principal = &self.identity.principal;
        let resource = match kind {
            Kind::Cluster => "the cluster".to_owned(),
            Kind::Access => "users, roles and rules".to_owned(),
            Kind::Topic
            | Kind::Queue
            | Kind::Exchange
            | Kind::Subscription
            | Kind::Group
            | Kind::Transaction
            | Kind::Subject => {
                // A group name alone can fill a Kafka error message.
                format!("{kind} {:?}", &name[..name.floor_char_boundary(1_024)])
            }
        };
        let advice = match (self.user(), &self.identity.kind) {
            _ if self.is_denied_by_policy(right, kind, name) => {
                "a Deny in its SQS or SNS policy applies to every protocol, so an administrator \
                 must change that policy"
                    .to_owned()
            }
            (None, LoginKind::Certificate) => format!(
                "a certificate gets no rights of that user, so an administrator must allow it for \
                 user {:?}",
                certificate_user(principal.name())
            ),
            (None, _) => "a token gets no rights of a local user of its name, so log in with that \
                          user's credentials, or have an administrator allow it for a role of the \
                          token"
                .to_owned(),
            (Some(_), _) => "an administrator can allow it with `kontiki rule allow`".to_owned(),
        };
        let detail = format!("permission denied: {principal} may not {right} {resource}; {advice}");
        Err(Error::new(ErrorKind::Denied, Code::NOT_PERMITTED, detail))
    }

    /// Fails if this node may have missed a change to the client's permissions.
    ///
    /// # Errors
    /// `Unavailable`, if this node's copy of the catalog may be stale.
    pub fn require_current_rights(&self) -> Result<(), Error> {
        match &self.auth {
            Some(auth) if !auth.is_catalog_current() && !self.is_file_administrator() => {
                Err(Error::not_caught_up())
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Completes when this node's copy of the catalog may be stale, so that the client's
    /// permissions may have changed unnoticed.
    pub async fn rights_unknown(&self) {
        match &self.auth {
            Some(auth) if !self.is_file_administrator() => {
                auth.node().catalog.lease_expired().await;
            }
            Some(_) | None => std::future::pending().await,
        }
    }

    /// Whether the client is an administrator defined in a file on this node rather than in the
    /// catalog.
    pub(crate) fn is_file_administrator(&self) -> bool {
        matches!(self.credential(), Some(Credential::FilePassword(_)))
    }

    /// Returns a copy of the client with one additional permission, such as one that an SQS queue
    /// policy grants for a single request. Deny rules still take precedence.
    #[must_use]
    pub fn with_right(&self, right: Right, kind: Kind, name: &str) -> Self {
        let mut identity = Identity::clone(&self.identity);
        identity.grants.add(&Rule {
            subject: RuleSubject::AllUsers,
            allow: true,
            rights: Rights::of(&[right]),
            kind: Some(kind),
            names: ResourceNames::Exact(name.to_owned()),
        });
        Self { identity: Arc::new(identity), ..self.clone() }
    }

    /// Whether the client logged in with the password of a cluster user.
    pub fn used_password(&self) -> bool {
        matches!(self.credential(), Some(Credential::Password { .. }))
    }

    /// Checks that the client may create a password or access key for `user`. These never expire.
    ///
    /// # Errors
    /// Permission is denied if `user` is the client itself and it logged in with an expiring
    /// credential, such as a token.
    pub fn may_create_credentials(&self, user: &str) -> Result<(), Error> {
        if !self.is_named(user) {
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
            "permission denied: {} logged in with a {used}, which expires, and may not create \
             their own password or access key; ask another administrator",
            self.identity.principal
        );
        Err(Error::new(ErrorKind::Denied, Code::NOT_PERMITTED, detail))
    }

    fn credential(&self) -> Option<&Credential> {
        self.login.as_ref().map(|login| &*login.credential)
    }

    /// Whether the client's login is still valid and its permissions are unchanged. The check is
    /// cheap unless users, roles or access rules have changed.
    pub fn is_current(&self) -> bool {
        self.auth.as_ref().is_none_or(|auth| auth.is_current(self))
    }

    /// Returns the client with its current permissions.
    ///
    /// # Errors
    /// The user is disabled or deleted, or the credential has expired or was deleted or replaced.
    pub fn refreshed(&self) -> Result<Self, Error> {
        self.auth.as_ref().map_or_else(|| Ok(self.clone()), |auth| auth.refreshed(self))
    }

    /// Completes when the client's login becomes invalid or its permissions change. The client's
    /// streams must then end.
    pub async fn changed(&self) {
        match &self.auth {
            Some(auth) => auth.changed(self).await,
            None => std::future::pending().await,
        }
    }
}
