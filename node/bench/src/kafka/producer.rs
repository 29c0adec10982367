//! A librdkafka producer with a bounded number of unacknowledged records.

use std::sync::mpsc::{self, Receiver, SyncSender};
use std::time::Instant;

use anyhow::Context as _;
use rdkafka::error::KafkaResult;
use rdkafka::producer::{BaseRecord, DeliveryResult, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext};

use super::STEP_TIMEOUT;
use crate::produce::{TOPIC, random_bytes};
use crate::stats::Latencies;

/// A load generator: a librdkafka producer and the value that it sends.
pub(super) struct KafkaLoad {
    /// Delivery results, each with the time at which the record was sent.
    delivered: Receiver<KafkaResult<Instant>>,
    producer: ThreadedProducer<DeliveryListener>,
    window: usize,
    value: Vec<u8>,
}

struct DeliveryListener(SyncSender<KafkaResult<Instant>>);

impl ClientContext for DeliveryListener {}

impl ProducerContext for DeliveryListener {
    type DeliveryOpaque = Box<Instant>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Self::DeliveryOpaque) {
        // The receiver may have been dropped after an earlier failure.
        let _ = self.0.send(result.as_ref().map(|_| *sent).map_err(|(error, _)| error.clone()));
    }
}

impl KafkaLoad {
    pub(super) fn start(config: &ClientConfig, window: usize, bytes: usize) -> KafkaResult<Self> {
        let (deliveries, delivered) = mpsc::sync_channel(window);
        let producer = config.create_with_context(DeliveryListener(deliveries))?;
        Ok(Self { delivered, producer, window, value: random_bytes(bytes) })
    }

    /// Sends records, and blocks until all of them are acknowledged.
    pub(super) fn send(&self, records: u64, latencies: &mut Latencies) -> anyhow::Result<()> {
        let (mut unsent, mut in_flight) = (records, 0);
        while unsent > 0 || in_flight > 0 {
            if unsent > 0 && in_flight < self.window {
                let record: BaseRecord<'_, (), _, _> =
                    BaseRecord::with_opaque_to(TOPIC, Box::new(Instant::now()));
                let record = record.partition(0).payload(&self.value);
                self.producer.send(record).map_err(|(error, _)| error)?;
                (unsent, in_flight) = (unsent - 1, in_flight + 1);
            } else {
                let sent = self
                    .delivered
                    .recv_timeout(STEP_TIMEOUT)
                    .context("timed out waiting for an acknowledgement")??;
                latencies.record(sent.elapsed());
                in_flight -= 1;
            }
        }
        Ok(())
    }
}
