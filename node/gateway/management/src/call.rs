//! One request: who makes it, and what their tags let them see. Every change is made in their own
//! session, which checks their rights.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::StatusCode;
use kontiki_amqp::topology::VirtualHost;
use kontiki_broker::{Broker, Client, Component, Listener, Protocol, Session, host};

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

pub(crate) struct Call {
    pub(crate) broker: Broker,
    pub(crate) session: Session,
    pub(crate) ports: Arc<[Port]>,
    pub(crate) query: Query,
    /// The header `X-Reason`.
    pub(crate) reason: Option<String>,
}

impl Call {
    pub(crate) fn user(&self) -> &str {
        self.session.client().principal().name()
    }

    pub(crate) fn needs(&self, tag: Tag) -> Result<()> {
        let (name, roles): (&str, &[&str]) = match tag {
            Tag::Management => ("management", &["management", "policymaker", "monitoring"]),
            Tag::Policymaker => ("policymaker", &["policymaker"]),
            Tag::Monitoring => ("monitor", &["monitoring"]),
            Tag::Administrator => ("administrator", &[]),
        };
        let client = self.session.client();
        if client.may_do_everything() || client.roles().iter().any(|it| roles.contains(&&**it)) {
            return Ok(());
        }
        Err(Failure::new(StatusCode::UNAUTHORIZED, format!("Not {name} user")))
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
        match self.needs(Tag::Monitoring) {
            Ok(()) => self.unrestricted(),
            Err(_) => self.session.clone(),
        }
    }
}
