//! The monitoring state of one node, and the services from which it reads.

use std::sync::{Arc, OnceLock};

use kontiki_groups::Groups;
use kontiki_log::Log;
use kontiki_queues::Queues;
use kontiki_shards::Node;
use kontiki_transactions::Transactions;

use crate::activity::{LocalReaders, Sampler};
use crate::connections::ConnectionRegistry;
use crate::diagnosis::{LatestFindings, RecentClients};

/// The monitoring service of one node. It checks no permissions; sessions do.
pub struct Monitoring {
    pub(crate) node: Arc<Node>,
    pub(crate) log: Arc<Log>,
    pub(crate) queues: Arc<Queues>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) transactions: Arc<Transactions>,
    /// The open client connections. Empty on a node without listeners.
    pub connections: OnceLock<ConnectionRegistry>,
    /// The latest statistics, and their history.
    pub sampler: Sampler,
    /// The clients that have used each object.
    pub clients: RecentClients,
    /// How far each connection has read.
    pub readers: LocalReaders,
    /// The findings of the latest background sample.
    pub findings: LatestFindings,
}

impl Monitoring {
    /// Creates the service. It starts no task.
    pub fn new(
        node: &Arc<Node>,
        log: &Arc<Log>,
        queues: &Arc<Queues>,
        groups: &Arc<Groups>,
        transactions: &Arc<Transactions>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: Arc::clone(node),
            log: Arc::clone(log),
            queues: Arc::clone(queues),
            groups: Arc::clone(groups),
            transactions: Arc::clone(transactions),
            connections: OnceLock::new(),
            sampler: Sampler::default(),
            clients: RecentClients::default(),
            readers: LocalReaders::default(),
            findings: LatestFindings::default(),
        })
    }
}
