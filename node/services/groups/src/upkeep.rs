//! Deletes unused groups after the retention period, and the offsets of deleted topics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::Shard;
use kontiki_shards::{Error, leads};
use kontiki_state::group::{Command, Committed, Head, OFFSETS_MAX, TopicPartition, read};
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::Groups;
use crate::recent::used_ms;

/// Number of groups to scan before yielding to other tasks.
const PAGE: usize = 100;
/// Maximum delay before a shard is scanned after this node becomes its leader.
const POLL: Duration = Duration::from_secs(5);
/// Number of groups scanned per `timers.expiry_check_ms`. With more groups, scans run less often,
/// so that their cost stays constant.
const GROUPS_PER_CHECK: usize = 1_000;

/// Scans the shards that this node leads periodically. Never returns.
pub(crate) async fn run(groups: &Arc<Groups>) {
    let every = Duration::from_millis(groups.node.options.timers.expiry_check_ms);
    // The term and the time of each shard's last scan.
    let mut scanned: BTreeMap<ShardId, (u64, Instant)> = BTreeMap::new();
    loop {
        let led = groups.node.led();
        let is_led = |id: ShardId| led.iter().any(|shard| shard.id() == id);
        scanned.retain(|id, _| is_led(*id));
        groups.recent.retain(is_led);
        let checks = groups.recent.count().div_ceil(GROUPS_PER_CHECK).max(1);
        let pause = every.saturating_mul(u32::try_from(checks).unwrap_or(u32::MAX));
        for shard in &led {
            let term = shard.role().term;
            let last = scanned.get(&shard.id()).copied().filter(|(known, _)| *known == term);
            if last.is_some_and(|(_, at)| at.elapsed() < pause) {
                continue;
            }
            if let Err(error) = scan(groups, shard).await {
                // Retry soon: until a scan completes, the lag metrics miss the groups after the
                // error.
                tracing::debug!(shard = %shard.id(), %error, "group maintenance scan failed");
                continue;
            }
            scanned.insert(shard.id(), (term, Instant::now()));
            if last.is_none() {
                groups.lags.refresh.notify_one();
            }
        }
        tokio::time::sleep(every.min(POLL)).await;
    }
}

/// Scans all groups of a shard, and deletes expired groups and the offsets of deleted topics.
async fn scan(groups: &Arc<Groups>, shard: &Shard) -> Result<(), Error> {
    let (mut after, mut count) = (String::new(), 0_usize);
    while leads(shard) {
        let (view, space) = shard.view();
        let found = read::groups(view.as_ref(), space, &after, PAGE)?;
        let is_last = found.len() < PAGE;
        for (name, head) in found {
            let committed = read::all_committed(view.as_ref(), space, &name)?;
            let command = due(groups, name.clone(), &head, &committed);
            let is_end = matches!(command, Some(Command::Delete { .. }));
            if head.members > 0 {
                // Start the task, so that members that died with the previous coordinator time out.
                groups.wake(shard, &name);
            } else if is_end {
                groups.recent.remove(shard.id(), &name);
            } else {
                groups.recent.record_use(shard.id(), &name, used_ms(&head, &committed));
            }
            if let Some(command) = command {
                let deadline = groups.node.default_deadline();
                // The command has no effect if the group has changed since it was read.
                groups.node.ask_group(shard.id(), command, deadline).await?;
                groups.metrics.forgotten.inc_by(is_end.into());
            }
            count += usize::from(!is_end);
            after = name;
        }
        if is_last {
            groups.recent.update_count(shard.id(), |_| count);
            break;
        }
        tokio::task::yield_now().await;
    }
    Ok(())
}

fn due(
    groups: &Groups,
    group: String,
    head: &Head,
    committed: &[(TopicPartition, Committed)],
) -> Option<Command> {
    let (node, version) = (&groups.node, head.version);
    let kept_until = used_ms(head, committed).saturating_add(node.options.groups.retention_ms);
    if head.members == 0 && kept_until <= node.time_ms() {
        return Some(Command::Delete { group, version });
    }
    let is_gone = |at: &TopicPartition| {
        node.catalog.look(|catalog| {
            // A lagging catalog copy lacks new topics, whose ids are higher; they are not deleted.
            let is_known = catalog.topic(at.topic).is_some_and(|topic| topic.is_active());
            !is_known && at.topic < catalog.next_topic()
        })
    };
    let gone = committed.iter().map(|(at, _)| *at).filter(is_gone).take(OFFSETS_MAX);
    let partitions: Vec<TopicPartition> = gone.collect();
    (!partitions.is_empty()).then_some(Command::Forget { group, version, partitions })
}
