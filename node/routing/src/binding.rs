//! Bindings, which connect an exchange to a queue or to another exchange.

use crate::pattern::Syntax;

/// A queue ID, chosen by the caller. The routing table does not track which queues exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueueId(pub u64);

/// The ID of a gate: a caller-defined condition that a message must satisfy to follow a binding to
/// another exchange.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GateId(pub u64);

/// The destination of a binding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Destination<'a> {
    /// A queue.
    Queue(QueueId),
    /// The exchange with this name, which must be declared.
    Exchange(&'a str),
    /// A conditional destination: the named exchange, which receives a message only if the caller
    /// finds that the condition with this ID holds.
    Gate(GateId, &'a str),
}

/// A destination whose binding matches a message. The caller decides whether the message is
/// actually routed there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Candidate {
    /// A queue.
    Queue(QueueId),
    /// A caller-defined condition on a binding to another exchange.
    Gate(GateId),
}

/// The caller's decision on routing a message to a [`Candidate`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Verdict {
    /// The message is routed to this destination.
    Accepted,
    /// The message is not routed to this destination.
    Rejected,
    /// The caller has not decided yet. The message is not routed to this destination, but it also
    /// does not count as unroutable, so it does not go to the alternate exchange.
    Undecided,
}

impl From<bool> for Verdict {
    fn from(accepted: bool) -> Self {
        if accepted { Self::Accepted } else { Self::Rejected }
    }
}

/// A binding from an exchange to a destination. Bindings that differ in any field are distinct,
/// even if they route the same messages to the same queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Binding<'a> {
    /// Name of the source exchange.
    pub source: &'a str,
    /// The queue or exchange that receives matching messages.
    pub destination: Destination<'a>,
    /// The binding key, at most [`KEY_BYTES_MAX`](crate::limits::KEY_BYTES_MAX) bytes: the routing
    /// key for a direct exchange, the pattern for a topic exchange, the weight for a
    /// consistent-hash exchange. Fanout and headers exchanges ignore it.
    pub key: &'a str,
    /// Pattern syntax of `key`. Only topic exchanges use it.
    pub syntax: Syntax,
    /// Name-value pairs, which a headers exchange matches against message headers.
    ///
    /// `x-match` sets how many of the other pairs must match: `all` (the default) or `any`. Pairs
    /// whose names start with `x-` are ignored, unless it is `all-with-x` or `any-with-x`. A value
    /// of `None` requires only that the header is present. Pass the value of `x-match` as plain
    /// text, without a type prefix.
    pub arguments: &'a [(&'a str, Option<&'a [u8]>)],
}

impl<'a> Binding<'a> {
    /// Creates a binding with [`Syntax::Amqp`] and no arguments.
    pub fn new(source: &'a str, destination: Destination<'a>, key: &'a str) -> Self {
        Self { source, destination, key, syntax: Syntax::Amqp, arguments: &[] }
    }

    /// Creates a binding to a queue.
    pub fn to_queue(source: &'a str, queue: QueueId, key: &'a str) -> Self {
        Self::new(source, Destination::Queue(queue), key)
    }

    /// Creates a binding to another exchange.
    pub fn to_exchange(source: &'a str, destination: &'a str, key: &'a str) -> Self {
        Self::new(source, Destination::Exchange(destination), key)
    }

    /// Creates a binding to another exchange that applies only to messages that satisfy the
    /// caller-defined condition `gate`.
    pub fn to_gate(source: &'a str, gate: GateId, destination: &'a str, key: &'a str) -> Self {
        Self::new(source, Destination::Gate(gate, destination), key)
    }

    /// Sets the binding's arguments.
    #[must_use]
    pub fn with_arguments(mut self, arguments: &'a [(&'a str, Option<&'a [u8]>)]) -> Self {
        self.arguments = arguments;
        self
    }

    /// Sets the syntax of the binding's pattern.
    #[must_use]
    pub fn with_syntax(mut self, syntax: Syntax) -> Self {
        self.syntax = syntax;
        self
    }
}

/// A binding as stored in the routing table. All IDs are internal to that table.
#[derive(Debug, Clone)]
pub(crate) struct StoredBinding {
    pub(crate) source: u32,
    pub(crate) target: u32,
    pub(crate) syntax: Syntax,
    pub(crate) key: Box<str>,
    /// The arguments in their [canonical encoding](crate::arguments::Arguments::encoded).
    pub(crate) arguments: Box<[u8]>,
    /// Position in the source exchange's list of outgoing bindings.
    pub(crate) source_position: u32,
    /// Position in the destination's list of incoming bindings.
    pub(crate) target_position: u32,
    pub(crate) location: IndexLocation,
}

/// The location of a binding in the index of its source exchange.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct IndexLocation {
    /// ID of the binding's trie node in a topic exchange, or of its header rule in a headers
    /// exchange. 0 for other exchange types.
    pub(crate) entry_id: u32,
    /// The binding's index in its list of destinations, for example the list for its routing key.
    pub(crate) position: u32,
}
