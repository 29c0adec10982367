//! Producing and fetching records, and subscriptions.

use std::pin::pin;

use kontiki_access::{Kind, Right};
use kontiki_log::RememberedProducer;
use kontiki_log::fetch::{self, FetchPartition, FetchedPartition, ReaderControl, ReaderOutput};
use kontiki_log::offsets::{Found, Query};
use kontiki_log::produce::{self, Produced};
use kontiki_log::records::Target;
use kontiki_log::subscriptions::{Create, Listed, Subscribe, Subscribed};
use kontiki_shards::{Error, Routing};

use crate::counts::Verb;
use crate::session::Session;
use crate::session::audit::Call;

impl Session {
    /// Appends records. They are ordered after those of earlier calls as soon as this returns; the
    /// future resolves to a result for each partition.
    ///
    /// # Errors
    /// The request is invalid or exceeds a limit of the node. No record is stored then.
    pub fn produce(
        &self,
        mut request: produce::Request,
    ) -> Result<impl Future<Output = Vec<Result<Produced, Error>>> + Send + use<>, Error> {
        let sifted = self.caller.sift(Verb::Produce, &mut request.partitions, |one| &one.topic);
        let begun = self.caller.begin().and_then(|()| match sifted.is_all() {
            true => Ok(None),
            false => self.rooms.log.produce(request).map(Some),
        });
        let begun = begun.inspect_err(|error| self.caller.count(Verb::Produce, Some(error)))?;
        let caller = self.caller.clone();
        Ok(async move {
            let results = match begun {
                Some(begun) => begun.await,
                None => Vec::new(),
            };
            let results = sifted.merge(results, |_, error| Err(error));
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
        let sifted = self.caller.sift(Verb::Fetch, &mut request.partitions, |one| &one.topic);
        let fetched = match self.caller.begin() {
            Ok(()) if sifted.is_all() => Ok(Vec::new()),
            // Any permission change ends the wait: retrying a fetch is harmless.
            Ok(()) => self.while_permitted(|_| false, pin!(self.rooms.log.fetch(request))).await,
            Err(error) => Err(error),
        };
        let refused = |one: FetchPartition, error| FetchedPartition {
            topic: one.topic,
            partition: one.partition,
            outcome: Err(error),
        };
        let fetched = fetched.map(|fetched| sifted.merge(fetched, refused));
        let failure = match &fetched {
            Ok(all) => all.iter().find_map(|one| one.outcome.as_ref().err()),
            Err(error) => Some(error),
        };
        self.caller.count(Verb::Fetch, failure);
        fetched
    }

    /// Opens a streaming reader with credit-based flow control.
    pub fn reader(&self) -> (ReaderControl, ReaderOutput) {
        self.caller.count(Verb::OpenReader, None);
        let caller = self.caller.clone();
        self.rooms.log.reader(Box::new(move |topic| caller.permit(Verb::Fetch, topic)))
    }

    /// Looks up offsets: earliest, latest, or by timestamp.
    ///
    /// # Errors
    /// The number of partitions is out of range.
    pub async fn list_offsets(
        &self,
        mut queries: Vec<Query>,
        routing: Routing,
    ) -> Result<Vec<Result<Found, Error>>, Error> {
        let sifted = self.caller.sift(Verb::ListOffsets, &mut queries, |one| &one.topic);
        let done = match self.caller.begin() {
            Ok(()) if sifted.is_all() => Ok(Vec::new()),
            Ok(()) => self.rooms.log.list_offsets(queries, routing).await,
            Err(error) => Err(error),
        };
        let done = done.map(|done| sifted.merge(done, |_, error| Err(error)));
        self.caller.all_done(Verb::ListOffsets, done)
    }

    /// Deletes the records before an offset. Returns the new start offset of each partition.
    ///
    /// # Errors
    /// The number of partitions is out of range.
    pub async fn delete_records(
        &self,
        mut targets: Vec<Target>,
    ) -> Result<Vec<Result<u64, Error>>, Error> {
        let objects = targets.iter().map(|one| {
            let before = one.before.map_or_else(|| "end".to_owned(), |offset| offset.to_string());
            (one.topic.as_str(), format!("partition={} before={before}", one.partition))
        });
        let call = Call::of_each(&self.caller, Verb::DeleteRecords, objects);
        let call = call.admit(self.caller.begin())?;
        let sifted = self.caller.sift(Verb::DeleteRecords, &mut targets, |one| &one.topic);
        let done = match sifted.is_all() {
            true => Ok(Vec::new()),
            false => self.rooms.log.delete_records(targets).await,
        };
        let done = done.map(|done| sifted.merge(done, |_, error| Err(error)));
        call.all_done(done)
    }

    /// Assigns a producer id and epoch.
    ///
    /// # Errors
    /// The producer was fenced by a newer one, or the catalog is unavailable.
    pub async fn init_producer(&self, current: Option<(u64, u32)>) -> Result<(u64, u32), Error> {
        let call = self.caller.may(Verb::InitProducer, "")?;
        let done = self.rooms.log.init_producer(current).await;
        call.done(done)
    }

    /// Returns the idempotent producers that a partition tracks. This node must be its leader.
    ///
    /// # Errors
    /// The partition does not exist, or another node leads it.
    pub async fn describe_producers(
        &self,
        topic: &str,
        partition: u32,
    ) -> Result<Vec<RememberedProducer>, Error> {
        let call = self.caller.may(Verb::DescribeProducers, topic)?;
        let done = self.rooms.log.remembered_producers(topic, partition).await;
        call.done(done)
    }

    /// Subscribes to the matching topics that the client may read.
    ///
    /// # Errors
    /// The pattern or filter is invalid, a limit is exceeded, or the catalog is unavailable.
    pub async fn subscribe(&self, subscribe: Subscribe) -> Result<Subscribed, Error> {
        let Subscribe { name, reset, takeover, .. } = &subscribe;
        let mut call = match name.is_empty() {
            true => Call::new(&self.caller, Verb::Subscribe, name, String::new)
                .admit(self.caller.begin())?,
            false => self.caller.may(Verb::Subscribe, name)?,
        };
        if *reset || *takeover {
            call.add(Kind::Subscription.name(), name, || {
                format!("reset={reset} takeover={takeover}")
            });
        }
        let readable = self.caller.seen(Right::Read, &[Kind::Topic]);
        let done = self.rooms.log.subscribe(subscribe, readable).await;
        call.done(done)
    }

    /// Creates a durable subscription.
    ///
    /// # Errors
    /// Invalid arguments, a name in use, an exceeded limit, or an unavailable catalog.
    pub async fn create_subscription(&self, create: Create) -> Result<(), Error> {
        let detail = || format!("pattern={:?}", create.pattern);
        let call = self.caller.may_with(Verb::CreateSubscription, &create.name, detail)?;
        let done = self.rooms.log.create_subscription(create).await;
        call.done(done)
    }

    /// Deletes a durable subscription with its positions.
    ///
    /// # Errors
    /// The subscription does not exist, or the catalog is unavailable.
    pub async fn delete_subscription(&self, name: &str) -> Result<(), Error> {
        let call = self.caller.may(Verb::DeleteSubscription, name)?;
        let done = self.rooms.log.delete_subscription(name).await;
        call.done(done)
    }

    /// Returns a page of durable subscriptions sorted by name, and the open subscriptions.
    ///
    /// # Errors
    /// `limit` is out of range, or the catalog is unavailable.
    pub async fn list_subscriptions(
        &self,
        prefix: &str,
        after: &str,
        limit: u32,
        with_lag: bool,
    ) -> Result<Listed, Error> {
        let call = self.caller.may(Verb::ListSubscriptions, "")?;
        let seen = self.caller.seen(Right::Describe, &[Kind::Subscription]);
        let listed = self.rooms.log.list_subscriptions(prefix, after, limit, with_lag, &seen);
        let done = listed.await;
        call.done(done)
    }
}
