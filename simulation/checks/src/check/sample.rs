//! A test fixture that builds a client history for the checkers: one partition, sequential
//! operations.

use super::{Evidence, FinalLog};
use crate::history::{
    Call, ClientId, FetchedRecord, Op, OpId, OpResponse, Outcome, PartitionName, Producer,
    RecordName,
};

#[derive(Default)]
pub(super) struct Sample {
    pub(super) evidence: Evidence,
    client: u32,
}

fn part() -> PartitionName {
    PartitionName { topic: "t".to_owned(), partition: 0 }
}

fn name(number: u64) -> RecordName {
    RecordName { client: 1, number }
}

fn fetched(offset: u64, number: u64) -> FetchedRecord {
    FetchedRecord { offset, record: Some(name(number)), checksum: 7, timestamp_ms: 1 }
}

fn fetched_from(from: u64, numbers: &[u64]) -> Vec<FetchedRecord> {
    (from..).zip(numbers).map(|(offset, number)| fetched(offset, *number)).collect()
}

impl Sample {
    fn op(&mut self, call: Call, response: OpResponse) {
        let ops = &mut self.evidence.history.ops;
        let id = OpId(ops.len() as u64);
        let invoked = id.0 * 10;
        let returned = Some((invoked + 5, Outcome::Ok(response)));
        ops.push(Op { id, client: ClientId(self.client), call, invoked, returned });
    }

    /// Attributes the following operations to a new client.
    pub(super) fn other_client(&mut self) {
        self.client += 1;
    }

    /// Adds an acknowledged produce.
    pub(super) fn produce(&mut self, number: u64, offset: u64) {
        let producer = Producer { idempotent: true, is_pipelined: false, session: 0 };
        let call = Call::Produce { at: part(), producer, record: name(number), checksum: 7 };
        self.op(call, OpResponse::Produced { offset: Some(offset) });
    }

    /// Adds a fetch that returns the records with the given numbers.
    pub(super) fn fetch(&mut self, from: u64, high_watermark: u64, numbers: &[u64]) {
        let records = fetched_from(from, numbers);
        let next = from + records.len() as u64;
        let response = OpResponse::Fetched { records, high_watermark, log_start: 0, next };
        self.op(Call::Fetch { at: part(), from }, response);
    }

    /// Adds a query of the high watermark.
    pub(super) fn latest(&mut self, offset: u64) {
        self.op(Call::Latest { at: part() }, OpResponse::Offset(offset));
    }

    /// Adds a deletion of the records below `before`.
    pub(super) fn delete(&mut self, before: u64) {
        self.op(Call::DeleteRecords { at: part(), before }, OpResponse::LogStart(before));
    }

    /// Sets the partition's final contents: the test records identified by `numbers`, starting at
    /// offset `log_start`.
    pub(super) fn log(&mut self, log_start: u64, high_watermark: u64, numbers: &[u64]) {
        let log = FinalLog { log_start, high_watermark, records: fetched_from(log_start, numbers) };
        self.evidence.logs.entry("t".to_owned()).or_default().insert(0, log);
    }
}
