//! Records the nodes' log messages in the trace, tagged with the node's name.
//!
//! turmoil opens a span for each host in each step. `tracing_subscriber`'s registry would spend a
//! twentieth of a run on storing them.

use std::fmt::Write as _;

use parking_lot::Mutex;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event as LogEvent, Level, Metadata, Subscriber};

use crate::trace::{Event, Trace};

/// The name and the ID of the span in which turmoil runs a host.
const HOST_SPAN: (&str, u64) = ("node", 1);
/// The ID of all other spans, which are not recorded.
const OTHER_SPAN: u64 = 2;

/// Installs a global subscriber that records log messages in the trace.
///
/// # Panics
/// Panics if the process already has a global subscriber.
pub fn capture(trace: Trace) {
    tracing::subscriber::set_global_default(TraceSubscriber { trace, host: Mutex::default() })
        .expect("no other global subscriber is installed");
}

struct TraceSubscriber {
    trace: Trace,
    /// The name of the running host; empty between two steps.
    host: Mutex<String>,
}

impl Subscriber for TraceSubscriber {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let ours = metadata.target().starts_with("kontiki") && *metadata.level() <= Level::INFO;
        ours || is_host_span(metadata)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::INFO)
    }

    fn new_span(&self, attributes: &Attributes<'_>) -> Id {
        if !is_host_span(attributes.metadata()) {
            return Id::from_u64(OTHER_SPAN);
        }
        // turmoil enters the span as soon as it is created.
        attributes.record(&mut HostName(&mut self.host.lock()));
        Id::from_u64(HOST_SPAN.1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, id: &Id) {
        if id.into_u64() == HOST_SPAN.1 {
            self.host.lock().clear();
        }
    }

    fn event(&self, event: &LogEvent<'_>) {
        let mut line = LogLine(event.metadata().level().to_string());
        event.record(&mut line);
        self.trace.add(Event::Log { node: self.host.lock().clone(), text: line.0 });
    }
}

fn is_host_span(metadata: &Metadata<'_>) -> bool {
    metadata.is_span() && metadata.name() == HOST_SPAN.0
}

struct HostName<'a>(&'a mut String);

impl Visit for HostName<'_> {
    fn record_str(&mut self, _: &Field, value: &str) {
        value.clone_into(self.0);
    }

    fn record_debug(&mut self, _: &Field, _: &dyn std::fmt::Debug) {}
}

struct LogLine(String);

impl Visit for LogLine {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        // Writing into a string can't fail.
        let _ = match field.name() {
            "message" => write!(self.0, " {value:?}"),
            name => write!(self.0, " {name}={value:?}"),
        };
    }
}
