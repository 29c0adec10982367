//! Producing and fetching records, and subscriptions.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_access::{Kind, Right};
use kontiki_base::{Code, Error};
use kontiki_events::skip::{self, Skipped};
use kontiki_log::ProducerInfo;
use kontiki_log::browse::{Browse, BrowsePage};
use kontiki_log::fetch::{self, FetchPartition, FetchedPartition, ReaderControl, ReaderOutput};
use kontiki_log::offsets::{FoundOffset, Query};
use kontiki_log::produce::{self, ProduceAck, RecordFault, Resumption, Semantics};
use kontiki_log::records::DeleteTarget;
use kontiki_log::subscriptions::{
    NewSubscription, SubscribeParams, SubscriptionPage, SubscriptionStream,
};
use kontiki_records::BatchHeader;
use kontiki_shards::{Routing, boxed};

use crate::counters::Verb;
use crate::session::audit::Call;
use crate::session::{Protocol, Session, spans};

impl Session {
    /// Appends records, and returns a future with a result for each partition. Records are stored
    /// in the order of the calls, regardless of when their futures are awaited.
    ///
    /// # Errors
    /// The request is invalid or exceeds a limit of the node. No record is stored then.
    pub fn produce(
        &self,
        request: produce::Request,
    ) -> Result<impl Future<Output = Vec<Result<ProduceAck, Error>>> + Send + use<>, Error> {
        self.produce_with(request, Semantics::Native)
    }

    /// Returns the number of partitions of a topic that the client is about to write to.
    ///
    /// # Errors
    /// The client may not write to the topic, or it does not exist. This counts as a failed write.
    pub fn writable_partitions(&self, topic: &str) -> Result<u32, Error> {
        let count = self.caller.authorize_verb(Verb::Produce, topic).and_then(|()| {
            self.services.node.catalog.look_up(|catalog| {
                let found =
                    catalog.topic_named(topic).ok_or_else(|| Error::unknown_topic(topic))?;
                Ok(u32::try_from(found.partitions.len()).unwrap_or(u32::MAX))
            })
        });
        count.inspect_err(|error| self.caller.count(Verb::Produce, Some(error)))
    }

    /// Returns whether a partition can accept [`Semantics::KafkaResuming`] batches. Call it only
    /// for a partition that has refused an authorized write.
    pub fn resumption(&self, topic: &str, partition: u32) -> Resumption {
        self.services.log.resumption(topic, partition)
    }

    /// Returns the index and fault of the first `limit` invalid records of a Kafka batch. Call it
    /// only for a partition that has refused an authorized write.
    pub fn invalid_records(
        &self,
        topic: &str,
        partition: u32,
        batch: Bytes,
        limit: usize,
    ) -> Vec<(i32, RecordFault)> {
        self.services.log.invalid_records(topic, partition, batch, limit)
    }

    /// Whether this node can confirm that a position has this leader epoch. Call it only for a
    /// committed offset that the client may read.
    pub fn has_epoch_at(&self, topic: &str, partition: u32, position: u64, epoch: u32) -> bool {
        self.services.log.has_epoch_at(topic, partition, position, epoch)
    }

    /// Like [`Session::produce`], but with the given semantics.
    pub fn produce_with(
        &self,
        mut request: produce::Request,
        semantics: Semantics,
    ) -> Result<impl Future<Output = Vec<Result<ProduceAck, Error>>> + Send + use<>, Error> {
        let denied =
            self.caller.take_denied(Verb::Produce, &mut request.partitions, |one| &one.topic);
        let mut spans = Vec::new();
        let pending = self.caller.admit().and_then(|()| match denied.covers_all() {
            true => Ok(None),
            false => {
                check_transactional(self.caller.protocol, &request)?;
                spans = spans::produce(self.caller.protocol, &request.partitions);
                self.services.log.produce(request, semantics, &|| self.lagging_replicas()).map(Some)
            }
        });
        let pending = pending.inspect_err(|error| {
            spans.drain(..).for_each(|span| span.finish(Some(error)));
            self.caller.count(Verb::Produce, Some(error));
        })?;
        let caller = self.caller.clone();
        Ok(async move {
            let results = match pending {
                Some(pending) => pending.await,
                None => Vec::new(),
            };
            for (span, result) in spans.into_iter().zip(&results) {
                span.finish(result.as_ref().err());
            }
            let results = denied.merge(results, |_, error| Err(error));
            let failure = results.iter().find_map(|one| one.as_ref().err());
            caller.count(Verb::Produce, failure);
            results
        })
    }

    /// Fetches records, waiting if none are available. Returns a result for each partition.
    ///
    /// # Errors
    /// A field is out of range, or a limit of the node is reached.
    pub async fn fetch(&self, mut request: fetch::Request) -> Result<Vec<FetchedPartition>, Error> {
        let denied =
            self.caller.take_denied(Verb::Fetch, &mut request.partitions, |one| &one.topic);
        let fetched = match self.caller.admit() {
            Ok(()) if denied.covers_all() => Ok(Vec::new()),
            // Any permission change aborts a waiting fetch, which is harmless because the client
            // retries.
            Ok(()) => self.while_permitted(|_| false, pin!(self.services.log.fetch(request))).await,
            Err(error) => Err(error),
        };
        if let Ok(fetched) = &fetched {
            fetch::trace_delivery(Some(self.caller.protocol.name()), fetched);
            self.services.monitoring.readers.note(self.address, |connection| {
                for FetchedPartition { topic, partition, outcome } in fetched {
                    let Ok(records) = outcome else { continue };
                    connection.read(topic, *partition, records.next_offset);
                }
            });
        }
        let on_denied = |one: FetchPartition, error| FetchedPartition {
            topic: one.topic,
            partition: one.partition,
            outcome: Err(error),
        };
        let fetched = fetched.map(|fetched| denied.merge(fetched, on_denied));
        let failure = match &fetched {
            Ok(all) => all.iter().find_map(|one| one.outcome.as_ref().err()),
            Err(error) => Some(error),
        };
        self.caller.count(Verb::Fetch, failure);
        fetched
    }

    /// Returns the next part of a scan of a topic. It commits nothing, and does not count as the
    /// topic's traffic.
    ///
    /// # Errors
    /// The permission is missing, the request is invalid, or the topic is unknown or unavailable.
    #[boxed]
    pub async fn browse_topic(&self, browse: &Browse) -> Result<BrowsePage, Error> {
        let call = self.caller.start(Verb::Fetch, &browse.topic)?;
        call.finish(self.services.log.browse(browse, self.readable_subjects()).await)
    }

    /// Returns the sorted names of the durable subscriptions that select a topic, except those that
    /// the client may not describe.
    pub fn topic_subscriptions(&self, topic: &str) -> Result<Vec<String>, Error> {
        let call = self.caller.start(Verb::DescribeTopic, topic)?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Subscription]);
        let mut names = self.services.log.subscriptions_of(topic);
        names.retain(|name| visible.allows(name));
        call.finish(Ok(names))
    }

    /// Opens a streaming reader with credit-based flow control.
    pub fn reader(&self, isolation: fetch::Isolation) -> (ReaderControl, ReaderOutput) {
        self.caller.count(Verb::OpenReader, None);
        let caller = self.caller.clone();
        let may_read = move |topic: &str| caller.authorize_verb(Verb::Fetch, topic);
        let (control, output) = self.services.log.reader(Box::new(may_read), isolation);
        let (monitoring, address) = (Arc::clone(&self.services.monitoring), self.address);
        let note = move |topic: &str, partition, next| {
            monitoring.readers.note(address, |connection| connection.read(topic, partition, next));
        };
        (control, output.observed(Box::new(note)))
    }

    /// Looks up offsets: earliest, latest, or by timestamp.
    ///
    /// # Errors
    /// The number of partitions is out of range.
    #[boxed]
    pub async fn list_offsets(
        &self,
        mut queries: Vec<Query>,
        routing: Routing,
    ) -> Result<Vec<Result<FoundOffset, Error>>, Error> {
        let denied = self.caller.take_denied(Verb::ListOffsets, &mut queries, |one| &one.topic);
        let result = match self.caller.admit() {
            Ok(()) if denied.covers_all() => Ok(Vec::new()),
            Ok(()) => self.services.log.list_offsets(queries, routing).await,
            Err(error) => Err(error),
        };
        let result = result.map(|result| denied.merge(result, |_, error| Err(error)));
        self.caller.finish_all(Verb::ListOffsets, result)
    }

    /// Deletes the records before an offset. Returns the new start offset of each partition.
    ///
    /// # Errors
    /// The number of partitions is out of range.
    #[boxed]
    pub async fn delete_records(
        &self,
        mut targets: Vec<DeleteTarget>,
    ) -> Result<Vec<Result<u64, Error>>, Error> {
        let objects = targets.iter().map(|one| {
            let before = one.before.map_or_else(|| "end".to_owned(), |offset| offset.to_string());
            (one.topic.as_str(), format!("partition={} before={before}", one.partition))
        });
        let call = Call::for_objects(&self.caller, Verb::DeleteRecords, objects);
        let call = call.ensure(self.caller.admit())?;
        let denied = self.caller.take_denied(Verb::DeleteRecords, &mut targets, |one| &one.topic);
        let result = match denied.covers_all() {
            true => Ok(Vec::new()),
            false => self.services.log.delete_records(targets).await,
        };
        let result = result.map(|result| denied.merge(result, |_, error| Err(error)));
        call.finish_all(result)
    }

    /// Gives up the batch of a topic, queue or event store that contains `offset`, if no replica
    /// has an intact copy of it.
    ///
    /// # Errors
    /// The partition does not exist, the batch is not lost, or the leader does not respond in
    /// time.
    #[boxed]
    pub async fn skip_damaged(
        &self,
        name: &str,
        partition: u32,
        offset: u64,
    ) -> Result<Skipped, Error> {
        let node = &self.services.node;
        let found = node.catalog.locate(name, partition);
        let is_queue = node.catalog.read(|catalog| {
            let located = found.as_ref().ok().and_then(|at| catalog.topic(at.topic));
            located.or_else(|| catalog.topic_named(name)).is_some_and(|it| it.queue.is_some())
        });
        let verb = if is_queue { Verb::SkipDamagedMessages } else { Verb::SkipDamagedRecords };
        let detail = || format!("partition={partition} offset={offset}");
        let mut call = self.caller.start_with(verb, name, detail)?;
        let result = match found {
            Ok(at) => skip::request(node, at, offset).await,
            Err(error) => Err(error),
        };
        if let Ok(Skipped { first_offset: first, last_offset: last, records }) = &result {
            call.set_detail(&format!(
                "partition={partition} offsets={first}-{last} records={records}"
            ));
        }
        call.finish(result)
    }

    /// Assigns a producer id and epoch.
    ///
    /// # Errors
    /// The producer was fenced by a newer one, or the catalog is unavailable.
    #[boxed]
    pub async fn init_producer(&self, current: Option<(u64, u32)>) -> Result<(u64, u32), Error> {
        let call = self.caller.start(Verb::InitProducer, "")?;
        let result = self.services.log.init_producer(current).await;
        call.finish(result)
    }

    /// Returns the idempotent producers that a partition tracks. This node must be its leader.
    ///
    /// # Errors
    /// The partition does not exist, or another node leads it.
    #[boxed]
    pub async fn describe_producers(
        &self,
        topic: &str,
        partition: u32,
    ) -> Result<Vec<ProducerInfo>, Error> {
        let call = self.caller.start(Verb::DescribeProducers, topic)?;
        let result = self.services.log.describe_producers(topic, partition).await;
        call.finish(result)
    }

    /// Subscribes to the matching topics that the client may read.
    ///
    /// # Errors
    /// The pattern or filter is invalid, a limit is exceeded, or the catalog is unavailable.
    #[boxed]
    pub async fn subscribe(&self, subscribe: SubscribeParams) -> Result<SubscriptionStream, Error> {
        let SubscribeParams { name, reset, takeover, .. } = &subscribe;
        let mut call = match name.is_empty() {
            true => Call::new(&self.caller, Verb::Subscribe, name, String::new)
                .ensure(self.caller.admit())?,
            false => self.caller.start(Verb::Subscribe, name)?,
        };
        if *reset || *takeover {
            call.add(Kind::Subscription.name(), name, || {
                format!("reset={reset} takeover={takeover}")
            });
        }
        let name = name.clone();
        let readable = self.caller.visible(Right::Read, &[Kind::Topic]);
        let result = self.services.log.subscribe(subscribe, readable).await;
        if result.is_ok() {
            self.record_client(Kind::Subscription, &name);
        }
        call.finish(result)
    }

    /// Creates a durable subscription.
    ///
    /// # Errors
    /// Invalid arguments, a name in use, an exceeded limit, or an unavailable catalog.
    #[boxed]
    pub async fn create_subscription(&self, create: NewSubscription) -> Result<(), Error> {
        let _turn = self.turn().await;
        let detail = || format!("pattern={:?}", create.pattern);
        let call = self.caller.start_with(Verb::CreateSubscription, &create.name, detail)?;
        let result = self.services.log.create_subscription(create).await;
        call.finish(result)
    }

    /// Deletes a durable subscription with its positions.
    ///
    /// # Errors
    /// The subscription does not exist or belongs to a share group, its queues would lose the deny
    /// rules that they inherit, or the catalog is unavailable.
    #[boxed]
    pub async fn delete_subscription(&self, name: &str) -> Result<(), Error> {
        self.delete_subscription_if(name, || self.check_queues_stay_denied(name)).await
    }

    /// Like [`delete_subscription`](Self::delete_subscription), for a caller that manages the
    /// feed's queues too: it deletes them next, or has reported who gains access to them.
    ///
    /// # Errors
    /// The subscription does not exist or belongs to a share group, or the catalog is unavailable.
    #[boxed]
    pub async fn delete_managed_subscription(&self, name: &str) -> Result<(), Error> {
        self.delete_subscription_if(name, || Ok(())).await
    }

    async fn delete_subscription_if(
        &self,
        name: &str,
        check: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let _turn = self.turn().await;
        let call = self.caller.start(Verb::DeleteSubscription, name)?;
        let call = call.ensure(self.services.feeds.check_not_share(name).and_then(|()| check()))?;
        let result = self.services.log.delete_subscription(name).await;
        call.finish(result)
    }

    /// Returns a page of durable subscriptions sorted by name, and the open subscriptions.
    #[boxed]
    pub async fn list_subscriptions(
        &self,
        prefix: &str,
        after: &str,
        limit: u32,
        with_lag: bool,
    ) -> Result<SubscriptionPage, Error> {
        let call = self.caller.start(Verb::ListSubscriptions, "")?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Subscription]);
        let listed = self.services.log.list_subscriptions(prefix, after, limit, with_lag, &visible);
        let mut page = call.finish(listed.await)?;
        for one in &mut page.durable {
            one.lag.retain(|lag| self.caller.may_see(Kind::Topic, &lag.topic));
            self.redact_pattern(&mut one.pattern);
        }
        let attached = page.durable.iter_mut().filter_map(|one| one.attached.as_mut());
        for open in attached.chain(&mut page.ephemeral) {
            self.redact_pattern(&mut open.pattern);
        }
        Ok(page)
    }
}

/// Refuses transactional batches, except from the Kafka gateway. Only its requests name the
/// transactional id, on which the client needs a permission.
fn check_transactional(protocol: Protocol, request: &produce::Request) -> Result<(), Error> {
    // A malformed batch is reported later, when it is validated.
    let is_transactional = |one: &produce::PartitionRecords| match &one.data {
        produce::Data::Batch(batch) => BatchHeader::peek(batch).is_ok_and(|it| it.transactional),
        produce::Data::Records(_) => false,
    };
    if protocol == Protocol::Kafka || !request.partitions.iter().any(is_transactional) {
        return Ok(());
    }
    let detail = "record batch: only Kafka clients can produce transactional batches: use the \
                  Kafka protocol, or a unit of work";
    Err(Error::new(kontiki_base::Kind::Invalid, Code::INVALID_BATCH, detail))
}
