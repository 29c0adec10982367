//! The clients that wait on this node for a reply to a request. In memory only: lost if the node
//! stops.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_base::memory::{Memory, Purpose, Share};
use kontiki_base::{Code, Error, Kind};
use kontiki_lock::Mutex;
use kontiki_proto::node::PassReplyRequest;
use kontiki_records::Header;
use tokio::sync::{mpsc, oneshot};

/// A reply, as the client that sent the request receives it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReplyMessage {
    /// The reply's body.
    pub body: Bytes,
    /// The reply's headers, in order.
    pub headers: Vec<Header>,
    /// The replier's error text, if the request failed.
    pub error: Option<String>,
    /// The request's correlation id.
    pub correlation_id: String,
}

pub(super) type Token = [u8; 16];

/// Header of a dummy reply that only tests whether the requester is still waiting. Clients cannot
/// set it.
pub(super) const PROBE: &str = "kontiki.probe";
/// Maximum number of unread replies buffered for one reply address.
const MAILBOX_REPLIES_MAX: usize = 65_536;
/// Memory overhead of a buffered reply, excluding its body and headers.
const REPLY_BYTES: usize = 256;

/// The sending side of a channel that delivers any number of replies to one client.
#[derive(Debug, Clone)]
struct MailboxSender {
    replies: mpsc::Sender<(ReplyMessage, Share)>,
    memory: Arc<Memory>,
}

impl MailboxSender {
    fn put(&self, reply: ReplyMessage) -> Result<(), Error> {
        let headers: usize = reply.headers.iter().map(super::header_bytes).sum();
        let bytes = REPLY_BYTES + reply.body.len() + headers;
        let share = self.memory.try_reserve(bytes, Purpose::Request);
        let share = share.ok_or_else(|| self.memory.limit_error(bytes, Purpose::Request))?;
        self.replies.try_send((reply, share)).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => {
                Error::throttled("unread replies per caller", MAILBOX_REPLIES_MAX, 100)
            }
            mpsc::error::TrySendError::Closed(_) => no_caller(),
        })
    }
}

/// The clients waiting for replies to their requests, by reply token. Memory: about 200 bytes per
/// client, at most `broker.requests.waiting_max` clients, plus the unread replies.
#[derive(Debug)]
pub(crate) struct Callers {
    callers: Mutex<HashMap<Token, oneshot::Sender<ReplyMessage>>>,
    mailboxes: Mutex<HashMap<Token, MailboxSender>>,
    limit: usize,
}

/// A client that waits for the reply to its request. Dropping this value unregisters it.
pub(super) struct PendingCaller<'a> {
    waiting: &'a Callers,
    token: Token,
    pub(super) reply: oneshot::Receiver<ReplyMessage>,
}

impl Callers {
    pub(crate) fn new(limit: usize) -> Self {
        Self { callers: Mutex::default(), mailboxes: Mutex::default(), limit }
    }

    /// Opens a channel that receives every reply sent to the reply address `token`, until it is
    /// closed.
    pub(super) fn open(
        &self,
        token: Token,
        memory: Arc<Memory>,
    ) -> mpsc::Receiver<(ReplyMessage, Share)> {
        let (replies, receiver) = mpsc::channel(MAILBOX_REPLIES_MAX);
        let slot = MailboxSender { replies, memory };
        self.mailboxes.lock().insert(token, slot);
        receiver
    }

    pub(super) fn close(&self, token: Token) {
        self.mailboxes.lock().remove(&token);
    }

    /// # Errors
    /// The limit on waiting callers is reached.
    pub(super) fn register(
        &self,
        token: Token,
        retry_after_ms: u32,
    ) -> Result<PendingCaller<'_>, Error> {
        let (sender, reply) = oneshot::channel();
        let mut callers = self.callers.lock();
        if callers.len() >= self.limit {
            let name = "broker.requests.waiting_max";
            return Err(Error::throttled(name, self.limit, retry_after_ms));
        }
        callers.insert(token, sender);
        Ok(PendingCaller { waiting: self, token, reply })
    }

    /// Delivers a reply to the client that waits for it. Later replies are rejected, unless the
    /// client asked for multiple replies.
    ///
    /// # Errors
    /// No caller is waiting for the reply.
    pub(super) fn complete(&self, token: Token, reply: ReplyMessage) -> Result<(), Error> {
        let slot = self.mailboxes.lock().get(&token).cloned();
        if reply.headers.first().is_some_and(|header| header.name == PROBE.as_bytes()) {
            let callers = self.callers.lock();
            let waits = slot.is_some() || callers.contains_key(&token);
            return if waits { Ok(()) } else { Err(no_caller()) };
        }
        if let Some(slot) = slot {
            return slot.put(reply);
        }
        let sender = self.callers.lock().remove(&token);
        let delivered = sender.is_some_and(|sender| sender.send(reply).is_ok());
        if delivered { Ok(()) } else { Err(no_caller()) }
    }

    /// Delivers a reply that another node forwarded to the client that waits for it here.
    pub(crate) fn complete_forwarded(&self, request: PassReplyRequest) -> Result<(), Error> {
        let PassReplyRequest { token, body, headers, error } = request;
        let token = Token::try_from(token.as_ref()).map_err(|_| {
            Error::internal(format!("another node sent a token of {} bytes", token.len()))
        })?;
        let headers = headers.into_iter();
        let headers = headers.map(|one| Header { name: one.name, value: one.value }).collect();
        self.complete(token, ReplyMessage { body, headers, error, correlation_id: String::new() })
    }

    pub(crate) fn count(&self) -> usize {
        self.callers.lock().len()
    }
}

impl Drop for PendingCaller<'_> {
    fn drop(&mut self) {
        self.waiting.callers.lock().remove(&self.token);
    }
}

pub(super) fn no_caller() -> Error {
    let detail = "no caller is waiting for this reply (it timed out, disconnected or already has a \
                  reply): acknowledge the request";
    Error::new(Kind::NotFound, Code::REQUESTER_GONE, detail)
}

/// Builds the request that forwards a reply to another node.
pub(super) fn forward_request(token: Token, reply: ReplyMessage) -> PassReplyRequest {
    let ReplyMessage { body, headers, error, .. } = reply;
    let header =
        |one: Header| kontiki_proto::node::ReplyHeader { name: one.name, value: one.value };
    PassReplyRequest {
        token: Bytes::copy_from_slice(&token),
        body,
        headers: headers.into_iter().map(header).collect(),
        error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: Token = [7; 16];

    fn sample_reply() -> ReplyMessage {
        let headers = vec![Header::new("color", "red"), Header { name: "x".into(), value: None }];
        ReplyMessage { body: "done".into(), headers, ..ReplyMessage::default() }
    }

    #[tokio::test]
    async fn the_first_reply_is_delivered_and_later_ones_are_rejected() {
        let waiting = Callers::new(1);
        let mut caller = waiting.register(TOKEN, 100).expect("below the limit");
        let forwarded = forward_request(TOKEN, sample_reply());
        assert_eq!(waiting.complete_forwarded(forwarded.clone()), Ok(()));
        assert_eq!(waiting.complete_forwarded(forwarded).unwrap_err().code, Code::REQUESTER_GONE);
        assert_eq!((&mut caller.reply).await, Ok(sample_reply()));
    }

    #[test]
    fn a_dropped_caller_frees_its_slot_and_gets_no_reply() {
        let waiting = Callers::new(1);
        let caller = waiting.register(TOKEN, 250).expect("below the limit");
        let error = waiting.register([8; 16], 250).err().expect("the limit is reached");
        assert_eq!((error.kind, error.retry_after_ms), (Kind::Throttled, 250));
        assert!(error.detail.contains("broker.requests.waiting_max = 1"), "{error}");
        drop(caller);
        let error = waiting.complete(TOKEN, sample_reply()).unwrap_err();
        assert_eq!((error.kind, error.code), (Kind::NotFound, Code::REQUESTER_GONE));
        assert!(waiting.register([8; 16], 250).is_ok());
    }

    #[test]
    fn a_token_of_the_wrong_length_is_an_internal_error() {
        let short = PassReplyRequest { token: "short".into(), ..PassReplyRequest::default() };
        assert_eq!(Callers::new(1).complete_forwarded(short).unwrap_err().kind, Kind::Internal);
    }
}
