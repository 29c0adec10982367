//! An idempotent test producer. It sends one batch at a time and retries it with the same sequence
//! number, on one node after another, until it is acknowledged.

use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_proto::v1;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::api::AnyNode;
use crate::ledger::Ledger;
use crate::payload::RecordId;
use crate::wait;

/// The destination and batch shape of a writer.
#[derive(Debug, Clone)]
pub struct WriterOptions {
    /// The topic, which must already exist.
    pub topic: String,
    /// The partition to write to.
    pub partition: u32,
    /// An id that is unique among the writers of the partition.
    pub writer: u32,
    /// Number of records per batch.
    pub batch_records: u32,
    /// Size of a record's value. Batches of 2 KiB or more are stored outside the Raft log.
    pub value_bytes: usize,
    /// Delay after each batch, so that the writer does not saturate the disk.
    pub pause: Duration,
}

impl WriterOptions {
    /// Returns options for batches of ten 600-byte records.
    pub fn new(topic: &str, partition: u32, writer: u32) -> Self {
        Self {
            topic: topic.to_owned(),
            partition,
            writer,
            batch_records: 10,
            value_bytes: 600,
            pause: Duration::from_millis(2),
        }
    }
}

/// A handle to a writer that runs in a background task.
#[derive(Debug)]
pub struct Writer {
    task: JoinHandle<()>,
    stop: watch::Sender<bool>,
    progress: watch::Receiver<Progress>,
}

#[derive(Debug, Clone, Copy)]
struct Progress {
    /// Number of acknowledged records.
    acknowledged: u64,
    /// The longest time between two acknowledgements.
    longest_gap: Duration,
}

impl Writer {
    /// Starts writing through the nodes at `addresses`.
    pub fn start(
        addresses: Vec<SocketAddrV4>,
        ledger: Arc<Ledger>,
        options: WriterOptions,
    ) -> Self {
        let (stop, stopped) = watch::channel(false);
        let start = Progress { acknowledged: 0, longest_gap: Duration::ZERO };
        let (report, progress) = watch::channel(start);
        let nodes = AnyNode::new(addresses);
        let task = tokio::spawn(write(nodes, ledger, options, stopped, report));
        Self { task, stop, progress }
    }

    /// Waits until `records` more records have been acknowledged.
    ///
    /// # Panics
    /// Panics after a minute, or if the writer fails with a non-retryable error.
    pub async fn wait_for_progress(&mut self, records: u64) {
        let goal = self.progress.borrow().acknowledged + records;
        let reached = self.progress.wait_for(|progress| progress.acknowledged >= goal);
        match tokio::time::timeout(wait::TIMEOUT, reached).await {
            Ok(Ok(_)) => {}
            Ok(Err(_)) => {
                panic!("the writer stopped before {records} more records were acknowledged")
            }
            Err(_) => {
                panic!("{records} more records were not acknowledged within {:?}", wait::TIMEOUT)
            }
        }
    }

    /// Returns the longest time between two acknowledgements so far.
    pub fn longest_gap(&self) -> Duration {
        self.progress.borrow().longest_gap
    }

    /// Stops the writer after its current batch, and returns the longest time between two
    /// acknowledgements.
    ///
    /// # Panics
    /// Panics if the batch is not acknowledged within a minute, or on a non-retryable error.
    pub async fn stop(self) -> Duration {
        let _ = self.stop.send(true);
        let joined = tokio::time::timeout(wait::TIMEOUT, self.task).await;
        joined.expect("the last batch is acknowledged in time").expect("the writer did not fail");
        self.progress.borrow().longest_gap
    }
}

async fn write(
    nodes: AnyNode,
    ledger: Arc<Ledger>,
    options: WriterOptions,
    stopped: watch::Receiver<bool>,
    report: watch::Sender<Progress>,
) {
    let producer = nodes
        .retry("a producer id", |api| async move {
            let request = v1::InitProducerRequest { current: None };
            Ok(api.log().init_producer(request).await?.into_inner())
        })
        .await;
    let count = u64::from(options.batch_records);
    let mut last = Instant::now();
    while !*stopped.borrow() {
        let first = ledger.record_sent(options.partition, options.writer, count);
        let batch = batch(&options, &producer, first);
        let result = nodes
            .retry("producing a batch", |api| {
                let batch = batch.clone();
                async move { api.produce(batch).await }
            })
            .await;
        assert!(result.offset_known, "a quorum acknowledgement must include the offset");
        ledger.record_acknowledged(
            options.partition,
            options.writer,
            first,
            count,
            result.base_offset,
        );
        report.send_modify(|progress| {
            progress.acknowledged += count;
            progress.longest_gap = progress.longest_gap.max(last.elapsed());
        });
        last = Instant::now();
        tokio::time::sleep(options.pause).await;
    }
}

fn batch(
    options: &WriterOptions,
    producer: &v1::InitProducerResponse,
    first: u64,
) -> v1::PartitionRecords {
    let numbers = first..first + u64::from(options.batch_records);
    let records = numbers.map(|number| {
        let id = RecordId { writer: options.writer, number };
        let value = Bytes::from(id.value(options.value_bytes));
        v1::Record { key: None, value: Some(value), ..Default::default() }
    });
    let sequence = v1::ProducerSequence {
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        base_sequence: u32::try_from(first).expect("a test sends fewer than 2^31 records"),
    };
    let set = v1::RecordSet {
        records: records.collect(),
        compression: v1::Compression::None.into(),
        producer: Some(sequence),
    };
    v1::PartitionRecords {
        topic: options.topic.clone(),
        partition: options.partition,
        data: Some(v1::partition_records::Data::Records(set)),
    }
}
