//! Sagas. Each step is one unit of work: it acknowledges an input, appends to the saga's stream at
//! the expected version, and sends commands and timeouts.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use kontiki_client::events::new_id;
use kontiki_client::transactions::IdempotencyKey;
use kontiki_client::{Failure, Verdict, WorkerOptions, v1};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::message::{self, header};
use crate::repository::Retries;
use crate::{Aggregate, Error, Repository, json};

/// The headers of a timeout: the id of its saga, and its name.
const SAGA_ID: &str = "saga-id";
const TIMEOUT: &str = "saga-timeout";
/// The API's limit on the correlation id of a reply.
const CORRELATION_ID_BYTES_MAX: usize = 256;

/// A process that spans several aggregates or services. Its state is an aggregate.
///
/// The steps of one saga are serialized by its version. If a reply and a timeout arrive together,
/// one step commits, and the other is decided again in the new state, where it should do nothing.
/// Compensation is a step like any other.
pub trait Saga: Aggregate {
    /// An enum of the messages that start or advance the saga, such as events from a feed.
    type Message: DeserializeOwned + Send + Sync;

    /// Returns the id of the saga that a message is for. For an event from a feed, `key` is its
    /// stream. A message is dead-lettered if its id depends on bytes of the key that are not UTF-8.
    fn id(message: &Self::Message, key: &str) -> String;

    /// Decides a step. It is called again after a conflict, so it must have no other effects.
    ///
    /// # Errors
    /// An error discards the step, and releases the input as failed.
    fn react(
        &self,
        input: &Input<Self::Message>,
        step: &mut Step<Self::Event>,
    ) -> Result<(), Error>;
}

/// The cause of a saga's step.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Input<M> {
    /// A message from an input queue.
    Message(M),
    /// The reply to a command from [`Step::send`]. Only the first reply to a command takes
    /// effect. A dead-lettered command has none, so set a timeout as well.
    Reply {
        /// The type of the command.
        command: String,
        /// The body of the reply, or the reason for the rejection.
        result: Result<Bytes, String>,
    },
    /// The timeout with this name, from [`Step::timeout`], has elapsed.
    Timeout(String),
}

/// The effects of one step. A step that sends anything must also record an event, because only the
/// append detects a concurrent step.
#[derive(Debug)]
pub struct Step<E> {
    id: String,
    queues: Queues,
    events: Vec<E>,
    messages: Vec<(String, v1::OutgoingMessage)>,
}

#[derive(Debug, Clone)]
struct Queues {
    inbox: String,
    timeouts: String,
}

impl<E> Step<E> {
    /// Returns the id of the saga.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Records an event in the saga's stream.
    pub fn record(&mut self, event: E) {
        self.events.push(event);
    }

    /// Sends a command, which is a variant of an enum. Its reply arrives as [`Input::Reply`].
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the command cannot be encoded, or its type and the saga's id
    /// together exceed 218 bytes.
    pub fn send(&mut self, queue: &str, command: &impl Serialize) -> Result<(), Error> {
        let (name, body) = json::encode_variant(command)?;
        let command_id = new_id();
        let correlation_id = format!("{name}:{command_id}:{}", self.id);
        if correlation_id.len() > CORRELATION_ID_BYTES_MAX {
            return Err(Error::Invalid(format!(
                "correlation id {correlation_id:?} exceeds {CORRELATION_ID_BYTES_MAX} bytes: use a \
                 shorter saga id"
            )));
        }
        let headers = vec![
            header(message::TYPE, name),
            header(message::COMMAND_ID, command_id),
            header(message::REPLY_TO, format!("queue:{}", self.queues.inbox)),
            header("correlation-id", correlation_id),
        ];
        let group = message::group(&self.id);
        let message = v1::OutgoingMessage { body, headers, group, ..Default::default() };
        self.messages.push((queue.to_owned(), message));
        Ok(())
    }

    /// Schedules an [`Input::Timeout`]. It cannot be cancelled: ignore it once it is obsolete.
    pub fn timeout(&mut self, name: &str, delay: Duration) {
        let message = v1::OutgoingMessage {
            headers: vec![header(SAGA_ID, self.id.clone()), header(TIMEOUT, name)],
            delay_ms: Some(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX)),
            ..Default::default()
        };
        self.messages.push((self.queues.timeouts.clone(), message));
    }
}

/// Runs the sagas of one type. Any number of instances may run.
#[derive(Debug)]
pub struct SagaRunner<S> {
    repository: Repository<S>,
    queues: Queues,
    inputs: Vec<String>,
}

impl<S: Saga> SagaRunner<S> {
    /// Creates a runner. `inbox` receives replies and may receive messages; `timeouts` holds the
    /// delayed messages. Both must be standard queues that only this type of saga uses.
    #[must_use]
    pub fn new(repository: &Repository<S>, inbox: &str, timeouts: &str) -> Self {
        let queues = Queues { inbox: inbox.to_owned(), timeouts: timeouts.to_owned() };
        let inputs = vec![inbox.to_owned(), timeouts.to_owned()];
        Self { repository: repository.clone(), queues, inputs }
    }

    /// Also takes messages from this queue, which may be FIFO.
    #[must_use]
    pub fn input(mut self, queue: &str) -> Self {
        self.inputs.push(queue.to_owned());
        self
    }

    /// Processes inputs until `stop` becomes true or its sender is dropped. A message is
    /// dead-lettered if it cannot be decoded, or if the cluster refuses its step permanently, as
    /// for a tombstoned stream. One with an unknown `type` header is released as failed.
    ///
    /// # Errors
    /// Same as [`Client::work`](kontiki_client::Client::work), for any of the queues.
    pub async fn run(
        self,
        options: WorkerOptions,
        stop: watch::Receiver<bool>,
    ) -> Result<(), Error> {
        let runner = Arc::new(self);
        let mut workers = Vec::new();
        for queue in runner.inputs.clone() {
            workers.push(Arc::clone(&runner).work(queue, options.clone(), stop.clone()));
        }
        try_join_all(workers).await.map(|_| ())
    }

    async fn work(
        self: Arc<Self>,
        queue: String,
        options: WorkerOptions,
        stop: watch::Receiver<bool>,
    ) -> Result<(), Error> {
        let (client, name) = (self.repository.store().client().clone(), queue.clone());
        let work =
            move |message: v1::IncomingMessage| Arc::clone(&self).handle(name.clone(), message);
        Box::pin(client.work(&queue, options, stop, work)).await?;
        Ok(())
    }

    async fn handle(self: Arc<Self>, queue: String, message: v1::IncomingMessage) -> Verdict {
        let decoded = match decode::<S>(&queue, &message) {
            Ok(decoded) => decoded,
            Err(error @ Error::UnknownType(_)) => return message::retry(&message, &error),
            Err(error) => return reject(&queue, &error),
        };
        let mut retries = Retries::default();
        loop {
            // The worker's own acknowledgement has no effect after that of a unit.
            let Err(error) = Box::pin(self.step(&decoded, &queue, &message.receipt)).await else {
                return Verdict::Acknowledge;
            };
            if error.is_refused() {
                return reject(&queue, &error);
            }
            if let Err(error) = retries.wait(error).await {
                return message::retry(&message, &error);
            }
        }
    }

    async fn step(
        &self,
        decoded: &Decoded<S::Message>,
        queue: &str,
        receipt: &str,
    ) -> Result<(), Error> {
        let (Decoded { id, input, key }, client) = (decoded, self.repository.store().client());
        if let Some(key) = key
            && client.describe_key(key).await?.is_some_and(|stored| stored.committed)
        {
            return Ok(());
        }
        let mut entity = self.repository.load(id).await?;
        let (id, queues) = (id.clone(), self.queues.clone());
        let mut step = Step { id, queues, events: Vec::new(), messages: Vec::new() };
        entity.state().react(input, &mut step)?;
        if step.events.is_empty() && !step.messages.is_empty() {
            let stream = entity.stream();
            let problem = format!("a step of {stream:?} sends messages without recording an event");
            return Err(Error::Invalid(problem));
        }
        // The key of an ignored reply is stored too, or its repeat could act on a later state.
        if step.events.is_empty() && key.is_none() {
            return Ok(());
        }
        for event in &step.events {
            entity.record(event)?;
        }
        let mut unit = client.unit();
        unit.acknowledge(queue, receipt);
        if let Some(key) = key {
            unit.key(IdempotencyKey::new(key.clone()));
        }
        for (target, message) in step.messages {
            unit.send(&target, message);
        }
        self.repository.commit(entity, unit).await.map(|_| ())
    }
}

fn reject(queue: &str, error: &Error) -> Verdict {
    tracing::warn!(queue, %error, "saga input cannot be processed; rejecting it");
    Verdict::RejectBecause(Failure::new("invalid", error))
}

/// The input that a message stands for.
struct Decoded<M> {
    /// The id of the saga.
    id: String,
    input: Input<M>,
    /// For a reply, the idempotency key that it shares with its repeats.
    key: Option<String>,
}

fn decode<S: Saga>(
    queue: &str,
    received: &v1::IncomingMessage,
) -> Result<Decoded<S::Message>, Error> {
    let text = |name: &str| message::text(received, name);
    if let Some(name) = text(TIMEOUT)
        && let Some(id) = message::id(received, SAGA_ID)?
    {
        return Ok(Decoded { id, input: Input::Timeout(name), key: None });
    }
    if let Some(correlation_id) = text("kontiki.correlation-id")
        && let Some((command, rest)) = correlation_id.split_once(':')
        && let Some((command_id, id)) = rest.split_once(':')
        && !message::expects_reply(received)
    {
        let result = text("kontiki.reply-error").map_or_else(|| Ok(received.body.clone()), Err);
        let input = Input::Reply { command: command.to_owned(), result };
        let key = Some(format!("reply:{queue}:{command_id}"));
        return Ok(Decoded { id: id.to_owned(), input, key });
    }
    let decoded: S::Message = message::decode(received)?;
    let id = id_from_key(received.key.as_deref().unwrap_or_default(), |key| S::id(&decoded, key))?;
    Ok(Decoded { id, input: Input::Message(decoded), key: None })
}

/// Returns the id that `id_for` derives from a key. It must not depend on bytes that are not UTF-8,
/// or different keys could select one saga. A saga that ignores its keys accepts any.
fn id_from_key(key: &[u8], id_for: impl Fn(&str) -> String) -> Result<String, Error> {
    if let Ok(text) = str::from_utf8(key) {
        return Ok(id_for(text));
    }
    // The id depends on the invalid bytes if it changes with their replacement.
    let text = String::from_utf8_lossy(key);
    let id = id_for(&text);
    if id != id_for(&text.replace(char::REPLACEMENT_CHARACTER, "?")) {
        return Err(message::not_utf8("key", key));
    }
    Ok(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_binary_key_is_refused_only_if_it_selects_the_saga() {
        assert_eq!(id_from_key("\u{fffd}".as_bytes(), str::to_owned), Ok("\u{fffd}".to_owned()));
        assert_eq!(id_from_key(b"a\xff", |_| "7".to_owned()), Ok("7".to_owned()));
        let expected = Error::Invalid(r#"key is not UTF-8: "a\xff""#.to_owned());
        assert_eq!(id_from_key(b"a\xff", str::to_owned), Err(expected));
    }
}
