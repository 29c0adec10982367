//! The state that the requests of one connection share.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use kontiki_broker::ShutdownGuard;
use kontiki_storage::id::ProducerId;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::order::RequestOrder;
use crate::Gateway;
use crate::failed_batches::FailedBatches;
use crate::sessions::fetch::FetchSession;
use crate::sessions::redirections::Redirections;
use crate::sessions::share::ShareSessions;
use crate::transactions::added::AddedPartitions;
use crate::transactions::connections::ProducerConnections;

/// The state of a connection that request handlers use.
pub(crate) struct ConnectionState {
    /// A later connection of the same listener has a higher number.
    pub(crate) number: u64,
    /// Shared by all connections of the listener.
    pub(crate) producers: Arc<ProducerConnections>,
    /// Shared by all connections of the listener.
    pub(crate) failed_batches: Arc<FailedBatches>,
    /// Whether a batch of an idempotent producer has failed on this connection.
    pub(crate) has_failed_batch: AtomicBool,
    /// Set once the client has produced with `acks=0`.
    pub(crate) write_guard: OnceLock<ShutdownGuard>,
    /// Whether the connection waits for bytes from the client.
    pub(super) is_reading: AtomicBool,
    /// Whether a read has ended since a stopping node last reset this.
    pub(super) has_read: AtomicBool,
    /// Whether the client has identified itself as librdkafka in `ApiVersions`.
    pub(crate) is_librdkafka: AtomicBool,
    /// Counts the times that a request was submitted again, behind later requests.
    pub(crate) resubmissions: AtomicU64,
    /// The running requests.
    pub(crate) order: Arc<RequestOrder>,
    /// Shared by all connections of the listener.
    pub(crate) shares: Arc<ShareSessions>,
    /// Whether this connection has opened a share session.
    pub(crate) has_share_session: AtomicBool,
    fetch_session: Mutex<FetchSession>,
    redirections: Mutex<Redirections>,
    added: Mutex<AddedPartitions>,
    deleted: Mutex<BTreeSet<String>>,
    owner: Mutex<Option<(String, ProducerId)>>,
    is_paused: AtomicBool,
    resumed: Notify,
}

impl ConnectionState {
    pub(super) fn new(gateway: &Gateway) -> Self {
        Self {
            number: gateway.next_connection.fetch_add(1, Ordering::Relaxed),
            producers: Arc::clone(&gateway.producers),
            failed_batches: Arc::clone(&gateway.failed_batches),
            has_failed_batch: AtomicBool::new(false),
            write_guard: OnceLock::new(),
            is_reading: AtomicBool::new(false),
            has_read: AtomicBool::new(false),
            is_librdkafka: AtomicBool::new(false),
            resubmissions: AtomicU64::new(0),
            order: Arc::default(),
            shares: Arc::clone(&gateway.shares),
            has_share_session: AtomicBool::new(false),
            fetch_session: Mutex::new(FetchSession::new(&gateway.fetch_session_room)),
            redirections: Mutex::default(),
            added: Mutex::default(),
            deleted: Mutex::default(),
            owner: Mutex::default(),
            is_paused: AtomicBool::new(false),
            resumed: Notify::new(),
        }
    }

    /// Returns the topics that the last `DeleteTopics` request deleted, and that no `Metadata`
    /// request has named since.
    pub(crate) fn deleted_topics(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.deleted.lock()
    }

    pub(crate) fn fetch_session(&self) -> MutexGuard<'_, FetchSession> {
        self.fetch_session.lock()
    }

    pub(crate) fn redirections(&self) -> MutexGuard<'_, Redirections> {
        self.redirections.lock()
    }

    /// Returns the partitions that `Produce` requests have added to a transaction.
    pub(crate) fn added(&self) -> MutexGuard<'_, AddedPartitions> {
        self.added.lock()
    }

    /// Returns the transactional id and producer id that `Produce` last found to belong together.
    pub(crate) fn owner(&self) -> MutexGuard<'_, Option<(String, ProducerId)>> {
        self.owner.lock()
    }

    /// Delays the next request until the guard is dropped. Call it before a handler returns its
    /// future, so that at most one guard exists.
    pub(crate) fn pause_reading(self: &Arc<Self>) -> ReadPause {
        self.is_paused.store(true, Ordering::Release);
        ReadPause(Arc::clone(self))
    }

    /// Waits until no [`ReadPause`] exists.
    pub(super) async fn wait_until_resumed(&self) {
        while self.is_paused.load(Ordering::Acquire) {
            self.resumed.notified().await;
        }
    }
}

impl Drop for ConnectionState {
    fn drop(&mut self) {
        if *self.has_share_session.get_mut() {
            self.shares.close_connection(self.number);
        }
    }
}

/// While this guard exists, its connection starts no further request.
pub(crate) struct ReadPause(Arc<ConnectionState>);

impl Drop for ReadPause {
    fn drop(&mut self) {
        self.0.is_paused.store(false, Ordering::Release);
        self.0.resumed.notify_one();
    }
}
