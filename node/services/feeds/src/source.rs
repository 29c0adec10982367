//! Reads one partition for one feed, on the partition's leader.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_base::{Code, Error, Kind, filters};
use kontiki_events::event::{Event, type_of};
use kontiki_events::filter::CompiledFilter;
use kontiki_events::visibility::{EventKey, Visibility};
use kontiki_raft::Shard;
use kontiki_records::{Batch, Record};
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::{
    PeerRequest as _, Select, SelectPart, SelectedPart, SelectedRecords, call,
};
use kontiki_shards::{Node, PartitionLocation, is_ready_leader};
use kontiki_state::catalog::access::Access;
use kontiki_state::catalog::{Feed, Subscription};
use kontiki_state::partition::{PartitionState, Position, PositionKey, read};
use kontiki_state::{Rejection, shard};
use tokio::time::Instant;

use crate::message::Converter;
use crate::{Feeds, OwnerDenial, is_persistent, share};

/// Maximum number of matching records of one read. A stored batch can have far more.
pub(super) const RECORDS_MAX: usize = 4_000;
/// A read takes no further batch once it has decompressed this much. Each selected record keeps its
/// whole batch in memory.
const DECOMPRESSED_BYTES_MAX: usize = 16 << 20;

/// The records that one read selects.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    /// The matching records in order, each with its offset.
    pub(crate) records: Vec<(u64, Record)>,
    /// The offset at which the next read starts.
    pub(crate) next: u64,
    /// The offsets of the records that were omitted because they had returned to their topic.
    pub(crate) returned: Vec<u64>,
    /// The offsets of the records on which the filter failed.
    pub(crate) failed: Vec<u64>,
    /// Number of records that the filter rejected.
    pub(crate) unmatched: u64,
    /// The end of the requested records that retention had deleted; 0 if there are none.
    pub(crate) expired_to: u64,
    /// The resource limit that the filter reached on the first requested record.
    pub(crate) exceeded: Option<Error>,
}

/// A partition as the source of a feed.
pub(crate) struct Source {
    /// The feed's subscription, whose `feed` is set.
    pub(crate) row: Arc<Subscription>,
    pub(crate) topic: String,
    /// The partition's number within its topic.
    pub(crate) number: u32,
    pub(crate) location: PartitionLocation,
    pub(crate) converter: Converter,
    is_store: bool,
    /// The event filter, once it is compiled.
    events: Option<CompiledFilter>,
    /// The latest users and rules under which the feed's owner may read the topic.
    permitted: Option<Arc<Access>>,
}

impl Source {
    pub(crate) fn new(
        row: Arc<Subscription>,
        (topic, number): (&str, u32),
        location: PartitionLocation,
        is_store: bool,
    ) -> Self {
        let (mut converter, topic) = (Converter::new(topic, number), topic.to_owned());
        converter.groups_by_target = is_persistent(&row);
        Self { row, topic, number, location, converter, is_store, events: None, permitted: None }
    }

    pub(crate) fn feed(&self) -> &Feed {
        self.row.feed.as_deref().expect("only feeds have sources")
    }

    pub(crate) fn key(&self) -> PositionKey {
        PositionKey { partition: self.location.partition, subscription: self.row.id }
    }

    /// Returns the lowest offset that the feed may copy. The stored position is lower if this
    /// offset was beyond the end when the feed was created.
    pub(crate) fn first_offset(&self) -> u64 {
        self.feed().start_offset.filter(|_| self.is_older_than_feed()).unwrap_or(0)
    }

    pub(crate) fn is_older_than_feed(&self) -> bool {
        self.location.partition < self.row.next_partition
    }

    /// Returns the partition's replica, if this node leads it.
    pub(crate) fn replica(&self, node: &Node) -> Result<Shard, Error> {
        let shard = self.location.shard;
        let replica = node.raft.shard(shard).filter(is_ready_leader);
        replica.ok_or_else(|| Error::not_leader(&format!("shard {shard}"), None))
    }

    /// Checks that the feed's owner, if it has one, may read the topic.
    pub(crate) fn authorize(&mut self, node: &Node) -> Result<(), Error> {
        let Some(owner) = &self.feed().owner else { return Ok(()) };
        node.catalog.require_current()?;
        let access = node.catalog.read(|catalog| Arc::clone(catalog.access()));
        if self.permitted.as_ref().is_some_and(|known| Arc::ptr_eq(known, &access)) {
            return Ok(());
        }
        let is_active = kontiki_access::is_feed_owner_active(&access, owner);
        if !is_active || !kontiki_access::feed_may_read(&access, owner, &self.topic) {
            let denial = OwnerDenial { user: owner.user.clone(), is_active };
            return Err(Error::new(Kind::Denied, Code::NOT_PERMITTED, denial.to_string()));
        }
        self.permitted = Some(access);
        Ok(())
    }

    /// Returns the feed's position. It may be outdated, which the next unit of work detects.
    pub(crate) async fn position(
        &self,
        reading: &ReadContext<'_>,
    ) -> Result<Option<Position>, Error> {
        let PositionKey { partition, subscription } = self.key();
        let found = reading.read_rows(|view, space| {
            let is_restoring = shard::is_restoring(view, space)?;
            Ok((is_restoring, read::position(view, space, partition, subscription)?))
        });
        // A position that a move has removed must not be taken for a new start.
        reading.check_hosted([partition]).await?;
        match reading.check_corruption(found).await? {
            // The shard may have only some of its rows.
            (true, _) => Err(Rejection::Restoring(self.location.shard).into()),
            (false, position) => Ok(position),
        }
    }

    /// Returns the offsets from the end of the expired records to that of the readable ones;
    /// `None` if the partition is not created yet, or deleted. Fails while it is moving.
    pub(crate) async fn range(
        &self,
        reading: &ReadContext<'_>,
    ) -> Result<Option<Range<u64>>, Error> {
        let partition = self.location.partition;
        let found = reading.read_rows(|view, space| read::partition(view, space, partition));
        let state = reading.check_corruption(found).await?;
        if state.as_ref().is_some_and(PartitionState::is_moving) {
            return Err(Error::moved());
        }
        let state = state.filter(PartitionState::is_live);
        let is_uncommitted = self.is_uncommitted(reading.node);
        Ok(state.map(|state| {
            let end =
                if is_uncommitted { state.log_end_offset } else { state.last_stable_offset() };
            state.expired_to..end.0
        }))
    }

    /// Whether the feed also copies open and aborted transactions, as share groups do by default.
    fn is_uncommitted(&self, node: &Node) -> bool {
        let Some(share) = self.row.share() else { return false };
        !node.catalog.read(|it| share::Settings::of(it, &share.group).is_read_committed)
    }

    /// Reads about `max_bytes` of committed records at `offset`, which must be below the end of the
    /// [`range`](Self::range), and returns at most `max_records` that match.
    pub(crate) async fn select(
        &mut self,
        service: &Feeds,
        reading: &ReadContext<'_>,
        offset: u64,
        (max_bytes, max_records): (u32, usize),
    ) -> Result<Selection, Error> {
        if self.is_store && self.events.is_none() {
            self.events = Some(CompiledFilter::new(&self.feed().events)?);
        }
        let partitions = vec![SelectPart { partition: self.location.partition.0, offset }];
        let (filter, is_uncommitted) = (self.row.filter.clone(), self.is_uncommitted(reading.node));
        let select = Select { partitions, filter, max_bytes, is_uncommitted, ..Select::default() };
        let ReadOutput { response, payloads } = service.log.serve_select(reading, &select).await?;
        if self.follow_changes(reading.node) {
            return Ok(Selection { next: offset, ..Selection::default() });
        }
        // The permission may have ended while this read waited for its turn.
        self.authorize(reading.node)?;
        let mut selection = match call::Select::parse(response)?.pop() {
            Some(SelectedPart::Done(selected)) if selected.next_offset > offset => {
                self.decode(selected, payloads, max_records.min(RECORDS_MAX))
            }
            Some(SelectedPart::Failed { failed, .. }) => match Error::from(failed) {
                error if filters::is_limit(&error) => {
                    Ok(Selection { next: offset, exceeded: Some(error), ..Selection::default() })
                }
                error => Err(error),
            },
            Some(SelectedPart::Done(_)) | None => {
                let detail = format!("no record at offset {offset} could be read: retrying");
                Err(Error::new(Kind::Unavailable, Code::NOT_READY, detail))
            }
        }?;
        if self.is_store {
            self.omit_hidden(service, &mut selection.records).await?;
        }
        Ok(selection)
    }

    /// Takes over the feed's current filters and owner, and returns whether they have changed. Also
    /// called after a read, so that no record that was written after a change meets the old ones.
    pub(crate) fn follow_changes(&mut self, node: &Node) -> bool {
        let Feed { events, owner, .. } = self.feed();
        let differs = |row: &&Subscription| {
            row.filter != self.row.filter
                || row.feed.as_ref().is_some_and(|it| it.events != *events || it.owner != *owner)
        };
        let changed = node.catalog.read(|it| it.subscription(self.row.id).filter(differs).cloned());
        let Some(row) = changed else { return false };
        (self.row, self.events, self.permitted) = (Arc::new(row), None, None);
        true
    }

    /// Omits the hidden events that are older than the feed, and that the cleanup has not removed
    /// yet. A newer one is copied even if it is hidden at once, as a live subscriber would see it.
    async fn omit_hidden(
        &self,
        service: &Feeds,
        records: &mut Vec<(u64, Record)>,
    ) -> Result<(), Error> {
        let mut keys = Vec::new();
        for (offset, record) in records.iter() {
            if record.timestamp >= self.row.created_ms {
                break;
            }
            let event = Event { position: offset + 1, ..Event::from_record(record.clone()) };
            keys.push(EventKey::of(&event));
        }
        if keys.is_empty() {
            return Ok(());
        }
        let found = service.events.visibility(&self.topic, &keys).await?;
        let mut states = found.events.into_iter();
        records.retain(|_| states.next().is_none_or(|it| matches!(it, Visibility::Visible(_))));
        Ok(())
    }

    fn decode(
        &self,
        selected: SelectedRecords,
        payloads: Vec<Bytes>,
        max_records: usize,
    ) -> Result<Selection, Error> {
        let SelectedRecords { next_offset: next, failed_offsets: failed, unmatched, .. } = selected;
        let expired_to = selected.expired_to.unwrap_or(0);
        let mut selection =
            Selection { next, failed, unmatched, expired_to, ..Selection::default() };
        // The dead letters of a share group stay in its own queue.
        let (mut decompressed, may_loop) = (0, self.row.share().is_none());
        for (payload, offsets) in payloads.into_iter().zip(selected.batches) {
            let mut offsets = offsets.into_iter();
            let records = Batch::from_verified(payload, &STORED_LIMITS)?.records(&STORED_LIMITS)?;
            let is_full = decompressed >= DECOMPRESSED_BYTES_MAX;
            decompressed += records.bytes_left();
            for record in records {
                let record = record?;
                let offset = offsets.next().unwrap_or(record.offset.cast_unsigned());
                if is_full || selection.records.len() + selection.returned.len() == max_records {
                    return Ok(Selection { next: offset, ..selection });
                }
                match &self.events {
                    Some(filter) if !matches(filter, &record) => {}
                    None if may_loop && self.converter.has_returned(&record) => {
                        selection.returned.push(offset);
                    }
                    Some(_) | None => selection.records.push((offset, record)),
                }
            }
        }
        Ok(selection)
    }
}

/// Returns the context for one read of `replica`.
pub(crate) fn context<'a>(node: &'a Arc<Node>, replica: &'a Shard) -> ReadContext<'a> {
    ReadContext { node, replica, deadline: node.default_deadline(), started: Instant::now() }
}

fn matches(filter: &CompiledFilter, record: &Record) -> bool {
    let event_type = type_of(record.headers.as_refs().iter());
    filter.matches(record.key.as_deref().unwrap_or_default(), event_type)
}
