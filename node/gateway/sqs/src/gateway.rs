//! What all connections of a listener share.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use kontiki_broker::memory::Memory;
use kontiki_broker::{Broker, Client, Listener, Session};
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::sync::Mutex;
use uuid::Uuid;

use crate::names;
use crate::options::{Auth, Options};
use crate::policy::Policies;

/// See the module.
pub(crate) struct Gateway {
    pub broker: Broker,
    pub listener: Listener,
    pub options: Options,
    pub memory: Arc<Memory>,
    /// Has every right. Only for reading the catalog and the origins of dead letters: a queue's
    /// policy has to be read before it is known what the caller may do.
    pub catalog: Session,
    pub policies: Policies,
    /// Held while a policy or a subscription is read, changed and written back.
    pub editing: Mutex<()>,
    cluster: OnceLock<String>,
    seed: [u8; 16],
    ids: AtomicU64,
}

impl Gateway {
    pub(crate) fn new(broker: Broker, listener: Listener, options: Options) -> Self {
        let mut seed = [0; 16];
        SystemRandom::new().fill(&mut seed).expect("the system has random bytes");
        Self {
            memory: broker.memory(),
            catalog: broker.session(listener.clone(), Client::anonymous()),
            broker,
            listener,
            options,
            policies: Policies::default(),
            editing: Mutex::default(),
            cluster: OnceLock::new(),
            seed,
            ids: AtomicU64::new(0),
        }
    }

    /// Whether requests must be signed. No setting opens a cluster that has users.
    pub(crate) fn needs_signatures(&self) -> bool {
        self.options.auth == Auth::Sigv4 || self.broker.door().is_closed()
    }

    /// An id for a request or a notification.
    pub(crate) fn unique_id(&self) -> Uuid {
        names::uuid(&self.seed, &self.ids.fetch_add(1, Ordering::Relaxed).to_be_bytes())
    }

    /// The `MessageId` of a stored message. Programs keep these ids to notice repetitions, so they
    /// must differ between clusters and survive a restore.
    pub(crate) fn message_id(&self, native: &[u8]) -> Uuid {
        // Where there is a message, there is a cluster.
        let cluster = self.cluster.get_or_init(|| self.catalog.origin_id().unwrap_or_default());
        names::uuid(cluster.as_bytes(), native)
    }
}
