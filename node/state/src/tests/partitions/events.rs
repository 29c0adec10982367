//! Tests of appends to an event store: its index rows, stale commands, units of work and backups.

use bytes::Bytes;
use kontiki_storage::engine::Order;
use kontiki_storage::id::{Offset, SegmentId, ShardId, TopicId};
use kontiki_storage::key;
use kontiki_storage::key::index::{EventRowKind, IndexKeys, event_row_kind};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use kontiki_storage::{Family, WriteBatch};

use super::any_order::check_rows;
use super::compaction::ID;
use crate::catalog::FeatureLevel;
use crate::effect::Effect;
use crate::partition::events::read::EventIndex;
use crate::partition::events::{
    AppendEvents, EventEntry, EventRow, EventTags, IdDigest, IdRow, StreamRow, StreamStatus,
    StreamUpdate, watch_id,
};
use crate::partition::read::{BatchReadPlan, FetchLimit, batches_from};
use crate::partition::{Append, Attributes, BatchHeader, Command, Partitions};
use crate::rejection::Rejection;
use crate::settings::{Settings, UNLIMITED};
use crate::shard;
use crate::tests::Shard;
use crate::transaction::{self, Decider, Decision, Participant, State, Step, TransactionId};

const UNIT_DEADLINE_MS: i64 = 61_000;

/// A shard with one event store. Its clock starts at 1,000.
pub(super) struct Store {
    pub(super) shard: Shard,
}

/// Returns the id of the event at `offset`.
pub(super) fn id(offset: u64) -> IdDigest {
    u128::from(offset).to_be_bytes()
}

impl Store {
    pub(super) fn new() -> Self {
        Self::with(Settings { event_store: true, retention_ms: UNLIMITED, ..Settings::default() })
    }

    fn with(settings: Settings) -> Self {
        let mut shard = Shard::new(1);
        let create = Command::CreatePartition {
            partition: ID,
            topic: TopicId(1),
            settings,
            settings_version: 1,
            queue: None,
            level: Some(FeatureLevel::EVENTS),
        };
        shard.apply(create, &[]).unwrap();
        Self { shard }
    }

    pub(super) fn index(&mut self) -> EventIndex<'_> {
        self.shard.write();
        let keys = IndexKeys { space: self.shard.space, partition: ID };
        EventIndex { view: &self.shard.rows, keys }
    }

    pub(super) fn payload(&mut self) -> PayloadRef {
        self.shard.stored += 1;
        let offset = self.shard.stored << 10;
        PayloadRef::Stored(PayloadLocation { segment: SegmentId(1), offset, length: 100, crc: 0 })
    }

    /// Returns the command that appends one event with the tag `t` for each letter of `streams`.
    pub(super) fn command(&mut self, streams: &str) -> AppendEvents {
        let (state, time_ms) = (self.shard.log(), self.shard.stamp.time_ms);
        let (mut updates, mut events) = (Vec::<StreamUpdate>::new(), Vec::new());
        for (offset, name) in (state.log_end_offset.0..).zip(streams.chars().map(String::from)) {
            let stream = updates.iter().position(|it| it.name == name).unwrap_or(updates.len());
            if stream == updates.len() {
                let row = self.index().stream(&name).unwrap();
                updates.push(StreamUpdate { name, row, is_altered: false });
            }
            let row = &mut updates[stream].row;
            let tags = EventTags { event_type: "T".to_owned(), tags: vec!["t".to_owned()] };
            let (revision, tags) = (row.count, Some(Box::new(tags)));
            events.push(EventEntry { stream, revision, id: id(offset), fingerprint: 7, tags });
            (row.status, row.count, row.position) =
                (StreamStatus::Exists, revision + 1, offset + 1);
        }
        let record_count = u32::try_from(events.len()).unwrap();
        let header = BatchHeader {
            record_count,
            last_offset_delta: record_count - 1,
            base_timestamp: time_ms,
            max_timestamp: time_ms,
            bytes: 100,
            attributes: Attributes::default(),
            producer: None,
        };
        let append = Append { partition: ID, payload: 0, header, leader_term: Some(1) };
        let (previous, token) = (state.event_token, state.log_end_offset.0 + 100);
        AppendEvents { append, previous, token, streams: updates, events, jump_to: None }
    }

    pub(super) fn apply(&mut self, command: AppendEvents) -> shard::Outcome {
        let payload = self.payload();
        self.shard.apply(Command::AppendEvents(command), &[payload])
    }

    pub(super) fn append(&mut self, streams: &str) {
        let command = self.command(streams);
        self.apply(command).unwrap();
    }

    /// Changes a stream's row, together with an event in the stream `$`.
    pub(super) fn alter(&mut self, name: &str, change: impl FnOnce(&mut StreamRow)) {
        let (mut command, mut row) = (self.command("$"), self.index().stream(name).unwrap());
        change(&mut row);
        command.streams.push(StreamUpdate { name: name.to_owned(), row, is_altered: true });
        self.apply(command).unwrap();
    }

    /// Returns the revisions and offsets of a stream's stored events.
    pub(super) fn events(&mut self, stream: &str) -> Vec<(u64, u64)> {
        let found = self.index().events(stream, 0..u64::MAX, Order::Forward, 100).unwrap();
        found.into_iter().map(|(revision, row)| (revision, row.offset.0)).collect()
    }

    /// Returns the offsets of the events that have the tag `t`.
    pub(super) fn tagged(&mut self) -> Vec<u64> {
        let found = self.index().tagged("t", 0..u64::MAX, Order::Forward, 100).unwrap();
        found.into_iter().map(|(offset, _)| offset).collect()
    }

    /// Returns the scheduled cleanups, as `stream@time`.
    pub(super) fn cleanups(&mut self) -> Vec<String> {
        let found = self.index().cleanups(&(0, String::new()), u64::MAX, 100).unwrap();
        found.into_iter().map(|(time_ms, stream)| format!("{stream}@{time_ms}")).collect()
    }

    pub(super) fn index_rows(&mut self) -> Vec<(Bytes, Bytes)> {
        let all = self.index().keys.all();
        self.shard.rows.all().into_iter().filter(|(row_key, _)| all.contains(row_key)).collect()
    }

    /// Applies one step of a transaction. Returns its rejection, if any.
    fn step(&mut self, step: Step) -> Option<Rejection> {
        let payload = self.payload();
        let outcome = self.shard.apply(transaction::Command { steps: vec![step] }, &[payload]);
        let Ok(shard::Reply::Transaction(reply)) = outcome else { panic!("{outcome:?}") };
        reply.refusal.map(|refusal| refusal.rejection)
    }

    fn begin_unit(&mut self) -> TransactionId {
        let (shard, deadline_ms) = (ShardId(1), UNIT_DEADLINE_MS);
        let id = TransactionId::new(shard, [1; 12]);
        let participants = vec![Participant { shard, has_outputs: true, has_inputs: true }];
        let begin = Step::Begin { id, deadline_ms, participants, key: None, open_max: 100 };
        assert_eq!(self.step(begin), None);
        id
    }

    fn unit_state(&mut self, id: TransactionId) -> State {
        self.shard.write();
        let found = transaction::read::transaction(&self.shard.rows, self.shard.space, id);
        found.unwrap().unwrap().state
    }
}

#[test]
fn an_append_indexes_its_events_and_notifies_only_its_streams() {
    let mut store = Store::new();
    store.append("aba");
    store.shard.effects.data.clear();
    store.append("b");
    let appended = Effect::Appended { partition: ID, next_offset: Offset(4) };
    let changed = Effect::StreamChanged { watch_id: watch_id(ID, "b") };
    assert_eq!(store.shard.effects.data, [appended, changed]);
    assert_ne!(watch_id(ID, "a"), watch_id(ID, "b"));

    store.shard.reload();
    assert_eq!(store.events("a"), [(0, 0), (1, 2)]);
    assert_eq!(store.events("b"), [(0, 1), (1, 3)]);
    assert_eq!(store.tagged(), [0, 1, 2, 3]);
    assert!(store.cleanups().is_empty());
    let index = store.index();
    let row =
        StreamRow { status: StreamStatus::Exists, count: 2, position: 3, ..Default::default() };
    assert_eq!(index.stream("a").unwrap(), row);
    assert_eq!(index.event("a", 1).unwrap(), Some(EventRow { offset: Offset(2), time_ms: 1_000 }));
    let expected = IdRow { offset: Offset(2), revision: 1, fingerprint: 7 };
    assert_eq!(index.id(&id(2)).unwrap(), Some(expected));
    check_rows(&store.shard);
}

#[test]
fn a_jump_leaves_a_gap_that_hides_no_missing_batch() {
    let mut store = Store::new();
    store.append("a");
    store.append("a");
    let mut jump = |to| {
        let command = AppendEvents { jump_to: Some(Offset(to)), ..store.command("aa") };
        store.apply(command).is_ok()
    };
    assert_eq!([1, 2, u64::MAX, 1 << 50].map(&mut jump), [false, false, false, true]);
    assert_eq!(store.events("a"), [(0, 0), (1, 1), (2, 1 << 50), (3, (1 << 50) + 1)]);
    store.shard.reload();
    let (state, space) = (store.shard.log(), store.index().keys.space);
    assert_eq!(state.records(), 4);
    let read = |store: &Store, from| {
        let limit = FetchLimit { bytes_max: u64::MAX, rows_max: 9 };
        let plan = batches_from(&store.shard.rows, space, ID, &state, Offset(from), limit).ok()?;
        let BatchReadPlan::Batches(batches) = plan else { panic!("{plan:?}") };
        Some(batches.len())
    };
    assert_eq!([0, 2, 77].map(|from| read(&store, from)), [Some(3), Some(1), Some(1)]);

    let mut loss = WriteBatch::new();
    loss.delete(Family::State, key::batch(space, ID, Offset(1)));
    store.shard.rows.write(loss);
    assert_eq!(read(&store, 0), None);
}

#[test]
fn a_stale_or_malformed_append_changes_nothing() {
    let mut store = Store::new();
    let (first, delayed) = (store.command("a"), store.command("b"));
    store.apply(first.clone()).unwrap();
    let current = store.command("ab");
    let other_token = AppendEvents { previous: Some(5), ..current.clone() };
    let mut other_term = current.clone();
    other_term.append.leader_term = Some(2);
    let before = store.shard.hash();
    for stale in [first, delayed, other_token, other_term] {
        let outcome = store.apply(stale);
        assert!(matches!(outcome, Err(Rejection::LeaderEpochChanged { .. })), "{outcome:?}");
    }
    let (mut too_few, mut no_stream) = (current.clone(), current.clone());
    too_few.events.pop();
    no_stream.streams.pop();
    for malformed in [too_few, no_stream] {
        let outcome = store.apply(malformed);
        assert!(matches!(outcome, Err(Rejection::InvalidArgument { .. })), "{outcome:?}");
    }
    assert_eq!(store.shard.hash(), before);
    store.shard.reload();
    store.apply(current).unwrap();
}

#[test]
fn an_ordinary_topic_refuses_events() {
    let mut topic = Store::with(Settings::default());
    let command = topic.command("a");
    assert!(matches!(topic.apply(command), Err(Rejection::InvalidArgument { .. })));
    assert!(topic.index_rows().is_empty());
}

#[test]
fn appends_schedule_a_cleanup_when_a_limit_hides_or_will_hide_an_event() {
    let mut store = Store::new();
    store.alter("a", |row| row.count_max = 2);
    store.alter("b", |row| row.age_ms_max = 60_000);
    assert_eq!(store.cleanups(), ["a@10000", "b@10000", "b@70000"]);
    store.shard.stamp.time_ms = 10_000;
    store.append("aabc");
    assert_eq!(store.cleanups()[3..], ["b@80000"]);
    store.append("a");
    assert_eq!(store.cleanups()[2], "a@20000");
}

#[test]
fn an_append_below_a_truncation_schedules_a_cleanup() {
    let mut store = Store::new();
    store.alter("a", |row| row.truncate_before = 2);
    // The second append crosses the truncation, and the third is above it.
    for (time_ms, streams) in [(10_000, "ba"), (20_000, "aa"), (30_000, "a")] {
        store.shard.stamp.time_ms = time_ms;
        store.append(streams);
    }
    assert_eq!(store.cleanups(), ["a@10000", "a@20000", "a@30000"]);
}

#[test]
fn deleting_the_partition_removes_its_index() {
    // The larger index is deleted as a range.
    for events in [2, 1_000] {
        let mut store = Store::new();
        store.append(&"a".repeat(events));
        store.alter("a", |row| row.count_max = 1);
        store.shard.apply(Command::DeletePartition { partition: ID, limit: 10 }, &[]).unwrap();
        assert!(store.index_rows().is_empty(), "{events}");
    }
}

#[test]
fn a_unit_commits_with_its_events_exactly_once() {
    let mut store = Store::new();
    let (id, events) = (store.begin_unit(), store.command("aa"));
    assert_eq!(store.step(Step::CommitWithEvents { id, events }), None);
    assert_eq!(store.unit_state(id), State::Decided(Decision::Commit));
    let events = store.command("a");
    assert!(store.step(Step::CommitWithEvents { id, events }).is_some());
    assert_eq!(store.events("a"), [(0, 0), (1, 1)]);
    store.shard.reload();
    check_rows(&store.shard);
}

#[test]
fn a_stale_append_leaves_its_unit_open() {
    let mut store = Store::new();
    let (id, events) = (store.begin_unit(), store.command("a"));
    store.append("b");
    let before = store.shard.hash();
    let rejection = store.step(Step::CommitWithEvents { id, events });
    assert!(matches!(rejection, Some(Rejection::LeaderEpochChanged { .. })), "{rejection:?}");
    assert_eq!((store.unit_state(id), store.shard.hash()), (State::Open, before));
    let events = store.command("a");
    assert_eq!(store.step(Step::CommitWithEvents { id, events }), None);
    assert_eq!(store.events("a"), [(0, 1)]);
}

#[test]
fn an_aborted_overdue_or_unknown_unit_appends_nothing() {
    for case in ["aborted", "overdue", "unknown"] {
        let mut store = Store::new();
        let mut id = store.begin_unit();
        let abort = Step::Decide { id, decision: Decision::Abort, by: Decider::Proposer };
        match case {
            "aborted" => assert_eq!(store.step(abort), None),
            "overdue" => store.shard.stamp.time_ms = UNIT_DEADLINE_MS + 1,
            _ => id = TransactionId::new(ShardId(1), [2; 12]),
        }
        let events = store.command("a");
        assert!(store.step(Step::CommitWithEvents { id, events }).is_some(), "{case}");
        assert!(store.index_rows().is_empty(), "{case}");
        assert_eq!(store.shard.log().log_end_offset, Offset(0), "{case}");
    }
}

#[test]
fn a_restore_copies_the_index_and_detects_corrupt_rows() {
    let mut old = Store::new();
    old.append("aba");
    old.alter("a", |row| row.count_max = 1);
    let mut new = Store { shard: old.shard.restored_into(Shard::new(1), false) };
    assert_eq!(new.index_rows(), old.index_rows());
    new.append("a");
    assert_eq!(new.events("a"), [(0, 0), (1, 2), (2, 4)]);

    for (row_key, _) in old.index_rows() {
        let has_value = event_row_kind(&row_key) != Some(EventRowKind::Cleanup);
        let checked = Partitions::check_row(old.shard.space, &row_key, b"\x01\xff");
        assert_eq!(checked.is_err(), has_value, "{row_key:?}");
    }
    let row_key = old.index().keys.cleanup(5, "");
    assert!(Partitions::check_row(old.shard.space, &row_key[..row_key.len() - 1], b"").is_err());
}

#[test]
fn index_rows_are_frozen_and_commands_round_trip() {
    let mut store = Store::new();
    let events = store.command("aa");
    let step = Step::CommitWithEvents { id: store.begin_unit(), events: events.clone() };
    let commands: [shard::Command; 2] = [
        Command::AppendEvents(events.clone()).into(),
        transaction::Command { steps: vec![step] }.into(),
    ];
    for command in commands {
        assert_eq!(shard::Command::decode(&command.encode()), Ok(command));
    }
    store.apply(events).unwrap();
    let EventIndex { view, keys } = store.index();
    let rows: [(Bytes, &[u8]); 4] = [
        (keys.stream("a"), b"\x01\x83\x01\x02\x02"),
        (keys.event("a", 1), b"\x01\x82\x01\x19\x03\xe8"),
        (keys.event_id(&id(1)), b"\x01\x83\x01\x01\x07"),
        (keys.tag("t", Offset(1)), b"\x01\x84\x61a\x01\x61T\x19\x03\xe8"),
    ];
    for (row_key, frozen) in rows {
        assert_eq!(view.get(Family::State, &row_key).unwrap().as_deref(), Some(frozen));
    }
}
