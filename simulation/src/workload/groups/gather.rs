//! After all faults have ended, clients join each consumer group, read all remaining records, and
//! verify that every partition has exactly one reader.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kontiki_checks::names::{GATHER_MS, GROUPS};
use tokio::time::Instant;

use super::member::{Member, State, Wanted};
use crate::check::FinalLog;
use crate::history::{Answer, Call, ClientId, GroupAnswer, GroupCall, Outcome, Part};
use crate::workload::Context;

/// Pause between two steps of a member.
const PAUSE: Duration = Duration::from_millis(30);

/// Progress shared by the clients that drain the consumer groups.
#[derive(Debug, Default)]
pub struct Gathering {
    /// The high watermark of each partition.
    ends: BTreeMap<Part, u64>,
    groups: Mutex<BTreeMap<&'static str, Known>>,
}

/// The IDs of the members that read each partition.
type Readers = Vec<(Part, Vec<String>)>;

/// The assignments and committed offsets of one group.
#[derive(Debug, Default)]
struct Known {
    has: BTreeMap<ClientId, (String, Vec<Part>)>,
    committed: BTreeMap<Part, u64>,
    /// The readers at the moment when all records were committed and each partition had one reader.
    complete: Option<Readers>,
}

impl Gathering {
    /// Creates the progress tracker for the given topics and their final logs.
    #[must_use]
    pub fn new(
        topics: &[(String, u32)],
        logs: &BTreeMap<String, BTreeMap<u32, FinalLog>>,
    ) -> Arc<Self> {
        let logs = topics.iter().flat_map(|(topic, _)| {
            let logs = logs.get(topic).into_iter().flatten();
            logs.map(move |(partition, log)| {
                let at = Part { topic: topic.clone(), partition: *partition };
                (at, log.high_watermark)
            })
        });
        Arc::new(Self { ends: logs.collect(), groups: Mutex::default() })
    }

    fn groups(&self) -> MutexGuard<'_, BTreeMap<&'static str, Known>> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn readers(&self, known: &Known) -> Readers {
        let readers = |at: &Part| {
            let has = known.has.values().filter(|(_, has)| has.contains(at));
            has.map(|(member, _)| member.clone()).collect()
        };
        self.ends.keys().map(|at| (at.clone(), readers(at))).collect()
    }

    /// Records a member's assignment and committed offsets. Returns whether the group is drained.
    fn tell(&self, group: &'static str, client: ClientId, member: &Member) -> bool {
        let mut groups = self.groups();
        let known = groups.entry(group).or_default();
        let (id, reads) = member.reads();
        let mut has = Vec::new();
        for (part, committed) in reads {
            has.push(part.clone());
            let most = known.committed.entry(part.clone()).or_default();
            *most = committed.max(*most);
        }
        known.has.insert(client, (id.to_owned(), has));
        if known.complete.is_none() {
            let is_read =
                |(at, end): (&Part, &u64)| known.committed.get(at).is_some_and(|to| to >= end);
            let readers = self.readers(known);
            let all = readers.iter().all(|(_, readers)| readers.len() == 1);
            known.complete = (all && self.ends.iter().all(is_read)).then_some(readers);
        }
        known.complete.is_some()
    }

    /// Returns the readers from when the group was drained, or the current ones if it is not
    /// drained.
    fn found(&self, group: &'static str) -> Readers {
        let mut groups = self.groups();
        let known = groups.entry(group).or_default();
        known.complete.clone().unwrap_or_else(|| self.readers(known))
    }
}

/// Joins each group in turn and reads until it is drained or the time limit is reached.
pub async fn gather(mut context: Context, gathering: Arc<Gathering>) {
    for group in GROUPS {
        let call = Call::Group { group: group.to_owned(), call: GroupCall::Gather };
        let op = context.invoke(call);
        let until = Instant::now() + Duration::from_millis(GATHER_MS);
        while Instant::now() < until {
            if stay(&mut context, &gathering, group, until).await {
                break;
            }
            tokio::time::sleep(PAUSE).await;
        }
        let readers = GroupAnswer::Readers(gathering.found(group));
        context.complete(op, Outcome::Ok(Answer::Group(readers)));
    }
}

/// Joins a group and reads until it is drained or the deadline passes. Returns false if joining
/// fails or the member is lost.
async fn stay(
    context: &mut Context,
    gathering: &Gathering,
    group: &'static str,
    until: Instant,
) -> bool {
    let wanted = Wanted {
        group,
        topics: Vec::new(),
        instance: String::new(),
        range: false,
        session_ms: 5_000,
        stubborn: false,
    };
    let Some(mut member) = Member::join(context, wanted).await else { return false };
    while Instant::now() < until {
        if member.hear(context, Duration::from_millis(2)).await != State::Member {
            member.end(context);
            gathering.groups().entry(group).or_default().has.remove(&context.id);
            return false;
        }
        member.read_to(context, &gathering.ends).await;
        member.commit(context);
        member.release(context, true);
        member.speak();
        if gathering.tell(group, context.id, &member) {
            break;
        }
        tokio::time::sleep(PAUSE).await;
    }
    member.leave(context).await;
    true
}
