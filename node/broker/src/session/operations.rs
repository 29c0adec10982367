//! Tells a user interface which operations to offer. The answers come from the table of verbs that
//! also authorizes the requests. Nothing here is counted or audited.

use kontiki_access::{Kind, Right};

use crate::counters::Verb;
use crate::session::Session;

macro_rules! operations {
    ($($(#[doc = $doc:literal])* $name:ident,)*) => {
        /// A request whose permission [`Session::can`] checks.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Operation { $($(#[doc = $doc])* $name,)* }

        impl Operation {
            fn verb(self) -> Verb {
                match self { $(Self::$name => Verb::$name,)* }
            }
        }
    };
}

operations! {
    /// See a queue's messages without leasing them.
    Peek,
    /// Receive and settle a queue's messages.
    Receive,
    /// Send to a queue.
    Send,
    /// Start or cancel a redrive from a queue.
    Redrive,
    /// Change a queue's settings.
    AlterQueue,
    /// Delete a queue or its messages.
    DeleteQueue,
    /// Read a topic's records.
    Fetch,
    /// Write to a topic.
    Produce,
    /// See a topic's settings.
    DescribeTopic,
    /// Change a topic's settings.
    AlterTopic,
    /// Add partitions to a topic.
    AddPartitions,
    /// Delete a topic or its records.
    DeleteTopic,
    /// Read the events of a store.
    ReadEvents,
    /// Read the schemas of a subject.
    GetSchemaVersion,
    /// Bind some destination to an exchange.
    Bind,
    /// Publish to an exchange.
    Publish,
    /// Delete an exchange.
    DeleteExchange,
    /// Set a group's offsets.
    ResetOffsets,
    /// Delete a group.
    DeleteGroup,
    /// Commit or abort a transaction.
    DecideTransaction,
    /// Close a client's connection.
    CloseConnection,
    /// See users, roles and rules.
    ListUsers,
    /// Change users, roles and rules.
    AlterUser,
}

impl Session {
    /// Whether the client may perform `operation` on the object `name`. The name is ignored for
    /// connections and users.
    pub fn can(&self, operation: Operation, name: &str) -> bool {
        let (verb, client) = (operation.verb(), self.client());
        let Some((right, kind)) = verb.permission() else { return true };
        if matches!(verb, Verb::DescribeTopic | Verb::AlterTopic) {
            return client.allowed_on_configs(right, kind, name);
        }
        let may_write = |kind: &Kind| client.is_granted_any(Right::Write, *kind);
        client.allowed(right, kind, name)
            && (verb != Verb::Redrive || self.check_redrive_source(verb, name).is_ok())
            && (verb != Verb::Bind
                || [Kind::Queue, Kind::Topic, Kind::Exchange].iter().any(may_write))
    }

    /// Whether the client may remove a binding from the exchange `source` to the object `name`.
    pub fn can_unbind(&self, source: &str, kind: Kind, name: &str) -> bool {
        self.client().allowed(Right::Read, Kind::Exchange, source)
            && self.client().allowed(Right::Write, kind, name)
            && self.check_unbind(source, kind, name).is_ok()
    }
}
