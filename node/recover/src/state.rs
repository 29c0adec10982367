//! The rows and the state machine of one shard, outside a Raft group.

use std::collections::BTreeSet;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;

use bytes::Bytes;
use kontiki_state::Stamp;
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::partition::moves::Step;
use kontiki_state::partition::{self, PartitionState};
use kontiki_state::shard::{Command, Effects, Outcome, Reply, ShardMachine, decode_outcome};
use kontiki_storage::engine::{KeyRange, Order, Row, ScanLimit};
use kontiki_storage::id::{LogIndex, PartitionId, ShardId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::memory::{Disk, MemoryEngine};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use kontiki_storage::{Engine, Family, View, WriteBatch};

use crate::Error;

const SCAN_LIMIT: ScanLimit = ScanLimit { rows: 1_024, bytes: 4 << 20 };
/// Number of rows that one command removes from a partition.
const DELETE_ROWS: u32 = 1_024;
/// Disk space that must stay free. On a full disk, the engine would wait instead of failing.
const FREE_BYTES_MIN: u64 = 16 << 20;

/// A shard's state in an overlay.
pub(crate) struct ShardState {
    engine: Arc<dyn Engine>,
    /// The index of the data directory that has the payloads; `None` if the state is from none.
    pub directory: Option<usize>,
    pub space: Space,
    pub machine: ShardMachine,
    /// The payloads of which no directory has an intact copy.
    pub lost: BTreeSet<PayloadLocation>,
    /// The stamp for commands that are not from the log: that of the last entry.
    pub stamp: Stamp,
}

impl ShardState {
    pub fn load(
        engine: Arc<dyn Engine>,
        directory: Option<usize>,
        space: Space,
    ) -> Result<Self, Error> {
        let machine = load_machine(engine.as_ref(), space)?;
        let stamp = Stamp { index: LogIndex(0), term: 0, time_ms: 0 };
        Ok(Self { engine, directory, space, machine, lost: BTreeSet::new(), stamp })
    }

    /// Returns an empty state in memory.
    pub fn empty(shard: ShardId) -> Result<Self, Error> {
        Self::load(MemoryEngine::open(&Disk::new()), None, Space::first(shard))
    }

    pub fn view(&self) -> &dyn View {
        self.engine.as_ref()
    }

    /// Rebuilds the state machine from the rows.
    pub fn reload(&mut self) -> Result<(), Error> {
        self.machine = load_machine(self.view(), self.space)?;
        Ok(())
    }

    /// Applies the commands of one entry, and returns the last reply. After an error, none of their
    /// rows is written, and the caller must [reload](Self::reload) the state machine.
    pub fn apply(
        &mut self,
        stamp: Stamp,
        commands: &[(Bytes, Vec<PayloadRef>)],
    ) -> Result<Bytes, Error> {
        let (mut batch, mut effects) = (WriteBatch::new(), Effects::default());
        let view: &dyn View = self.engine.as_ref();
        let machine = &mut self.machine;
        let mut reply = Bytes::new();
        for (command, payloads) in commands {
            reply = catch_panic(|| {
                machine.apply(view, stamp, command, payloads, &mut batch, &mut effects)
            })?;
            check_level(machine)?;
        }
        machine.flush(&mut batch);
        self.write(batch)?;
        Ok(reply)
    }

    /// Applies a command that is not from the log. After an error, the state is as before.
    pub fn execute(&mut self, command: impl Into<Command>) -> Result<Outcome, Error> {
        self.execute_with(command.into(), Vec::new())
    }

    /// Like [`execute`](Self::execute), with payloads, which are stored in their rows.
    pub fn execute_with(
        &mut self,
        command: Command,
        payloads: Vec<Bytes>,
    ) -> Result<Outcome, Error> {
        let payloads = payloads.into_iter().map(PayloadRef::Inline).collect();
        match self.apply(self.stamp, &[(command.encode(), payloads)]) {
            Ok(reply) => Ok(decode_outcome(&reply).expect("this release encoded the reply")),
            Err(error) => self.reload().and(Err(error)),
        }
    }

    /// Writes rows without telling the state machine.
    pub fn write(&self, mut batch: WriteBatch) -> Result<(), Error> {
        let free = self.engine.maintain_reserve();
        let limit = FREE_BYTES_MIN + batch.bytes() as u64;
        if free < limit {
            let op = "writing to --work-dir";
            return Err(kontiki_storage::Error::Full { op, free, limit }.into());
        }
        // Payload references serve only the compaction of segments, which never runs here.
        batch.take_references();
        self.engine.write(batch)?;
        Ok(())
    }

    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &PartitionState)> {
        self.machine.partitions().into_iter().flat_map(|partitions| partitions.iter())
    }

    /// Whether the shard is so old that only a sparing raise keeps all its queued messages.
    pub fn needs_sparing(&self) -> bool {
        self.machine.feature_level().is_some_and(FeatureLevel::needs_sparing)
            && self.machine.queues().is_some_and(|it| it.iter().any(|(_, it)| it.unsettled > 0))
    }

    /// Opens a partition's copy, or reduces it to a marker. A shard whose feature level predates
    /// moves refuses this, but then its copy is an ordinary live partition.
    pub fn finish_move(&mut self, id: PartitionId, number: u64, keeps: bool) -> Result<(), Error> {
        let step = || Step::Finish { keeps, limit: DELETE_ROWS };
        while let Ok(Reply::Partition(partition::Reply::PartitionDeleted { remaining: 1.. })) =
            self.execute(partition::Command::Move { partition: id, number, step: step() })?
        {
        }
        Ok(())
    }

    /// Removes partitions together with their deletion markers, so that they can be created again.
    pub fn remove_partitions(
        &mut self,
        partitions: impl IntoIterator<Item = PartitionId>,
    ) -> Result<(), Error> {
        let mut markers = WriteBatch::new();
        for id in partitions {
            let delete =
                || partition::Command::DeletePartition { partition: id, limit: DELETE_ROWS };
            while let Ok(Reply::Partition(partition::Reply::PartitionDeleted { remaining: 1.. })) =
                self.execute(delete())?
            {}
            markers.delete(Family::State, key::partition(self.space, id));
        }
        if markers.is_empty() {
            return Ok(());
        }
        self.write(markers)?;
        self.reload()
    }

    /// Returns the rows that a backup includes, in key order. The iterator ends after an error.
    pub fn rows(&self) -> impl Iterator<Item = Result<Row, kontiki_storage::Error>> {
        let is_backed_up = |row: &Row| key::is_backed_up(key::strip_space(&row.0));
        let all = scan(self.view(), key::space_rows(self.space));
        all.filter(move |row| row.as_ref().map_or(true, is_backed_up))
    }
}

/// Returns the state rows in `range`, in key order. The iterator ends after an error.
pub(crate) fn scan(
    view: &dyn View,
    range: KeyRange,
) -> impl Iterator<Item = Result<Row, kontiki_storage::Error>> {
    let (mut rest, mut page) = (Some(range), Vec::new().into_iter());
    std::iter::from_fn(move || {
        loop {
            if let Some(row) = page.next() {
                return Some(Ok(row));
            }
            let range = rest.take()?;
            match view.scan(Family::State, range.clone(), Order::Forward, SCAN_LIMIT) {
                Ok(rows) => {
                    rest = rows.last().map(|(last, _)| range.after(last));
                    page = rows.into_iter();
                }
                Err(error) => return Some(Err(error)),
            }
        }
    })
}

fn load_machine(view: &dyn View, space: Space) -> Result<ShardMachine, Error> {
    let machine = catch_panic(|| ShardMachine::load(view, space))?;
    check_level(&machine).map(|()| machine)
}

/// Fails if this release would apply the shard's commands differently from the cluster's nodes.
fn check_level(machine: &ShardMachine) -> Result<(), Error> {
    let newer = machine.feature_level().filter(|level| *level > FeatureLevel::NEWEST);
    newer.map_or(Ok(()), |level| Err(Error::FeatureLevel(level)))
}

fn catch_panic<T>(call: impl FnOnce() -> Result<T, kontiki_storage::Error>) -> Result<T, Error> {
    match panic::catch_unwind(AssertUnwindSafe(call)) {
        Ok(result) => Ok(result?),
        Err(payload) => {
            let text = payload.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| payload.downcast_ref::<&str>().copied());
            Err(Error::Panic(text.unwrap_or("no message").to_owned()))
        }
    }
}
