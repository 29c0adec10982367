//! All checks of a simulation run, in execution order. The most basic guarantees come first,
//! because violating one of them often makes later checks fail too.

use super::acknowledged_not_lost::ACKNOWLEDGED_NOT_LOST;
use super::attempts_exact::{ATTEMPTS_EXACT, NO_MORE_THAN_ASKED};
use super::catalog_linearizable::CATALOG_LINEARIZABLE;
use super::channels::{CONFIRMED_UNTIL_ACKED, PUBLISHED_ONCE_IN_ORDER, REDELIVERED_SAYS_SO};
use super::compaction_keeps_latest::COMPACTION_KEEPS_LATEST;
use super::connection_order::CONNECTION_ORDER;
use super::consumers::{
    CONSUMERS_KEPT, CONSUMERS_REMOVED, EXCLUSIVE_CONSUMER_ALONE, STANDBY_WAITS, TAKEOVER_IN_ORDER,
};
use super::dead_lettered_everywhere::DEAD_LETTERED_EVERYWHERE;
use super::deleted_stay_deleted::DELETED_STAY_DELETED;
use super::events::{
    EVENTS_CONDITIONS_HELD, EVENTS_CONFLICTS_TRUE, EVENTS_FEED_EXACT, EVENTS_FINISH,
    EVENTS_IN_REAL_TIME_ORDER, EVENTS_MODEL_EXACT, EVENTS_READS_LINEARIZABLE,
    EVENTS_REVISIONS_DENSE, EVENTS_STORED_ONCE, EVENTS_SUBSCRIPTIONS_EXACT, EVENTS_UNITS_ATOMIC,
};
use super::full_disks::FULL_DISKS;
use super::group_hands_over::GROUP_HANDS_OVER;
use super::group_keeps_members::GROUP_KEEPS_MEMBERS;
use super::group_offsets_delivered::GROUP_OFFSETS_DELIVERED;
use super::group_offsets_kept::GROUP_OFFSETS_KEPT;
use super::group_one_owner::GROUP_ONE_OWNER;
use super::group_reads_all::GROUP_READS_ALL;
use super::group_settles::GROUP_SETTLES;
use super::kafka::{
    KAFKA_COMMITS_ATOMIC, KAFKA_PIPELINE_EXACT, KAFKA_READS_COMMITTED, KAFKA_REPLICAS_KEEP_OFFSETS,
    KAFKA_SHARES_EXACT, KAFKA_TABLE_KEEPS_LATEST, KAFKA_TRANSACTIONS_END,
};
use super::liveness::LIVENESS;
use super::liveness_during_faults::LIVENESS_DURING_FAULTS;
use super::log_matching::LOG_MATCHING;
use super::messages_conserved::MESSAGES_CONSERVED;
use super::moves_finish::MOVES_FINISH;
use super::no_duplicates::NO_DUPLICATES;
use super::no_phantom::NO_PHANTOM;
use super::not_before_its_time::NOT_BEFORE_ITS_TIME;
use super::nothing_uncommitted_read::NOTHING_UNCOMMITTED_READ;
use super::offsets_dense::OFFSETS_DENSE;
use super::one_active_consumer::ONE_ACTIVE_CONSUMER;
use super::one_cluster::ONE_CLUSTER;
use super::one_commit_per_key::ONE_COMMIT_PER_KEY;
use super::one_leader_per_term::ONE_LEADER_PER_TERM;
use super::one_record_per_offset::ONE_RECORD_PER_OFFSET;
use super::pipelines_exact::PIPELINES_EXACT;
use super::producer_order::PRODUCER_ORDER;
use super::published_everywhere::PUBLISHED_EVERYWHERE;
use super::queue_counts::{COUNTS_EXACT, LENGTH_RESPECTED};
use super::queues::{
    GROUPS_IN_ORDER, MESSAGES_NOT_LOST, NEVER_EARLY, ONE_LEASE_AT_A_TIME, SENT_ONCE,
    SETTLED_STAYS_SETTLED,
};
use super::reads_are_linearizable::READS_ARE_LINEARIZABLE;
use super::redriven_once::REDRIVEN_ONCE;
use super::redrives_end::REDRIVES_END;
use super::restore::{self, RESTORE_FENCES_PRODUCERS, RESTORE_KEEPS_PREPARED};
use super::routed_as_bound::ROUTED_AS_BOUND;
use super::safe_to_stop::SAFE_TO_STOP;
use super::same_entries_applied::SAME_ENTRIES_APPLIED;
use super::same_state_at_same_index::SAME_STATE_AT_SAME_INDEX;
use super::schemas::{
    SCHEMA_IDS_UNIQUE, SCHEMAS_COMPATIBLE, SCHEMAS_FOUND, TRACKING_COMPLETE, VALIDATION_EXACT,
};
use super::stable_under_load::STABLE_UNDER_LOAD;
use super::subscription_complete::SUBSCRIPTION_COMPLETE;
use super::subscription_in_order::SUBSCRIPTION_IN_ORDER;
use super::units_atomic::UNITS_ATOMIC;
use super::units_finish::UNITS_FINISH;
use super::units_in_order::UNITS_IN_ORDER;
use super::unknown_resolved::UNKNOWN_RESOLVED;
use super::watermark_monotonic::WATERMARK_MONOTONIC;
use super::{Check, Evidence, Violation};

/// All checks, in execution order.
pub const ALL: &[&Check] = &[
    &ONE_CLUSTER,
    &ONE_LEADER_PER_TERM,
    &LOG_MATCHING,
    &SAME_ENTRIES_APPLIED,
    &SAME_STATE_AT_SAME_INDEX,
    &ONE_RECORD_PER_OFFSET,
    &NOT_BEFORE_ITS_TIME,
    &ACKNOWLEDGED_NOT_LOST,
    &NO_DUPLICATES,
    &UNKNOWN_RESOLVED,
    &NO_PHANTOM,
    &OFFSETS_DENSE,
    &PRODUCER_ORDER,
    &STABLE_UNDER_LOAD,
    &CONNECTION_ORDER,
    &NOTHING_UNCOMMITTED_READ,
    &WATERMARK_MONOTONIC,
    &READS_ARE_LINEARIZABLE,
    &DELETED_STAY_DELETED,
    &COMPACTION_KEEPS_LATEST,
    &RESTORE_FENCES_PRODUCERS,
    &KAFKA_READS_COMMITTED,
    &KAFKA_TRANSACTIONS_END,
    &KAFKA_COMMITS_ATOMIC,
    &KAFKA_TABLE_KEEPS_LATEST,
    &KAFKA_PIPELINE_EXACT,
    &KAFKA_SHARES_EXACT,
    &KAFKA_REPLICAS_KEEP_OFFSETS,
    &ONE_LEASE_AT_A_TIME,
    &SETTLED_STAYS_SETTLED,
    &MESSAGES_NOT_LOST,
    &MESSAGES_CONSERVED,
    &PUBLISHED_EVERYWHERE,
    &SENT_ONCE,
    &ROUTED_AS_BOUND,
    &DEAD_LETTERED_EVERYWHERE,
    &REDRIVEN_ONCE,
    &REDRIVES_END,
    &GROUPS_IN_ORDER,
    &NEVER_EARLY,
    &ATTEMPTS_EXACT,
    &NO_MORE_THAN_ASKED,
    &ONE_ACTIVE_CONSUMER,
    &STANDBY_WAITS,
    &EXCLUSIVE_CONSUMER_ALONE,
    &CONSUMERS_KEPT,
    &TAKEOVER_IN_ORDER,
    &CONSUMERS_REMOVED,
    &LENGTH_RESPECTED,
    &COUNTS_EXACT,
    &CONFIRMED_UNTIL_ACKED,
    &REDELIVERED_SAYS_SO,
    &PUBLISHED_ONCE_IN_ORDER,
    &SUBSCRIPTION_IN_ORDER,
    &SUBSCRIPTION_COMPLETE,
    &GROUP_ONE_OWNER,
    &GROUP_HANDS_OVER,
    &GROUP_KEEPS_MEMBERS,
    &GROUP_OFFSETS_KEPT,
    &GROUP_OFFSETS_DELIVERED,
    &GROUP_SETTLES,
    &GROUP_READS_ALL,
    &UNITS_FINISH,
    &RESTORE_KEEPS_PREPARED,
    &UNITS_ATOMIC,
    &ONE_COMMIT_PER_KEY,
    &PIPELINES_EXACT,
    &UNITS_IN_ORDER,
    &EVENTS_STORED_ONCE,
    &EVENTS_REVISIONS_DENSE,
    &EVENTS_IN_REAL_TIME_ORDER,
    &EVENTS_CONDITIONS_HELD,
    &EVENTS_CONFLICTS_TRUE,
    &EVENTS_READS_LINEARIZABLE,
    &EVENTS_SUBSCRIPTIONS_EXACT,
    &EVENTS_UNITS_ATOMIC,
    &EVENTS_FEED_EXACT,
    &EVENTS_MODEL_EXACT,
    &EVENTS_FINISH,
    &SCHEMA_IDS_UNIQUE,
    &SCHEMAS_FOUND,
    &SCHEMAS_COMPATIBLE,
    &VALIDATION_EXACT,
    &TRACKING_COMPLETE,
    &CATALOG_LINEARIZABLE,
    &MOVES_FINISH,
    &FULL_DISKS,
    &SAFE_TO_STOP,
    &LIVENESS_DURING_FAULTS,
    &LIVENESS,
];

/// Runs the checks in order and returns the first violation, if any. After a restore, they run
/// once for the old cluster and once for the restored one.
pub fn first_violation(evidence: &Evidence) -> Option<Violation> {
    let Some(record) = evidence.restore else {
        return ALL.iter().find_map(|check| (check.run)(evidence).err());
    };
    let old = restore::old_cluster(evidence, record);
    let restored = restore::restored_cluster(evidence, record);
    ALL.iter().find_map(|check| {
        // The old cluster is stopped before it can recover.
        let in_old = (check.run)(&old).err().filter(|_| check.name != LIVENESS.name);
        in_old.or_else(|| (check.run)(&restored).err())
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::{Probe, ReplicaEvent, RunEnd};
    use super::*;

    #[test]
    fn names_are_unique() {
        let names: BTreeSet<_> = ALL.iter().map(|check| check.name).collect();
        assert_eq!(names.len(), ALL.len());
    }

    #[test]
    fn the_earliest_failing_check_is_reported() {
        let end = RunEnd { whole_at: Some(1), ..RunEnd::default() };
        let mut evidence = Evidence { end, ..Evidence::default() };
        assert_eq!(first_violation(&evidence), None);
        evidence.end.whole_at = None;
        assert_eq!(first_violation(&evidence).unwrap().check, "liveness");
        evidence.probes = [1, 2]
            .map(|replica| Probe {
                at: 1,
                node: 1,
                shard: 1,
                replica,
                deed: ReplicaEvent::Leads { term: 1 },
            })
            .to_vec();
        assert_eq!(first_violation(&evidence).unwrap().check, "one_leader_per_term");
    }
}
