//! Event stores. A store's permissions are those of its topic; an empty name means the default
//! store. A call that can remove events needs `alter`, so that a writer cannot destroy history.

use std::pin::pin;

use kontiki_access::{Client, Kind, Right};
use kontiki_base::{Code, Error};
use kontiki_events::event::{Event, METADATA_PREFIX, NewEvent};
use kontiki_events::request::{
    Append, AppendOutcome, Expected, LimitChanges, Page, Poll, Polled, Read, StreamRow, Writer,
};
use kontiki_events::{Turn, conflict_error, limits_in, store_name};
use kontiki_shards::boxed;
use kontiki_storage::id::NodeId;

use crate::counters::Verb;
use crate::session::audit::Call;
use crate::session::caller::first_failure;
use crate::session::{Session, spans};

/// The prefix of the streams that writers may alter and delete. A repository limits the length of
/// its snapshot streams, and can rebuild their content.
const SNAPSHOT_PREFIX: &str = "snapshot-";

impl Session {
    /// Creates an event store. Succeeds if it exists.
    ///
    /// # Errors
    /// The name is invalid or belongs to another topic, or the catalog is unavailable.
    #[boxed]
    pub async fn create_event_store(&self, store: &str) -> Result<(), Error> {
        let call = self.caller.start(Verb::CreateEventStore, store_name(store))?;
        let result = self.services.events.create_store(store).await;
        call.finish(result)
    }

    /// Returns the names of the first 1,000 event stores that the client may describe, sorted.
    pub fn list_event_stores(&self) -> Result<Vec<String>, Error> {
        let call = self.caller.start(Verb::ListTopics, "")?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Topic]);
        let listed = self.services.topics.list("", "", 1_000, |topic| {
            let is_store = topic.queue.is_none() && topic.settings().event_store;
            (is_store && visible.allows(&topic.name)).then(|| topic.name.clone())
        });
        call.finish(listed.map(|(names, _)| names))
    }

    /// Returns the node that leads a store; `None` if no leader is known.
    pub async fn event_store_leader(&self, store: &str) -> Result<Option<NodeId>, Error> {
        let call = self.caller.start(Verb::DescribeTopic, store_name(store))?;
        let located = self.services.events.locate(store).await;
        call.finish(located.map(|location| self.services.node.router.leader(location.shard)))
    }

    /// Performs independent appends in order, as one request. Returns a result for each. An append
    /// to a metadata stream is also authorized, counted and audited as a change of its stream.
    pub async fn append_events(
        &self,
        store: &str,
        appends: Vec<Append>,
    ) -> Result<Vec<Result<AppendOutcome, Error>>, Error> {
        self.append_events_in_turn(store, appends, &mut Turn::default()).await
    }

    /// Like [`append_events`](Self::append_events), for a client that pipelines its requests.
    pub async fn append_events_in_turn(
        &self,
        store: &str,
        mut appends: Vec<Append>,
        turn: &mut Turn,
    ) -> Result<Vec<Result<AppendOutcome, Error>>, Error> {
        let store = store_name(store);
        let call = self.caller.start(Verb::AppendEvents, store)?;
        let (mut changes, mut denials, mut next) = (Vec::new(), Vec::new(), 0_usize);
        let writer = self.stream_writer();
        appends.retain_mut(|append| {
            append.writer.clone_from(&writer);
            let (index, started) = (next, self.start_metadata_change(store, append));
            next += 1;
            let is_permitted = started.is_ok();
            match started {
                Ok(change) => changes.extend(change.map(|change| (index, change))),
                Err(error) => denials.push((index, error)),
            }
            is_permitted
        });
        let size =
            |it: &Append| (it.events.len(), it.events.iter().map(traffic_bytes).sum::<u64>());
        let sizes: Vec<_> = appends.iter().map(size).collect();
        let span = spans::append(self.caller.protocol, store, &appends);
        let mut results = self.services.events.append(store, appends, turn).await;
        span.finish(first_failure(&results));
        let (mut count, mut bytes) = (0_usize, 0_u64);
        for (result, size) in results.iter().flatten().zip(sizes) {
            self.audit_stream_denial(store, result.as_ref().err());
            if matches!(result, Ok(AppendOutcome::Appended(it)) if !it.is_duplicate) {
                (count, bytes) = (count + size.0, bytes + size.1);
            }
        }
        if count > 0 {
            self.services.log.count_stored(store, count as u64, bytes);
        }
        if let Ok(each) = &mut results {
            for (index, error) in denials {
                each.insert(index, Err(error));
            }
        }
        for (index, change) in changes {
            let each = results.as_ref().map_err(Error::clone);
            let _ = change.finish(each.and_then(|each| outcome(&each[index])));
        }
        let _ = call.finish(match &results {
            Ok(each) => each.iter().try_for_each(outcome),
            Err(error) => Err(error.clone()),
        });
        results
    }

    /// Changes the limits of a stream, which need not exist.
    ///
    /// # Errors
    /// The name is invalid, the stream is tombstoned, or the store does not exist or is
    /// unavailable.
    #[boxed]
    pub async fn alter_stream(
        &self,
        store: &str,
        stream: &str,
        changes: LimitChanges,
    ) -> Result<(), Error> {
        let detail = || alter_detail(stream, changes);
        let call =
            self.start_stream_change(Verb::AlterStream, store_name(store), stream, detail)?;
        let writer = self.stream_writer();
        let result = self.services.events.alter_stream(store, stream, changes, writer).await;
        call.finish(result)
    }

    /// Deletes a stream's events, if the stream has the expected state.
    #[boxed]
    pub async fn delete_stream(
        &self,
        store: &str,
        stream: &str,
        expected: Expected,
        is_permanent: bool,
    ) -> Result<AppendOutcome, Error> {
        let detail = || format!("stream={stream:?} tombstone={is_permanent}");
        let call =
            self.start_stream_change(Verb::DeleteStream, store_name(store), stream, detail)?;
        let (events, writer) = (&self.services.events, self.stream_writer());
        let deleted = events.delete_stream(store, stream, expected, is_permanent, writer);
        let result = deleted.await;
        let _ = call.finish(outcome(&result));
        result
    }

    /// Returns one page of events.
    ///
    /// # Errors
    /// A field is invalid, or the store does not exist or is unavailable.
    pub async fn read_events(&self, store: &str, read: Read) -> Result<Page, Error> {
        let store = store_name(store);
        let call = self.caller.start(Verb::ReadEvents, store)?;
        let result = self.services.events.read(store, read).await;
        call.finish(result.inspect(|page| self.count_read(store, &page.events)))
    }

    /// Authorizes and counts the start of a subscription, which then calls
    /// [`poll_events`](Self::poll_events).
    ///
    /// # Errors
    /// The client may not read the store, or exceeds its request quota.
    pub fn open_event_subscription(&self, store: &str) -> Result<(), Error> {
        self.caller.start(Verb::SubscribeEvents, store_name(store))?.finish(Ok(()))
    }

    /// Returns the next events of a subscription, waiting if there are none. Polls do not count
    /// toward the request quota, which would end the subscription; the byte quota slows it down.
    ///
    /// # Errors
    /// As [`read_events`](Self::read_events); also if the client loses access before the poll ends.
    pub async fn poll_events(&self, store: &str, poll: Poll) -> Result<Polled, Error> {
        let result = self.poll_while_permitted(store_name(store), poll).await;
        self.caller.finish(Verb::PollEvents, result)
    }

    /// Returns the state and the limits of a stream, which need not exist.
    #[boxed]
    pub async fn describe_stream(&self, store: &str, stream: &str) -> Result<StreamRow, Error> {
        let call = self.caller.start(Verb::DescribeStream, store_name(store))?;
        let result = self.services.events.describe_stream(store, stream).await;
        call.finish(result)
    }

    /// Returns the client for the access rules of streams, from which administrators are exempt.
    pub(super) fn stream_writer(&self) -> Option<Writer> {
        let client = &self.caller.client;
        (!client.may_do_everything()).then(|| {
            // A token or certificate that only has the name of a local user, or of a role, must
            // not match it.
            let is_own = |name: &&str| {
                let access = self.services.node.catalog.read(|it| it.access().clone());
                !access.has_role(name) || access.user(name).is_some()
            };
            let other = || format!("the token or certificate {:?}", client.principal().name());
            let user = client.user().filter(is_own).map_or_else(other, str::to_owned);
            let others = client.roles().iter().cloned().chain(client.certificate_user());
            Writer::new(&user, &others.collect::<Vec<_>>())
        })
    }

    /// Audits the failure of an authorized append, if the rules of a stream have denied it.
    pub(super) fn audit_stream_denial(&self, store: &str, failure: Option<&Error>) {
        if failure.is_some_and(|error| error.code == Code::NOT_PERMITTED) {
            self.caller.audit_denial(Verb::AppendEvents.name(), Kind::Topic.name(), store);
        }
    }

    /// Starts a call that alters or deletes a stream.
    fn start_stream_change(
        &self,
        verb: Verb,
        store: &str,
        stream: &str,
        detail: impl FnOnce() -> String,
    ) -> Result<Call<'_>, Error> {
        let checked = self.caller.admit().and_then(|()| self.authorize_change(verb, store, stream));
        Call::new(&self.caller, verb, store, detail).ensure(checked)
    }

    /// Starts a call for the metadata events of an append, if it has any.
    fn start_metadata_change(
        &self,
        store: &str,
        append: &Append,
    ) -> Result<Option<Call<'_>>, Error> {
        // Without `allows_reserved`, the event service refuses such events as invalid.
        if !append.allows_reserved || metadata_events(append).next().is_none() {
            return Ok(None);
        }
        let verb = Verb::AlterStream;
        let checked = metadata_events(append)
            .try_for_each(|(stream, _)| self.authorize_change(verb, store, stream));
        let entries = metadata_events(append)
            .map(|(stream, data)| (store, alter_detail(stream, limits_in(data))));
        Call::for_objects(&self.caller, verb, entries).ensure(checked).map(Some)
    }

    fn authorize_change(&self, verb: Verb, store: &str, stream: &str) -> Result<(), Error> {
        let caller = &self.caller;
        if stream.starts_with(SNAPSHOT_PREFIX)
            && !caller.client.allowed(Right::Alter, Kind::Topic, store)
        {
            return caller.authorize_for(verb, Right::Write, Kind::Topic, store);
        }
        caller.authorize_verb(verb, store)
    }

    #[boxed]
    async fn poll_while_permitted(&self, store: &str, poll: Poll) -> Result<Polled, Error> {
        self.caller.authorize_verb(Verb::PollEvents, store)?;
        let permits = |client: &Client| client.allowed(Right::Read, Kind::Topic, store);
        let polling = pin!(self.services.events.poll(store, poll));
        let polled = self.while_permitted(permits, polling).await?;
        self.caller.client.require_current_rights()?;
        self.count_read(store, &polled.events);
        Ok(polled)
    }

    fn count_read(&self, store: &str, events: &[Event]) {
        if !events.is_empty() {
            let bytes = events.iter().map(|event| traffic_bytes(&event.content)).sum();
            self.services.log.count_fetched(store, events.len() as u64, bytes);
            spans::read(self.caller.protocol, store, events);
        }
    }
}

/// Returns the described stream and the data of each event that goes to a metadata stream.
fn metadata_events(append: &Append) -> impl Iterator<Item = (&str, &[u8])> {
    let events = append.events.iter();
    events.filter_map(|event| Some((event.stream.strip_prefix(METADATA_PREFIX)?, &event.data[..])))
}

/// Returns the size of an event in its topic's traffic counters.
fn traffic_bytes(event: &NewEvent) -> u64 {
    let names = event.stream.len() + event.id.len() + event.event_type.len();
    (names + event.data.len() + event.metadata.len()) as u64
}

/// Returns the outcome to count and audit for an append, in which a conflict is a failure.
fn outcome(result: &Result<AppendOutcome, Error>) -> Result<(), Error> {
    match result {
        Ok(AppendOutcome::Appended(_)) => Ok(()),
        Ok(AppendOutcome::Conflict(conflicts)) => Err(conflict_error(conflicts)),
        Err(error) => Err(error.clone()),
    }
}

fn alter_detail(stream: &str, changes: LimitChanges) -> String {
    let limits = [
        ("count_max", changes.count_max),
        ("age_ms_max", changes.age_ms_max),
        ("truncate_before", changes.truncate_before),
    ];
    let set = limits.into_iter().filter_map(|(name, value)| Some(format!(" {name}={}", value?)));
    format!("stream={stream:?}{}", set.collect::<String>())
}
