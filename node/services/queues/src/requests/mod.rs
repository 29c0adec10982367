//! Requests that are answered: a message of a queue, and a reply that finds its way back.
//!
//! The node that is asked keeps the caller in a table (`waiting`) under a random token, and sends
//! the request as a message with an address (`address`) that names this node and the token. Any
//! node takes the reply, and passes it to the one that the address names. What waits is in memory
//! only: a caller whose node dies has to ask again.

mod address;
mod asked;
mod mailbox;
pub(crate) mod waiting;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_records::Header;
use kontiki_shards::memory::Share;
use kontiki_shards::options::bounds;
use kontiki_shards::{Code, Error, Kind};
use kontiki_storage::id::NodeId;
use tokio::time::Instant;

use crate::message::{EXPIRES_AT, Outgoing};
use crate::requests::address::Address;
use crate::requests::asked::Asked;
pub use crate::requests::mailbox::Mailbox;
pub use crate::requests::waiting::Answer;
use crate::send::Send;
use crate::state::Queues;

/// The header of a request that says where its reply goes.
pub const REPLY_TO: &str = "kontiki.reply-to";
/// The header of a request, and of a reply in a queue, that says which request it is.
pub const CORRELATION_ID: &str = "kontiki.correlation-id";
/// The header of a reply in a queue that says why the request could not be done.
pub const REPLY_ERROR: &str = "kontiki.reply-error";

/// Something to be done and answered.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// The queue of those who do it.
    pub queue: String,
    /// The message. How long it lives, and the nodes' own headers, are set here.
    pub message: Outgoing,
    /// How long the reply is waited for.
    pub timeout: Duration,
    /// What it takes of the node's memory until the message is stored.
    pub room: Option<Arc<Share>>,
}

/// A reply to a request.
#[derive(Debug, Clone, Default)]
pub struct Reply {
    /// What the request's header [`REPLY_TO`] says, or `queue:` and a name.
    pub reply_to: String,
    /// Its body.
    pub body: Bytes,
    /// Its headers, in order.
    pub headers: Vec<Header>,
    /// Why it could not be done.
    pub error: Option<String>,
    /// Of the request; only used where the reply goes to a queue.
    pub correlation_id: String,
}

impl Queues {
    /// Sends a request to a queue, and waits for its reply.
    ///
    /// # Errors
    /// As [`Broker::send`]; too many wait on this node; no reply in time.
    pub async fn request(self: &Arc<Self>, request: Request) -> Result<Answer, Error> {
        let Request { queue, mut message, timeout, mut room } = request;
        let timeout = timeout.min(Duration::from_millis(bounds::TIMEOUT_MS_MAX.into()));
        let deadline = Instant::now() + timeout;
        if self.node.is_stopping() {
            return Err(Error::stopping());
        }
        let token = self.node.random();
        let correlation_id = format!("{:032x}", u128::from_be_bytes(self.node.random()));
        let retry_after_ms = self.node.options.requests.retry_after_ms;
        let mut place = self.callers.begin(token, retry_after_ms)?;
        let address = Address::Caller { node: self.node.id, token };
        message.headers.push(Header::new(REPLY_TO, address.to_string()));
        message.headers.push(Header::new(CORRELATION_ID, correlation_id.clone()));
        let left = i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX).max(1);
        message.time_to_live_ms = Some(left);
        let (at, settings) = self.queue(&queue)?;
        if message.deduplication_id.is_empty() {
            // Two requests with the same body are two requests, whatever the queue thinks of that.
            if settings.deduplication == kontiki_state::queue::Deduplication::Content {
                message.deduplication_id.clone_from(&correlation_id);
            }
        }
        let send = Send { queue: queue.clone(), messages: vec![message], timeout };
        // Whoever gives up takes it back: nobody is to work for nobody.
        let mut asked = Asked::new(self, at, Box::pin(self.send(send)));
        // Why it isn't known whether the request was sent; that it was, where there is no reason.
        let mut unsure = None;
        let mut sent = false;
        loop {
            tokio::select! {
                biased;
                reply = &mut place.reply => {
                    let reply = reply.map_err(|_| Error::internal("a caller was forgotten"))?;
                    asked.leave();
                    return Ok(Answer { correlation_id, ..reply });
                }
                done = asked.sent(), if !sent => {
                    sent = true;
                    drop(room.take());
                    match done {
                        Ok(()) => {}
                        // It may have been: then there will be a reply.
                        Err(error) if error.kind == Kind::Unknown => unsure = Some(error),
                        Err(error) => return Err(error),
                    }
                }
                () = tokio::time::sleep_until(deadline) => {
                    asked.leave();
                    return Err(unsure.unwrap_or_else(|| no_reply(&queue, timeout, sent)));
                }
                () = self.node.stopped() => return Err(abandoned(&queue)),
            }
        }
    }

    /// Takes a reply to wherever it is waited for.
    ///
    /// # Errors
    /// An address that is none, nobody who waits any more, a node that can't be reached, and what
    /// sending to a queue fails with.
    pub async fn reply(self: &Arc<Self>, reply: Reply) -> Result<(), Error> {
        let Reply { reply_to, body, headers, error, correlation_id } = reply;
        let address = Address::parse(&reply_to)?;
        check_length("error", error.as_deref(), bounds::REPLY_ERROR_BYTES_MAX)?;
        let id = Some(correlation_id.as_str());
        check_length("correlation_id", id, bounds::CORRELATION_ID_BYTES_MAX)?;
        let bytes = body.len() + headers.iter().map(header_bytes).sum::<usize>();
        if bytes > bounds::REPLY_BYTES_MAX {
            let expected = format!("at most {} for body and headers", bounds::REPLY_BYTES_MAX);
            return Err(Error::invalid("the size of the reply", bytes, &expected));
        }
        match address {
            Address::Caller { node, token } => {
                let _share = self.node.take_write(bytes)?;
                let answer = Answer { body, headers, error, correlation_id: String::new() };
                self.answer(node, token, answer).await
            }
            Address::Queue(queue) => {
                let mut headers = headers;
                if !correlation_id.is_empty() {
                    headers.push(Header::new(CORRELATION_ID, correlation_id));
                }
                if let Some(error) = error {
                    headers.push(Header::new(REPLY_ERROR, error));
                }
                let message = Outgoing { body, headers, ..Outgoing::default() };
                let timeout = Duration::from_millis(bounds::TIMEOUT_MS_DEFAULT.into());
                let messages = vec![message];
                let sent = self.send(Send { queue, messages, timeout }).await;
                sent.map(|_| ()).map_err(|error| error.about("reply_to"))
            }
        }
    }
}

impl Queues {
    async fn answer(&self, node: NodeId, token: [u8; 16], answer: Answer) -> Result<(), Error> {
        if node == self.node.id {
            return self.callers.complete(token, answer);
        }
        // A node that has left took its callers with it.
        let mut peer = self.node.router.peer(node).ok_or_else(waiting::nobody_waits)?;
        let within = Duration::from_millis(self.node.options.route.timeout_ms);
        let mut request = tonic::Request::new(waiting::pass_on(token, answer));
        request.set_timeout(within);
        let passed = tokio::time::timeout(within, peer.pass_reply(request)).await;
        let why = match passed {
            Ok(Ok(passed)) => {
                let failure = passed.into_inner().failure;
                return failure.map_or(Ok(()), |failure| Err(failure.into()));
            }
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => "no answer in time".to_owned(),
        };
        let detail = format!(
            "node {node}, where the caller waits, can't be reached ({why}); it can't be told \
             whether it has the reply: reply again, which does no harm"
        );
        Err(Error::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail))
    }
}

/// Until when the caller of a request waits, in milliseconds since 1970; `None`: it is none.
pub(crate) fn waits_until(headers: &[Header]) -> Option<i64> {
    let text = |name: &str| {
        let header = headers.iter().rev().find(|header| header.name == name.as_bytes())?;
        std::str::from_utf8(header.value.as_deref()?).ok()
    };
    match Address::parse(text(REPLY_TO)?) {
        Ok(Address::Caller { .. }) => text(EXPIRES_AT)?.parse().ok(),
        Ok(Address::Queue(_)) | Err(_) => None,
    }
}

fn header_bytes(header: &Header) -> usize {
    header.name.len() + header.value.as_ref().map_or(0, Bytes::len)
}

fn check_length(field: &str, text: Option<&str>, limit: usize) -> Result<(), Error> {
    match text.map(str::len).filter(|length| *length > limit) {
        None => Ok(()),
        Some(length) => {
            let expected = format!("at most {limit} bytes");
            Err(Error::invalid(field, format!("{length} bytes"), &expected))
        }
    }
}

fn no_reply(queue: &str, timeout: Duration, sent: bool) -> Error {
    let ms = timeout.as_millis();
    if !sent {
        return Error::outcome_unknown(&format!("queue {queue}"));
    }
    let detail = format!(
        "queue {queue} has the request, and nobody replied within {ms} ms; it is delivered to \
         nobody any more, but may have been worked on: see whether somebody receives from the \
         queue, or wait for longer"
    );
    Error::new(Kind::Unknown, Code::NO_REPLY, detail)
}

fn abandoned(queue: &str) -> Error {
    let detail = format!(
        "this node is stopping, and a reply would come to it; the request to queue {queue} may be \
         worked on now, later or never: ask again through another node"
    );
    Error::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail)
}
