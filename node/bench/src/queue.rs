//! Measures a work queue in which messages are sent, received and acknowledged.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::{BufMut as _, Bytes, BytesMut};
use clap::Args;
use kontiki_client::{Client, Sender, SenderOptions, v1};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use super::BenchArgs;
use super::produce::random_bytes;
use super::report::Report;
use crate::stats::{Latencies, ResourceUsage};

const QUEUE: &str = "bench";
/// Maximum time that a receive waits for messages.
const WAIT_MS: u32 = 2_000;
/// Number of messages per send while the backlog is created.
const BACKLOG_BATCH: u32 = 500;

/// Options of `bench queue`.
#[derive(Debug, Clone, Args)]
pub struct QueueArgs {
    /// Number of messages.
    #[arg(long)]
    messages: Option<u64>,
    /// Number of concurrent sends.
    #[arg(long, default_value_t = 64)]
    senders: usize,
    /// Number of messages per send.
    #[arg(long, default_value_t = 16)]
    send_batch: u32,
    /// Send with unary gRPC calls (one HTTP/2 stream each) instead of one request stream.
    #[arg(long)]
    calls: bool,
    /// Number of receivers. Each acknowledges its messages before it receives more.
    #[arg(long, default_value_t = 16)]
    receivers: usize,
    /// Maximum number of messages per receive.
    #[arg(long, default_value_t = 64)]
    receive_batch: u32,
    /// Messages per second; 0: unlimited.
    #[arg(long, default_value_t = 0)]
    rate: u64,
    /// Number of messages to enqueue as a backlog before the measurement starts.
    #[arg(long, default_value_t = 0)]
    depth: u64,
    /// Schedule all messages for delivery this long after the start, such as 90s. Sending must
    /// finish by then, and latencies are measured from then.
    #[arg(long, conflicts_with_all = ["rate", "depth"])]
    #[arg(value_name = "DURATION", value_parser = crate::parse_seconds)]
    due_in: Option<u64>,
    /// The queue's setting `track_ms`.
    #[arg(skip)]
    track_ms: Option<u64>,
    /// Whether each message has its own header `message-id`.
    #[arg(skip)]
    message_ids: bool,
}

impl Default for QueueArgs {
    fn default() -> Self {
        Self {
            messages: None,
            senders: 64,
            send_batch: 16,
            calls: false,
            receivers: 16,
            receive_batch: 64,
            rate: 0,
            depth: 0,
            due_in: None,
            track_ms: None,
            message_ids: false,
        }
    }
}

impl QueueArgs {
    /// Returns the default workload with the options of `bench tracking`.
    pub fn tracked(track_ms: Option<u64>, message_ids: bool) -> Self {
        Self { track_ms, message_ids, ..Self::default() }
    }
}

/// The time for which all messages are scheduled, both as a delay from the benchmark's start and as
/// Unix time.
#[derive(Debug, Clone, Copy)]
struct DeliveryTime {
    after: Duration,
    at_ms: i64,
}

impl DeliveryTime {
    fn from_now(seconds: u64) -> anyhow::Result<Self> {
        let after = Duration::from_secs(seconds);
        let at = (SystemTime::now() + after).duration_since(UNIX_EPOCH)?;
        Ok(Self { after, at_ms: i64::try_from(at.as_millis())? })
    }
}

/// State shared by the benchmark's senders and receivers.
struct Load {
    client: Client,
    /// The streaming sender, or `None` to send with unary calls.
    sender: Option<Sender>,
    epoch: Instant,
    filler: Bytes,
    messages: u64,
    rate: u64,
    due: Option<DeliveryTime>,
    message_ids: bool,
    next: AtomicU64,
    received: AtomicU64,
    /// When the last message was acknowledged. Other receivers then still wait for [`WAIT_MS`].
    finished: OnceLock<Duration>,
    latencies: Mutex<Latencies>,
}

pub async fn run(args: &BenchArgs, params: &QueueArgs) -> anyhow::Result<Report> {
    let messages = args.records(params.messages, 200_000, 1_000_000);
    let cluster = args.cluster().await?;
    let client = cluster.client()?;
    let settings =
        params.track_ms.iter().map(|ms| ("track_ms".to_owned(), ms.to_string())).collect();
    let request =
        v1::CreateQueueRequest { queue: QUEUE.to_owned(), settings, ..Default::default() };
    client.admin().create_queue(request).await?;
    let filler = Bytes::from(random_bytes(args.record_bytes));
    let due = params.due_in.map(DeliveryTime::from_now).transpose()?;
    let sender = match params.calls {
        true => None,
        false => Some(client.sender(QUEUE, SenderOptions::default()).await?),
    };
    let load = |messages, rate| Load {
        client: client.clone(),
        sender: sender.clone(),
        epoch: Instant::now(),
        filler: filler.clone(),
        messages,
        rate,
        due,
        message_ids: params.message_ids,
        next: AtomicU64::new(0),
        received: AtomicU64::new(0),
        finished: OnceLock::new(),
        latencies: Mutex::new(Latencies::default()),
    };
    if params.depth > 0 {
        let backlog = Arc::new(load(params.depth, 0));
        run_tasks(params.senders, |_| send(Arc::clone(&backlog), BACKLOG_BATCH)).await?;
    }
    let load = Arc::new(load(messages, params.rate));
    let (cluster_before, client_before) = (cluster.cost(), ResourceUsage::of_this_process());
    let sending = run_tasks(params.senders, |_| send(Arc::clone(&load), params.send_batch));
    let receiving =
        run_tasks(params.receivers, |_| receive(Arc::clone(&load), params.receive_batch));
    tokio::try_join!(sending, receiving)?;
    let waited = due.map_or(Duration::ZERO, |due| due.after);
    let finished = load.finished.get_or_init(|| load.epoch.elapsed());
    let elapsed = finished.saturating_sub(waited).as_secs_f64();
    let cluster_cost = cluster.cost().since(cluster_before);
    let client_cost = ResourceUsage::of_this_process().since(client_before);
    let name = match params {
        QueueArgs { due_in: Some(_), .. } => format!("queue, {messages} due at once"),
        QueueArgs { depth: 0, .. } => "queue".to_owned(),
        QueueArgs { depth, .. } => format!("queue, {depth} deep"),
    };
    let mut report = Report::new(name, args.nodes, args.record_bytes);
    report.in_flight = Some(params.senders * params.send_batch as usize);
    report.set_throughput(messages, elapsed);
    // Report latencies only without a backlog: with one, they would merely show the time spent
    // waiting in the queue.
    if params.depth == 0 {
        report.set_latencies(&*load.latencies.lock().await);
    }
    report.set_costs(messages, cluster_cost, client_cost);
    report.set_bytes_written(messages, cluster_cost);
    Ok(report)
}

/// Runs `count` tasks concurrently, until all have ended or one fails.
pub async fn run_tasks<F>(count: usize, task: impl Fn(usize) -> F) -> anyhow::Result<()>
where
    F: Future<Output = anyhow::Result<()>> + Send + 'static,
{
    let mut tasks: JoinSet<_> = (0..count).map(task).collect();
    while let Some(result) = tasks.join_next().await {
        result??;
    }
    Ok(())
}

async fn send(load: Arc<Load>, batch: u32) -> anyhow::Result<()> {
    let admin = load.client.admin();
    loop {
        let first = load.next.fetch_add(batch.into(), Ordering::Relaxed);
        if first >= load.messages {
            return Ok(());
        }
        if let Some(DeliveryTime { after, .. }) = load.due
            && load.epoch.elapsed() > after
        {
            anyhow::bail!(
                "only {first} messages were sent before the scheduled delivery time: increase \
                 --due-in"
            );
        }
        let last = load.messages.min(first + u64::from(batch));
        let mut due = load.epoch.elapsed();
        if let Some(nanos) = (first * 1_000_000_000).checked_div(load.rate) {
            due = Duration::from_nanos(nanos);
            if let Some(early) = due.checked_sub(load.epoch.elapsed()) {
                tokio::time::sleep(early).await;
            }
        }
        let due = load.due.map_or(due, |all| all.after);
        let message = |number: u64| {
            let mut body = BytesMut::with_capacity(load.filler.len().max(8));
            body.put_u64(u64::try_from(due.as_nanos()).unwrap_or(u64::MAX));
            body.extend_from_slice(load.filler.get(8..).unwrap_or_default());
            let deliver_at_ms = load.due.map(|due| due.at_ms);
            let id = || v1::Header {
                name: "message-id".to_owned(),
                value: Some(format!("{number:036}").into()),
            };
            let headers = load.message_ids.then(id).into_iter().collect();
            v1::OutgoingMessage {
                body: body.freeze(),
                headers,
                deliver_at_ms,
                ..Default::default()
            }
        };
        let messages = (first..last).map(message).collect();
        let queue = QUEUE.to_owned();
        match &load.sender {
            Some(sender) => drop(sender.send(messages).await?.await?),
            None => {
                admin.send(v1::SendRequest { queue, messages, ..Default::default() }).await?;
            }
        }
    }
}

async fn receive(load: Arc<Load>, batch: u32) -> anyhow::Result<()> {
    let admin = load.client.admin();
    while load.received.load(Ordering::Relaxed) < load.messages {
        let request = v1::ReceiveRequest {
            queue: QUEUE.to_owned(),
            max_messages: batch,
            wait_ms: WAIT_MS,
            ..Default::default()
        };
        let messages = admin.receive(request).await?.messages;
        if messages.is_empty() {
            continue;
        }
        let now = load.epoch.elapsed();
        let count = messages.len() as u64;
        let mut latencies = load.latencies.lock().await;
        for message in &messages {
            if let Some(timestamp) = message.body.first_chunk::<8>() {
                let due = Duration::from_nanos(u64::from_be_bytes(*timestamp));
                latencies.record(now.saturating_sub(due));
            }
        }
        drop(latencies);
        let receipts = messages.into_iter().map(|message| message.receipt).collect();
        let request =
            v1::AcknowledgeRequest { queue: QUEUE.to_owned(), receipts, even_if_ended: false };
        let response = admin.acknowledge(request).await?;
        if let Some(error) = response.results.into_iter().find_map(|result| result.error) {
            anyhow::bail!("failed to acknowledge a message: {}", error.message);
        }
        if load.received.fetch_add(count, Ordering::Relaxed) + count >= load.messages {
            load.finished.get_or_init(|| load.epoch.elapsed());
        }
    }
    Ok(())
}
