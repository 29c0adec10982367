//! Writes that expire while their shard proposes nothing.

use std::time::Duration;

use futures_util::future::join_all;
use kontiki_client::v1;
use kontiki_records::{BatchBuilder, Compression, Limits, Producer};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use v1::ErrorKind::{Conflict, Throttled, Unavailable};
use v1::log_client::LogClient;
use v1::partition_records::Data;

use crate::setup::{DATA, Situation, TOPIC, direct};

const SHORT_MS: u32 = 1_000;
const LONG_MS: u32 = 20_000;

fn write(bytes: usize, producer: Option<Producer>, timeout_ms: u32) -> v1::ProduceRequest {
    let mut builder = BatchBuilder::new(Limits::default());
    builder.push(-1, None, Some(&vec![7; bytes]), &[]).unwrap();
    let data = Some(Data::Batch(builder.finish(Compression::None, producer).unwrap().into_bytes()));
    let partitions = vec![v1::PartitionRecords { topic: TOPIC.to_owned(), partition: 0, data }];
    v1::ProduceRequest { timeout_ms, partitions, ..Default::default() }
}

/// Pipelines writes on one stream, and returns their offsets.
async fn produce(node: u32, writes: Vec<v1::ProduceRequest>) -> Vec<Result<u64, v1::ErrorKind>> {
    let (requests, outgoing) = mpsc::channel(writes.len());
    let open = async |channel: Channel| {
        LogClient::new(channel).produce_stream(ReceiverStream::new(outgoing)).await
    };
    let mut responses = direct().call(node, open).await.unwrap();
    let mut results = vec![Err(v1::ErrorKind::Unknown); writes.len()];
    for (correlation_id, write) in (0..).zip(writes) {
        requests.send(v1::ProduceRequest { correlation_id, ..write }).await.unwrap();
    }
    drop(requests);
    while let Some(response) = responses.message().await.unwrap() {
        let result = &response.results[0];
        results[response.correlation_id as usize] =
            result.error.as_ref().map_or(Ok(result.base_offset), |error| Err(error.kind()));
    }
    results
}

/// Node 1 leads the shard, and node 2 forwards to it.
#[test]
fn dropped_writes_are_never_stored_and_keep_order_and_idempotence() {
    for node in [1, 2] {
        let mut it = Situation::start(3);
        let leader = it.broker(1).unwrap();
        it.run(async move {
            let init = async |channel: Channel| {
                LogClient::new(channel).init_producer(v1::InitProducerRequest::default()).await
            };
            let id = direct().call(node, init).await.unwrap().producer_id.cast_signed();
            let numbered = |base_sequence, timeout_ms| {
                write(1, Some(Producer { id, epoch: 0, base_sequence }), timeout_ms)
            };
            assert_eq!(produce(node, vec![numbered(0, LONG_MS)]).await, [Ok(0)]);

            let pause = leader.raft().hold(DATA, Instant::now() + Duration::from_secs(3_600));
            let resume = async {
                sleep(Duration::from_secs(3)).await;
                drop(pause.unwrap());
            };
            // The leader drops the first short one. The node holds the second behind 4.5 MB.
            let mut writes = vec![numbered(1, SHORT_MS), numbered(2, LONG_MS)];
            writes.extend(vec![write(900_000, None, LONG_MS); 5]);
            writes.extend([write(1, None, SHORT_MS), write(1, None, LONG_MS)]);
            let (results, ()) = tokio::join!(produce(node, writes), resume);
            assert_eq!(results[..2], [Err(Throttled), Err(Conflict)], "node {node}");
            assert_eq!(results[2..], [Ok(1), Ok(2), Ok(3), Ok(4), Ok(5), Err(Throttled), Ok(6)]);

            let retries = [1, 2, 1].map(|sequence| numbered(sequence, LONG_MS));
            assert_eq!(produce(node, retries.into()).await, [Ok(7), Ok(8), Ok(7)]);
        });
    }
}

/// The followers still answer heartbeats, so the leader keeps its lease.
#[test]
fn a_stalled_shard_with_few_writes_is_unavailable_and_not_overloaded() {
    for node in [1, 2] {
        let mut it = Situation::start(3);
        // A node's first write enables envelopes, without which no write expires.
        it.run(async move {
            assert_eq!(produce(node, vec![write(1, None, LONG_MS)]).await, [Ok(0)]);
        });
        [2, 3].iter().for_each(|follower| it.cluster.nodes[follower].set_stalled(true));
        it.run(async move {
            // The first ones fill the leader's window.
            let writes = (0..100).map(async |number| {
                sleep(Duration::from_millis(8) * number).await;
                produce(node, vec![write(1, None, SHORT_MS / 5)]).await[0]
            });
            let results = join_all(writes).await;
            assert!(!results.contains(&Err(Throttled)), "node {node}: {results:?}");
            assert_eq!(results.last(), Some(&Err(Unavailable)), "node {node}");
        });
    }
}

/// A node's first write enables envelopes. Later writes then wait for those without one, and
/// otherwise for room in the window, or for the batch of their partition.
#[test]
fn a_write_that_times_out_on_its_node_behind_a_backlog_is_throttled() {
    for (node, has_envelopes, is_coalesced) in
        [(1, false, false), (2, false, false), (1, true, false), (2, true, false), (2, true, true)]
    {
        let mut it = Situation::start_with(3, |params| params.link_bytes_per_ms = 1_250);
        it.run(async move {
            if has_envelopes {
                assert_eq!(produce(node, vec![write(1, None, LONG_MS)]).await, [Ok(0)]);
            }
            let small = |timeout_ms| {
                let mut request = write(1, None, timeout_ms);
                if is_coalesced {
                    let records = vec![v1::Record::default()];
                    let set = v1::RecordSet { records, ..Default::default() };
                    request.partitions[0].data = Some(Data::Records(set));
                }
                request
            };
            let backlog = produce(node, vec![write(900_000, None, LONG_MS); 8]);
            let writes = (0..30).map(async |number| {
                sleep(Duration::from_millis(2_000 + 100 * number)).await;
                produce(node, vec![small(if number % 3 == 0 { LONG_MS } else { 20 })]).await[0]
            });
            let (_, results) = tokio::join!(backlog, join_all(writes));
            let case = (node, has_envelopes, is_coalesced);
            assert!(!results.contains(&Err(Unavailable)), "{case:?}: {results:?}");
            assert!(results.contains(&Err(Throttled)), "{case:?}: {results:?}");
        });
    }
}
