//! Produces records with the production client's producer.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use kontiki_client::{Error, NewRecord, Producer, ProducerOptions};
use rand::Rng as _;

use super::{Context, outcome, record};
use crate::entropy::EPOCH_S;
use crate::history::{self, Call, OpId, OpResponse, RecordName};

/// Maximum number of records that a client has in flight.
const IN_FLIGHT_MAX: usize = 60;
/// The timestamp of records that are copied from elsewhere: 30 days before the run.
const OLD_TIMESTAMP_MS: i64 = (EPOCH_S.cast_signed() - 30 * 86_400) * 1_000;

pub(super) async fn run(mut context: Context, idempotent: bool) {
    let (mut number, mut session) = (0, 0);
    while !context.stopped() {
        session += send(&mut context, idempotent, session, &mut number).await;
        context.pause().await;
    }
}

/// Creates a producer and sends a random number of records with it. Returns the number of producers
/// created: 1, or 0 on failure.
pub(super) async fn send(
    context: &mut Context,
    idempotent: bool,
    session: u32,
    number: &mut u64,
) -> u32 {
    let options = ProducerOptions {
        idempotent,
        linger_ms: context.rng.random_range(0..20),
        batch_bytes: context.rng.random_range(1_024..32 << 10),
        in_flight_max: context.rng.random_range(1..=5),
        delivery_timeout_ms: context.rng.random_range(10_000..40_000),
        ..ProducerOptions::default()
    };
    match context.client.producer(options).await {
        Ok(producer) => {
            send_session(context, &producer, idempotent, session, number).await;
            1
        }
        Err(error) => {
            tracing::info!(%error, "failed to create a producer");
            0
        }
    }
}

/// Sends a random number of records, or until an error or the stop signal, and waits for all
/// results.
async fn send_session(
    context: &mut Context,
    producer: &Producer,
    idempotent: bool,
    session: u32,
    number: &mut u64,
) {
    let records = context.rng.random_range(20..400);
    let mut in_flight = FuturesUnordered::new();
    let mut failed = false;
    for _ in 0..records {
        if context.stopped() || failed {
            break;
        }
        let at = context.random_partition();
        let name = RecordName { client: context.id.0, number: *number };
        *number += 1;
        let (key, value) = record::key_and_value(name, context.sizes, &mut context.rng);
        let call = Call::Produce {
            at: at.clone(),
            producer: history::Producer { idempotent, is_pipelined: false, session },
            record: name,
            checksum: crc32c::crc32c(&value),
        };
        let op = context.invoke(call);
        // The first topic has default settings, so it must keep these records too.
        let is_old = session.is_multiple_of(2) && at.topic == context.topics.stable[0].0;
        let mut new = NewRecord::new(at.topic, value).partition(at.partition);
        if is_old {
            new = new.timestamp_ms(OLD_TIMESTAMP_MS);
        }
        if let Some(key) = key {
            new = new.key(key);
        }
        match producer.send(new).await {
            Ok(delivery) => in_flight.push(async move { (op, delivery.await) }),
            Err(error) => failed |= record_outcome(context, op, Err(error)),
        }
        let more = context.rng.random_bool(0.7);
        while !in_flight.is_empty() && (in_flight.len() >= IN_FLIGHT_MAX || !more) {
            let (op, delivered) = in_flight.next().await.expect("a record is in flight");
            failed |= record_outcome(context, op, delivered);
            if more || context.rng.random_bool(0.5) {
                break;
            }
        }
        // Alternate between bursts and pauses.
        if context.rng.random_bool(0.6) {
            context.pause().await;
        } else {
            tokio::time::sleep(Duration::from_millis(context.rng.random_range(0..4))).await;
        }
    }
    while let Some((op, delivered)) = in_flight.next().await {
        record_outcome(context, op, delivered);
    }
}

/// Records the outcome of a send in the history. Returns true if the send failed, so that the
/// caller starts over with a new producer.
fn record_outcome(
    context: &Context,
    op: OpId,
    delivered: Result<kontiki_client::Delivered, Error>,
) -> bool {
    let response = delivered.map(|delivered| OpResponse::Produced { offset: delivered.offset });
    let failed = response.is_err();
    context.complete(op, outcome(response));
    failed
}
