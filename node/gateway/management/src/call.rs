//! The context of one request: the user, and what their tags allow them to see. All changes go
//! through the user's own session, which checks permissions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::{Method, StatusCode, Uri};
use kontiki_amqp::topology::VirtualHost;
use kontiki_broker::{Broker, Client, Component, Listener, Protocol, Session, host};
use percent_encoding::percent_decode_str;

use crate::Port;
use crate::answer::{Failure, Result};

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

pub(crate) struct Call {
    pub(crate) broker: Broker,
    pub(crate) session: Session,
    pub(crate) ports: Arc<[Port]>,
    pub(crate) query: Query,
    /// HTTP method and URI, for the audit log.
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    /// Value of the `X-Reason` header.
    pub(crate) reason: Option<String>,
}

impl Call {
    pub(crate) fn user(&self) -> &str {
        self.session.client().principal().name()
    }

    pub(crate) fn has(&self, tag: Tag) -> bool {
        let (client, (_, roles)) = (self.session.client(), tag.roles());
        client.may_do_everything() || client.roles().iter().any(|it| roles.contains(&&**it))
    }

    /// Fails with 401 unless the user has the tag.
    pub(crate) fn needs(&self, tag: Tag) -> Result<()> {
        if self.has(tag) {
            return Ok(());
        }
        // Keep the password in the path of `auth/hash_password` out of the audit log.
        let path = self.uri.path();
        let is_secret = percent_decode_str(path).decode_utf8_lossy().contains("hash_password");
        let path = if is_secret { "/api/auth/hash_password" } else { path };
        self.session.audit_refusal(self.method.as_str(), "path", path);
        Err(Failure::new(StatusCode::UNAUTHORIZED, format!("Not {} user", tag.roles().0)))
    }

    /// Fails if this node's catalog may be stale, because a response could then be incomplete.
    pub(crate) fn require_current(&self) -> Result<()> {
        Ok(self.session.require_current_catalog()?)
    }

    /// Whether a query parameter is `true`.
    pub(crate) fn asks(&self, name: &str) -> bool {
        self.query.get(name).is_some_and(|value| value == "true")
    }

    pub(crate) fn host(&self, name: &str) -> Result<VirtualHost> {
        Ok(VirtualHost::open(&self.broker, self.session.clone(), name)?)
    }

    /// Opens a virtual host for reading only.
    pub(crate) fn viewed(&self, name: &str) -> Result<VirtualHost> {
        Ok(VirtualHost::open(&self.broker, self.viewer(), name)?)
    }

    /// Opens the named virtual host for reading, or all that the user can see.
    pub(crate) fn all_viewed(&self, name: Option<&str>) -> Result<Vec<VirtualHost>> {
        if let Some(name) = name {
            return Ok(vec![self.viewed(name)?]);
        }
        self.require_current()?;
        let viewer = self.viewer();
        let rows = viewer.parameters(Component::Host, None);
        let default = viewer.client().may_enter(host::DEFAULT).then_some(host::DEFAULT);
        let names: BTreeSet<&str> = rows.iter().map(|row| &*row.key.host).chain(default).collect();
        names.into_iter().map(|name| self.viewed(name)).collect()
    }

    /// Returns a session without access restrictions. Must be used only for reads.
    pub(crate) fn unrestricted(&self) -> Session {
        self.broker.session(Listener::own(Protocol::Amqp), Client::anonymous())
    }

    /// Returns the session for reads. Users with the `monitoring` tag see names and counts in every
    /// virtual host.
    fn viewer(&self) -> Session {
        if self.has(Tag::Monitoring) { self.unrestricted() } else { self.session.clone() }
    }
}
