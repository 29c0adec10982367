//! The status and metrics of one link.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{Finding, Outcome, now_ms};

/// Maximum number of problems in a status.
const PROBLEMS_SHOWN_MAX: usize = 20;

/// The condition of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// It works, or is starting.
    Running,
    /// It has problems, and keeps retrying.
    Failing,
    /// Its destination was promoted, so it copies nothing more.
    Promoted,
    /// No process reports on it.
    Stopped,
}

/// The status of a link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The link's name.
    pub name: String,
    /// `push`, `kafka` or `standby`.
    pub kind: String,
    /// The link's condition.
    pub state: State,
    /// The messages or offsets that remain to be delivered or copied, if that is known.
    pub backlog: Option<u64>,
    /// The time since the link last caught up. A failover to a standby would lose these writes.
    pub behind_seconds: Option<u64>,
    /// The link's setting `behind_max`.
    pub behind_limit_seconds: u64,
    /// The current problems, each with its subject.
    pub problems: Vec<String>,
    /// The results of the checks of a promotion. The running process does not report them.
    #[serde(skip_deserializing)]
    pub findings: Vec<Finding>,
}

impl Status {
    /// Adds findings. Those that are blocked are also problems.
    pub(crate) fn add(&mut self, mut findings: Vec<Finding>) {
        for it in findings.iter_mut().filter(|it| it.outcome == Outcome::Blocked) {
            if self.state != State::Stopped {
                // The link's process may have access that this command lacks.
                if it.is_unchecked {
                    it.outcome = Outcome::Warning;
                    it.detail.insert_str(0, "not checked: ");
                    continue;
                }
                self.state = State::Failing;
            }
            let problem = format!("{}: {}", it.subject, it.detail);
            if !self.problems.contains(&problem) {
                self.problems.push(problem);
            }
        }
        self.findings = findings;
    }
}

/// Collects the status of a link.
#[derive(Debug)]
pub(crate) struct Monitor {
    name: String,
    kind: &'static str,
    behind_max: Duration,
    started_ms: i64,
    is_logged: AtomicBool,
    /// Messages that were acknowledged, or offsets that were copied.
    pub delivered: AtomicU64,
    pub failed: AtomicU64,
    pub rejected: AtomicU64,
    progress: Mutex<Progress>,
}

#[derive(Debug, Default)]
struct Progress {
    problems: BTreeMap<String, String>,
    backlog: Option<u64>,
    caught_up_ms: Option<i64>,
    is_promoted: bool,
    is_connected: bool,
}

impl Monitor {
    pub(crate) fn new(name: &str, kind: &'static str, behind_max: Duration) -> Self {
        let (delivered, failed, rejected, progress) = Default::default();
        let (name, started_ms, is_logged) = (name.to_owned(), now_ms(), AtomicBool::new(true));
        Self {
            name,
            kind,
            behind_max,
            started_ms,
            is_logged,
            delivered,
            failed,
            rejected,
            progress,
        }
    }

    /// Returns a monitor that only collects the problems of one step.
    pub(crate) fn temporary() -> Arc<Self> {
        Arc::new(Self::new("", "", Duration::ZERO)).without_log()
    }

    /// Leaves it to a command to print the problems.
    pub(crate) fn without_log(self: Arc<Self>) -> Arc<Self> {
        self.is_logged.store(false, Ordering::Relaxed);
        self
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Sets or clears the problem of `subject`, and logs a new one. Returns the result's value.
    pub(crate) fn report<T>(&self, subject: &str, result: Result<T, impl Display>) -> Option<T> {
        let problems = &mut self.progress.lock().problems;
        match &result {
            Ok(_) => drop(problems.remove(subject)),
            Err(error) => {
                let text = kontiki_text::mask_urls(&error.to_string());
                let is_new =
                    problems.insert(subject.to_owned(), text.clone()).as_ref() != Some(&text);
                if is_new && self.is_logged.load(Ordering::Relaxed) {
                    tracing::warn!(
                        link = self.name,
                        subject,
                        error = text,
                        "link failed; retrying"
                    );
                }
            }
        }
        result.ok()
    }

    /// Clears the problems whose subjects match.
    pub(crate) fn clear(&self, matches: impl Fn(&str) -> bool) {
        self.progress.lock().problems.retain(|subject, _| !matches(subject));
    }

    pub(crate) fn has_problem(&self, subject: &str) -> bool {
        self.progress.lock().problems.contains_key(subject)
    }

    pub(crate) fn set_backlog(&self, backlog: impl Into<Option<u64>>) {
        self.progress.lock().backlog = backlog.into();
    }

    /// Records that everything before this time is delivered or copied.
    pub(crate) fn set_caught_up(&self, time_ms: i64) {
        self.progress.lock().caught_up_ms = Some(time_ms);
    }

    pub(crate) fn caught_up_ms(&self) -> Option<i64> {
        self.progress.lock().caught_up_ms
    }

    /// Records contact with a cluster that has no progress to report yet.
    pub(crate) fn set_connected(&self) {
        self.progress.lock().is_connected = true;
    }

    /// Whether the link has reached its cluster, and has no problem.
    pub(crate) fn is_ready(&self) -> bool {
        let it = self.progress.lock();
        let has_progress = it.is_promoted || it.backlog.is_some() || it.caught_up_ms.is_some();
        (it.is_connected || has_progress) && it.problems.is_empty()
    }

    pub(crate) fn set_promoted(&self) {
        *self.progress.lock() = Progress { is_promoted: true, ..Progress::default() };
    }

    pub(crate) fn status(&self) -> Status {
        let progress = self.progress.lock();
        let shown = progress.problems.iter().take(PROBLEMS_SHOWN_MAX);
        let mut problems: Vec<String> = shown.map(|(it, error)| format!("{it}: {error}")).collect();
        let more = progress.problems.len() - problems.len();
        problems.extend((more > 0).then(|| format!("and {more} more")));
        Status {
            name: self.name.clone(),
            kind: self.kind.to_owned(),
            state: match (progress.is_promoted, problems.is_empty()) {
                (true, true) => State::Promoted,
                (false, true) => State::Running,
                (_, false) => State::Failing,
            },
            backlog: progress.backlog,
            behind_seconds: progress.caught_up_ms.map(seconds_since),
            behind_limit_seconds: self.behind_max.as_secs(),
            problems,
            findings: Vec::new(),
        }
    }
}

fn seconds_since(time_ms: i64) -> u64 {
    now_ms().saturating_sub(time_ms).max(0).unsigned_abs() / 1_000
}

/// The name, help text and value of a metric. Names that end in `_total` are counters.
type Metric = (&'static str, &'static str, fn(&Monitor, &Status) -> u64);

const METRICS: [Metric; 7] = [
    ("behind_seconds", "Seconds since the link last caught up", |monitor, status| {
        let never = || seconds_since(monitor.started_ms);
        let is_promoted = monitor.progress.lock().is_promoted;
        if is_promoted { 0 } else { status.behind_seconds.unwrap_or_else(never) }
    }),
    ("behind_limit_seconds", "The link's setting behind_max", |_, it| it.behind_limit_seconds),
    ("backlog", "Messages to deliver, or offsets to copy", |_, it| it.backlog.unwrap_or(0)),
    ("problems", "Problems that `kontiki link status` lists", |it, _| {
        it.progress.lock().problems.len() as u64
    }),
    ("delivered_total", "Acknowledged messages, copied offsets, or applied backups", |it, _| {
        it.delivered.load(Ordering::Relaxed)
    }),
    ("failed_total", "Deliveries that counted as a failed attempt", |it, _| {
        it.failed.load(Ordering::Relaxed)
    }),
    ("rejected_total", "Messages that the endpoint rejected", |it, _| {
        it.rejected.load(Ordering::Relaxed)
    }),
];

/// Returns the metrics of all links in Prometheus's text format.
pub(crate) fn metrics(monitors: &[Arc<Monitor>]) -> String {
    let statuses: Vec<Status> = monitors.iter().map(|monitor| monitor.status()).collect();
    let mut text = String::new();
    for (name, help, value) in METRICS {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        let name = format!("kontiki_link_{name}");
        let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        for (monitor, status) in monitors.iter().zip(&statuses) {
            let (link, kind, value) = (&monitor.name, monitor.kind, value(monitor, status));
            let _ = writeln!(text, "{name}{{link=\"{link}\",kind=\"{kind}\"}} {value}");
        }
    }
    text
}
