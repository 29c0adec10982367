//! After all faults have ended, clients join each consumer group, read all remaining records, and
//! verify that every partition has exactly one reader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_checks::names::{GROUP_SETTLE_MS, GROUPS};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::member::{Member, MemberConfig, MemberState};
use crate::check::FinalLog;
use crate::history::{
    Call, ClientId, GroupCall, GroupResponse, OpResponse, Outcome, PartitionName,
};
use crate::workload::Context;

/// How long a simulated group member pauses between two steps of reading and committing.
const PAUSE: Duration = Duration::from_millis(30);

/// Progress shared by the clients that read each consumer group's remaining records at the end of a
/// run.
#[derive(Debug, Default)]
pub struct DrainProgress {
    /// The final high watermark of each partition, up to which the groups must read.
    ends: BTreeMap<PartitionName, u64>,
    groups: Mutex<BTreeMap<&'static str, GroupProgress>>,
}

/// The IDs of the members that read each partition.
type Readers = Vec<(PartitionName, Vec<String>)>;

/// The assignments and committed offsets of one group.
#[derive(Debug, Default)]
struct GroupProgress {
    owned: BTreeMap<ClientId, (String, Vec<PartitionName>)>,
    committed: BTreeMap<PartitionName, u64>,
    /// Which members read each partition at the moment when the group finished: all records were
    /// committed, and each partition had exactly one reader.
    complete: Option<Readers>,
}

impl DrainProgress {
    /// Creates the tracker of how far the consumer groups have read. `logs` holds the final
    /// contents of the topics.
    pub fn new(
        topics: &[(String, u32)],
        logs: &BTreeMap<String, BTreeMap<u32, FinalLog>>,
    ) -> Arc<Self> {
        let logs = topics.iter().flat_map(|(topic, _)| {
            let logs = logs.get(topic).into_iter().flatten();
            logs.map(move |(partition, log)| {
                let at = PartitionName { topic: topic.clone(), partition: *partition };
                (at, log.high_watermark)
            })
        });
        Arc::new(Self { ends: logs.collect(), groups: Mutex::default() })
    }

    fn readers(&self, state: &GroupProgress) -> Readers {
        let readers = |at: &PartitionName| {
            let owned = state.owned.values().filter(|(_, owned)| owned.contains(at));
            owned.map(|(member, _)| member.clone()).collect()
        };
        self.ends.keys().map(|at| (at.clone(), readers(at))).collect()
    }

    /// Records a member's assignment and committed offsets. Returns whether its group is finished:
    /// all records are committed, and each partition has exactly one reader.
    fn update(&self, group: &'static str, client: ClientId, member: &Member) -> bool {
        let mut groups = self.groups.lock();
        let state = groups.entry(group).or_default();
        let (id, reads) = member.assignment();
        let mut owned = Vec::new();
        for (part, committed) in reads {
            owned.push(part.clone());
            let highest = state.committed.entry(part.clone()).or_default();
            *highest = committed.max(*highest);
        }
        state.owned.insert(client, (id.to_owned(), owned));
        if state.complete.is_none() {
            let is_read = |(at, end): (&PartitionName, &u64)| {
                state.committed.get(at).is_some_and(|to| to >= end)
            };
            let readers = self.readers(state);
            let all = readers.iter().all(|(_, readers)| readers.len() == 1);
            state.complete = (all && self.ends.iter().all(is_read)).then_some(readers);
        }
        state.complete.is_some()
    }

    /// Returns which members read each partition at the moment when the group finished reading. If
    /// it has not finished, returns the current readers.
    fn final_readers(&self, group: &'static str) -> Readers {
        let mut groups = self.groups.lock();
        let state = groups.entry(group).or_default();
        state.complete.clone().unwrap_or_else(|| self.readers(state))
    }
}

/// Joins each consumer group in turn, and reads until all records are committed or the time limit
/// is reached.
pub async fn drain_groups(mut context: Context, progress: Arc<DrainProgress>) {
    for group in GROUPS {
        let call = Call::Group { group: group.to_owned(), call: GroupCall::Gather };
        let op = context.invoke(call);
        let until = Instant::now() + Duration::from_millis(GROUP_SETTLE_MS);
        while Instant::now() < until {
            if read_as_member(&mut context, &progress, group, until).await {
                break;
            }
            tokio::time::sleep(PAUSE).await;
        }
        let readers = GroupResponse::Readers(progress.final_readers(group));
        context.complete(op, Outcome::Ok(OpResponse::Group(readers)));
    }
}

/// Joins a group and reads until all records are committed or the deadline passes. Returns false if
/// joining fails or the membership is lost.
async fn read_as_member(
    context: &mut Context,
    progress: &DrainProgress,
    group: &'static str,
    until: Instant,
) -> bool {
    let config = MemberConfig {
        group,
        topics: Vec::new(),
        instance: String::new(),
        range: false,
        session_ms: 5_000,
        ignores_revokes: false,
    };
    let Some(mut member) = Member::join(context, config).await else { return false };
    while Instant::now() < until {
        if member.poll_responses(context, Duration::from_millis(2)).await != MemberState::Member {
            member.abandon(context);
            progress.groups.lock().entry(group).or_default().owned.remove(&context.id);
            return false;
        }
        member.read_to(context, &progress.ends).await;
        member.commit(context);
        member.release(context, true);
        member.heartbeat();
        if progress.update(group, context.id, &member) {
            break;
        }
        tokio::time::sleep(PAUSE).await;
    }
    member.leave(context).await;
    true
}
