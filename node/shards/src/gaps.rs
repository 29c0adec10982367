//! Gives Raft the state machine's rules for rows that a salvage has lost.

use kontiki_raft::salvage::GapHandler;
use kontiki_state::salvage;
use kontiki_storage::engine::{KeyRange, Row};
use kontiki_storage::key::Space;
use kontiki_storage::{Engine, Error, View};

/// Handles gaps among the batch rows of topics, queues and event stores.
#[derive(Clone, Copy, Debug)]
pub struct BatchGaps;

impl GapHandler for BatchGaps {
    fn can_fill(&self, space: Space, gaps: &[KeyRange]) -> bool {
        salvage::can_fill(space, gaps)
    }

    fn keep_readable(
        &self,
        source: &dyn View,
        engine: &dyn Engine,
        space: Space,
        gaps: &[KeyRange],
    ) -> Result<(), Error> {
        salvage::keep_readable(source, engine, space, gaps)
    }

    fn is_missing(
        &self,
        view: &dyn View,
        space: Space,
        row: &Row,
        lag_ms: i64,
    ) -> Result<bool, Error> {
        salvage::is_missing(view, space, row, lag_ms)
    }

    fn fill(
        &self,
        engine: &dyn Engine,
        space: Space,
        gaps: &[KeyRange],
        now_ms: i64,
        lost_before_ms: i64,
    ) -> Result<(), Error> {
        salvage::fill(engine, space, gaps, now_ms, lost_before_ms)
    }
}
