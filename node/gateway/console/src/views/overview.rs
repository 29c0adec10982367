//! The overview page: problems with advice, nodes, backups, throughput, and the largest backlogs.

use std::cmp::Reverse;

use kontiki_broker::Error;
use kontiki_broker::activity::{QueueActivity, VisibleActivity};
use kontiki_broker::cluster::{ClusterDescription, NodeDescription, Problem};
use serde::Serialize;

use super::attention::{self, Card};
use super::backups::{Backups, Grace, Role};
use super::{Badge, Rates, groups, level, queues, seconds, subscriptions, sum};
use crate::request::{Route, ViewRequest, route};

pub(super) const ROUTES: &[Route] = &[route!(Status "overview" => view)];

/// Number of queues, of groups and of subscriptions listed on the overview.
const TOP_COUNT: usize = 5;

/// Clock offsets below this are not reported.
const CLOCK_OFFSET_MS_MIN: u64 = 1_000;

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Overview {
    /// The cluster summary; null if the user may not describe the cluster.
    cluster: Option<Cluster>,
    /// Null if the user may not describe the cluster.
    backups: Option<Backups>,
    grace: Option<Grace>,
    /// False on a standby and during a restore, whose topics and queues are not counted.
    has_data: bool,
    topics: Topics,
    queues: Queues,
    subscriptions: usize,
    /// The queues with the most available messages.
    longest: Vec<queues::Row>,
    /// The subscriptions with the highest lag.
    behind: Vec<subscriptions::Row>,
    groups: usize,
    /// The groups with the highest lag.
    lagging_groups: Vec<groups::Row>,
    attention: Vec<Card>,
    /// Whether all statistics are known, so that an empty `attention` can be trusted.
    is_complete: bool,
    silent: Vec<u32>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Cluster {
    id: String,
    problems: Vec<ProblemRow>,
    nodes: Vec<Node>,
    shards: usize,
    /// Number of shards that have a leader and all their replicas.
    whole: usize,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "ClusterProblem"))]
struct ProblemRow {
    #[cfg_attr(test, ts(type = "Note['level']"))]
    level: &'static str,
    text: String,
    advice: String,
    for_s: u64,
    /// Whether the field `role` presents this problem.
    is_role: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "ClusterNode"))]
struct Node {
    name: u32,
    notes: Vec<Badge>,
    client_address: String,
    version: String,
    leaders: u32,
    replicas: u32,
    disk: Option<Disk>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Disk {
    free: u64,
    total: u64,
    low: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Totals"))]
struct Topics {
    count: usize,
    flow: Option<Rates>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "QueueTotals"))]
struct Queues {
    count: usize,
    flow: Option<Rates>,
    #[serde(flatten)]
    messages: queues::Messages,
    /// All messages in dead-letter queues, and those that are stuck on their way to one.
    dead_letters: Option<u64>,
}

async fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let description = match request.session.overview()? {
        Some(cluster) => Some(request.session.explain_low_disks(cluster).await),
        None => None,
    };
    let activity = request.session.activity().await?;
    let attention = attention::cards(request.session, &activity).await;
    let now_ms = activity.time_ms();
    let mut longest: Vec<&QueueActivity> =
        activity.queues().filter(|queue| available_count(queue) > 0).collect();
    longest.sort_by_key(|queue| Reverse(available_count(queue)));
    let records = |behind: Option<(u64, Option<i64>)>| behind.map_or(0, |behind| behind.0);
    let mut behind: Vec<_> = activity.subscriptions().filter(|one| records(one.lag) > 0).collect();
    behind.sort_by_key(|one| Reverse(records(one.lag)));
    let mut lagging: Vec<_> = activity.groups().filter(|one| one.lag > Some(0)).collect();
    lagging.sort_by_key(|one| Reverse(one.lag));
    let overview = Overview {
        cluster: description.as_deref().map(|description| cluster(description, request)),
        backups: request.session.backup_status().map(Backups::of),
        grace: Grace::of_cluster(request.session),
        has_data: request.session.require_restored().is_ok(),
        topics: Topics {
            count: activity.topics().count(),
            flow: sum(activity.topics().map(|topic| topic.flow)),
        },
        queues: queue_totals(&activity),
        subscriptions: activity.subscriptions().count(),
        longest: longest.iter().take(TOP_COUNT).map(|it| queues::row(it, &activity)).collect(),
        behind: behind
            .iter()
            .take(TOP_COUNT)
            .map(|one| subscriptions::row(one, now_ms, request.session))
            .collect(),
        groups: activity.groups().count(),
        lagging_groups: lagging.into_iter().take(TOP_COUNT).map(groups::row).collect(),
        attention,
        is_complete: activity.is_complete(),
        silent: activity.unresponsive().to_vec(),
    };
    request.render(description.as_deref(), overview)
}

fn available_count(queue: &QueueActivity) -> u64 {
    queue.stats.map_or(0, |content| content.counts.available)
}

fn queue_totals(activity: &VisibleActivity) -> Queues {
    let counts: Vec<_> = activity.queues().filter_map(|it| Some(it.stats?.counts)).collect();
    let dead_letters = activity.queues().filter_map(QueueActivity::dead_letters);
    Queues {
        count: activity.queues().count(),
        flow: sum(activity.queues().map(|it| it.flow)),
        messages: queues::Messages::sum(&counts),
        dead_letters: dead_letters.reduce(|a, b| a + b),
    }
}

fn cluster(description: &ClusterDescription, request: &ViewRequest<'_>) -> Cluster {
    let mut problems: Vec<ProblemRow> = description
        .problems
        .iter()
        .map(|problem| problem_row(problem, description.time_ms))
        .collect();
    if let (true, Err(advice)) = (problems.iter().all(|it| it.is_role), (request.ready)()) {
        let text = format!("node {} is not ready", request.node);
        problems.push(ProblemRow { level: "critical", text, advice, for_s: 0, is_role: false });
    }
    let members = description.nodes.iter().filter(|node| !node.is_removed());
    Cluster {
        id: description.cluster_id.clone(),
        problems,
        nodes: members.map(|member| node(member, description.time_ms)).collect(),
        shards: description.shards.len(),
        whole: description.shards.iter().filter(|shard| shard.is_healthy()).count(),
    }
}

fn problem_row(problem: &Problem, now_ms: i64) -> ProblemRow {
    ProblemRow {
        level: level(problem.kind.severity()),
        text: problem.text.clone(),
        advice: problem.advice.clone(),
        for_s: seconds(problem.since_ms, now_ms),
        is_role: Role::describes(problem),
    }
}

fn node(node: &NodeDescription, now_ms: i64) -> Node {
    let mut notes = Vec::new();
    if !node.reachable {
        let since = node.unreachable_since_ms.map(|since| seconds(since, now_ms));
        notes.push(Badge::new("critical", unreachable(since)));
    }
    if node.is_leaving() {
        notes.push(Badge::new("notice", "being removed"));
    }
    if let Some(offset) = node.clock_offset_ms.filter(|it| it.unsigned_abs() >= CLOCK_OFFSET_MS_MIN)
    {
        let direction = if offset > 0 { "ahead" } else { "behind" };
        let text = format!("clock {} s {direction}", offset.unsigned_abs() / 1_000);
        notes.push(Badge::new("warning", text));
    }
    if notes.is_empty() {
        notes.push(Badge::new("good", "up"));
    }
    if node.encryption.key_id.is_some() {
        notes.push(Badge::new("good", "encrypted"));
    } else if node.encryption.has_encrypted_volume {
        notes.push(Badge::new("good", "encrypted volume"));
    } else if node.encryption.has_key_file {
        notes.push(Badge::new("warning", "not encrypted"));
    }
    Node {
        name: node.node.0,
        notes,
        client_address: node.client_address.clone(),
        version: node.version.clone(),
        leaders: node.leaders,
        replicas: node.replicas,
        disk: node.disk.map(|disk| Disk {
            free: disk.free_bytes,
            total: disk.total_bytes,
            low: disk.low,
        }),
    }
}

fn unreachable(seconds: Option<u64>) -> String {
    match seconds {
        None => "unreachable".to_owned(),
        Some(s) if s < 120 => format!("unreachable for {s} s"),
        Some(s) if s < 7_200 => format!("unreachable for {} min", s / 60),
        Some(s) => format!("unreachable for {} h", s / 3_600),
    }
}
