//! The writes, commits and reads of the Kafka workload, indexed for the checks.

use std::collections::{BTreeMap, BTreeSet};

use crate::check::{Check, Evidence, Violation};
use crate::history::kafka::{KafkaCall, KafkaRead, KafkaRecord};
use crate::history::{Call, Ms, Op, OpResponse, PartitionName};

/// An attempt to write one record.
pub(super) struct Write<'a> {
    pub(super) op: &'a Op,
    pub(super) at: &'a PartitionName,
    /// The acknowledged offset, if any.
    pub(super) offset: Option<u64>,
}

/// A successful read.
pub(super) struct Read<'a> {
    pub(super) op: &'a Op,
    pub(super) at: &'a PartitionName,
    pub(super) from: u64,
    pub(super) returned: Ms,
    pub(super) result: &'a KafkaRead,
    /// Whether this is the final read of a recovered cluster, which must return every record.
    pub(super) is_final: bool,
}

impl<'a> Read<'a> {
    fn of(op: &'a Op, at: &'a PartitionName, from: u64, is_final: bool) -> Option<Self> {
        let (returned, OpResponse::KafkaRead(result)) = op.response()? else { return None };
        Some(Self { op, at, from, returned, result, is_final })
    }
}

#[derive(Default)]
pub(super) struct View<'a> {
    pub(super) writes: BTreeMap<KafkaRecord, Write<'a>>,
    /// The commit request of each transaction that has one.
    pub(super) commits: BTreeMap<u64, &'a Op>,
    pub(super) reads: Vec<Read<'a>>,
    /// The fetches of the share group. Unlike reads, they may skip records.
    pub(super) deliveries: Vec<Read<'a>>,
}

impl<'a> View<'a> {
    pub(super) fn of(evidence: &'a Evidence) -> Self {
        let mut view = Self::default();
        for op in &evidence.history.ops {
            let Call::Kafka(call) = &op.call else { continue };
            match call {
                KafkaCall::Produce { at, records } => view.add_writes(op, at, records),
                KafkaCall::Commit(transaction) => {
                    view.commits.insert(*transaction, op);
                }
                KafkaCall::Read { at, from, .. } => {
                    view.reads.extend(Read::of(op, at, *from, false))
                }
                KafkaCall::FinalRead { at, .. } => {
                    view.reads.extend(Read::of(op, at, 0, evidence.end.whole_at.is_some()));
                }
                KafkaCall::ShareFetch(at) => view.deliveries.extend(Read::of(op, at, 0, false)),
                KafkaCall::ShareAccept(..)
                | KafkaCall::ShareDrain
                | KafkaCall::Init(_)
                | KafkaCall::CommitOffsets { .. }
                | KafkaCall::Abort(_)
                | KafkaCall::FetchOffsets(_)
                | KafkaCall::FinalOffsets(_) => {}
            }
        }
        view
    }

    fn add_writes(&mut self, op: &'a Op, at: &'a PartitionName, records: &[KafkaRecord]) {
        let base = match op.response() {
            Some((_, OpResponse::Produced { offset })) => *offset,
            Some(_) | None => None,
        };
        for (delta, record) in (0_u64..).zip(records) {
            self.writes.insert(*record, Write { op, at, offset: base.map(|base| base + delta) });
        }
    }

    /// Returns the final reads of a topic.
    pub(super) fn final_reads(&self, topic: &'static str) -> impl Iterator<Item = &Read<'a>> {
        self.reads.iter().filter(move |read| read.is_final && read.at.topic == topic)
    }

    /// Returns the records of committed transactions by partition, in offset order. A transaction
    /// counts as committed if its commit was acknowledged or one of its records was read.
    pub(super) fn committed(&self) -> BTreeMap<&'a PartitionName, Vec<(u64, KafkaRecord)>> {
        let mut transactions = BTreeSet::new();
        for (transaction, commit) in &self.commits {
            transactions.extend(commit.response().map(|_| *transaction));
        }
        for (_, record) in self.reads.iter().flat_map(|read| &read.result.records) {
            transactions.extend(record.map(|record| record.transaction));
        }
        let mut committed: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (record, write) in &self.writes {
            if let Some(offset) = write.offset
                && transactions.contains(&record.transaction)
            {
                committed.entry(write.at).or_default().push((offset, *record));
            }
        }
        for records in committed.values_mut() {
            records.sort_unstable();
        }
        committed
    }

    /// Describes a violation in a read. It also names the write and the commit of `record`.
    pub(super) fn violation(
        &self,
        check: &Check,
        read: &Read<'_>,
        record: Option<&KafkaRecord>,
        text: &str,
    ) -> Violation {
        let write = record.and_then(|record| self.writes.get(record)).map(|write| write.op.id);
        let commit = record.and_then(|record| self.commits.get(&record.transaction));
        Violation {
            check: check.name.to_owned(),
            text: format!("{}/{}: {text}", read.at.topic, read.at.partition),
            at: Some(read.returned),
            ops: write.into_iter().chain(commit.map(|op| op.id)).chain([read.op.id]).collect(),
            nodes: Vec::new(),
        }
    }
}
