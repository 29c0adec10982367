//! The in-flight batches of one partition: their sequence numbers and the order of retries.
//!
//! This module uses no clock, task or connection. The rules for an idempotent producer:
//!
//! - A node detects duplicates among a producer's last five batches. The distance from the oldest
//!   unfinished batch to the newest batch therefore never exceeds the window: a finished batch
//!   occupies its slot until all earlier batches have finished.
//! - After a failure, nothing is sent until every in-flight attempt has a result. The remaining
//!   batches are then resent in order with their original sequence numbers. Batches that were
//!   stored are detected as duplicates, and batches that were out of sequence now succeed.
//! - A batch that fails permanently leaves a gap in the sequence. The producer then starts a new
//!   epoch and renumbers the later batches from 0. A batch that may have been stored in the old
//!   epoch could be duplicated that way, so it fails with an unknown outcome instead.

use std::collections::VecDeque;

use tokio::time::Instant;

/// Sequence numbers range from 0 to 2^31 - 1 and then wrap to 0.
const SEQUENCE_MASK: u32 = i32::MAX as u32;

/// The producer id, epoch and base sequence number that identify a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) producer_id: u64,
    pub(crate) epoch: u32,
    pub(crate) sequence: u32,
}

impl Stamp {
    fn after(self, records: u32) -> Self {
        Self { sequence: self.sequence.wrapping_add(records) & SEQUENCE_MASK, ..self }
    }
}

/// The result of one attempt to store a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The batch was stored, by this attempt or an earlier one.
    Stored,
    /// This attempt stored nothing; a retry may succeed.
    NotDone,
    /// The batch may have been stored.
    Unknown,
    /// The batch's sequence number is not the next one that the partition expects.
    Gap,
    /// The batch was rejected permanently.
    Refused,
    /// A newer instance of this producer has taken over.
    Fenced,
}

/// The final outcome of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// Stored exactly once.
    Stored,
    /// Certainly not stored.
    Failed,
    /// Possibly stored.
    Unknown,
}

/// A batch and its final outcome.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Ended<T> {
    pub(crate) payload: T,
    pub(crate) ending: Ending,
}

/// The next action for the partition's writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Send batches.
    Send,
    /// Wait for the in-flight responses.
    Drain,
    /// Find the leader, then call [`Pipeline::resume`].
    Resume,
    /// Get a new epoch, then call [`Pipeline::restart`].
    NewEpoch,
    /// Stop permanently: the producer is fenced.
    Stop,
}

#[derive(Debug)]
enum Place<T> {
    Waiting(T),
    InFlight(T),
    Over,
}

#[derive(Debug)]
struct Entry<T> {
    key: u64,
    records: u32,
    deadline: Instant,
    /// Whether an attempt had an unknown outcome.
    maybe_stored: bool,
    place: Place<T>,
}

/// The window of pending and in-flight batches of one partition. `T` is the caller's data for a
/// batch.
#[derive(Debug)]
pub(crate) struct Pipeline<T> {
    window: usize,
    /// The id of the next new batch; `None` without idempotence.
    next: Option<Stamp>,
    entries: VecDeque<Entry<T>>,
    next_key: u64,
    stalled: bool,
    hole: bool,
    fenced: bool,
}

impl<T> Pipeline<T> {
    /// Creates a pipeline for at most `window` batches. It is idempotent if `producer` (id and
    /// epoch) is given.
    pub(crate) fn new(window: usize, producer: Option<(u64, u32)>) -> Self {
        assert!(window > 0, "the window must not be 0");
        let next = producer.map(|(producer_id, epoch)| Stamp { producer_id, epoch, sequence: 0 });
        Self {
            window,
            next,
            entries: VecDeque::with_capacity(window),
            next_key: 0,
            stalled: false,
            hole: false,
            fenced: false,
        }
    }

    /// Returns the next action for the writer.
    pub(crate) fn step(&self) -> Step {
        if self.fenced {
            Step::Stop
        } else if !self.stalled {
            Step::Send
        } else if self.in_flight() > 0 {
            Step::Drain
        } else if self.hole {
            Step::NewEpoch
        } else {
            Step::Resume
        }
    }

    /// Whether a new batch may be admitted.
    pub(crate) fn has_room(&self) -> bool {
        self.step() == Step::Send && self.entries.len() < self.window
    }

    /// Returns the id that the next new batch must carry, or `None` without idempotence.
    pub(crate) fn stamp(&self) -> Option<Stamp> {
        self.next
    }

    /// Adds a batch that was encoded with [`Pipeline::stamp`]. It expires at `deadline`.
    pub(crate) fn admit(&mut self, records: u32, deadline: Instant, payload: T) {
        assert!(self.has_room(), "the caller must check the capacity first");
        assert!(records > 0, "a batch must not be empty");
        self.next = self.next.map(|stamp| stamp.after(records));
        let place = Place::Waiting(payload);
        let key = self.next_key;
        self.next_key += 1;
        self.entries.push_back(Entry { key, records, deadline, maybe_stored: false, place });
    }

    /// Returns the oldest pending batch and marks it as in flight. The caller must report the
    /// result of the attempt.
    pub(crate) fn send_next(&mut self) -> Option<(u64, &T)> {
        if self.step() != Step::Send {
            return None;
        }
        let entry =
            self.entries.iter_mut().find(|entry| matches!(entry.place, Place::Waiting(_)))?;
        entry.place = match std::mem::replace(&mut entry.place, Place::Over) {
            Place::Waiting(payload) => Place::InFlight(payload),
            Place::InFlight(_) | Place::Over => unreachable!("the entry is pending"),
        };
        match &entry.place {
            Place::InFlight(payload) => Some((entry.key, payload)),
            Place::Waiting(_) | Place::Over => None,
        }
    }

    /// Returns the caller's data for an in-flight batch.
    pub(crate) fn in_flight_mut(&mut self, key: u64) -> Option<&mut T> {
        let entry = self.entries.iter_mut().find(|entry| entry.key == key)?;
        match &mut entry.place {
            Place::InFlight(payload) => Some(payload),
            Place::Waiting(_) | Place::Over => None,
        }
    }

    /// Handles the result of an attempt. Returns the batch if it is now finished.
    pub(crate) fn answer(&mut self, key: u64, answer: Answer) -> Option<Ended<T>> {
        let index = self.entries.iter().position(|entry| entry.key == key)?;
        let idempotent = self.next.is_some();
        let entry = &mut self.entries[index];
        let Place::InFlight(payload) = std::mem::replace(&mut entry.place, Place::Over) else {
            unreachable!("result for batch {key}, which is not in flight");
        };
        entry.maybe_stored |= answer == Answer::Unknown;
        let failed = if entry.maybe_stored { Ending::Unknown } else { Ending::Failed };
        let ending = match answer {
            Answer::Stored => Some(Ending::Stored),
            Answer::NotDone => None,
            Answer::Unknown => (!idempotent).then_some(failed),
            // Earlier batches are unfinished, so a retry after them may succeed.
            Answer::Gap if index > 0 => None,
            // No earlier batch explains the gap: the partition has lost this producer's state. A
            // batch that was certainly not stored can be resent in a new epoch.
            Answer::Gap if idempotent && !entry.maybe_stored => {
                self.hole = true;
                None
            }
            Answer::Gap | Answer::Refused | Answer::Fenced => Some(failed),
        };
        self.stalled |= match answer {
            Answer::Stored => false,
            Answer::Refused => idempotent,
            Answer::NotDone | Answer::Unknown | Answer::Gap | Answer::Fenced => true,
        };
        self.fenced |= answer == Answer::Fenced;
        let Some(ending) = ending else {
            entry.place = Place::Waiting(payload);
            return None;
        };
        self.hole |= idempotent && ending != Ending::Stored;
        self.pop_over();
        Some(Ended { payload, ending })
    }

    /// Removes and returns the pending batches whose deadline has passed.
    pub(crate) fn expire(&mut self, now: Instant) -> Vec<Ended<T>> {
        let overdue = |entry: &Entry<T>| entry.deadline <= now;
        self.give_up(overdue)
    }

    /// Returns the earliest deadline of the pending batches.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let waits = |entry: &&Entry<T>| matches!(entry.place, Place::Waiting(_));
        self.entries.iter().filter(waits).map(|entry| entry.deadline).min()
    }

    /// Continues after [`Step::Resume`]: the remaining batches are resent in order.
    pub(crate) fn resume(&mut self) {
        assert_eq!(self.step(), Step::Resume, "no batch may be in flight");
        self.stalled = false;
    }

    /// Continues after [`Step::NewEpoch`]: the remaining batches are renumbered from 0 and resent.
    /// Batches that may already be stored are removed and returned instead.
    pub(crate) fn restart(
        &mut self,
        (producer_id, epoch): (u64, u32),
        mut restamp: impl FnMut(&mut T, Stamp),
    ) -> Vec<Ended<T>> {
        assert_eq!(self.step(), Step::NewEpoch, "no batch may be in flight");
        let ended = self.give_up(|entry| entry.maybe_stored);
        let mut stamp = Stamp { producer_id, epoch, sequence: 0 };
        for entry in &mut self.entries {
            if let Place::Waiting(payload) = &mut entry.place {
                restamp(payload, stamp);
                stamp = stamp.after(entry.records);
            }
        }
        self.next = Some(stamp);
        self.hole = false;
        self.stalled = false;
        ended
    }

    /// Removes and returns all pending batches after the producer was fenced.
    pub(crate) fn stop(&mut self) -> Vec<Ended<T>> {
        self.give_up(|_| true)
    }

    /// Returns the number of in-flight batches.
    pub(crate) fn in_flight(&self) -> usize {
        let in_flight = |entry: &&Entry<T>| matches!(entry.place, Place::InFlight(_));
        self.entries.iter().filter(in_flight).count()
    }

    /// Returns the keys of the in-flight batches, in order.
    pub(crate) fn keys_in_flight(&self) -> Vec<u64> {
        let in_flight = |entry: &&Entry<T>| matches!(entry.place, Place::InFlight(_));
        self.entries.iter().filter(in_flight).map(|entry| entry.key).collect()
    }

    /// Whether no batch is pending or in flight.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn give_up(&mut self, which: impl Fn(&Entry<T>) -> bool) -> Vec<Ended<T>> {
        let mut ended = Vec::new();
        for entry in &mut self.entries {
            if !matches!(entry.place, Place::Waiting(_)) || !which(entry) {
                continue;
            }
            if let Place::Waiting(payload) = std::mem::replace(&mut entry.place, Place::Over) {
                let ending = if entry.maybe_stored { Ending::Unknown } else { Ending::Failed };
                ended.push(Ended { payload, ending });
            }
        }
        if !ended.is_empty() && self.next.is_some() {
            self.hole = true;
            self.stalled = true;
        }
        self.pop_over();
        ended
    }

    fn pop_over(&mut self) {
        while self.entries.front().is_some_and(|entry| matches!(entry.place, Place::Over)) {
            self.entries.pop_front();
        }
    }
}

#[cfg(test)]
#[path = "pipeline_test.rs"]
mod tests;
