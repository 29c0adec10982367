//! Tells how much the queues and topics that a plan deletes hold.

use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_broker::Session;

use crate::edit::Object as _;
use crate::{Change, Definition};

/// Number of objects that are described concurrently.
const CONCURRENCY: usize = 16;
/// The plan omits the counts that take longer, so that an unavailable shard does not block it.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn describe(session: &Session, changes: &mut [Change]) {
    let all = async {
        let mut running = FuturesUnordered::new();
        for Change { index, definition, report, .. } in changes {
            if index.is_none() {
                running.push(async { report.differences.extend(count(session, definition).await) });
            }
            if running.len() == CONCURRENCY {
                running.next().await;
            }
        }
        while running.next().await.is_some() {}
    };
    let _ = tokio::time::timeout(TIMEOUT, all).await;
}

async fn count(session: &Session, definition: &Definition) -> Option<String> {
    if let Definition::Queue(queue) = definition {
        let it = session.describe_queue(&queue.name()).await.ok()?.counts;
        let messages = it.available + it.leased + it.scheduled + it.moving + it.kept;
        return Some(match it.held {
            0 => format!("messages: {messages}"),
            held => format!("messages: {messages}, and {held} that a grace period holds"),
        });
    }
    let Definition::Topic(topic) = definition else { return None };
    let partitions = session.describe_topic(&topic.name()).await.ok()?.partitions;
    let sizes = partitions.iter().map(|partition| partition.size);
    let counts = sizes.map(|size| size.map(|it| it.records));
    // Compaction and transactions leave offsets without a record.
    Some(format!("records: up to {}", counts.sum::<Option<u64>>()?))
}
