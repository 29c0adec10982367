//! The command handler. It commits a command's events and idempotency key in one unit of work, and
//! replies afterwards. The unit also acknowledges the command, unless the reply goes to a queue.

use std::sync::Arc;

use kontiki_client::events::{Read, Selection};
use kontiki_client::transactions::{IdempotencyKey, WriteResult};
use kontiki_client::{Response, Verdict, WorkerOptions, v1};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::repository::Retries;
use crate::{Aggregate, Error, Repository, json, message};

/// An enum of the commands for one type of aggregate.
pub trait Command: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The aggregate that the commands change.
    type Aggregate: Aggregate;

    /// Returns the id of the aggregate.
    fn aggregate_id(&self) -> &str;

    /// Returns the events that the command causes in this state. It is called again after a
    /// conflict, so it must have no effects.
    ///
    /// # Errors
    /// Returns the reason for rejecting the command, of which 1,024 bytes are kept.
    fn decide(
        &self,
        state: &Self::Aggregate,
    ) -> Result<Vec<<Self::Aggregate as Aggregate>::Event>, String>;
}

/// The reply to an accepted command.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Receipt {
    /// The aggregate's version after the command.
    pub version: u64,
    /// The position of the aggregate's last event at that version, for
    /// [`ReadModel::after`](crate::ReadModel::after).
    pub position: u64,
}

/// The result that is stored with a command's key. It has no position, which is known only after
/// the commit.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Decision {
    Rejected { error: String },
    Accepted { stream: String, version: u64 },
}

/// Handles the commands in a queue until `stop` becomes true or its sender is dropped.
///
/// A command with a `command-id` header takes effect once for as long as its idempotency key is
/// kept, by default 24 hours. A repeat gets the first reply, even if that was a rejection. A
/// malformed command gets an error reply, or is dead-lettered if it has no reply address. A
/// command is released as failed if its aggregate cannot be loaded, or if its type is unknown and
/// no caller waits for the reply.
///
/// A command with an id and a `queue:` reply address is acknowledged after its reply is stored, so
/// the reply may be stored more than once.
///
/// # Errors
/// Same as [`Client::work`](kontiki_client::Client::work).
pub async fn serve_commands<C: Command>(
    repository: &Repository<C::Aggregate>,
    queue: &str,
    options: WorkerOptions,
    stop: watch::Receiver<bool>,
) -> Result<(), Error> {
    let handler =
        Arc::new(Handler::<C> { repository: repository.clone(), queue: queue.to_owned() });
    // The worker's own acknowledgement has no effect after that of a unit.
    let work = move |message: v1::IncomingMessage| Arc::clone(&handler).handle(message);
    Box::pin(repository.store().client().work(queue, options, stop, work)).await?;
    Ok(())
}

struct Handler<C: Command> {
    repository: Repository<C::Aggregate>,
    queue: String,
}

impl<C: Command> Handler<C> {
    async fn handle(self: Arc<Self>, message: v1::IncomingMessage) -> Verdict {
        match Box::pin(self.respond(&message)).await {
            Ok(response) if message::expects_reply(&message) => Verdict::Reply(response),
            Ok(response) => {
                if let Some(reason) = response.error {
                    let (queue, id) = (&self.queue, &message.message_id);
                    tracing::warn!(%queue, %id, ?reason, "command was rejected");
                }
                Verdict::Acknowledge
            }
            Err(error @ Error::UnknownType(_)) if message::has_caller(&message) => {
                message::refuse(&message, &error)
            }
            Err(error) if is_permanent(&error) => message::refuse(&message, &error),
            Err(error) => message::retry(&message, &error),
        }
    }

    async fn respond(&self, message: &v1::IncomingMessage) -> Result<Response, Error> {
        let id = message::id(message, message::COMMAND_ID)?.filter(|id| !id.is_empty());
        let key = id.map(|id| format!("command:{}:{id}", self.queue));
        let mut retries = Retries::default();
        loop {
            if let Some(key) = &key
                && let Some(stored) = self.repository.store().client().describe_key(key).await?
                && stored.committed
            {
                return self.reply(json::decode(key, &stored.result)?, None).await;
            }
            let command: C = message::decode(message)?;
            match Box::pin(self.execute(&command, key.as_deref(), message)).await {
                Ok((decision, position)) => return self.reply(decision, position).await,
                Err(error) => retries.wait(error).await?,
            }
        }
    }

    /// Decides and commits once. Returns the decision that counts, and its position if known.
    async fn execute(
        &self,
        command: &C,
        key: Option<&str>,
        message: &v1::IncomingMessage,
    ) -> Result<(Decision, Option<u64>), Error> {
        let mut entity = self.repository.load(command.aggregate_id()).await?;
        let decision = match command.decide(entity.state()) {
            Ok(events) => {
                for event in &events {
                    // The handler is at fault, so the command stays unless a caller can repeat it.
                    entity.record(event).map_err(|error| match message::has_caller(message) {
                        true => error,
                        false => Error::UndecodableEvent(error.to_string()),
                    })?;
                }
                Decision::Accepted { stream: entity.stream.clone(), version: entity.next_version() }
            }
            Err(reason) => Decision::Rejected { error: message::reason(&reason) },
        };
        let mut unit = self.repository.store().client().unit();
        // A waiting caller repeats a command whose reply is lost. For a reply queue, only the
        // redelivery does. The unit cannot send the reply, which has reserved headers.
        let is_queue = message::reply_address(message).is_some_and(|to| to.starts_with("queue:"));
        if key.is_none() || !is_queue {
            unit.acknowledge(&self.queue, &message.receipt);
        }
        if let Some(key) = key {
            unit.key(IdempotencyKey::new(key).result(json::encode(&decision)?));
        }
        let outcome = self.repository.commit(entity, unit).await?;
        // An empty result means that an earlier attempt of this unit has stored its events.
        if let Some(stored) = outcome.duplicate.filter(|stored| !stored.is_empty()) {
            return Ok((json::decode(key.unwrap_or_default(), &stored)?, None));
        }
        let position = outcome.results.iter().find_map(|result| {
            let WriteResult::Appended { position, .. } = result else { return None };
            Some(*position)
        });
        Ok((decision, position))
    }

    async fn reply(&self, decision: Decision, position: Option<u64>) -> Result<Response, Error> {
        let (stream, version) = match decision {
            Decision::Rejected { error } => return Ok(Response::failed(error)),
            Decision::Accepted { stream, version } => (stream, version),
        };
        let position = match position {
            Some(position) => position,
            None => self.position_of(stream, version).await?,
        };
        Ok(Response::new(json::encode(&Receipt { version, position })?))
    }

    /// Returns the position of the event that brought a stream to `version`. If that event is
    /// deleted, a later position serves equally well for reading one's own write.
    async fn position_of(&self, stream: String, version: u64) -> Result<u64, Error> {
        let Some(revision) = version.checked_sub(1) else { return Ok(0) };
        let store = self.repository.store();
        let read = Read::new(Selection::stream(stream.clone())).start(revision).end(revision);
        let event = store.read(read).await.ok().and_then(|mut page| page.events.pop());
        match event {
            Some(event) => Ok(event.position),
            None => Ok(store.describe_stream(&stream).await?.position),
        }
    }
}

/// Whether every delivery of the command would fail in the same way.
fn is_permanent(error: &Error) -> bool {
    matches!(error, Error::Invalid(_)) || error.is_refused()
}
