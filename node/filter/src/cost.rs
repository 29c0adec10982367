//! The cost budget of one filter evaluation, measured in steps (units of CPU work).

use crate::error::EvaluationError;
use crate::limits::{BUILT_BYTES_MAX, COST_LIMIT_MAX, COST_LIMIT_MIN, COST_LIMIT_PER_BYTE};

/// Number of bytes that can be compared, searched or copied for one unit of evaluation cost.
const BYTES_PER_STEP: usize = 32;
/// Number of entries that a linear search by name may scan for one unit of evaluation cost.
const ENTRIES_PER_STEP: usize = 4;
/// Bytes per unit of evaluation cost when a string is processed character by character (lowercased,
/// or parsed as JSON).
const CHARS_PER_STEP: usize = 4;
/// Number of digits that can be parsed for one unit of evaluation cost.
const DIGITS_PER_STEP: usize = 8;
/// Numbers with more digits than this may need a second, slow parsing pass.
const FAST_PATH_DIGITS_MAX: usize = 19;
/// Extra cost, in a filter's CPU budget, of parsing a very long number.
const SLOW_PARSE_STEPS: usize = 64;

/// The cost, in steps (units of CPU work), that one filter evaluation may still spend.
#[derive(Debug)]
pub(crate) struct Budget {
    limit: u64,
    remaining: u64,
    built_bytes: usize,
}

impl Budget {
    /// Creates a full budget for a message of this size.
    pub(crate) fn new(message_bytes: usize) -> Self {
        let limit = COST_LIMIT_PER_BYTE.saturating_mul(message_bytes as u64);
        let limit = limit.clamp(COST_LIMIT_MIN, COST_LIMIT_MAX);
        Self { limit, remaining: limit, built_bytes: 0 }
    }

    /// Counts the memory of `count` elements that the evaluation is about to allocate.
    pub(crate) fn allocate<T>(&mut self, count: usize) -> Result<(), EvaluationError> {
        self.built_bytes = self.built_bytes.saturating_add(count.saturating_mul(size_of::<T>()));
        if self.built_bytes > BUILT_BYTES_MAX {
            Err(EvaluationError::TooMuchMemory)
        } else {
            Ok(())
        }
    }

    /// Returns the steps used so far, or the whole budget if it was exceeded.
    pub(crate) fn spent(&self) -> u64 {
        self.limit.saturating_sub(self.remaining)
    }

    /// Deducts `steps`, or fails if fewer remain.
    pub(crate) fn charge(&mut self, steps: usize) -> Result<(), EvaluationError> {
        let steps = u64::try_from(steps).unwrap_or(u64::MAX);
        // On failure, set the budget to zero, so that evaluation stops even if a caller ignores
        // this error.
        match self.remaining.checked_sub(steps) {
            Some(remaining) => {
                self.remaining = remaining;
                Ok(())
            }
            None => {
                self.remaining = 0;
                Err(EvaluationError::TooCostly { max: self.limit })
            }
        }
    }

    /// Charges for a linear search of `entries` entries for a name of `name_bytes` bytes.
    pub(crate) fn charge_search(
        &mut self,
        entries: usize,
        name_bytes: usize,
    ) -> Result<(), EvaluationError> {
        let name_steps = entries.saturating_mul(name_bytes / BYTES_PER_STEP);
        self.charge((entries / ENTRIES_PER_STEP).saturating_add(name_steps))
    }

    /// Charges for looking up or inserting `names` names, of `bytes` bytes in total, in a sorted
    /// collection of `entries` entries.
    pub(crate) fn charge_sorted_lookup(
        &mut self,
        names: usize,
        bytes: usize,
        entries: usize,
    ) -> Result<(), EvaluationError> {
        let depth = depth(entries);
        let name_steps = (bytes / BYTES_PER_STEP).saturating_mul(depth);
        self.charge((names.saturating_mul(depth) / 2).saturating_add(name_steps))
    }

    /// Charges for comparing, searching or copying `bytes` bytes.
    pub(crate) fn charge_bytes(&mut self, bytes: usize) -> Result<(), EvaluationError> {
        self.charge(bytes / BYTES_PER_STEP)
    }

    /// Charges for processing a string of `bytes` bytes character by character.
    pub(crate) fn charge_chars(&mut self, bytes: usize) -> Result<(), EvaluationError> {
        self.charge(bytes / CHARS_PER_STEP)
    }

    /// Charges for parsing a string of `bytes` bytes as a number.
    pub(crate) fn charge_number(&mut self, bytes: usize) -> Result<(), EvaluationError> {
        let slow_steps = if bytes > FAST_PATH_DIGITS_MAX { SLOW_PARSE_STEPS } else { 0 };
        self.charge((bytes / DIGITS_PER_STEP).saturating_add(slow_steps))
    }
}

/// Returns the depth of a binary search over `entries` entries: log2, rounded down.
fn depth(entries: usize) -> usize {
    let halvings = entries.checked_ilog2().unwrap_or(0);
    usize::try_from(halvings).unwrap_or(usize::MAX)
}
