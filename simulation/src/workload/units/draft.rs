//! Builds random units of work, together with their description for the history.

use std::time::Duration;

use kontiki_client::NewRecord;
use kontiki_client::transactions::{IdempotencyKey, Unit};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{Rng as _, SeedableRng as _};

use super::{describe, is_queue, message, targets};
use crate::history::{PartitionName, RecordName, UnitSpec};
use crate::workload::{Context, UNIT_JOBS, record};

/// Returns a timeout that is short enough for faults to make units overdue.
pub(super) fn random_timeout(rng: &mut SmallRng) -> Duration {
    Duration::from_millis(rng.random_range(1_000..5_000))
}

/// Builds the units of one client, and numbers them and their records.
#[derive(Default)]
pub(super) struct Drafts {
    next_number: u64,
}

impl Drafts {
    /// Returns a key that no other unit has, provided that the next unit uses it.
    pub(super) fn unique_key(&self, context: &Context, prefix: &str) -> String {
        format!("{prefix}c{}-{}", context.id.0, self.next_number)
    }

    /// Returns a unit with one to five writes to random targets, and sometimes with jobs.
    pub(super) fn next(&mut self, context: &mut Context, key: Option<String>) -> (Unit, UnitSpec) {
        let name = self.next_name(context);
        let mut unit = context.client.unit();
        unit.timeout(random_timeout(&mut context.rng));
        if let Some(key) = &key {
            let result = record::padded(name, 0, &mut context.rng);
            unit.key(IdempotencyKey::new(key.as_str()).result(result));
        }
        let mut writes = Vec::new();
        // A retry has the targets of its key. Other targets stand for another application.
        let seed = match &key {
            Some(key) if context.rng.random_bool(0.9) => crc32c::crc32c(key.as_bytes()).into(),
            Some(_) | None => context.rng.random(),
        };
        for at in random_targets(&mut SmallRng::seed_from_u64(seed)) {
            let (name, rng) = (self.next_name(context), &mut context.rng);
            // Long values are stored outside the Raft log.
            let padding_bytes = if rng.random_bool(0.05) { 4_000..6_000 } else { 0..100 };
            let value = record::padded(name, rng.random_range(padding_bytes), rng);
            let written = describe(&value);
            if is_queue(&at.topic) {
                unit.send(&at.topic, message(value));
            } else {
                unit.produce(NewRecord::new(at.topic.as_str(), value).partition(at.partition));
            }
            writes.push((at, written));
        }
        (unit, UnitSpec { name, key, is_unsatisfiable: false, job: None, writes })
    }

    fn next_name(&mut self, context: &Context) -> RecordName {
        self.next_number += 1;
        RecordName { client: context.id.0, number: self.next_number }
    }
}

fn random_targets(rng: &mut SmallRng) -> Vec<PartitionName> {
    let all = targets();
    let mut chosen = Vec::new();
    for _ in 0..rng.random_range(1..=5) {
        chosen.extend(all.choose(rng).cloned());
    }
    if rng.random_bool(0.6) {
        chosen.push(PartitionName { topic: UNIT_JOBS.to_owned(), partition: 0 });
    }
    // The first write selects the coordinator.
    chosen.shuffle(rng);
    chosen
}
