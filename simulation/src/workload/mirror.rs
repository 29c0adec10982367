//! Two links race to copy a source log with gaps into a mirror, while a third client promotes it.
//!
//! Nothing is recorded in the history: the source is the model. The run fails unless the mirror has
//! every acknowledged range, each record once at its source's offset, and nothing from a link after
//! the promotion or from a producer before it.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join3;
use kontiki_client::v1;
use kontiki_records::{BatchBuilder, Compression, Limits};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use v1::log_client::LogClient;
use v1::partition_records::Data;

use super::ledger::retry;
use super::{Context, record, setup};
use crate::entropy::{EPOCH_S, derive_seed};
use crate::history::{FetchedRecord, PartitionName, RecordName};

const TOPIC: &str = "mirror";
const SOURCE: &str = "kafka/mirror";
/// The source consists of ranges of this many offsets, each with at most one batch.
const RANGE_OFFSETS: u64 = 4;
const TIMESTAMP_MS: i64 = EPOCH_S as i64 * 1_000;

struct Mirror {
    context: Context,
    seed: u64,
    /// The highest log end in a response to a link.
    acknowledged: Cell<u64>,
    is_promoted: Cell<bool>,
}

pub(super) async fn run(mut context: Context) -> Result<(), String> {
    let mut request = v1::SyncMirrorRequest::default();
    (request.topic, request.source, request.partitions) = (TOPIC.into(), SOURCE.into(), 1);
    // Clock faults must not expire the records after the promotion.
    request.configs.insert("retention.ms".to_owned(), "-1".to_owned());
    let admin = context.client.admin();
    retry(TOPIC, async || admin.sync_mirror(request.clone()).await).await?;
    let seed = context.rng.random();
    let it = Mirror { context, seed, acknowledged: Cell::new(0), is_promoted: Cell::new(false) };
    try_join3(Box::pin(it.copy("first")), Box::pin(it.copy("second")), Box::pin(it.promote()))
        .await?;
    Box::pin(it.verify()).await
}

impl Mirror {
    fn rng(&self, name: &str) -> SmallRng {
        SmallRng::seed_from_u64(derive_seed(self.seed, name))
    }

    /// Returns the offsets and values of the source's range that begins at `start`.
    fn source(&self, start: u64) -> Vec<(u64, Bytes)> {
        let mut rng = self.rng(&start.to_string());
        let first = start + rng.random_range(0..2);
        let offsets = first..rng.random_range(first..=start + RANGE_OFFSETS);
        let name = |number| RecordName { client: self.context.id.0, number };
        offsets.map(|it| (it, record::bulky(name(it), &mut rng))).collect()
    }

    fn batch(&self, start: u64) -> Option<Bytes> {
        let (records, mut builder) = (self.source(start), BatchBuilder::new(Limits::default()));
        let base_offset = i64::try_from(records.first()?.0).expect("offsets are small");
        for (_, value) in &records {
            builder.push(TIMESTAMP_MS, None, Some(value), &[]).expect("the record is small");
        }
        let batch = builder.finish(Compression::None, None).expect("the batch has a record");
        Some(batch.at(base_offset, 0).into_bytes())
    }

    /// Appends ranges until it has made one attempt after the promotion.
    async fn copy(&self, link: &str) -> Result<(), String> {
        let (mut rng, mut start) = (self.rng(link), 0);
        let admin = self.context.client.admin();
        loop {
            sleep(Duration::from_millis(rng.random_range(20..400))).await;
            let mut request = v1::AppendMirrorRequest::default();
            (request.topic, request.source) = (TOPIC.into(), SOURCE.into());
            request.start = Some(start);
            request.end = start + RANGE_OFFSETS * rng.random_range(1..=2);
            let starts = (start..request.end).step_by(RANGE_OFFSETS as usize);
            request.batches = starts.filter_map(|it| self.batch(it)).collect();
            let (known, was_promoted) = (self.acknowledged.get(), self.is_promoted.get());
            // A short limit stands for a killed link, whose request can still arrive.
            let limit = Duration::from_millis(5 << rng.random_range(0..10));
            match timeout(limit, Box::pin(admin.append_mirror(request))).await {
                Ok(Ok(_)) if was_promoted => return Err("a promoted mirror took a range".into()),
                Ok(Ok(response)) if response.end < known => {
                    return Err(format!("the mirror's end fell from {known} to {}", response.end));
                }
                Ok(Ok(response)) => start = response.end,
                Ok(Err(_)) | Err(_) if was_promoted => return Ok(()),
                Ok(Err(_)) | Err(_) => {}
            }
            self.acknowledged.set(self.acknowledged.get().max(start));
        }
    }

    /// Tries to produce for a random time, and then promotes the mirror.
    async fn promote(&self) -> Result<(), String> {
        let mut rng = self.rng("promotion");
        while !self.context.stopped() && rng.random_bool(0.9) {
            sleep(Duration::from_millis(rng.random_range(200..1_500))).await;
            if Box::pin(self.produce(&mut rng)).await {
                return Err("a mirror took a producer's record before its promotion".into());
            }
        }
        let request = v1::PromoteMirrorRequest { topic: TOPIC.into(), ..Default::default() };
        let admin = self.context.client.admin();
        retry("promotion", async || admin.promote_mirror(request.clone()).await).await?;
        self.is_promoted.set(true);
        let _ = self.context.stop.clone().wait_for(|stop| *stop).await;
        Ok(())
    }

    /// Writes a record without a value, and returns whether it was acknowledged.
    async fn produce(&self, rng: &mut SmallRng) -> bool {
        let records = v1::RecordSet { records: vec![v1::Record::default()], ..Default::default() };
        let data = Some(Data::Records(records));
        let partitions = vec![v1::PartitionRecords { topic: TOPIC.into(), partition: 0, data }];
        let request = v1::ProduceRequest { partitions, timeout_ms: 1_000, ..Default::default() };
        let call = async |channel: Channel| LogClient::new(channel).produce(request).await;
        let response = self.context.direct.call(self.context.direct.random_node(rng), call).await;
        response.is_ok_and(|it| it.results.iter().all(|it| it.error.is_none()))
    }

    async fn verify(&self) -> Result<(), String> {
        // The liveness check fails the run if the promoted topic never takes a record.
        let mut rng = self.rng("producer");
        while !Box::pin(self.produce(&mut rng)).await {
            sleep(Duration::from_millis(200)).await;
        }
        let at = PartitionName { topic: TOPIC.into(), partition: 0 };
        let records = Box::pin(setup::read(&self.context.client, &at)).await?.records;
        let (copied, produced): (Vec<_>, Vec<_>) =
            records.into_iter().partition(|it| it.record.is_some());
        let end = produced.first().ok_or("the promoted mirror lacks its new record")?.offset;
        let source = (0..end).step_by(RANGE_OFFSETS as usize).flat_map(|it| self.source(it));
        let expected: Vec<FetchedRecord> =
            source.map(|(at, it)| record::from_parts(at, TIMESTAMP_MS, None, Some(&it))).collect();
        if end < self.acknowledged.get() {
            return Err(format!("the mirror ends at {end}, not {}", self.acknowledged.get()));
        }
        let mut pairs = (0..=expected.len()).map(|at| (copied.get(at), expected.get(at)));
        pairs.find(|(found, expected)| found != expected).map_or(Ok(()), |(found, expected)| {
            Err(format!("the mirror has {found:?} where its source has {expected:?}"))
        })
    }
}
