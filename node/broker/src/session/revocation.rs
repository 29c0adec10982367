//! Revocation for waiting calls: they deliver nothing once the client loses its login or access.

use std::pin::{Pin, pin};

use kontiki_access::{Client, Kind, Right};
use kontiki_queues::requests::{Answer, Request};
use kontiki_queues::{Action, Message, Receive, Settle, Settled};
use kontiki_shards::{Code, Error, Kind as ErrorKind};

use crate::counts::Verb;
use crate::session::{Protocol, Session};

impl Session {
    /// Releases messages that a gateway holds for this client. No permission or limit is checked: a
    /// client that has lost access must not keep messages from others. The receipts must therefore
    /// never come from the client.
    ///
    /// # Errors
    /// The queue does not exist, or the number of receipts is out of range.
    pub async fn give_back(
        &self,
        queue: &str,
        settlements: Vec<Settle>,
    ) -> Result<Vec<Result<Settled, Error>>, Error> {
        let done = self.rooms.queues.settle(queue, settlements).await;
        self.caller.all_done(Verb::Settle, done)
    }

    /// Releases messages that were leased but never delivered, without counting an attempt.
    pub async fn return_undelivered(&self, queue: &str, messages: Vec<Message>) {
        if messages.is_empty() {
            return;
        }
        let returned =
            |it: Message| Settle { receipt: it.receipt, action: Action::Return, said: None };
        let settlements = messages.into_iter().map(returned).collect();
        if let Err(error) = self.give_back(queue, settlements).await {
            tracing::debug!(%error, "release failed; undelivered messages return on lease expiry");
        }
    }

    /// Receives messages, unless the client loses access first.
    pub(super) async fn receive_while_permitted(
        &self,
        receive: Receive,
    ) -> Result<Vec<Message>, Error> {
        let queue = receive.queue.clone();
        let permits = |client: &Client| client.allowed(Right::Read, Kind::Queue, &queue);
        let messages = tokio::select! {
            biased;
            received = self.rooms.queues.receive(receive) => received?,
            () = self.access_lost(&permits) => return Err(Error::rights_changed()),
        };
        let refusal = match self.caller.client.require_current_rights() {
            Ok(()) if self.has_access(&permits) => return Ok(messages),
            Ok(()) => Error::rights_changed(),
            Err(error) => error,
        };
        Box::pin(self.return_undelivered(&queue, messages)).await;
        Err(refusal)
    }

    /// Sends a request and waits for its reply, unless the client loses access first.
    pub(super) async fn request_while_permitted(&self, request: Request) -> Result<Answer, Error> {
        let queue = request.queue.clone();
        let permits = |client: &Client| client.allowed(Right::Write, Kind::Queue, &queue);
        let answered = pin!(self.rooms.queues.request(request));
        self.while_permitted(permits, answered).await.map_err(|error| {
            if error.code != Code::RIGHTS_CHANGED {
                return error;
            }
            // Not retryable: the request may have been stored.
            let detail = format!("access to queue {queue:?} ended before the reply arrived");
            Error::new(ErrorKind::Unknown, Code::RIGHTS_CHANGED, detail)
        })
    }

    /// Awaits `work`, unless the client first loses its login, or its permissions change and
    /// `permits` rejects the new ones. The error is retryable: the client may have a new token.
    pub(super) async fn while_permitted<T>(
        &self,
        permits: impl Fn(&Client) -> bool,
        work: Pin<&mut impl Future<Output = Result<T, Error>>>,
    ) -> Result<T, Error> {
        tokio::select! {
            biased;
            done = work => match self.has_access(&permits) {
                true => done,
                false => Err(Error::rights_changed()),
            },
            () = self.access_lost(&permits) => Err(Error::rights_changed()),
        }
    }

    /// Whether the gateway handles revocation itself. AMQP can renew a login while consumers wait.
    fn is_watched_by_gateway(&self) -> bool {
        self.caller.protocol == Protocol::Amqp
    }

    fn has_access(&self, permits: &impl Fn(&Client) -> bool) -> bool {
        let client = &self.caller.client;
        self.is_watched_by_gateway()
            || client.is_current()
            || client.refreshed().is_ok_and(|client| permits(&client))
    }

    async fn access_lost(&self, permits: &impl Fn(&Client) -> bool) {
        if self.is_watched_by_gateway() {
            return std::future::pending().await;
        }
        self.caller.client.changed().await;
        let mut refreshed = self.caller.client.refreshed().ok();
        while let Some(client) = refreshed.filter(permits) {
            client.changed().await;
            refreshed = client.refreshed().ok();
        }
    }
}
