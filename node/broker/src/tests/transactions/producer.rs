//! A transactional Kafka producer that calls a session directly.

use std::time::Duration;

use bytes::Bytes;
use kontiki_records::{BatchBuilder, Compression, Limits};

use super::pipeline::{Pipeline, TOPIC, offset};
use crate::fetch::{self, Isolation};
use crate::groups::coordinator::Committer;
use crate::produce::{self, Acks, Data, PartitionRecords};
use crate::tests::node::{BEGIN_MS, at, records};
use crate::transactions::{Decision, ProducerIdentity};
use crate::{Error, Protocol, Routing, Session};

/// The partitions that a producer writes to, which are in different shards.
const PARTITIONS: [u32; 2] = [0, 1];

#[derive(Clone)]
pub(super) struct Producer {
    pub(super) session: Session,
    pub(super) name: String,
    pub(super) identity: ProducerIdentity,
    group: String,
    pub(super) sequence: i32,
}

pub(super) fn partitions() -> Vec<(String, u32)> {
    PARTITIONS.map(|number| (TOPIC.to_owned(), number)).to_vec()
}

impl Producer {
    pub(super) async fn start(pipeline: &Pipeline, name: &str, timeout_ms: i64) -> Self {
        let (session, group) = (pipeline.node.session.clone(), pipeline.group.clone());
        let identity = session.init_transactions(name, None, timeout_ms).await.unwrap();
        Self { session, name: name.to_owned(), identity, group, sequence: 0 }
    }

    /// Continues with a new epoch, whose sequence numbers start at 0.
    pub(super) fn adopt(&mut self, identity: ProducerIdentity) {
        (self.identity, self.sequence) = (identity, 0);
    }

    pub(super) async fn add_partitions(&self) -> Result<Vec<Option<Error>>, Error> {
        self.session.add_partitions_to_transaction(&self.name, self.identity, partitions()).await
    }

    /// Adds both partitions to the transaction, and appends a record to each.
    pub(super) async fn write(&mut self, value: &str) {
        assert_eq!(self.add_partitions().await, Ok(vec![None, None]));
        self.produce(value).await.unwrap();
    }

    /// Appends a record to each partition, without adding them to the transaction.
    pub(super) async fn produce(&mut self, value: &str) -> Result<(), Error> {
        self.produce_over(Protocol::Kafka, value).await
    }

    pub(super) async fn produce_over(
        &mut self,
        protocol: Protocol,
        value: &str,
    ) -> Result<(), Error> {
        let mut builder = BatchBuilder::new(Limits::default());
        builder.push(BEGIN_MS, None, Some(value.as_bytes()), &[]).unwrap();
        let (id, epoch) = (self.identity.id.0.cast_signed(), self.identity.epoch.0);
        let stamp = kontiki_records::Producer { id, epoch, base_sequence: self.sequence };
        let batch = builder.finish_transactional(Compression::None, stamp).unwrap().into_bytes();
        let to_partition = |(topic, partition): (String, u32)| PartitionRecords {
            topic,
            partition,
            data: Data::Batch(batch.clone()),
        };
        let request = produce::Request {
            acks: Acks::Quorum,
            timeout: Duration::from_secs(30),
            routing: Routing::Forward,
            partitions: partitions().into_iter().map(to_partition).collect(),
        };
        let written = self.session.with_protocol(protocol).produce(request)?;
        for result in written.await {
            result?;
        }
        self.sequence += 1;
        Ok(())
    }

    pub(super) async fn add_group(&self) -> Result<(), Error> {
        self.session.add_group_to_transaction(&self.name, self.identity, &self.group).await
    }

    /// Stages the group's offset in the open transaction.
    pub(super) async fn commit_offset(&self) -> Result<Vec<Result<(), Error>>, Error> {
        let Self { session, name, identity, group, .. } = self;
        let (by, offsets) = (Committer::default(), vec![offset()]);
        session.commit_transactional_offsets(name, *identity, false, group, by, offsets).await
    }

    /// Writes to both partitions, and stages the group's offset.
    pub(super) async fn process(&mut self, value: &str) {
        Box::pin(self.write(value)).await;
        self.add_group().await.unwrap();
        assert_eq!(self.commit_offset().await, Ok(vec![Ok(())]));
    }

    /// Ends the transaction without raising the epoch.
    pub(super) async fn end(&self, decision: Decision) -> Result<(), Error> {
        self.session.end_transaction(&self.name, self.identity, decision, false).await.map(drop)
    }
}

/// Returns the committed values, and whether an open transaction holds readers back. Checks that
/// both partitions agree.
pub(super) async fn committed(pipeline: &Pipeline) -> (Vec<Bytes>, bool) {
    let request = fetch::Request {
        partitions: PARTITIONS.map(|number| at(TOPIC, number, 0)).to_vec(),
        min_bytes: 1,
        max_bytes: 0,
        max_wait: Duration::ZERO,
        routing: Routing::Forward,
        isolation: Isolation::Filtered,
    };
    let mut found = Vec::new();
    for partition in Box::pin(pipeline.node.session.fetch(request)).await.unwrap() {
        let fetched = partition.outcome.unwrap();
        let values: Vec<_> = records(&fetched.batches).into_iter().map(|it| it.2).collect();
        found.push((values, fetched.last_stable_offset < fetched.high_watermark));
    }
    assert_eq!(found[0], found[1]);
    found.remove(0)
}
