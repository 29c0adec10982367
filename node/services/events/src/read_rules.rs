//! Finds stored access rules that restrict reads, which are not enforced.
//!
//! New ones are refused, but earlier releases stored them, and backups contain them. One search is
//! therefore enough for as long as this node leads a store.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kontiki_base::Error;
use kontiki_raft::Shard;
use kontiki_shards::leader_read::ReadContext;
use kontiki_shards::{LedPartitions, PartitionLocation, while_leader};
use kontiki_storage::Family;
use kontiki_storage::engine::{KeyRange, Order, ScanLimit};
use kontiki_storage::id::PartitionId;
use kontiki_storage::key::index::{IndexKeys, fields};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::Events;
use crate::event::METADATA_PREFIX;
use crate::metadata::{RULES, restricts_reads};
use crate::request::{Read, Source};

/// KurrentDB's stream for the default rules of all streams.
pub const SETTINGS_STREAM: &str = "$settings";
/// The interval at which new leaderships and the streams that were found are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A search of one store ends once it has found this many streams.
const FOUND_MAX: usize = 20;
/// The number of streams that are read between pauses, and the pause.
const PAGE_ROWS: usize = 256;
const PAUSE: Duration = Duration::from_millis(100);

/// Keeps [`Events::unenforced_rules`] up to date. Never returns.
pub(crate) async fn run(service: &Events) {
    let mut stores = LedPartitions::new(|topic| topic.settings().event_store);
    let mut found = BTreeMap::<PartitionId, Vec<String>>::new();
    loop {
        stores.wait(&service.node, CHECK_INTERVAL).await;
        let mut before = std::mem::take(&mut found);
        for (replica, partition) in stores.list(&service.node) {
            let Some(at) = service.node.catalog.read(|it| it.partition(partition)) else {
                continue;
            };
            let location = PartitionLocation { topic: at.topic, partition, shard: replica.id() };
            let store = Store { service, replica: &replica, location };
            let known = before.remove(&partition);
            match while_leader(&replica, Box::pin(store.check(known.as_deref()))).await {
                Some(Ok(streams)) => drop(found.insert(partition, streams)),
                Some(Err(error)) => {
                    tracing::debug!(%partition, %error, "search for $acl rules failed; retrying");
                    found.extend(known.map(|streams| (partition, streams)));
                }
                None => {}
            }
        }
        service.unenforced_rules.store(found.values().map(Vec::len).sum(), Ordering::Relaxed);
    }
}

/// A store that this node leads.
struct Store<'a> {
    service: &'a Events,
    replica: &'a Shard,
    location: PartitionLocation,
}

impl Store<'_> {
    /// Returns the streams that hold such rules. `known` is the result of the previous call.
    async fn check(&self, known: Option<&[String]>) -> Result<Vec<String>, Error> {
        if let Some(known) = known {
            let mut remaining = Vec::new();
            self.add_restricting(known, &mut remaining).await?;
            if known.len() < FOUND_MAX || remaining == known {
                return Ok(remaining);
            }
        }
        let mut found = Vec::new();
        // The first range has only the settings, and the second all names that start with `$$`.
        for (from, end) in [(SETTINGS_STREAM, "$settings\0"), (METADATA_PREFIX, "$%")] {
            let mut names = self.names(from, end).await?;
            while let Some(last) = names.last().filter(|_| found.len() < FOUND_MAX) {
                self.add_restricting(&names, &mut found).await?;
                sleep(PAUSE).await;
                names = self.names(&format!("{last}\0"), end).await?;
            }
        }
        if !found.is_empty() {
            let store = self
                .service
                .node
                .catalog
                .read(|catalog| Some(catalog.topic(self.location.topic)?.name.clone()));
            tracing::warn!(
                store = store.unwrap_or_default(),
                streams = ?found,
                "these streams hold $acl rules for reads, which are not enforced"
            );
        }
        Ok(found)
    }

    /// Returns the first page of the stream names in `from..end`.
    async fn names(&self, from: &str, end: &str) -> Result<Vec<String>, Error> {
        if from >= end {
            return Ok(Vec::new());
        }
        let (node, replica) = (&self.service.node, self.replica);
        let (deadline, started) = (node.default_deadline(), Instant::now());
        let reading = ReadContext { node, replica, deadline, started };
        let rows = reading.read_rows(|view, space| {
            let keys = IndexKeys { space, partition: self.location.partition };
            let range = KeyRange::new(keys.stream(from), keys.stream(end));
            view.scan(Family::State, range, Order::Forward, ScanLimit::rows(PAGE_ROWS))
        });
        reading.check_hosted([self.location.partition]).await?;
        let rows = reading.check_corruption(rows).await?;
        Ok(rows.iter().map(|(key, _)| String::from_utf8_lossy(fields(key)).into_owned()).collect())
    }

    /// Adds those of `streams` to `found` whose newest event restricts reads.
    async fn add_restricting(
        &self,
        streams: &[String],
        found: &mut Vec<String>,
    ) -> Result<(), Error> {
        for stream in streams {
            let source = Source::Stream(stream.clone());
            let read = Read { source, is_backward: true, limit: 1, ..Read::default() };
            let page = self.service.query_at(self.location, &read, false, Duration::ZERO).await?;
            let Some(newest) = page.events.first() else { continue };
            let data: Value = serde_json::from_slice(&newest.content.data).unwrap_or_default();
            let member = if stream == SETTINGS_STREAM { "$userStreamAcl" } else { RULES };
            if restricts_reads(&data[member]) && found.len() < FOUND_MAX {
                found.push(stream.clone());
            }
        }
        Ok(())
    }
}
