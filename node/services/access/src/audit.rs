//! The audit log of administrative changes and denied requests. Events go to a dedicated file, one
//! JSON object per line, or to the node's log.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::path::Path;
use std::sync::mpsc::{self, SyncSender};

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::time::{Duration, Instant};

use crate::{Authenticator, Principal};

/// Capacity of the queue of events for the audit file.
const QUEUE_CAPACITY: usize = 10_000;
/// Maximum denials logged per second, so that a client cannot fill the disk with them.
const DENIALS_PER_S_MAX: u32 = 100;
/// Maximum length of client-supplied names and verbs; longer ones are truncated.
const NAME_BYTES_MAX: usize = 1_024;
/// Maximum length of an event's detail; longer ones are truncated.
const DETAIL_BYTES_MAX: usize = 8_192;

/// The `tracing` target under which audit events appear in the node's log. Log filters cannot
/// disable it.
pub const AUDIT_TARGET: &str = "kontiki_audit";

/// An event in the audit log.
#[derive(Debug, Clone, Copy)]
pub struct AuditEvent<'a> {
    /// The principal that made the request.
    pub who: &'a Principal,
    /// The client's IP address, if known.
    pub from: Option<IpAddr>,
    /// The protocol of the request.
    pub protocol: &'a str,
    /// The operation, such as `delete_topic`.
    pub verb: &'a str,
    /// Kind and name of the affected resource.
    pub resource: (&'a str, &'a str),
    /// Whether the request was authorized.
    pub allowed: bool,
    /// `ok`, or the kind of the error.
    pub outcome: &'a str,
    /// The arguments of a change, without secrets.
    pub detail: &'a str,
}

impl Authenticator {
    /// Whether administrative changes are written to the audit log. They are if authentication is
    /// enabled or an audit file is configured.
    pub fn is_audited(&self) -> bool {
        self.is_enabled() || self.options().audit_file.is_some()
    }
}

/// Writes audit events to the audit file or the node's log.
#[derive(Debug, Default)]
pub(crate) struct AuditLog {
    file: Option<SyncSender<String>>,
    denials: Mutex<Option<(Instant, u32)>>,
    pub(crate) dropped: Counter,
}

impl AuditLog {
    /// Opens the audit file at `path`. Without a path, events go to the node's log.
    pub(crate) fn open(path: Option<&Path>) -> io::Result<Self> {
        let Some(path) = path else { return Ok(Self::default()) };
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        let (sender, lines) = mpsc::sync_channel::<String>(QUEUE_CAPACITY);
        let path_text = path.display().to_string();
        std::thread::Builder::new()
            .name("audit".to_owned())
            .spawn(move || write(file, &lines, &path_text))?;
        Ok(Self { file: Some(sender), ..Self::default() })
    }

    pub(crate) fn record(&self, time_ms: i64, event: &AuditEvent<'_>) {
        if !event.allowed && !self.admit_denial() {
            self.dropped.inc();
            return;
        }
        let AuditEvent {
            who,
            from,
            protocol,
            verb,
            resource: (kind, name),
            allowed,
            outcome,
            detail,
        } = *event;
        let from = from.map(|from| from.to_string()).unwrap_or_default();
        let [who, verb, name] = [who.name(), verb, name].map(|it| truncated(it, NAME_BYTES_MAX));
        let detail = truncated(detail, DETAIL_BYTES_MAX);
        if let Some(file) = &self.file {
            let line = serde_json::json!({
                "time_ms": time_ms, "who": who, "from": from, "protocol": protocol, "verb": verb,
                "kind": kind, "name": name, "allowed": allowed, "outcome": outcome,
                "detail": detail,
            });
            if file.try_send(format!("{}\n", kontiki_text::escape_json(&line.to_string()))).is_ok()
            {
                return;
            }
        }
        // Write the event to the node's log, because there is no audit file or its buffer is full.
        // Passing the fields as strings makes every log format escape them.
        tracing::info!(
            target: AUDIT_TARGET,
            who, from, protocol, verb, kind, name, allowed, outcome, detail, "audit"
        );
    }

    fn admit_denial(&self) -> bool {
        let mut denials = self.denials.lock();
        let (since, count) = denials.get_or_insert_with(|| (Instant::now(), 0));
        if since.elapsed() >= Duration::from_secs(1) {
            (*since, *count) = (Instant::now(), 0);
        }
        *count += 1;
        *count <= DENIALS_PER_S_MAX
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

    fn event<'a>(who: &'a Principal, allowed: bool) -> AuditEvent<'a> {
        let from = Some(IpAddr::from([127, 0, 0, 1]));
        let resource = ("topic", "a \"b\"");
        AuditEvent {
            who,
            from,
            protocol: "grpc",
            verb: "delete_topic",
            resource,
            allowed,
            outcome: "ok",
            detail: "a\n\u{9b}b",
        }
    }

    #[test]
    fn each_event_is_a_line_of_json() {
        let dir = tempfile::tempdir().expect("temp dir is created");
        let path = dir.path().join("audit.jsonl");
        let audit = AuditLog::open(Some(&path)).expect("the file is writable");
        let who = Principal::User("ann".into());
        audit.record(7, &event(&who, true));
        drop(audit);
        let mut text = String::new();
        while text.is_empty() {
            text = std::fs::read_to_string(&path).expect("the file is readable");
        }
        let line: serde_json::Value = serde_json::from_str(&text).expect("the line is valid JSON");
        let expected = serde_json::json!({
            "time_ms": 7, "who": "ann", "from": "127.0.0.1", "protocol": "grpc",
            "verb": "delete_topic", "kind": "topic", "name": "a \"b\"", "allowed": true,
            "outcome": "ok", "detail": "a\n\u{9b}b",
        });
        assert_eq!(line, expected);
        assert!(!text.trim_end().contains(char::is_control), "{text:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn denials_are_rate_limited() {
        let audit = AuditLog::default();
        (0..=DENIALS_PER_S_MAX).for_each(|_| audit.record(0, &event(&Principal::Anonymous, false)));
        assert_eq!(audit.dropped.get(), 1);
        audit.record(0, &event(&Principal::Anonymous, true));
        assert_eq!(audit.dropped.get(), 1, "authorized requests are always logged");
        tokio::time::advance(Duration::from_secs(1)).await;
        audit.record(0, &event(&Principal::Anonymous, false));
        assert_eq!(audit.dropped.get(), 1);
    }
}
