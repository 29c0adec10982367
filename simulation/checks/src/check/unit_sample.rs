//! A test fixture that builds a sequential history of units of work.

use super::{Check, Evidence};
use crate::history::{
    Call, ClientId, Op, OpId, OpRejection, OpResponse, Outcome, PartitionName, RecordName,
    UnitCall, UnitRecord, UnitResponse, UnitSpec,
};

#[derive(Default)]
pub(super) struct Sample(pub(super) Evidence);

pub(super) fn ok(response: UnitResponse) -> Outcome {
    Outcome::Ok(OpResponse::Unit(response))
}

pub(super) fn committed() -> Outcome {
    ok(UnitResponse::Committed("id".to_owned()))
}

pub(super) fn duplicate(of: u64) -> Outcome {
    ok(UnitResponse::Duplicate(Some(name(of))))
}

pub(super) fn unknown() -> Outcome {
    Outcome::Unknown("timeout".to_owned())
}

pub(super) fn refused() -> Outcome {
    Outcome::Rejected(OpRejection { kind: "CONFLICT".to_owned(), text: String::new() })
}

fn name(number: u64) -> RecordName {
    RecordName { client: 1, number }
}

fn record(number: u64) -> UnitRecord {
    UnitRecord { name: Some(name(number)), checksum: 7 }
}

/// Parses `topic/partition`, or a name alone for partition 0.
fn partition(text: &str) -> PartitionName {
    let (topic, partition) = text.split_once('/').unwrap_or((text, "0"));
    PartitionName { topic: topic.to_owned(), partition: partition.parse().expect("a number") }
}

/// Returns a unit that writes numbered records. It is named like its first record.
pub(super) fn unit(key: Option<&str>, writes: &[(&str, u64)]) -> UnitSpec {
    UnitSpec {
        name: name(writes[0].1),
        key: key.map(str::to_owned),
        is_unsatisfiable: false,
        job: None,
        writes: writes.iter().map(|(at, number)| (partition(at), record(*number))).collect(),
    }
}

impl Sample {
    pub(super) fn op(mut self, call: UnitCall, outcome: Outcome) -> Self {
        let ops = &mut self.0.history.ops;
        let id = OpId(ops.len() as u64);
        let (invoked, returned) = (id.0 * 10, Some((id.0 * 10 + 5, outcome)));
        ops.push(Op { id, client: ClientId(1), call: Call::Unit(call), invoked, returned });
        self
    }

    pub(super) fn commit(self, unit: UnitSpec, outcome: Outcome) -> Self {
        self.op(UnitCall::Commit(unit), outcome)
    }

    pub(super) fn read(self, at: &str, numbers: &[u64]) -> Self {
        self.add_read(at, numbers, false)
    }

    pub(super) fn final_read(self, at: &str, numbers: &[u64]) -> Self {
        self.add_read(at, numbers, true)
    }

    fn add_read(self, at: &str, numbers: &[u64], is_final: bool) -> Self {
        let records = UnitResponse::Records(numbers.iter().copied().map(record).collect());
        self.op(UnitCall::Read { at: partition(at), is_final }, ok(records))
    }

    #[track_caller]
    pub(super) fn assert_passes(&self, check: &Check) {
        assert_eq!((check.run)(&self.0), Ok(()));
    }

    #[track_caller]
    pub(super) fn assert_fails(&self, check: &Check, expected: &str) {
        let text = (check.run)(&self.0).unwrap_err().text;
        assert!(text.contains(expected), "{text}");
    }
}
