//! `kontiki cluster autopilot`: sets the autopilot's mode, or shows it with the replica moves.

use clap::ValueEnum;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};

use super::describe::copy_progress;
use crate::commands::CommandError;
use crate::commands::output::{self, line, list};

/// The autopilot's mode.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum Mode {
    /// Pause: only rebuild lost replicas, and drain nodes that are being removed
    Off,
    /// Also replace the replicas of nodes that stay down, and add missing replicas
    Repair,
    /// Also separate racks, relieve full disks and fill new nodes
    Balance,
}

pub(super) async fn run(admin: &Admin, mode: Option<Mode>, json: bool) -> Result<(), CommandError> {
    let mode = match mode {
        Some(Mode::Off) => v1::AutopilotMode::Off,
        Some(Mode::Repair) => v1::AutopilotMode::Repair,
        Some(Mode::Balance) => v1::AutopilotMode::Balance,
        None => return show(admin, json).await,
    };
    let mut request = v1::SetAutopilotRequest::default();
    request.set_mode(mode);
    admin.set_autopilot(request).await?;
    let text = format!("Set the autopilot to {}; running moves continue", mode_name(mode));
    super::print_result(json, &text, || json!({ "autopilot": mode_name(mode) }))
}

async fn show(admin: &Admin, json: bool) -> Result<(), CommandError> {
    let cluster = admin.describe_cluster(v1::DescribeClusterRequest {}).await?;
    if json {
        let mode = mode_name(cluster.autopilot());
        return output::json(&json!({ "autopilot": mode, "moves": moves_json(&cluster) }));
    }
    print(&cluster)
}

/// Returns the name of a mode. A release without an autopilot behaves like `off`.
pub(super) fn mode_name(mode: v1::AutopilotMode) -> String {
    let mode = if mode == v1::AutopilotMode::Unspecified { v1::AutopilotMode::Off } else { mode };
    mode.as_str_name().trim_start_matches("AUTOPILOT_MODE_").to_lowercase()
}

/// Prints the mode, the pinned shards and the moves.
pub(super) fn print(cluster: &v1::DescribeClusterResponse) -> Result<(), CommandError> {
    line(&format!("autopilot: {}", mode_name(cluster.autopilot())))?;
    let pinned = Vec::from_iter(cluster.shards.iter().filter(|it| it.pinned).map(|it| it.shard));
    if !pinned.is_empty() {
        line(&format!("pinned shards, until the next rebalance: {}", list(&pinned)))?;
    }
    if cluster.moves.is_empty() {
        return Ok(());
    }
    let row = |it: &v1::ShardMove| {
        let (from, to) = (list(&it.from_nodes), list(&it.to_nodes));
        vec![
            format!("shard {}", it.shard),
            from,
            to,
            it.reason.replace('_', " "),
            status(cluster, it),
        ]
    };
    let rows = Vec::from_iter(cluster.moves.iter().map(row));
    output::table(&["MOVE", "FROM", "TO", "REASON", "STATUS"], &rows)
}

fn status(cluster: &v1::DescribeClusterResponse, one: &v1::ShardMove) -> String {
    if !one.waits_for.is_empty() {
        let prefix = if one.blocked { "BLOCKED: " } else { "" };
        return format!("{prefix}waits for {}", one.waits_for);
    }
    let shard = cluster.shards.iter().find(|shard| shard.shard == one.shard);
    let copies = shard.into_iter().flat_map(|it| &it.health).flat_map(|health| &health.copies);
    let copies = copies.filter(|copy| one.to_nodes.contains(&copy.node_id));
    let progress = Vec::from_iter(copies.map(copy_progress));
    if progress.is_empty() { "catching up from the log".to_owned() } else { progress.join(", ") }
}

pub(super) fn moves_json(cluster: &v1::DescribeClusterResponse) -> Value {
    let document = |it: &v1::ShardMove| {
        json!({
            "shard": it.shard,
            "from": it.from_nodes,
            "to": it.to_nodes,
            "reason": it.reason,
            "started": it.started,
            "blocked": it.blocked,
            "status": status(cluster, it),
        })
    };
    cluster.moves.iter().map(document).collect()
}
