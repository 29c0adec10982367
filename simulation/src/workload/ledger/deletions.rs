//! Rejects many messages, and deletes their queue while they are in transit to the dead-letter
//! queue.

use std::collections::BTreeSet;

use kontiki_client::v1;
use rand::Rng as _;
use tonic::transport::Channel;
use v1::queue_client::QueueClient;

use super::{Context, Ledger, Settlement};
use crate::history::{LedgerCall, OpResponse};

const DEAD_LETTERS: &str = "deleted-dead";

/// With `is_blocked`, the dead-letter queue is missing until the end, so that every deletion finds
/// messages in transit. The run must then be shorter than the timeout for a missing target.
pub(in crate::workload) async fn run(context: Context, is_blocked: bool) -> Result<(), String> {
    let mut ledger = Ledger::new(context);
    if !is_blocked {
        ledger.create(DEAD_LETTERS, None, None).await?;
    }
    let mut rejected = BTreeSet::new();
    for round in 0_u32.. {
        if ledger.context.stopped() {
            break;
        }
        let (queue, node) = (format!("deleted-{round}"), ledger.any_node());
        ledger.create(&queue, None, Some(DEAD_LETTERS)).await?;
        // Sometimes send so many messages that dead-lettering them takes several Raft commands.
        let count_max = if ledger.context.rng.random_bool(0.15) { 600 } else { 20 };
        let count = ledger.context.rng.random_range(count_max / 2..count_max);
        let batch = ledger.batch(count, 0);
        ledger.send(node, &queue, batch).await;
        let leases = ledger.receive(node, &queue, 1_000).await.unwrap_or_default();
        rejected.extend(ledger.settle(node, &queue, &leases, Settlement::Reject).await);
        let request = v1::DeleteQueueRequest { queue: queue.clone() };
        let delete = async |channel: Channel| QueueClient::new(channel).delete_queue(request).await;
        let work =
            async { ledger.context.direct.call(node, delete).await.map(|_| OpResponse::Done) };
        if ledger.op(LedgerCall::Delete { queue: queue.clone() }, work).await.is_none() {
            delete_with_retries(&ledger, queue).await?;
        }
        ledger.context.pause().await;
    }
    if is_blocked {
        ledger.create(DEAD_LETTERS, None, None).await?;
    }
    ledger.list(DEAD_LETTERS, &rejected).await.map(drop)
}

/// Deletes a queue, retrying until it succeeds. If the queue survived, the checks at the end of the
/// run would not cover its messages.
async fn delete_with_retries(ledger: &Ledger, queue: String) -> Result<(), String> {
    let admin = ledger.context.client.admin();
    let delete =
        async || match admin.delete_queue(v1::DeleteQueueRequest { queue: queue.clone() }).await {
            Err(error) if error.kind != v1::ErrorKind::NotFound => Err(error),
            Ok(_) | Err(_) => Ok(()),
        };
    super::retry(&queue, delete).await?;
    ledger.record(LedgerCall::Delete { queue }, OpResponse::Done).await;
    Ok(())
}
