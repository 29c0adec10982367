//! Node endpoints.

use serde_json::{Value, json};

use crate::call::{RequestContext, Tag};
use crate::clients::{self, RowKind, node_name};
use crate::cluster::RABBITMQ_VERSION;
use crate::fields::merged;
use crate::health;
use crate::response::Result;

/// The RabbitMQ plugins whose features are built in.
const PLUGINS: [&str; 4] = [
    "rabbitmq_consistent_hash_exchange",
    "rabbitmq_delayed_message_exchange",
    "rabbitmq_management",
    "rabbitmq_random_exchange",
];

/// The parts of an Erlang node's memory. Tools require all of them.
const MEMORY_PARTS: &str = "allocated_unused atom binary code connection_channels connection_other \
    connection_readers connection_writers metadata_store metadata_store_ets metrics mgmt_db mnesia \
    msg_index other_ets other_proc other_system plugins queue_procs quorum_ets quorum_queue_procs \
    quorum_queue_dlx_procs reserved_unallocated stream_queue_coordinator_procs stream_queue_procs \
    stream_queue_replica_reader_procs";

/// Returns the memory breakdown of a row of [`list`]. Only its total is known.
pub(crate) fn memory(node: &Value) -> Value {
    let used = node["mem_used"].as_u64().unwrap_or(0);
    let total = json!({ "rss": used, "allocated": used, "erlang": used });
    let parts: Value = MEMORY_PARTS.split(' ').map(|name| (name, 0)).collect();
    json!({ "memory": merged(parts, json!({ "strategy": "rss", "total": total })) })
}

pub(crate) async fn list(call: &RequestContext) -> Result<Vec<Value>> {
    call.require_tag(Tag::Monitoring)?;
    let processes = clients::list(call, RowKind::Process, &[]).await;
    let cluster = call.broker.overview();
    let rows = cluster.nodes.iter().filter(|node| !node.is_removed()).map(|node| {
        let name = node_name(node.node.0);
        let process = processes.iter().find(|process| process["name"] == name);
        // Tools require every number, so those that are unknown or specific to Erlang are 0.
        let row = json!({
            "name": name, "type": "disc", "running": node.reachable,
            "being_drained": node.is_leaving(), "partitions": [], "mem_alarm": false,
            "disk_free": node.disk.map(|disk| disk.free_bytes),
            "disk_free_alarm": health::has_alarm(node), "disk_free_limit": 0,
            "rabbitmq_version": RABBITMQ_VERSION, "enabled_plugins": PLUGINS, "applications": [],
            "rates_mode": "basic", "uptime": 0, "os_pid": "0", "processors": 0, "mem_limit": 0,
            "run_queue": 0, "fd_total": 0, "proc_total": 0,
        });
        merged(row, process.cloned().unwrap_or_default())
    });
    Ok(rows.collect())
}
