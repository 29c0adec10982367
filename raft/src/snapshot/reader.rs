//! Reads rows and their payloads from a point-in-time view, in parts of bounded size.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_proto::node::snapshot_part::Row;
use kontiki_storage::engine::{KeyRange, ScanLimit};
use kontiki_storage::payload::{PayloadLocation, PayloadRef, Payloads};
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Error, blocking, key, range};

use super::LiveSnapshot;
use crate::mutant::{self, Mutant};

/// The maximum number of rows per scan.
const SCAN_ROWS: usize = 256;

/// An upper bound of the bytes that the encoding of a part adds to each row.
const ROW_OVERHEAD_BYTES: usize = 16;

/// Reads the rows of an outgoing snapshot, part by part.
pub(crate) struct RowReader {
    live: LiveSnapshot,
    payloads: Arc<dyn Payloads>,
    /// The keys that remain to be scanned, without the shard's key prefix.
    ranges: VecDeque<KeyRange>,
    /// Rows that were scanned and are in no part yet.
    scanned: VecDeque<(Bytes, Bytes)>,
    part_bytes: usize,
    /// A payload that is left out, because it is damaged.
    omitted: Option<PayloadLocation>,
}

impl RowReader {
    /// Creates a reader of all rows.
    pub(crate) fn new(live: LiveSnapshot, payloads: Arc<dyn Payloads>, part_bytes: usize) -> Self {
        let ranges = VecDeque::from([KeyRange::prefix(&[])]);
        let scanned = VecDeque::new();
        Self { live, payloads, ranges, scanned, part_bytes, omitted: None }
    }

    /// Reads only `ranges`, whose keys omit the shard's key prefix.
    pub(crate) fn within(self, ranges: VecDeque<KeyRange>) -> Self {
        Self { ranges, ..self }
    }

    /// Returns the row whose payload has just failed to be read without that payload.
    pub(crate) fn omit(&mut self, location: PayloadLocation) {
        self.omitted = Some(location);
    }

    /// Returns the next rows: at most `part_bytes`, or one larger row; empty at the end. After an
    /// error, the next call continues at the row that failed.
    pub(crate) fn next_part(&mut self) -> Result<Vec<Row>, Error> {
        let (mut part, mut bytes) = (Vec::new(), 0);
        // Leave the runtime once, instead of at each cache miss.
        blocking::run(|| {
            loop {
                match self.next_row(&mut bytes) {
                    Ok(Some(row)) => part.push(row),
                    Err(error) if part.is_empty() => return Err(error),
                    Ok(None) | Err(_) => return Ok(part),
                }
            }
        })
    }

    /// Returns the next row if it fits into a part that has `bytes` so far.
    fn next_row(&mut self, bytes: &mut usize) -> Result<Option<Row>, Error> {
        self.scan()?;
        let Some((row_key, value)) = self.scanned.front().cloned() else { return Ok(None) };
        let location = stored_payload(&row_key, &value)?;
        let payload_bytes = location.map_or(0, |at| at.length as usize);
        let size = ROW_OVERHEAD_BYTES + row_key.len() + value.len() + payload_bytes;
        if *bytes > 0 && *bytes + size > self.part_bytes {
            return Ok(None);
        }
        let included = location.filter(|at| Some(*at) != self.omitted);
        let payload = included.map(|at| self.payloads.read(at)).transpose()?;
        *bytes += size;
        self.scanned.pop_front();
        Ok(Some(Row { key: row_key.slice_ref(key::strip_space(&row_key)), value, payload }))
    }

    /// Scans further rows if none is left.
    fn scan(&mut self) -> Result<(), Error> {
        while self.scanned.is_empty()
            && let Some(range) = self.ranges.front_mut()
        {
            let limit = ScanLimit { rows: SCAN_ROWS, bytes: self.part_bytes };
            self.scanned =
                range::take_rows(self.live.view.as_ref(), self.live.space, range, limit)?.into();
            if range.is_empty() {
                self.ranges.pop_front();
            }
            if mutant::is(Mutant::ForgetProducersInSnapshot) {
                self.scanned.retain(|(row_key, _)| !key::is_producer_key(row_key));
            }
        }
        Ok(())
    }
}

/// Returns the location of the payload that the row with this full key has in a segment, if any.
pub(crate) fn stored_payload(
    row_key: &[u8],
    value: &Bytes,
) -> Result<Option<PayloadLocation>, Error> {
    if !key::owns_payload(row_key) {
        return Ok(None);
    }
    Ok(match BatchRow::decode(value)?.payload {
        PayloadRef::Stored(location) => Some(location),
        PayloadRef::Inline(_) => None,
    })
}

/// Returns the size of rows and their payloads.
pub(crate) fn size(rows: &[Row]) -> u64 {
    let of =
        |row: &Row| row.key.len() + row.value.len() + row.payload.as_ref().map_or(0, Bytes::len);
    rows.iter().map(of).sum::<usize>() as u64
}
