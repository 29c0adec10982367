//! Adds bindings one at a time, and after each one publishes through every node, even isolated or
//! removed nodes that do not know the binding.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{join_all, select_ok};
use kontiki_client::v1;
use tonic::transport::Channel;
use v1::binding::Destination;
use v1::exchanges_client::ExchangesClient;

use super::{Context, Ledger, TIMEOUT_MS, retry};
use crate::history::{LedgerCall, OpResponse, RecordName};
use crate::workload::exchanges::publish_result;

/// The exchange under test. It has no alternate exchange, so a node that knows no matching binding
/// confirms a message without storing it anywhere.
const EXCHANGE: &str = "growing";
const QUEUES: [&str; 2] = ["bound-a", "bound-b"];

pub(in crate::workload) async fn run(context: Context) -> Result<(), String> {
    let mut ledger = Ledger::new(context);
    for queue in QUEUES {
        ledger.create(queue, None, None).await?;
    }
    let exchange = v1::Exchange {
        exchange: EXCHANGE.to_owned(),
        kind: v1::ExchangeKind::Direct.into(),
        ..v1::Exchange::default()
    };
    let request = v1::CreateExchangeRequest { exchange: Some(exchange) };
    let admin = ledger.context.client.admin();
    retry(EXCHANGE, async || admin.create_exchange(request.clone()).await).await?;
    for (round, queue) in QUEUES.into_iter().cycle().enumerate() {
        if ledger.context.stopped() {
            break;
        }
        let key = format!("key-{}", round / QUEUES.len());
        bind(&ledger, &key, queue).await;
        // The test history has millisecond resolution. Wait, so that it shows the publishes as
        // later than the bind.
        tokio::time::sleep(Duration::from_millis(2)).await;
        let nodes = ledger.context.direct.node_ids();
        let messages: Vec<_> = nodes.map(|node| (node, ledger.message(100))).collect();
        join_all(messages.into_iter().map(|(node, it)| publish(&ledger, node, &key, it))).await;
        ledger.context.pause().await;
    }
    for queue in QUEUES {
        ledger.list(queue, &BTreeSet::new()).await?;
    }
    Ok(())
}

/// Sends the bind request to all nodes concurrently, so that an isolated node cannot delay it.
async fn bind(ledger: &Ledger, key: &str, queue: &str) {
    let binding = v1::Binding {
        exchange: EXCHANGE.to_owned(),
        destination: Some(Destination::Queue(queue.to_owned())),
        key: key.to_owned(),
        ..v1::Binding::default()
    };
    let direct = &ledger.context.direct;
    let attempts = direct.node_ids().map(|node| {
        let request = v1::BindRequest { binding: Some(binding.clone()) };
        let bind = async move |channel: Channel| ExchangesClient::new(channel).bind(request).await;
        Box::pin(direct.call(node, bind))
    });
    let work = async { select_ok(attempts).await.map(|_| OpResponse::Done) };
    ledger.op(LedgerCall::Bind { key: key.to_owned(), queue: queue.to_owned() }, work).await;
}

async fn publish(
    ledger: &Ledger,
    node: u32,
    key: &str,
    (message, outgoing): (RecordName, v1::OutgoingMessage),
) {
    let publication = v1::Publication {
        routing_key: key.to_owned(),
        message: Some(outgoing),
        ..v1::Publication::default()
    };
    let (exchange, messages) = (EXCHANGE.to_owned(), vec![publication]);
    let request =
        v1::PublishRequest { exchange, messages, timeout_ms: TIMEOUT_MS, correlation_id: 0 };
    let publish = async |channel: Channel| ExchangesClient::new(channel).publish(request).await;
    let work = async { publish_result(ledger.context.direct.call(node, publish).await?) };
    ledger.op(LedgerCall::Publish { key: key.to_owned(), message, node }, work).await;
}
