//! Compares single-event appends with sends to a FIFO queue and with inserts into PostgreSQL. They
//! alternate, so that a temporary slowdown of the machine affects all of them.

use std::time::{Duration, Instant};

use bytes::Bytes;
use kontiki_client::{Client, Sender, SenderOptions, v1};

use super::postgres::{Installation, Postgres};
use super::writers::{WARM_UP, Writers, place};
use super::{IN_FLIGHT, ROUNDS};
use crate::comparison::Row;
use crate::produce::random_bytes;
use crate::queue::run_tasks;
use crate::{BenchArgs, progress};

/// Numbers of messages per send. The client combines concurrent appends into about eight requests,
/// but not concurrent sends, so only the second has as few requests as the appends.
const SEND_BATCHES: [u64; 2] = [1, IN_FLIGHT / 8];
/// The lowest desired ratios of appends to sends, and to inserts.
const QUEUE_TARGET: f64 = 1.0;
const POSTGRES_TARGET: f64 = 2.0;
/// Time before each sample in which the background work of the previous one ends.
const PAUSE: Duration = Duration::from_millis(500);

pub(super) async fn measure(args: &BenchArgs, connections: u64) -> anyhow::Result<Vec<Row>> {
    progress("measuring the throughput of appends");
    let mut postgres = match Installation::find(&args.dir) {
        Ok(found) => Ok(Postgres::start(found, connections, args.record_bytes).await?),
        Err(reason) => Err(reason),
    };
    let cluster = args.cluster().await?;
    let client = cluster.client()?;
    let mut writers = Writers::start(&client.events("events"), args.record_bytes).await?;
    let mut queues = Vec::new();
    for batch in SEND_BATCHES {
        queues.push(Box::pin(FifoQueue::start(&client, batch, args.record_bytes)).await?);
    }
    let (count, seconds) = (args.records(None, 20, 100), args.records(None, 1, 4));
    let (mut sends, mut inserts) = (SEND_BATCHES.map(|_| Vec::new()), Vec::new());
    for _ in 0..ROUNDS {
        tokio::time::sleep(PAUSE).await;
        let appends = writers.append(count).await?;
        for (queue, rates) in queues.iter().zip(&mut sends) {
            tokio::time::sleep(PAUSE).await;
            rates.push([queue.send(count).await?, appends]);
        }
        if let Ok(postgres) = &mut postgres {
            tokio::time::sleep(PAUSE).await;
            inserts.push([postgres.insert(seconds).await?, appends]);
        }
    }
    let mut rows = Vec::new();
    for (batch, rates) in SEND_BATCHES.iter().zip(&sends) {
        let figure = format!("FIFO sends ({batch} per request) and appends: events/s");
        rows.push(Row::measured(figure, 0, rates).with_target_min(QUEUE_TARGET));
    }
    rows.push(match &postgres {
        Ok(postgres) => {
            let figure = format!("{} and appends: events/s", postgres.describe());
            Row::measured(figure, 0, &inserts).with_target_min(POSTGRES_TARGET)
        }
        Err(reason) => Row::measured(format!("PostgreSQL skipped: {reason}"), 0, &[]),
    });
    Ok(rows)
}

/// A FIFO queue with one group for each stream of the appends.
struct FifoQueue {
    sender: Sender,
    body: Bytes,
    batch: u64,
}

impl FifoQueue {
    async fn start(client: &Client, batch: u64, body_bytes: usize) -> anyhow::Result<Self> {
        let name = format!("fifo-{batch}");
        let settings = [("fifo".to_owned(), "true".to_owned())].into();
        let request =
            v1::CreateQueueRequest { queue: name.clone(), settings, ..Default::default() };
        client.admin().create_queue(request).await?;
        let sender = client.sender(&name, SenderOptions::default()).await?;
        let queue = Self { sender, body: Bytes::from(random_bytes(body_bytes)), batch };
        queue.send(WARM_UP).await?;
        Ok(queue)
    }

    /// Sends as many messages as [`Writers::append`] appends, and returns the messages per second.
    async fn send(&self, count: u64) -> anyhow::Result<f64> {
        let (batch, started) = (self.batch, Instant::now());
        run_tasks((IN_FLIGHT / batch) as usize, |task| {
            let (sender, body) = (self.sender.clone(), self.body.clone());
            let first = task as u64 * batch;
            async move {
                for number in 0..count {
                    let message = |writer| v1::OutgoingMessage {
                        body: body.clone(),
                        group: format!("stream-{}", place(writer, number).0),
                        ..Default::default()
                    };
                    let messages = (first..first + batch).map(message).collect();
                    sender.send(messages).await?.await?;
                }
                anyhow::Ok(())
            }
        })
        .await?;
        Ok((count * IN_FLIGHT) as f64 / started.elapsed().as_secs_f64())
    }
}
