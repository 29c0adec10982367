//! An AMQP publisher that sends each message once, several at a time, and records the confirms.
//! Half of its channels do not use confirms.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use amq_protocol::protocol::{AMQPClass, basic, confirm};
use kontiki_client::v1::{self, ErrorKind};
use rand::Rng as _;

use super::channel::{COPIES, Channel, EXCHANGE};
use super::consume::record_call;
use crate::history::{AmqpCall, Call, OpId, OpResponse, Outcome, RecordName};
use crate::workload::direct::REQUEST_TIMEOUT;
use crate::workload::ledger::retry;
use crate::workload::{Context, record};

/// Unconfirmed publish operations by their delivery tag on the channel.
type Unconfirmed = BTreeMap<u64, OpId>;

pub(in crate::workload) async fn publish(mut context: Context) {
    let mut number = 0;
    while !context.stopped() {
        let mut unconfirmed = Unconfirmed::new();
        if let Err(error) = publish_on_connection(&mut context, &mut number, &mut unconfirmed).await
        {
            for op in unconfirmed.into_values() {
                context.complete(op, Outcome::Unknown(error.to_string()));
            }
        }
        context.pause().await;
    }
}

async fn publish_on_connection(
    context: &mut Context,
    number: &mut u64,
    unconfirmed: &mut Unconfirmed,
) -> io::Result<()> {
    let mut channel = Channel::open(context).await?;
    channel.declare(COPIES).await?;
    let confirms = context.rng.random_bool(0.5);
    if confirms {
        let select = confirm::AMQPMethod::Select(confirm::Select { nowait: false });
        channel.call(AMQPClass::Confirm(select)).await?;
    }
    let before = *number;
    record_call(context, AmqpCall::Open(RecordName { client: context.id.0, number: before + 1 }));
    while !context.stopped() && context.rng.random_bool(0.95) {
        // With gaps, the messages become separate commands that are in flight together.
        let gap_ms = [0, 3, 20][context.rng.random_range(0..3)];
        for _ in 0..context.rng.random_range(1..6) {
            tokio::time::sleep(Duration::from_millis(gap_ms)).await;
            *number += 1;
            let message = RecordName { client: context.id.0, number: *number };
            let body = record::value(message, context.sizes, &mut context.rng);
            let exchange = if context.rng.random_bool(0.5) { EXCHANGE } else { "" };
            let op = context.invoke(Call::Amqp(AmqpCall::Publish(message)));
            if confirms {
                unconfirmed.insert(*number - before, op);
            } else {
                context.complete(op, Outcome::Unknown("no confirms".to_owned()));
            }
            channel.publish(exchange, &body).await?;
        }
        while !unconfirmed.is_empty() {
            handle_confirm(context, &channel.method(REQUEST_TIMEOUT).await?, unconfirmed);
        }
        context.pause().await;
    }
    Ok(())
}

/// Records the messages of the queue [`COPIES`] in their stored order.
pub(in crate::workload) async fn read_copies(context: &Context) -> Result<(), String> {
    let mut from = 0;
    loop {
        let peek = async || {
            let request = v1::PeekRequest {
                queue: COPIES.to_owned(),
                from,
                max_messages: 1_000,
                ..Default::default()
            };
            match context.client.admin().peek(request).await {
                // No publisher got as far as declaring the queue.
                Err(error) if error.kind == ErrorKind::NotFound => Ok(v1::PeekResponse::default()),
                page => page,
            }
        };
        let page = retry(COPIES, peek).await?;
        for message in page.messages.iter().filter_map(|peeked| peeked.message.as_ref()) {
            let name = record::name(Some(&message.body)).ok_or("a copy has an invalid body")?;
            record_call(context, AmqpCall::Peek(name));
        }
        if !page.more {
            return Ok(());
        }
        from = page.next;
    }
}

fn handle_confirm(context: &Context, method: &AMQPClass, unconfirmed: &mut Unconfirmed) {
    let (tag, multiple, outcome) = if let AMQPClass::Basic(basic::AMQPMethod::Ack(ack)) = method {
        (ack.delivery_tag, ack.multiple, Outcome::Ok(OpResponse::Done))
    } else if let AMQPClass::Basic(basic::AMQPMethod::Nack(nack)) = method {
        (nack.delivery_tag, nack.multiple, Outcome::Unknown("nack".to_owned()))
    } else {
        panic!("expected a confirm, got {method:?}");
    };
    assert!(unconfirmed.contains_key(&tag), "confirm for unknown or confirmed tag {tag}");
    let first = if multiple { 0 } else { tag };
    for (_, op) in unconfirmed.extract_if(first..=tag, |_, _| true) {
        context.complete(op, outcome.clone());
    }
}
