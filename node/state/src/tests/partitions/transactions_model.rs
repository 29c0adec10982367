//! Property test: the last stable offset and the aborted ranges match a model, whenever the rows
//! are written.

use proptest::prelude::*;

use super::any_order::{check_rows, config};
use super::transactions::{aborted, close, create, open};
use crate::tests::Shard;
use crate::transaction_id::Decision;

#[derive(Debug, Clone, Copy)]
enum Step {
    Produce(u64),
    Close(u64, Decision),
    /// Deletes the records up to this many offsets after the log start.
    Trim(u64),
}

fn step() -> impl Strategy<Value = Step> {
    let decision = prop_oneof![Just(Decision::Commit), Just(Decision::Abort)];
    prop_oneof![
        4 => (0..4_u64).prop_map(Step::Produce),
        4 => (0..4_u64, decision).prop_map(|(producer, decision)| Step::Close(producer, decision)),
        1 => (0..4_u64).prop_map(Step::Trim),
    ]
}

#[derive(Default)]
struct Model {
    start: u64,
    end: u64,
    /// The next sequence of each producer, and the first offset of its open transaction.
    producers: [(u32, Option<u64>); 4],
    aborted: Vec<(u64, u64, u64)>,
}

impl Model {
    fn apply(&mut self, shard: &mut Shard, step: Step) {
        match step {
            Step::Produce(producer) => {
                let (sequence, first) = &mut self.producers[producer as usize];
                open(shard, producer);
                shard
                    .line(&format!("append 1 n=2 stored transactional by={producer}/0/{sequence}"));
                first.get_or_insert(self.end);
                *sequence += 2;
                self.end += 2;
            }
            Step::Close(producer, decision) => {
                close(shard, producer, decision);
                let Some(first) = self.producers[producer as usize].1.take() else { return };
                if decision == Decision::Abort {
                    self.aborted.push((producer, first, self.end));
                }
                self.end += 1;
            }
            Step::Trim(offsets) => {
                self.start = self.end.min(self.start + offsets);
                shard.line(&format!("delete_records 1 before={}", self.start));
                self.aborted.retain(|(_, _, marker)| *marker >= self.start);
            }
        }
    }

    fn stable(&self) -> u64 {
        let first = self.producers.iter().filter_map(|(_, first)| *first).min();
        first.unwrap_or(self.end).max(self.start)
    }
}

/// Runs the steps on a new shard, and checks its reads against the model. Returns its state hash.
fn run(steps: &[Step], reloads: bool) -> u64 {
    let (mut shard, mut model) = (create("producers_max=4"), Model::default());
    for step in steps {
        model.apply(&mut shard, *step);
        assert_eq!(shard.log().last_stable_offset().0, model.stable());
        if reloads {
            shard.reload();
        }
    }
    model.aborted.sort_by_key(|(_, first, _)| *first);
    for (from, length) in (0..model.end).flat_map(|from| [1, 4, 1_000].map(|n| (from, n))) {
        let mut expected = model.aborted.clone();
        expected.retain(|(_, first, marker)| *marker >= from && *first < from + length);
        assert_eq!(aborted(&mut shard, from, from + length), expected);
    }
    shard.write();
    check_rows(&shard);
    shard.hash()
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn reads_match_the_model(steps in prop::collection::vec(step(), 1..60)) {
        prop_assert_eq!(run(&steps, false), run(&steps, true));
    }
}
