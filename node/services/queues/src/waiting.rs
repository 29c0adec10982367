//! Receivers that wait for messages, and the tasks that get them some.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use kontiki_shards::Error;
use kontiki_state::queue::Acquire;
use kontiki_storage::id::PartitionId;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::leased::Leased;

/// What one receiver wants.
pub(crate) struct ReceiveWaiter {
    pub(crate) wanted: Acquire,
    /// It is no consumer of the queue.
    pub(crate) passing: bool,
    /// It shares with those of its priority.
    pub(crate) evenly: bool,
    /// No other consumer may be there.
    pub(crate) sole: bool,
    pub(crate) until: Instant,
    /// Whose it is; empty: somebody's.
    pub(crate) consumer: Arc<str>,
    pub(crate) priority: i32,
    pub(crate) answer: oneshot::Sender<Result<Leased, Error>>,
}

/// The tasks, by queue.
#[derive(Debug, Default)]
pub(crate) struct Dispatchers(pub(crate) Mutex<HashMap<PartitionId, mpsc::Sender<ReceiveWaiter>>>);
