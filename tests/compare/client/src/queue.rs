//! Workloads for a queue with three replicas. Every protocol runs the same code.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt as _, TryStreamExt as _};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::load::{Bodies, Interval, Load, Schedule, TIMEOUT, Tally, WARM_UP};

/// The most unconfirmed messages, and bytes, while a backlog is written.
const FILL_WINDOW: usize = 1_024;
const FILL_WINDOW_BYTES: usize = 4 << 20;

/// A client of one queue.
pub trait Queue {
    type Consumer;

    /// Publishes a persistent message, and waits for its confirm.
    async fn publish(&self, body: Vec<u8>) -> Result<()>;
    async fn subscribe(&self, prefetch: usize) -> Result<Self::Consumer>;
    /// Passes the next message to `read`, and then acknowledges that message alone.
    async fn receive(
        consumer: &mut Self::Consumer,
        read: impl FnOnce(&[u8]) -> Result<()>,
    ) -> Result<()>;
    async fn unsubscribe(consumer: Self::Consumer) -> Result<()>;
    /// Returns the number of messages in the queue, which must have no consumer.
    async fn depth(&self) -> Result<usize>;
    async fn delete(self) -> Result<()>;
}

/// Runs a workload, checks the number of remaining messages, and deletes the queue.
pub async fn run<Q: Queue>(queue: Q, workload: &str, load: &Load) -> Result<()> {
    let bodies = Bodies::new(load.bytes)?;
    match workload {
        "produce" => {
            let first = send_while(&queue, &bodies, load.window, load.phase(WARM_UP)).await?;
            let interval = Interval::start()?;
            let count = send_while(&queue, &bodies, load.window, load.phase(load.duration)).await?;
            interval.end(count, Vec::new())?;
            expect_depth(&queue, first + count).await?;
        }
        "probe" => {
            let (interval, mut latencies) = (Interval::start()?, Vec::new());
            for _ in 0..load.count {
                let started = Instant::now();
                send_while(&queue, &bodies, 1, |sent| sent < 1).await?;
                latencies.push(started.elapsed());
            }
            interval.end(load.count, latencies)?;
            expect_depth(&queue, load.count).await?;
        }
        "confirm" => {
            let send = |duration| {
                let sending = send_paced(&queue, &bodies, Schedule::start(load.rate, duration));
                timeout(duration + TIMEOUT, sending)
            };
            let first = send(WARM_UP).await??.len();
            let interval = Interval::start()?;
            let latencies = send(load.duration).await??;
            let count = latencies.len();
            interval.end(count, latencies)?;
            expect_depth(&queue, first + count).await?;
        }
        "drain" => {
            for _ in 0..load.repeat {
                drain(&queue, &bodies, load).await?;
            }
        }
        "latency" => {
            let mut consumer = queue.subscribe(load.window).await?;
            paced(&queue, &mut consumer, &bodies, load, WARM_UP).await?;
            let interval = Interval::start()?;
            let latencies = paced(&queue, &mut consumer, &bodies, load, load.duration).await?;
            interval.end(latencies.len(), latencies)?;
            Q::unsubscribe(consumer).await?;
            expect_depth(&queue, 0).await?;
        }
        // These enclose the run of another tool.
        "create" => return Ok(()),
        "delete" => expect_depth(&queue, 0).await?,
        "discard" => {}
        _ => bail!(
            "unknown workload {workload}: use produce, probe, confirm, drain, latency, create, \
             delete or discard"
        ),
    }
    queue.delete().await
}

/// Sends while `more` is true, waits for all confirms, and returns their number.
async fn send_while(
    queue: &impl Queue,
    bodies: &Bodies,
    window: usize,
    more: impl Fn(usize) -> bool,
) -> Result<usize> {
    let (mut pending, mut count) = (FuturesUnordered::new(), 0);
    loop {
        while pending.len() < window && more(count) {
            pending.push(queue.publish(bodies.get(count)));
            count += 1;
        }
        match timeout(TIMEOUT, pending.next()).await.context("timed out waiting for a confirm")? {
            Some(confirm) => confirm?,
            None => return Ok(count),
        }
    }
}

async fn drain<Q: Queue>(queue: &Q, bodies: &Bodies, load: &Load) -> Result<()> {
    let window = (FILL_WINDOW_BYTES / load.bytes).clamp(1, FILL_WINDOW);
    send_while(queue, bodies, window, |sent| sent < load.count).await?;
    expect_depth(queue, load.count).await?;
    let mut tally = Tally::new(load.count, load.bytes);
    let interval = Interval::start()?;
    let mut consumer = queue.subscribe(load.window).await?;
    for _ in 0..load.count {
        let next = Q::receive(&mut consumer, |body| tally.add(body).map(drop));
        timeout(TIMEOUT, next).await.context("timed out waiting for a message")??;
    }
    interval.end(load.count, Vec::new())?;
    Q::unsubscribe(consumer).await?;
    expect_depth(queue, 0).await
}

/// Publishes at a constant rate, regardless of confirms. Returns the latency of each confirm.
async fn send_paced(
    queue: &impl Queue,
    bodies: &Bodies,
    schedule: Schedule,
) -> Result<Vec<Duration>> {
    let (sender, mut due) = mpsc::channel(schedule.count.max(1));
    thread::spawn(move || {
        (0..schedule.count).try_for_each(|number| {
            schedule.wait_for(number);
            sender.blocking_send(number)
        })
    });
    futures_util::stream::poll_fn(|context| due.poll_recv(context))
        .map(async |number| {
            queue.publish(bodies.get(number)).await?;
            Ok(schedule.due(number).elapsed())
        })
        .buffer_unordered(usize::MAX)
        .try_collect()
        .await
}

/// Publishes at a constant rate, and returns the latency of each delivery.
async fn paced<Q: Queue>(
    queue: &Q,
    consumer: &mut Q::Consumer,
    bodies: &Bodies,
    load: &Load,
    duration: Duration,
) -> Result<Vec<Duration>> {
    let schedule = Schedule::start(load.rate, duration);
    let sending = send_paced(queue, bodies, schedule);
    let receiving = async {
        let mut tally = Tally::new(schedule.count, load.bytes);
        let mut latencies = Vec::with_capacity(schedule.count);
        for _ in 0..schedule.count {
            let read = |body: &[u8]| {
                latencies.push(schedule.due(tally.add(body)?).elapsed());
                Ok(())
            };
            Q::receive(consumer, read).await?;
        }
        Ok(latencies)
    };
    let both = timeout(duration + TIMEOUT, async { tokio::try_join!(sending, receiving) });
    Ok(both.await.context("timed out waiting for confirms or messages")??.1)
}

async fn expect_depth(queue: &impl Queue, expected: usize) -> Result<()> {
    let started = Instant::now();
    loop {
        let depth = queue.depth().await?;
        if depth == expected {
            return Ok(());
        }
        ensure!(started.elapsed() < TIMEOUT, "the queue has {depth} messages, not {expected}");
        sleep(Duration::from_millis(20)).await;
    }
}
