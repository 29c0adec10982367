//! Tests of the transaction state machine: individual rules, and a model test of the protocol.

mod expiry;
mod frozen;
mod kafka;
mod model;
mod order;
mod positions;
mod restoring;
mod units;

use kontiki_storage::id::{Offset, PartitionId, ProducerId, SegmentId, ShardId, TopicId};
use kontiki_storage::key::{self, transaction as keys};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use kontiki_storage::row::BatchRow;

use crate::catalog::FeatureLevel;
use crate::group::{self, Expected, PartitionCommit, StageOffsets, TopicPartition};
use crate::partition::{
    self, Append, Attributes, BatchHeader, PartitionState, ProducerEpoch, ProducerStamp, Sequence,
};
use crate::queue::{self, Acquire, Action, Enqueue, QueueSettings, QueueState, Settlement};
use crate::rejection::{Rejection, TransactionRejection as Refused};
use crate::settings::Settings;
use crate::shard;
use crate::tests::Shard;
use crate::transaction::Decision::{Abort, Commit};
use crate::transaction::{
    Command, Decider, Decision, KeyClaim, Participant, Phase, ProducerIdentity, Refusal, Reply,
    State, Step, StepReply, Totals, Transaction, TransactionId, Write, WriteResult, read,
};

const LOG: PartitionId = PartitionId(5);
const OTHER_LOG: PartitionId = PartitionId(6);
/// The queue that units of work send to.
const QUEUE: PartitionId = PartitionId(7);
/// The queue whose messages units of work acknowledge.
const INPUT: PartitionId = PartitionId(8);
const MISSING: PartitionId = PartitionId(99);
const GROUP: &str = "billing";
/// The deadline of units of work. The clock starts at 1,000.
const DEADLINE_MS: i64 = 61_000;
/// The timeout of Kafka transactions.
const TIMEOUT_MS: i64 = 60_000;
/// The retention of keys, outcomes and transactional ids.
const DAY_MS: i64 = 86_400_000;
const BYTES: u32 = 100;

/// A shard with two logs, two queues and a group.
struct Fixture {
    shard: Shard,
}

impl Fixture {
    fn new() -> Self {
        Self::with(1, QueueSettings::default())
    }

    fn with(shard: u32, settings: QueueSettings) -> Self {
        let mut shard = Shard::new(shard);
        let queues = [None, None, Some(settings), Some(QueueSettings::default())];
        for (partition, queue) in [LOG, OTHER_LOG, QUEUE, INPUT].into_iter().zip(queues) {
            let create = partition::Command::CreatePartition {
                partition,
                topic: TopicId(partition.0),
                settings: Settings::default(),
                settings_version: 1,
                queue,
                level: Some(FeatureLevel::TRANSACTIONS),
            };
            shard.apply(create, &[]).unwrap();
        }
        let save = group::SaveGroup {
            group: GROUP.to_owned(),
            version: 0,
            kind: group::GroupKind::Offsets,
            epoch: 0,
            members: 0,
            protocol: String::new(),
            state: Vec::new(),
        };
        shard.apply(group::Command::Save(save), &[]).unwrap();
        Self { shard }
    }

    fn payload(&mut self, length: u32) -> PayloadRef {
        self.shard.stored += 1;
        let offset = self.shard.stored << 10;
        PayloadRef::Stored(PayloadLocation { segment: SegmentId(1), offset, length, crc: 0 })
    }

    /// Applies steps, and gives each of their batches a new payload.
    fn apply(&mut self, mut steps: Vec<Step>) -> Reply {
        let mut payloads = Vec::new();
        for step in &mut steps {
            let (Step::Execute { writes, .. } | Step::Stage { writes, .. }) = step else {
                continue;
            };
            for write in writes {
                let (Write::Produce { append: Append { payload, header, .. }, .. }
                | Write::Send(Enqueue { payload, header, .. })) = write
                else {
                    continue;
                };
                *payload = u16::try_from(payloads.len()).unwrap();
                payloads.push(self.payload(header.bytes));
            }
        }
        match self.shard.apply(Command { steps }, &payloads) {
            Ok(shard::Reply::Transaction(reply)) => reply,
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    fn ok(&mut self, step: Step) -> StepReply {
        let mut reply = self.apply(vec![step]);
        assert_eq!(reply.refusal, None);
        reply.steps.remove(0)
    }

    #[track_caller]
    fn refusal(&mut self, step: Step) -> Refusal {
        self.apply(vec![step]).refusal.expect("the step is refused")
    }

    #[track_caller]
    fn refuses(&mut self, step: Step, expected: Refused) {
        assert_eq!(self.refusal(step).rejection, expected.into());
    }

    #[track_caller]
    fn refuses_as_invalid(&mut self, step: Step) {
        let rejection = self.refusal(step).rejection;
        assert!(matches!(rejection, Rejection::InvalidArgument { .. }), "{rejection:?}");
    }

    /// Finishes and completes a decided transaction that involves only this shard.
    #[track_caller]
    fn conclude(&mut self, id: TransactionId) {
        let Transaction { state, deadline_ms, .. } = self.transaction(id).unwrap();
        let State::Decided(decision) = state else { panic!("{state:?}") };
        self.ok(Step::Finish { id, deadline_ms, decision, phase: Phase::All });
        self.ok(Step::Complete(id));
    }

    fn advance(&mut self, milliseconds: i64) {
        self.shard.stamp.time_ms += milliseconds;
    }

    /// Sends a message to `INPUT` and leases it. Returns the write that acknowledges it.
    fn lease(&mut self) -> Write {
        self.enqueue(INPUT).unwrap();
        let requests = vec![Acquire { max: 1, lease_ms: 5_000, ..Acquire::default() }];
        let reply = self
            .shard
            .apply(queue::Command::Acquire { queue: INPUT, requests, recipients: Vec::new() }, &[]);
        let Ok(shard::Reply::Queue(queue::Reply::Acquired(grants))) = reply else { panic!() };
        let queue::Grant { offset, lease, .. } = grants[0][0];
        let settlements = vec![Settlement { offset, lease, action: Action::Acknowledge }];
        Write::Settle(queue::StageSettle { queue: INPUT, settlements, reasons: Vec::new() })
    }

    fn enqueue(&mut self, queue: PartitionId) -> shard::Outcome {
        let payload = self.payload(BYTES);
        self.shard.apply(queue::Command::Enqueue(enqueue(queue, BYTES)), &[payload])
    }

    /// Appends a transactional batch to `LOG`.
    fn append(
        &mut self,
        ProducerIdentity { id, epoch }: ProducerIdentity,
        sequence: i32,
        bytes: u32,
    ) -> shard::Outcome {
        let header = BatchHeader {
            attributes: Attributes { transactional: true, ..Attributes::default() },
            producer: Some(ProducerStamp { id, epoch, base_sequence: Sequence(sequence) }),
            ..header(bytes)
        };
        let append = Append { partition: LOG, payload: 0, header, leader_term: None };
        let payload = self.payload(bytes);
        self.shard.apply(partition::Command::Append(append), &[payload])
    }

    fn delete(&mut self, partition: PartitionId) {
        let delete = partition::Command::DeletePartition { partition, limit: 100 };
        self.shard.apply(delete, &[]).unwrap();
    }

    fn log(&self, partition: PartitionId) -> &PartitionState {
        self.shard.machine.partitions().unwrap().get(partition).unwrap()
    }

    fn queue(&self, queue: PartitionId) -> &QueueState {
        self.shard.machine.queues().unwrap().get(queue).unwrap()
    }

    /// Returns the sizes of the batches in a log or queue that a consumer may read.
    fn visible(&mut self, partition: PartitionId) -> Vec<u32> {
        self.shard.write();
        let (rows, space) = (&self.shard.rows, self.shard.space);
        let end = self.log(partition).last_stable_offset();
        let aborted = partition::read::aborted(rows, space, partition, Offset(0), end).unwrap();
        let batches = key::batches(space, partition, Offset(0), end);
        let all = rows.all().into_iter().filter(|(row_key, _)| batches.contains(row_key));
        all.filter_map(|(row_key, value)| {
            let (offset, row) = (key::batch_offset(&row_key)?, BatchRow::decode(&value).unwrap());
            let is_aborted = aborted.iter().any(|range| {
                row.producer.is_some_and(|producer| producer.id == range.producer)
                    && (range.first_offset..range.marker_offset).contains(&offset)
            });
            // Only markers are inline.
            let PayloadRef::Stored(location) = row.payload else { return None };
            (!is_aborted).then_some(location.length)
        })
        .collect()
    }

    fn committed(&mut self, partition: u32) -> Option<u64> {
        self.shard.write();
        let (rows, space) = (&self.shard.rows, self.shard.space);
        let found = group::read::committed(rows, space, GROUP, &[position(partition)]).unwrap();
        found[0].as_ref().map(|committed| committed.offset)
    }

    fn transaction(&mut self, id: TransactionId) -> Option<Transaction> {
        self.shard.write();
        read::transaction(&self.shard.rows, self.shard.space, id).unwrap()
    }

    fn state(&mut self, id: TransactionId) -> Option<State> {
        self.transaction(id).map(|transaction| transaction.state)
    }

    fn unfinished(&mut self) -> Vec<Transaction> {
        self.shard.write();
        read::unfinished(&self.shard.rows, self.shard.space, None, usize::MAX).unwrap()
    }

    fn totals(&mut self) -> Totals {
        self.shard.write();
        read::totals(&self.shard.rows, self.shard.space).unwrap()
    }

    fn is_expiry_due(&mut self) -> bool {
        self.shard.write();
        read::is_expiry_due(&self.shard.rows, self.shard.space, self.shard.stamp.time_ms).unwrap()
    }

    fn expire(&mut self) {
        while self.ok(Step::Expire(3)) == StepReply::Expired(true) {}
        assert!(!self.is_expiry_due());
    }

    /// Lets everything expire, and asserts that transactions have left nothing behind.
    #[track_caller]
    fn assert_no_leak(&mut self) {
        self.advance(2 * DAY_MS);
        self.expire();
        self.shard.reload();
        let Totals { unfinished, prepared, keys, transactional_ids, staged_bytes, .. } =
            self.totals();
        assert_eq!([unfinished, prepared, keys, transactional_ids, staged_bytes], [0; 5]);
        let (rows, space) = (&self.shard.rows, self.shard.space);
        let staged = key::batches(space, PartitionId(0), Offset(0), Offset(u64::MAX));
        let mut owners = Vec::new();
        for (row_key, value) in rows.all() {
            let is_left = keys::row_of(&row_key).is_some_and(|row| row != keys::Row::Totals);
            assert!(!is_left && !staged.contains(&row_key), "{row_key:?} is left");
            if key::owns_payload(&row_key)
                && let PayloadRef::Stored(location) = BatchRow::decode(&value).unwrap().payload
            {
                owners.push((location, row_key));
            }
        }
        assert_eq!(rows.live, owners.into_iter().collect());
        assert_eq!(group::read::pending(rows, space, GROUP, None).unwrap(), []);
        for (partition, state) in self.shard.machine.partitions().unwrap().iter() {
            assert!(!state.is_live() || state.open_transactions().is_empty(), "{partition}");
            if state.is_live() && state.kind.is_queue() {
                assert_eq!(self.queue(partition).reserved, queue::Reservation::default());
            }
        }
        let tick = queue::Command::Tick { queue: INPUT, limit: 1_000, unattended_to: None };
        if self.shard.apply(tick, &[]).is_ok() {
            assert_eq!(self.queue(INPUT).leased, 0, "a lease is still pinned");
        }
    }
}

/// Returns the id of a transaction that shard 1 coordinates.
fn id(number: u8) -> TransactionId {
    TransactionId::new(ShardId(1), [number; 12])
}

fn identity(id: u64, epoch: i16) -> ProducerIdentity {
    ProducerIdentity { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

fn position(partition: u32) -> TopicPartition {
    TopicPartition { topic: TopicId(3), partition }
}

fn header(bytes: u32) -> BatchHeader {
    BatchHeader {
        record_count: 1,
        last_offset_delta: 0,
        base_timestamp: 1_000,
        max_timestamp: 1_000,
        bytes,
        attributes: Attributes::default(),
        producer: None,
    }
}

fn enqueue(queue: PartitionId, bytes: u32) -> Enqueue {
    let header = header(bytes);
    Enqueue {
        queue,
        payload: 0,
        header,
        attributes: Vec::new(),
        origin: None,
        sizes: Vec::new(),
        aliases: None,
    }
}

fn produce(partition: PartitionId, bytes: u32) -> Write {
    let append = Append { partition, payload: 0, header: header(bytes), leader_term: None };
    Write::Produce { append, wall_ms: None, deduplication: None }
}

fn send(bytes: u32) -> Write {
    Write::Send(enqueue(QUEUE, bytes))
}

fn offset(partition: u32, offset: u64) -> Write {
    let (topic_partition, metadata) = (position(partition), String::new());
    let commit = PartitionCommit { topic_partition, offset, leader_epoch: Some(4), metadata };
    let offsets = vec![(commit, Expected::Any)];
    Write::Offsets(StageOffsets {
        group: GROUP.to_owned(),
        version: 1,
        offsets,
        exclusive: true,
        permanent_max: None,
    })
}

fn claim(name: &str) -> KeyClaim {
    let (name, fingerprint, result) = (name.to_owned(), vec![1], vec![2, 3]);
    KeyClaim { name, fingerprint, result, retention_ms: DAY_MS, keys_max: 100, scope: None }
}

fn key(name: &str) -> Write {
    Write::Key(claim(name))
}

fn participant(shard: u32, has_outputs: bool, has_inputs: bool) -> Participant {
    Participant { shard: ShardId(shard), has_outputs, has_inputs }
}

fn execute(id: TransactionId, writes: Vec<Write>) -> Step {
    Step::Execute { id, writes }
}

fn begin(id: TransactionId) -> Step {
    let participants = vec![participant(1, true, true)];
    Step::Begin { id, deadline_ms: DEADLINE_MS, participants, key: None, open_max: 100 }
}

fn stage(id: TransactionId, piece: u32, writes: Vec<Write>) -> Step {
    Step::Stage { id, deadline_ms: DEADLINE_MS, piece: Some(piece), writes, staged_bytes_max: None }
}

fn prepare(id: TransactionId) -> Step {
    Step::Prepare { id, retention_ms: DAY_MS, prepared_max: 100 }
}

fn decide(id: TransactionId, decision: Decision, by: Decider) -> Step {
    Step::Decide { id, decision, by }
}

fn finish(id: TransactionId, decision: Decision, phase: Phase) -> Step {
    Step::Finish { id, deadline_ms: DEADLINE_MS, decision, phase }
}

fn init(name: &str, current: Option<ProducerIdentity>, spare: u64) -> Step {
    let (name, spare) = (name.to_owned(), ProducerId(spare));
    Step::Init { name, current, spare, timeout_ms: TIMEOUT_MS, expiry_ms: DAY_MS, ids_max: 100 }
}

fn enlist(name: &str, producer: ProducerIdentity, begin: Option<TransactionId>) -> Step {
    let (participants, partitions) = (vec![participant(1, true, true)], vec![position(0)]);
    Step::Enlist { name: name.to_owned(), producer, begin, participants, partitions, open_max: 100 }
}

fn stage_kafka(id: TransactionId, writes: Vec<Write>) -> Step {
    Step::Stage { id, deadline_ms: DEADLINE_MS, piece: None, writes, staged_bytes_max: None }
}

fn open(partition: PartitionId, producer: ProducerIdentity) -> Write {
    Write::Open { partition, producer, is_new_epoch: false }
}

fn end(name: &str, producer: ProducerIdentity, decision: Decision, raises_epoch: bool) -> Step {
    let spare = raises_epoch.then_some(ProducerId(900));
    Step::End { name: name.to_owned(), producer, decision, raises_epoch, spare, expected: None }
}
