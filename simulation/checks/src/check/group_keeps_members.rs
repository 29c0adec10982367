//! A group member that follows the protocol is never evicted.

use super::memberships::{Lost, memberships};
use super::views::broken;
use super::{Check, Evidence, Violation};

/// Checks that members are evicted only for a reason.
pub const GROUP_KEEPS_MEMBERS: Check = Check {
    name: "group_keeps_members",
    promise: "a consumer group member that is active within its session timeout and releases \
              revoked partitions stays a member, even if the coordinator changes",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    for membership in memberships(evidence) {
        let Some(Lost { op, at, is_excused: false }) = membership.lost else { continue };
        if at < membership.heard + membership.session_ms {
            let text = format!(
                "client {} had been evicted from group {} by {at} ms, although it was active at {} \
                 ms or later and its session timeout is {} ms",
                op.client.0, membership.group, membership.heard, membership.session_ms
            );
            return Err(broken(GROUP_KEEPS_MEMBERS.name, text, at, &[op]));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::group_sample::{SESSION_MS, Sample};
    use super::run;

    #[test]
    fn a_member_that_is_forgotten_is_found() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None)]);
        sample.commit(1, 0, 3);
        sample.lose(1);
        assert!(run(&sample.0).unwrap_err().text.contains("active at 10 ms or later"));
        let lost = &mut sample.0.history.ops[2];
        lost.returned = lost.returned.take().map(|(_, outcome)| (10 + SESSION_MS, outcome));
        assert_eq!(run(&sample.0), Ok(()), "the session had expired");
    }

    #[test]
    fn who_keeps_what_others_are_to_have_may_be_thrown_out() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None), (1, None)]);
        sample.hear(1, 1, &[(0, None)]);
        sample.lose(1);
        assert_eq!(run(&sample.0), Ok(()));
    }
}
