//! The trace contexts of messages, and the spans that link to them. This module uses only
//! `tracing`; the server converts the spans to OpenTelemetry.
//!
//! * `context`: W3C trace contexts
//! * `summary`: the number and the contexts of a span's messages
//! * `span`: the span of one operation on messages

mod context;
mod span;
mod summary;

pub use self::context::{TRACEPARENT, TRACESTATE, TRACESTATE_BYTES_MAX, TraceContext};
pub use self::span::{LINKS_FIELD, MessageSpan, Operation, SpanBudget, TARGET};
pub use self::summary::MessageSummary;
