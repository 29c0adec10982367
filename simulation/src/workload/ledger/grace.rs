//! Data that expires soon after a backup. `messages_conserved` requires that the restored cluster
//! still has it at the end, because a grace period is longer than a run.

use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_client::v1;

use super::{Ledger, retry};
use crate::history::{LedgerCall, OpResponse};

const QUEUE: &str = "expiring";
const TOPIC: &str = "expiring-log";
const AGE_MS: u64 = 3_000;
/// The time after a restore within which the data would be deleted without a grace period.
pub(super) const EXPIRY_WAIT: Duration = Duration::from_millis(AGE_MS + 1_000);

/// Writes one message and one record.
pub(super) async fn write(ledger: &mut Ledger) -> Result<(), String> {
    let (admin, if_not_exists) = (ledger.context.client.admin(), true);
    let mut queue = v1::CreateQueueRequest { if_not_exists, ..Default::default() };
    let mut topic = v1::CreateTopicRequest { if_not_exists, partitions: 1, ..Default::default() };
    (queue.queue, topic.topic) = (QUEUE.to_owned(), TOPIC.to_owned());
    queue.settings.insert("time_to_live_ms".to_owned(), AGE_MS.to_string());
    topic.settings.insert("retention_ms".to_owned(), AGE_MS.to_string());
    retry(QUEUE, async || admin.create_queue(queue.clone()).await).await?;
    retry(TOPIC, async || admin.create_topic(topic.clone()).await).await?;
    let (node, batch) = (ledger.any_node(), ledger.batch(1, 100));
    ledger.send(node, QUEUE, batch).await;
    if let Some(producer) = ledger.init_producer(node).await {
        ledger.append(node, TOPIC, producer, 0).await;
    }
    Ok(())
}

/// Whether both are known to be stored still. After a backup, that proves that it has them.
pub(super) async fn is_present(ledger: &Ledger) -> bool {
    let request = v1::DescribeTopicRequest { topic: TOPIC.to_owned() };
    let topic = ledger.context.client.admin().describe_topic(request).await;
    topic.is_ok_and(|it| it.partitions.iter().any(|partition| partition.bytes > 0))
        && ledger.peek(QUEUE).await.is_ok_and(|messages| !messages.is_empty())
}

/// Records what is left, and whether its deletion was allowed.
pub(super) async fn list(ledger: &Ledger, is_backed_up: bool) -> Result<(), String> {
    ledger.list(QUEUE, &BTreeSet::new()).await?;
    ledger.list_topic(TOPIC).await?;
    let admin = ledger.context.client.admin();
    let grace = admin.describe_grace(v1::DescribeGraceRequest::default()).await;
    if !is_backed_up || !grace.is_ok_and(|it| it.low_disk_node_id.is_none()) {
        for queue in [QUEUE, TOPIC].map(str::to_owned) {
            ledger.record(LedgerCall::Delete { queue }, OpResponse::Done).await;
        }
    }
    Ok(())
}
