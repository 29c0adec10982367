//! Captures what a node on the test's own thread logs at the level INFO and above.

use std::fmt::{Debug, Write as _};
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::dispatcher::{self, DefaultGuard};
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<String>>>);

impl Subscriber for Lines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= Level::INFO
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        let mut append = |field: &Field, value: &dyn Debug| {
            write!(line, "{field}={value:?} ").unwrap();
        };
        event.record(&mut append);
        self.0.lock().push(line);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

pub(super) struct LogLines {
    lines: Lines,
    _guard: DefaultGuard,
    /// With a single subscriber, `tracing` would disable a line that another thread logs first.
    _second: Dispatch,
}

impl LogLines {
    pub(super) fn capture() -> Self {
        let (lines, second) = (Lines::default(), Dispatch::new(Lines::default()));
        let guard = dispatcher::set_default(&Dispatch::new(lines.clone()));
        Self { lines, _guard: guard, _second: second }
    }

    /// Returns the number of lines that contain all `parts`.
    pub(super) fn count(&self, parts: &[&str]) -> usize {
        let lines = self.lines.0.lock();
        lines.iter().filter(|line| parts.iter().all(|part| line.contains(*part))).count()
    }
}
