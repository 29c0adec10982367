//! Single calls on queues, for workloads that control each request themselves.

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use kontiki_client::{Admin, v1};

const WAIT_MS: u32 = 20_000;

pub async fn create_queue(admin: &Admin, queue: &str) -> anyhow::Result<()> {
    let request = v1::CreateQueueRequest { queue: queue.to_owned(), ..Default::default() };
    admin.create_queue(request).await.with_context(|| format!("failed to create queue {queue}"))?;
    Ok(())
}

pub async fn delete_queue(admin: &Admin, queue: &str) -> anyhow::Result<()> {
    let request = v1::DeleteQueueRequest { queue: queue.to_owned() };
    admin.delete_queue(request).await.with_context(|| format!("failed to delete queue {queue}"))?;
    Ok(())
}

pub async fn send(admin: &Admin, queue: &str, count: u32, body: &Bytes) -> anyhow::Result<()> {
    let message = v1::OutgoingMessage { body: body.clone(), ..Default::default() };
    let messages = vec![message; count as usize];
    let request = v1::SendRequest { queue: queue.to_owned(), messages, ..Default::default() };
    admin.send(request).await.with_context(|| format!("failed to send to queue {queue}"))?;
    Ok(())
}

/// Leases at least one message, and returns the receipts.
pub async fn receive(
    admin: &Admin,
    queue: &str,
    max_messages: u32,
    lease_ms: u64,
) -> anyhow::Result<Vec<String>> {
    let (name, wait_ms) = (queue.to_owned(), WAIT_MS);
    let request =
        v1::ReceiveRequest { queue: name, max_messages, lease_ms, wait_ms, ..Default::default() };
    let messages = admin.receive(request).await?.messages;
    ensure!(!messages.is_empty(), "no message received from queue {queue} within {WAIT_MS} ms");
    Ok(messages.into_iter().map(|message| message.receipt).collect())
}

/// Receives and acknowledges exactly `count` messages.
pub async fn settle(admin: &Admin, queue: &str, mut count: u32) -> anyhow::Result<()> {
    while count > 0 {
        let receipts = receive(admin, queue, count, 0).await?;
        count -= u32::try_from(receipts.len())?;
        let request =
            v1::AcknowledgeRequest { queue: queue.to_owned(), receipts, even_if_ended: false };
        let results = admin.acknowledge(request).await?.results;
        let error = results.into_iter().find_map(|result| result.error);
        ensure!(error.is_none(), "failed to acknowledge a message of queue {queue}: {error:?}");
    }
    Ok(())
}
