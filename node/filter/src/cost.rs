//! The cost budget of one filter evaluation, measured in steps (units of CPU work).

use crate::error::EvaluationError;
use crate::limits::COST_MAX;

/// Bytes compared, searched or copied per step.
const BYTES_PER_STEP: usize = 32;
/// Entries scanned per step in a linear search by name.
const ENTRIES_PER_STEP: usize = 4;
/// Bytes processed per step when a string is handled character by character (lowercased, or parsed
/// as JSON).
const LETTERS_PER_STEP: usize = 4;
/// Digits parsed per step.
const DIGITS_PER_STEP: usize = 8;
/// Numbers with more digits than this may need a second, slow parsing pass.
const DIGITS_EASY: usize = 19;
/// Extra steps charged for the slow parsing pass of a long number.
const HARD_NUMBER: usize = 64;

/// The remaining steps of one evaluation.
#[derive(Debug)]
pub(crate) struct Budget {
    left: u64,
}

impl Budget {
    /// Creates a full budget of [`COST_MAX`] steps.
    pub(crate) fn new() -> Self {
        Self { left: COST_MAX }
    }

    /// Returns the steps used so far, or the whole budget if it was exceeded.
    pub(crate) fn spent(&self) -> u64 {
        COST_MAX.saturating_sub(self.left)
    }

    /// Deducts `steps`, or fails if fewer remain.
    pub(crate) fn charge(&mut self, steps: usize) -> Result<(), EvaluationError> {
        let steps = u64::try_from(steps).unwrap_or(u64::MAX);
        // An exceeded budget stays at zero, even if an operator ignores the error.
        match self.left.checked_sub(steps) {
            Some(left) => {
                self.left = left;
                Ok(())
            }
            None => {
                self.left = 0;
                Err(EvaluationError::TooCostly { max: COST_MAX })
            }
        }
    }

    /// Charges for a linear search of `entries` entries for a name of `name_bytes` bytes.
    pub(crate) fn charge_search(
        &mut self,
        entries: usize,
        name_bytes: usize,
    ) -> Result<(), EvaluationError> {
        let long = entries.saturating_mul(name_bytes / BYTES_PER_STEP);
        self.charge((entries / ENTRIES_PER_STEP).saturating_add(long))
    }

    /// Charges for looking up or inserting `names` names, of `bytes` bytes in total, in a sorted
    /// collection of `entries` entries.
    pub(crate) fn charge_order(
        &mut self,
        names: usize,
        bytes: usize,
        entries: usize,
    ) -> Result<(), EvaluationError> {
        let depth = depth(entries);
        let long = (bytes / BYTES_PER_STEP).saturating_mul(depth);
        self.charge((names.saturating_mul(depth) / 2).saturating_add(long))
    }

    /// Charges for comparing, searching or copying `bytes` bytes.
    pub(crate) fn charge_bytes(&mut self, bytes: usize) -> Result<(), EvaluationError> {
        self.charge(bytes / BYTES_PER_STEP)
    }

    /// Charges for processing a string of `bytes` bytes character by character.
    pub(crate) fn charge_letters(&mut self, bytes: usize) -> Result<(), EvaluationError> {
        self.charge(bytes / LETTERS_PER_STEP)
    }

    /// Charges for parsing a string of `bytes` bytes as a number.
    pub(crate) fn charge_number(&mut self, bytes: usize) -> Result<(), EvaluationError> {
        let hard = if bytes > DIGITS_EASY { HARD_NUMBER } else { 0 };
        self.charge((bytes / DIGITS_PER_STEP).saturating_add(hard))
    }
}

/// Returns the depth of a binary search over `entries` entries: log2, rounded down.
fn depth(entries: usize) -> usize {
    let halvings = entries.checked_ilog2().unwrap_or(0);
    usize::try_from(halvings).unwrap_or(usize::MAX)
}
