//! Finds the clients that a finding names. Only the node that serves a connection knows its
//! address, and only a queue's leader knows its leases, so all nodes are asked. That happens only
//! for findings that are shown.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use kontiki_access::Kind;
use kontiki_proto::node::activity_part::{Client, Clients, Holder};
use kontiki_proto::node::activity_request::Object;
use kontiki_proto::node::{ActivityPart, ActivityRequest};
use kontiki_queues::WAIT_MS_MAX;
use kontiki_shards::Routing;
use kontiki_storage::id::NodeId;
use tokio::time::timeout;

use super::symptom::Evidence;
use super::{Finding, FindingKind};
use crate::state::Monitoring;

/// After this time, findings are returned without the clients of a node or group.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of clients that a finding names.
const NAMED_MAX: usize = 5;
/// Maximum length of a client's name, which the client chooses.
const NAME_BYTES_MAX: usize = 128;
/// A polling consumer repeats its receive within this time.
const POLL_MS: i64 = WAIT_MS_MAX as i64 + 5_000;

/// A consumer or producer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientInfo {
    /// The consumer id, AMQP consumer tag or Kafka client id; may be empty.
    pub name: String,
    /// `host:port`, or the host of a group's member; empty if unknown.
    pub address: String,
    /// The name of the protocol; empty if unknown.
    pub protocol: String,
    /// The number of messages that it holds; `None` if its leases do not name it.
    pub leased: Option<u64>,
    /// The start of its oldest lease, in milliseconds since 1970.
    pub held_since_ms: Option<i64>,
    /// Whether it is a connected consumer of a queue.
    pub is_attached: bool,
    /// The time of its last receive, or of its attachment, in milliseconds since 1970.
    pub seen_ms: i64,
}

impl ClientInfo {
    fn new(mut name: String, address: String) -> Self {
        name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
        Self { name, address, ..Self::default() }
    }

    fn is_current(&self, now_ms: i64) -> bool {
        self.is_attached || self.held_since_ms.is_some() || now_ms - self.seen_ms < POLL_MS
    }
}

impl fmt::Display for ClientInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [&self.protocol, &self.address, &self.name].map(String::as_str);
        let known: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
        f.write_str(&known.join(" "))
    }
}

/// Streams this node's knowledge of the clients of `objects`, with one part for each.
pub fn report_clients(
    monitoring: Arc<Monitoring>,
    objects: Vec<Object>,
) -> BoxStream<'static, ActivityPart> {
    let report = move |(index, Object { kind, name })| {
        let kind = Kind::named(&kind);
        let clients = kind.map(|kind| monitoring.clients.report(kind, &name)).unwrap_or_default();
        let leases =
            kind.filter(|it| *it == Kind::Queue).and_then(|_| monitoring.queues.holders(&name));
        let holders = leases.into_iter().flatten();
        let holders =
            holders.map(|(key, it)| Holder { key, leased: it.leased, since_ms: it.since_ms });
        let clients = vec![Clients { index, clients, holders: holders.collect() }];
        async {
            tokio::task::yield_now().await;
            ActivityPart { clients, ..ActivityPart::default() }
        }
    };
    stream::iter((0..).zip(objects)).then(report).boxed()
}

async fn ask(
    monitoring: &Arc<Monitoring>,
    node: NodeId,
    clients_of: Vec<Object>,
) -> Option<Vec<ActivityPart>> {
    if node == monitoring.node.id {
        return Some(report_clients(Arc::clone(monitoring), clients_of).collect().await);
    }
    if clients_of.is_empty() || !monitoring.node.raft.reachable(node) {
        return None;
    }
    let mut peer = monitoring.node.router.peer(node)?;
    let mut parts = peer.activity(ActivityRequest { clients_of }).await.ok()?.into_inner();
    let mut all = Vec::new();
    while let Some(part) = parts.message().await.ok()? {
        all.push(part);
    }
    Some(all)
}

/// Returns the clients of each object, on all nodes.
async fn collect(monitoring: &Arc<Monitoring>, objects: Vec<Object>) -> Vec<Vec<ClientInfo>> {
    let nodes: Vec<NodeId> =
        monitoring.node.catalog.read(|catalog| catalog.nodes().map(|it| it.spec.node).collect());
    let asked =
        nodes.into_iter().map(|node| timeout(TIMEOUT, ask(monitoring, node, objects.clone())));
    let parts = join_all(asked).await.into_iter().flatten().flatten().flatten();
    let mut all = vec![Clients::default(); objects.len()];
    for Clients { index, clients, holders } in parts.flat_map(|part| part.clients) {
        if let Some(merged) = all.get_mut(index as usize) {
            merged.clients.extend(clients);
            merged.holders.extend(holders);
        }
    }
    all.into_iter().map(match_leases).collect()
}

/// Gives clients their leases. Sorts them by their oldest lease, and then the latest first.
fn match_leases(Clients { mut clients, holders, .. }: Clients) -> Vec<ClientInfo> {
    clients.sort_by_key(|it| (it.key, Reverse(it.seen_ms)));
    // A polling consumer can use several nodes.
    clients.dedup_by(|one, other| one.key != 0 && one.key == other.key);
    let keys: Vec<u64> = clients.iter().map(|it| it.key).collect();
    let describe = |Client { name, address, protocol, key, is_attached, seen_ms }| {
        let leased = (key != 0).then_some(0);
        ClientInfo { protocol, leased, is_attached, seen_ms, ..ClientInfo::new(name, address) }
    };
    let mut all: Vec<ClientInfo> = clients.into_iter().map(describe).collect();
    for Holder { key, leased, since_ms } in holders {
        if key != 0
            && let Ok(at) = keys.binary_search(&key)
        {
            (all[at].leased, all[at].held_since_ms) = (Some(leased), since_ms);
        } else if let Some(start_ms) = since_ms {
            // The leases of consumers without an id name nobody. A client that hangs has not
            // received since its lease began.
            let waited = |it: &ClientInfo| start_ms - it.seen_ms;
            let unnamed = all.iter_mut().filter(|it| it.name.is_empty());
            let possible = unnamed.filter(|it| (-1_000..POLL_MS).contains(&waited(it)));
            if let Some(client) = possible.min_by_key(|it| waited(it).abs()) {
                client.held_since_ms = since_ms;
            }
        }
    }
    all.sort_by_key(|it| {
        (it.held_since_ms.unwrap_or(i64::MAX), !it.is_attached, Reverse(it.seen_ms))
    });
    all
}

fn object(kind: Kind, name: &str) -> Object {
    Object { kind: kind.name().to_owned(), name: name.to_owned() }
}

/// Returns the consumers of a queue that are connected, hold leases or have just received.
pub async fn queue_consumers(monitoring: &Arc<Monitoring>, queue: &str) -> Vec<ClientInfo> {
    let mut all = collect(monitoring, vec![object(Kind::Queue, queue)]).await.concat();
    let now_ms = monitoring.node.time_ms();
    all.retain(|it| it.is_current(now_ms));
    all
}

/// Sets the clients of findings.
pub async fn name_clients(monitoring: &Arc<Monitoring>, findings: &mut [Finding]) {
    let (mut groups, mut others, mut objects) = (Vec::new(), Vec::new(), Vec::new());
    for finding in findings {
        let kind = finding.symptom.kind;
        if matches!(kind, FindingKind::GroupStalled | FindingKind::GroupBehind) {
            groups.push(timeout(TIMEOUT, name_members(monitoring, finding)));
        } else if !matches!(kind, FindingKind::Stuck | FindingKind::MissingTarget) {
            objects.push(if let Evidence::Unfinished { name, .. } = &finding.symptom.evidence {
                object(kind.object(), name)
            } else {
                object(kind.object(), &finding.name)
            });
            others.push(finding);
        }
    }
    let (_, found) = join(join_all(groups), collect(monitoring, objects)).await;
    let now_ms = monitoring.node.time_ms();
    for (finding, mut clients) in others.into_iter().zip(found) {
        let kind = finding.symptom.kind;
        let is_queue = kind.object() == Kind::Queue;
        if kind == FindingKind::HungConsumer {
            clients.retain(|it| it.held_since_ms.is_some_and(|ms| now_ms - ms >= POLL_MS));
        } else if is_queue && clients.iter().any(|it| it.is_current(now_ms)) {
            clients.retain(|it| it.is_current(now_ms));
        } else {
            // The last client shows where a missing one used to run.
            clients.truncate(1);
        }
        if matches!(kind, FindingKind::Failing | FindingKind::Poison) {
            omit_restarts(&mut clients);
        }
        clients.truncate(NAMED_MAX);
        finding.clients = clients;
    }
}

/// Keeps the clients that are connected or hold leases, and the latest one of each other host. A
/// consumer that crashes returns with a new port, and often a new name. Relies on the order of
/// [`match_leases`].
fn omit_restarts(clients: &mut Vec<ClientInfo>) {
    let mut hosts = BTreeSet::new();
    clients.retain(|it| {
        let host = it.address.rsplit_once(':').map_or("", |(host, _)| host);
        hosts.insert(host.to_owned()) || it.is_attached || it.held_since_ms.is_some()
    });
}

/// Names the owner of a group's stalled partition, or else the first members.
async fn name_members(monitoring: &Monitoring, finding: &mut Finding) {
    let Ok(group) = monitoring.groups.describe(&finding.name, Routing::Forward).await else {
        return;
    };
    let mut members = group.members;
    if let Evidence::Uncommitted { topic, partition, .. } = &finding.symptom.evidence {
        let stalled = (topic.clone(), *partition);
        members.retain(|member| monitoring.groups.partitions_of(member).contains(&stalled));
    }
    let first = members.into_iter().take(NAMED_MAX);
    finding.clients = first.map(|it| ClientInfo::new(it.info.client, it.info.host)).collect();
}
