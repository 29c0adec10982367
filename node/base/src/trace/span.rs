//! The span of an operation on messages, named after OpenTelemetry's messaging conventions.

use tracing::Span;
use tracing::field::Empty;

use super::summary::MessageSummary;
use crate::error::Error;

/// The `tracing` target of message spans. Only the trace exporter enables it.
pub const TARGET: &str = "kontiki::messages";
/// The span field with the contexts to link to. Each line has a `traceparent`, a space and a
/// `tracestate`.
pub const LINKS_FIELD: &str = "kontiki.links";
/// Maximum number of message spans of a request.
const SPANS_MAX: usize = 64;

/// An operation on messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Stores messages in a queue, records in a topic, or events.
    Send,
    /// Stores messages through an exchange.
    Publish,
    /// Stores a request and waits for its reply.
    Request,
    /// Passes a reply on.
    Reply,
    /// Delivers messages, records or events to a consumer.
    Receive,
    /// Acknowledges, releases or rejects messages, or extends their leases.
    Settle,
    /// Moves messages to a dead-letter destination.
    DeadLetter,
    /// Moves messages on an operator's request, or back from a destination that is gone.
    Redrive,
}

impl Operation {
    /// Returns `messaging.operation.name`, `messaging.operation.type` and the span kind.
    fn attributes(self) -> [&'static str; 3] {
        match self {
            Self::Send => ["send", "send", "producer"],
            Self::Publish => ["publish", "send", "producer"],
            Self::Request => ["request", "send", "producer"],
            Self::Reply => ["reply", "send", "producer"],
            Self::Receive => ["receive", "receive", "consumer"],
            Self::Settle => ["settle", "settle", "consumer"],
            Self::DeadLetter => ["dead_letter", "send", "producer"],
            Self::Redrive => ["redrive", "send", "producer"],
        }
    }
}

/// A span that ends when it is dropped. It is never entered, so it can be held across an `await`,
/// and it is boxed to keep futures small.
#[derive(Debug, Default)]
pub struct MessageSpan(Option<Box<Span>>);

/// Starts the spans of one request. They share the limits on the search for trace contexts.
#[derive(Debug, Default)]
pub struct SpanBudget {
    spans: usize,
    summary: MessageSummary,
}

impl SpanBudget {
    /// Like [`MessageSpan::start`]. After 64 spans, further ones are disabled.
    pub fn start(
        &mut self,
        operation: Operation,
        protocol: Option<&'static str>,
        destination: &str,
        summarize: impl FnOnce(&mut MessageSummary),
    ) -> MessageSpan {
        let span = if self.spans < SPANS_MAX { new_span() } else { Span::none() };
        if span.is_disabled() {
            return MessageSpan(None);
        }
        self.spans += 1;
        self.summary.next_span();
        summarize(&mut self.summary);
        describe(&span, operation, destination, &self.summary);
        span.record("network.protocol.name", protocol);
        MessageSpan(Some(Box::new(span)))
    }
}

impl MessageSpan {
    /// Starts the only span of a request. Without an exporter, this checks one disabled callsite
    /// and does not call `summarize`. `protocol` is the client's protocol, if known.
    pub fn start(
        operation: Operation,
        protocol: Option<&'static str>,
        destination: &str,
        summarize: impl FnOnce(&mut MessageSummary),
    ) -> Self {
        SpanBudget::default().start(operation, protocol, destination, summarize)
    }

    /// Returns `None` for a disabled span, so that a loop over many destinations can stop early.
    pub fn enabled(self) -> Option<Self> {
        self.0.is_some().then_some(self)
    }

    /// Records the id of the span's message, if it has exactly one.
    pub fn set_ids<'a>(&self, ids: impl IntoIterator<Item = &'a String>) {
        let Some(span) = &self.0 else { return };
        let mut ids = ids.into_iter();
        if let (Some(id), None) = (ids.next(), ids.next()) {
            span.record("messaging.message.id", id.as_str());
        }
    }

    /// Records the routing key of the span's messages, if they all have the same one.
    pub fn set_routing_keys<'a>(&self, keys: impl IntoIterator<Item = &'a str>) {
        let Some(span) = &self.0 else { return };
        let mut keys = keys.into_iter();
        // A reply address is not exported, because knowing it is the permission to reply.
        let is_shown = |key: &&str| !key.is_empty() && !key.starts_with("amq.rabbitmq.reply-to");
        if let Some(key) = keys.next().filter(is_shown)
            && keys.all(|other| other == key)
        {
            let key = format!("{key:.255}");
            span.record("messaging.rabbitmq.destination.routing_key", key.as_str());
        }
    }

    /// Records the queue from which the node moves the messages.
    pub fn set_source(&self, name: &str) {
        if let Some(span) = &self.0 {
            span.record("kontiki.source.name", name);
        }
    }

    /// Ends the span. Only the kind of a failure is recorded, because its text can quote a client.
    pub fn finish(self, failure: Option<&Error>) {
        if let (Some(span), Some(error)) = (self.0, failure) {
            span.record("error.type", error.kind.name());
            span.record("otel.status_code", "error");
        }
    }
}

fn new_span() -> Span {
    tracing::debug_span!(
        target: TARGET,
        "messages",
        "otel.name" = Empty,
        "otel.kind" = Empty,
        "otel.status_code" = Empty,
        "error.type" = Empty,
        "network.protocol.name" = Empty,
        "messaging.system" = "kontiki",
        "messaging.operation.name" = Empty,
        "messaging.operation.type" = Empty,
        "messaging.destination.name" = Empty,
        "messaging.message.id" = Empty,
        "messaging.batch.message_count" = Empty,
        "messaging.rabbitmq.destination.routing_key" = Empty,
        "kontiki.source.name" = Empty,
        "kontiki.links" = Empty
    )
}

fn describe(span: &Span, operation: Operation, destination: &str, summary: &MessageSummary) {
    let [name, operation_type, kind] = operation.attributes();
    // The destination may not have been validated yet.
    let destination = format!("{destination:.255}");
    span.record("otel.name", format!("{name} {destination}").as_str());
    span.record("otel.kind", kind);
    span.record("messaging.operation.name", name);
    span.record("messaging.operation.type", operation_type);
    span.record("messaging.destination.name", destination.as_str());
    span.record("messaging.batch.message_count", i64::try_from(summary.count()).ok());
    span.record(LINKS_FIELD, summary.links().as_str());
}
