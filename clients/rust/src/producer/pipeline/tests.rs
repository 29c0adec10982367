//! Tests of sequence numbers and retry order: specific cases, and a randomized test against a model
//! of a partition.

use std::time::Duration;

use super::*;

fn far_deadline() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

fn idempotent() -> Pipeline<BatchId> {
    Pipeline::new(5, Some((7, 0)))
}

fn admit(pipeline: &mut Pipeline<BatchId>, records: u32) {
    let batch_id = pipeline.next_batch_id().unwrap();
    pipeline.admit(records, far_deadline(), batch_id);
}

/// Sends all pending batches and returns their keys and sequence numbers.
fn send_all(pipeline: &mut Pipeline<BatchId>) -> Vec<(u64, u32)> {
    let mut sent = Vec::new();
    while let Some((key, batch_id)) = pipeline.send_next() {
        sent.push((key, batch_id.sequence));
    }
    sent
}

fn three_in_flight() -> Pipeline<BatchId> {
    let mut pipeline = idempotent();
    (0..3).for_each(|_| admit(&mut pipeline, 10));
    assert_eq!(send_all(&mut pipeline), [(0, 0), (1, 10), (2, 20)]);
    pipeline
}

fn assert_stored(pipeline: &mut Pipeline<BatchId>, key: u64) {
    assert_eq!(
        pipeline.on_result(key, AttemptResult::Stored).unwrap().outcome,
        BatchOutcome::Stored
    );
}

#[tokio::test]
async fn remaining_batches_are_resent_in_order_after_a_failure() {
    let mut pipeline = three_in_flight();
    assert!(pipeline.on_result(0, AttemptResult::NotStored).is_none());
    assert_no_capacity(&pipeline);
    assert_eq!(pipeline.step(), PipelineStep::Drain);
    assert!(pipeline.on_result(2, AttemptResult::Gap).is_none());
    assert_eq!(pipeline.step(), PipelineStep::Drain);
    assert!(pipeline.on_result(1, AttemptResult::Unknown).is_none());
    assert_eq!(pipeline.step(), PipelineStep::Resume);
    assert_eq!(send_all(&mut pipeline), []);
    pipeline.resume();
    assert_eq!(send_all(&mut pipeline), [(0, 0), (1, 10), (2, 20)]);
    (0..3).for_each(|key| assert_stored(&mut pipeline, key));
    assert!(pipeline.is_empty() && pipeline.step() == PipelineStep::Send);
}

fn assert_no_capacity(pipeline: &Pipeline<BatchId>) {
    assert!(!pipeline.has_capacity());
}

#[tokio::test]
async fn stored_batches_are_not_resent() {
    let mut pipeline = three_in_flight();
    assert_stored(&mut pipeline, 1);
    assert!(pipeline.on_result(0, AttemptResult::Unknown).is_none());
    assert_stored(&mut pipeline, 2);
    pipeline.resume();
    assert_eq!(send_all(&mut pipeline), [(0, 0)]);
    assert_stored(&mut pipeline, 0);
    assert!(pipeline.is_empty());
}

#[tokio::test]
async fn the_window_starts_at_the_oldest_unfinished_batch() {
    let mut pipeline = idempotent();
    (0..5).for_each(|_| admit(&mut pipeline, 1));
    send_all(&mut pipeline);
    (1..5).for_each(|key| assert_stored(&mut pipeline, key));
    assert!(!pipeline.has_capacity(), "a node could no longer deduplicate the first batch");
    assert_stored(&mut pipeline, 0);
    assert!(pipeline.has_capacity());
}

#[tokio::test]
async fn a_rejected_batch_starts_a_new_epoch_for_later_batches() {
    let mut pipeline = three_in_flight();
    assert_stored(&mut pipeline, 0);
    let rejected = pipeline.on_result(1, AttemptResult::Rejected).unwrap();
    assert_eq!((rejected.payload.sequence, rejected.outcome), (10, BatchOutcome::Failed));
    assert_eq!(pipeline.step(), PipelineStep::Drain);
    assert!(pipeline.on_result(2, AttemptResult::Gap).is_none());
    assert_eq!(pipeline.step(), PipelineStep::NewEpoch);
    let finished = pipeline.restart((7, 1), |payload, batch_id| *payload = batch_id);
    assert_eq!(finished, []);
    assert_eq!(send_all(&mut pipeline), [(2, 0)]);
    let batch_id = BatchId { producer_id: 7, epoch: 1, sequence: 10 };
    assert_eq!(pipeline.next_batch_id(), Some(batch_id));
}

#[tokio::test]
async fn possibly_stored_batches_are_never_renumbered() {
    let mut pipeline = three_in_flight();
    (0..3).for_each(|key| assert!(pipeline.on_result(key, AttemptResult::Unknown).is_none()));
    pipeline.resume();
    send_all(&mut pipeline);
    assert_eq!(
        pipeline.on_result(0, AttemptResult::Rejected).unwrap().outcome,
        BatchOutcome::Unknown
    );
    assert!(
        pipeline
            .on_result(1, AttemptResult::Gap)
            .is_some_and(|e| e.outcome == BatchOutcome::Unknown)
    );
    assert!(
        pipeline
            .on_result(2, AttemptResult::Gap)
            .is_some_and(|e| e.outcome == BatchOutcome::Unknown)
    );
    assert_eq!(pipeline.step(), PipelineStep::NewEpoch);
}

#[tokio::test]
async fn a_gap_at_the_first_batch_starts_a_new_epoch() {
    let mut pipeline = idempotent();
    admit(&mut pipeline, 3);
    send_all(&mut pipeline);
    assert_stored(&mut pipeline, 0);
    admit(&mut pipeline, 3);
    assert_eq!(send_all(&mut pipeline), [(1, 3)]);
    assert!(
        pipeline.on_result(1, AttemptResult::Gap).is_none(),
        "the partition lost the producer state"
    );
    assert_eq!(pipeline.step(), PipelineStep::NewEpoch);
    assert_eq!(pipeline.restart((7, 1), |payload, batch_id| *payload = batch_id), []);
    assert_eq!(send_all(&mut pipeline), [(1, 0)]);
}

#[tokio::test]
async fn expired_batches_fail_and_later_batches_are_renumbered() {
    let mut pipeline = idempotent();
    let now = Instant::now();
    for millis in [1_u64, 2, 3_000] {
        let batch_id = pipeline.next_batch_id().unwrap();
        pipeline.admit(1, now + Duration::from_millis(millis), batch_id);
    }
    send_all(&mut pipeline);
    assert!(
        pipeline.expire(now + Duration::from_millis(10)).is_empty(),
        "all batches are in flight"
    );
    assert!(pipeline.on_result(0, AttemptResult::Unknown).is_none());
    assert!(pipeline.on_result(1, AttemptResult::NotStored).is_none());
    assert!(pipeline.on_result(2, AttemptResult::NotStored).is_none());
    assert_eq!(pipeline.next_deadline(), Some(now + Duration::from_millis(1)));
    let finished = pipeline.expire(now + Duration::from_millis(10));
    let outcomes: Vec<BatchOutcome> = finished.iter().map(|finished| finished.outcome).collect();
    assert_eq!(outcomes, [BatchOutcome::Unknown, BatchOutcome::Failed]);
    assert_eq!(pipeline.step(), PipelineStep::NewEpoch);
    assert_eq!(pipeline.restart((7, 1), |payload, batch_id| *payload = batch_id), []);
    assert_eq!(send_all(&mut pipeline), [(2, 0)]);
}

#[tokio::test]
async fn a_fenced_producer_stops() {
    let mut pipeline = three_in_flight();
    assert_eq!(pipeline.on_result(0, AttemptResult::Fenced).unwrap().outcome, BatchOutcome::Failed);
    assert_eq!(pipeline.step(), PipelineStep::Stop);
    assert_eq!(pipeline.on_result(1, AttemptResult::Unknown), None);
    assert_eq!(pipeline.on_result(2, AttemptResult::NotStored), None);
    let outcomes: Vec<BatchOutcome> =
        pipeline.stop().iter().map(|finished| finished.outcome).collect();
    assert_eq!(outcomes, [BatchOutcome::Unknown, BatchOutcome::Failed]);
}

#[tokio::test]
async fn without_idempotence_only_unstored_batches_are_resent() {
    let mut pipeline: Pipeline<u32> = Pipeline::new(5, None);
    (0..3).for_each(|number| pipeline.admit(1, far_deadline(), number));
    while pipeline.send_next().is_some() {}
    assert_eq!(
        pipeline.on_result(0, AttemptResult::Unknown).unwrap().outcome,
        BatchOutcome::Unknown
    );
    assert!(pipeline.on_result(1, AttemptResult::NotStored).is_none());
    assert_eq!(
        pipeline.on_result(2, AttemptResult::Rejected).unwrap().outcome,
        BatchOutcome::Failed
    );
    assert_eq!(pipeline.step(), PipelineStep::Resume);
    pipeline.resume();
    assert_eq!(pipeline.send_next(), Some((1, &1)));
}

#[tokio::test]
async fn sequence_numbers_wrap_to_zero() {
    let batch_id = BatchId { producer_id: 1, epoch: 0, sequence: SEQUENCE_MASK };
    assert_eq!(batch_id.after(1).sequence, 0);
    assert_eq!(batch_id.after(6).sequence, 5);
}

/// A model of a partition: one producer's epoch and recent batches, and the log.
#[derive(Default)]
struct Partition {
    known: Option<(u32, Vec<(u32, u32)>)>,
    log: Vec<u32>,
}

impl Partition {
    fn append(&mut self, batch_id: BatchId, number: u32) -> AttemptResult {
        let got = batch_id.sequence;
        let (epoch, window) = match &mut self.known {
            Some((epoch, window)) if *epoch == batch_id.epoch => (epoch, window),
            Some((epoch, _)) if *epoch > batch_id.epoch => return AttemptResult::Fenced,
            _ if got != 0 => return AttemptResult::Gap,
            known => {
                let (epoch, window) = known.insert((batch_id.epoch, Vec::new()));
                (epoch, window)
            }
        };
        assert_eq!(*epoch, batch_id.epoch);
        if window.contains(&(got, 1)) {
            return AttemptResult::Stored;
        }
        if window.last().is_some_and(|(last, records)| last + records != got) {
            return AttemptResult::Gap;
        }
        window.push((got, 1));
        if window.len() > 5 {
            window.remove(0);
        }
        self.log.push(number);
        AttemptResult::Stored
    }
}

/// A seeded xorshift random number generator.
struct XorShift(u64);

impl XorShift {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % limit
    }
}

/// Produces numbered batches under random faults. Returns the log and each batch's outcome.
fn run(seed: u64, batches: u32) -> (Vec<u32>, Vec<(u32, BatchOutcome)>) {
    let mut rng = XorShift(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
    let mut pipeline: Pipeline<(u32, Option<BatchId>)> = Pipeline::new(5, Some((1, 0)));
    let (mut partition, mut epoch, mut next) = (Partition::default(), 0, 0);
    let mut in_flight: VecDeque<(u64, u32, BatchId)> = VecDeque::new();
    let mut finished = Vec::new();
    while finished.len() < batches as usize {
        match pipeline.step() {
            PipelineStep::Send => {
                while pipeline.has_capacity() && next < batches && rng.below(4) > 0 {
                    let batch_id = pipeline.next_batch_id();
                    pipeline.admit(1, far_deadline(), (next, batch_id));
                    next += 1;
                }
                while let Some((key, (number, batch_id))) = pipeline.send_next() {
                    in_flight.push_back((key, *number, batch_id.unwrap()));
                }
            }
            PipelineStep::Resume => pipeline.resume(),
            PipelineStep::NewEpoch => {
                epoch += 1;
                let renumber =
                    |payload: &mut (u32, Option<BatchId>), batch_id| payload.1 = Some(batch_id);
                let failed = pipeline.restart((1, epoch), renumber);
                finished.extend(failed.into_iter().map(|e| (e.payload.0, e.outcome)));
            }
            PipelineStep::Drain => {}
            PipelineStep::Stop => panic!("no other producer can fence this one (seed {seed})"),
        }
        // Deliver the oldest batch in flight to the partition. At random, lose or reject the
        // request, or lose the response.
        let Some((key, number, batch_id)) = in_flight.pop_front() else { continue };
        let result = match rng.below(12) {
            0 => AttemptResult::NotStored,
            1 => AttemptResult::Unknown,
            2 => {
                partition.append(batch_id, number);
                AttemptResult::Unknown
            }
            3 if rng.below(8) == 0 => AttemptResult::Rejected,
            _ => partition.append(batch_id, number),
        };
        finished.extend(pipeline.on_result(key, result).map(|e| (e.payload.0, e.outcome)));
    }
    (partition.log, finished)
}

#[tokio::test]
async fn each_batch_is_stored_once_and_in_order_under_random_faults() {
    for seed in 0..2_000 {
        let (log, finished) = run(seed, 40);
        assert!(log.is_sorted_by(|a, b| a < b), "seed {seed}: {log:?}");
        assert_eq!(finished.len(), 40, "seed {seed}");
        for (number, outcome) in finished {
            let in_log = log.contains(&number);
            match outcome {
                BatchOutcome::Stored => assert!(in_log, "seed {seed}: batch {number} was lost"),
                BatchOutcome::Failed => {
                    assert!(!in_log, "seed {seed}: failed batch {number} is stored")
                }
                BatchOutcome::Unknown => {}
            }
        }
    }
}
