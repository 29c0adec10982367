//! Checks that a data shard applies the commands of each sender in the order of sending.
//!
//! A sender is one process of a node. It puts an [`Envelope`] before each command, whatever the
//! command is. A command that is rejected for its content still counts as applied here, so it
//! blocks no successor.

use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _, Bytes};
use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Error, Family, View, WriteBatch};

use crate::codec;
use crate::mutant::{self, Mutant};

/// The first byte of an [`Envelope`] or a [`Skipped`], in the place of a version byte.
const MARKER: u8 = 0x80;
const ENVELOPE_BYTES: usize = 25;
const ROW_VERSION: u8 = 1;
/// A shard remembers this many senders: those with the most recent commands.
const SENDERS_MAX: usize = 1_024;

/// A command's place in its sender's order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Envelope {
    /// A random number, so that no restart, restore or lost disk repeats it.
    pub sender: u64,
    /// Must exceed the number of the sender's last applied command. A resent command gets a new
    /// number.
    pub number: u64,
    /// Must be the number of the sender's last applied command, or 0 to accept any.
    pub predecessor: u64,
}

impl Envelope {
    /// Prefixes an encoded command. An empty `command` only takes its place in the order.
    pub fn wrap(self, command: &[u8]) -> Bytes {
        let mut bytes = Vec::with_capacity(ENVELOPE_BYTES + command.len());
        bytes.put_u8(MARKER);
        bytes.put_u64(self.sender);
        bytes.put_u64(self.number);
        bytes.put_u64(self.predecessor);
        bytes.put_slice(command);
        bytes.into()
    }

    /// Splits a proposal into its envelope, if it has one, and its command.
    pub fn split(bytes: &[u8]) -> (Option<Self>, &[u8]) {
        if bytes.len() < ENVELOPE_BYTES || bytes[0] != MARKER {
            return (None, bytes);
        }
        let mut rest = &bytes[1..];
        let (sender, number, predecessor) = (rest.get_u64(), rest.get_u64(), rest.get_u64());
        (Some(Self { sender, number, predecessor }), rest)
    }
}

/// The reply to an envelope that is out of order or empty. Only the sender's router sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Skipped {
    /// The number of the sender's last applied command before this one, or 0. `None` if the
    /// sender may have been forgotten.
    pub last: Option<u64>,
}

impl Skipped {
    /// Encodes the reply.
    pub fn encode(self) -> Bytes {
        codec::encode(MARKER, &self.last)
    }

    /// Returns `None` for any other reply.
    pub fn decode(reply: &[u8]) -> Option<Self> {
        codec::decode(MARKER, reply).ok().map(|last| Self { last })
    }
}

/// The last applied command of each sender.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Senders {
    last: BTreeMap<u64, LastCommand>,
    /// The senders whose rows are out of date.
    changed: Vec<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LastCommand {
    number: u64,
    log_index: u64,
}

impl Senders {
    pub(super) fn load(view: &dyn View, space: Space) -> Result<Self, Error> {
        let (mut senders, mut range) = (Self::default(), key::sender::all(space));
        loop {
            let limit = ScanLimit::rows(SENDERS_MAX);
            let rows = view.scan(Family::State, range.clone(), Order::Forward, limit)?;
            let Some((last, _)) = rows.last() else { return Ok(senders) };
            range = range.after(last);
            for (_, value) in &rows {
                let (sender, number, log_index) = codec::decode(ROW_VERSION, value)
                    .map_err(|it| Error::corrupt_row(space.shard, "sender", it.to_string()))?;
                senders.last.insert(sender, LastCommand { number, log_index });
            }
        }
    }

    /// Checks and records a proposal's envelope, if it has one. Returns the command to apply.
    ///
    /// # Errors
    /// The command is out of order or empty.
    pub fn admit<'a>(&mut self, proposal: &'a [u8], log_index: u64) -> Result<&'a [u8], Skipped> {
        let (envelope, command) = Envelope::split(proposal);
        let Some(Envelope { sender, number, predecessor }) = envelope else { return Ok(command) };
        let last = self.last.get(&sender).map(|last| last.number);
        // No sender is forgotten until the table is full.
        let last = last.or((self.last.len() < SENDERS_MAX).then_some(0));
        let is_next = Some(number) > last && (predecessor == 0 || Some(predecessor) == last);
        if !is_next && !mutant::is(Mutant::OrderUnchecked) {
            return Err(Skipped { last });
        }
        if last.is_none()
            && let Some((&oldest, _)) = self.last.iter().min_by_key(|(_, last)| last.log_index)
        {
            self.last.remove(&oldest);
            self.changed.push(oldest);
        }
        self.last.insert(sender, LastCommand { number, log_index });
        if !self.changed.contains(&sender) {
            self.changed.push(sender);
        }
        if command.is_empty() { Err(Skipped { last }) } else { Ok(command) }
    }

    pub(super) fn flush(&mut self, space: Space, batch: &mut WriteBatch) {
        for sender in self.changed.drain(..) {
            let row_key = key::sender::row(space, sender);
            match self.last.get(&sender) {
                Some(last) => {
                    let row = codec::encode(ROW_VERSION, &(sender, last.number, last.log_index));
                    batch.put(Family::State, row_key, row);
                }
                None => batch.delete(Family::State, row_key),
            }
        }
    }
}

#[cfg(test)]
mod tests;
