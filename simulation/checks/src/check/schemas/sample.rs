//! A test fixture that builds a history from sequential operations.

use crate::check::{Check, Evidence};
use crate::history::schemas::{SchemasCall, SchemasResponse};
use crate::history::{Call, ClientId, Op, OpId, OpResponse, Outcome};

#[derive(Clone, Default)]
pub(super) struct Sample(pub(super) Evidence);

impl Sample {
    pub(super) fn with(mut self, call: SchemasCall, outcome: Outcome) -> Self {
        let ops = &mut self.0.history.ops;
        let id = OpId(ops.len() as u64);
        let (invoked, returned) = (id.0 * 10, Some((id.0 * 10 + 5, outcome)));
        ops.push(Op { id, client: ClientId(1), call: Call::Schemas(call), invoked, returned });
        self
    }

    pub(super) fn ok(self, call: SchemasCall, response: SchemasResponse) -> Self {
        self.with(call, Outcome::Ok(OpResponse::Schemas(response)))
    }

    pub(super) fn unknown(self, call: SchemasCall) -> Self {
        self.with(call, Outcome::Unknown(String::new()))
    }

    #[track_caller]
    pub(super) fn passes(&self, check: &Check) {
        assert_eq!((check.run)(&self.0), Ok(()));
    }

    #[track_caller]
    pub(super) fn fails(&self, check: &Check, text: &str) {
        let violation = (check.run)(&self.0).unwrap_err();
        assert!(violation.check == check.name && violation.text.contains(text), "{violation:?}");
    }
}
