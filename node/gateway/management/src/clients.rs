//! Connection, channel and consumer endpoints. Each node tracks only its own clients, so all nodes
//! are queried.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, StreamExt as _};
use kontiki_amqp::Registry;
use kontiki_amqp::registry::ConnectionInfo;
use kontiki_amqp::topology::arguments;
use kontiki_broker::memory::Memory;
use kontiki_broker::{Broker, host};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::call::{RequestContext, Tag};

/// Number of queues whose active consumers are requested concurrently.
const CONCURRENCY: usize = 16;
/// The field of a consumer's row that has its id at the queue's leader. It is not sent to clients.
const CONSUMER_ID: &str = "consumer_id";

pub(crate) fn node_name(node: u32) -> String {
    format!("kontiki@node-{node}")
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum RowKind {
    Connections,
    Channels,
    Consumers,
    /// The number of channels and the number of consumers of each connection.
    Counts,
    /// One row about the node's process.
    Process,
}

/// A request to another node for its connections, channels or consumers. Nodes may run different
/// releases, so fields may only be added.
#[derive(Serialize, Deserialize)]
struct ClientQuery {
    rows: RowKind,
    /// If set, only this user's connections match.
    user: Option<String>,
    /// Conditions that each result must meet. Each is a JSON pointer and the string that must be
    /// found there.
    filter: Vec<(String, String)>,
    /// If set, the matching connections are closed with this reason.
    close: Option<String>,
}

pub(crate) async fn list(
    call: &RequestContext,
    rows: RowKind,
    filter: &[(&str, &str)],
) -> Vec<Value> {
    query_nodes(call, rows, filter, None).await
}

/// Lists consumers, and marks those that wait for a queue's single active consumer to leave.
pub(crate) async fn consumers_of(call: &RequestContext, filter: &[(&str, &str)]) -> Vec<Value> {
    let (mut rows, session) = (list(call, RowKind::Consumers, filter).await, &call.unrestricted());
    let mut queues: BTreeSet<String> = rows.iter().map(queue_of).collect();
    queues.retain(|it| session.queue_info(it).is_ok_and(|it| it.settings.single_active_consumer));
    let requests = stream::iter(queues).map(|queue: String| async move {
        let described = session.describe_queue(&queue).await;
        (queue, described.ok().and_then(|it| it.active_consumer))
    });
    let active: BTreeMap<String, Option<String>> =
        requests.buffer_unordered(CONCURRENCY).collect().await;
    for row in &mut rows {
        let active = active.get(&queue_of(row));
        let Some(row) = row.as_object_mut() else { continue };
        let id = row.remove(CONSUMER_ID).unwrap_or_default();
        let status = match active {
            None => "up",
            Some(Some(active)) if id == *active => "single_active",
            Some(_) => "waiting",
        };
        row.insert("active".to_owned(), (status != "waiting").into());
        row.insert("activity_status".to_owned(), status.into());
    }
    rows
}

/// Returns the name of a consumer's queue, with the prefix of its virtual host.
fn queue_of(row: &Value) -> String {
    let text = |name: &str| row["queue"][name].as_str().unwrap_or_default();
    host::native(text("vhost"), text("name")).into_owned()
}

/// Counts the consumers of all users by [`queue_of`].
pub(crate) async fn consumer_counts(
    call: &RequestContext,
    filter: &[(&str, &str)],
) -> BTreeMap<String, u32> {
    let filter = filter.iter().map(|(at, text)| ((*at).to_owned(), (*text).to_owned())).collect();
    let query = ClientQuery { rows: RowKind::Consumers, user: None, filter, close: None };
    let mut counts = BTreeMap::new();
    for row in query.send(call).await {
        *counts.entry(queue_of(&row)).or_insert(0) += 1;
    }
    counts
}

/// Closes the client connections that match `filter`, on all nodes, and returns their descriptions.
pub(crate) async fn close(call: &RequestContext, filter: (&str, &str)) -> Vec<Value> {
    let reason = call.reason.as_deref().unwrap_or("Closed via management plugin");
    let closed = query_nodes(call, RowKind::Connections, &[filter], Some(reason.to_owned())).await;
    for name in closed.iter().filter_map(|connection| connection["name"].as_str()) {
        call.session.audit_change("close_connection", "connection", name);
    }
    closed
}

async fn query_nodes(
    call: &RequestContext,
    rows: RowKind,
    filter: &[(&str, &str)],
    close: Option<String>,
) -> Vec<Value> {
    let required_tag = if close.is_some() { Tag::Administrator } else { Tag::Monitoring };
    let user = match call.session.client().user() {
        _ if call.has_tag(required_tag) => None,
        Some(user) => Some(user.to_owned()),
        None => return Vec::new(),
    };
    let filter = filter.iter().map(|(at, text)| ((*at).to_owned(), (*text).to_owned())).collect();
    ClientQuery { rows, user, filter, close }.send(call).await
}

/// Registers this node's handler for client queries.
pub(crate) fn register_handler(broker: &Broker, registry: Registry) {
    let node = node_name(broker.overview().observer.0);
    let (started, memory) = (Instant::now(), broker.memory());
    broker.set_gateway_responder(move |query| {
        let rows = match serde_json::from_slice::<ClientQuery>(query) {
            Ok(ClientQuery { rows: RowKind::Process, .. }) => {
                vec![process(&node, started, &memory).to_string()]
            }
            Ok(query) => query.execute(&registry, &node),
            Err(_) => Vec::new(),
        };
        format!("[{}]", rows.join(",")).into()
    });
}

fn process(node: &str, started: Instant, memory: &Memory) -> Value {
    // rabbitmqadmin fails on an uptime that exceeds 32 bits.
    let uptime_ms = u32::try_from(started.elapsed().as_millis()).unwrap_or(u32::MAX);
    json!({
        "name": node, "uptime": uptime_ms, "os_pid": std::process::id().to_string(),
        "processors": std::thread::available_parallelism().map_or(0, usize::from),
        "mem_used": memory.used(), "mem_limit": memory.limit(),
    })
}

impl ClientQuery {
    /// Sends the query to all nodes, and returns their rows sorted by name.
    async fn send(self, call: &RequestContext) -> Vec<Value> {
        let query = json!(self).to_string();
        let responses = Box::pin(call.broker.query_gateways(query.into())).await;
        let responses =
            responses.iter().filter_map(|one| serde_json::from_slice::<Vec<Value>>(one).ok());
        let mut all: Vec<Value> = responses.flatten().collect();
        all.sort_by(|one, other| one["name"].as_str().cmp(&other["name"].as_str()));
        all
    }

    /// Executes the query and returns each row as JSON.
    fn execute(&self, registry: &Registry, node: &str) -> Vec<String> {
        let mut all = Vec::new();
        let filter_at = |pointer: &str| self.filter.iter().find(|(at, _)| at == pointer);
        let candidates = match (self.rows, filter_at("/queue/vhost"), filter_at("/queue/name")) {
            (RowKind::Consumers, Some((_, vhost)), Some((_, queue))) => {
                registry.consuming(vhost, queue)
            }
            _ => registry.connections(),
        };
        for info in candidates {
            if self.user.as_ref().is_some_and(|user| *user != info.user) {
                continue;
            }
            let mut rows = match self.rows {
                RowKind::Connections => vec![connection(&info, node)],
                RowKind::Channels => channels(&info, node),
                RowKind::Consumers => consumers(&info, node),
                RowKind::Counts => {
                    let consumers: usize =
                        info.channels.values().map(|it| it.consumers.len()).sum();
                    vec![json!([info.channels.len(), consumers])]
                }
                RowKind::Process => Vec::new(),
            };
            rows.retain(|row| {
                self.filter.iter().all(|(at, text)| row.pointer(at).is_some_and(|it| it == text))
            });
            if let Some(reason) = self.close.as_ref().filter(|_| !rows.is_empty()) {
                registry.close(&info.name, reason);
            }
            all.extend(rows.iter().map(Value::to_string));
        }
        all
    }
}

fn connection(info: &ConnectionInfo, node: &str) -> Value {
    let properties = arguments(&info.client_properties);
    json!({
        "name": info.name, "node": node, "vhost": info.vhost, "user": info.user,
        "type": "network", "protocol": "AMQP 0-9-1", "auth_mechanism": info.mechanism,
        "state": if info.blocked { "blocked" } else { "running" },
        "peer_host": info.from.map(|it| it.ip()), "peer_port": info.from.map(|it| it.port()),
        "host": info.to.map(|it| it.ip()), "port": info.to.map(|it| it.port()),
        "ssl": info.is_encrypted,
        "connected_at": info.connected_ms, "timeout": info.heartbeat_s,
        "frame_max": info.frame_max, "channel_max": info.channel_max,
        "channels": info.channels.len(),
        "user_provided_name": properties.get("connection_name"), "client_properties": properties,
    })
}

fn channels(info: &ConnectionInfo, node: &str) -> Vec<Value> {
    let (host, port) = info.from.map(|from| (from.ip(), from.port())).unzip();
    let rows = info.channels.iter().map(|(number, channel)| {
        json!({
            "name": format!("{} ({number})", info.name), "number": number, "node": node,
            "vhost": info.vhost, "user": info.user, "state": "running",
            "connection_details": { "name": info.name, "peer_host": host, "peer_port": port },
            "confirm": channel.confirm, "transactional": channel.transactional,
            "prefetch_count": channel.prefetch, "global_prefetch_count": channel.global_prefetch,
            "messages_unacknowledged": channel.unacknowledged,
            "messages_unconfirmed": channel.unconfirmed, "consumer_count": channel.consumers.len(),
        })
    });
    rows.collect()
}

fn consumers(info: &ConnectionInfo, node: &str) -> Vec<Value> {
    let (host, port) = info.from.map(|from| (from.ip(), from.port())).unzip();
    let mut all = Vec::new();
    for (number, channel) in &info.channels {
        let details = json!({
            "name": format!("{} ({number})", info.name), "number": number, "node": node,
            "connection_name": info.name, "user": info.user, "peer_host": host, "peer_port": port,
        });
        all.extend(channel.consumers.iter().map(|(tag, consumer)| {
            json!({
                "consumer_tag": tag, "queue": { "name": consumer.queue, "vhost": info.vhost },
                "ack_required": consumer.ack_required, "exclusive": consumer.exclusive,
                "prefetch_count": consumer.prefetch, "arguments": arguments(&consumer.arguments),
                "channel_details": details, "consumer_timeout": consumer.timeout_ms,
                CONSUMER_ID: consumer.id,
            })
        }));
    }
    all
}
