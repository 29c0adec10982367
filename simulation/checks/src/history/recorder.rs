//! Records the clients' operations during a run.

use std::sync::Arc;

use parking_lot::Mutex;

use super::{Call, ClientId, History, Ms, Op, OpId, Outcome};

/// Builds a [`History`]. Clones append to the same history.
#[derive(Debug, Clone, Default)]
pub struct Recorder(Arc<Mutex<History>>);

impl Recorder {
    /// Records the invocation of an operation and returns its id.
    pub fn invoke(&self, now: Ms, client: ClientId, call: Call) -> OpId {
        let mut history = self.0.lock();
        let id = OpId(history.ops.len() as u64);
        history.ops.push(Op { id, client, call, invoked: now, returned: None });
        id
    }

    /// Records the outcome of an operation.
    ///
    /// # Panics
    /// If the operation has already completed.
    pub fn complete(&self, now: Ms, op: OpId, outcome: Outcome) {
        let mut history = self.0.lock();
        let index = usize::try_from(op.0).expect("operation ids are indexes into the history");
        let returned = history.ops[index].returned.replace((now, outcome));
        assert!(returned.is_none(), "operation {} completed twice", op.0);
    }

    /// Returns a copy of the history so far.
    pub fn history(&self) -> History {
        self.0.lock().clone()
    }

    /// Returns the numbers of invoked and of completed operations.
    pub fn counts(&self) -> (usize, usize) {
        let history = self.0.lock();
        let completed = history.ops.iter().filter(|op| op.returned.is_some()).count();
        (history.ops.len(), completed)
    }
}
