//! A workload that detects stale reads: it writes and reads through all nodes concurrently, with
//! short timeouts.

use std::cell::Cell;
use std::future::Future;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kontiki_client::{Error, v1};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use tonic::transport::Channel;
use v1::list_offsets_request::Query;
use v1::list_offsets_request::query::At;
use v1::log_client::LogClient;
use v1::partition_records::Data;

use super::direct::failure;
use super::{Context, record};
use crate::history::{Call, OpResponse, PartitionName, Producer, RecordName};
use crate::profile::MessageSizes;

/// Timeout for a request to a node.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(300);
/// Minimum and maximum pause between two operations on the same node.
const PAUSE_MS: (u64, u64) = (5, 40);

/// Returns the single partition that this workload writes and reads, so that every read can reveal
/// a missed write.
pub(super) fn target_partition(context: &Context) -> PartitionName {
    PartitionName { topic: context.topics.stable[0].0.clone(), partition: 0 }
}

/// Repeatedly appends a record through each node.
pub(super) async fn write(context: Context) {
    let (at, number) = (target_partition(&context), Cell::new(0));
    let (context, at, number) = (&context, &at, &number);
    each_node(context, PAUSE_MS, async |node, rng| {
        let name = RecordName { client: context.id.0, number: number.replace(number.get() + 1) };
        let value = record::value(name, MessageSizes::Mixed, rng);
        produce(context, node, at, name, value, REQUEST_TIMEOUT).await;
    })
    .await;
}

/// Appends one record through one node, without retries. Returns whether it was acknowledged.
pub(super) async fn produce(
    context: &Context,
    node: u32,
    at: &PartitionName,
    name: RecordName,
    value: Bytes,
    timeout: Duration,
) -> bool {
    let call = Call::Produce {
        at: at.clone(),
        producer: Producer { idempotent: false, is_pipelined: false, session: node },
        record: name,
        checksum: crc32c::crc32c(&value),
    };
    let record = v1::Record { value: Some(value), ..v1::Record::default() };
    let records = v1::RecordSet { records: vec![record], ..v1::RecordSet::default() };
    let partition = v1::PartitionRecords {
        topic: at.topic.clone(),
        partition: at.partition,
        data: Some(Data::Records(records)),
    };
    let request = v1::ProduceRequest {
        timeout_ms: u32::try_from(timeout.as_millis()).expect("the timeout fits in u32"),
        partitions: vec![partition],
        ..v1::ProduceRequest::default()
    };
    let produce = async |channel: Channel| LogClient::new(channel).produce(request).await;
    let work = async {
        let mut response = with_timeout(timeout, context.direct.call(node, produce)).await?;
        let result = response.results.pop().expect("one result per requested partition");
        match result.error {
            Some(error) => Err(error.into()),
            None => Ok(OpResponse::Produced {
                offset: result.offset_known.then_some(result.base_offset),
            }),
        }
    };
    context.op(call, work).await.is_some()
}

/// Repeatedly requests the partition's latest offset from each node.
pub(super) async fn read(context: Context) {
    let at = target_partition(&context);
    let (context, at) = (&context, &at);
    each_node(context, PAUSE_MS, async |node, _| {
        let query = Query {
            topic: at.topic.clone(),
            partition: at.partition,
            at: Some(At::Latest(true)),
            ..Default::default()
        };
        let request = v1::ListOffsetsRequest { queries: vec![query], ..Default::default() };
        let list = async |channel: Channel| LogClient::new(channel).list_offsets(request).await;
        let work = async {
            let mut response =
                with_timeout(REQUEST_TIMEOUT, context.direct.call(node, list)).await?;
            let result = response.results.pop().expect("one result per requested partition");
            match result.error {
                Some(error) => Err(error.into()),
                None => Ok(OpResponse::Offset(result.offset)),
            }
        };
        context.op(Call::Latest { at: at.clone() }, work).await;
    })
    .await;
}

/// For each node, concurrently calls `work` in a loop until this simulated client is stopped.
pub(super) async fn each_node(
    context: &Context,
    pause_ms: (u64, u64),
    work: impl AsyncFn(u32, &mut SmallRng),
) {
    let work = &work;
    let all = context.direct.node_ids().map(|node| async move {
        let mut rng = SmallRng::seed_from_u64(u64::from(context.id.0) << 32 | u64::from(node));
        while !context.stopped() {
            work(node, &mut rng).await;
            let pause = rng.random_range(pause_ms.0..=pause_ms.1);
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
    });
    join_all(all).await;
}

async fn with_timeout<A>(
    timeout: Duration,
    call: impl Future<Output = Result<A, Error>>,
) -> Result<A, Error> {
    let timed_out = |_| failure(v1::ErrorKind::Unknown, "request timed out");
    tokio::time::timeout(timeout, call).await.map_err(timed_out)?
}
