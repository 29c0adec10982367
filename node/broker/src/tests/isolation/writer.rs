//! A Kafka producer whose transactions are opened and closed directly in a partition's shard, so
//! that no coordinator times them out.

use std::time::Duration;

use kontiki_records::{BatchBuilder, Compression, Limits, Producer};
use kontiki_state::partition::ProducerEpoch;
use kontiki_state::transaction::{
    Command, Decision, Phase, ProducerIdentity, Step, TransactionId, Write,
};
use kontiki_storage::id::{ProducerId, ShardId};

use crate::produce::{Acks, Data, PartitionRecords, Record, Request};
use crate::tests::node::{BEGIN_MS, TestNode};
use crate::{Protocol, Routing};

/// The deadline of all transactions: later than any test runs.
const DEADLINE_MS: i64 = BEGIN_MS + 3_600_000;

/// A transactional producer of partition 0 of the topic `t`.
pub(in crate::tests) struct Writer<'a> {
    node: &'a TestNode,
    producer: u8,
    /// Number of finished transactions.
    finished: u8,
    sequence: i32,
}

impl<'a> Writer<'a> {
    pub(in crate::tests) fn new(node: &'a TestNode, producer: u8) -> Self {
        Self { node, producer, finished: 0, sequence: 0 }
    }

    fn id(&self) -> TransactionId {
        let mut random = [self.producer; 12];
        random[0] = self.finished;
        TransactionId::new(ShardId(1), random)
    }

    async fn apply(&self, step: Step) {
        let core = self.node.broker.node();
        let shard = core.catalog.locate("t", 0).expect("t exists").shard;
        let command = Command { steps: vec![step] };
        let reply = core.call_transaction(shard, command, Vec::new(), core.default_deadline());
        assert_eq!(reply.await.expect("the step is applied").refusal, None);
    }

    /// Appends one batch to the open transaction, or to a new one.
    pub(in crate::tests) async fn write(&mut self, records: Vec<Record>) {
        let partition = self.node.broker.node().catalog.locate("t", 0).expect("t exists").partition;
        let producer =
            ProducerIdentity { id: ProducerId(self.producer.into()), epoch: ProducerEpoch(0) };
        let (id, writes) =
            (self.id(), vec![Write::Open { partition, producer, is_new_epoch: false }]);
        self.apply(Step::Stage {
            id,
            deadline_ms: DEADLINE_MS,
            piece: None,
            writes,
            staged_bytes_max: None,
        })
        .await;

        let mut builder = BatchBuilder::new(Limits::default());
        for Record { key, value, timestamp_ms, .. } in &records {
            let time = BEGIN_MS.max(*timestamp_ms);
            builder.push(time, key.as_deref(), value.as_deref(), &[]).expect("the record fits");
        }
        let stamp = Producer { id: self.producer.into(), epoch: 0, base_sequence: self.sequence };
        self.sequence += i32::try_from(records.len()).expect("a few records");
        let batch = builder.finish_transactional(Compression::None, stamp).expect("a batch");
        let data = Data::Batch(batch.into_bytes());
        let request = Request {
            acks: Acks::Quorum,
            timeout: Duration::from_secs(30),
            routing: Routing::Forward,
            partitions: vec![PartitionRecords { topic: "t".to_owned(), partition: 0, data }],
        };
        let session = self.node.session.with_protocol(Protocol::Kafka);
        let mut results = session.produce(request).expect("the request is valid").await;
        results.remove(0).expect("write succeeds");
    }

    /// Ends the open transaction, which appends its marker.
    pub(in crate::tests) async fn end(&mut self, decision: Decision) {
        let (id, phase) = (self.id(), Phase::All);
        self.apply(Step::Finish { id, deadline_ms: DEADLINE_MS, decision, phase }).await;
        self.finished += 1;
    }
}
