//! Writes values and tombstones to the client's own compacted topic, and reads the whole topic
//! between bursts of writes.

use std::time::Duration;

use bytes::Bytes;
use kontiki_client::{Compression, ConsumedRecord, ConsumerOptions, Error, NewRecord};
use kontiki_client::{Position, Producer, ProducerOptions, v1};
use rand::Rng as _;
use rand::seq::IndexedRandom as _;

use super::ledger::retry;
use super::{COMPACTED_WITHIN_MS, Context, DELETE_RETENTION_MS, outcome, probe};
use crate::history::{Call, CompactionCall, KeyedRecord, OpResponse, PartitionName, Scan};

const KEYS: u32 = 12;
/// Number of keys that one producer writes. The other keys rest, so that their tombstones expire.
const KEYS_PER_PRODUCER: u32 = 4;
/// The header that holds a record's number, because a tombstone has no value to hold it.
const NUMBER_HEADER: &str = "number";
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between the reads that wait for compaction at the end of a run.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

struct Writer {
    context: Context,
    at: PartitionName,
    next_number: u64,
}

pub(super) async fn run(context: Context) -> Result<(), String> {
    let at = PartitionName { topic: format!("compacted-{}", context.id.0), partition: 0 };
    let mut writer = Writer { context, at, next_number: 0 };
    writer.create_topic().await?;
    while !writer.context.stopped() {
        Box::pin(writer.run_producer()).await;
        writer.context.pause().await;
    }
    let deadline = writer.context.trace.now() + COMPACTED_WITHIN_MS;
    while !writer.read(false).await && writer.context.trace.now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

impl Writer {
    async fn create_topic(&mut self) -> Result<(), String> {
        let rng = &mut self.context.rng;
        let settings = [
            ("cleanup_policy", "compact".to_owned()),
            ("delete_retention_ms", DELETE_RETENTION_MS.to_string()),
            ("compaction_lag_ms_min", if rng.random_bool(0.3) { "300" } else { "0" }.to_owned()),
            ("compaction_lag_ms_max", rng.random_range(500..=2_000_u32).to_string()),
            ("dirty_ratio_min", if rng.random_bool(0.5) { "0.01" } else { "0.2" }.to_owned()),
        ];
        let request = v1::CreateTopicRequest {
            topic: self.at.topic.clone(),
            partitions: 1,
            settings: settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
            if_not_exists: true,
            ..v1::CreateTopicRequest::default()
        };
        let admin = self.context.client.admin();
        retry(&self.at.topic, async || admin.create_topic(request.clone()).await).await.map(drop)
    }

    /// Creates a producer and writes a random number of bursts with it, or until a write fails.
    async fn run_producer(&mut self) {
        use Compression::{Gzip, Lz4, Snappy, Zstd};
        let rng = &mut self.context.rng;
        let codec = *[Gzip, Snappy, Lz4, Zstd].choose(rng).expect("the list is not empty");
        let options = ProducerOptions {
            linger_ms: rng.random_range(0..20),
            batch_bytes: rng.random_range(1_024..64 << 10),
            compression: if rng.random_bool(0.5) { codec } else { Compression::None },
            in_flight_max: rng.random_range(1..=5),
            delivery_timeout_ms: rng.random_range(1_000..15_000),
            ..ProducerOptions::default()
        };
        let (first_key, bursts) = (rng.random_range(0..KEYS), rng.random_range(5..25_u32));
        let Ok(producer) = self.context.client.producer(options).await else { return };
        for _ in 0..bursts {
            if self.context.stopped() || !self.write_burst(&producer, first_key).await {
                return;
            }
            self.context.pause().await;
            if self.context.rng.random_bool(0.25) {
                let is_slow = self.context.rng.random_bool(0.2);
                self.read(is_slow).await;
            }
        }
    }

    /// Sends a few or many records and waits for their outcomes. Returns whether all succeeded.
    async fn write_burst(&mut self, producer: &Producer, first_key: u32) -> bool {
        let count_max: u32 = if self.context.rng.random_bool(0.2) { 60 } else { 4 };
        let mut sent = Vec::new();
        for _ in 0..self.context.rng.random_range(1..=count_max) {
            let (record, keyed) = self.next_record(first_key);
            let op = self.context.invoke(Call::Compaction(CompactionCall::Write(keyed)));
            let delivery = producer.send(record).await;
            let is_buffered = delivery.is_ok();
            sent.push((op, delivery));
            if !is_buffered {
                break;
            }
        }
        let mut succeeded = true;
        for (op, delivery) in sent {
            let delivered = async { delivery?.await }.await;
            succeeded &= delivered.is_ok();
            let response = delivered.map(|done| OpResponse::Produced { offset: done.offset });
            self.context.complete(op, outcome(response));
        }
        succeeded
    }

    fn next_record(&mut self, first_key: u32) -> (NewRecord, KeyedRecord) {
        let (rng, number) = (&mut self.context.rng, self.next_number);
        self.next_number += 1;
        let key = format!("k{}", (first_key + rng.random_range(0..KEYS_PER_PRODUCER)) % KEYS);
        // An empty value is not a tombstone. Long values are stored outside the Raft log.
        let repeats: Option<usize> = match rng.random_range(0..100) {
            0..30 => None,
            30..35 => Some(0),
            35..45 => Some(rng.random_range(500..1_000)),
            _ => Some(rng.random_range(1..25)),
        };
        let value = repeats.map(|count| Bytes::from(number.to_be_bytes().repeat(count)));
        let checksum = value.as_deref().map(crc32c::crc32c);
        let record = NewRecord { value, ..NewRecord::tombstone(self.at.topic.as_str()) }
            .key(key.clone())
            .header(NUMBER_HEADER, number.to_be_bytes().to_vec());
        (record, KeyedRecord { number: Some(number), key, checksum })
    }

    /// Reads the topic and records the result. Returns whether the topic is fully compacted.
    async fn read(&mut self, is_slow: bool) -> bool {
        let op = self.context.invoke(Call::Compaction(CompactionCall::Read));
        let mut scan = Scan::default();
        let work = Box::pin(self.read_into(&mut scan, is_slow));
        let result = tokio::time::timeout(READ_TIMEOUT, work).await;
        scan.error = match result {
            Ok(done) => done.err().map(|error| error.to_string()),
            Err(elapsed) => Some(elapsed.to_string()),
        };
        let is_compacted = scan.error.is_none() && scan.first_removable().is_none();
        self.context.complete(op, outcome(Ok(OpResponse::Scanned(scan))));
        is_compacted
    }

    /// Reads up to the high watermark. A slow read uses small fetches and pauses between them, so
    /// that sweeps rewrite the log during the read.
    async fn read_into(&mut self, scan: &mut Scan, is_slow: bool) -> Result<(), Error> {
        let client = &self.context.client;
        let OpResponse::Offset(mut end) = probe::list(client, &self.at, true).await? else {
            unreachable!("an offset query returns an offset");
        };
        let mut options = ConsumerOptions::default();
        if is_slow {
            (options.credit_bytes, options.partition_bytes_max) = (1_024, 1_024);
        }
        let mut consumer = client.consumer(options)?;
        consumer.assign(&self.at.topic, self.at.partition, Position::Offset(0)).await?;
        while scan.next < end {
            let fetched = consumer.next().await?;
            scan.records.extend(fetched.records.iter().map(|it| (it.offset, from_consumed(it))));
            scan.next = fetched.next_offset;
            // A write with an unknown outcome may be stored during the read, and supersede a record
            // that the read has not reached yet.
            end = end.max(fetched.high_watermark);
            if is_slow {
                self.context.pause().await;
            }
        }
        Ok(())
    }
}

fn from_consumed(record: &ConsumedRecord) -> KeyedRecord {
    let header = record.headers.iter().find(|header| header.name == NUMBER_HEADER);
    let number = header.and_then(|header| <[u8; 8]>::try_from(header.value.as_deref()?).ok());
    KeyedRecord {
        number: number.map(u64::from_be_bytes),
        key: String::from_utf8_lossy(record.key.as_deref().unwrap_or_default()).into_owned(),
        checksum: record.value.as_deref().map(crc32c::crc32c),
    }
}
