//! Tests of the queue state machine: individual rules, and a model test of arbitrary command
//! sequences.

mod attempts;
mod batching;
mod caching;
mod cleanup;
mod consumers;
mod costs;
mod delays;
mod deletion;
mod draining;
mod erasure;
mod failures;
mod fairness;
mod fence;
mod frozen;
mod generators;
mod grace;
mod kept;
mod limits;
mod model;
mod overflow;
mod pages;
mod parking;
mod pinning;
mod purges;
mod redrive;
mod removal;
mod replay;
mod restoring;
mod retention;
mod rules;
mod settings_changes;
mod spared;
mod sparing_raise;
mod sqs;
mod staging;
mod tracking;
mod transfers;
mod write_once;
mod zero_ttl;

use bytes::Bytes;
use kontiki_storage::id::{Offset, PartitionId, TopicId};
use kontiki_storage::payload::PayloadRef;

use crate::Rejection;
use crate::catalog::FeatureLevel;
use crate::partition::{self, BatchHeader};
use crate::queue::{
    Acquire, Action, Attributes, Command, Enqueue, EnqueueReply, FailureHistory, FailureReport,
    Grant, QueueSettings, QueueState, Reply, SettleOutcome, Settlement, read,
};
use crate::settings::Settings;
use crate::shard;
use crate::tests::Shard;

const QUEUE: PartitionId = PartitionId(7);

/// A shard with the queue `QUEUE`, and optionally others.
struct Fixture {
    shard: Shard,
    /// Whether to write the batch and reload the machine after every command.
    reload: bool,
    /// The current settings version.
    settings_version: u64,
}

impl Fixture {
    fn new(settings: QueueSettings) -> Self {
        let mut fixture = Self::at_level(FeatureLevel::NEWEST);
        fixture.create(QUEUE, settings);
        fixture
    }

    /// Creates the queue as releases before feature level 3 did.
    fn legacy(settings: QueueSettings) -> Self {
        let mut fixture = Self::at_level(FeatureLevel::OLDEST);
        fixture.create(QUEUE, settings);
        fixture
    }

    /// Creates the queue at an old feature level, where `bytes_max` counts whole batches instead of
    /// single messages.
    fn by_batches(settings: QueueSettings) -> Self {
        let mut fixture = Self::at_level(FeatureLevel(7));
        fixture.create(QUEUE, settings);
        fixture
    }

    fn raise_level(&mut self, level: FeatureLevel) {
        self.shard.apply(partition::Command::RaiseLevel { level }, &[]).unwrap();
    }

    fn at_level(level: FeatureLevel) -> Self {
        let mut fixture = Self { shard: Shard::new(1), reload: false, settings_version: 1 };
        if level > FeatureLevel::OLDEST {
            fixture.raise_level(level);
        }
        fixture
    }

    fn create(&mut self, partition: PartitionId, settings: QueueSettings) {
        let create = partition::Command::CreatePartition {
            partition,
            topic: TopicId(1),
            settings: Settings::default(),
            settings_version: 1,
            queue: Some(settings),
            level: None,
        };
        self.shard.apply(create, &[]).unwrap();
    }

    fn apply(&mut self, command: Command, payloads: &[PayloadRef]) -> Result<Reply, Rejection> {
        let outcome = self.shard.apply(command, payloads);
        if self.reload {
            self.shard.reload();
        }
        outcome.map(|reply| match reply {
            shard::Reply::Queue(reply) => reply,
            other @ (shard::Reply::Partition(_)
            | shard::Reply::Catalog(_)
            | shard::Reply::Group(_)
            | shard::Reply::Transaction(_)
            | shard::Reply::Restored(_)) => panic!("{other:?}"),
        })
    }

    fn advance(&mut self, milliseconds: i64) {
        self.shard.stamp.time_ms += milliseconds;
    }

    fn now(&self) -> i64 {
        self.shard.stamp.time_ms
    }

    fn enqueue(&mut self, enqueue: Enqueue) -> Result<EnqueueReply, Rejection> {
        let payload = PayloadRef::Inline(Bytes::from(vec![b'x'; 100]));
        let reply = self.apply(Command::Enqueue(enqueue), &[payload])?;
        let Reply::Enqueued(enqueued) = reply else { panic!("{reply:?}") };
        Ok(enqueued)
    }

    fn send_to(
        &mut self,
        queue: PartitionId,
        count: u32,
        attributes: Vec<Attributes>,
    ) -> Result<EnqueueReply, Rejection> {
        let header = header(count, self.now());
        self.enqueue(Enqueue { queue, ..batch_of(header, attributes) })
    }

    fn send(&mut self, count: u32) -> Offset {
        self.send_to(QUEUE, count, Vec::new()).unwrap().base_offset
    }

    fn send_with(&mut self, attributes: Attributes) -> Result<EnqueueReply, Rejection> {
        self.send_to(QUEUE, 1, vec![attributes])
    }

    fn receive_many(&mut self, wanted: &[u32]) -> Vec<Vec<Grant>> {
        let wanted = wanted
            .iter()
            .map(|max| Acquire { max: *max, lease_ms: 0, ..Acquire::default() })
            .collect();
        let reply = self
            .apply(Command::Acquire { queue: QUEUE, requests: wanted, recipients: Vec::new() }, &[])
            .unwrap();
        let Reply::Acquired(granted) = reply else { panic!("{reply:?}") };
        granted
    }

    fn receive(&mut self, max: u32) -> Vec<Grant> {
        self.receive_many(&[max]).remove(0)
    }

    fn offsets(&mut self, max: u32) -> Vec<u64> {
        self.receive(max).iter().map(|grant| grant.offset.0).collect()
    }

    fn settle(&mut self, grant: &Grant, action: Action) -> SettleOutcome {
        self.settle_with(grant, action, Vec::new()).unwrap()
    }

    fn settle_with(
        &mut self,
        grant: &Grant,
        action: Action,
        reasons: Vec<FailureReport>,
    ) -> Result<SettleOutcome, Rejection> {
        let settlement = Settlement { offset: grant.offset, lease: grant.lease, action };
        let settlements = vec![settlement];
        let reply = self.apply(Command::Settle { queue: QUEUE, settlements, reasons }, &[])?;
        let Reply::Settled(settled) = reply else { panic!("{reply:?}") };
        Ok(settled[0])
    }

    /// Releases a message as failed, with an error category and text.
    fn fail(&mut self, grant: &Grant, class: &str, error: &str) -> SettleOutcome {
        let action = Action::Release { delay_ms: None, failed: true };
        self.settle_with(grant, action, vec![reason(class, error)]).unwrap()
    }

    fn alter(&mut self, settings: QueueSettings) {
        self.settings_version += 1;
        let update = partition::Command::UpdateSettings {
            partition: QUEUE,
            settings: Settings::default(),
            settings_version: self.settings_version,
            queue: Some(settings),
        };
        self.shard.apply(update, &[]).unwrap();
        if self.reload {
            self.shard.reload();
        }
    }

    fn history(&mut self, offset: u64) -> Option<FailureHistory> {
        self.shard.write();
        let (rows, space) = (&self.shard.rows, self.shard.space);
        read::history(rows, space, QUEUE, Offset(offset)).unwrap()
    }

    fn tick(&mut self) -> bool {
        let reply = self
            .apply(Command::Tick { queue: QUEUE, limit: 100, unattended_to: None }, &[])
            .unwrap();
        let Reply::Ticked { more, .. } = reply else { panic!("{reply:?}") };
        more
    }

    fn state(&self) -> QueueState {
        self.shard.machine.queues().unwrap().get(QUEUE).unwrap().clone()
    }

    fn batches(&self) -> u64 {
        self.shard.machine.partitions().unwrap().get(QUEUE).unwrap().batches
    }
}

fn reason(class: &str, error: &str) -> FailureReport {
    FailureReport { first: 0, count: 1, class: class.to_owned(), error: error.to_owned() }
}

/// Returns a command that enqueues one batch to `QUEUE`.
fn batch_of(header: BatchHeader, attributes: Vec<Attributes>) -> Enqueue {
    Enqueue {
        queue: QUEUE,
        payload: 0,
        header,
        attributes,
        origin: None,
        sizes: Vec::new(),
        aliases: None,
    }
}

fn header(count: u32, now_ms: i64) -> BatchHeader {
    BatchHeader {
        record_count: count,
        last_offset_delta: count - 1,
        base_timestamp: now_ms,
        max_timestamp: now_ms,
        bytes: 100,
        attributes: partition::Attributes::default(),
        producer: None,
    }
}
