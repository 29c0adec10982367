//! Share sessions: the partitions that a member reads on this node, and the records that it holds.
//! A session ends with the connection that has opened it, which releases those records.

use std::collections::HashMap;
use std::sync::Arc;

use kontiki_broker::feeds::share::{Consumer, Partitions};
use parking_lot::{Mutex, MutexGuard};

pub(crate) struct ShareSession {
    /// The number of the connection that has opened it.
    pub(crate) connection: u64,
    pub(crate) next_epoch: i32,
    pub(crate) partitions: Partitions,
    pub(crate) consumer: Arc<Consumer>,
}

/// The sessions of a listener, by group and member.
#[derive(Default)]
pub(crate) struct ShareSessions(Mutex<HashMap<(String, String), ShareSession>>);

impl ShareSessions {
    pub(crate) fn lock(&self) -> MutexGuard<'_, HashMap<(String, String), ShareSession>> {
        self.0.lock()
    }

    pub(crate) fn close_connection(&self, connection: u64) {
        self.lock().retain(|_, session| session.connection != connection);
    }
}
