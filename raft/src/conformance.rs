//! Runs openraft's test suite for log stores and state machines against this crate.
//!
//! The suite makes two assumptions that this crate does not meet. It applies entries without
//! appending them, so the adapter gives the state machine a separate log that always counts as
//! flushed. It passes snapshots whole, so the adapter splits each into parts.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::Stream;
use kontiki_lock::Mutex;
use kontiki_storage::engine::Engine;
use kontiki_storage::id::{ReplicaId, ShardId};
use kontiki_storage::key::Space;
use kontiki_storage::payload::{PayloadRef, Payloads};
use kontiki_storage::{Accounting, Error, View, WriteBatch};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use openraft::{OptionalSend, StorageError};

use crate::committer::Committer;
use crate::log::{LogContext, LogStore, ShardLog, TailBudget};
use crate::machine::{Machine, Stamp};
use crate::replica::{ReplicaContext, SnapshotBuilder, StateMachine};
use crate::shard::Progress;
use crate::snapshot::Snapshot;
use crate::snapshot::{RowReader, SnapshotData, Staging, checksum};
use crate::types::{LogId, SnapshotMeta, StoredMembership, Types};
use crate::{Metrics, Options};

const SHARD: ShardId = ShardId(1);

/// The key-value engine and payload store for one test, and a value that must outlive them, such as
/// a temporary directory.
pub type TestStorage<G> = (Arc<dyn Engine>, Arc<dyn Payloads>, G);

/// Runs openraft's storage test suite, with empty storage for each of its roughly 50 tests. Pausing
/// tokio's clock skips a one-second sleep in one test.
///
/// # Errors
/// The message of the first failed test. Some tests panic instead.
pub async fn log_store<G: Send + Sync + 'static>(
    options: Options,
    storage: impl Fn() -> TestStorage<G> + Send + Sync,
) -> Result<(), String> {
    let done = Suite::test_all(Builder { options, storage }).await;
    done.map_err(|error| error.to_string())
}

struct Builder<F> {
    options: Options,
    storage: F,
}

impl<G, F> StoreBuilder<Types, LogStore, SuiteMachine, G> for Builder<F>
where
    G: Send + Sync + 'static,
    F: Fn() -> TestStorage<G> + Send + Sync,
{
    async fn build(&self) -> Result<(G, LogStore, SuiteMachine), StorageError<Types>> {
        let (engine, payloads, guard) = (self.storage)();
        let built = self.open(engine, payloads);
        let (log, adapter) = built.map_err(|e| StorageError::read(Types::err_from_error(&e)))?;
        Ok((guard, log, adapter))
    }
}

impl<F> Builder<F> {
    fn open(
        &self,
        engine: Arc<dyn Engine>,
        payloads: Arc<dyn Payloads>,
    ) -> io::Result<(LogStore, SuiteMachine)> {
        let options = &self.options;
        let fatal = Arc::new(|error| panic!("storage failed: {error:?}"));
        let (committer, queue) =
            Committer::new(engine.clone(), payloads.clone(), options, fatal, Metrics::default());
        // The log-writing task stops when the stores under test are dropped.
        tokio::spawn(committer.run());
        let context = LogContext {
            engine: engine.clone(),
            payloads: crate::damage::DamageMonitor::new(payloads.clone()),
            queue: queue.clone(),
            budget: TailBudget::new(options.tail_bytes_max),
            inline_bytes_max: options.inline_bytes_max,
            append_bytes_max: options.append_bytes_max,
        };
        let log = ShardLog::open(SHARD, context.clone())?;
        let durable = ShardLog::open(SHARD, context)?;
        durable.set_flushed(u64::MAX);
        let accounting = Arc::new(Accounting::open(engine.as_ref()).map_err(crate::error::io)?);
        let staging = Staging::new(engine.clone(), payloads, accounting, queue);
        let context = ReplicaContext {
            shard: SHARD,
            replica: ReplicaId(1),
            probe: Arc::new(crate::NoProbe),
            engine,
            accounting: staging.accounting.clone(),
            log: durable,
            staging: staging.clone(),
            progress: Arc::new(Progress::new(SHARD)),
            lock: Arc::new(Mutex::new(())),
        };
        let machine = StateMachine::open(context, Box::new(NO_COMMANDS))?;
        Ok((LogStore(log), SuiteMachine { machine, staging }))
    }
}

/// Wraps this crate's state machine for openraft's test suite.
struct SuiteMachine {
    machine: StateMachine,
    staging: Staging,
}

impl SuiteMachine {
    /// Passes a snapshot through the receiving code, as if it had come from another node.
    fn receive(&self, data: SnapshotData) -> Result<SnapshotData, Error> {
        let SnapshotData::Live(live) = data else { return Ok(data) };
        let mut incoming = self.staging.begin(SHARD)?.expect("no other snapshot is staged");
        let mut rows = RowReader::new(live, self.staging.payloads.clone(), 16);
        let (mut crc, mut count) = (0, 0);
        loop {
            let part = rows.next_part()?;
            if part.is_empty() {
                break;
            }
            crc = checksum(crc, &part);
            count += part.len() as u64;
            incoming.write_part(part, crc).expect("the checksum matches");
        }
        Ok(incoming.finish(count).expect("the row count matches"))
    }
}

impl RaftStateMachine<Types> for SuiteMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        self.machine.applied_state().await
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        self.machine.apply(entries).await
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.machine.get_snapshot_builder().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> Result<(), io::Error> {
        let staged = self.receive(data).map_err(crate::error::io)?;
        self.machine.install_snapshot(meta, staged).await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        self.machine.get_current_snapshot().await
    }
}

/// A state machine that fails on any command; the suite proposes none.
pub(crate) const NO_COMMANDS: Stateless = Stateless(|command| {
    Err(Error::corrupt("a command", format!("unexpected command of {} bytes", command.len())))
});

/// A state machine without state: the function maps each command to its reply.
#[derive(Clone, Copy)]
pub(crate) struct Stateless(pub(crate) fn(&Bytes) -> Result<Bytes, Error>);

impl Machine for Stateless {
    fn reload(&mut self, _: &dyn View, _: Space) -> Result<(), Error> {
        Ok(())
    }

    fn apply(
        &mut self,
        _: &dyn View,
        _: Stamp,
        command: &Bytes,
        _: &[PayloadRef],
        _: &mut WriteBatch,
    ) -> Result<Bytes, Error> {
        (self.0)(command)
    }

    fn written(&mut self) {}
}

#[cfg(test)]
mod tests {
    use kontiki_storage::memory::{Device, Disk, MemoryEngine};
    use openraft::storage::{RaftLogReader, RaftLogStorage, RaftLogStorageExt};

    use super::*;
    use crate::types::{Command, Entry, EntryPayload, Payload, Proposal, log_id};

    fn storage() -> TestStorage<()> {
        let disk = Disk::new();
        (MemoryEngine::open(&disk), disk.open_payloads(), ())
    }

    #[tokio::test(start_paused = true)]
    async fn staged_snapshot_is_not_overwritten_before_installation() {
        let builder = Builder { options: Options::default(), storage };
        let (engine, payloads, ()) = storage();
        let (_log, mut adapter) = builder.open(engine, payloads).unwrap();
        let live = SnapshotData::Live(adapter.staging.live(SHARD).unwrap());
        let received = adapter.receive(live).unwrap();
        // A second snapshot cannot be received while the first one awaits installation.
        assert!(adapter.staging.begin(SHARD).unwrap().is_none());
        adapter.machine.install_snapshot(&SnapshotMeta::default(), received).await.unwrap();
        let next = adapter.staging.begin(SHARD).unwrap();
        assert!(adapter.staging.begin(SHARD).unwrap().is_none(), "a snapshot is being received");
        drop(next);
        assert!(adapter.staging.begin(SHARD).unwrap().is_some(), "the transfer was abandoned");
    }

    #[tokio::test(start_paused = true)]
    async fn payloads_are_stored_in_log_rows_while_the_disk_is_full() {
        let disk = Disk::new();
        let builder = Builder { options: Options::default(), storage };
        let open = || builder.open(MemoryEngine::open(&disk), disk.open_payloads()).unwrap().0;
        let large = Payload::in_memory(vec![7; 100_000].into());
        let commands = vec![Command { bytes: Bytes::new(), payloads: vec![large] }];
        let payload = EntryPayload::Normal(Proposal { time_ms: 0, commands });
        let entry = Entry { log_id: log_id(1, 0), payload };
        disk.faults().set_full(Device::Payloads, true);
        open().blocking_append([entry.clone()]).await.unwrap();
        // A reopened log has no entries in memory.
        let read = open().get_log_reader().await.try_get_log_entries(0..1).await.unwrap();
        assert!(read == [entry] && disk.faults().payload_locations().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn the_log_conforms() {
        log_store(Options::default(), storage).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn the_log_conforms_without_memory_for_recent_entries() {
        let options = Options { tail_bytes_max: 0, append_bytes_max: 1, ..Options::default() };
        log_store(options, storage).await.unwrap();
    }
}
