//! Sends commands and queries as requests to the queues of their handlers.

use std::time::Duration;

use kontiki_client::events::new_id;
use kontiki_client::{Client, v1};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::message::{self, header};
use crate::{Command, Error, Receipt, fingerprint, json};

/// Maximum number of requests for one command or query, if they get no reply.
const ATTEMPTS_MAX: u32 = 3;

/// Sends commands to [`serve_commands`](crate::serve_commands).
#[derive(Debug, Clone)]
pub struct CommandBus(Bus);

/// Sends queries to [`serve_queries`](crate::serve_queries).
#[derive(Debug, Clone)]
pub struct QueryBus(Bus);

#[derive(Debug, Clone)]
struct Bus {
    client: Client,
    queue: String,
    timeout: Duration,
}

impl CommandBus {
    /// Creates a bus for a standard or FIFO queue. The message group is the aggregate's id.
    #[must_use]
    pub fn new(client: &Client, queue: &str) -> Self {
        Self(Bus::new(client, queue))
    }

    /// Sets how long each of up to three attempts waits for the reply. Default: 10 s.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self(Bus { timeout, ..self.0 })
    }

    /// Sends a command with a new id, and waits until it is committed.
    ///
    /// # Errors
    /// Same as [`CommandBus::send_with_id`].
    pub async fn send<C: Command>(&self, command: &C) -> Result<Receipt, Error> {
        self.send_with_id(&new_id(), command).await
    }

    /// Sends a command, and waits until it is committed. Any later command with this id gets the
    /// same reply and has no effect.
    ///
    /// # Errors
    /// Returns [`Error::Rejected`] with the handler's reason. After a client error that leaves the
    /// outcome unknown, send the command again with the same id. An empty id, or a command that
    /// would arrive as a different value, is [`Error::Invalid`].
    pub async fn send_with_id<C: Command>(&self, id: &str, command: &C) -> Result<Receipt, Error> {
        if id.is_empty() {
            return Err(Error::Invalid("command id is empty: give an id, or use send".to_owned()));
        }
        let (name, body) = json::encode_variant(command)?;
        // The handler reports a command that cannot be decoded at all.
        if let Ok(decoded) = json::decode_variant::<C>(&name, &body) {
            fingerprint::ensure_same(command, &decoded)?;
        }
        let mut request = self.0.encode(command, command.aggregate_id())?;
        request.headers.push(header(message::COMMAND_ID, id));
        self.0.request(request).await
    }
}

impl QueryBus {
    /// Creates a bus for a standard queue.
    #[must_use]
    pub fn new(client: &Client, queue: &str) -> Self {
        Self(Bus::new(client, queue))
    }

    /// Sets how long each of up to three attempts waits for the reply. Default: 10 s.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self(Bus { timeout, ..self.0 })
    }

    /// Sends a query, which is a variant of an enum, and returns its result.
    ///
    /// # Errors
    /// Returns [`Error::Rejected`] with the handler's error, or the client's error.
    pub async fn ask<R: DeserializeOwned>(&self, query: &impl Serialize) -> Result<R, Error> {
        let request = self.0.encode(query, "")?;
        self.0.request(request).await
    }
}

impl Bus {
    fn new(client: &Client, queue: &str) -> Self {
        Self { client: client.clone(), queue: queue.to_owned(), timeout: Duration::from_secs(10) }
    }

    fn encode(&self, value: &impl Serialize, id: &str) -> Result<v1::RequestRequest, Error> {
        let (name, body) = json::encode_variant(value)?;
        Ok(v1::RequestRequest {
            queue: self.queue.clone(),
            body,
            headers: vec![header(message::TYPE, name)],
            timeout_ms: u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX).max(1),
            group: message::group(id),
            ..Default::default()
        })
    }

    async fn request<R: DeserializeOwned>(&self, request: v1::RequestRequest) -> Result<R, Error> {
        let mut result = self.client.request(request.clone()).await;
        for _ in 1..ATTEMPTS_MAX {
            let Some(unknown) = result.as_ref().err().filter(|error| !error.surely_not_done())
            else {
                break;
            };
            tracing::debug!(queue = self.queue, error = %unknown, "no reply; retrying");
            // A later error would hide that the first attempt may have taken effect.
            if let Ok(reply) = self.client.request(request.clone()).await {
                result = Ok(reply);
            }
        }
        let reply = result?;
        match reply.error {
            Some(reason) => Err(Error::Rejected(reason)),
            None => json::decode("reply", &reply.body),
        }
    }
}
