//! Request/reply messaging over queues, for both requesters and responders.

use std::time::Duration;

use bytes::Bytes;
use kontiki_proto::v1;
use v1::requests_client::methods;

use crate::client::RetryPolicy;
use crate::{Client, Error};

/// The two accepted names of the reply address header, and of the correlation id header. Nodes set
/// the `kontiki.` name; applications may set the other.
const REPLY_TO: [&str; 2] = ["kontiki.reply-to", "reply-to"];
const CORRELATION_ID: [&str; 2] = ["kontiki.correlation-id", "correlation-id"];
/// Reply timeout of a request that specifies none.
const TIMEOUT_MS_DEFAULT: u32 = 30_000;
/// Extra time beyond the reply timeout, so that the node can report the timeout itself.
const TIMEOUT_GRACE: Duration = Duration::from_secs(2);

/// The reply to a request message.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Response {
    /// The body of the reply.
    pub body: Bytes,
    /// The headers, in order. Names that begin with "kontiki." are reserved for the nodes.
    pub headers: Vec<v1::Header>,
    /// The reason why the request failed, at most 1,024 bytes, or `None` on success.
    pub error: Option<String>,
}

impl Response {
    /// Creates a successful reply with the given body.
    #[must_use]
    pub fn new(body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..Self::default() }
    }

    /// Creates an error reply with the given reason.
    #[must_use]
    pub fn failed(reason: impl Into<String>) -> Self {
        Self { error: Some(reason.into()), ..Self::default() }
    }
}

/// The reply address and correlation id of a request message.
#[derive(Debug, Clone)]
pub(crate) struct ReplyAddress {
    reply_to: String,
    correlation_id: String,
}

impl ReplyAddress {
    /// Reads the address from a message's headers. Returns `None` if the message expects no reply.
    pub(crate) fn from_message(message: &v1::IncomingMessage) -> Option<Self> {
        let header = |names: [&str; 2]| {
            let named = |name| message.headers.iter().find(|header| header.name == name);
            let value = names.into_iter().find_map(named)?.value.as_ref()?;
            Some(String::from_utf8_lossy(value).into_owned())
        };
        let reply_to = header(REPLY_TO)?;
        Some(Self { reply_to, correlation_id: header(CORRELATION_ID).unwrap_or_default() })
    }

    pub(crate) fn request(&self, response: Response) -> v1::ReplyRequest {
        let Response { body, headers, error } = response;
        v1::ReplyRequest {
            reply_to: self.reply_to.clone(),
            body,
            headers,
            error,
            correlation_id: self.correlation_id.clone(),
        }
    }
}

impl Client {
    /// Sends a request to a queue and waits for the reply. If the responder reports a failure, the
    /// `error` field of the response is set.
    ///
    /// # Errors
    /// Returns the node's error if the request is rejected, and UNAVAILABLE if no node can enqueue
    /// it within `retry_timeout_ms`. Returns UNKNOWN if no reply arrives in time or the node that
    /// waits for it fails: the request may have been processed, and is not retried.
    pub async fn request(&self, request: v1::RequestRequest) -> Result<v1::RequestResponse, Error> {
        let timeout_ms =
            if request.timeout_ms == 0 { TIMEOUT_MS_DEFAULT } else { request.timeout_ms };
        let timeout = Duration::from_millis(timeout_ms.into()) + TIMEOUT_GRACE;
        let queue = request.queue.clone();
        let call = self.call(RetryPolicy::IfNoEffect).near(&queue).timeout(timeout);
        call.unary(methods::request, request).await
    }

    /// Sends a reply to the address taken from a request's headers.
    ///
    /// # Errors
    /// Returns NOT_FOUND if the requester is no longer waiting, and INVALID if the address is
    /// malformed. Returns UNKNOWN if the reply may not have been delivered; retrying is safe.
    pub async fn reply(&self, reply: v1::ReplyRequest) -> Result<v1::ReplyResponse, Error> {
        self.call(RetryPolicy::IfNoEffect).unary(methods::reply, reply).await
    }

    /// Replies to a received message.
    ///
    /// The reply goes to the address in the header "kontiki.reply-to", or else in "reply-to"
    /// ("queue:" followed by a queue name). The correlation id is taken from the header
    /// "kontiki.correlation-id" or "correlation-id".
    ///
    /// # Errors
    /// Returns INVALID if the message has no reply address. Other errors are the same as for
    /// [`Client::reply`].
    pub async fn respond(
        &self,
        message: &v1::IncomingMessage,
        response: Response,
    ) -> Result<(), Error> {
        let address = ReplyAddress::from_message(message).ok_or_else(|| {
            Error::invalid(
                "message has no kontiki.reply-to or reply-to header: acknowledge it \
                            instead of replying",
            )
        })?;
        self.reply(address.request(response)).await.map(|_| ())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(headers: &[(&str, &str)]) -> v1::IncomingMessage {
        let header = |(name, value): &(&str, &str)| v1::Header {
            name: (*name).to_owned(),
            value: Some((*value).to_owned().into()),
        };
        let headers = headers.iter().map(header).collect();
        v1::IncomingMessage { headers, ..Default::default() }
    }

    #[test]
    fn reserved_reply_header_takes_precedence_over_the_plain_one() {
        let plain = [("reply-to", "queue:answers"), ("correlation-id", "17")];
        let address =
            ReplyAddress::from_message(&message(&plain)).expect("the message has a reply address");
        let reply = address.request(Response::failed("no"));
        assert_eq!(
            (reply.reply_to.as_str(), reply.correlation_id.as_str()),
            ("queue:answers", "17")
        );
        assert_eq!(reply.error.as_deref(), Some("no"));
        let both = [plain[0], plain[1], ("kontiki.reply-to", "node:1:ab")];
        let address =
            ReplyAddress::from_message(&message(&both)).expect("the message has a reply address");
        assert_eq!(address.request(Response::new("x")).reply_to, "node:1:ab");
        assert!(ReplyAddress::from_message(&message(&[("correlation-id", "17")])).is_none());
    }
}
