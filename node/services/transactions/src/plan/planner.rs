//! Validates and routes the writes of a unit of work, one after another.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use kontiki_base::{Code, Error, Kind, Share};
use kontiki_events::UnitAppend;
use kontiki_events::request::Append;
use kontiki_groups::coordinator::Committer;
use kontiki_groups::offsets::Offset;
use kontiki_log::produce::Data;
use kontiki_queues::exchanges::{Publication, PublishOutcome};
use kontiki_queues::staging::{bytes_of, check_count, destination, unknown_queue};
use kontiki_queues::{NewMessage, Settle};
use kontiki_shards::validation::Validation;
use kontiki_state::catalog::host;
use kontiki_state::group::{Expected, StageOffsets};
use kontiki_state::queue::{Action, StageSettle};
use kontiki_state::transaction::Write;
use kontiki_storage::id::{PartitionId, TopicId};
use tokio::time::Instant;

use super::batches::{PendingMessages, append};
use super::rates::Rates;
use super::size::UnitSize;
use super::subject::Subject;
use super::{Content, Origin, Plan, PlannedWrite, Summary};
use crate::Transactions;
use crate::unit::{UnitWrite, WriteOutcome};

/// The size that a settlement or an offset counts as, without its texts.
const INPUT_BYTES: usize = 32;
/// The start of the routing keys with which AMQP clients address a waiting requester.
const DIRECT_REPLY_PREFIX: &str = "amq.rabbitmq.reply-to.node:";

/// A plan under construction.
pub(super) struct Planner<'a> {
    service: &'a Transactions,
    deadline: Instant,
    size: UnitSize,
    share: Share,
    validation: Validation<'a>,
    /// Messages are encoded last, so that an oversized unit is refused before they are copied.
    pending: BTreeMap<TopicId, PendingMessages>,
    /// The queue, offset and lease of each settlement.
    leases: BTreeSet<(PartitionId, u64, u64)>,
    planned: Vec<(PlannedWrite, (Subject, Summary))>,
    append: Option<(usize, UnitAppend)>,
    empty_outcomes: Vec<WriteOutcome>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(service: &'a Transactions, size: UnitSize, share: Share) -> Self {
        Self {
            service,
            deadline: service.node.default_deadline(),
            size,
            share,
            validation: Validation::new(&service.node),
            pending: BTreeMap::new(),
            leases: BTreeSet::new(),
            planned: Vec::new(),
            append: None,
            empty_outcomes: Vec::new(),
        }
    }

    /// Plans the unit's next write.
    pub(super) async fn add(&mut self, write: UnitWrite) -> Result<(), Error> {
        let source = self.empty_outcomes.len();
        let subject = Subject::of(source, &write);
        let about = |error: Error| error.about(&subject);
        let (planned, summary) = match write {
            UnitWrite::Send { queue, messages } => {
                self.empty_outcomes.push(WriteOutcome::Sent(Vec::new()));
                return self.send(source, &queue, messages).map_err(about);
            }
            UnitWrite::Publish { exchange, messages } => {
                let outcomes = vec![PublishOutcome::default(); messages.len()];
                self.empty_outcomes.push(WriteOutcome::Published(outcomes));
                return Box::pin(self.publish(source, &exchange, messages)).await.map_err(about);
            }
            UnitWrite::Append { store, append } => {
                self.empty_outcomes.push(WriteOutcome::Done);
                return Box::pin(self.append(source, &store, append)).await.map_err(about);
            }
            UnitWrite::Produce { topic, partition, data } => {
                let (id, planned, summary) =
                    self.produce(source, topic, partition, data).map_err(about)?;
                // Messages that earlier writes routed to this topic must precede the batch.
                if let Some(earlier) = self.pending.remove(&id) {
                    self.encode(earlier)?;
                }
                (planned, summary)
            }
            UnitWrite::Settle { queue, settlements } => {
                self.settle(source, &queue, &settlements).map_err(about)?
            }
            UnitWrite::Position { shard, advance } => {
                self.count(1, INPUT_BYTES).map_err(about)?;
                let shard = self.service.node.shard_of(advance.key.partition, shard);
                let content = Content::Encoded(Write::Position(advance), None);
                (PlannedWrite { source, shard, content }, Summary::Offsets)
            }
            UnitWrite::Offsets { group, by, offsets } => {
                Box::pin(self.offsets(source, group, by, offsets)).await.map_err(about)?
            }
        };
        self.empty_outcomes.push(WriteOutcome::Done);
        self.push(planned, subject, summary)
    }

    /// Encodes the unit's messages, and returns the plan.
    pub(super) fn finish(mut self) -> Result<Plan, Error> {
        // Only the messages for topics are encoded earlier, and topics have no rate limit.
        let mut rates = Rates::default();
        while let Some((_, pending)) = self.pending.pop_first() {
            pending.check_length()?;
            pending.add_demand(&mut rates);
            self.encode(pending)?;
        }
        self.exempt_from_deduplication();
        // A shard then refuses the earliest of its writes that it cannot accept. The sort is
        // stable, so the batches of one write keep their order.
        self.planned.sort_by_key(|(planned, _)| planned.source);
        let (writes, summaries) = self.planned.into_iter().unzip();
        Ok(Plan {
            writes,
            summaries,
            append: self.append,
            empty_outcomes: self.empty_outcomes,
            share: self.share,
            rates,
            extra_time: self.size.extra_time(),
        })
    }

    /// Keeps queues from dropping the messages of a unit that advances a position. They are copies
    /// of distinct records, even if their bodies or headers are equal.
    fn exempt_from_deduplication(&mut self) {
        let is_position = |it: &Content| matches!(it, Content::Encoded(Write::Position(_), _));
        if !self.planned.iter().any(|(planned, _)| is_position(&planned.content)) {
            return;
        }
        for (planned, _) in &mut self.planned {
            if let Content::Encoded(Write::Send(enqueue), _) = &mut planned.content {
                enqueue.attributes.iter_mut().for_each(|one| one.deduplication = None);
            }
        }
    }

    /// Counts items toward the unit's limits, and reserves their memory before they are copied.
    fn count(&mut self, items: usize, bytes: usize) -> Result<(), Error> {
        self.size.add(items, bytes)?;
        self.service.node.grow_write(&mut self.share, self.size.memory())
    }

    fn encode(&mut self, pending: PendingMessages) -> Result<(), Error> {
        let (service, defers) = (self.service, self.size.is_large());
        pending.encode(service, defers, |planned, subject, summary| {
            self.push(planned, subject, summary)
        })
    }

    fn push(
        &mut self,
        planned: PlannedWrite,
        subject: Subject,
        summary: Summary,
    ) -> Result<(), Error> {
        self.size.add_shard_write().map_err(|error| error.about(&subject))?;
        self.planned.push((planned, (subject, summary)));
        Ok(())
    }

    async fn append(&mut self, source: usize, store: &str, append: Append) -> Result<(), Error> {
        if self.append.is_some() {
            let expected = "1: put all events into one append, for one store";
            return Err(Error::invalid("the number of appends in the unit", 2, expected));
        }
        let planned = self.service.events.plan_append(store, append).await?;
        self.count(0, planned.bytes)?;
        self.append = Some((source, planned));
        Ok(())
    }

    fn produce(
        &mut self,
        source: usize,
        topic: String,
        partition: u32,
        data: Data,
    ) -> Result<(TopicId, PlannedWrite, Summary), Error> {
        let bytes = data.bytes();
        self.count(0, bytes)?;
        let (location, header, payload) = self.service.log.build_batch(&topic, partition, data)?;
        if header.producer.is_some() || header.attributes.transactional {
            let detail = "a record batch in a unit of work cannot be transactional or have a \
                          producer id: use an idempotency key to make retries safe";
            return Err(Error::new(Kind::Invalid, Code::INVALID_BATCH, detail));
        }
        // A topic's compression setting can enlarge the batch.
        self.count(0, payload.len().saturating_sub(bytes))?;
        let write = append(&self.service.node, location, header, None);
        let content = Content::Encoded(write, Some(payload));
        let planned = PlannedWrite { source, shard: location.shard, content };
        Ok((location.topic, planned, Summary::Records { topic, header }))
    }

    fn send(&mut self, write: usize, queue: &str, messages: Vec<NewMessage>) -> Result<(), Error> {
        check_count("messages", messages.len())?;
        self.count(messages.len(), messages.iter().map(bytes_of).sum())?;
        let (location, settings) = self.service.queues.queue(queue)?;
        if settings.schema_subject.is_some() {
            for (at, message) in messages.iter().enumerate() {
                self.validation.check(&[location.topic], at, &message.body, &message.headers)?;
            }
        }
        let pending = self.pending_for(location.topic).ok_or_else(|| unknown_queue(queue))?;
        for (at, message) in messages.into_iter().enumerate() {
            pending.push(Origin { write, message: at }, Arc::new(message))?;
        }
        Ok(())
    }

    async fn publish(
        &mut self,
        write: usize,
        exchange: &str,
        messages: Vec<Publication>,
    ) -> Result<(), Error> {
        check_count("messages", messages.len())?;
        let service = self.service;
        let mut router = service.queues.publish_router(exchange, self.deadline).await?;
        for (at, mut publication) in messages.into_iter().enumerate() {
            let about = |error: Error| error.about(format_args!("messages[{at}]"));
            reject_direct_reply(exchange, &publication).map_err(about)?;
            let routed = router.route(at, &mut publication).await?;
            // An unroutable message counts once, so that the work of routing is bounded too.
            let copies = routed.len().max(1);
            self.count(copies, bytes_of(&publication.message).saturating_mul(copies))?;
            let (mut is_routed, mut validated) = (false, Vec::new());
            let message = Arc::new(take(&mut publication.message));
            for topic in routed {
                let Some(pending) = self.pending_for(topic) else { continue };
                pending.push(Origin { write, message: at }, Arc::clone(&message))?;
                validated.extend(pending.has_schema().then_some(topic));
                is_routed = true;
            }
            self.validation.check(&validated, at, &message.body, &message.headers)?;
            if publication.mandatory && !is_routed {
                return Err(about(publication.unroutable_error(exchange)));
            }
        }
        Ok(())
    }

    /// Returns the unit's messages for a queue or stream; `None` if it was deleted.
    fn pending_for(&mut self, topic: TopicId) -> Option<&mut PendingMessages> {
        Some(match self.pending.entry(topic) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                new.insert(PendingMessages::new(destination(&self.service.node.catalog, topic)?))
            }
        })
    }

    fn settle(
        &mut self,
        source: usize,
        name: &str,
        all: &[Settle],
    ) -> Result<(PlannedWrite, Summary), Error> {
        let (location, mut settlements, reasons) =
            self.service.queues.parse_settlements(name, all)?;
        let texts: usize = reasons.iter().map(|it| it.class.len() + it.error.len()).sum();
        self.count(settlements.len(), settlements.len() * INPUT_BYTES + texts)?;
        let queue = location.partition;
        for (at, settlement) in settlements.iter_mut().enumerate() {
            let about = |error: Error| error.about(format_args!("settlements[{at}]"));
            settlement.action = staged_action(settlement.action).map_err(about)?;
            // The shard would report the unit's own pin as a conflict that is worth a retry.
            if !self.leases.insert((queue, settlement.offset.0, settlement.lease)) {
                let expected = "each receipt once in a unit of work";
                return Err(about(Error::invalid("the receipt", "repeated", expected)));
            }
        }
        let summary = Summary::Settlements(settlements.iter().map(|it| it.action).collect());
        let write = Write::Settle(StageSettle { queue, settlements, reasons });
        let content = Content::Encoded(write, None);
        Ok((PlannedWrite { source, shard: location.shard, content }, summary))
    }

    async fn offsets(
        &mut self,
        source: usize,
        group: String,
        by: Committer,
        offsets: Vec<(Offset, Expected)>,
    ) -> Result<(PlannedWrite, Summary), Error> {
        if offsets.is_empty() {
            return Err(Error::invalid("the number of offsets", 0, "1 or more"));
        }
        let texts: usize = offsets.iter().map(|(offset, _)| offset.metadata.len()).sum();
        self.size.add_offsets(offsets.len())?;
        self.count(offsets.len(), offsets.len() * INPUT_BYTES + texts + group.len())?;
        let (offsets, expected): (Vec<Offset>, Vec<Expected>) = offsets.into_iter().unzip();
        let validated = self.service.groups.validate_unit(&group, by, offsets).await?;
        let commits = validated.offsets.into_iter().collect::<Result<Vec<_>, Error>>()?;
        let offsets = commits.into_iter().zip(expected).collect();
        let (version, permanent_max) = (validated.version, self.service.groups.permanent_max());
        let stage = StageOffsets { group, version, offsets, exclusive: true, permanent_max };
        let content = Content::Encoded(Write::Offsets(stage), None);
        Ok((PlannedWrite { source, shard: validated.shard, content }, Summary::Offsets))
    }
}

/// Returns the action that a unit of work stages for a requested one.
fn staged_action(action: Action) -> Result<Action, Error> {
    let name = match action {
        Action::Acknowledge | Action::Release { .. } | Action::Reject | Action::Discard => {
            return Ok(action);
        }
        // A unit always requires a current lease, or two consumers could both commit their output.
        Action::Delete => return Ok(Action::Acknowledge),
        Action::Extend { .. } | Action::ChangeVisibility { .. } => "extend",
        Action::Return | Action::Abandon => "return",
        Action::Withdraw => "withdraw",
    };
    Err(Error::invalid("the action", name, "acknowledge, release or reject in a unit of work"))
}

/// Refuses a direct reply, which would otherwise be dropped as unroutable.
fn reject_direct_reply(exchange: &str, publication: &Publication) -> Result<(), Error> {
    let Publication { routing_key, cc, bcc, .. } = publication;
    let has_one_key = cc.is_empty() && bcc.is_empty();
    if routing_key.starts_with(DIRECT_REPLY_PREFIX)
        && has_one_key
        && host::local(exchange).is_empty()
    {
        let detail = "a direct reply is not stored, so it cannot be part of a unit of work: send \
                      it after the commit";
        return Err(Error::new(Kind::Invalid, Code::UNSUPPORTED, detail));
    }
    Ok(())
}
