//! The openraft type configuration and aliases. None of them is used outside this crate.

use std::fmt;

use bytes::Bytes;
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use openraft::impls::{EmptyNode, leader_id_std};

/// The openraft type configuration of a shard. As in standard Raft, each term has at most one
/// leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Types {}

impl openraft::RaftTypeConfig for Types {
    type D = Proposal;
    type R = Replies;
    type NodeId = u64;
    type Node = EmptyNode;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, EmptyNode>;
    type Payload = EntryPayload;
    type Entry = Entry;
    type AsyncRuntime = crate::supervisor::Runtime;
    type Responder<T>
        = crate::shard::responder::CallbackResponder<T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

pub(crate) type LeaderId = leader_id_std::LeaderId<u64, u64>;
pub(crate) type CommittedLeaderId = <LeaderId as openraft::vote::RaftLeaderId>::Committed;
pub(crate) type LogId = openraft::LogId<CommittedLeaderId>;
pub(crate) type Vote = openraft::impls::Vote<LeaderId>;
pub(crate) type Membership = openraft::Membership<u64, EmptyNode>;
pub(crate) type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
pub(crate) type EntryPayload = openraft::EntryPayload<Proposal, Membership>;
pub(crate) type Entry = openraft::Entry<CommittedLeaderId, EntryPayload>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<CommittedLeaderId, Membership>;
pub(crate) type AppendRequest = openraft::raft::AppendEntriesRequest<Types>;
pub(crate) type AppendResult = openraft::raft::AppendResult<Types>;
pub(crate) type AppendError = openraft::raft::AppendError<Types>;
pub(crate) type VoteRequest = openraft::raft::VoteRequest<Types>;
pub(crate) type VoteResponse = openraft::raft::VoteResponse<Types>;
pub(crate) type TransferRequest = openraft::raft::TransferLeaderRequest<Types>;

/// The data of one Raft entry: a batch of commands and the leader's timestamp.
#[derive(Clone, Debug, PartialEq)]
pub struct Proposal {
    /// The leader's time when it proposed the entry, in milliseconds since the Unix epoch. When the
    /// entry is applied, a time earlier than the previous entry's is raised to that time.
    pub(crate) time_ms: i64,
    pub(crate) commands: Vec<Command>,
}

/// One command with its payloads.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Command {
    pub(crate) bytes: Bytes,
    pub(crate) payloads: Vec<Payload>,
}

/// A command's payload: in memory, in a segment of this node, or both.
#[derive(Clone, Debug)]
pub(crate) struct Payload {
    /// The payload's bytes, if they are in memory. They are kept for recent log entries, and loaded
    /// from disk for sending to a follower.
    pub(crate) bytes: Option<Bytes>,
    /// The location in this node's segments; `None` if the payload is inline in the log row.
    pub(crate) location: Option<PayloadLocation>,
}

impl Payload {
    pub(crate) fn in_memory(bytes: Bytes) -> Self {
        Self { bytes: Some(bytes), location: None }
    }

    pub(crate) fn len(&self) -> usize {
        match (&self.location, &self.bytes) {
            (Some(location), _) => location.length as usize,
            (None, Some(bytes)) => bytes.len(),
            (None, None) => unreachable!("a payload is in memory or has a location"),
        }
    }

    /// Returns what the state machine stores for this payload: its location in a segment file or,
    /// if it has none, its bytes.
    pub(crate) fn reference(&self) -> PayloadRef {
        match (&self.location, &self.bytes) {
            (Some(location), _) => PayloadRef::Stored(*location),
            (None, Some(bytes)) => PayloadRef::Inline(bytes.clone()),
            (None, None) => unreachable!("a payload is in memory or has a location"),
        }
    }
}

/// Payloads are compared by content if both are in memory, and otherwise by location.
impl PartialEq for Payload {
    fn eq(&self, other: &Self) -> bool {
        match (&self.bytes, &other.bytes) {
            (Some(left), Some(right)) => left == right,
            (None, _) | (_, None) => self.location == other.location,
        }
    }
}

impl Proposal {
    /// Returns the total size of the commands and their payloads, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.commands.iter().map(Command::size).sum()
    }
}

impl Command {
    pub(crate) fn size(&self) -> usize {
        self.bytes.len() + self.payloads.iter().map(Payload::len).sum::<usize>()
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} commands, {} bytes", self.commands.len(), self.size())
    }
}

/// The replies to the commands of one entry, in their order; empty for entries without commands.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Replies(pub(crate) Vec<Bytes>);

pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId { leader_id: CommittedLeaderId::new(term), index }
}

/// Returns the bytes of an entry that are stored in rows rather than in a payload segment.
pub(crate) fn inline_size(entry: &Entry) -> usize {
    let EntryPayload::Normal(proposal) = &entry.payload else { return 0 };
    let inline = |payload: &&Payload| payload.location.is_none();
    let of = |command: &Command| {
        command.bytes.len()
            + command.payloads.iter().filter(inline).map(Payload::len).sum::<usize>()
    };
    proposal.commands.iter().map(of).sum()
}

/// The kind of disk space that Raft entries need. It determines whether a node with a nearly full
/// disk rejects them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SpaceNeed {
    /// The entry needs almost no disk space. It is accepted even on a nearly full disk, because a
    /// new leader must commit such an entry before it can serve reads.
    Minimal,
    /// Disk space for a few rows, but no record payloads. Commands that free disk space need only
    /// this much.
    Rows,
    /// Space for record payloads.
    Payloads,
}

/// Returns the disk space that a follower needs to accept an AppendEntries request.
///
/// A new leader can serve nothing until it commits an entry of its own term. Until then, followers
/// accept its uncommitted entries even on a nearly full disk. Only a limited number of these can be
/// in flight.
///
/// Entries up to the follower's `last_index` need no space. A new leader sends them while it
/// searches for the end of the follower's log.
pub(crate) fn append_need(request: &AppendRequest, last_index: u64) -> SpaceNeed {
    let AppendRequest { vote, entries, leader_commit, .. } = request;
    let entries = &entries[entries.partition_point(|entry| entry.log_id.index <= last_index)..];
    if leader_commit.is_some_and(|id| id.leader_id.term == vote.leader_id.term) {
        return space_need(entries);
    }
    let committed = entries.partition_point(|entry| Some(entry.log_id) <= *leader_commit);
    space_need(&entries[..committed])
}

/// Returns the kind of disk space that the most demanding of the entries needs.
fn space_need(entries: &[Entry]) -> SpaceNeed {
    let of = |entry: &Entry| match &entry.payload {
        EntryPayload::Blank | EntryPayload::Membership(_) => SpaceNeed::Minimal,
        EntryPayload::Normal(proposal) => {
            let has_payloads = proposal.commands.iter().any(|command| !command.payloads.is_empty());
            if has_payloads { SpaceNeed::Payloads } else { SpaceNeed::Rows }
        }
    };
    entries.iter().map(of).max().unwrap_or(SpaceNeed::Minimal)
}

/// Returns the bytes that an entry occupies in memory.
pub(crate) fn entry_size(entry: &Entry) -> usize {
    const OVERHEAD: usize = 96;
    match &entry.payload {
        EntryPayload::Blank => OVERHEAD,
        EntryPayload::Normal(proposal) => {
            OVERHEAD
                + proposal
                    .commands
                    .iter()
                    .map(|command| {
                        let held = command.payloads.iter().filter_map(|p| p.bytes.as_ref());
                        OVERHEAD + command.bytes.len() + held.map(Bytes::len).sum::<usize>()
                    })
                    .sum::<usize>()
        }
        EntryPayload::Membership(_) => OVERHEAD * 4,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(payloads: Vec<Payload>) -> Entry {
        let command = Command { bytes: Bytes::from_static(b"four"), payloads };
        let proposal = Proposal { time_ms: 0, commands: vec![command] };
        Entry { log_id: log_id(1, 1), payload: EntryPayload::Normal(proposal) }
    }

    #[test]
    fn largest_space_need_wins() {
        let blank = Entry { log_id: log_id(1, 1), payload: EntryPayload::Blank };
        let (small, large) = (entry(Vec::new()), entry(vec![Payload::in_memory("x".into())]));
        assert_eq!(space_need(&[]), SpaceNeed::Minimal);
        assert_eq!(space_need(std::slice::from_ref(&blank)), SpaceNeed::Minimal);
        assert_eq!(space_need(&[small.clone(), blank]), SpaceNeed::Rows);
        assert_eq!(space_need(&[large, small]), SpaceNeed::Payloads);
    }

    #[test]
    fn full_disk_accepts_the_entries_that_a_new_leader_must_commit_first() {
        let need = |(term, index), committed: (u64, u64)| {
            let large = entry(vec![Payload::in_memory("x".into())]);
            append_need(
                &AppendRequest {
                    vote: Vote::new_committed(2, 1),
                    prev_log_id: None,
                    entries: vec![Entry { log_id: log_id(term, index), ..large }],
                    leader_commit: Some(log_id(committed.0, committed.1)),
                },
                6,
            )
        };
        assert_eq!(need((1, 6), (2, 9)), SpaceNeed::Minimal, "an entry that the follower has");
        assert_eq!(
            need((1, 8), (1, 7)),
            SpaceNeed::Minimal,
            "uncommitted entry of the former leader"
        );
        assert_eq!(
            need((2, 10), (1, 7)),
            SpaceNeed::Minimal,
            "sent with the new leader's first entry"
        );
        assert_eq!(
            need((1, 7), (1, 7)),
            SpaceNeed::Payloads,
            "committed entry for a lagging follower"
        );
        assert_eq!(
            need((2, 10), (2, 9)),
            SpaceNeed::Payloads,
            "the leader has committed in its term"
        );
    }

    #[test]
    fn inline_size_excludes_payloads_in_segments() {
        let segment = kontiki_storage::id::SegmentId(1);
        let location = PayloadLocation { segment, offset: 0, length: 9, crc: 0 };
        let stored = Payload { bytes: Some("ninebytes".into()), location: Some(location) };
        assert_eq!(inline_size(&entry(vec![stored])), 4);
        assert_eq!(inline_size(&entry(vec![Payload::in_memory("xyz".into())])), 7);
    }
}
