//! The result of routing a message, and the buffers that routing reuses.

use crate::binding::{Destination, QueueId};
use crate::headers::HeaderScratch;
use crate::trie::TrieScratch;
use crate::visited::VisitedSet;

/// The destination queues of one routed message. Reuse it for the next message to avoid
/// allocations. Keep one per thread, not per client: it takes 4 bytes per queue and exchange in the
/// routing table, and 4 per pattern word of the largest topic exchange.
///
/// One instance can be used with different routing tables.
#[derive(Debug, Clone, Default)]
pub struct RouteOutput {
    pub(crate) traversal: Traversal,
    pub(crate) scratch: Scratch,
}

impl RouteOutput {
    /// Creates an empty result.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty result that also records the path of each message, for
    /// [`Table::hops`](crate::Table::hops).
    pub fn traced() -> Self {
        let mut output = Self::default();
        output.traversal.hops = Some(Vec::new());
        output
    }

    /// Sets the seed that exchanges of the random type use to route the next message. An
    /// incrementing counter is good enough.
    pub fn set_random_seed(&mut self, seed: u64) {
        self.scratch.random_seed = seed;
    }

    /// Returns the destination queues of the last routed message, without duplicates and in no
    /// particular order. Empty after an error.
    pub fn queues(&self) -> &[QueueId] {
        &self.traversal.queues
    }

    /// Whether the last message was routed to at least one queue, including through an alternate
    /// exchange.
    pub fn is_routed(&self) -> bool {
        !self.traversal.queues.is_empty()
    }
}

/// One step of a message's path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hop<'a> {
    /// The exchange that the message leaves.
    pub source: &'a str,
    /// The queue or exchange that it reaches.
    pub destination: Destination<'a>,
    /// Whether no binding matched, so that the destination is the alternate exchange.
    pub is_alternate: bool,
}

/// A [`Hop`] with the IDs of the routing table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoredHop {
    pub(crate) source: u32,
    pub(crate) target: u32,
    pub(crate) is_alternate: bool,
}

/// The state of the traversal of exchanges for one message.
#[derive(Debug, Clone, Default)]
pub(crate) struct Traversal {
    /// IDs of the queues and exchanges visited so far.
    pub(crate) visited: VisitedSet,
    pub(crate) queues: Vec<QueueId>,
    /// IDs of exchanges that were reached but whose bindings are not yet evaluated.
    pub(crate) pending: Vec<u32>,
    /// The path so far; `None` if it is not recorded.
    pub(crate) hops: Option<Vec<StoredHop>>,
}

/// Buffers that are reused while a message is matched against an exchange's bindings.
#[derive(Debug, Clone, Default)]
pub(crate) struct Scratch {
    pub(crate) trie: TrieScratch,
    pub(crate) headers: HeaderScratch,
    /// The value of the header that a consistent-hash exchange hashes.
    pub(crate) value: Vec<u8>,
    pub(crate) random_seed: u64,
}
