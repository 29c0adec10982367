//! The changes of settings that can drop data. Stored data is not examined, because more can
//! arrive before the change.

use kontiki_state::queue::{
    AttemptCounter, Deduplication, LengthCounted, LimitScope, Overflow, QueueSettings, Retry, Scope,
};
use kontiki_state::settings::{Overrides, UNLIMITED};

/// Whether a limit becomes stricter.
pub(crate) fn is_lowered(old: i64, new: i64) -> bool {
    new != UNLIMITED && (old == UNLIMITED || new < old)
}

fn selected<const N: usize>(risks: [(bool, &str); N]) -> Vec<String> {
    risks.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()).collect()
}

pub(crate) fn of_topic(old: &Overrides, new: &Overrides) -> Vec<String> {
    let differs = |name: &&str| old.kafka_configs.get(*name) != new.kafka_configs.get(*name);
    let changes_segments =
        ["internal.segment.bytes", "segment.bytes", "segment.ms"].iter().any(differs);
    let (old, new) = (&old.effective(), &new.effective());
    let spares_fewer = !new.compaction_spares_recent || changes_segments;
    let [(old_ms, old_bytes), (new_ms, new_bytes)] = [old, new].map(|it| {
        let limits = (it.retention_ms, it.retention_bytes);
        if it.cleanup_policy.deletes() { limits } else { (UNLIMITED, UNLIMITED) }
    });
    let compacts_more = !old.cleanup_policy.compacts()
        || new.compaction_lag_ms_min < old.compaction_lag_ms_min
        || is_lowered(old.compaction_lag_ms_max, new.compaction_lag_ms_max)
        || new.dirty_ratio_min.0 < old.dirty_ratio_min.0
        || new.delete_retention_ms < old.delete_retention_ms
        || old.compaction_spares_recent && spares_fewer;
    selected([
        (is_lowered(old_ms, new_ms), "records older than retention_ms are deleted"),
        (is_lowered(old_bytes, new_bytes), "records beyond retention_bytes are deleted"),
        (
            new.cleanup_policy.compacts() && compacts_more,
            "compaction deletes older records of a key that are kept now",
        ),
        (new.durability > old.durability, "with this durability, a failure can lose writes"),
    ])
}

pub(crate) fn of_queue(old: &QueueSettings, new: &QueueSettings) -> Vec<String> {
    // An exchange drops the dead letters that match no binding.
    let drops = new.dead_letter.is_none();
    let target = |it: &QueueSettings| {
        let mut rules = it.labels.clone();
        rules.retain(|name, _| name.starts_with("kontiki.dead-letter-"));
        let names = [&it.dead_letter, &it.dead_letter_exchange, &it.dead_letter_routing_key];
        (names.map(Clone::clone), rules)
    };
    let had_target = old.dead_letter.is_some() || old.dead_letter_exchange.is_some();
    let is_stricter = |limit: fn(&QueueSettings) -> i64| is_lowered(limit(old), limit(new));
    let counts_more = old.limit_scope != new.limit_scope && new.limit_scope == LimitScope::Stored
        || old.length_counted != new.length_counted && new.length_counted == LengthCounted::All;
    let overflows = is_stricter(|it| if drops_head(it) { it.length_max } else { UNLIMITED })
        || is_stricter(|it| if drops_head(it) { it.bytes_max } else { UNLIMITED })
        || counts_more && drops_head(new) && new.length_max.max(new.bytes_max) != UNLIMITED;
    selected([
        (is_stricter(|it| it.retention_ms), "messages older than retention_ms are dropped"),
        (
            drops && is_stricter(|it| it.time_to_live_ms),
            "messages older than time_to_live_ms expire without a dead-letter queue",
        ),
        (
            drops && retries_less(old, new),
            "messages get fewer attempts, and have no dead-letter queue",
        ),
        (overflows, "the oldest messages beyond length_max or bytes_max are dropped"),
        (drops && had_target && target(old) != target(new), "dead letters lose their destination"),
        (
            is_stricter(|it| it.expires_ms.unwrap_or(UNLIMITED))
                || new.auto_delete && !old.auto_delete,
            "the queue is deleted with its messages when it is unused",
        ),
        (deduplicates_more(old, new), "more messages are dropped as duplicates"),
        (new.track_ms < old.track_ms, "message histories older than track_ms are deleted"),
    ])
}

fn retries_less(old: &QueueSettings, new: &QueueSettings) -> bool {
    let counts_more = old.attempts_counted != new.attempts_counted
        && new.attempts_counted == AttemptCounter::Acquired;
    let is_lower = old.attempts_max == 0 || new.attempts_max < old.attempts_max;
    let is_final = |it: &QueueSettings, class: &String| {
        matches!(it.backoff_classes.get(class), Some(Retry::Reject | Retry::Never))
    };
    new.attempts_max > 0 && (is_lower || counts_more)
        || new.backoff_classes.keys().any(|class| is_final(new, class) && !is_final(old, class))
}

fn deduplicates_more(old: &QueueSettings, new: &QueueSettings) -> bool {
    old.deduplication != new.deduplication && new.deduplication == Deduplication::Content
        || old.deduplication_header != new.deduplication_header
            && new.deduplication_header.is_some()
        || old.deduplication_scope == Scope::Group && new.deduplication_scope == Scope::Queue
        || old.deduplication_window_ms < new.deduplication_window_ms
}

fn drops_head(queue: &QueueSettings) -> bool {
    queue.overflow == Overflow::DropHead
        || queue.overflow == Overflow::DeadLetterHead && queue.dead_letter.is_none()
}
