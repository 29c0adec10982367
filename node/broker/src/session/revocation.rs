//! Ends long-polling calls without a result when the client loses its login or permissions.

use std::pin::{Pin, pin};

use kontiki_access::{Client, Kind, Right};
use kontiki_base::{Code, Error, Kind as ErrorKind};
use kontiki_queues::requests::{ReplyMessage, Request};
use kontiki_queues::{Action, Message, Receive, Settle, SettlementResult};

use crate::counters::Verb;
use crate::session::{Protocol, Session, spans};

impl Session {
    /// Returns messages that a gateway has leased for this client to their queue, even if the
    /// client has lost access. No permission or limit is checked, so never pass receipts that the
    /// client supplied.
    ///
    /// # Errors
    /// The queue does not exist, or the number of receipts is out of range.
    pub async fn release_held(
        &self,
        queue: &str,
        settlements: Vec<Settle>,
    ) -> Result<Vec<Result<SettlementResult, Error>>, Error> {
        let result = self.services.queues.settle(queue, settlements, None).await;
        self.caller.finish_all(Verb::Settle, result)
    }

    /// Returns those of a gateway's `receipts` whose leases have ended. Like
    /// [`release_held`](Self::release_held), it checks no permission.
    pub async fn ended_leases(
        &self,
        queue: &str,
        receipts: Vec<String>,
    ) -> Result<Vec<String>, Error> {
        self.services.queues.ended_leases(queue, receipts).await
    }

    /// Releases messages that were leased but never delivered, without counting an attempt.
    pub async fn return_undelivered(&self, queue: &str, messages: Vec<Message>) {
        if messages.is_empty() {
            return;
        }
        let returned =
            |it: Message| Settle { receipt: it.receipt, action: Action::Return, cause: None };
        let settlements = messages.into_iter().map(returned).collect();
        if let Err(error) = self.release_held(queue, settlements).await {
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
            received = self.services.queues.receive(receive) => received?,
            () = self.access_lost(&permits) => return Err(Error::permissions_changed()),
        };
        let denial = match self.caller.client.require_current_rights() {
            Ok(()) if self.has_access(&permits) => {
                spans::received(self.caller.protocol, &queue, &messages);
                return Ok(messages);
            }
            Ok(()) => Error::permissions_changed(),
            Err(error) => error,
        };
        Box::pin(self.return_undelivered(&queue, messages)).await;
        Err(denial)
    }

    /// Sends a request and waits for its reply, unless the client loses access first.
    pub(super) async fn request_while_permitted(
        &self,
        request: Request,
    ) -> Result<ReplyMessage, Error> {
        let queue = request.queue.clone();
        let permits = |client: &Client| client.allowed(Right::Write, Kind::Queue, &queue);
        let pending = pin!(self.services.queues.request(request));
        self.while_permitted(permits, pending).await.map_err(|error| {
            if error.code != Code::PERMISSIONS_CHANGED {
                return error;
            }
            // The request message may already be in the queue, so report an unknown outcome instead
            // of a retryable error.
            let detail = format!(
                "access to queue {queue:?} expired or was revoked before the reply arrived"
            );
            Error::new(ErrorKind::Unknown, Code::PERMISSIONS_CHANGED, detail)
        })
    }

    /// Awaits `work`, but fails if the client's login ends or `permits` stops returning true for
    /// it. The error is retryable, because the client may log in again with a new token.
    pub(super) async fn while_permitted<T>(
        &self,
        permits: impl Fn(&Client) -> bool,
        work: Pin<&mut impl Future<Output = Result<T, Error>>>,
    ) -> Result<T, Error> {
        tokio::select! {
            biased;
            result = work => match self.has_access(&permits) {
                true => result,
                false => Err(Error::permissions_changed()),
            },
            () = self.access_lost(&permits) => Err(Error::permissions_changed()),
        }
    }

    /// Whether the gateway, rather than the broker, cuts off a client that loses access. True for
    /// AMQP, where a client can renew its login while its consumers wait.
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
