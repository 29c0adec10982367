//! Groups that nobody uses any more are forgotten, and offsets of topics that are deleted.

use std::sync::Arc;
use std::time::Duration;

use kontiki_domain::group::{Command, Committed, Head, OFFSETS_MAX, TopicPartition, read};
use kontiki_raft::Shard;
use kontiki_shards::{Error, leads};
use tokio::time::Instant;

use crate::Groups;

/// Groups looked at in one step.
const PAGE: usize = 100;
/// Looking takes a fiftieth of a core at most.
const REST: u32 = 50;

/// Ends never.
pub(crate) async fn run(groups: &Arc<Groups>) {
    let every = Duration::from_millis(groups.node.options.timers.expiry_check_ms);
    loop {
        let begun = Instant::now();
        for shard in groups.node.led() {
            let mut after = String::new();
            while leads(&shard) {
                match page(groups, &shard, &after).await {
                    Ok(Some(last)) => after = last,
                    Ok(None) => break,
                    Err(error) => {
                        tracing::debug!(shard = %shard.id(), %error, "groups are kept for now");
                        break;
                    }
                }
                tokio::task::yield_now().await;
            }
        }
        tokio::time::sleep(every.max(begun.elapsed() * REST)).await;
    }
}

/// Looks at some groups; the last one, if there may be more.
async fn page(groups: &Arc<Groups>, shard: &Shard, after: &str) -> Result<Option<String>, Error> {
    let (view, space) = shard.view();
    let found = read::groups(view.as_ref(), space, after, PAGE)?;
    let last = found.last().map(|(name, _)| name.clone()).filter(|_| found.len() == PAGE);
    for (name, head) in found {
        // Members that died with the former coordinator never ask this one.
        if head.members > 0 {
            groups.wake(shard, &name);
        }
        let committed = read::all_committed(view.as_ref(), space, &name)?;
        if let Some(command) = due(groups, name, &head, &committed) {
            let deadline = groups.node.default_deadline();
            let is_end = matches!(command, Command::Delete { .. });
            // Where somebody has changed it since, nothing happens.
            groups.node.ask_group(shard.id(), command, deadline).await?;
            groups.metrics.forgotten.inc_by(is_end.into());
        }
    }
    Ok(last)
}

fn due(
    groups: &Groups,
    group: String,
    head: &Head,
    committed: &[(TopicPartition, Committed)],
) -> Option<Command> {
    let (node, version) = (&groups.node, head.version);
    let used_ms = committed.iter().map(|(_, one)| one.committed_ms).chain([head.saved_ms]).max()?;
    let kept_until = used_ms.saturating_add(node.options.groups.retention_ms);
    if head.members == 0 && kept_until <= node.time_ms() {
        return Some(Command::Delete { group, version });
    }
    let is_gone = |at: &TopicPartition| {
        node.catalog.look(|catalog| {
            // A copy that lags behind doesn't know new topics yet: their ids are higher.
            let is_known = catalog.topic(at.topic).is_some_and(|topic| topic.is_active());
            !is_known && at.topic < catalog.next_topic()
        })
    };
    let gone = committed.iter().map(|(at, _)| *at).filter(is_gone).take(OFFSETS_MAX);
    let partitions: Vec<TopicPartition> = gone.collect();
    (!partitions.is_empty()).then_some(Command::Forget { group, version, partitions })
}
