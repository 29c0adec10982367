//! `kontiki cluster add-shards`: adds shards to a running cluster.

use clap::{ArgGroup, Args, value_parser};
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};

use crate::commands::CommandError;
use crate::commands::output::{self, line, list};

/// Arguments of `cluster add-shards`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("count").required(true)))]
pub struct AddShardsArgs {
    /// Number of shards that the cluster should have, excluding the catalog
    #[arg(long, value_name = "N", group = "count", value_parser = value_parser!(u32).range(1..))]
    total: Option<u32>,
    /// Minimum number of shards per active node, such as 2; succeeds if there are already more
    #[arg(long, value_name = "N", group = "count", value_parser = value_parser!(u32).range(1..))]
    per_node: Option<u32>,
    /// Show the planned shards without adding them
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(
    admin: &Admin,
    args: AddShardsArgs,
    json: bool,
) -> Result<(), CommandError> {
    let AddShardsArgs { total, per_node, dry_run } = args;
    let mut request = v1::AddShardsRequest::default();
    (request.total, request.per_node) = (total.unwrap_or(0), per_node.unwrap_or(0));
    request.dry_run = dry_run;
    let v1::AddShardsResponse { total, shards, .. } = admin.add_shards(request).await?;
    if json {
        let added = shards.iter().map(|one| json!({ "shard": one.shard, "nodes": one.nodes }));
        let added: Value = added.collect();
        return output::json(&json!({ "dry_run": dry_run, "total": total, "added": added }));
    }
    if !shards.is_empty() {
        line(if dry_run { "Would add:" } else { "Added:" })?;
        let row = |one: &v1::AddedShard| vec![one.shard.to_string(), list(&one.nodes)];
        output::table(&["SHARD", "NODES"], &shards.iter().map(row).collect::<Vec<_>>())?;
    }
    let verb = if dry_run { "would have" } else { "has" };
    line(&format!("The cluster {verb} {total} {}", if total == 1 { "shard" } else { "shards" }))
}
