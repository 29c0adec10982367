//! Property test: a compacted log matches a simple model, however its commands are batched.

use kontiki_storage::id::Offset;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::any_order::check_rows;
use super::compaction::{ID, fetch};
use crate::partition::{BatchChange, Command, PartitionState, Replacement};
use crate::settings::CleanupPolicy;
use crate::tests::Shard;

#[derive(Debug, Clone)]
enum Step {
    Append {
        records: u64,
        age_ms: i64,
        stored: bool,
    },
    /// Plans a rewrite that keeps the offsets whose bit, modulo 64, is set.
    Plan(u64),
    /// Applies the n-th newest plan, which may be stale or already applied.
    Rewrite(usize),
    FinishSweep(u64),
    Retain(usize),
    DeleteRecords(u64, usize),
    Policy(CleanupPolicy),
}

fn steps() -> impl Strategy<Value = Vec<(Step, bool)>> {
    use CleanupPolicy::{Compact, CompactAndDelete, Delete};
    let step = prop_oneof![
        8 => (1..5_u64, 0..1_000_i64, any::<bool>())
            .prop_map(|(records, age_ms, stored)| Step::Append { records, age_ms, stored }),
        4 => any::<u64>().prop_map(Step::Plan),
        4 => Just(Step::Rewrite(0)),
        2 => (1..4_usize).prop_map(Step::Rewrite),
        3 => (0..8_u64).prop_map(Step::FinishSweep),
        2 => (1..4_usize).prop_map(Step::Retain),
        1 => (0..30_u64, 1..3_usize).prop_map(|(back, limit)| Step::DeleteRecords(back, limit)),
        1 => prop::sample::select(vec![Compact, CompactAndDelete, CompactAndDelete, Delete])
            .prop_map(Step::Policy),
    ];
    prop::collection::vec((step, any::<bool>()), 1..80)
}

#[derive(Debug, Clone, PartialEq)]
struct ModelBatch {
    base: u64,
    offsets: Vec<u64>,
    bytes: u64,
    timestamp: i64,
}

impl ModelBatch {
    fn end(&self) -> u64 {
        self.offsets.last().unwrap() + 1
    }
}

#[derive(Default)]
struct Model {
    batches: Vec<ModelBatch>,
    start: u64,
    end: u64,
    dirty_from: u64,
    /// For each planned rewrite, the batches as they were read and the offsets to keep.
    plans: Vec<Vec<(ModelBatch, Vec<u64>)>>,
}

impl Model {
    fn step(&mut self, shard: &mut Shard, step: &Step) {
        shard.stamp.time_ms += 200;
        let (now_ms, policy) = (shard.stamp.time_ms, shard.log().settings.cleanup_policy);
        match *step {
            Step::Append { records, age_ms, stored } => {
                let (timestamp, stored) = (now_ms - age_ms, if stored { "stored" } else { "" });
                shard.line(&format!("append 1 n={records} ts={timestamp} bytes=30 {stored}"));
                let (base, offsets) = (self.end, (self.end..self.end + records).collect());
                self.batches.push(ModelBatch { base, offsets, bytes: 30, timestamp });
                self.end += records;
            }
            Step::Plan(bits) => {
                let keeps = |offset: &u64| (bits >> (offset % 64)) & 1 == 1;
                let plan = self.batches.iter().filter_map(|batch| {
                    let kept: Vec<u64> = batch.offsets.iter().copied().filter(keeps).collect();
                    (kept != batch.offsets).then(|| (batch.clone(), kept))
                });
                self.plans.push(plan.collect());
            }
            Step::Rewrite(age) => self.rewrite(shard, age, policy),
            Step::FinishSweep(back) => {
                let end = self.end.saturating_sub(back);
                let splits = self.batches.iter().any(|batch| batch.base < end && end < batch.end());
                let applies = policy.compacts() && end >= self.dirty_from && !splits;
                assert_eq!(shard.finish_sweep(end, self.bytes_below(end), None), applies);
                self.dirty_from = if applies { end } else { self.dirty_from };
            }
            Step::Retain(limit) => {
                shard.line(&format!("retain 1 limit={limit}"));
                self.trim(limit, if policy.deletes() { now_ms - 5_000 } else { i64::MIN });
            }
            Step::DeleteRecords(back, limit) => {
                let before = self.end.saturating_sub(back);
                shard.line(&format!("delete_records 1 before={before} limit={limit}"));
                self.start = self.start.max(before);
                self.trim(limit, i64::MIN);
            }
            Step::Policy(policy) => shard.set_policy(policy),
        }
    }

    fn rewrite(&mut self, shard: &mut Shard, age: usize, policy: CleanupPolicy) {
        let Some(plan) = self.plans.iter().rev().nth(age) else { return };
        let change = |(payload, (old, kept)): (u16, &(ModelBatch, Vec<u64>))| BatchChange {
            base_offset: Offset(old.base),
            record_count: old.offsets.len().try_into().unwrap(),
            replacement: kept.last().map(|last| Replacement {
                payload,
                record_count: kept.len().try_into().unwrap(),
                last_offset_delta: (last - old.base).try_into().unwrap(),
                max_timestamp: old.timestamp - 50,
            }),
        };
        let is_valid = |(old, kept): &(ModelBatch, Vec<u64>)| {
            self.batches.contains(old) && (old.end() < self.end || kept.contains(&(self.end - 1)))
        };
        let applies = policy.compacts() && plan.iter().all(is_valid);
        assert_eq!(shard.rewrite(&(0..).zip(plan).map(change).collect::<Vec<_>>()), applies);
        for (old, kept) in plan.iter().filter(|_| applies) {
            let batch = self.batches.iter_mut().find(|batch| batch.base == old.base).unwrap();
            let (offsets, timestamp) = (kept.clone(), old.timestamp - 50);
            *batch = ModelBatch { base: old.base, offsets, bytes: 40, timestamp };
        }
        self.batches.retain(|batch| !batch.offsets.is_empty());
    }

    fn trim(&mut self, limit: usize, expired_ms: i64) {
        for _ in 0..limit {
            let is_due = |old: &&ModelBatch| old.end() <= self.start || old.timestamp < expired_ms;
            let Some(oldest) = self.batches.first().filter(is_due) else { return };
            self.start = self.start.max(oldest.end());
            self.batches.remove(0);
        }
    }

    fn bytes_below(&self, end: u64) -> u64 {
        self.batches.iter().filter(|batch| batch.base < end).map(|batch| batch.bytes).sum()
    }

    /// Compares the written rows with the model, also for a reader with an `outdated` state.
    fn check(&self, shard: &Shard, outdated: &PartitionState) {
        let state = shard.log();
        let first = self.batches.first().map_or(self.end, |batch| batch.base);
        assert_eq!((state.log_start_offset.0, state.log_end_offset.0), (self.start, self.end));
        assert_eq!((state.first_base_offset.0, state.bytes), (first, self.bytes_below(self.end)));
        assert_eq!(state.dirty_from().0, self.dirty_from.max(first));
        assert_eq!(state.dirty_bytes(), state.bytes - self.bytes_below(self.dirty_from));
        check_rows(shard);
        for state in [&state, outdated] {
            let end = state.log_end_offset.0;
            for from in 0..end {
                let rest = self.batches.iter().filter(|b| b.end() > from && b.base < end);
                let expected: Vec<u64> = rest.map(|batch| batch.base).collect();
                match fetch(shard, state, from) {
                    Some(found) => assert_eq!(found, expected, "from {from}"),
                    None => assert!(from < self.start, "from {from}"),
                }
            }
        }
    }
}

/// Runs the steps, and returns the hash of the resulting rows.
fn run(steps: &[(Step, bool)], should_write: fn(bool) -> bool) -> u64 {
    let (mut shard, mut model) = (Shard::new(1), Model::default());
    shard.line("create 1");
    shard.set_policy(CleanupPolicy::CompactAndDelete);
    let mut outdated = shard.log();
    for (step, write) in steps {
        model.step(&mut shard, step);
        if should_write(*write) {
            shard.reload();
            model.check(&shard, &outdated);
            outdated = shard.log();
        }
    }
    let hash = shard.hash();
    model.check(&shard, &outdated);
    for _ in 0..=model.batches.len() {
        shard.apply(Command::DeletePartition { partition: ID, limit: 1 }, &[]).unwrap();
    }
    shard.reload();
    assert!(shard.rows.live.is_empty() && shard.log().compaction.is_none());
    hash
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200,
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_compacted_log_matches_the_model(steps in steps()) {
        let hash = run(&steps, |_| true);
        prop_assert_eq!(run(&steps, |_| false), hash);
        prop_assert_eq!(run(&steps, |write| write), hash);
    }
}
