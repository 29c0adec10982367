//! Tests of redrives, which move a queue's messages back to their source or to another queue.

use kontiki_storage::id::{Offset, PartitionId};

use super::{FeatureLevel, Fixture, PayloadRef, QUEUE, batch_of, header};
use crate::Rejection;
use crate::queue::{
    Action, Attributes, Command, Enqueue, LimitScope, Origin, Overflow, QueueSettings, RedriveMove,
    RedriveProgress, RedriveSpec, RedriveStatus, RedriveStep, RedriveTask, Reply, Transfer, read,
    redrive_limits,
};

impl Fixture {
    fn start(&mut self, spec: RedriveSpec) -> Result<(u64, RedriveStatus), Rejection> {
        let reply = self.apply(Command::StartRedrive { queue: QUEUE, spec }, &[])?;
        let Reply::Redriving { redrive, status, .. } = reply else { panic!("{reply:?}") };
        Ok((redrive, status))
    }

    fn step(&mut self, step: RedriveStep) -> (RedriveStatus, u64) {
        let reply = self.apply(Command::StepRedrive { queue: QUEUE, step }, &[]).unwrap();
        let Reply::Redriving { status, progress, .. } = reply else { panic!("{reply:?}") };
        (status, progress.moved)
    }

    fn cancel(&mut self, redrive: u64) -> RedriveStatus {
        let reply = self.apply(Command::CancelRedrive { queue: QUEUE, redrive }, &[]).unwrap();
        let Reply::Redriving { status, .. } = reply else { panic!("{reply:?}") };
        status
    }

    /// Completes the transfers up to this sequence number, and returns the redrive's status.
    fn arrive(&mut self, through: u64) -> RedriveStatus {
        let command = Command::Transferred { queue: QUEUE, through, dropped: None, parked: None };
        self.apply(command, &[]).unwrap();
        self.task().status
    }

    /// Stores redriven messages of 10 bytes each.
    fn accept_redriven(&mut self, first_sequence: u64, count: u32) -> Result<Reply, Rejection> {
        let queue = PartitionId(99);
        let origin =
            Some(Origin { queue, first_sequence, shared: None, gapped: None, is_redrive: true });
        let batch = batch_of(header(count, self.now()), Vec::new());
        let enqueue = Enqueue { origin, sizes: vec![10; count as usize], ..batch };
        self.apply(Command::Enqueue(enqueue), &[PayloadRef::Inline(vec![b'x'; 100].into())])
    }

    fn tasks(&mut self) -> Vec<(u64, RedriveTask)> {
        self.shard.write();
        read::redrives(&self.shard.rows, self.shard.space, QUEUE).unwrap()
    }

    fn task(&mut self) -> RedriveTask {
        self.tasks().pop().expect("a task was started").1
    }
}

/// Returns a redrive command that moves all messages with offsets in `from..to`.
fn step(redrive: u64, from: u64, to: u64) -> RedriveStep {
    let offsets = (from..to).map(Offset).collect();
    RedriveStep {
        redrive,
        from: Offset(from),
        to: Offset(to),
        counted: RedriveProgress { examined: to - from, ..RedriveProgress::default() },
        moves: vec![RedriveMove { target: "other".to_owned(), offsets }],
        failure: None,
    }
}

fn new_fixture() -> Fixture {
    let mut fixture = Fixture::new(QueueSettings::default());
    // Reload the state machine from storage after each command, to check that all state is
    // persisted.
    fixture.reload = true;
    fixture
}

#[test]
fn a_task_resumes_at_its_position_and_each_step_applies_once() {
    let mut fixture = new_fixture();
    fixture.send(4);
    assert_eq!(fixture.start(RedriveSpec::default()), Ok((1, RedriveStatus::Running)));
    // Messages sent after the start are not redriven.
    fixture.send(2);
    let leased = fixture.receive(1);
    assert_eq!(fixture.step(step(1, 0, 3)), (RedriveStatus::Running, 2), "a leased one was moved");
    // The same redrive command arrives twice, as after a leader change or a lost reply.
    assert_eq!(fixture.step(step(1, 0, 3)), (RedriveStatus::Running, 2));
    assert_eq!(fixture.step(step(1, 0, 2)), (RedriveStatus::Running, 2));
    assert_eq!(fixture.task().progress.examined, 3);
    assert_eq!(fixture.state().counts().moving, 2);
    let end = fixture.task().end;
    assert_eq!(fixture.step(step(1, 3, end.0)), (RedriveStatus::Running, 3));
    assert_eq!(fixture.arrive(1), RedriveStatus::Running);
    assert_eq!(fixture.arrive(2), RedriveStatus::Completed);
    assert_eq!(
        fixture.step(step(1, 4, 6)),
        (RedriveStatus::Completed, 3),
        "a completed task continued"
    );
    assert_eq!(fixture.settle(&leased[0], Action::Acknowledge), crate::queue::SettleOutcome::Done);
    assert_eq!(fixture.state().counts().available, 2);
    assert_eq!(fixture.shard.machine.queues().unwrap().active_redrive(QUEUE), None);
}

#[test]
fn one_task_runs_at_a_time_and_completes_at_once_on_an_empty_queue() {
    let mut fixture = new_fixture();
    assert_eq!(fixture.start(RedriveSpec::default()), Ok((1, RedriveStatus::Completed)));
    fixture.send(1);
    assert_eq!(fixture.start(RedriveSpec::default()), Ok((2, RedriveStatus::Running)));
    let rejection = fixture.start(RedriveSpec::default()).unwrap_err();
    assert_eq!(rejection.code(), 155, "{rejection}");
    assert!(rejection.to_string().starts_with("redrive 2 is still running"), "{rejection}");
    assert_eq!(fixture.cancel(2), RedriveStatus::Cancelling);
    assert_eq!(fixture.start(RedriveSpec::default()).unwrap_err().code(), 155);
    assert_eq!(fixture.cancel(2), RedriveStatus::Cancelling);
    assert_eq!(
        fixture.step(step(2, 0, 1)),
        (RedriveStatus::Cancelled, 0),
        "a canceled task moved a message"
    );
    assert_eq!(fixture.cancel(2), RedriveStatus::Cancelled);
    assert_eq!(fixture.start(RedriveSpec::default()), Ok((3, RedriveStatus::Running)));
    let unknown = Command::CancelRedrive { queue: QUEUE, redrive: 4 };
    assert_eq!(fixture.apply(unknown, &[]).unwrap_err().code(), 3);
}

#[test]
fn a_task_respects_its_rate_and_message_limit() {
    let mut fixture = new_fixture();
    fixture.send(5);
    let spec = RedriveSpec { per_second: 2, max: 3, ..RedriveSpec::default() };
    fixture.start(spec).unwrap();
    let now = fixture.now();
    assert_eq!(fixture.step(step(1, 0, 1)), (RedriveStatus::Running, 1));
    assert_eq!(fixture.task().not_before_ms, now + 500);
    assert_eq!(fixture.step(step(1, 1, 3)), (RedriveStatus::Running, 3));
    assert_eq!(fixture.arrive(2), RedriveStatus::Completed);
    assert_eq!(fixture.state().counts().available, 2);
}

#[test]
fn a_dry_run_counts_and_moves_nothing() {
    let mut fixture = new_fixture();
    fixture.send(2);
    fixture.start(RedriveSpec { dry_run: true, ..RedriveSpec::default() }).unwrap();
    let counted = RedriveProgress { examined: 2, moved: 1, stranded: 1, filter_errors: 0 };
    let whole = RedriveStep { counted, ..step(1, 0, 2) };
    assert_eq!(fixture.step(whole), (RedriveStatus::Completed, 1));
    assert_eq!(fixture.task().progress, counted);
    assert_eq!(fixture.state().counts().available, 2);
}

#[test]
fn a_failed_task_records_the_reason_and_stops() {
    let mut fixture = new_fixture();
    fixture.send(2);
    fixture.start(RedriveSpec::default()).unwrap();
    let failure = Some("queue other is gone".to_owned());
    let failed = RedriveStep { failure: failure.clone(), ..step(1, 0, 0) };
    assert_eq!(fixture.step(failed), (RedriveStatus::Failed, 0));
    assert_eq!(fixture.task().failure, failure);
    assert_eq!(fixture.step(step(1, 0, 2)), (RedriveStatus::Failed, 0));
    assert_eq!(fixture.start(RedriveSpec::default()), Ok((2, RedriveStatus::Running)));
}

#[test]
fn the_last_ten_tasks_and_those_with_pending_header_edits_are_kept() {
    let mut fixture = new_fixture();
    for number in 1..=15 {
        assert_eq!(fixture.start(RedriveSpec::default()), Ok((number, RedriveStatus::Completed)));
    }
    let numbers =
        |fixture: &mut Fixture| fixture.tasks().iter().map(|one| one.0).collect::<Vec<_>>();
    assert_eq!(numbers(&mut fixture), (6..=15).collect::<Vec<_>>());

    fixture.send(3);
    let edits = RedriveSpec { remove_headers: vec!["a".to_owned()], ..RedriveSpec::default() };
    fixture.start(edits.clone()).unwrap();
    assert_eq!(fixture.step(step(16, 0, 1)).1, 1);
    fixture.step(RedriveStep { failure: Some("stopped".to_owned()), ..step(16, 1, 3) });
    let (state, space) = (fixture.state(), fixture.shard.space);
    fixture.shard.write();
    let outbox = read::outbox(&fixture.shard.rows, space, QUEUE, &state, 9).unwrap();
    let transfer = Transfer::Redriven { target: "other".to_owned(), redrive: 16, due_ms: None };
    assert_eq!(outbox[0].1.transfer, transfer);
    let mut refused = None;
    for number in 17..99 {
        match fixture.start(RedriveSpec { dry_run: true, ..RedriveSpec::default() }) {
            Ok((assigned, _)) => assert_eq!(assigned, number),
            Err(rejection) => {
                refused = Some((number, rejection.to_string()));
                break;
            }
        }
        fixture.step(RedriveStep { moves: Vec::new(), ..step(number, 0, 3) });
    }
    let (number, message) = refused.expect("the task limit is reached");
    assert_eq!(number, 36);
    assert!(message.starts_with("redrive 16 is still running"), "{message}");
    assert_eq!(fixture.tasks().len(), 2 * redrive_limits::FINISHED_MAX);
    // A finished redrive is kept while its header changes are needed for messages in transit. Once
    // those have arrived, it can be dropped from the history.
    fixture
        .apply(Command::Transferred { queue: QUEUE, through: 0, dropped: None, parked: None }, &[])
        .unwrap();
    fixture.start(edits).unwrap();
    assert_eq!(fixture.tasks().len(), redrive_limits::FINISHED_MAX);
}

#[test]
fn task_arguments_are_validated() {
    let mut fixture = new_fixture();
    fixture.send(1);
    let name = |number: usize| format!("h{number}");
    let many: Vec<String> = (0..=redrive_limits::HEADERS_MAX).map(name).collect();
    let value = vec![b'x'; redrive_limits::HEADER_BYTES_MAX];
    let invalid = [
        (RedriveSpec { target: Some("a\nb".to_owned()), ..RedriveSpec::default() }, 3),
        (RedriveSpec { remove_headers: many, ..RedriveSpec::default() }, 3),
        (
            RedriveSpec {
                set_headers: vec![("h".to_owned(), value.into())],
                ..RedriveSpec::default()
            },
            3,
        ),
    ];
    for (spec, code) in invalid {
        assert_eq!(fixture.start(spec).unwrap_err().code(), code);
    }
    fixture.start(RedriveSpec::default()).unwrap();
    let back = Command::StepRedrive { queue: QUEUE, step: step(1, 0, 0) };
    assert_eq!(fixture.apply(back, &[]).unwrap_err().code(), 3);
    assert_eq!(fixture.task().status, RedriveStatus::Running);
}

#[test]
fn a_redrive_moves_fifo_messages_and_unblocks_their_groups() {
    let settings = QueueSettings { fifo: true, ..QueueSettings::default() };
    let mut fixture = Fixture::new(settings);
    fixture.reload = true;
    for group in [1, 1, 2] {
        fixture.send_with(Attributes { group: Some(group), ..Attributes::default() }).unwrap();
    }
    fixture.start(RedriveSpec::default()).unwrap();
    assert_eq!(fixture.step(step(1, 0, 1)), (RedriveStatus::Running, 1));
    assert_eq!(fixture.offsets(9), [1, 2]);
    // Deleting the queue also deletes its redrives.
    let delete = crate::partition::Command::DeletePartition { partition: QUEUE, limit: 100 };
    fixture.shard.apply(delete, &[]).unwrap();
    assert_eq!(fixture.tasks(), []);
}

#[test]
fn a_full_queue_rejects_redriven_messages_under_every_policy() {
    use Overflow::{DeadLetterHead, DropHead, Reject, RejectDeadLetter};
    for overflow in [Reject, RejectDeadLetter, DropHead, DeadLetterHead] {
        for limit_scope in [LimitScope::Stored, LimitScope::Ready] {
            for (length_max, bytes_max) in [(3, -1), (-1, 35)] {
                let dead_letter = Some("dead".to_owned());
                let settings = QueueSettings {
                    overflow,
                    limit_scope,
                    length_max,
                    bytes_max,
                    dead_letter,
                    ..QueueSettings::default()
                };
                let mut fixture = Fixture::new(settings.clone());
                // The last batch is a retry, which needs no room.
                let accepted = [(0, 2), (2, 2), (2, 1), (3, 1), (2, 1)]
                    .map(|(first, count)| fixture.accept_redriven(first, count).is_ok());
                assert_eq!(accepted, [true, false, true, false, true], "{settings:?}");
                assert_eq!(fixture.offsets(9), [0, 1, 2], "{settings:?}");
            }
        }
    }
}

#[test]
fn a_task_of_an_earlier_level_completes_before_its_messages_arrive() {
    let mut fixture = Fixture::at_level(FeatureLevel::DRAINING);
    fixture.create(QUEUE, QueueSettings::default());
    fixture.send(2);
    fixture.start(RedriveSpec::default()).unwrap();
    fixture.step(step(1, 0, 1));
    fixture.raise_level(FeatureLevel::REDRIVE_WAITS);
    assert_eq!(fixture.step(step(1, 1, 2)), (RedriveStatus::Completed, 2));
    fixture.send(2);
    fixture.start(RedriveSpec { before: Some(3), ..RedriveSpec::default() }).unwrap();
    fixture.step(step(2, 0, 3));
    assert_eq!(fixture.arrive(1), RedriveStatus::Running, "earlier transfers were counted");
    assert_eq!(fixture.arrive(2), RedriveStatus::Completed);
}

#[test]
fn a_step_keeps_due_times_and_counts_messages_that_were_leased_meanwhile() {
    let mut fixture = new_fixture();
    fixture.send(3);
    fixture.start(RedriveSpec { selects_all: true, ..RedriveSpec::default() }).unwrap();
    let leased = fixture.receive(2);
    fixture.settle(&leased[1], Action::Release { delay_ms: Some(60_000), failed: false });
    let due_ms = fixture.now() + 60_000;
    assert_eq!(fixture.step(step(1, 0, 3)), (RedriveStatus::Running, 2));
    assert_eq!(fixture.task().progress.stranded, 1);
    let state = fixture.state();
    let outbox = read::outbox(&fixture.shard.rows, fixture.shard.space, QUEUE, &state, 9).unwrap();
    let due: Vec<_> = outbox.iter().map(|(_, row)| row.transfer.due_ms()).collect();
    assert_eq!(due, [Some(due_ms), None]);
}
