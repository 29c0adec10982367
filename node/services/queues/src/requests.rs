//! Request/reply messaging: a request is a queue message, and its reply is routed to the caller.
//!
//! The caller's node gives each request a reply address, made of its node id and a random token.
//! Any node can accept the reply and forward it to that address. Waiting callers are tracked in
//! memory only: if their node fails, they must retry.

pub(crate) mod callers;
mod guard;
mod mailbox;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::memory::Share;
use kontiki_base::options::bounds;
use kontiki_base::{Code, Error, Kind};
use kontiki_records::Header;
use kontiki_storage::id::NodeId;
use tokio::time::Instant;

use crate::messages::address::Address;
pub use crate::messages::address::REPLY_TO;
pub(crate) use crate::messages::address::caller_deadline;
use crate::messages::message::NewMessage;
pub use crate::requests::callers::ReplyMessage;
use crate::requests::guard::RequestGuard;
pub use crate::requests::mailbox::Mailbox;
use crate::state::Queues;
use crate::writing::send::Send;

/// Header that identifies a request; also set on a reply that is sent to a queue.
pub const CORRELATION_ID: &str = "kontiki.correlation-id";
/// The header that carries the error text of a failed request, when the reply is sent to a queue.
pub const REPLY_ERROR: &str = "kontiki.reply-error";

/// A request that expects a reply.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// The queue to send the request to.
    pub queue: String,
    /// The message. Its time to live and reply headers are set by the broker.
    pub message: NewMessage,
    /// How long to wait for the reply.
    pub timeout: Duration,
    /// The request's reservation in the node's memory budget, held until the message is stored.
    pub reservation: Option<Arc<Share>>,
}

/// A reply to a request.
#[derive(Debug, Clone, Default)]
pub struct Reply {
    /// The value of the request's [`REPLY_TO`] header, or `queue:` and a queue name.
    pub reply_to: String,
    /// The body of the reply message.
    pub body: Bytes,
    /// The headers, in order.
    pub headers: Vec<Header>,
    /// The error text, if the request failed.
    pub error: Option<String>,
    /// The request's correlation id; used only if the reply goes to a queue.
    pub correlation_id: String,
}

impl Queues {
    /// Sends a request to a queue, and waits for its reply.
    ///
    /// # Errors
    /// Sending the message fails (see [`Broker::send`]), this node has too many pending requests,
    /// or no reply arrives in time.
    pub async fn request(self: &Arc<Self>, request: Request) -> Result<ReplyMessage, Error> {
        let Request { queue, mut message, timeout, mut reservation } = request;
        let timeout = timeout.min(Duration::from_millis(bounds::TIMEOUT_MS_MAX.into()));
        let deadline = Instant::now() + timeout;
        self.node.check_serving()?;
        let token = self.node.random();
        let correlation_id = format!("{:032x}", u128::from_be_bytes(self.node.random()));
        let retry_after_ms = self.node.options.requests.retry_after_ms;
        let mut caller = self.callers.register(token, retry_after_ms)?;
        let address = Address::Caller { node: self.node.id, token };
        message.headers.push(Header::new(REPLY_TO, address.to_string()));
        message.headers.push(Header::new(CORRELATION_ID, correlation_id.clone()));
        let left = i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX).max(1);
        message.time_to_live_ms = Some(left);
        let (at, settings) = self.queue(&queue)?;
        if message.deduplication_id.is_empty() {
            // Give each request its own deduplication id, so that two requests with the same body
            // are not treated as duplicates.
            if settings.deduplication == kontiki_state::queue::Deduplication::Content {
                message.deduplication_id.clone_from(&correlation_id);
            }
        }
        let send = Send { queue: queue.clone(), messages: vec![message], timeout };
        // If the caller cancels, dropping this guard withdraws the request from the queue.
        let mut guard = RequestGuard::new(self, at, Box::pin(self.send(send)));
        // Set if sending the request's message failed with an unknown outcome.
        let mut unknown = None;
        let mut sent = false;
        loop {
            tokio::select! {
                biased;
                reply = &mut caller.reply => {
                    let reply = reply.map_err(|_| Error::internal("reply channel closed"))?;
                    guard.disarm();
                    return Ok(ReplyMessage { correlation_id, ..reply });
                }
                done = guard.sent(), if !sent => {
                    sent = true;
                    drop(reservation.take());
                    match done {
                        Ok(()) => {}
                        // The message may have been stored, so a reply may still arrive.
                        Err(error) if error.kind == Kind::Unknown => unknown = Some(error),
                        Err(error) => return Err(error),
                    }
                }
                () = tokio::time::sleep_until(deadline) => {
                    guard.disarm();
                    return Err(unknown.unwrap_or_else(|| no_reply(&queue, timeout, sent)));
                }
                _ = self.node.polls_interrupted() => return Err(abandoned(&queue)),
            }
        }
    }

    /// Delivers a reply to its address.
    ///
    /// # Errors
    /// The address is invalid, the caller has stopped waiting or its node is unreachable, or
    /// sending to the reply queue fails.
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
                let _share = self.node.reserve_write(bytes)?;
                let reply_message =
                    ReplyMessage { body, headers, error, correlation_id: String::new() };
                self.message(node, token, reply_message).await
            }
            Address::Queue(queue) => {
                let mut headers = headers;
                if !correlation_id.is_empty() {
                    headers.push(Header::new(CORRELATION_ID, correlation_id));
                }
                if let Some(error) = error {
                    headers.push(Header::new(REPLY_ERROR, error));
                }
                let message = NewMessage { body, headers, ..NewMessage::default() };
                let timeout = Duration::from_millis(bounds::TIMEOUT_MS_DEFAULT.into());
                let messages = vec![message];
                let sent = self.send(Send { queue, messages, timeout }).await;
                sent.map(|_| ()).map_err(|error| error.about("reply_to"))
            }
        }
    }
}

impl Queues {
    async fn message(
        &self,
        node: NodeId,
        token: [u8; 16],
        reply_message: ReplyMessage,
    ) -> Result<(), Error> {
        if node == self.node.id {
            return self.callers.complete(token, reply_message);
        }
        // If the caller's node has left the cluster, the caller is no longer waiting.
        let mut peer = self.node.router.peer(node).ok_or_else(callers::no_caller)?;
        let timeout = Duration::from_millis(self.node.options.route.timeout_ms);
        let mut request = tonic::Request::new(callers::forward_request(token, reply_message));
        request.set_timeout(timeout);
        let forwarded = tokio::time::timeout(timeout, peer.pass_reply(request)).await;
        let cause = match forwarded {
            Ok(Ok(forwarded)) => {
                let failure = forwarded.into_inner().failure;
                return failure.map_or(Ok(()), |failure| Err(failure.into()));
            }
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => "timed out".to_owned(),
        };
        let detail = format!(
            "the caller's node {node} is unreachable ({cause}), so the reply may not have arrived: \
             it is safe to send the reply again"
        );
        Err(Error::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail))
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
        "no reply within {ms} ms to the request in queue {queue}; it has expired, but may have \
         been processed: check that the queue has consumers, or increase the timeout"
    );
    Error::new(Kind::Unknown, Code::NO_REPLY, detail)
}

fn abandoned(queue: &str) -> Error {
    let detail = format!(
        "this node is stopping or cut off, and cannot receive the reply; the request to queue \
         {queue} may or may not be processed: retry on another node"
    );
    Error::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail)
}
