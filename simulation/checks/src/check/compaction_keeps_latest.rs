//! Compaction keeps the latest value of each key, and eventually removes everything else.

use std::collections::BTreeMap;

use super::{Check, Evidence, Violation};
use crate::history::{Call, ClientId, CompactionCall, KeyedRecord, Op, OpResponse, Scan};
use crate::names::{COMPACTED_WITHIN_MS, DELETE_RETENTION_MS};

/// Checks each read of a compacted topic against the writes before it.
pub const COMPACTION_KEEPS_LATEST: Check = Check {
    name: "compaction_keeps_latest",
    guarantee: "a compacted topic returns only written records, in order and at their offsets; \
                replaying it yields the latest write of each key; and within a time limit after \
                the last fault, it holds no superseded record and no expired tombstone",
    run,
};

/// Maximum duration of a read that must not miss a tombstone. A read that takes longer than
/// `delete_retention_ms` may return a value whose tombstone is removed before the read reaches it.
const SHORT_READ_MS_MAX: u64 = DELETE_RETENTION_MS / 2;

/// A write that was not rejected.
struct Write<'e> {
    op: &'e Op,
    record: &'e KeyedRecord,
    /// The offset, once an acknowledgment or a read has shown it.
    offset: Option<u64>,
}

/// The writes to one topic so far.
#[derive(Default)]
struct Topic<'e> {
    /// The writes, by record number.
    writes: BTreeMap<u64, Write<'e>>,
    /// The record number at each known offset.
    numbers: BTreeMap<u64, u64>,
}

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let mut clients: BTreeMap<ClientId, Vec<(&Op, &CompactionCall)>> = BTreeMap::new();
    for op in &evidence.history.ops {
        if let Call::Compaction(call) = &op.call {
            clients.entry(op.client).or_default().push((op, call));
        }
    }
    // The `liveness` check reports a cluster or a client that did not recover.
    let has_recovered = evidence.end.whole_at.is_some() && evidence.end.unfinished.is_empty();
    for ops in clients.values() {
        let mut topic = Topic::default();
        for (index, (op, call)) in ops.iter().enumerate() {
            match call {
                CompactionCall::Write(record) => topic.write(op, record)?,
                CompactionCall::Read => topic.read(op, has_recovered && index + 1 == ops.len())?,
            }
        }
    }
    Ok(())
}

impl<'e> Topic<'e> {
    fn write(&mut self, op: &'e Op, record: &'e KeyedRecord) -> Result<(), Violation> {
        let Some(number) = record.number.filter(|_| op.may_take_effect()) else { return Ok(()) };
        self.writes.insert(number, Write { op, record, offset: None });
        if let Some((_, OpResponse::Produced { offset: Some(offset) })) = op.response() {
            self.locate(op, *offset, record)?;
        }
        Ok(())
    }

    /// Records that `op` showed `record` at `offset`, and checks that against earlier operations.
    fn locate(&mut self, op: &Op, offset: u64, record: &KeyedRecord) -> Result<(), Violation> {
        let write = record.number.and_then(|number| self.writes.get_mut(&number));
        let (Some(number), Some(write)) = (record.number, write.filter(|it| it.record == record))
        else {
            let text = format!("offset {offset} holds {record:?}, which was not written");
            return Err(violation(&text, op, None));
        };
        let known = *write.offset.get_or_insert(offset);
        if known != offset {
            let text = format!("record {number} moved from offset {known} to {offset}");
            return Err(violation(&text, op, Some(write.op)));
        }
        let other = *self.numbers.entry(offset).or_insert(number);
        if other != number {
            let text = format!("records {other} and {number} share offset {offset}");
            return Err(violation(&text, op, Some(self.writes[&other].op)));
        }
        Ok(())
    }

    fn read(&mut self, op: &Op, is_final: bool) -> Result<(), Violation> {
        let Some((returned, OpResponse::Scanned(scan))) = op.response() else { return Ok(()) };
        if let Some(pair) = scan.records.windows(2).find(|pair| pair[0].0 >= pair[1].0) {
            let text = format!("offset {} was read after offset {}", pair[1].0, pair[0].0);
            return Err(violation(&text, op, None));
        }
        for (offset, record) in &scan.records {
            self.locate(op, *offset, record)?;
        }
        if let Some(error) = &scan.error {
            let text = format!("the final read failed at offset {}: {error}", scan.next);
            return if is_final { Err(violation(&text, op, None)) } else { Ok(()) };
        }
        self.replay(op, scan, is_final || returned - op.invoked <= SHORT_READ_MS_MAX)?;
        if is_final && let Some((offset, record)) = scan.first_removable() {
            let kind = if record.is_tombstone() { "tombstone" } else { "superseded value" };
            let text = format!(
                "the {kind} of key {} at offset {offset} remains {COMPACTED_WITHIN_MS} ms after \
                 the last fault and the last write",
                record.key
            );
            return Err(violation(&text, op, None));
        }
        Ok(())
    }

    /// Compares the last record of each key in a complete read with the key's last known write.
    /// Unless `is_strict` is set, the read may have missed tombstones.
    fn replay(&self, op: &Op, scan: &Scan, is_strict: bool) -> Result<(), Violation> {
        let mut latest = BTreeMap::new();
        for (offset, number) in &self.numbers {
            let write = &self.writes[number];
            latest.insert(&write.record.key, (*offset, write));
        }
        for (key, (offset, write)) in latest {
            let found = scan.records.iter().rfind(|(_, record)| record.key == *key);
            if found.is_some_and(|(found, _)| *found == offset) {
                continue;
            }
            if !write.record.is_tombstone() && !self.may_be_deleted(key, offset, scan.next) {
                let text = format!("the latest value of key {key}, at offset {offset}, is lost");
                return Err(violation(&text, op, Some(write.op)));
            }
            if let Some((older, _)) = found.filter(|(_, it)| is_strict && !it.is_tombstone()) {
                let text = format!(
                    "key {key} has its old value of offset {older} again: the write at offset \
                     {offset} is missing"
                );
                return Err(violation(&text, op, Some(write.op)));
            }
        }
        Ok(())
    }

    /// Whether a tombstone of `key` with an unknown outcome may have been stored between `offset`
    /// and `end`. Such a write can take effect after writes that were sent later, but only at an
    /// offset that no other write has.
    fn may_be_deleted(&self, key: &str, offset: u64, end: u64) -> bool {
        let is_candidate = |write: &Write<'_>| {
            write.offset.is_none() && write.record.is_tombstone() && write.record.key == key
        };
        self.writes.values().any(is_candidate)
            && (offset + 1..end).any(|later| !self.numbers.contains_key(&later))
    }
}

fn violation(text: &str, op: &Op, write: Option<&Op>) -> Violation {
    Violation {
        check: COMPACTION_KEEPS_LATEST.name.to_owned(),
        text: format!("compacted topic of c{}: {text}", op.client.0),
        at: op.returned.as_ref().map(|(at, _)| *at),
        ops: write.into_iter().chain([op]).map(|op| op.id).collect(),
        nodes: Vec::new(),
    }
}

#[cfg(test)]
mod tests;
