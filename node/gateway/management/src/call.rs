//! The context of one request: the user, and what their tags allow them to see. All changes go
//! through the user's own session, which checks permissions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::{Method, StatusCode, Uri};
use kontiki_amqp::topology::{Hosts, VirtualHost};
use kontiki_broker::{Broker, Client, Component, Listener, Protocol, Session, host};
use percent_encoding::percent_decode_str;

use crate::Port;
use crate::response::{ApiError, Result};

pub(crate) type Query = BTreeMap<String, String>;

/// RabbitMQ user tags, which map to roles.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Tag {
    Management,
    Policymaker,
    Monitoring,
    Administrator,
}

impl Tag {
    /// Returns the tag's name in error texts, and the roles that grant it.
    fn roles(self) -> (&'static str, &'static [&'static str]) {
        match self {
            Self::Management => ("management", &["management", "policymaker", "monitoring"]),
            Self::Policymaker => ("policymaker", &["policymaker"]),
            Self::Monitoring => ("monitor", &["monitoring"]),
            Self::Administrator => ("administrator", &[]),
        }
    }
}

pub(crate) struct RequestContext {
    pub(crate) broker: Broker,
    pub(crate) hosts: Hosts,
    pub(crate) session: Session,
    pub(crate) ports: Arc<[Port]>,
    pub(crate) query: Query,
    /// HTTP method and URI, for the audit log.
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    /// Value of the `X-Reason` header.
    pub(crate) reason: Option<String>,
}

impl RequestContext {
    pub(crate) fn user(&self) -> &str {
        self.session.client().principal().name()
    }

    pub(crate) fn has_tag(&self, tag: Tag) -> bool {
        let (client, (_, roles)) = (self.session.client(), tag.roles());
        client.may_do_everything() || client.roles().iter().any(|it| roles.contains(&&**it))
    }

    /// Fails with 401 unless the user has the tag.
    pub(crate) fn require_tag(&self, tag: Tag) -> Result<()> {
        if self.has_tag(tag) {
            return Ok(());
        }
        // Keep the password in the path of `auth/hash_password` out of the audit log.
        let path = self.uri.path();
        let is_secret = percent_decode_str(path).decode_utf8_lossy().contains("hash_password");
        let path = if is_secret { "/api/auth/hash_password" } else { path };
        self.session.audit_denial(self.method.as_str(), "path", path);
        Err(ApiError::new(StatusCode::UNAUTHORIZED, format!("Not {} user", tag.roles().0)))
    }

    /// Fails if this node's catalog may be stale, because a response could then be incomplete.
    pub(crate) fn require_current(&self) -> Result<()> {
        Ok(self.session.require_current_catalog()?)
    }

    /// Whether a query parameter is `true`.
    pub(crate) fn query_flag(&self, name: &str) -> bool {
        self.query.get(name).is_some_and(|value| value == "true")
    }

    pub(crate) fn host(&self, name: &str) -> Result<VirtualHost> {
        Ok(self.hosts.open(&self.broker, self.session.clone(), name)?)
    }

    /// Opens a virtual host for reading only.
    pub(crate) fn readable_host(&self, name: &str) -> Result<VirtualHost> {
        Ok(self.hosts.open(&self.broker, self.read_session(), name)?)
    }

    /// Opens the named virtual host for reading, or all that the user can see.
    pub(crate) fn readable_hosts(&self, name: Option<&str>) -> Result<Vec<VirtualHost>> {
        if let Some(name) = name {
            return Ok(vec![self.readable_host(name)?]);
        }
        self.require_current()?;
        let viewer = self.read_session();
        let rows = viewer.parameters(Component::Host, None);
        let default = viewer.client().may_access_host(host::DEFAULT).then_some(host::DEFAULT);
        let names: BTreeSet<&str> = rows.iter().map(|row| &*row.key.host).chain(default).collect();
        names.into_iter().map(|name| self.readable_host(name)).collect()
    }

    /// Returns a session without access restrictions. Must be used only for reads.
    pub(crate) fn unrestricted(&self) -> Session {
        self.broker.session(Listener::unnamed(Protocol::Amqp), Client::anonymous())
    }

    /// Returns the session for reads. It is unrestricted for users with the `monitoring` tag, who
    /// may see every virtual host.
    fn read_session(&self) -> Session {
        if self.has_tag(Tag::Monitoring) { self.unrestricted() } else { self.session.clone() }
    }
}
