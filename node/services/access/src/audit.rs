//! The audit log of administrative changes and denied requests. Events go to a dedicated file, one
//! JSON object per line, or to the node's log.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::path::Path;
use std::sync::mpsc::{self, SyncSender};
use std::sync::{Mutex, PoisonError};

use prometheus_client::metrics::counter::Counter;
use tokio::time::{Duration, Instant};

use crate::{Door, Principal};

/// Capacity of the queue of events for the audit file.
const WAITING: usize = 10_000;
/// Maximum denials logged per second, so that a client cannot fill the disk with them.
const REFUSALS_PER_S: u32 = 100;
/// Maximum length of client-supplied names and verbs; longer ones are truncated.
const NAME_BYTES_MAX: usize = 1_024;
/// Maximum length of an event's detail; longer ones are truncated.
const DETAIL_BYTES_MAX: usize = 8_192;

/// The target of audit events in the node's log. No log filter hides it.
pub const AUDIT_TARGET: &str = "kontiki_audit";

/// An event in the audit log.
#[derive(Debug, Clone, Copy)]
pub struct Event<'a> {
    /// The principal that made the request.
    pub who: &'a Principal,
    /// The client's IP address, if known.
    pub from: Option<IpAddr>,
    /// The protocol of the request.
    pub protocol: &'a str,
    /// The operation, such as `delete_topic`.
    pub verb: &'a str,
    /// Kind and name of the affected resource.
    pub thing: (&'a str, &'a str),
    /// Whether the request was authorized.
    pub allowed: bool,
    /// `ok`, or the kind of the error.
    pub outcome: &'a str,
    /// The arguments of a change, without secrets.
    pub detail: &'a str,
}

impl Door {
    /// Whether changes are audited: clients are authenticated, or there is an audit file.
    #[must_use]
    pub fn is_audited(&self) -> bool {
        self.is_closed() || self.options().audit_file.is_some()
    }
}

/// Writes audit events to the audit file or the node's log.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    file: Option<SyncSender<String>>,
    refusals: Mutex<Option<(Instant, u32)>>,
    pub(crate) dropped: Counter,
}

impl Audit {
    /// Opens the audit file at `path`. Without a path, events go to the node's log.
    ///
    /// # Errors
    /// The file cannot be opened for writing.
    pub(crate) fn open(path: Option<&Path>) -> io::Result<Self> {
        let Some(path) = path else { return Ok(Self::default()) };
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        let (sender, lines) = mpsc::sync_channel::<String>(WAITING);
        let shown = path.display().to_string();
        std::thread::Builder::new()
            .name("audit".to_owned())
            .spawn(move || write(file, &lines, &shown))?;
        Ok(Self { file: Some(sender), ..Self::default() })
    }

    pub(crate) fn add(&self, time_ms: i64, event: &Event<'_>) {
        if !event.allowed && !self.has_room() {
            self.dropped.inc();
            return;
        }
        let Event { who, from, protocol, verb, thing: (kind, name), allowed, outcome, detail } =
            *event;
        let from = from.map(|from| from.to_string()).unwrap_or_default();
        let [who, verb, name] = [who.name(), verb, name].map(|it| truncated(it, NAME_BYTES_MAX));
        let detail = truncated(detail, DETAIL_BYTES_MAX);
        if let Some(file) = &self.file {
            let line = serde_json::json!({
                "time_ms": time_ms, "who": who, "from": from, "protocol": protocol, "verb": verb,
                "kind": kind, "name": name, "allowed": allowed, "outcome": outcome,
                "detail": detail,
            });
            if file.try_send(format!("{line}\n")).is_ok() {
                return;
            }
        }
        // Also the fallback when the file's queue is full. Fields are passed as strings, so that
        // every log format escapes them.
        tracing::info!(
            target: AUDIT_TARGET,
            who, from, protocol, verb, kind, name, allowed, outcome, detail, "audit"
        );
    }

    fn has_room(&self) -> bool {
        let mut refusals = self.refusals.lock().unwrap_or_else(PoisonError::into_inner);
        let (since, count) = refusals.get_or_insert_with(|| (Instant::now(), 0));
        if since.elapsed() >= Duration::from_secs(1) {
            (*since, *count) = (Instant::now(), 0);
        }
        *count += 1;
        *count <= REFUSALS_PER_S
    }
}

fn truncated(text: &str, bytes_max: usize) -> &str {
    let end = (0..=bytes_max.min(text.len())).rfind(|end| text.is_char_boundary(*end));
    &text[..end.unwrap_or_default()]
}

/// Writes queued lines to the file until the sender is dropped.
fn write(mut file: File, lines: &mpsc::Receiver<String>, path: &str) {
    let mut failed = false;
    while let Ok(line) = lines.recv() {
        match file.write_all(line.as_bytes()) {
            Ok(()) => failed = false,
            Err(error) => {
                if !std::mem::replace(&mut failed, true) {
                    tracing::error!(path, %error, "failed to write the audit log");
                }
                tracing::info!(target: AUDIT_TARGET, line = line.trim_end(), "audit");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event<'a>(who: &'a Principal, allowed: bool) -> Event<'a> {
        let from = Some(IpAddr::from([127, 0, 0, 1]));
        let thing = ("topic", "a \"b\"");
        Event {
            who,
            from,
            protocol: "grpc",
            verb: "delete_topic",
            thing,
            allowed,
            outcome: "ok",
            detail: "a\nb",
        }
    }

    #[test]
    fn each_event_is_a_line_of_json() {
        let folder = tempfile::tempdir().expect("temp dir is created");
        let path = folder.path().join("audit.jsonl");
        let audit = Audit::open(Some(&path)).expect("the file is writable");
        let who = Principal::User("ann".into());
        audit.add(7, &event(&who, true));
        drop(audit);
        let mut text = String::new();
        while text.is_empty() {
            text = std::fs::read_to_string(&path).expect("the file is readable");
        }
        let line: serde_json::Value = serde_json::from_str(&text).expect("the line is valid JSON");
        let expected = serde_json::json!({
            "time_ms": 7, "who": "ann", "from": "127.0.0.1", "protocol": "grpc",
            "verb": "delete_topic", "kind": "topic", "name": "a \"b\"", "allowed": true,
            "outcome": "ok", "detail": "a\nb",
        });
        assert_eq!(line, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn refusals_do_not_fill_the_disk() {
        let audit = Audit::default();
        (0..=REFUSALS_PER_S).for_each(|_| audit.add(0, &event(&Principal::Anonymous, false)));
        assert_eq!(audit.dropped.get(), 1);
        audit.add(0, &event(&Principal::Anonymous, true));
        assert_eq!(audit.dropped.get(), 1, "authorized requests are always logged");
        tokio::time::advance(Duration::from_secs(1)).await;
        audit.add(0, &event(&Principal::Anonymous, false));
        assert_eq!(audit.dropped.get(), 1);
    }
}
