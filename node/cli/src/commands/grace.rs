//! `kontiki grace`: the period in which restored or promoted data does not expire.

use clap::{Args, Subcommand};
use kontiki_archive::grace;
use kontiki_client::Admin;
use kontiki_client::v1::change_grace_request::Change;
use kontiki_client::v1::{ChangeGraceRequest, GracePeriod};
use serde_json::json;

use super::{CommandError, Globals, output};

/// Subcommands of `kontiki grace`.
#[derive(Debug, Subcommand)]
pub enum GraceCommand {
    /// Show when the grace period ends, and what is deleted then
    Show,
    /// End the grace period, so that retention and expiry apply within seconds
    End(Selection),
    /// Let a queue deliver its restored messages until the period ends, even if they have expired
    Deliver {
        /// Queue name
        queue: String,
    },
}

/// Arguments of `kontiki grace end`.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct Selection {
    /// End the period of this topic or event store
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// End the period of this queue
    #[arg(long, value_name = "NAME")]
    queue: Option<String>,
    /// End the periods of all topics, queues and event stores
    #[arg(long)]
    all: bool,
}

/// Runs a `kontiki grace` subcommand.
pub(super) async fn run(command: GraceCommand, globals: &Globals) -> Result<(), CommandError> {
    let (admin, mut request) = (globals.client()?.admin(), ChangeGraceRequest::default());
    let (text, document) = match command {
        GraceCommand::Show => return show(&admin, globals).await,
        GraceCommand::End(Selection { topic, queue, all }) => {
            let name = topic.as_deref().or(queue.as_deref()).unwrap_or("all topics and queues");
            let text = format!("Ended the grace period of {name}");
            let named = topic.map(Change::EndTopic).or(queue.map(Change::EndQueue));
            request.change = named.or(Some(Change::EndAll(all)));
            (text, json!({ "ended": true }))
        }
        GraceCommand::Deliver { queue } => {
            let text = format!("Queue {queue} delivers expired messages until its period ends");
            request.change = Some(Change::DeliverExpired(queue));
            (text, json!({ "delivers_expired": true }))
        }
    };
    admin.change_grace(request).await?;
    if globals.is_json() { output::json(&document) } else { output::line(&text) }
}

async fn show(admin: &Admin, globals: &Globals) -> Result<(), CommandError> {
    let all = grace::describe(admin).await?;
    if !globals.is_json() {
        return grace::notice(&all, usize::MAX).iter().try_for_each(|line| output::line(line));
    }
    let period = |it: &GracePeriod| {
        json!({
            "name": it.name,
            "kind": it.kind,
            "until_ms": it.until_ms,
            "expiring": it.expiring,
            "also": it.also,
            "delivers_expired": it.delivers_expired,
        })
    };
    output::json(&json!({
        "until_ms": all.until_ms,
        "low_disk_node_id": all.low_disk_node_id,
        "periods": Vec::from_iter(all.periods.iter().map(period)),
    }))
}
