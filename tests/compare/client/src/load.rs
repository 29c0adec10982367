//! The parameters, messages and measurements that all protocols share.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};

/// Timeout for one response or delivery.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// Duration of the load before a measurement, in which connections and buffers are set up.
pub const WARM_UP: Duration = Duration::from_millis(500);
/// The most payload that one timed phase writes. It bounds the disk use.
const PHASE_BYTES_MAX: usize = 400_000_000;

/// The parameters of a workload. Each workload reads only some of them.
#[derive(Default)]
pub struct Load {
    /// Size of a message.
    pub bytes: usize,
    /// The most unconfirmed messages, or the prefetch count.
    pub window: usize,
    /// Duration of the measurement.
    pub duration: Duration,
    /// Messages per second.
    pub rate: usize,
    /// Number of messages in the backlog, bulk writes or probe, or that another tool has sent.
    pub count: usize,
    /// Number of backlogs.
    pub repeat: usize,
    /// The most unanswered Kafka requests; by default, librdkafka's million.
    pub requests: Option<usize>,
    /// Whether Kafka syncs each write.
    pub fsync: bool,
}

impl Load {
    pub fn parse(words: &[String]) -> Result<Self> {
        let mut load = Self { bytes: 1024, window: 1, repeat: 1, ..Self::default() };
        for word in words {
            let (key, value) = word.split_once('=').context("a parameter must be KEY=VALUE")?;
            let value: usize = value.parse().with_context(|| format!("invalid {key}"))?;
            match key {
                "bytes" => load.bytes = value,
                "window" => load.window = value,
                "ms" => load.duration = Duration::from_millis(value as u64),
                "rate" => load.rate = value,
                "count" => load.count = value,
                "repeat" => load.repeat = value,
                "requests" => load.requests = Some(value),
                "fsync" => load.fsync = value != 0,
                _ => bail!("unknown parameter {key}"),
            }
        }
        ensure!(load.bytes >= 8 && load.window > 0, "bytes must be at least 8, and window 1");
        Ok(load)
    }

    /// Returns a predicate of the number of messages sent, which is true until a phase that starts
    /// now is over.
    pub fn phase(&self, duration: Duration) -> impl Fn(usize) -> bool + use<> {
        let (end, count_max) = (Instant::now() + duration, PHASE_BYTES_MAX / self.bytes);
        move |sent| sent < count_max && Instant::now() < end
    }
}

/// Message bodies: a sequence number, and random bytes that differ between nearby messages, so
/// that no system gains from compression.
pub struct Bodies {
    random: Vec<u8>,
    bytes: usize,
}

impl Bodies {
    const DISTINCT_BYTES: usize = 4 << 20;

    pub fn new(bytes: usize) -> Result<Self> {
        let mut random = vec![0; Self::DISTINCT_BYTES + bytes];
        File::open("/dev/urandom")?.read_exact(&mut random)?;
        Ok(Self { random, bytes })
    }

    pub fn get(&self, number: usize) -> Vec<u8> {
        let start = number * self.bytes % Self::DISTINCT_BYTES;
        let mut body = self.random[start..start + self.bytes].to_vec();
        body[..8].copy_from_slice(&(number as u64).to_le_bytes());
        body
    }
}

/// Checks that each message arrives once and has the right size.
pub struct Tally {
    is_received: Vec<bool>,
    bytes: usize,
}

impl Tally {
    pub fn new(count: usize, bytes: usize) -> Self {
        Self { is_received: vec![false; count], bytes }
    }

    /// Records a message, and returns its sequence number.
    pub fn add(&mut self, body: &[u8]) -> Result<usize> {
        ensure!(body.len() == self.bytes, "received {} bytes, not {}", body.len(), self.bytes);
        let number = usize::try_from(u64::from_le_bytes(body[..8].try_into()?))?;
        let seen = self.is_received.get_mut(number).context("received an unknown message")?;
        ensure!(!std::mem::replace(seen, true), "received message {number} twice");
        Ok(number)
    }
}

/// The times at which messages are due. Latency counts from these, so it includes a sender's delay.
#[derive(Clone, Copy)]
pub struct Schedule {
    start: Instant,
    rate: f64,
    pub count: usize,
}

impl Schedule {
    pub fn start(rate: usize, duration: Duration) -> Self {
        let rate = rate as f64;
        Self { start: Instant::now(), rate, count: (rate * duration.as_secs_f64()) as usize }
    }

    pub fn due(&self, number: usize) -> Instant {
        self.start + Duration::from_secs_f64(number as f64 / self.rate)
    }

    /// Blocks until a message is due. Tokio's timers would add up to a millisecond to its latency.
    pub fn wait_for(&self, number: usize) {
        while let Some(left) = self.due(number).checked_duration_since(Instant::now()) {
            thread::park_timeout(left);
        }
    }
}

/// A measured interval. At both ends, it prints a line and waits for one on the standard input, so
/// that the caller can read the CPU time of all processes.
pub struct Interval(Instant);

impl Interval {
    pub fn start() -> Result<Self> {
        exchange("start")?;
        Ok(Self(Instant::now()))
    }

    pub fn end(self, count: usize, mut latencies: Vec<Duration>) -> Result<()> {
        let seconds = self.0.elapsed().as_secs_f64();
        latencies.sort_unstable();
        let ms = |percent: usize| {
            latencies.get(latencies.len() * percent / 100).map_or(0.0, |it| it.as_secs_f64() * 1e3)
        };
        exchange(&format!("end {count} {seconds} {} {}", ms(50), ms(99)))
    }
}

fn exchange(line: &str) -> Result<()> {
    writeln!(io::stdout(), "{line}")?;
    io::stdin().read_line(&mut String::new())?;
    Ok(())
}
