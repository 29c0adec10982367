//! Starts the spans of requests that store, deliver or settle messages. Without an exporter, no
//! function here looks at a message.

use kontiki_base::trace::{MessageSpan, MessageSummary, Operation, SpanBudget};
use kontiki_events::event::{Event, NewEvent};
use kontiki_events::request::Append;
use kontiki_events::{store_name, trace};
use kontiki_log::produce::{Data, PartitionRecords};
use kontiki_queues::exchanges::Publication;
use kontiki_queues::requests::{Reply, Request};
use kontiki_queues::{Message, NewMessage, Settle};
use kontiki_state::catalog::host;
use kontiki_transactions::unit::{Unit, UnitWrite};

use crate::session::Protocol;

pub(super) fn send(protocol: Protocol, queue: &str, messages: &[NewMessage]) -> MessageSpan {
    MessageSpan::start(Operation::Send, Some(protocol.name()), queue, |summary| {
        summary.add_headers(messages.iter().map(|it| &it.headers));
    })
}

pub(super) fn publish(protocol: Protocol, exchange: &str, messages: &[Publication]) -> MessageSpan {
    let (protocol, exchange) = (Some(protocol.name()), exchange_name(exchange));
    let span = MessageSpan::start(Operation::Publish, protocol, exchange, |summary| {
        summary.add_headers(messages.iter().map(|it| &it.message.headers));
    });
    span.set_routing_keys(messages.iter().map(|it| it.routing_key.as_str()));
    span
}

/// The default exchange of each virtual host has an internal name, which clients do not know.
fn exchange_name(exchange: &str) -> &str {
    if host::local(exchange).is_empty() { "amq.default" } else { exchange }
}

pub(super) fn request(protocol: Protocol, request: &Request) -> MessageSpan {
    MessageSpan::start(Operation::Request, Some(protocol.name()), &request.queue, |summary| {
        summary.add_headers([&request.message.headers]);
    })
}

pub(super) fn reply(protocol: Protocol, reply: &Reply) -> MessageSpan {
    // A generated address is not exported, because knowing it is the permission to reply.
    let destination = reply.reply_to.strip_prefix("queue:").unwrap_or("(temporary)");
    MessageSpan::start(Operation::Reply, Some(protocol.name()), destination, |summary| {
        summary.add_headers([&reply.headers]);
    })
}

/// Records a delivery. The span omits the time for which the consumer waited.
pub(super) fn received(protocol: Protocol, queue: &str, messages: &[Message]) {
    if messages.is_empty() {
        return;
    }
    let span = MessageSpan::start(Operation::Receive, Some(protocol.name()), queue, |summary| {
        summary.add_headers(messages.iter().map(|it| &it.headers));
    });
    span.set_ids(messages.iter().map(|it| &it.message_id));
}

/// The span has no links, because a settlement does not read its message.
pub(super) fn settle(protocol: Protocol, queue: &str, settlements: &[Settle]) -> MessageSpan {
    MessageSpan::start(Operation::Settle, Some(protocol.name()), queue, |summary| {
        summary.add_count(settlements.len());
    })
}

/// Returns a span for each of the first partitions, or none without an exporter.
pub(super) fn produce(protocol: Protocol, partitions: &[PartitionRecords]) -> Vec<MessageSpan> {
    let (mut budget, protocol) = (SpanBudget::default(), Some(protocol.name()));
    let spans = partitions.iter().map(|it| {
        budget.start(Operation::Send, protocol, &it.topic, |summary| add_data(summary, &it.data))
    });
    spans.map_while(MessageSpan::enabled).collect()
}

fn add_data(summary: &mut MessageSummary, data: &Data) {
    match data {
        Data::Records(set) => summary.add_headers(set.records.iter().map(|it| &it.headers)),
        Data::Batch(batch) => summary.add_batch(batch),
    }
}

pub(super) fn append(protocol: Protocol, store: &str, appends: &[Append]) -> MessageSpan {
    events(Operation::Send, protocol, store, appends.iter().flat_map(|it| &it.events))
}

/// Records a delivery of events.
pub(super) fn read(protocol: Protocol, store: &str, page: &[Event]) {
    events(Operation::Receive, protocol, store, page.iter().map(|it| &it.content)).finish(None);
}

fn events<'a>(
    operation: Operation,
    protocol: Protocol,
    store: &str,
    events: impl IntoIterator<Item = &'a NewEvent>,
) -> MessageSpan {
    MessageSpan::start(operation, Some(protocol.name()), store_name(store), |summary| {
        add_events(summary, events);
    })
}

fn add_events<'a>(summary: &mut MessageSummary, events: impl IntoIterator<Item = &'a NewEvent>) {
    for event in events {
        summary.add(|| trace::context(&event.metadata));
    }
}

/// Returns a span for each of the first writes with messages, or none without an exporter.
pub(super) fn unit(protocol: Protocol, unit: &Unit) -> Vec<MessageSpan> {
    let mut budget = SpanBudget::default();
    let mut start = |operation, destination: &str, summarize: &dyn Fn(&mut MessageSummary)| {
        Some(budget.start(operation, Some(protocol.name()), destination, summarize))
    };
    let spans = unit.writes.iter().filter_map(|write| match write {
        UnitWrite::Produce { topic, data, .. } => {
            start(Operation::Send, topic, &|summary: &mut MessageSummary| add_data(summary, data))
        }
        UnitWrite::Send { queue, messages } => {
            start(Operation::Send, queue, &|summary: &mut MessageSummary| {
                summary.add_headers(messages.iter().map(|it| &it.headers));
            })
        }
        UnitWrite::Publish { exchange, messages } => {
            start(Operation::Publish, exchange_name(exchange), &|summary: &mut MessageSummary| {
                summary.add_headers(messages.iter().map(|it| &it.message.headers));
            })
            .inspect(|span| {
                span.set_routing_keys(messages.iter().map(|it| it.routing_key.as_str()))
            })
        }
        UnitWrite::Settle { queue, settlements } => {
            start(Operation::Settle, queue, &|summary: &mut MessageSummary| {
                summary.add_count(settlements.len())
            })
        }
        UnitWrite::Append { store, append } => {
            start(Operation::Send, store_name(store), &|summary: &mut MessageSummary| {
                add_events(summary, &append.events)
            })
        }
        UnitWrite::Position { .. } | UnitWrite::Offsets { .. } => None,
    });
    spans.map_while(MessageSpan::enabled).collect()
}
