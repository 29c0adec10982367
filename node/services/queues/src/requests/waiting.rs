//! The callers that wait on this node for a reply. In memory only: lost if the node stops.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kontiki_proto::node::PassReplyRequest;
use kontiki_records::Header;
use kontiki_shards::memory::{Memory, Purpose, Share};
use kontiki_shards::{Code, Error, Kind};
use tokio::sync::{mpsc, oneshot};

/// A reply as its caller receives it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Answer {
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

/// Header of a probe, which only checks whether a caller is waiting. Clients cannot set it.
pub(super) const PROBE: &str = "kontiki.probe";
/// Maximum number of unread replies in one mailbox.
const MAILBOX_REPLIES_MAX: usize = 65_536;
/// Memory overhead of a reply in a mailbox, excluding its body and headers.
const REPLY_BYTES: usize = 256;

/// The sending side of a mailbox.
#[derive(Debug, Clone)]
struct Slot {
    replies: mpsc::Sender<(Answer, Share)>,
    memory: Arc<Memory>,
}

impl Slot {
    fn put(&self, answer: Answer) -> Result<(), Error> {
        let headers: usize = answer.headers.iter().map(super::header_bytes).sum();
        let bytes = REPLY_BYTES + answer.body.len() + headers;
        let share = self.memory.take(bytes, Purpose::Open);
        let share = share.ok_or_else(|| self.memory.refusal(bytes, Purpose::Open))?;
        self.replies.try_send((answer, share)).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => {
                Error::throttled("unread replies per caller", MAILBOX_REPLIES_MAX, 100)
            }
            mpsc::error::TrySendError::Closed(_) => nobody_waits(),
        })
    }
}

/// Waiting callers and mailboxes, by token. Memory: about 200 bytes per caller, at most
/// `broker.requests.waiting_max` callers, plus each reply until its caller takes it.
#[derive(Debug)]
pub(crate) struct Callers {
    callers: Mutex<HashMap<Token, oneshot::Sender<Answer>>>,
    mailboxes: Mutex<HashMap<Token, Slot>>,
    limit: usize,
}

/// A registered caller. Dropping it removes the registration.
pub(super) struct Place<'a> {
    waiting: &'a Callers,
    token: Token,
    pub(super) reply: oneshot::Receiver<Answer>,
}

impl Callers {
    pub(crate) fn new(limit: usize) -> Self {
        Self { callers: Mutex::default(), mailboxes: Mutex::default(), limit }
    }

    /// Opens a mailbox that accepts any number of replies for a token until it is closed.
    pub(super) fn open(
        &self,
        token: Token,
        memory: Arc<Memory>,
    ) -> mpsc::Receiver<(Answer, Share)> {
        let (replies, receiver) = mpsc::channel(MAILBOX_REPLIES_MAX);
        let slot = Slot { replies, memory };
        self.mailboxes.lock().expect("nothing panics under this lock").insert(token, slot);
        receiver
    }

    pub(super) fn close(&self, token: Token) {
        self.mailboxes.lock().expect("nothing panics under this lock").remove(&token);
    }

    /// # Errors
    /// The limit on waiting callers is reached.
    pub(super) fn begin(&self, token: Token, retry_after_ms: u32) -> Result<Place<'_>, Error> {
        let (sender, reply) = oneshot::channel();
        let mut callers = self.callers.lock().expect("nothing panics under this lock");
        if callers.len() >= self.limit {
            let name = "broker.requests.waiting_max";
            return Err(Error::throttled(name, self.limit, retry_after_ms));
        }
        callers.insert(token, sender);
        Ok(Place { waiting: self, token, reply })
    }

    /// Delivers a reply to its caller. Only the first reply is accepted, except by a mailbox.
    ///
    /// # Errors
    /// No caller is waiting for the reply.
    pub(super) fn complete(&self, token: Token, answer: Answer) -> Result<(), Error> {
        let slot =
            self.mailboxes.lock().expect("nothing panics under this lock").get(&token).cloned();
        if answer.headers.first().is_some_and(|header| header.name == PROBE.as_bytes()) {
            let callers = self.callers.lock().expect("nothing panics under this lock");
            let waits = slot.is_some() || callers.contains_key(&token);
            return if waits { Ok(()) } else { Err(nobody_waits()) };
        }
        if let Some(slot) = slot {
            return slot.put(answer);
        }
        let sender = self.callers.lock().expect("nothing panics under this lock").remove(&token);
        let handed = sender.is_some_and(|sender| sender.send(answer).is_ok());
        if handed { Ok(()) } else { Err(nobody_waits()) }
    }

    /// Delivers a reply that another node forwarded.
    pub(crate) fn take_over(&self, request: PassReplyRequest) -> Result<(), Error> {
        let PassReplyRequest { token, body, headers, error } = request;
        let token = Token::try_from(token.as_ref()).map_err(|_| {
            Error::internal(format!("another node sent a token of {} bytes", token.len()))
        })?;
        let headers = headers.into_iter();
        let headers = headers.map(|one| Header { name: one.name, value: one.value }).collect();
        self.complete(token, Answer { body, headers, error, correlation_id: String::new() })
    }

    pub(crate) fn count(&self) -> usize {
        self.callers.lock().expect("nothing panics under this lock").len()
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.waiting.callers.lock().expect("nothing panics under this lock").remove(&self.token);
    }
}

pub(super) fn nobody_waits() -> Error {
    let detail = "no caller is waiting for this reply (it timed out, disconnected or already has a \
                  reply): acknowledge the request";
    Error::new(Kind::NotFound, Code::NOBODY_WAITS, detail)
}

/// Builds the request that forwards a reply to another node.
pub(super) fn pass_on(token: Token, answer: Answer) -> PassReplyRequest {
    let Answer { body, headers, error, .. } = answer;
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

    fn answer() -> Answer {
        let headers = vec![Header::new("color", "red"), Header { name: "x".into(), value: None }];
        Answer { body: "done".into(), headers, ..Answer::default() }
    }

    #[tokio::test]
    async fn the_first_reply_counts_and_later_ones_are_told_so() {
        let waiting = Callers::new(1);
        let mut place = waiting.begin(TOKEN, 100).expect("below the limit");
        let passed = pass_on(TOKEN, answer());
        assert_eq!(waiting.take_over(passed.clone()), Ok(()));
        assert_eq!(waiting.take_over(passed).unwrap_err().code, Code::NOBODY_WAITS);
        assert_eq!((&mut place.reply).await, Ok(answer()));
    }

    #[test]
    fn whoever_goes_makes_room_and_is_not_waited_for() {
        let waiting = Callers::new(1);
        let place = waiting.begin(TOKEN, 250).expect("below the limit");
        let error = waiting.begin([8; 16], 250).err().expect("the limit is reached");
        assert_eq!((error.kind, error.retry_after_ms), (Kind::Throttled, 250));
        assert!(error.detail.contains("broker.requests.waiting_max = 1"), "{error}");
        drop(place);
        let error = waiting.complete(TOKEN, answer()).unwrap_err();
        assert_eq!((error.kind, error.code), (Kind::NotFound, Code::NOBODY_WAITS));
        assert!(waiting.begin([8; 16], 250).is_ok());
    }

    #[test]
    fn a_token_of_another_length_is_a_fault() {
        let short = PassReplyRequest { token: "short".into(), ..PassReplyRequest::default() };
        assert_eq!(Callers::new(1).take_over(short).unwrap_err().kind, Kind::Internal);
    }
}
