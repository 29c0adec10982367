//! Commits units of work with and without idempotency keys, and repeats those with a key.

use std::collections::BTreeSet;

use kontiki_client::transactions::Expected;
use kontiki_client::v1;
use rand::Rng as _;

use super::draft::Drafts;
use super::interruption::Interruption;
use super::{commit_response, complete};
use crate::history::{Call, UnitCall};
use crate::workload::{Context, UNIT_SOURCE};

/// Maximum number of units that a client submits in a row with one key.
const ATTEMPTS_MAX: usize = 3;
/// Interval at which the key that all clients share changes.
const SHARED_KEY_MS: u64 = 3_000;

pub(in crate::workload) async fn run(mut context: Context) {
    let mut drafts = Drafts::default();
    if context.is_restarted {
        Box::pin(repeat_earlier_keys(&mut context, &mut drafts)).await;
    }
    while !context.stopped() {
        let key = match context.rng.random_range(0..10) {
            0..4 => None,
            4..8 => Some(drafts.unique_key(&context, "own-")),
            _ => Some(format!("shared-{}", context.trace.now() / SHARED_KEY_MS)),
        };
        for _ in 0..ATTEMPTS_MAX {
            let is_known = Box::pin(commit(&mut context, &mut drafts, key.clone())).await;
            if key.is_none() || context.stopped() || (is_known && context.rng.random_bool(0.8)) {
                break;
            }
        }
        context.pause().await;
    }
}

/// Repeats half of the keys from before a restore. Only those in the backup are duplicates.
async fn repeat_earlier_keys(context: &mut Context, drafts: &mut Drafts) {
    let keys = context.recorder.history().ops.into_iter().filter_map(|op| {
        let Call::Unit(UnitCall::Commit(spec)) = op.call else { return None };
        spec.key
    });
    for key in keys.collect::<BTreeSet<_>>() {
        if !context.stopped() && context.rng.random_bool(0.5) {
            Box::pin(commit(context, drafts, Some(key))).await;
        }
    }
}

/// Commits one unit. Returns whether its outcome is known.
async fn commit(context: &mut Context, drafts: &mut Drafts, key: Option<String>) -> bool {
    let (mut unit, mut spec) = drafts.next(context, key);
    spec.is_unsatisfiable = context.rng.random_bool(0.1);
    if spec.is_unsatisfiable {
        // The group never has an offset. Only its shard can tell, so other writes are staged first.
        let topic = UNIT_SOURCE.0.to_owned();
        let offset = v1::GroupOffset { topic, offset: 2, ..v1::GroupOffset::default() };
        unit.commit_offset("units-unused", offset, Expected::Offset(1));
    }
    let interruption = Interruption::random(&mut context.rng);
    let op = context.invoke(Call::Unit(UnitCall::Commit(spec)));
    let result = interruption.apply(async {}, Box::pin(unit.commit())).await;
    complete(context, op, result.map(|result| result.map(commit_response)))
}
