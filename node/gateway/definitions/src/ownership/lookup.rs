//! Finds the owner of a stored object, for the console.

use kontiki_broker::Session;
use kontiki_broker::access::RuleRow;
use kontiki_broker::topology::Edge;

use super::{Claim, key_of, record_name};
use crate::edit::Object as _;
use crate::kinds::binding::Binding;
use crate::kinds::rule::Rule;

/// An object that a file can own.
#[derive(Clone, Copy)]
pub enum Owned<'a> {
    /// A topic or event store.
    Topic(&'a str),
    /// A queue.
    Queue(&'a str),
    /// An exchange.
    Exchange(&'a str),
    /// A binding.
    Binding(&'a Edge),
    /// A subscription that is not a feed.
    Subscription(&'a str),
    /// A feed.
    Feed(&'a str),
    /// The settings of a subject.
    Subject(&'a str),
    /// A version of a subject.
    Schema(&'a str, u32),
    /// A subject's converter, from one label to another.
    Converter(&'a str, &'a str, &'a str),
    /// A role.
    Role(&'a str),
    /// A rule or Kafka ACL.
    Rule(&'a RuleRow),
    /// A user's permission in a virtual host.
    Permission(&'a str, &'a str),
}

impl Owned<'_> {
    /// Returns the name of the owner. Only administrators get it, as only they can read a plan.
    pub fn owner(self, session: &Session) -> Option<String> {
        let may_see = session.client().may_do_everything();
        let key = may_see.then(|| key_of(record_name(&self.title())))?;
        Claim::of(&*session.parameter(&key)?).map(|it| it.owner)
    }

    /// Returns the title of the object's definition. Titles are stored, so they never change.
    fn title(self) -> String {
        match self {
            Self::Topic(name) => format!("topic {name}"),
            Self::Queue(name) => format!("queue {name}"),
            Self::Exchange(name) => format!("exchange {name}"),
            Self::Binding(edge) => format!("binding {}", Binding::of_edge(edge).identity()),
            Self::Subscription(name) => format!("subscription {name}"),
            Self::Feed(name) => format!("feed {name}"),
            Self::Subject(name) => format!("subject settings of {name:?}"),
            Self::Schema(name, version) => format!("schema {name} version {version}"),
            Self::Converter(name, from, to) => format!("converter {name} from {from:?} to {to:?}"),
            Self::Role(name) => format!("role {name}"),
            Self::Rule(row) => format!("rule {}", Rule::of(row).identity()),
            Self::Permission(user, host) => format!("parameter permission {user:?} in {host:?}"),
        }
    }
}
