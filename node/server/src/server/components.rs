//! Opens the components of a node (storage, broker, committer), and maps their errors to exit
//! statuses and remedies.

use std::collections::BTreeMap;
use std::future::Future;
use std::io::{self, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, anyhow};
use kontiki_broker::cluster::IdentityError;
use kontiki_broker::{BatchGaps, Broker, StartError};
use kontiki_encryption::KeyFile;
use kontiki_raft::salvage::{Salvaged, is_useful};
use kontiki_raft::{Committer, FatalError};
use kontiki_state::catalog::{DiskId, FeatureRange, NodeEncryption, NodeSpec};
use kontiki_storage::Engine;
use kontiki_storage::error::UNREADABLE_ERRNOS;
use kontiki_storage::files::Files;
use kontiki_storage::id::NodeId;
use kontiki_storage::payload::Payloads;
use kontiki_storage_rocks::{RocksEngine, Salvage, mark, salvage_if_requested};
use rustix::io::Errno;
use tokio::io::AsyncReadExt as _;

use super::data_dir::{DataDir, DataDirError};
use crate::config::{Config, ListenOptions};
use crate::exit::{Exit, Failure};
use crate::net::{PeerDialer, TransportSecurity};
use kontiki_gateway::tls::ListenerKind;

impl From<DataDirError> for Failure {
    fn from(error: DataDirError) -> Self {
        let exit = match &error {
            DataDirError::InUse { .. } => Exit::InUse,
            DataDirError::Io { .. } => Exit::Data,
        };
        Self::new(exit, error)
    }
}

impl From<StartError> for Failure {
    fn from(error: StartError) -> Self {
        if matches!(error, StartError::Options(_) | StartError::Access(_)) {
            return Self::new(Exit::Usage, error);
        }
        let storage = match &error {
            StartError::Identity(IdentityError::Storage(storage))
            | StartError::Raft(kontiki_raft::StartError::Storage(storage))
            | StartError::Storage(storage) => Some(storage.clone()),
            StartError::Options(_)
            | StartError::Identity(_)
            | StartError::Raft(_)
            | StartError::Access(_) => None,
        };
        match storage.as_ref().and_then(remedy) {
            Some(remedy) => Self::new(Exit::Data, anyhow!("{error}. {remedy}")),
            None => Self::new(Exit::Data, error),
        }
    }
}

/// Advice for the operator after an I/O error. It is cautious, because the error may be transient
/// or may affect all nodes.
const UNREADABLE: &str = "Stored data is unreadable: check the disk (dmesg, SMART) and restart \
                          this node. If the error persists and the other nodes are ready, move the \
                          data directory away before restarting: the node then copies its data \
                          from them. Keep the old directory until all nodes are ready; in a \
                          single-node cluster it is the only copy";

/// Returns advice for the operator about an error from opening the data directory.
fn remedy(error: &kontiki_storage::Error) -> Option<&'static str> {
    if error.is_unreadable() {
        return Some(UNREADABLE);
    }
    if error.is_corrupt() {
        return Some(
            "Stored data is corrupt: move the data directory away and restart this node, which \
             then copies its data from the other nodes. Keep the old directory until all nodes are \
             ready; in a single-node cluster it is the only copy. If too few other nodes have \
             their data, leave it in place and see `kontiki recover --help`",
        );
    }
    let kontiki_storage::Error::Io { source, .. } = error else { return None };
    let is_disk_error = |errno: Errno| errno != Errno::NOENT && UNREADABLE_ERRNOS.contains(&errno);
    if Errno::from_io_error(source).is_some_and(is_disk_error) {
        return Some(UNREADABLE);
    }
    let full = source.kind() == io::ErrorKind::StorageFull;
    full.then_some("The disk is full: free some space and restart this node. No data is lost")
}

/// The storage of a node.
pub struct Storage {
    /// The key-value store.
    pub engine: Arc<dyn Engine>,
    /// The payload store.
    pub payloads: Arc<dyn Payloads>,
    /// The same store as `engine`, with its concrete type, so that it can be asked about corruption
    /// after a failure.
    rocks: Weak<RocksEngine>,
    encryption: NodeEncryption,
}

impl Storage {
    /// Opens both stores. Recovery after a crash may take a while.
    pub async fn open(
        data_dir: &DataDir,
        config: &Config,
        keys: Option<KeyFile>,
    ) -> Result<Self, Failure> {
        let (rows, segments) = (data_dir.rows(), data_dir.segments());
        // If a directory is unreadable, opening it reports the error.
        let is_empty = [&rows, &segments].iter().all(|dir| has_file(dir).is_ok_and(|it| !it));
        let key = super::keys::open(config, keys.as_ref(), is_empty)?;
        let encryption = NodeEncryption {
            key_id: key.as_ref().map(|key| key.master.to_string()),
            has_key_file: keys.is_some(),
            has_encrypted_volume: config.storage.volume_encrypted,
        };
        let key = key.map(|it| it.key);
        let (row_options, segment_options) = (config.storage.clone(), config.segments.clone());
        let opened =
            tokio::task::spawn_blocking(move || -> Result<Self, kontiki_storage::Error> {
                // A new node creates its key-value store before any segment file. Segments without
                // a store therefore mean that data was lost, so refuse to start.
                let failed =
                    |e| kontiki_storage::Error::io(format!("reading {}", segments.display()), e);
                if !rows.join(mark::FILE).exists() && has_file(&segments).map_err(failed)? {
                    let rows = rows.display().to_string();
                    return Err(kontiki_storage::Error::corrupt(
                        rows,
                        "the key-value store's files are missing",
                    ));
                }
                salvage_if_requested(&rows, key.as_ref(), |Salvage { source, engine, gaps }| {
                    let (source, engine) = (source.engine.as_ref(), engine.as_ref());
                    Salvaged { source, engine, gaps }.prepare_node(&BatchGaps)
                })?;
                let engine = RocksEngine::open(&rows, row_options, key.as_ref())?;
                if engine.was_salvage_allowed() {
                    engine.allow_salvage(is_useful);
                }
                let rocks = Arc::downgrade(&engine);
                let journaled = kontiki_storage::journaled::read(engine.as_ref())?;
                let payloads =
                    Arc::new(Files::restore(&segments, segment_options, key, &journaled)?);
                Ok(Self { engine, payloads, rocks, encryption })
            });
        let opened = opened.await.context("failed to open the data directory")?;
        opened.map_err(|error| StartError::Storage(error).into())
    }
}

/// Whether `dir` directly contains a file. A fresh mount point has none, but may have `lost+found`.
fn has_file(dir: &Path) -> io::Result<bool> {
    if !dir.try_exists()? {
        return Ok(false);
    }
    for entry in std::fs::read_dir(dir)? {
        if !entry?.file_type()?.is_dir() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Creates the broker and its committer.
///
/// # Errors
/// A setting is invalid, the data directory belongs to another node, or storage failed.
pub async fn broker(
    config: &Config,
    storage: &Storage,
    security: &TransportSecurity,
    gateways: Vec<(String, String)>,
    peer_proxies: &BTreeMap<String, String>,
) -> Result<(Broker, Committer), Failure> {
    let members = config.node.initial_members.0.iter();
    let initial_members: BTreeMap<NodeId, String> =
        members.map(|(node, address)| (NodeId(*node), address.clone())).collect();
    // Limit the concurrent reads on a peer connection to this node's own stream limit, assuming
    // that peers use the same limit.
    let mut options = config.broker.clone();
    let streams_max = config.server.peer.streams_max as usize;
    options.route.connection_reads_max = options.route.connection_reads_max.min(streams_max);
    let rocks = Weak::clone(&storage.rocks);
    let dial = config.server.dial.fit_round_trip(&config.raft);
    let dialer = PeerDialer::new(dial, security.default_guard(ListenerKind::Nodes));
    let started = Broker::start(kontiki_broker::BrokerConfig {
        spec: spec(config, gateways, storage.encryption.clone()),
        engine: Arc::clone(&storage.engine),
        payloads: Arc::clone(&storage.payloads),
        dialer: Arc::new(dialer.with_proxies(peer_proxies.clone())),
        clock: Arc::new(now_ms),
        random: Arc::new(kontiki_encryption::random),
        fatal: Arc::new(move |error| fatal(&error, &rocks)),
        probe: Arc::new(kontiki_raft::NoProbe),
        initial_members,
        join: config.node.join.clone(),
        options,
        cluster: config.cluster.clone(),
        raft: config.raft_options(),
        access: config.access.clone(),
        sqs_account: config.sqs.account.clone(),
    });
    started.await.map_err(|error| start_failure(error, storage))
}

/// A store that has stopped without known corruption, as for a salvage, needs only a restart.
fn start_failure(error: StartError, storage: &Storage) -> Failure {
    let needs_restart =
        |rocks: Arc<RocksEngine>| rocks.poison_reason().is_some() && rocks.corruption().is_none();
    if storage.rocks.upgrade().is_some_and(needs_restart) {
        return Failure::new(Exit::StorageFailed, error);
    }
    error.into()
}

fn spec(config: &Config, gateways: Vec<(String, String)>, encryption: NodeEncryption) -> NodeSpec {
    let node = &config.node;
    let advertised =
        |(name, listener): (&String, &ListenOptions)| (name.clone(), listener.advertised(node));
    let mut labels = node.labels.clone();
    encryption.write_labels(&mut labels);
    NodeSpec {
        node: NodeId(node.id),
        // A placeholder id: at startup, the broker replaces it with the id of the node's data
        // directory.
        disk: DiskId([0; 16]),
        peer_address: node.peer_address(),
        client_address: node.client_address(),
        listeners: config.listen.iter().map(advertised).chain(gateways).collect(),
        rack: node.rack.clone(),
        labels,
        features: FeatureRange::THIS_RELEASE,
    }
}

/// Runs the Raft log writer on its own thread, where it may block on disk I/O. The returned future
/// reports finished writes to their callers. It is woken through a socket, which wakes one Tokio
/// worker where a normal waker would wake two.
pub fn committer(
    mut committer: Committer,
) -> io::Result<impl Future<Output = Result<(), String>> + Send> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let (wake_writer, wake_reader) = UnixStream::pair()?;
    wake_writer.set_nonblocking(true)?;
    wake_reader.set_nonblocking(true)?;
    let mut wake_reader = tokio::net::UnixStream::from_std(wake_reader)?;
    let completions = committer.defer_completions(move || {
        // If the socket buffer is full, a wake-up is already pending.
        let _ = (&wake_writer).write(&[0]);
    });
    let (done, mut ended) = tokio::sync::oneshot::channel();
    std::thread::Builder::new().name("committer".to_owned()).spawn(move || {
        runtime.block_on(committer.run());
        // The receiver is dropped only when the process is exiting.
        let _ = done.send(());
    })?;
    Ok(async move {
        let (mut is_wake_open, mut bytes) = (true, [0; 64]);
        loop {
            tokio::select! {
                biased;
                read = wake_reader.read(&mut bytes), if is_wake_open => {
                    is_wake_open = !matches!(read, Ok(0));
                    completions.deliver();
                }
                ended = &mut ended => {
                    completions.deliver();
                    return ended.map_err(|_| "the committer panicked".to_owned());
                }
            }
        }
    })
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

/// Logs a storage or Raft failure and exits the process, because continuing could violate
/// durability guarantees.
fn fatal(error: &FatalError, rocks: &Weak<RocksEngine>) {
    // Ask RocksDB whether it found corruption, because `error` may be only a consequence of that.
    if let Some(corruption) = rocks.upgrade().and_then(|rocks| rocks.corruption().cloned()) {
        let failure = Failure::from(StartError::Storage(corruption));
        tracing::error!(error = %failure, status = failure.status, "fatal error, exiting");
        std::process::exit(failure.status.into());
    }
    let is_poisoned = rocks.upgrade().is_some_and(|rocks| rocks.poison_reason().is_some());
    let exit = match error {
        FatalError::Storage(_) => Exit::StorageFailed,
        FatalError::Raft { .. } if is_poisoned => Exit::StorageFailed,
        FatalError::Raft { .. } | FatalError::Task(_) => Exit::RaftFailed,
    };
    tracing::error!(%error, status = exit.code(), "fatal error, exiting");
    std::process::exit(exit.code().into());
}

/// Logs the version, addresses and main settings at startup.
pub fn log_startup(config: &Config, path: &Path) {
    let node = &config.node;
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        build = crate::profile::NAME,
        node = node.id,
        data = %path.display(),
        client = node.client_listen,
        client_advertised = node.client_address(),
        peer = node.peer_listen,
        peer_advertised = node.peer_address(),
        http = node.http_listen,
        members = %node.initial_members,
        encrypted = config.tls.is_on(),
        users = config.access.enabled,
        memory_for_clients = config.broker.memory.client_bytes_max,
        "node starting"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_directory_errors_include_a_remedy() {
        let message = |error: kontiki_storage::Error| {
            let failure = Failure::from(StartError::Storage(error));
            assert_eq!(failure.status, Exit::Data.code());
            failure.to_string()
        };
        let corrupt = message(kontiki_storage::Error::corrupt("the store", "a checksum"));
        assert!(corrupt.contains("a checksum") && corrupt.contains("move the data"), "{corrupt}");
        for error in [
            kontiki_storage::Error::unreadable("the store", Errno::IO.into()),
            kontiki_storage::Error::io("reading the journal", Errno::IO.into()),
        ] {
            assert!(message(error).contains("check the disk"));
        }
        let full =
            message(kontiki_storage::Error::io("opening", io::ErrorKind::StorageFull.into()));
        assert!(full.contains("free some space"), "{full}");
        let other = message(kontiki_storage::Error::io("opening", io::ErrorKind::NotFound.into()));
        assert!(!other.contains("free some") && !other.contains("move"), "{other}");
    }

    #[tokio::test]
    async fn segments_without_the_key_value_store_are_corruption() {
        let scratch = tempfile::tempdir().unwrap();
        let data_dir = DataDir::lock(scratch.path()).unwrap();
        std::fs::create_dir(data_dir.segments()).unwrap();
        std::fs::write(data_dir.segments().join("segment"), "payload").unwrap();
        let failure =
            Storage::open(&data_dir, &Config::default(), None).await.err().expect("refused");
        assert_eq!(failure.status, Exit::Data.code(), "{failure}");
    }

    #[tokio::test]
    async fn an_empty_segments_directory_is_not_corruption() {
        let scratch = tempfile::tempdir().unwrap();
        let data_dir = DataDir::lock(scratch.path()).unwrap();
        std::fs::create_dir(data_dir.segments()).unwrap();
        let mut config = Config::default();
        config.storage.free_bytes_min = 0;
        assert!(Storage::open(&data_dir, &config, None).await.is_ok());
    }

    #[test]
    fn random_bytes_differ_and_the_time_is_in_milliseconds() {
        assert_ne!(kontiki_encryption::random::<16>(), kontiki_encryption::random());
        // 2020 and 2100, in milliseconds.
        assert!((1_577_836_800_000..4_102_444_800_000).contains(&now_ms()), "{}", now_ms());
    }
}
