//! The hosts of the clients. A step of turmoil takes time in the cube of the number of hosts, so
//! clients share a few. Each client still has its own connections.

use std::collections::BTreeMap;

use futures_util::future::LocalBoxFuture;
use tokio::sync::mpsc;

use super::Cluster;

/// With several, a brief failure of one link affects only some of the writers.
const WRITER_HOSTS: u32 = 2;
/// Maximum number of clients that start on one host in the same step.
const STARTS_MAX: usize = 256;

/// The host of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientHost {
    /// The host of the operator, the readers, and the clients that begin and end a run.
    Readers,
    /// One of the writers' hosts, selected by a client's ID. Some faults cut off only writers.
    Writers(u32),
    /// A host for only this client. It stops with the client, as do the client's background tasks.
    Dedicated(u32),
}

impl ClientHost {
    fn name(self) -> String {
        match self {
            Self::Readers => "readers".to_owned(),
            Self::Writers(id) => format!("writers{}", id % WRITER_HOSTS + 1),
            Self::Dedicated(id) => format!("c{id}"),
        }
    }
}

/// The hosts by name. A shared one has a channel for further clients.
pub(super) type ClientHosts = BTreeMap<String, Option<mpsc::Sender<LocalBoxFuture<'static, ()>>>>;

impl Cluster {
    /// Starts a client.
    ///
    /// # Panics
    /// Panics if the host is dedicated to another client.
    pub fn add_client(&mut self, host: ClientHost, work: impl Future<Output = ()> + 'static) {
        let (name, work) = (host.name(), Box::pin(work));
        if let ClientHost::Dedicated(_) = host {
            self.sim.client(name.as_str(), async {
                work.await;
                Ok(())
            });
            self.clients.insert(name, None);
            return;
        }
        let sender = self.clients.entry(name).or_insert_with_key(|name| {
            let (sender, mut clients) = mpsc::channel(STARTS_MAX);
            self.sim.client(name.as_str(), async move {
                while let Some(client) = clients.recv().await {
                    tokio::task::spawn_local(client);
                }
                Ok(())
            });
            Some(sender)
        });
        let sender = sender.as_ref().expect("a shared host has a channel");
        sender.try_send(work).expect("a run has fewer clients than STARTS_MAX");
    }

    /// Returns the host names of the clients that modify data.
    pub fn writer_hosts(&self) -> Vec<String> {
        let readers = ClientHost::Readers.name();
        self.clients.keys().filter(|name| **name != readers).cloned().collect()
    }
}
