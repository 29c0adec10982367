//! Removes idle transactional ids, least recently used first.
//!
//! From feature level 9, an id's entry in the expiry index has the time of its last use plus
//! [`ID_USE_OFFSET_MS`]. The ids are therefore ordered by use, after all other entries, and the
//! current settings apply to all of them. Using an id does not move its entry. The removal moves an
//! outdated one when it reaches it, which includes those of earlier levels.

use bytes::Bytes;
use kontiki_storage::key::transaction::{self as keys, ID_USE_OFFSET_MS, Row};
use kontiki_storage::{Error, Family};

use super::expire::ENTRIES_MAX;
use super::{Machine, decrease};
use crate::apply::ApplyError;
use crate::level::FeatureLevel;
use crate::overlay;
use crate::rejection::TransactionRejection;
use crate::transaction::{ProducerRow, RETRY_WINDOW_MS, Totals, rows};

/// Number of index entries that one scan reads.
const SCAN_ENTRIES: usize = 128;

impl Totals {
    /// Whether [`Step::ExpireIds`](crate::transaction::Step::ExpireIds) may have work at `now_ms`.
    pub fn is_id_expiry_due(&self, now_ms: i64, expiry_ms: i64, ids_max: u64) -> bool {
        let first_use_ms = self.next_id_ms.unwrap_or(0) - ID_USE_OFFSET_MS;
        self.transactional_ids > ids_max
            || (self.transactional_ids > 0 && now_ms.saturating_sub(first_use_ms) >= expiry_ms)
    }
}

impl Machine<'_> {
    /// Whether the shard orders its transactional ids by use.
    pub(super) fn evicts_ids(&self) -> bool {
        self.partitions.level() >= FeatureLevel::ID_EVICTION
    }

    /// Counts a new transactional id, and adds its index entry.
    pub(super) fn add_id(&mut self, name: &str) -> Result<(), Error> {
        let totals = self.totals()?;
        // Ids of earlier levels can have entries anywhere in the index.
        if totals.transactional_ids > 0 {
            totals.next_id_ms.get_or_insert(0);
        }
        totals.transactional_ids += 1;
        self.index_id(&keys::producer(self.space, name), self.now_ms())
    }

    /// Handles about `limit` entries. Returns whether more may be due.
    pub(super) fn expire_ids(
        &mut self,
        limit: u32,
        expiry_ms: i64,
        ids_max: u64,
    ) -> Result<bool, ApplyError> {
        if !self.evicts_ids() {
            return Err(TransactionRejection::FeatureLevelTooLow(self.space.shard).into());
        }
        let first_ms = self.totals()?.next_id_ms.take().unwrap_or(0);
        let (mut range, mut handled) = (keys::expiries_from(self.space, first_ms), 0);
        loop {
            let (view, batch) = (self.context.view, &*self.context.batch);
            let entries = overlay::scan(view, batch, range.clone(), SCAN_ENTRIES)?;
            let Some((last, _)) = entries.last() else {
                self.note_id_entry(ID_USE_OFFSET_MS.saturating_add(self.now_ms()))?;
                return Ok(false);
            };
            range = range.after(last);
            for (entry, _) in entries {
                let (time_ms, row_key) = keys::expiry_of(self.space, &entry)
                    .ok_or_else(|| rows::corrupt(self.space, "invalid expiry key"))?;
                // The next step starts at a time, so it would repeat a partly skipped millisecond.
                let is_spent = handled >= limit.min(ENTRIES_MAX) && time_ms > first_ms;
                // An entry that this step has moved may now precede the remaining ones.
                let overtakes = self.totals()?.next_id_ms.is_some_and(|moved| moved < time_ms);
                let has_more = is_spent || overtakes;
                if has_more || !self.expire_id(entry, time_ms, row_key, expiry_ms, ids_max)? {
                    self.note_id_entry(time_ms)?;
                    return Ok(has_more);
                }
                handled += 1;
            }
        }
    }

    /// Removes, moves or skips an entry. Returns `false` if its id is the next to be removed, but
    /// was used too recently.
    fn expire_id(
        &mut self,
        entry: Bytes,
        time_ms: i64,
        row_key: Bytes,
        expiry_ms: i64,
        ids_max: u64,
    ) -> Result<bool, Error> {
        if keys::row_of(&row_key) != Some(Row::Producer) {
            return Ok(true);
        }
        let Some(row) = self.get::<ProducerRow>(&row_key)? else {
            self.delete(entry);
            return Ok(true);
        };
        let (indexed_ms, now_ms) = (time_ms - ID_USE_OFFSET_MS, self.now_ms());
        if indexed_ms < row.used_ms {
            self.delete(entry);
            self.index_id(&row_key, row.used_ms)?;
            return Ok(true);
        }
        let mut kept_ms = expiry_ms;
        if self.totals()?.transactional_ids > ids_max {
            // Flink repeats its last commits after a restart, and must be configured with a timeout
            // that exceeds its downtime. The same time lets a new producer begin its transaction.
            kept_ms = kept_ms.min(row.timeout_ms.max(RETRY_WINDOW_MS));
        }
        if now_ms.saturating_sub(indexed_ms) < kept_ms {
            return Ok(false);
        }
        self.delete(entry);
        if self.unfinished_of(&row)?.is_some() {
            self.index_id(&row_key, now_ms)?;
        } else {
            self.delete(row_key);
            decrease(&mut self.totals()?.transactional_ids, 1);
        }
        Ok(true)
    }

    fn index_id(&mut self, row_key: &[u8], used_ms: i64) -> Result<(), Error> {
        let time_ms = ID_USE_OFFSET_MS.saturating_add(used_ms);
        let entry = keys::expiry(self.space, time_ms, row_key);
        self.context.batch.put(Family::State, entry, Bytes::new());
        self.note_id_entry(time_ms)
    }

    fn note_id_entry(&mut self, time_ms: i64) -> Result<(), Error> {
        let next_ms = &mut self.totals()?.next_id_ms;
        *next_ms = Some(next_ms.map_or(time_ms, |next_ms| next_ms.min(time_ms)));
        Ok(())
    }
}
