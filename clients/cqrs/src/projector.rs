//! The projector: commits the changes of many events to a read model in one unit of work, together
//! with its checkpoint. The checkpoint is a group offset, and equals the position of the last event
//! that was examined. Its metadata has the number of the store's removals when the model was begun.

mod backlog;
mod batch;
mod cache;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_client::events::Selection;
use kontiki_client::transactions::{Expected, Unit};
use kontiki_client::{NewRecord, v1};
use tokio::sync::watch;

use self::backlog::{Backlog, EVENTS_MAX};
use self::batch::Batch;
pub use self::batch::{Projection, View};
use self::cache::Cache;
use crate::error::UNIT_DROPPED;
use crate::{Error, ReadModel};

/// Delay before a projector resumes from its stored checkpoint. It lets another instance that has
/// fenced this one keep its cache.
const RESUME_DELAY: Duration = Duration::from_millis(500);
/// Precedes the number in a checkpoint's metadata. The Python package uses the same.
const REMOVALS_PREFIX: &str = "removals=";

/// Keeps a [`ReadModel`] up to date, applying each event exactly once.
///
/// Several instances may run for availability. Each commit requires the previous checkpoint, so
/// only one of them can commit an event; the others resume from the new checkpoint.
#[derive(Debug)]
pub struct Projector<P> {
    model: ReadModel,
    projection: P,
    dead_letter_queue: Option<String>,
    cache_bytes_max: usize,
}

/// The search for an event whose writes the cluster refuses, such as an oversized value.
#[derive(Debug)]
struct Bisection {
    /// The limit on the events of a unit. It is halved after a refusal and doubled after a commit.
    events_max: usize,
    /// The position of the event that was found, and the error.
    refused: Option<(u64, String)>,
}

impl<P: Projection> Projector<P> {
    /// Creates a projector that stops at a failing event.
    #[must_use]
    pub fn new(model: &ReadModel, projection: P) -> Self {
        // The projector must not wait for itself, as a reader from `ReadModel::after` would.
        let model = ReadModel::new(&model.store, &model.name);
        Self { model, projection, dead_letter_queue: None, cache_bytes_max: 64 << 20 }
    }

    /// Sends failing events to this queue and continues. A message has the event's stream as its
    /// key, the data as its body, and the headers `type`, `position` and `error`.
    #[must_use]
    pub fn dead_letter_queue(mut self, queue: &str) -> Self {
        self.dead_letter_queue = Some(queue.to_owned());
        self
    }

    /// Sets the approximate size limit of the cache of values. Default: 64 MiB.
    #[must_use]
    pub fn cache_bytes_max(mut self, bytes: usize) -> Self {
        self.cache_bytes_max = bytes;
        self
    }

    /// Creates the model if necessary, and projects events until `stop` becomes true or its sender
    /// is dropped. Node failures are retried. A commit that is in flight at the stop may still take
    /// effect.
    ///
    /// # Errors
    /// Returns [`Error::EventFailed`], [`Error::Inconsistent`], or a permanent error of the client.
    pub async fn run(&self, mut stop: watch::Receiver<bool>) -> Result<(), Error> {
        let stopped = async {
            let _ = stop.wait_for(|stop| *stop).await;
        };
        tokio::select! {
            biased;
            () = stopped => Ok(()),
            error = Box::pin(self.run_until_failure()) => Err(error),
        }
    }

    async fn run_until_failure(&self) -> Error {
        let mut bisection = Bisection { events_max: EVENTS_MAX, refused: None };
        loop {
            match Box::pin(self.follow(&mut bisection)).await {
                Ok(()) => {}
                Err(Error::Client(error)) if is_transient(&error) => {
                    let model = &self.model.name;
                    tracing::warn!(model, %error, "projector resumes from its stored checkpoint");
                    tokio::time::sleep(RESUME_DELAY).await;
                }
                Err(error) => return error,
            }
        }
    }

    /// Projects from the stored checkpoint, with a new cache. Returns `Ok` to be called again.
    async fn follow(&self, bisection: &mut Bisection) -> Result<(), Error> {
        let (mut checkpoint, removals) = Box::pin(self.open()).await?;
        let mut cache = Cache::new(self.cache_bytes_max, checkpoint.is_none());
        let selection = Selection::all().filter(self.projection.filter()).complete();
        let start = checkpoint.unwrap_or(0);
        let subscription = self.model.store.subscribe(selection, Some(start + 1)).await?;
        let (mut backlog, mut has_warned) = (Backlog::new(subscription, start), false);
        loop {
            backlog.wait(checkpoint.unwrap_or(0)).await?;
            let mut batch = self.project(&backlog.events, &mut cache, bisection, removals).await?;
            if let Some(position) = batch.first_omitted.filter(|_| !has_warned) {
                let model = &self.model.name;
                tracing::warn!(model, position, "the model omits events that were deleted earlier");
                has_warned = true;
            }
            let first = backlog.events.first().map(|event| (event.position, event.stream.clone()));
            let position = backlog.consume(batch.count);
            // This commits even if the first event failed. The failure counts only if no other
            // instance has changed the values that the event saw, and the commit verifies that.
            let unit = self.unit(&mut batch, checkpoint, position);
            if let Err(error) = backlog.receive_during(unit.commit()).await {
                return bisection.narrow(error, first, batch.count);
            }
            if let Some(failure) = batch.failure {
                return Err(failure);
            }
            checkpoint = Some(position);
            cache.commit(batch.writes);
            bisection.events_max = EVENTS_MAX.min(bisection.events_max * 2);
        }
    }

    /// Returns the checkpoint, after checking that the model and the store match it. Without a
    /// checkpoint, the model is empty. Also returns [`Batch::removals`].
    async fn open(&self) -> Result<(Option<u64>, u64), Error> {
        let model = &self.model;
        let inconsistent = |problem| Error::Inconsistent { name: model.name.clone(), problem };
        // This also creates the default store.
        let head = model.head().await?;
        let (mut checkpoint, mut metadata) = model.stable_offset().await?;
        if checkpoint.is_none() {
            model.create().await?;
            if model.is_empty().await? {
                return Ok((None, model.removals().await?));
            }
            // Another instance may have made its first commit meanwhile.
            (checkpoint, metadata) = model.stable_offset().await?;
        }
        let Some(position) = checkpoint else {
            return Err(inconsistent("has values but no checkpoint"));
        };
        if !model.exists().await? {
            return Err(inconsistent("has a checkpoint but no topic"));
        }
        if position > head && position > model.head().await? {
            return Err(inconsistent("has a checkpoint after the store's last event"));
        }
        let removals = metadata.strip_prefix(REMOVALS_PREFIX);
        Ok((Some(position), removals.and_then(|number| number.parse().ok()).unwrap_or(0)))
    }

    /// Projects the first events, fetching the values that they need.
    async fn project(
        &self,
        events: &[v1::Event],
        cache: &mut Cache,
        bisection: &Bisection,
        removals: u64,
    ) -> Result<Batch, Error> {
        let events = &events[..events.len().min(bisection.events_max)];
        let dead_letters = self.dead_letter_queue.is_some().then(Vec::new);
        let mut batch = Batch { dead_letters, removals, ..Batch::default() };
        if let (Some(first), Some((position, reason))) = (events.first(), &bisection.refused)
            && first.position == *position
        {
            batch.fail(first, reason.clone());
        }
        loop {
            let missing = batch.pass(&self.projection, events, cache);
            if missing.is_empty() {
                return Ok(batch);
            }
            let keys: Vec<Bytes> = missing.iter().cloned().map(Bytes::from).collect();
            let records = self.model.lookups.get_many(&keys).await?;
            for (key, found) in missing.into_iter().zip(records) {
                // A copy, because a slice would keep the whole response in memory.
                let value = found.record.and_then(|record| record.value);
                cache.insert(key, value.map(|value| Bytes::copy_from_slice(&value)));
            }
        }
    }

    /// Returns the unit that commits a batch and moves the checkpoint to `position`.
    fn unit(&self, batch: &mut Batch, checkpoint: Option<u64>, position: u64) -> Unit {
        let ReadModel { store, name, .. } = &self.model;
        let (mut unit, topic) = (store.client().unit(), Arc::<str>::from(name.as_str()));
        for (key, value) in &batch.writes.entries {
            let mut record = NewRecord::tombstone(Arc::clone(&topic)).key(key.clone());
            record.value.clone_from(value);
            unit.produce(record);
        }
        if let (Some(queue), Some(messages)) = (&self.dead_letter_queue, batch.dead_letters.take())
        {
            for message in messages {
                unit.send(queue, message);
            }
        }
        let topic = store.name().to_owned();
        let metadata = format!("{REMOVALS_PREFIX}{}", batch.removals);
        let offset = v1::GroupOffset { topic, partition: 0, offset: position, metadata };
        unit.commit_offset(name, offset, checkpoint.map_or(Expected::None, Expected::Offset));
        unit
    }
}

impl Bisection {
    /// Handles the error of a unit with `count` events; `first` is the position and stream of the
    /// first. Returns `Ok` if the projector should try again.
    fn narrow(
        &mut self,
        error: kontiki_client::Error,
        first: Option<(u64, String)>,
        count: usize,
    ) -> Result<(), Error> {
        let is_refusal = error.kind == v1::ErrorKind::Invalid && count > 0;
        let Some((position, stream)) = first.filter(|_| is_refusal) else {
            return Err(error.into());
        };
        self.events_max = (count / 2).max(1);
        if count > 1 {
            return Ok(());
        }
        if self.refused.as_ref().is_some_and(|refused| refused.0 == position) {
            let reason = format!("its dead letter was refused: {error}");
            return Err(Error::EventFailed { position, stream, reason });
        }
        self.refused = Some((position, error.message));
        Ok(())
    }
}

/// Whether resuming from the stored checkpoint can help. An internal error is local to one node.
fn is_transient(error: &kontiki_client::Error) -> bool {
    error.is_retriable()
        || error.kind == v1::ErrorKind::Internal
        || UNIT_DROPPED.contains(&error.code)
}
