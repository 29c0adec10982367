//! Finds the records and events that have an id, and the positions of their readers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kontiki_base::{Code, Error, Kind};
use kontiki_events::{DEFAULT_STORE, store_name};
use kontiki_proto::v1::{FindMessageRequest, RecordReader, TrackedRecord};
use kontiki_queues::messages::receipt::Ids;
use kontiki_state::catalog::{Catalog, PartitionPlacement, Topic};
use kontiki_storage::id::{PartitionId, ShardId, SubscriptionId};

use crate::id;
use crate::limits::{READERS_MAX, RECORDS_MAX, SCAN_BYTES, SCAN_RECORDS};
use crate::search::{Search, Visibility};
use crate::wire::{
    FindReaders, FindRecords, FoundReader, FoundRecord, Matches, ReadPartition, ReaderId,
    RecordQuery, Scan,
};

/// The values of `RecordReader::kind`.
const GROUP: &str = "group";
pub(crate) const SUBSCRIPTION: &str = "subscription";

/// A record whose readers are not known yet.
pub(crate) struct Located {
    partition: ReadPartition,
    record: TrackedRecord,
}

impl Located {
    /// Returns the alias of the record's copies in queues.
    pub(crate) fn id(&self) -> String {
        let TrackedRecord { topic, partition, offset, .. } = &self.record;
        format!("{topic}/{partition}/{offset}")
    }
}

/// Returns the records that the query's id names, and those of its topic that have one of `texts`.
pub(crate) async fn find(
    search: &mut Search<'_>,
    query: &FindMessageRequest,
    texts: &[String],
) -> Result<Vec<Located>, Error> {
    let catalog = &search.node.catalog;
    let partitions = catalog.read(|catalog| searched_partitions(catalog, query))?;
    let queries = catalog.read(|catalog| by_address(catalog, search.visible, &query.id));
    let mut found = search.request(queries).await.items;
    if query.stream.is_empty() {
        found.extend(scan(search, &query.topic, &partitions, texts).await);
    } else if let Some(at) = partitions.first() {
        let (stream, ids) = (query.stream.clone(), texts.to_vec());
        let lookup = RecordQuery::Stream { partition: at.partition.0, stream, ids };
        let queries = vec![(at.shard, FindRecords(lookup))];
        found.extend(search.request(queries).await.items);
    }
    Ok(locate(search, found))
}

/// Scans the newest events of the default store, if it exists and the client may read it.
pub(crate) async fn find_in_default_store(
    search: &mut Search<'_>,
    texts: &[String],
) -> Vec<Located> {
    let partitions = search.node.catalog.read(|catalog| {
        let store = catalog.topic_named(DEFAULT_STORE).filter(|it| is_readable(it, search.visible));
        store.map(|store| store.partitions.clone()).unwrap_or_default()
    });
    let found = scan(search, DEFAULT_STORE, &partitions, texts).await;
    locate(search, found)
}

/// Returns the creation time of the topic in an id of the form `TOPIC/PARTITION/OFFSET`, if it
/// exists and the client may read it.
pub(crate) fn topic_created_ms(catalog: &Catalog, visible: &Visibility, text: &str) -> Option<i64> {
    let topic = catalog.topic_named(id::record(text, '/', '/')?.topic)?;
    is_readable(topic, visible).then_some(topic.created_ms)
}

fn is_readable(topic: &Topic, visible: &Visibility) -> bool {
    topic.is_active() && topic.queue.is_none() && visible.readable_topics.allows(&topic.name)
}

/// Returns the partitions of the topic or store that a query names, if any.
fn searched_partitions(
    catalog: &Catalog,
    query: &FindMessageRequest,
) -> Result<Vec<PartitionPlacement>, Error> {
    if query.topic.is_empty() && query.stream.is_empty() {
        return Ok(Vec::new());
    }
    let name = store_name(&query.topic);
    let topic = catalog.topic_named(name).ok_or_else(|| Error::unknown_topic(name))?;
    if topic.queue.is_some() {
        let expected = "a topic or event store; queues are searched without being named";
        return Err(Error::invalid("topic", format_args!("{name:?}"), expected));
    }
    if !query.stream.is_empty() && !topic.settings().event_store {
        let detail = format!("{name:?} is not an event store, and has no streams: omit the stream");
        return Err(Error::new(Kind::Invalid, Code::NOT_AN_EVENT_STORE, detail));
    }
    Ok(topic.partitions.clone())
}

/// Returns the queries for the records that an id names by their offsets.
fn by_address(catalog: &Catalog, visible: &Visibility, text: &str) -> Vec<(ShardId, FindRecords)> {
    let mut wanted: BTreeMap<ShardId, Vec<(u64, u64)>> = BTreeMap::new();
    for address in id::addresses(text) {
        if let Some(topic) = catalog.topic_named(address.topic)
            && is_readable(topic, visible)
            && (!address.is_event || topic.settings().event_store)
            && let Some(at) = topic.partitions.get(address.partition as usize)
        {
            wanted.entry(at.shard).or_default().push((at.partition.0, address.offset));
        }
    }
    // A message that an exchange routes to a topic gets an id of the same form as in a queue.
    if let Some((partition, offset)) = id::native(text)
        && let Some(at) = catalog.partition(partition)
        && catalog.topic(at.topic).is_some_and(|topic| is_readable(topic, visible))
        && Ids::without_eras(partition).message_id(offset) == text
    {
        wanted.entry(at.shard).or_default().push((partition.0, offset.0));
    }
    let query = |(shard, records)| (shard, FindRecords(RecordQuery::At(records)));
    wanted.into_iter().map(query).collect()
}

async fn scan(
    search: &mut Search<'_>,
    topic: &str,
    partitions: &[PartitionPlacement],
    texts: &[String],
) -> Vec<FoundRecord> {
    let mut by_shard: BTreeMap<ShardId, Vec<u64>> = BTreeMap::new();
    for at in partitions {
        by_shard.entry(at.shard).or_default().push(at.partition.0);
    }
    let count = partitions.len().max(1) as u64;
    let (records, bytes) = (SCAN_RECORDS.div_ceil(count), SCAN_BYTES.div_ceil(count));
    let query = |(shard, partitions)| {
        let scan = Scan { partitions, ids: texts.to_vec(), records, bytes };
        (shard, FindRecords(RecordQuery::Scan(scan)))
    };
    let queries = by_shard.into_iter().map(query).collect();
    let found: Matches<FoundRecord> = search.request(queries).await;
    if found.is_truncated {
        search.warn(format!(
            "only the newest records of {topic:?} were searched ({records} records or {} KiB per \
             partition): find an older one by TOPIC/PARTITION/OFFSET, or specify an event's stream",
            bytes >> 10
        ));
    }
    found.items
}

/// Keeps the newest records, oldest first, and adds the names of their topics.
fn locate(search: &mut Search<'_>, mut found: Vec<FoundRecord>) -> Vec<Located> {
    found.sort_by_key(|it| Reverse((it.timestamp_ms, it.partition, it.offset)));
    found.dedup_by_key(|it| (it.partition, it.offset));
    if found.len() > RECORDS_MAX {
        found.truncate(RECORDS_MAX);
        search.warn(format!("only the newest {RECORDS_MAX} records with this id are listed"));
    }
    let mut all = Vec::with_capacity(found.len());
    for one in found.into_iter().rev() {
        let FoundRecord { partition: id, offset, is_stored, timestamp_ms, stream, is_aborted } =
            one;
        let known = search.node.catalog.read(|catalog| {
            let at = catalog.partition(PartitionId(id))?;
            Some((at.topic.0, at.index, at.shard.0, catalog.topic(at.topic)?.name.clone()))
        });
        let Some((topic, number, shard, name)) = known else { continue };
        let record = TrackedRecord {
            topic: name,
            partition: number,
            offset,
            stored: is_stored,
            timestamp_ms,
            stream,
            readers: Vec::new(),
        };
        let located = Located { partition: ReadPartition { id, topic, number, shard }, record };
        if is_aborted {
            search.warn(format!(
                "record {} belongs to an aborted transaction, so readers of committed records \
                 skip it",
                located.id()
            ));
        }
        all.push(located);
    }
    all
}

/// Adds the groups and subscriptions that have a position in each record's partition.
pub(crate) async fn with_readers(
    search: &mut Search<'_>,
    located: Vec<Located>,
) -> Vec<TrackedRecord> {
    if located.is_empty() {
        return Vec::new();
    }
    let (node, visible) = (search.node, search.visible);
    let partitions = Vec::from_iter(located.iter().map(|it| it.partition).collect::<BTreeSet<_>>());
    // A group's name determines its shard, so any shard may have one.
    let shards: Vec<ShardId> = node.catalog.read(|catalog| catalog.serving_shards().collect());
    let query = |shard| (shard, FindReaders(partitions.clone()));
    let queries = shards.into_iter().map(query).collect();
    let Matches::<FoundReader> { items, mut is_truncated } = search.request(queries).await;
    let mut readers: BTreeMap<u64, BTreeSet<(&str, String, u64)>> = BTreeMap::new();
    for FoundReader { partition, reader, next_offset } in items {
        let named = node.catalog.read(|catalog| name_of(catalog, visible, reader));
        if let Some((kind, name)) = named {
            readers.entry(partition).or_default().insert((kind, name, next_offset));
        }
    }
    is_truncated |= readers.values().any(|all| all.len() > READERS_MAX);
    if is_truncated {
        search.warn(format!(
            "some readers may be missing, because at most {READERS_MAX} are listed per record: \
             describe a group or subscription to see its position"
        ));
    }
    let complete = |Located { partition, mut record }| {
        let readers = readers.get(&partition.id).into_iter().flatten();
        for (kind, name, next_offset) in readers.take(READERS_MAX).cloned() {
            record.readers.push(RecordReader { kind: kind.to_owned(), name, next_offset });
        }
        record
    };
    located.into_iter().map(complete).collect()
}

/// Returns a reader's kind and name, if it exists and the client may describe it.
fn name_of(
    catalog: &Catalog,
    visible: &Visibility,
    reader: ReaderId,
) -> Option<(&'static str, String)> {
    match reader {
        ReaderId::Group(name) => visible.groups.allows(&name).then_some((GROUP, name)),
        ReaderId::Subscription(id) => {
            let name = &catalog.subscription(SubscriptionId(id))?.name;
            visible.subscriptions.allows(name).then(|| (SUBSCRIPTION, name.clone()))
        }
    }
}
