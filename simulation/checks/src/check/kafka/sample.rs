//! A test fixture that builds a history of Kafka transactions from sequential operations.

use crate::check::{Check, Evidence};
use crate::history::kafka::{KafkaCall, KafkaRead, KafkaRecord, KafkaTopic, Reader};
use crate::history::{Call, ClientId, Op, OpId, OpRejection, OpResponse, Outcome};

pub(crate) const DONE: Outcome = Outcome::Ok(OpResponse::Done);
pub(crate) const UNKNOWN: Outcome = Outcome::Unknown(String::new());
pub(crate) const REJECTED: Outcome =
    Outcome::Rejected(OpRejection { kind: String::new(), text: String::new() });

pub(crate) fn record(transaction: u64, index: u32) -> KafkaRecord {
    KafkaRecord { transaction, index, key: 0, value_bytes: Some(1), source: None }
}

/// All operations use partition 0 of their topic.
pub(crate) struct Sample {
    pub(crate) evidence: Evidence,
}

impl Sample {
    /// Returns an empty history of a cluster that has recovered.
    pub(crate) fn recovered() -> Self {
        let mut evidence = Evidence::default();
        evidence.end.whole_at = Some(0);
        Self { evidence }
    }

    pub(crate) fn op(&mut self, call: KafkaCall, outcome: Outcome) -> &mut Self {
        let ops = &mut self.evidence.history.ops;
        let id = OpId(ops.len() as u64);
        let (invoked, returned) = (id.0 * 10, Some((id.0 * 10 + 5, outcome)));
        ops.push(Op { id, client: ClientId(1), call: Call::Kafka(call), invoked, returned });
        self
    }

    pub(crate) fn write(&mut self, topic: KafkaTopic, at: u64, record: KafkaRecord) -> &mut Self {
        let call = KafkaCall::Produce { at: topic.partition(0), records: vec![record] };
        self.op(call, Outcome::Ok(OpResponse::Produced { offset: Some(at) }))
    }

    pub(crate) fn commit(&mut self, transaction: u64, outcome: Outcome) -> &mut Self {
        self.op(KafkaCall::Commit(transaction), outcome)
    }

    pub(crate) fn read(
        &mut self,
        topic: KafkaTopic,
        offsets: std::ops::Range<u64>,
        records: &[(u64, KafkaRecord)],
    ) -> &mut Self {
        let (at, from) = (topic.partition(0), offsets.start);
        self.op(KafkaCall::Read { at, from, reader: Reader::Kafka }, result(records, offsets.end))
    }

    /// Adds a final read that ends at `next`. The high watermark is 10.
    pub(crate) fn final_read(
        &mut self,
        topic: KafkaTopic,
        next: u64,
        records: &[(u64, KafkaRecord)],
    ) -> &mut Self {
        let call = KafkaCall::FinalRead { at: topic.partition(0), reader: Reader::Kafka };
        self.op(call, result(records, next))
    }

    #[track_caller]
    pub(crate) fn passes(&self, check: &Check) {
        assert_eq!((check.run)(&self.evidence), Ok(()));
    }

    #[track_caller]
    pub(crate) fn fails(&self, check: &Check, expected: &str) {
        let violation = (check.run)(&self.evidence).expect_err("the check must fail");
        assert_eq!(violation.check, check.name);
        assert!(violation.text.contains(expected), "{}", violation.text);
    }
}

fn result(records: &[(u64, KafkaRecord)], next: u64) -> Outcome {
    let records = records.iter().map(|(offset, record)| (*offset, Some(*record))).collect();
    Outcome::Ok(OpResponse::KafkaRead(KafkaRead { records, next, high_watermark: 10 }))
}
