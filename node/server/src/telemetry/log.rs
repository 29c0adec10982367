//! Logging to standard error.

use std::io::{IsTerminal as _, Write as _};
use std::panic::Location;
use std::sync::atomic::{AtomicU64, Ordering};

use kontiki_broker::access::AUDIT_TARGET;
use kontiki_gateway::tls::CertificateFile;
use tracing::Dispatch;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer, Registry};

use super::text;
use super::traces::Traces;
use crate::config::log_filter::{FilterError, filter};
use crate::config::{LogFormat, TelemetryOptions};
use crate::exit::Exit;

static PANICS: AtomicU64 = AtomicU64::new(0);
static UNDERFLOWS: AtomicU64 = AtomicU64::new(0);

/// Returns the number of panics since the process started.
pub fn panics() -> u64 {
    PANICS.load(Ordering::Relaxed)
}

/// Returns the number of accounting underflows since the process started.
pub(super) fn underflows() -> u64 {
    UNDERFLOWS.load(Ordering::Relaxed)
}

/// An error from setting up logging or tracing.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// The log filter is invalid.
    #[error("telemetry.log_filter: {0}")]
    Filter(#[from] FilterError),
    /// A global subscriber is already installed.
    #[error("logging is already initialized")]
    Installed(#[from] tracing_subscriber::util::TryInitError),
}

/// Logging and tracing of this process.
#[derive(Debug)]
pub struct Telemetry {
    traces: Option<Traces>,
}

impl Telemetry {
    /// Installs the global subscriber. If tracing is enabled, requires a tokio runtime.
    ///
    /// # Errors
    /// A setting is invalid, or a subscriber is already installed.
    pub fn install(options: &TelemetryOptions, node: u32) -> Result<Self, TelemetryError> {
        let filter = with_audit(filter(&options.log_filter)?);
        let pretty = match options.log_format {
            LogFormat::Auto => std::io::stderr().is_terminal(),
            LogFormat::Json => false,
            LogFormat::Pretty => true,
        };
        let lines = if pretty {
            text::layer(std::io::stderr, std::io::stderr().is_terminal()).boxed()
        } else {
            text::json_layer(std::io::stderr).boxed()
        };
        let (traces, warnings) = Traces::start(options, node, &|name| std::env::var_os(name));
        subscriber(lines, filter, traces.as_ref()).try_init()?;
        log_panics();
        kontiki_lock::on_panic(exit_after_panic_under_lock);
        kontiki_broker::accounting::report_to(log_underflow);
        for warning in warnings {
            tracing::warn!("{warning}");
        }
        if let Some(traces) = &traces {
            tracing::info!(collector = traces.collector, "exporting traces");
        }
        Ok(Self { traces })
    }

    /// Returns the certificates that the trace exporter uses.
    pub fn certificates(&self) -> &[CertificateFile] {
        self.traces.as_ref().map(|traces| traces.certificates.as_slice()).unwrap_or_default()
    }

    /// Flushes pending spans. Blocks for up to 5 seconds.
    pub fn finish(self) {
        if let Some(Err(error)) = self.traces.map(Traces::shutdown) {
            tracing::warn!(%error, "failed to flush traces");
        }
    }
}

/// Combines the log and the trace exporter. The log never enables message spans, because they have
/// a cost for each message.
fn subscriber(
    lines: Box<dyn Layer<Registry> + Send + Sync>,
    filter: EnvFilter,
    traces: Option<&Traces>,
) -> Dispatch {
    let no_messages = format!("{}=off", kontiki_broker::trace::TARGET);
    let filter = filter.add_directive(no_messages.parse().expect("the directive is valid"));
    let registry = tracing_subscriber::registry();
    match traces.filter(|traces| traces.can_sample()) {
        Some(traces) => registry.with(lines.with_filter(filter)).with(traces.layer()).into(),
        // The filter is global here, because a per-layer filter can leave a span enabled although
        // no layer records it.
        None => registry.with(lines).with(filter).into(),
    }
}

/// Enables audit events regardless of the configured filter.
fn with_audit(filter: EnvFilter) -> EnvFilter {
    filter.add_directive(format!("{AUDIT_TARGET}=info").parse().expect("the directive is valid"))
}

/// Sets up human-readable logging for CLI commands. The filter is `KONTIKI_LOG`, by default `warn`.
pub fn install_for_commands() {
    let requested = std::env::var("KONTIKI_LOG").unwrap_or_else(|_| "warn".to_owned());
    let filter = filter(&requested).unwrap_or_else(|error| {
        let _ = writeln!(std::io::stderr(), "kontiki: invalid KONTIKI_LOG: {error}; using warn");
        EnvFilter::new("warn")
    });
    let lines = text::layer(std::io::stderr, std::io::stderr().is_terminal()).with_filter(filter);
    // Fails only in tests, which install a subscriber more than once.
    let _ = tracing_subscriber::registry().with(lines).try_init();
    // Some commands, such as `recover`, run the code of a node.
    kontiki_lock::on_panic(exit_after_panic_under_lock);
}

/// Counts an accounting underflow. Logs ever fewer of them, because each message can cause one.
fn log_underflow(at: &Location<'_>) {
    let count = UNDERFLOWS.fetch_add(1, Ordering::Relaxed) + 1;
    if count.is_power_of_two() {
        tracing::error!(%at, count, "a count or byte total was too low and is now 0; this is a \
             bug, so please report it");
    }
}

/// Installs a panic hook that logs and counts panics.
fn log_panics() {
    let default = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        PANICS.fetch_add(1, Ordering::Relaxed);
        let at = info.location().map(ToString::to_string).unwrap_or_default();
        let why = info.payload_as_str().unwrap_or("no message");
        tracing::error!(at, why, "task panicked; this is a bug");
        default(info);
    }));
}

/// Exits without a graceful shutdown, which might use the data that the panic left half changed.
fn exit_after_panic_under_lock() {
    let status = Exit::Fault.code();
    tracing::error!(status, "a task panicked while it held a lock, exiting");
    std::process::exit(status.into());
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::process::Command;

    use kontiki_broker::trace::{MessageSpan, Operation, SpanBudget};
    use tracing::Level;

    use super::*;

    /// Runs itself again in a child process, where a task panics with a lock held.
    #[tokio::test]
    async fn a_panic_under_a_lock_ends_the_process() {
        const IS_CHILD: &str = "TEST_PANIC_UNDER_LOCK";
        if std::env::var_os(IS_CHILD).is_some() {
            let _telemetry = Telemetry::install(&TelemetryOptions::default(), 1).unwrap();
            let task = tokio::spawn(async {
                let mutex = kontiki_lock::Mutex::new(());
                let _guard = mutex.lock();
                panic!("injected");
            });
            let _: Result<(), _> = task.await;
            return;
        }
        let child = Command::new(std::env::current_exe().unwrap())
            .arg("a_panic_under_a_lock_ends_the_process")
            .env(IS_CHILD, "1")
            .output()
            .unwrap();
        let log = String::from_utf8_lossy(&child.stderr);
        assert_eq!(child.status.code(), Some(22), "{log}");
        assert!(log.contains("injected") && log.contains("while it held a lock"), "{log}");
    }

    #[test]
    fn without_an_exporter_no_log_level_enables_message_spans() {
        for text in ["info", "debug", "trace", "kontiki=debug", "debug,[connection]=trace"] {
            let lines = text::layer(std::io::sink, false).boxed();
            let dispatch = subscriber(lines, filter(text).unwrap(), None);
            tracing::dispatcher::with_default(&dispatch, || {
                let span = MessageSpan::start(Operation::Send, None, "jobs", |_| {});
                assert!(span.enabled().is_none(), "{text}");
            });
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_request_has_at_most_64_spans_and_none_if_nothing_can_be_sampled() {
        let collector = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let otlp_endpoint = Some(format!("http://{}", collector.local_addr().unwrap()));
        let options = TelemetryOptions { otlp_endpoint, ..TelemetryOptions::default() };
        for (sampler, expected) in [("always_off", 0), ("parentbased_always_off", 64)] {
            let lookup =
                |name: &str| (name == "OTEL_TRACES_SAMPLER").then(|| OsString::from(sampler));
            let traces = Traces::start(&options, 1, &lookup).0.unwrap();
            let lines = text::layer(std::io::sink, false).boxed();
            let dispatch = subscriber(lines, filter("info").unwrap(), Some(&traces));
            let (mut budget, mut searched) = (SpanBudget::default(), 0);
            tracing::dispatcher::with_default(&dispatch, || {
                for _ in 0..200 {
                    budget.start(Operation::Send, None, "jobs", |_| searched += 1).finish(None);
                }
            });
            assert_eq!(searched, expected, "{sampler}");
            tokio::task::spawn_blocking(move || traces.shutdown()).await.unwrap().unwrap();
        }
    }

    #[test]
    fn no_filter_hides_the_audit_log() {
        for text in ["off", "warn", "error,kontiki=off", "warn,kontiki_audit=off"] {
            let subscriber = tracing_subscriber::registry().with(with_audit(filter(text).unwrap()));
            tracing::subscriber::with_default(subscriber, || {
                assert!(tracing::enabled!(target: AUDIT_TARGET, Level::INFO), "{text}");
                assert!(!tracing::enabled!(Level::INFO), "{text}");
            });
        }
    }
}
