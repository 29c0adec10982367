//! One consumer group: its members, and its lag by partition.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_broker::access::Kind;
use kontiki_broker::activity::VisibleActivity;
use kontiki_broker::feeds::share::QueueNames;
use kontiki_broker::groups::coordinator::{GroupKind, GroupState, MemberDescription};
use kontiki_broker::groups::offsets::{Lag, Position};
use kontiki_broker::{Error, Operation, Routing, Session};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::list::{Column, ListPage, ListQuery};
use crate::request::{ViewRequest, json};
use crate::views::attention::{self, Problem};
use crate::views::{seconds, sort_key};

/// Timeouts for the coordinator and for the partitions' leaders. Together they are shorter than
/// the page's timeout for a request.
const COORDINATOR_TIMEOUT: Duration = Duration::from_millis(1_500);
const LAG_TIMEOUT: Duration = Duration::from_secs(3);
/// No further page of lag is read once there are this many partitions.
const PARTITIONS_MAX: usize = 10_000;
const MEMBERS_MAX: usize = 200;
/// Maximum number of topics that are listed for one member.
const MEMBER_TOPICS_MAX: usize = 5;
/// Maximum length of a member's ids, and of its list of partitions in one topic.
const TEXT_CHARS_MAX: usize = 120;

#[derive(Deserialize)]
struct Params {
    name: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(in crate::views) struct Group {
    state: &'static str,
    problems: Vec<Problem>,
    assignor: String,
    member_count: usize,
    members: Vec<Member>,
    /// Null unless the lag of every partition is known.
    lag: Option<u64>,
    oldest_s: Option<u64>,
    partitions: ListPage<Partition>,
    /// The failed records by topic; null unless this is a share group.
    failed: Option<Vec<Failed>>,
    /// Whether the group has more partitions than `partitions` covers.
    is_truncated: bool,
    can: Can,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Failed {
    topic: String,
    queue: String,
    /// Null if the queue is hidden, or its leader did not report.
    count: Option<u64>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "GroupPermissions"))]
struct Can {
    reset: bool,
    delete: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Member {
    id: String,
    client: String,
    instance: Option<String>,
    host: String,
    /// Topics with their assigned partitions, such as `0-3, 7`.
    assignment: Vec<(String, String)>,
    more_topics: usize,
}

#[derive(Clone, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "GroupPartition"))]
struct Partition {
    topic: String,
    partition: u32,
    committed: Option<String>,
    end: Option<String>,
    lag: Option<u64>,
    oldest_s: Option<u64>,
    /// The id of the member that the partition is assigned to.
    owner: Option<String>,
    /// In a share group, the queue that has the partition's waiting records.
    queue: Option<String>,
}

const COLUMNS: [Column<Partition>; 2] = [
    ("lag", |row| sort_key(row.lag.map(|lag| lag as f64))),
    ("oldest", |row| sort_key(row.oldest_s.map(|age| age as f64))),
];

pub(super) async fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let (Params { name }, session) = (request.params()?, request.session);
    let query = ListQuery::parse(request.query)?;
    let coordinator = async {
        let description = session.describe_group(&name, Routing::Forward).await?;
        let committed = session.committed_offsets(&name, None, Routing::Forward).await?;
        Ok::<_, Error>((description, committed))
    };
    let late = || Error::leader_timeout(&format!("group {name:?}"));
    let (description, committed) =
        timeout(COORDINATOR_TIMEOUT, Box::pin(coordinator)).await.map_err(|_| late())??;
    let activity = session.activity().await?;
    let (lags, problems) = tokio::join!(
        timeout(LAG_TIMEOUT, Box::pin(lags(session, &name))),
        attention::problems(session, &activity, Kind::Group, &name),
    );
    let (lags, is_truncated) = match lags {
        Ok(found) => found?,
        // A partition has no leader. The committed offsets are still known.
        Err(_) => {
            let visible = committed.into_iter().filter(|one| one.committed.is_some());
            let unknown = |position| Lag::unknown(position, late());
            (visible.map(unknown).collect(), false)
        }
    };
    let (mut owners, mut members) = (BTreeMap::new(), Vec::new());
    for one in &description.members {
        let mut assigned = session.partitions_of(one);
        assigned.sort_unstable();
        if members.len() < MEMBERS_MAX {
            members.push(member(one, &assigned));
        }
        owners.extend(assigned.into_iter().map(|at| (at, one.member.as_str())));
    }
    let now_ms = session.time_ms();
    let mut rows: Vec<Partition> =
        lags.into_iter().map(|lag| partition(lag, &owners, now_ms)).collect();
    let is_share = description.kind == GroupKind::Share;
    let failed = is_share.then(|| add_queues(session, &name, &activity, &mut rows));
    let lag: Option<u64> = rows.iter().map(|row| row.lag).sum();
    let can = |operation| session.can(operation, &name);
    json(&Group {
        state: match description.state {
            GroupState::Empty => "empty",
            GroupState::Joining | GroupState::Syncing | GroupState::Reconciling => "rebalancing",
            GroupState::Stable => "stable",
        },
        problems,
        assignor: shorten(&description.protocol),
        member_count: description.members.len(),
        members,
        lag: lag.filter(|_| !is_truncated && !rows.is_empty()),
        oldest_s: rows.iter().filter_map(|row| row.oldest_s).max(),
        partitions: query.select(rows.iter(), |row| &row.topic, &COLUMNS, Partition::clone)?,
        failed,
        is_truncated,
        can: Can { reset: can(Operation::ResetOffsets), delete: can(Operation::DeleteGroup) },
    })
}

/// Names the queues of a share group's partitions, and returns its failed records.
fn add_queues(
    session: &Session,
    group: &str,
    activity: &VisibleActivity,
    rows: &mut [Partition],
) -> Vec<Failed> {
    let mut failed = Vec::new();
    for row in rows {
        let Some(QueueNames { waiting, failed: queue }) =
            session.share_queues(group, &row.topic, row.partition)
        else {
            continue;
        };
        row.queue = Some(waiting);
        if failed.last().is_none_or(|last: &Failed| last.queue != queue) {
            let found = activity.queues().find(|it| it.queue == queue);
            let count = found.and_then(|it| it.dead_letters());
            failed.push(Failed { topic: row.topic.clone(), queue, count });
        }
    }
    failed
}

/// Returns the lag by partition, and whether more partitions follow.
pub(super) async fn lags(session: &Session, group: &str) -> Result<(Vec<Lag>, bool), Error> {
    let mut all: Vec<Lag> = Vec::new();
    loop {
        let after = all.last().map(|last| (last.position.topic.clone(), last.position.partition));
        let (page, more) = session.group_lag(group, after).await?;
        all.extend(page);
        if !more || all.len() >= PARTITIONS_MAX {
            return Ok((all, more));
        }
    }
}

fn partition(lag: Lag, owners: &BTreeMap<(String, u32), &str>, now_ms: i64) -> Partition {
    let records = lag.records();
    let Position { topic, partition, committed } = lag.position;
    let key = (topic, partition);
    Partition {
        owner: owners.get(&key).map(|id| shorten(id)),
        queue: None,
        topic: key.0,
        partition,
        committed: committed.map(|one| one.offset.to_string()),
        end: lag.range.ok().map(|(_, end)| end.to_string()),
        lag: records,
        oldest_s: lag.oldest_ms.filter(|_| records > Some(0)).map(|at| seconds(at, now_ms)),
    }
}

/// Describes a member. `assigned` must be sorted.
fn member(member: &MemberDescription, assigned: &[(String, u32)]) -> Member {
    let topics = || assigned.chunk_by(|one, next| one.0 == next.0);
    let listed = topics().take(MEMBER_TOPICS_MAX).map(|same| (shorten(&same[0].0), ranges(same)));
    Member {
        id: shorten(&member.member),
        client: shorten(&member.info.client),
        instance: member.info.instance.as_deref().map(shorten),
        host: member.info.host.clone(),
        assignment: listed.collect(),
        more_topics: topics().count().saturating_sub(MEMBER_TOPICS_MAX),
    }
}

/// Formats sorted partitions as `0-3, 7`.
fn ranges(partitions: &[(String, u32)]) -> String {
    let runs = partitions.chunk_by(|one, next| next.1 - one.1 <= 1).map(|run| {
        let (first, last) = (run[0].1, run[run.len() - 1].1);
        if first == last { first.to_string() } else { format!("{first}-{last}") }
    });
    shorten(&runs.collect::<Vec<_>>().join(", "))
}

fn shorten(text: &str) -> String {
    match text.char_indices().nth(TEXT_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
