//! Produces on a stream without waiting for responses, without retries and without sequence
//! numbers, so that only the nodes keep the records in order.

pub(super) mod kafka;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join;
use kontiki_client::{Error, v1};
use kontiki_records::{BatchBuilder, Compression, Limits};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use v1::log_client::LogClient;
use v1::partition_records::Data;

use super::all_nodes::target_partition;
use super::direct::{self, REQUEST_TIMEOUT, failure};
use super::{Context, outcome, record};
use crate::history::{Call, OpId, OpResponse, Outcome, PartitionName, Producer, RecordName};

/// Maximum number of records on one stream.
const RECORDS_MAX: usize = 60;
/// The number of records on a stream of the expiring producer.
const EXPIRING_RECORDS: usize = 150;
/// The timeout of the expiring producer's other writes, which are stored after the gaps.
const PATIENT_MS: u32 = 20_000;
const NO_TIMESTAMP: i64 = -1;

/// The operations without a response, by correlation id.
type Pending = RefCell<BTreeMap<u64, OpId>>;

/// If it `expires`, the producer writes to the bulk producer's partition.
pub(super) async fn run(mut context: Context, expires: bool) {
    let mut rng = SmallRng::seed_from_u64(context.rng.random());
    let (mut number, mut session) = (0, 0);
    while !context.stopped() {
        Box::pin(produce_on_stream(&context, expires, &mut rng, session, &mut number)).await;
        session += 1;
        context.pause().await;
    }
}

async fn produce_on_stream(
    context: &Context,
    expires: bool,
    rng: &mut SmallRng,
    session: u32,
    number: &mut u64,
) {
    let node = context.direct.random_node(rng);
    let (requests, outgoing) = mpsc::channel(RECORDS_MAX);
    let open = async |channel: Channel| {
        LogClient::new(channel).produce_stream(ReceiverStream::new(outgoing)).await
    };
    let Ok(mut responses) = context.direct.call(node, open).await else { return };
    // A node's first write to a shard enables expiry, which takes seconds during an overload.
    let (count, pause_ms_max) =
        if expires { (EXPIRING_RECORDS, 80) } else { (rng.random_range(10..=RECORDS_MAX), 30) };
    let pending = Pending::default();
    let send = async {
        for _ in 0..count {
            let name = RecordName { client: context.id.0, number: *number };
            *number += 1;
            let at = PartitionName { partition: expires.into(), ..target_partition(context) };
            let timeout_ms = match expires {
                false => 3_000,
                // On a fast link, only the shortest timeouts end before the write is proposed.
                true if rng.random_bool(0.7) => 500 >> rng.random_range(0..7),
                true => PATIENT_MS,
            };
            let (op, batch) = invoke(context, &at, session, name, &record::padded(name, 0, rng));
            pending.borrow_mut().insert(name.number, op);
            if requests.send(request(at, name, batch, timeout_ms)).await.is_err() {
                break;
            }
            sleep(Duration::from_millis(rng.random_range(1..pause_ms_max))).await;
        }
    };
    let limit =
        REQUEST_TIMEOUT + Duration::from_millis(if expires { PATIENT_MS.into() } else { 0 });
    let receive = async {
        for _ in 0..count {
            let mut response = match timeout(limit, responses.message()).await {
                Ok(Ok(Some(response))) => response,
                Ok(Err(status)) => return Err(direct::error(&status)),
                Ok(Ok(None)) | Err(_) => {
                    return Err(failure(v1::ErrorKind::Unknown, "no response"));
                }
            };
            let op = pending.borrow_mut().remove(&response.correlation_id);
            let result = response.results.pop().expect("one result per requested partition");
            let offset = result.offset_known.then_some(result.base_offset);
            let done =
                result.error.map_or(Ok(OpResponse::Produced { offset }), |it| Err(it.into()));
            context.complete(op.expect("each request has one response"), outcome(done));
        }
        Ok::<(), Error>(())
    };
    if let ((), Err(error)) = join(send, receive).await {
        context.direct.evict_if_broken(node, &error);
        for op in pending.take().into_values() {
            context.complete(op, Outcome::Unknown(error.to_string()));
        }
    }
}

/// Records the start of a write, and returns its batch.
fn invoke(
    context: &Context,
    at: &PartitionName,
    session: u32,
    name: RecordName,
    value: &[u8],
) -> (OpId, Bytes) {
    let op = context.invoke(Call::Produce {
        at: at.clone(),
        producer: Producer { idempotent: false, is_pipelined: true, session },
        record: name,
        checksum: crc32c::crc32c(value),
    });
    // A node would coalesce plain records, and keep only one append in flight.
    let mut builder = BatchBuilder::new(Limits::default());
    builder.push(NO_TIMESTAMP, None, Some(value), &[]).expect("the record is small");
    let batch = builder.finish(Compression::None, None).expect("the batch has a record");
    (op, batch.into_bytes())
}

fn request(
    at: PartitionName,
    name: RecordName,
    batch: Bytes,
    timeout_ms: u32,
) -> v1::ProduceRequest {
    let data = Some(Data::Batch(batch));
    v1::ProduceRequest {
        correlation_id: name.number,
        timeout_ms,
        partitions: vec![v1::PartitionRecords { topic: at.topic, partition: at.partition, data }],
        ..v1::ProduceRequest::default()
    }
}
