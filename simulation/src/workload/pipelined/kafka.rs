//! Pipelined `Produce` requests on one Kafka connection.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::join;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::io::{AsyncRead, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::invoke;
use crate::clients::kafka::{decode, encode, read_frame, text};
use crate::cluster::KAFKA_PORT;
use crate::history::{OpResponse, Outcome, PartitionName, RecordName};
use crate::workload::all_nodes::target_partition;
use crate::workload::{Context, record};

/// A node forwards the first version to the leader, and redirects the client with the second.
const VERSIONS: [i16; 2] = [7, 10];
/// Maximum number of records on one connection.
const RECORDS_MAX: i32 = 300;

/// The size of a bulk producer's records.
pub const BULK_RECORD_BYTES: usize = 250_000;

/// The requests of a producer.
pub struct Load {
    partition: u32,
    padding_bytes: usize,
    in_flight_max: usize,
    timeout_ms: u16,
}

/// Small records, for the partition that the other pipelined producers use.
pub const SMALL: Load =
    Load { partition: 0, padding_bytes: 0, in_flight_max: 200, timeout_ms: 6_000 };
/// Records that keep a slow link busy for seconds, for a partition on another shard.
pub const BULK: Load =
    Load { partition: 1, padding_bytes: BULK_RECORD_BYTES, in_flight_max: 16, timeout_ms: 30_000 };

/// Produces on one connection after another, until the client is stopped.
pub async fn run(mut context: Context, load: &Load) {
    let mut rng = SmallRng::seed_from_u64(context.rng.random());
    let (mut number, mut session) = (0, 0);
    while !context.stopped() {
        Box::pin(produce_on_connection(&context, load, &mut rng, session, &mut number)).await;
        session += 1;
        context.pause().await;
    }
}

async fn produce_on_connection(
    context: &Context,
    load: &Load,
    rng: &mut SmallRng,
    session: u32,
    number: &mut u64,
) {
    let node = context.direct.random_node(rng);
    let Ok(stream) = context.direct.stream(node, KAFKA_PORT).await else { return };
    let (mut responses, mut requests) = tokio::io::split(stream);
    let at = PartitionName { partition: load.partition, ..target_partition(context) };
    let version = VERSIONS[usize::from(rng.random_bool(0.7))];
    let (sent, mut in_flight) = mpsc::channel(load.in_flight_max);
    let send = async move {
        for id in (0..RECORDS_MAX).take_while(|_| !context.stopped()) {
            let Ok(slot) = sent.reserve().await else { break };
            let name = RecordName { client: context.id.0, number: *number };
            *number += 1;
            let value = record::padded(name, load.padding_bytes, rng);
            let (op, batch) = invoke(context, &at, session, name, &value);
            slot.send((id, op));
            if requests.write_all(&request(load, &at, id, version, batch)).await.is_err() {
                break;
            }
            sleep(Duration::from_millis(rng.random_range(5..50))).await;
        }
    };
    let receive = async {
        let mut is_broken = false;
        while let Some((id, op)) = in_flight.recv().await {
            let result = if is_broken {
                Err(io::ErrorKind::ConnectionAborted.into())
            } else {
                response(load, &mut responses, id, version).await
            };
            is_broken = result.is_err();
            // After a later error, keep sending: those requests could overtake a retry.
            if is_broken || (id == 0 && !matches!(result, Ok(Outcome::Ok(_)))) {
                in_flight.close();
            }
            context.complete(op, result.unwrap_or_else(|it| Outcome::Unknown(it.to_string())));
        }
    };
    join(send, receive).await;
}

fn request(load: &Load, at: &PartitionName, id: i32, version: i16, batch: Bytes) -> BytesMut {
    let partition = PartitionProduceData::default()
        .with_index(at.partition.cast_signed())
        .with_records(Some(batch));
    let topic = TopicProduceData::default()
        .with_name(TopicName(text(&at.topic)))
        .with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(load.timeout_ms.into())
        .with_topic_data(vec![topic]);
    encode(id, version, &request)
}

async fn response(
    load: &Load,
    responses: &mut (impl AsyncRead + Unpin),
    id: i32,
    version: i16,
) -> io::Result<Outcome> {
    let limit = Duration::from_millis(u64::from(load.timeout_ms) + 1_000);
    let frame = timeout(limit, read_frame(responses)).await??;
    let response = decode::<ProduceRequest>(id, version, frame);
    let result = &response.responses[0].partition_responses[0];
    Ok(match result.error_code {
        0 => Outcome::Ok(OpResponse::Produced { offset: result.base_offset.try_into().ok() }),
        // Kafka's retriable errors do not promise that nothing was stored.
        code => Outcome::Unknown(format!("error {code}: {:?}", result.error_message)),
    })
}
