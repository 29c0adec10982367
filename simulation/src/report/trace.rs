//! The ordered events of a run: a hash over all of them, the most recent ones for the failure
//! report, and optionally a file with all of them.
//!
//! Two runs are identical if their hashes match. The hash covers every delivered message (with its
//! bytes), applied command, fault and client response, each with its simulated time.

use std::collections::VecDeque;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kontiki_checks::check::{Probe, ReplicaEvent};
use kontiki_checks::history::{Call, ClientId, Ms, OpId, Outcome};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// An event in the trace.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    /// Bytes were delivered on a connection.
    Message {
        /// The sending host.
        from: Arc<str>,
        /// The receiving host.
        to: Arc<str>,
        /// The number of bytes.
        bytes: usize,
        /// CRC-32C of the bytes.
        crc: u32,
    },
    /// An event that a Raft replica reported, such as applying an entry.
    Probe(Probe),
    /// A fault started, ended or was skipped, or a node started or stopped by itself.
    Fault {
        /// The fault's number in the run's fault plan; `None` if another fault caused this event.
        number: Option<usize>,
        /// The event's name, such as `crash` or `partition`.
        name: String,
        /// The fault's target and duration.
        detail: String,
    },
    /// A client invoked an operation.
    Invoke {
        /// The operation's id.
        op: OpId,
        /// The invoking client.
        client: ClientId,
        /// The request.
        call: Call,
    },
    /// An operation returned to its client.
    Return {
        /// The operation's id.
        op: OpId,
        /// The operation's outcome.
        outcome: Outcome,
    },
    /// A line of a node's log.
    Log {
        /// The node that logged the line.
        node: String,
        /// Level and text.
        text: String,
    },
}

/// An event with its time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TimedEvent {
    /// Time of the event. Serialized as `ms`, because some events have their own `at` field in the
    /// same JSON object.
    #[serde(rename = "ms")]
    pub at: Ms,
    /// The event.
    #[serde(flatten)]
    pub event: Event,
}

impl TimedEvent {
    fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("events are serializable")
    }
}

/// The number of recent events retained for the report.
const RECENT_MAX: usize = 4_000;

#[derive(Default)]
struct Inner {
    hash: Fnv,
    count: u64,
    last: VecDeque<TimedEvent>,
    /// The events shown in the timeline: all except network messages, applied entries and log
    /// lines.
    shown: Vec<TimedEvent>,
    file: Option<Box<dyn Write + Send>>,
    write_error: Option<std::io::Error>,
}

/// Records the events of a run. Clones append to the same trace.
#[derive(Clone, Default)]
pub struct Trace {
    inner: Arc<Mutex<Inner>>,
    /// Outside the lock, because every node's clock reads it.
    now: Arc<AtomicU64>,
}

impl Trace {
    /// Creates a trace that also writes each event to `file`, one JSON object per line.
    pub fn into_file(file: impl Write + Send + 'static) -> Self {
        let inner = Inner { file: Some(Box::new(file)), ..Inner::default() };
        Self { inner: Arc::new(Mutex::new(inner)), now: Arc::default() }
    }

    /// Sets the current simulated time.
    pub fn set_now(&self, now: Ms) {
        self.now.store(now, Ordering::Relaxed);
    }

    /// Returns the current simulated time.
    pub fn now(&self) -> Ms {
        self.now.load(Ordering::Relaxed)
    }

    /// Records an event at the current time.
    pub fn add(&self, event: Event) {
        let mut inner = self.inner.lock();
        let timed = TimedEvent { at: self.now(), event };
        inner.hash.add_event(&timed);
        inner.count += 1;
        if let Some(file) = &mut inner.file {
            let written = file.write_all(&timed.to_json()).and_then(|()| file.write_all(b"\n"));
            if let Err(error) = written {
                inner.write_error.get_or_insert(error);
            }
        }
        if is_timeline_event(&timed.event) {
            inner.shown.push(timed.clone());
        }
        if inner.last.len() == RECENT_MAX {
            inner.last.pop_front();
        }
        inner.last.push_back(timed);
    }

    /// Returns the hash and the number of the events so far.
    pub fn hash(&self) -> (u64, u64) {
        let inner = self.inner.lock();
        (inner.hash.0, inner.count)
    }

    /// Returns the most recent events.
    pub fn last(&self) -> Vec<TimedEvent> {
        self.inner.lock().last.iter().cloned().collect()
    }

    /// Returns the events for the run's timeline, which omits network messages, applied entries and
    /// log lines.
    pub fn shown(&self) -> Vec<TimedEvent> {
        self.inner.lock().shown.clone()
    }

    /// Flushes the trace file.
    ///
    /// # Errors
    /// If the flush or any earlier write failed.
    pub fn finish(&self) -> std::io::Result<()> {
        let mut inner = self.inner.lock();
        if let Some(error) = inner.write_error.take() {
            return Err(error);
        }
        inner.file.as_mut().map_or(Ok(()), |file| file.flush())
    }
}

fn is_timeline_event(event: &Event) -> bool {
    match event {
        Event::Fault { .. } | Event::Invoke { .. } | Event::Return { .. } => true,
        Event::Probe(probe) => !matches!(probe.deed, ReplicaEvent::Applied { .. }),
        Event::Message { .. } | Event::Log { .. } => false,
    }
}

/// A 64-bit FNV-1a hasher, which gives the same result on every machine.
#[derive(Debug, Clone, Copy)]
pub struct Fnv(pub u64);

impl Default for Fnv {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Fnv {
    /// The two most frequent kinds of events are hashed without the cost of serializing them.
    fn add_event(&mut self, timed: &TimedEvent) {
        if let Event::Message { from, to, bytes, crc } = &timed.event {
            self.add(from.as_bytes());
            self.add(to.as_bytes());
            self.add_numbers(&[timed.at, *bytes as u64, u64::from(*crc)]);
        } else if let Event::Probe(Probe { node, shard, replica, deed, .. }) = &timed.event
            && let ReplicaEvent::Applied { index, term, entry, replies } = *deed
        {
            self.add_numbers(&[timed.at, u64::from(*node), u64::from(*shard), *replica]);
            self.add_numbers(&[index, term, entry, replies]);
        } else {
            self.add(&timed.to_json());
        }
    }

    fn add_numbers(&mut self, numbers: &[u64]) {
        for number in numbers {
            self.add(&number.to_le_bytes());
        }
    }

    /// Adds bytes to the hash.
    pub fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
}
