//! Removes stubs, complete transactions, idempotency keys and idle transactional ids, through an
//! index that is ordered by time.
//!
//! An index entry stays unchanged when its row is used or replaced. Once the entry is due, the row
//! itself determines whether it has expired. From feature level 9, `ids` removes transactional ids.

use bytes::Bytes;
use kontiki_storage::key::transaction::{self as keys, ID_USE_OFFSET_MS, Row};
use kontiki_storage::{Error, Family};

use super::{Machine, decrease};
use crate::overlay;
use crate::transaction::{KeyRow, ProducerRow, RETRY_WINDOW_MS, rows};

/// Maximum number of entries that one step handles, which bounds the command's cost.
pub(super) const ENTRIES_MAX: u32 = 4_096;

impl Machine<'_> {
    /// Adds an index entry for the row with this key.
    pub(super) fn schedule_expiry(&mut self, row_key: &[u8], due_ms: i64) -> Result<(), Error> {
        let entry = keys::expiry(self.space, due_ms, row_key);
        self.context.batch.put(Family::State, entry, Bytes::new());
        self.note_expiry(due_ms)
    }

    /// Handles at most `limit` due entries. Returns whether more are due.
    pub(super) fn expire(&mut self, limit: u32) -> Result<bool, Error> {
        let Some(first_ms) = self.totals()?.next_expiry_ms.take() else { return Ok(false) };
        let ids = keys::expiries_from(self.space, ID_USE_OFFSET_MS).start;
        let mut range =
            keys::expiries_from(self.space, first_ms.min(ID_USE_OFFSET_MS)).before(&ids);
        let mut left = limit.min(ENTRIES_MAX) as usize;
        loop {
            let (view, batch) = (self.context.view, &*self.context.batch);
            let entries = overlay::scan(view, batch, range.clone(), left + 1)?;
            let Some((last, _)) = entries.last() else { return Ok(false) };
            range = range.after(last);
            for (entry, _) in entries {
                let (due_ms, row_key) = keys::expiry_of(self.space, &entry)
                    .ok_or_else(|| rows::corrupt(self.space, "invalid expiry key"))?;
                let is_due = due_ms <= self.now_ms();
                if !is_due || left == 0 {
                    self.note_expiry(due_ms)?;
                    return Ok(is_due);
                }
                left -= 1;
                self.delete(entry);
                self.expire_row(row_key)?;
            }
        }
    }

    fn note_expiry(&mut self, due_ms: i64) -> Result<(), Error> {
        let next_ms = &mut self.totals()?.next_expiry_ms;
        *next_ms = Some(next_ms.map_or(due_ms, |next_ms| next_ms.min(due_ms)));
        Ok(())
    }

    fn expire_row(&mut self, row_key: Bytes) -> Result<(), Error> {
        let now_ms = self.now_ms();
        match keys::row_of(&row_key) {
            // These rows get their only entry when they have reached their final state.
            Some(Row::Transaction | Row::Part) => self.delete(row_key),
            // A key that has been claimed again gets a new entry when it is committed.
            Some(Row::Idempotency) => {
                if self.get::<KeyRow>(&row_key)?.is_some_and(|row| row.is_expired(now_ms)) {
                    self.delete(row_key);
                    decrease(&mut self.totals()?.keys, 1);
                }
            }
            Some(Row::Producer) => {
                let Some(row) = self.get::<ProducerRow>(&row_key)? else { return Ok(()) };
                if row.expires_ms() > now_ms {
                    self.schedule_expiry(&row_key, row.expires_ms())?;
                } else if self.unfinished_of(&row)?.is_some() {
                    self.schedule_expiry(&row_key, now_ms.saturating_add(RETRY_WINDOW_MS))?;
                } else {
                    self.delete(row_key);
                    decrease(&mut self.totals()?.transactional_ids, 1);
                }
            }
            Some(Row::Totals | Row::Order | Row::Unfinished | Row::Expiry) | None => {
                return Err(rows::corrupt(self.space, "an expiry key names a permanent row"));
            }
        }
        Ok(())
    }
}
