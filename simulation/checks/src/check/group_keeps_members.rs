//! A group member that follows the protocol is never evicted.

use super::memberships::{Eviction, memberships};
use super::views::violation;
use super::{Check, Evidence, Violation};

/// Checks that a consumer group never evicts a member that follows the protocol.
pub const GROUP_KEEPS_MEMBERS: Check = Check {
    name: "group_keeps_members",
    guarantee: "a consumer group member that is active within its session timeout and releases \
              revoked partitions stays a member, even if the coordinator changes",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    for membership in memberships(evidence) {
        let Some(Eviction { op, at, is_justified: false }) = membership.eviction else { continue };
        if at < membership.last_active + membership.session_ms {
            let text = format!(
                "client {} had been evicted from group {} by {at} ms, although it was active at {} \
                 ms or later and its session timeout is {} ms",
                op.client.0, membership.group, membership.last_active, membership.session_ms
            );
            return Err(violation(GROUP_KEEPS_MEMBERS.name, text, at, &[op]));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::group_sample::{SESSION_MS, Sample};
    use super::run;

    #[test]
    fn evicting_an_active_member_is_a_violation() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None)]);
        sample.commit(1, 0, 3);
        sample.evict(1);
        assert!(run(&sample.0).unwrap_err().text.contains("active at 10 ms or later"));
        let lost = &mut sample.0.history.ops[2];
        lost.returned = lost.returned.take().map(|(_, outcome)| (10 + SESSION_MS, outcome));
        assert_eq!(run(&sample.0), Ok(()), "the session had expired");
    }

    #[test]
    fn a_member_that_keeps_revoked_partitions_may_be_evicted() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None), (1, None)]);
        sample.reassign(1, 1, &[(0, None)]);
        sample.evict(1);
        assert_eq!(run(&sample.0), Ok(()));
    }
}
