//! Retention of batches whose timestamps are already beyond it when they are appended.

use crate::level::FeatureLevel;
use crate::partition::Command;
use crate::tests::Shard;

const BEGIN_MS: i64 = 100_000_000;

fn shard_at(level: FeatureLevel, retention_ms: i64) -> Shard {
    let mut shard = Shard::new(1);
    shard.apply(Command::RaiseLevel { level }, &[]).unwrap();
    shard.stamp.time_ms = BEGIN_MS;
    shard.line(&format!("create 1 retention_ms={retention_ms}"));
    shard.line("append 1 ts=5");
    shard
}

/// Returns whether a leader would propose retention, and the log start offset after it.
fn retain_after(shard: &mut Shard, ms: i64) -> (bool, u64) {
    shard.stamp.time_ms = BEGIN_MS + ms;
    let is_due = shard.line("due 1").starts_with("retention true");
    shard.line("retain 1");
    (is_due, shard.log().log_start_offset.0)
}

#[test]
fn each_batch_stays_for_five_minutes_or_a_shorter_retention() {
    for (retention_ms, kept_ms) in [(3_600_000, 300_000), (20_000, 20_000)] {
        let mut shard = shard_at(FeatureLevel::RECENT_APPENDS, retention_ms);
        assert_eq!(retain_after(&mut shard, kept_ms), (false, 0));
        shard.line("append 1 ts=5");
        assert_eq!(retain_after(&mut shard, kept_ms + 1), (true, 1));
        assert_eq!(retain_after(&mut shard, 2 * kept_ms + 1), (true, 2));
    }
}

#[test]
fn at_level_11_only_the_leader_waits() {
    let mut shard = shard_at(FeatureLevel(11), 3_600_000);
    assert_eq!(retain_after(&mut shard, 1), (false, 1));
}
