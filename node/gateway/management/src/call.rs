//! One request: who makes it, and what their tags let them see. Every change is made in their own
//! session, which checks their rights.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::{Method, StatusCode, Uri};
use kontiki_amqp::topology::VirtualHost;
use kontiki_broker::{Broker, Client, Component, Listener, Protocol, Session, host};
use percent_encoding::percent_decode_str;

use crate::Port;
use crate::answer::{Failure, Result};

pub(crate) type Query = BTreeMap<String, String>;

/// The tags of RabbitMQ's users are roles here.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Tag {
    Management,
    Policymaker,
    Monitoring,
    Administrator,
}

impl Tag {
    /// Its name in refusals, and the roles that include it.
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
    /// For the audit log.
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    /// The header `X-Reason`.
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

    /// Refuses a user without the tag.
    pub(crate) fn needs(&self, tag: Tag) -> Result<()> {
        if self.has(tag) {
            return Ok(());
        }
        // The route `auth/hash_password` has a password in its path.
        let path = self.uri.path();
        let is_secret = percent_decode_str(path).decode_utf8_lossy().contains("hash_password");
        let path = if is_secret { "/api/auth/hash_password" } else { path };
        self.session.audit_refusal(self.method.as_str(), "path", path);
        Err(Failure::new(StatusCode::UNAUTHORIZED, format!("Not {} user", tag.roles().0)))
    }

    /// Refuses if this node's catalog may be out of date: an answer could omit something.
    pub(crate) fn require_current(&self) -> Result<()> {
        Ok(self.session.require_current_catalog()?)
    }

    /// Whether a parameter of the query is `true`.
    pub(crate) fn asks(&self, name: &str) -> bool {
        self.query.get(name).is_some_and(|value| value == "true")
    }

    pub(crate) fn host(&self, name: &str) -> Result<VirtualHost> {
        Ok(VirtualHost::open(&self.broker, self.session.clone(), name)?)
    }

    /// A virtual host, only to show what is declared in it.
    pub(crate) fn viewed(&self, name: &str) -> Result<VirtualHost> {
        Ok(VirtualHost::open(&self.broker, self.viewer(), name)?)
    }

    /// The same for the virtual host that is named, or for all that the user sees.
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

    /// A session that sees everything. Nothing is changed in it.
    pub(crate) fn unrestricted(&self) -> Session {
        self.broker.session(Listener::own(Protocol::Amqp), Client::anonymous())
    }

    /// Users with the tag `monitoring` see names and counts of every virtual host.
    fn viewer(&self) -> Session {
        if self.has(Tag::Monitoring) { self.unrestricted() } else { self.session.clone() }
    }
}
