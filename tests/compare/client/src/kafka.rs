//! Workloads for a topic with one partition and three replicas, with librdkafka.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer as _, ProducerContext};
use rdkafka::{ClientConfig, ClientContext, Message as _, Offset, TopicPartitionList};

use crate::load::{Bodies, Interval, Load, Schedule, TIMEOUT, Tally, WARM_UP};

/// The number of records in flight during bulk writes.
const BULK_WINDOW: usize = 8_192;
/// The largest window without a linger. The default of 5 ms would limit its rate for every broker.
const UNBATCHED_WINDOW_MAX: usize = 64;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs a workload. `create` and `delete` enclose the run of another tool.
pub async fn run(addresses: &str, topic: &str, workload: &str, load: &Load) -> Result<()> {
    let mut config = ClientConfig::new();
    // Nagle's algorithm is on by default in older releases.
    config.set("bootstrap.servers", addresses).set("socket.nagle.disable", "true");
    let admin: AdminClient<DefaultClientContext> = config.create()?;
    if workload != "delete" {
        create(&admin, topic, load.fsync).await?;
    }
    let confirmed = match workload {
        "create" => return Ok(()),
        "delete" => load.count,
        "produce" => produce(config, topic, load)?,
        "probe" => probe(config, topic, load)?,
        "latency" => latency(config, topic, load)?,
        _ => bail!("unknown workload {workload}: use produce, probe, latency, create or delete"),
    };
    let (_, stored) = admin.inner().fetch_watermarks(topic, 0, TIMEOUT)?;
    ensure!(stored == confirmed as i64, "{confirmed} records were confirmed, but {stored} stored");
    let options = AdminOptions::new().operation_timeout(Some(TIMEOUT));
    for result in admin.delete_topics(&[topic], &options).await? {
        result.map_err(|(_, code)| anyhow!("failed to delete {topic}: {code}"))?;
    }
    Ok(())
}

async fn create(admin: &AdminClient<DefaultClientContext>, topic: &str, fsync: bool) -> Result<()> {
    let new = NewTopic::new(topic, 1, TopicReplication::Fixed(3));
    let new = if fsync { new.set("flush.messages", "1") } else { new };
    let options = AdminOptions::new().operation_timeout(Some(TIMEOUT));
    for result in admin.create_topics([&new], &options).await? {
        result.map_err(|(_, code)| anyhow!("failed to create {topic}: {code}"))?;
    }
    let started = Instant::now();
    loop {
        let metadata = admin.inner().fetch_metadata(Some(topic), TIMEOUT)?;
        let partition = metadata.topics().first().and_then(|topic| topic.partitions().first());
        if partition.is_some_and(|partition| partition.isr().len() == 3)
            && admin.inner().fetch_watermarks(topic, 0, TIMEOUT).is_ok()
        {
            return Ok(());
        }
        ensure!(started.elapsed() < TIMEOUT, "{topic} does not have three replicas in sync");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn produce(mut config: ClientConfig, topic: &str, load: &Load) -> Result<usize> {
    if load.window <= UNBATCHED_WINDOW_MAX {
        config.set("linger.ms", "0");
    }
    let mut producer = Producer::new(config, topic, load)?;
    producer.send_while(load.window, load.phase(WARM_UP))?;
    let interval = Interval::start()?;
    let count = producer.send_while(load.window, load.phase(load.duration))?;
    interval.end(count, Vec::new())?;
    Ok(producer.sent)
}

/// Measures the latency of single writes.
fn probe(mut config: ClientConfig, topic: &str, load: &Load) -> Result<usize> {
    config.set("linger.ms", "0");
    let mut producer = Producer::new(config, topic, load)?;
    let (interval, mut latencies) = (Interval::start()?, Vec::new());
    for _ in 0..load.count {
        let started = Instant::now();
        producer.send_while(1, |sent| sent < 1)?;
        latencies.push(started.elapsed());
    }
    interval.end(load.count, latencies)?;
    Ok(producer.sent)
}

/// Measures the latency at a constant rate, just after `load.count` records of bulk writes.
fn latency(mut config: ClientConfig, topic: &str, load: &Load) -> Result<usize> {
    let mut producer = Producer::new(config.clone(), topic, load)?;
    let consumer: BaseConsumer =
        config.set("group.id", topic).set("enable.auto.commit", "false").create()?;
    consumer.fetch_watermarks(topic, 0, TIMEOUT)?;
    producer.send_while(1, |sent| sent < 1)?;
    producer.send_while(BULK_WINDOW, |sent| sent < load.count)?;
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_offset(topic, 0, Offset::Offset(producer.sent as i64 - 1))?;
    consumer.assign(&partitions)?;
    // The last record shows that the consumer is ready. A longer warm-up would hide the effect of
    // the bulk writes.
    consumer.poll(TIMEOUT).context("timed out waiting for the first record")??;
    let interval = Interval::start()?;
    let schedule = Schedule::start(load.rate, load.duration);
    let latencies = thread::scope(|scope| {
        let receiving = scope.spawn(|| receive(&consumer, schedule, load.bytes));
        for number in 0..schedule.count {
            schedule.wait_for(number);
            producer.send(number)?;
            producer.client.poll(Duration::ZERO);
        }
        producer.wait_until_pending(0)?;
        receiving.join().map_err(|_| anyhow!("the consumer panicked"))?
    })?;
    interval.end(schedule.count, latencies)?;
    Ok(producer.sent)
}

fn receive(consumer: &BaseConsumer, schedule: Schedule, bytes: usize) -> Result<Vec<Duration>> {
    let mut tally = Tally::new(schedule.count, bytes);
    let next = |_| {
        let record = consumer.poll(TIMEOUT).context("timed out waiting for a record")??;
        Ok(schedule.due(tally.add(record.payload().unwrap_or_default())?).elapsed())
    };
    (0..schedule.count).map(next).collect()
}

#[derive(Default)]
struct Confirms {
    count: AtomicUsize,
    error: OnceLock<String>,
}

impl ClientContext for Confirms {}

impl ProducerContext for Confirms {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if let Err((error, _)) = result {
            self.error.get_or_init(|| error.to_string());
        }
        self.count.fetch_add(1, Relaxed);
    }
}

struct Producer<'a> {
    client: BaseProducer<Confirms>,
    topic: &'a str,
    bodies: Bodies,
    sent: usize,
}

impl<'a> Producer<'a> {
    fn new(mut config: ClientConfig, topic: &'a str, load: &Load) -> Result<Self> {
        config.set("acks", "all").set("message.timeout.ms", TIMEOUT.as_millis().to_string());
        if let Some(requests) = load.requests {
            config.set("max.in.flight", requests.to_string());
        }
        let client: BaseProducer<_> = config.create_with_context(Confirms::default())?;
        // Without metadata, the first record can wait for librdkafka's scan, once per second.
        client.client().fetch_metadata(Some(topic), TIMEOUT)?;
        Ok(Self { client, topic, bodies: Bodies::new(load.bytes)?, sent: 0 })
    }

    fn send(&mut self, number: usize) -> Result<()> {
        let body = self.bodies.get(number);
        let record = BaseRecord::<(), _>::to(self.topic).partition(0).payload(&body);
        self.client.send(record).map_err(|(error, _)| error)?;
        self.sent += 1;
        Ok(())
    }

    /// Sends while `more` is true, waits for all confirms, and returns their number.
    fn send_while(&mut self, window: usize, more: impl Fn(usize) -> bool) -> Result<usize> {
        let mut count = 0;
        while more(count) {
            self.wait_until_pending(window - 1)?;
            self.send(count)?;
            count += 1;
        }
        self.wait_until_pending(0)?;
        Ok(count)
    }

    fn wait_until_pending(&self, pending_max: usize) -> Result<()> {
        let confirms = self.client.context();
        while self.sent - confirms.count.load(Relaxed) > pending_max {
            self.client.poll(TIMEOUT);
        }
        confirms.error.get().map_or(Ok(()), |error| Err(anyhow!("a record failed: {error}")))
    }
}
