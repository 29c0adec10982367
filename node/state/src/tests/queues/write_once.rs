//! Tests that a repeated or delayed `WriteOnce` command stores nothing.

use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::NodeId;
use kontiki_storage::{Family, View as _, key};

use super::*;
use crate::queue::{Predecessor, Write, WriteOnce};
use crate::tests::frozen::{compare, hex};

impl Fixture {
    /// Writes batches with these message counts. Returns each one's offset; `None` if it is
    /// rejected.
    pub(super) fn write_once(
        &mut self,
        process: u8,
        sequence: u64,
        counts: &[u32],
    ) -> Result<Vec<Option<u64>>, Rejection> {
        self.write_after(None, process, sequence, counts)
    }

    /// Writes one batch while the commands `in_flight` are unanswered.
    fn write_pipelined(&mut self, in_flight: &[u64], sequence: u64, count: u32) -> Option<u64> {
        let (oldest_in_flight, last) = (in_flight[0], in_flight[in_flight.len() - 1]);
        let predecessor = Predecessor { sequence: last, oldest_in_flight };
        self.write_after(Some(predecessor), 1, sequence, &[count]).ok()?[0]
    }

    fn write_after(
        &mut self,
        predecessor: Option<Predecessor>,
        process: u8,
        sequence: u64,
        counts: &[u32],
    ) -> Result<Vec<Option<u64>>, Rejection> {
        let write = |count: &u32| Write::Enqueue(batch_of(header(*count, self.now()), Vec::new()));
        let (process, writes) = ([process; 16], counts.iter().map(write).collect());
        let command =
            WriteOnce { partition: QUEUE, node: NodeId(1), process, sequence, writes, predecessor };
        let payloads = vec![PayloadRef::Inline(Bytes::from(vec![b'x'; 100])); counts.len()];
        let reply = self.apply(Command::WriteOnce(command), &payloads)?;
        let Reply::Written(results) = reply else { panic!("{reply:?}") };
        Ok(results.into_iter().map(|result| Some(result.ok()??.base_offset.0)).collect())
    }

    fn writer_rows(&mut self) -> usize {
        self.shard.write();
        let range = key::writer::all(self.shard.space, QUEUE);
        let rows = self.shard.rows.scan(Family::State, range, Order::Forward, ScanLimit::rows(99));
        let rows = rows.unwrap();
        assert!(rows.iter().all(|(row_key, _)| !key::is_backed_up(key::strip_space(row_key))));
        rows.len()
    }
}

#[test]
fn a_repeat_gets_the_original_results_even_if_the_queue_has_room_by_then() {
    for reload in [false, true] {
        let settings = QueueSettings { length_max: 3, ..QueueSettings::default() };
        let mut fixture = Fixture { reload, ..Fixture::new(settings) };
        let results = Ok(vec![Some(0), None, Some(2)]);
        assert_eq!(fixture.write_once(1, 5, &[2, 2, 1]), results);
        for grant in fixture.receive(3) {
            fixture.settle(&grant, Action::Acknowledge);
        }
        assert_eq!(fixture.write_once(1, 5, &[2, 2, 1]), results);
        assert_eq!(fixture.write_once(1, 9, &[1]), Ok(vec![Some(3)]));
        for delayed in [5, 7] {
            assert!(fixture.write_once(1, delayed, &[1]).is_err());
        }
        assert_eq!(fixture.offsets(9), [3]);
    }
}

#[test]
fn each_command_in_flight_can_be_repeated_until_a_later_one_releases_it() {
    let mut fixture = Fixture { reload: true, ..Fixture::new(QueueSettings::default()) };
    for _ in 0..2 {
        assert_eq!(fixture.write_once(1, 1, &[1]), Ok(vec![Some(0)]));
        assert_eq!(fixture.write_pipelined(&[1], 4, 1), Some(1));
        assert_eq!(fixture.write_pipelined(&[1, 4], 6, 1), Some(2));
    }
    assert_eq!(fixture.write_pipelined(&[4, 6], 7, 1), Some(3));
    assert_eq!(fixture.write_once(1, 4, &[1]), Ok(vec![Some(1)]));
    assert!(fixture.write_once(1, 1, &[1]).is_err());
    assert_eq!(fixture.offsets(9), [0, 1, 2, 3]);
}

#[test]
fn a_command_is_refused_if_its_predecessor_is_missing_or_was_rejected() {
    let mut fixture = Fixture::new(QueueSettings { length_max: 3, ..QueueSettings::default() });
    assert_eq!(fixture.write_pipelined(&[1], 2, 1), None);
    assert_eq!(fixture.writer_rows(), 0);
    assert_eq!(fixture.write_once(1, 3, &[1]), Ok(vec![Some(0)]));
    assert_eq!(fixture.write_pipelined(&[3, 4], 5, 1), None);
    assert_eq!(fixture.write_pipelined(&[3], 6, 3), None, "the queue is too short");
    assert_eq!(fixture.write_pipelined(&[3, 6], 7, 1), None);
    assert_eq!(fixture.write_once(1, 8, &[1]), Ok(vec![Some(1)]));
}

#[test]
fn restarts_repeat_no_id_and_leave_a_bounded_number_of_rows() {
    let mut fixture = Fixture::new(QueueSettings::default());
    for (offset, process) in (0..).zip((1..=10).rev()) {
        assert_eq!(fixture.write_once(process, 0, &[1]), Ok(vec![Some(offset)]));
    }
    // A delayed command of an earlier process does not hide the running one's last command.
    assert_eq!(fixture.write_once(99, 0, &[1]), Ok(vec![Some(10)]));
    assert_eq!(fixture.write_once(1, 0, &[1]), Ok(vec![Some(9)]));
    assert_eq!(fixture.writer_rows(), 4);
    let delete = partition::Command::DeletePartition { partition: QUEUE, limit: 99 };
    fixture.shard.apply(delete, &[]).unwrap();
    assert!(fixture.write_once(1, 1, &[1]).is_err());
    assert_eq!(fixture.writer_rows(), 0);
}

#[test]
fn the_command_and_its_row_are_frozen() {
    let mut fixture = Fixture::new(QueueSettings::default());
    let batch = batch_of(header(1, 1_000), Vec::new());
    let append =
        partition::Append { partition: QUEUE, payload: 0, header: batch.header, leader_term: None };
    let writes = vec![
        Write::Enqueue(batch.clone()),
        Write::Spill(batch),
        Write::Append { append, wall_ms: Some(5), attributes: None },
    ];
    let (node, process) = (NodeId(1), [2; 16]);
    let command =
        WriteOnce { partition: QUEUE, node, process, sequence: 3, writes, predecessor: None };
    let command = shard::Command::from(Command::WriteOnce(command)).encode();
    let payloads = vec![PayloadRef::Inline(Bytes::from(vec![b'x'; 100])); 3];
    let reply = fixture.shard.apply_bytes(&command, &payloads);
    fixture.shard.write();
    let row_key = key::writer::row(fixture.shard.space, QUEUE, node, process);
    let row = fixture.shard.rows.get(Family::State, &row_key).unwrap().unwrap();
    let lines = [("command", command), ("reply", reply), ("key", row_key), ("row", row)];
    let text = lines.map(|(name, bytes)| format!("{name} {}\n", hex(&bytes))).concat();
    compare("write_once", &text, include_str!("frozen/write_once.txt"));
}

#[test]
fn a_topic_recognizes_an_id_for_five_minutes_and_keeps_two_periods_of_them() {
    const TOPIC: PartitionId = PartitionId(8);
    let mut fixture = Fixture::new(QueueSettings::default());
    let create = partition::Command::CreatePartition {
        partition: TOPIC,
        topic: TopicId(8),
        settings: Settings::default(),
        settings_version: 1,
        queue: None,
        level: None,
    };
    fixture.shard.apply(create, &[]).unwrap();
    let (mut sequence, start_ms) = (0, (fixture.now() / 300_000 + 1) * 300_000);
    // Returns the duplicates, or `None` for a rejection, and the number of stored ids.
    let mut append = |after_ms: i64, ids: &[u8]| {
        fixture.shard.stamp.time_ms = start_ms + after_ms;
        let with_id = |(number, id): (u32, &u8)| Attributes {
            number,
            deduplication: Some([*id; 16]),
            ..Attributes::default()
        };
        let attributes = Some((0..).zip(ids).map(with_id).collect());
        let header = header(u32::try_from(ids.len()).unwrap(), fixture.now());
        let append = partition::Append { partition: TOPIC, payload: 0, header, leader_term: None };
        let writes = vec![Write::Append { append, wall_ms: None, attributes }];
        let (node, process, predecessor) = (NodeId(1), [1; 16], None);
        sequence += 1;
        let command = WriteOnce { partition: TOPIC, node, process, sequence, writes, predecessor };
        let payloads = [PayloadRef::Inline(Bytes::from(vec![b'x'; 100]))];
        let reply = fixture.apply(Command::WriteOnce(command), &payloads).unwrap();
        let Reply::Written(mut results) = reply else { panic!("{reply:?}") };
        fixture.shard.write();
        let range = key::index::IndexKeys { space: fixture.shard.space, partition: TOPIC }.all();
        let rows =
            fixture.shard.rows.scan(Family::State, range, Order::Forward, ScanLimit::rows(9));
        (results.remove(0).ok().flatten().map(|reply| reply.duplicates), rows.unwrap().len())
    };
    assert_eq!(append(100_000, &[1, 2]), (Some(vec![]), 2));
    assert_eq!([append(100_001, &[3, 2]), append(100_002, &[3, 3])], [(None, 2), (None, 2)]);
    assert_eq!(append(399_000, &[2, 1]), (Some(vec![(0, 1), (1, 0)]), 2));
    assert_eq!(append(401_000, &[1]), (Some(vec![]), 3));
    assert_eq!(append(402_000, &[1]), (Some(vec![(0, 2)]), 3));
    assert_eq!(append(600_000, &[4]), (Some(vec![]), 2));
}
