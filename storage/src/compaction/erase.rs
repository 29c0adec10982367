//! Erases the unused payloads of segments that stay on disk, without moving the live ones.
//!
//! The order matters: a payload is overwritten only after its release is durable, and after every
//! reader that may have seen its row has finished.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Buf as _, BufMut as _, BytesMut};

use super::{Compactor, FORWARD, REFERENCES_PER_SCAN};
use crate::batch::WriteBatch;
use crate::blocking;
use crate::engine::{Family, ScanLimit, View};
use crate::erasure::{Outcome, SCANNED_BYTES_PER_COST};
use crate::error::Error;
use crate::id::SegmentId;
use crate::key;
use crate::payload::{PayloadLocation, PayloadRef, PinBarrier, SegmentInfo};
use crate::row::BatchRow;

/// A step takes no further segment once its segments have this many bytes.
const STEP_BYTES: u64 = 32 << 20;

/// One pass of erasure over the payloads that were stored when it began.
pub struct SegmentPass {
    id: i64,
    /// The segments that remain, with their sizes at the start of the pass.
    pending: VecDeque<SegmentInfo>,
    /// The segments that the next step erases.
    planned: Vec<Plan>,
    /// The readers and writers that the next step waits for.
    pins: PinBarrier,
    outcome: Outcome,
}

/// The payloads to keep in the first `end` bytes of a segment.
struct Plan {
    segment: SegmentId,
    end: u64,
    live: Vec<PayloadLocation>,
}

/// The stored result of a segment's last erasure: `[pass i64][end u64][live_bytes u64]`.
struct ErasedRow {
    pass: i64,
    end: u64,
    live_bytes: u64,
}

impl ErasedRow {
    fn load(view: &dyn View, segment: SegmentId) -> Option<Self> {
        // An unreadable row only costs another erasure.
        let mut row = view.get(Family::State, &key::segment_erased(segment)).ok()??;
        let (pass, end) = (row.try_get_i64().ok()?, row.try_get_u64().ok()?);
        Some(Self { pass, end, live_bytes: row.try_get_u64().ok()? })
    }

    fn put(&self, segment: SegmentId, batch: &mut WriteBatch) {
        let mut row = BytesMut::new();
        row.put_i64(self.pass);
        row.put_u64(self.end);
        row.put_u64(self.live_bytes);
        batch.put(Family::State, key::segment_erased(segment), row.freeze());
    }
}

impl Compactor {
    /// Begins a pass of erasure. After a restart, a pass with the same `id` skips the segments that
    /// were finished.
    pub fn begin_erasure(&self, id: i64) -> SegmentPass {
        let pending = self.payloads.segments().into();
        // A writer holds a pin until a row refers to the payload that it has appended.
        let pins = self.payloads.pin_barrier();
        SegmentPass { id, pending, planned: Vec::new(), pins, outcome: Outcome::default() }
    }

    /// Does a bounded amount of erasure, and returns the outcome once the pass has ended. Must not
    /// run concurrently with [`step`](Self::step). After the next engine sync, no Raft log may
    /// refer to a payload that was appended before the pass began.
    ///
    /// Unless the pass `is_urgent`, it waits for `step` to remove the sparse segments.
    ///
    /// # Errors
    /// The engine failed to write or sync. Other errors are reported in the outcome.
    pub async fn erase(
        &self,
        pass: &mut SegmentPass,
        is_urgent: bool,
    ) -> Result<Option<Outcome>, Error> {
        if !pass.pins.is_released() {
            return Ok(None);
        }
        if !pass.planned.is_empty() {
            // Sync first, so that a crash can't bring back rows that refer to an erased payload.
            self.engine.sync().await?;
            self.erase_planned(pass)?;
        }
        blocking::run(|| self.plan_erasure(pass, is_urgent));
        if !pass.planned.is_empty() {
            pass.pins = self.payloads.pin_barrier();
            return Ok(None);
        }
        Ok(pass.pending.is_empty().then(|| std::mem::take(&mut pass.outcome)))
    }

    fn erase_planned(&self, pass: &mut SegmentPass) -> Result<(), Error> {
        let existing = self.payloads.segments();
        let mut batch = WriteBatch::new();
        for Plan { segment, end, live } in std::mem::take(&mut pass.planned) {
            if existing.iter().all(|it| it.id != segment) {
                continue;
            }
            match self.payloads.erase(segment, end, &live) {
                Ok(written) => {
                    pass.outcome.cost_bytes += written;
                    let live_bytes = total_bytes(&live);
                    ErasedRow { pass: pass.id, end, live_bytes }.put(segment, &mut batch);
                }
                Err(error) => {
                    if error.is_unreadable() {
                        self.unreadable.lock().insert(segment);
                    }
                    pass.outcome.failure = Some(error.to_string());
                }
            }
        }
        if !batch.is_empty() {
            self.engine.write(batch)?;
        }
        Ok(())
    }

    fn plan_erasure(&self, pass: &mut SegmentPass, is_urgent: bool) {
        let existing: BTreeMap<SegmentId, SegmentInfo> =
            self.payloads.segments().into_iter().map(|segment| (segment.id, segment)).collect();
        let mut bytes = 0;
        for _ in 0..pass.pending.len() {
            if bytes >= STEP_BYTES {
                break;
            }
            let Some(segment) = pass.pending.pop_front() else { break };
            let Some(current) = existing.get(&segment.id) else { continue };
            let live_bytes = self.accounting.live_bytes(segment.id);
            // Appends can offset releases, so the totals prove nothing about an active segment.
            let is_erased = ErasedRow::load(self.engine.as_ref(), segment.id).is_some_and(|row| {
                row.pass == pass.id
                    || (segment.sealed && (row.end, row.live_bytes) == (segment.bytes, live_bytes))
            });
            if is_erased {
                continue;
            }
            let is_sparse = live_bytes == 0
                || (live_bytes as f64) < current.bytes as f64 * self.options.live_share_min;
            if current.sealed && is_sparse && !is_urgent {
                pass.pending.push_back(segment);
                continue;
            }
            bytes += segment.bytes;
            pass.outcome.cost_bytes += segment.bytes / SCANNED_BYTES_PER_COST;
            match live_payloads(self.engine.snapshot().as_ref(), segment.id) {
                Ok(mut live) => {
                    live.retain(|at| u64::from(at.offset) < segment.bytes);
                    pass.planned.push(Plan { segment: segment.id, end: segment.bytes, live });
                }
                Err(error) => pass.outcome.failure = Some(error.to_string()),
            }
        }
    }
}

fn total_bytes(payloads: &[PayloadLocation]) -> u64 {
    payloads.iter().map(|at| u64::from(at.length)).sum()
}

/// Returns the payloads of a segment that the rows of a point-in-time `view` refer to, in order.
fn live_payloads(view: &dyn View, segment: SegmentId) -> Result<Vec<PayloadLocation>, Error> {
    let (mut range, mut live) = (key::payload_refs(segment), Vec::new());
    loop {
        let limit = ScanLimit::rows(REFERENCES_PER_SCAN);
        let rows = view.scan(Family::State, range.clone(), FORWARD, limit)?;
        let Some((last, _)) = rows.last() else { break };
        range = range.after(last);
        for (reference, owner) in rows {
            let Some(value) = view.get(Family::State, &owner)? else { continue };
            if let PayloadRef::Stored(at) = BatchRow::decode(&value)?.payload
                && key::payload_ref_of(&reference) == Some((at.segment, at.offset))
            {
                live.push(at);
            }
        }
    }
    // A missing reference would destroy a live payload, so check against the separate totals.
    let totals = key::segment_live_totals(segment);
    let totals = view.scan(Family::State, totals, FORWARD, ScanLimit::rows(usize::MAX))?;
    let counted: u64 = totals.into_iter().filter_map(|(_, mut row)| row.try_get_u64().ok()).sum();
    let found = total_bytes(&live);
    if found != counted {
        let reason = format!("rows refer to {found} bytes, but {counted} are counted as live");
        return Err(Error::corrupt(format!("accounting of segment {segment}"), reason));
    }
    Ok(live)
}
