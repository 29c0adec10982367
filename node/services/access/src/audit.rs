//! The audit log: what administrators did, and what was refused to whom. A JSON object in each line
//! of a file of its own, or with the node's log.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::path::Path;
use std::sync::mpsc::{self, SyncSender};
use std::sync::{Mutex, PoisonError};

use prometheus_client::metrics::counter::Counter;
use tokio::time::{Duration, Instant};

use crate::{Door, Principal};

/// Events that wait to be written.
const WAITING: usize = 10_000;
/// Refusals that are written in a second: somebody who does nothing else must not fill the disk.
const REFUSALS_PER_S: u32 = 100;
/// Clients choose names and verbs; longer ones are truncated.
const NAME_BYTES_MAX: usize = 1_024;
/// The same for the detail.
const DETAIL_BYTES_MAX: usize = 8_192;

/// The target of audit events in the node's log. No log filter hides it.
pub const AUDIT_TARGET: &str = "kontiki_audit";

/// Something worth remembering.
#[derive(Debug, Clone, Copy)]
pub struct Event<'a> {
    /// Who did or wanted it.
    pub who: &'a Principal,
    /// Where from.
    pub from: Option<IpAddr>,
    /// By which protocol.
    pub protocol: &'a str,
    /// What.
    pub verb: &'a str,
    /// The kind of the thing and its name.
    pub thing: (&'a str, &'a str),
    /// Whether it was permitted.
    pub allowed: bool,
    /// `ok`, or the kind of the failure.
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

/// Where events go.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    file: Option<SyncSender<String>>,
    refusals: Mutex<Option<(Instant, u32)>>,
    pub(crate) dropped: Counter,
}

impl Audit {
    /// Writes to a file, or to the log.
    ///
    /// # Errors
    /// The file can't be written.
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
        // Also where the file lags behind. As strings, all fields are escaped in every log format.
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

/// Writes until the node ends.
fn write(mut file: File, lines: &mpsc::Receiver<String>, path: &str) {
    let mut failed = false;
    while let Ok(line) = lines.recv() {
        match file.write_all(line.as_bytes()) {
            Ok(()) => failed = false,
            Err(error) => {
                if !std::mem::replace(&mut failed, true) {
                    tracing::error!(path, %error, "the audit log can't be written");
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
        let folder = tempfile::tempdir().expect("a folder can be made");
        let path = folder.path().join("audit.jsonl");
        let audit = Audit::open(Some(&path)).expect("it can be written");
        let who = Principal::User("ann".into());
        audit.add(7, &event(&who, true));
        drop(audit);
        let mut text = String::new();
        while text.is_empty() {
            text = std::fs::read_to_string(&path).expect("it can be read");
        }
        let line: serde_json::Value = serde_json::from_str(&text).expect("it is JSON");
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
        assert_eq!(audit.dropped.get(), 1, "what was done is always written");
        tokio::time::advance(Duration::from_secs(1)).await;
        audit.add(0, &event(&Principal::Anonymous, false));
        assert_eq!(audit.dropped.get(), 1);
    }
}
