//! The producer: batches records and stores each one exactly once and in order.
//!
//! | module | purpose |
//! |---|---|
//! | `accumulator` | collects the records of one partition into batches |
//! | `pipeline` | tracks sequence numbers, ordering and retries, without I/O |
//! | `writer` | one task per partition that sends batches and awaits the responses |
//! | `route` | chooses the node for a partition's batches |
//! | `response` | classifies produce responses |
//! | `produce_stream` | one produce stream per node |
//! | `identity` | the producer id and epoch |
//! | `delivery` | the future that resolves to a record's outcome |
//! | `partitioner`, `topic` | choose the partition of a record |

mod accumulator;
mod adaptive_linger;
mod delivery;
mod identity;
mod options;
pub(crate) mod partitioner;
mod pipeline;
mod produce_stream;
mod response;
mod route;
mod topic;
mod writer;

use std::collections::HashMap;
use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kontiki_proto::v1;
use kontiki_records::Limits;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

pub use delivery::{Delivered, Delivery};
pub use options::{Acks, ProducerOptions};

use accumulator::RecordFields;
use identity::ProducerIdentity;
use produce_stream::Job;
use topic::Topic;

use crate::{Client, Error, NewRecord};

/// Upper bound on the size of a produce request, excluding its batch.
const REQUEST_OVERHEAD_BYTES: usize = 4 << 10;
/// When the producer's buffer is full, batches are sent without waiting for `linger_ms`, but only
/// if `linger_ms` is above this value.
const LINGER_WHEN_FULL_MS: u64 = 100;

/// State shared by all tasks of a producer.
#[derive(Debug)]
pub(crate) struct ProducerCore {
    client: Client,
    options: ProducerOptions,
    limits: Limits,
    delivery_timeout: Duration,
    buffer: Arc<Semaphore>,
    identity: Option<ProducerIdentity>,
    streams: Mutex<HashMap<Arc<str>, mpsc::Sender<Job>>>,
    fenced: OnceLock<Error>,
    closing: AtomicBool,
    partitions: AtomicUsize,
}

impl ProducerCore {
    fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    fn fence(&self, error: Option<&Error>) {
        let fallback =
            || Error::new(v1::ErrorKind::Fenced, "producer is fenced by a newer instance");
        self.fenced.get_or_init(|| error.cloned().unwrap_or_else(fallback));
    }

    fn fenced(&self) -> Option<Error> {
        self.fenced.get().cloned()
    }

    fn count_partition(&self) -> Result<(), Error> {
        let max = self.options.partitions_max;
        if self.partitions.fetch_add(1, Ordering::Relaxed) < max {
            return Ok(());
        }
        self.partitions.fetch_sub(1, Ordering::Relaxed);
        let message = format!(
            "producer has reached the limit of {max} partitions (partitions_max): use another \
             producer or raise the limit"
        );
        Err(Error::new(v1::ErrorKind::Throttled, message))
    }

    /// Returns the channel for sending produce requests to a node. Starts the task that streams
    /// them if it is not running.
    fn stream_to(&self, address: &Arc<str>) -> mpsc::Sender<Job> {
        let mut streams = self.streams.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(stream) = streams.get(address).filter(|stream| !stream.is_closed()) {
            return stream.clone();
        }
        let (sender, jobs) = mpsc::channel(crate::request_stream::QUEUE_MAX);
        tokio::spawn(produce_stream::run(self.client.clone(), address.clone(), jobs));
        streams.insert(address.clone(), sender.clone());
        sender
    }
}

/// Sends records to topics. Created by [`Client::producer`].
///
/// Clones are cheap and share all state. Records for the same partition keep the order of the
/// `send` calls.
///
/// When the last clone is dropped, buffered records are still sent in the background. Call
/// [`Producer::close`] to wait for them.
#[derive(Debug, Clone)]
pub struct Producer {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    core: Arc<ProducerCore>,
    topics: RwLock<HashMap<Arc<str>, Arc<Topic>>>,
}

impl Producer {
    pub(crate) async fn new(client: Client, options: ProducerOptions) -> Result<Self, Error> {
        options.validate()?;
        let identity =
            if options.idempotent { Some(ProducerIdentity::new(&client).await?) } else { None };
        let batch_bytes_max = client.options().message_bytes_max - REQUEST_OVERHEAD_BYTES;
        let batch_bytes_max = u32::try_from(batch_bytes_max).unwrap_or(u32::MAX);
        let core = ProducerCore {
            limits: Limits { batch_bytes_max, ..Limits::default() },
            delivery_timeout: Duration::from_millis(options.delivery_timeout_ms),
            buffer: Arc::new(Semaphore::new(options.buffer_bytes_max)),
            identity,
            streams: Mutex::default(),
            fenced: OnceLock::new(),
            closing: AtomicBool::new(false),
            partitions: AtomicUsize::new(0),
            client,
            options,
        };
        let inner = Inner { core: Arc::new(core), topics: RwLock::default() };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Buffers a record for sending and returns a [`Delivery`] that resolves to its outcome.
    ///
    /// Waits only while the buffer is full, or to fetch the metadata of a topic on first use.
    ///
    /// The order of concurrent calls is unspecified.
    ///
    /// # Errors
    /// Returns NOT_FOUND if the topic or partition does not exist, INVALID if the record cannot be
    /// encoded or is larger than the buffer, FENCED if a newer instance of this producer has taken
    /// over, and UNAVAILABLE if the producer is closed or the topic's metadata cannot be fetched.
    /// On error, the record was not sent.
    pub async fn send(&self, record: NewRecord) -> Result<Delivery, Error> {
        let core = &self.inner.core;
        if let Some(error) = core.fenced() {
            return Err(error);
        }
        if core.is_closing() {
            return Err(Error::closed());
        }
        let topic = self.topic(&record.topic).await?;
        let fields = RecordFields {
            timestamp_ms: record.timestamp_ms.unwrap_or_else(now_ms),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers,
        };
        let bytes = fields.bytes_max();
        let permit = self.reserve_buffer(bytes).await?;
        let partition = topic.partition(&record, &core.client).await?;
        let writer = topic.writer(partition, core)?;
        let pushed = writer.accumulator().push(Instant::now(), fields)?;
        // The batch now owns the reserved buffer space and frees it when it completes.
        permit.forget();
        if pushed.wake {
            writer.wake();
        }
        Ok(pushed.delivery)
    }

    /// Sends all buffered records without lingering and waits until each has succeeded or failed.
    /// Check the deliveries for the individual outcomes.
    ///
    /// # Errors
    /// Returns FENCED if a newer instance of this producer has taken over.
    pub async fn flush(&self) -> Result<(), Error> {
        let mut incomplete = Vec::new();
        for writer in self.writers() {
            let mut accumulator = writer.accumulator();
            accumulator.seal();
            incomplete.extend(accumulator.incomplete());
            drop(accumulator);
            writer.wake();
        }
        for batch in incomplete {
            // Waiting sequentially is enough, since the slowest batch determines the total time.
            let _ = Delivery::new(batch, 0).await;
        }
        self.inner.core.fenced().map_or(Ok(()), Err)
    }

    /// Flushes and closes the producer. Later sends through its clones fail.
    ///
    /// # Errors
    /// Same as [`Producer::flush`].
    pub async fn close(self) -> Result<(), Error> {
        self.inner.close();
        self.flush().await
    }

    /// Returns the producer id and its latest epoch, or `None` if the producer is not idempotent.
    pub async fn identity(&self) -> Option<(u64, u32)> {
        match &self.inner.core.identity {
            Some(identity) => Some(identity.newest().await),
            None => None,
        }
    }

    fn writers(&self) -> Vec<Arc<writer::WriterShared>> {
        self.inner.writers()
    }

    async fn topic(&self, name: &Arc<str>) -> Result<Arc<Topic>, Error> {
        {
            let topics = self.inner.topics.read().unwrap_or_else(PoisonError::into_inner);
            if let Some(topic) = topics.get(name) {
                return Ok(topic.clone());
            }
        }
        let client = &self.inner.core.client;
        let known = client.cache().partitions(name).filter(|_| !client.cache().is_stale(name));
        let count = match known {
            Some((count, _)) => count,
            None => client.refresh(name).await?,
        };
        let seed = RandomState::new().build_hasher().finish();
        let topic = Topic::new(name.clone(), count, (seed >> 32) as u32);
        let mut topics = self.inner.topics.write().unwrap_or_else(PoisonError::into_inner);
        Ok(topics.entry(name.clone()).or_insert_with(|| Arc::new(topic)).clone())
    }

    /// Reserves buffer space for a record, waiting while the buffer is full.
    async fn reserve_buffer(
        &self,
        bytes: usize,
    ) -> Result<tokio::sync::SemaphorePermit<'_>, Error> {
        let core = &self.inner.core;
        let max = core.options.buffer_bytes_max;
        if bytes > max {
            return Err(Error::invalid(format!(
                "record of up to {bytes} bytes exceeds the limit of {max} bytes \
                 (buffer_bytes_max): split the record or raise the limit"
            )));
        }
        let bytes = u32::try_from(bytes).expect("the buffer is at most 1 GiB");
        if let Ok(permit) = core.buffer.try_acquire_many(bytes) {
            return Ok(permit);
        }
        if core.options.linger_ms > LINGER_WHEN_FULL_MS {
            for writer in self.writers() {
                if writer.accumulator().seal() {
                    writer.wake();
                }
            }
        }
        core.buffer.acquire_many(bytes).await.map_err(|_| Error::closed())
    }
}

impl Inner {
    fn close(&self) {
        self.core.closing.store(true, Ordering::Release);
        self.writers().iter().for_each(|writer| writer.wake());
    }

    fn writers(&self) -> Vec<Arc<writer::WriterShared>> {
        let topics = self.topics.read().unwrap_or_else(PoisonError::into_inner);
        topics.values().flat_map(|topic| topic.writers()).collect()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.close();
    }
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
