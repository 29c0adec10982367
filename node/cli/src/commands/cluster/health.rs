//! `kontiki cluster health`: reports problems and how to fix them.

use std::io::ErrorKind;
use std::net::SocketAddr;

use clap::Args;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};
use tokio::net::TcpStream;

use super::poll::{self, PollStatus};
use crate::commands::CommandError;
use crate::commands::globals::ms;
use crate::commands::output::{self, format_duration, line};

/// Arguments of `cluster health`.
#[derive(Debug, Args)]
pub struct HealthArgs {
    /// Wait up to this long for the cluster to become healthy, such as 5min. An unfinished restore
    /// is reported, but not waited for
    #[arg(long, value_name = "DURATION", value_parser = ms::<u64>)]
    wait: Option<u64>,
    /// Also require at least this many nodes that are reachable and not being removed
    #[arg(long, value_name = "COUNT")]
    nodes: Option<usize>,
    /// Succeed at once if this address refuses connections, as that of a removed node does. For a
    /// hook that runs before the node stops
    #[arg(long, value_name = "ADDRESS:PORT")]
    unless_closed: Option<SocketAddr>,
}

pub(super) async fn run(admin: &Admin, args: HealthArgs, json: bool) -> Result<(), CommandError> {
    if let Some(address) = args.unless_closed
        && TcpStream::connect(address)
            .await
            .is_err_and(|it| it.kind() == ErrorKind::ConnectionRefused)
    {
        output::notice(&format!("{address} is closed, so the cluster was not checked"));
        return Ok(());
    }
    let nodes = args.nodes.unwrap_or(0);
    if let Some(wait_ms) = args.wait {
        let result =
            poll::until(admin, wait_ms, json, |cluster| match unhealthy_reason(cluster, nodes) {
                None => PollStatus::Done,
                Some(reason) => PollStatus::Pending(reason),
            });
        return print_health(&result.await?, nodes, json);
    }
    let cluster = admin.describe_cluster(v1::DescribeClusterRequest {}).await?;
    print_health(&cluster, nodes, json)?;
    match unhealthy_reason(&cluster, nodes) {
        None if is_restoring(&cluster) => Err(CommandError::conflict("the restore is unfinished")),
        None => Ok(()),
        Some(_) => Err(CommandError::conflict("the cluster is not healthy")),
    }
}

/// `--wait` ignores this, because scripts use it before they resume a restore or restart a node.
fn is_restoring(cluster: &v1::DescribeClusterResponse) -> bool {
    cluster.health.iter().flat_map(|health| &health.problems).any(|it| it.kind == "restoring")
}

/// Returns a message if fewer than `nodes` nodes are active and reachable.
fn node_shortage(cluster: &v1::DescribeClusterResponse, nodes: usize) -> Option<String> {
    let is_available =
        |node: &&v1::NodeDescription| node.reachable && node.state() == v1::NodeState::Active;
    let available = cluster.nodes.iter().filter(is_available).count();
    (available < nodes)
        .then(|| format!("only {available} of {nodes} nodes are active and reachable"))
}

/// Returns a one-line reason why the cluster is unhealthy, or `None` if it is healthy.
fn unhealthy_reason(cluster: &v1::DescribeClusterResponse, nodes: usize) -> Option<String> {
    let Some(health) = &cluster.health else {
        return Some(format!("node {} has not reported its health", cluster.answered_by));
    };
    if let Some(reason) = node_shortage(cluster, nodes) {
        return Some(reason);
    }
    if health.whole {
        return None;
    }
    let texts: Vec<&str> = health.problems.iter().map(|problem| problem.text.as_str()).collect();
    if texts.is_empty() {
        return Some("the cluster is bootstrapping".to_owned());
    }
    Some(texts.join("; "))
}

fn print_health(
    cluster: &v1::DescribeClusterResponse,
    nodes: usize,
    json: bool,
) -> Result<(), CommandError> {
    let is_healthy = unhealthy_reason(cluster, nodes).is_none() && !is_restoring(cluster);
    if json {
        return output::json(&json!({
            "healthy": is_healthy,
            "answered_by": cluster.answered_by,
            "problems": problems_json(cluster),
        }));
    }
    if is_healthy {
        let (shards, node) = (cluster.shards.len(), cluster.answered_by);
        let condition = "have a leader and all their replicas";
        line(&format!("healthy: all {shards} shards {condition} (reported by node {node})"))?;
    } else {
        let reason =
            node_shortage(cluster, nodes).map_or_else(String::new, |reason| format!(": {reason}"));
        line(&format!("NOT HEALTHY (reported by node {}){reason}", cluster.answered_by))?;
    }
    print_problems(cluster)
}

/// Prints each of the cluster's problems with its suggested fix.
pub(super) fn print_problems(cluster: &v1::DescribeClusterResponse) -> Result<(), CommandError> {
    let Some(health) = &cluster.health else { return Ok(()) };
    for problem in &health.problems {
        let age = format_duration(health.time_ms - problem.since_ms);
        let severity = severity(problem.severity());
        line("")?;
        line(&format!("{severity}: {} (for {age})", problem.text))?;
        line(&format!("  {}", problem.advice))?;
    }
    Ok(())
}

pub(super) fn problems_json(cluster: &v1::DescribeClusterResponse) -> Value {
    let problems = cluster.health.iter().flat_map(|health| &health.problems);
    let problem = |problem: &v1::Problem| {
        json!({
            "severity": severity(problem.severity()),
            "kind": problem.kind,
            "text": problem.text,
            "advice": problem.advice,
            "since_ms": problem.since_ms,
            "nodes": problem.nodes,
            "shards": problem.shards,
        })
    };
    problems.map(problem).collect()
}

fn severity(severity: v1::Severity) -> &'static str {
    match severity {
        v1::Severity::Critical => "critical",
        v1::Severity::Warning => "warning",
        v1::Severity::Notice | v1::Severity::Unspecified => "notice",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described_cluster(whole: bool, reachable: [bool; 3]) -> v1::DescribeClusterResponse {
        let node = |reachable| v1::NodeDescription {
            reachable,
            state: v1::NodeState::Active.into(),
            ..Default::default()
        };
        let text = "node 2 can't be reached".to_owned();
        let problem = v1::Problem { text, ..Default::default() };
        let problems = if whole { Vec::new() } else { vec![problem] };
        let health = Some(v1::ClusterHealth { whole, problems, time_ms: 0 });
        v1::DescribeClusterResponse {
            health,
            nodes: reachable.map(node).to_vec(),
            ..Default::default()
        }
    }

    #[test]
    fn healthy_requires_all_replicas_and_enough_nodes() {
        assert_eq!(unhealthy_reason(&described_cluster(true, [true; 3]), 3), None);
        assert_eq!(unhealthy_reason(&described_cluster(true, [true, true, false]), 0), None);
        let reason = unhealthy_reason(&described_cluster(true, [true, true, false]), 3);
        assert_eq!(reason.as_deref(), Some("only 2 of 3 nodes are active and reachable"));
        let reason = unhealthy_reason(&described_cluster(false, [true; 3]), 3);
        assert_eq!(reason.as_deref(), Some("node 2 can't be reached"));
        assert!(unhealthy_reason(&v1::DescribeClusterResponse::default(), 0).is_some());
    }
}
