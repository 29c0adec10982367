//! The openraft responder for proposals: a callback, which avoids a task and a channel per entry.

use openraft::OptionalSend;
use openraft::raft::responder::Responder;

use crate::types::Types;

/// A callback that receives a proposal's outcome. If it is dropped uncalled, the outcome is
/// unknown.
pub struct CallbackResponder<T>(Box<dyn FnOnce(T) + Send + Sync>);

impl<T> CallbackResponder<T> {
    pub(crate) fn new(call: impl FnOnce(T) + Send + Sync + 'static) -> Self {
        Self(Box::new(call))
    }
}

impl<T: OptionalSend + 'static> Responder<Types, T> for CallbackResponder<T> {
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}
