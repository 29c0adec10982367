//! Deletes unused groups after the retention period, unless they are permanent, and the offsets of
//! deleted topics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::Error;
use kontiki_raft::Shard;
use kontiki_state::group::{Command, CommittedOffset, OFFSETS_MAX, Reply, TopicPartition, read};
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::Groups;
use crate::coordinator::GroupKind;
use crate::recent::used_ms;

/// Number of groups to scan before yielding to other tasks.
const PAGE: usize = 100;
/// How often this node looks for shards whose consumer groups are due to be checked for expiry.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// At most this many consumer groups are checked for expiry per `timers.expiry_check_ms`, on
/// average. With more groups, each is checked less often.
const GROUPS_PER_CHECK: usize = 1_000;

/// Periodically deletes expired consumer groups and offsets in the shards that this node leads.
/// Never returns.
pub(crate) async fn run(groups: &Arc<Groups>) {
    let interval = Duration::from_millis(groups.node.options.timers.expiry_check_ms);
    // The term and the time of each shard's last scan.
    let mut scanned: BTreeMap<ShardId, Option<(u64, Instant)>> = BTreeMap::new();
    loop {
        let led = groups.node.led_shards();
        groups.recent.retain(|id| led.iter().any(|shard| shard.id() == id));
        let checks = groups.recent.count().div_ceil(GROUPS_PER_CHECK).max(1);
        let pause = interval.saturating_mul(u32::try_from(checks).unwrap_or(u32::MAX));
        let previous = &scanned;
        let scans = groups.node.for_each_led_shard(|shard| async move {
            let term = shard.role().term;
            let last =
                previous.get(&shard.id()).copied().flatten().filter(|(known, _)| *known == term);
            if last.is_some_and(|(_, at)| at.elapsed() < pause) {
                return last;
            }
            if let Err(error) = scan(groups, &shard).await {
                // Do not record this scan as done, so that it is retried soon. Consumer lag metrics
                // are incomplete until one succeeds.
                tracing::debug!(shard = %shard.id(), %error, "group maintenance scan failed");
                return last;
            }
            if last.is_none() {
                groups.lags.refresh.notify_one();
            }
            Some((term, Instant::now()))
        });
        scanned = scans.await;
        tokio::time::sleep(interval.min(POLL_INTERVAL)).await;
    }
}

/// Scans all groups of a shard, and deletes expired groups and the offsets of deleted topics.
async fn scan(groups: &Arc<Groups>, shard: &Shard) -> Result<(), Error> {
    let (mut after, mut count) = (String::new(), 0_usize);
    loop {
        let (view, space) = shard.view();
        let found = read::groups(view.as_ref(), space, &after, PAGE)?;
        let is_last = found.len() < PAGE;
        for (name, head) in found {
            let committed = read::all_committed(view.as_ref(), space, &name)?;
            let used_ms = used_ms(&head, &committed);
            let expires_ms = used_ms.saturating_add(groups.node.options.groups.retention_ms);
            // As in Kafka, a share group never expires.
            let is_expired = head.members == 0
                && head.kind != GroupKind::Share
                && expires_ms <= groups.node.time_ms()
                && !committed.iter().any(|(_, offset)| offset.is_permanent)
                && !committed.iter().any(|(at, _)| is_in_grace(groups, at))
                && read::pending(view.as_ref(), space, &name, None)?.is_empty();
            let command = match is_expired {
                // A transaction may stage offsets before this is applied. `Delete` would drop them.
                true => {
                    Some(Command::Expire { group: name.clone(), version: head.version, used_ms })
                }
                false => cleanup_command(groups, name.clone(), head.version, &committed),
            };
            if head.members > 0 {
                // Start the group's coordinator, so that dead members time out even if none of the
                // members contacts this node.
                groups.ensure_task(shard, &name);
            } else if is_expired {
                groups.recent.remove(shard.id(), &name);
            } else {
                groups.recent.record_use(shard.id(), &name, used_ms);
            }
            if let Some(command) = command {
                let deadline = groups.node.default_deadline();
                // This is safe even if the consumer group has changed since it was read: the
                // command then does nothing.
                let reply = groups.node.call_group(shard.id(), command, deadline).await?;
                groups.metrics.expired.inc_by((reply == Reply::Done { version: 0 }).into());
            }
            count += usize::from(!is_expired);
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

/// Whether a partition may be in a grace period. This node may not know a restored topic yet.
fn is_in_grace(groups: &Groups, at: &TopicPartition) -> bool {
    let now_ms = groups.node.time_ms();
    groups.node.catalog.read(|catalog| match catalog.topic(at.topic) {
        _ if catalog.is_restoring() => true,
        Some(topic) => topic.overrides.grace.is_some_and(|grace| now_ms < grace.until_ms),
        None => at.topic >= catalog.next_topic(),
    })
}

/// Returns the command that deletes a group's offsets in deleted topics, if it has any.
fn cleanup_command(
    groups: &Groups,
    group: String,
    version: u64,
    committed: &[(TopicPartition, CommittedOffset)],
) -> Option<Command> {
    let is_deleted = |at: &TopicPartition| {
        groups.node.catalog.read(|catalog| {
            // A topic that is missing from the catalog was deleted only if its id is below
            // `next_topic`. Otherwise it is too new for this node to know.
            let is_known = catalog.topic(at.topic).is_some_and(|topic| topic.is_active());
            !is_known && at.topic < catalog.next_topic()
        })
    };
    let deleted = committed.iter().map(|(at, _)| *at).filter(is_deleted).take(OFFSETS_MAX);
    let partitions: Vec<TopicPartition> = deleted.collect();
    (!partitions.is_empty()).then_some(Command::DeleteOffsets { group, version, partitions })
}
