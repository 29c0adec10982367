//! A model of a size-limited queue that receives one message at a time and drops its oldest
//! messages on overflow.

use std::collections::VecDeque;

use crate::history::{Limit, RecordName};

/// Maximum bytes that a stored message counts besides its body: its framing and its batch header.
pub(super) const OVERHEAD_BYTES_MAX: u64 = 128;

pub(super) struct Model {
    limit: Limit,
    overhead_bytes: u64,
    queued: VecDeque<(RecordName, u64)>,
    /// Sizes of messages that may or may not have been stored. They could arrive at any time, so
    /// they count as newer than all queued messages.
    reserved: Vec<u64>,
}

impl Model {
    pub(super) fn new(limit: Limit, overhead_bytes: u64) -> Self {
        Self { limit, overhead_bytes, queued: VecDeque::new(), reserved: Vec::new() }
    }

    pub(super) fn send(&mut self, message: RecordName, bytes: u64) {
        self.queued.push_back((message, bytes + self.overhead_bytes));
        self.trim();
    }

    /// Reserves space under the queue's limit for a message that may or may not have been stored.
    /// The space is never freed.
    pub(super) fn reserve(&mut self, bytes: u64) {
        self.reserved.push(bytes + self.overhead_bytes);
        self.trim();
    }

    fn trim(&mut self) {
        while !self.queued.is_empty() && self.is_over_limit() {
            self.queued.pop_front();
        }
    }

    pub(super) fn settle(&mut self, messages: &[RecordName]) {
        self.queued.retain(|(message, _)| !messages.contains(message));
    }

    pub(super) fn keeps(&self, message: RecordName) -> bool {
        self.queued.iter().any(|(queued, _)| *queued == message)
    }

    fn is_over_limit(&self) -> bool {
        let sizes = self.queued.iter().map(|(_, bytes)| bytes).chain(&self.reserved);
        match self.limit {
            Limit::Length(max) => sizes.count() as u64 > max,
            Limit::Bytes(max) => sizes.sum::<u64>() > max,
        }
    }
}
