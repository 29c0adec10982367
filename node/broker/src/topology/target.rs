//! Resolves the destinations of bindings to names.

use kontiki_access::{Client, Kind, Right};
use kontiki_queues::exchanges::BindingTarget;
use kontiki_state::catalog::{Catalog, Destination};

/// The destination of a binding, by name.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    kind: Kind,
    pub(super) name: &'a str,
}

impl<'a> Target<'a> {
    /// Returns `None` if the queue or topic was just deleted.
    pub(super) fn of(catalog: &'a Catalog, destination: &'a Destination) -> Option<Self> {
        Some(match destination {
            Destination::Queue(id) => {
                let topic = catalog.topic(*id)?;
                let kind = if topic.queue.is_some() { Kind::Queue } else { Kind::Topic };
                Self { kind, name: &topic.name }
            }
            Destination::Exchange(name) => Self { kind: Kind::Exchange, name },
            Destination::Suspended(name) => Self { kind: Kind::Queue, name },
        })
    }

    pub(super) fn is_visible(self, client: &Client) -> bool {
        client.allowed(Right::Describe, self.kind, self.name)
    }

    pub(super) fn to_binding_target(self) -> BindingTarget {
        let name = self.name.to_owned();
        if self.kind == Kind::Exchange {
            BindingTarget::Exchange(name)
        } else if self.kind == Kind::Topic {
            BindingTarget::Topic(name)
        } else {
            BindingTarget::Queue(name)
        }
    }
}
