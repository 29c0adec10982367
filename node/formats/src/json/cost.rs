//! Limits the work and the stack of validating messages.

use super::limits::{BATCH_EXTRA_STEPS, EXTRA_STEPS, STEPS_MAX, STEPS_PER_BYTE, YIELD_STEPS};
use crate::value::JsonValue;

/// The limit that validation reached.
#[derive(Debug, Clone, Copy)]
pub(super) enum Exceeded {
    Steps(usize),
    Batch,
    Nesting,
}

impl Exceeded {
    pub fn reason(self) -> String {
        match self {
            Self::Steps(limit) => format!(
                "validation takes more than the limit of {limit} steps; simplify the schema or \
                 the message"
            ),
            Self::Batch => format!(
                "validating the batch takes more than the limit of {BATCH_EXTRA_STEPS} extra \
                 steps; send smaller batches, or simplify the schema"
            ),
            Self::Nesting => "the value is nested too deeply to validate with this schema".into(),
        }
    }
}

/// Limits the work that the JSON messages of one batch take together, beyond what their sizes
/// allow. Otherwise a batch of many tiny messages would multiply the fixed allowance of each.
#[derive(Debug, Default)]
pub struct BatchBudget {
    used: usize,
    /// The extra steps of earlier batches since the caller last yielded.
    since_yield: usize,
}

impl BatchBudget {
    /// Starts the next batch. Returns whether the caller should first yield to other tasks.
    #[must_use]
    pub fn renew(&mut self) -> bool {
        self.since_yield += std::mem::take(&mut self.used);
        let should_yield = self.since_yield >= YIELD_STEPS;
        if should_yield {
            self.since_yield = 0;
        }
        should_yield
    }
}

/// Counts the steps of one message.
pub(super) struct Budget {
    used: usize,
    /// The steps that the size of the message allows.
    own: usize,
    limit: usize,
    /// The error at `limit`.
    exceeded: Exceeded,
}

impl Budget {
    pub fn new(value: &JsonValue, batch: &BatchBudget) -> Self {
        let own = value.text().len().saturating_mul(STEPS_PER_BYTE).min(STEPS_MAX);
        let alone = (own + EXTRA_STEPS).min(STEPS_MAX);
        let limit = alone.min(own + BATCH_EXTRA_STEPS.saturating_sub(batch.used));
        let exceeded = if limit < alone { Exceeded::Batch } else { Exceeded::Steps(limit) };
        Self { used: 0, own, limit, exceeded }
    }

    /// Charges the batch for the extra steps that were taken.
    pub fn finish(self, batch: &mut BatchBudget) {
        batch.used += self.used.min(self.limit).saturating_sub(self.own);
    }

    #[inline]
    pub fn spend(&mut self, steps: usize) -> Result<(), Exceeded> {
        self.used = self.used.saturating_add(steps);
        if self.used > self.limit { Err(self.exceeded) } else { Ok(()) }
    }
}
