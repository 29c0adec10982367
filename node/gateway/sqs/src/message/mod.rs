//! A message as clients of SQS see it, and as it is stored for all protocols.
//!
//! * `attributes`: message attributes are headers
//! * `trace`: `AWSTraceHeader` is `traceparent`
//! * `handle`: receipt handles
//! * `notification`: the JSON that SNS puts around a message

pub(crate) mod attributes;
pub(crate) mod handle;
pub(crate) mod notification;
pub(crate) mod trace;

use bytes::Bytes;
use kontiki_broker::queues::{Header, ID_BYTES_MAX};
use ring::digest;

use crate::fault::{Code, Fault};
use crate::wire::Input;
use crate::wire::text::{as_xml_text, hex, is_xml_char};

/// The header with the user who has sent a message.
pub(crate) const SENDER: &str = "kontiki.sqs.sender";

/// The last header of a name, if it is text.
pub(crate) fn header<'a>(headers: &'a [Header], name: &str) -> Option<&'a str> {
    let found = headers.iter().rev().find(|header| header.name == name)?;
    str::from_utf8(found.value.as_deref()?).ok()
}

/// The body of a message that is sent or published.
pub(crate) fn body<'a>(input: Input<'a>, parameter: &str) -> Result<&'a Bytes, Fault> {
    let body = input.bytes(parameter)?.filter(|body| !body.is_empty());
    let body = body.ok_or_else(|| Fault::missing(parameter))?;
    if as_xml_text(body).is_some() {
        return Ok(body);
    }
    let first = String::from_utf8_lossy(body).chars().find(|it| !is_xml_char(*it));
    Err(Code::InvalidMessageContents.with(format!(
        "Invalid binary character '#x{:X}' was found in the message body, the set of allowed \
         characters is #x9 | #xA | #xD | #x20 to #xD7FF | #xE000 to #xFFFD | #x10000 to #x10FFFF",
        first.map_or(0, u32::from)
    )))
}

/// The id of a group, of a deduplication or of a receive attempt.
pub(crate) fn token<'a>(input: Input<'a>, parameter: &str) -> Result<Option<&'a str>, Fault> {
    let Some(text) = input.text(parameter)? else { return Ok(None) };
    if (1..=ID_BYTES_MAX).contains(&text.len()) && text.bytes().all(|it| it.is_ascii_graphic()) {
        return Ok(Some(text));
    }
    let reason = format!(
        "{parameter} can only include alphanumeric and punctuation characters. 1 to \
         {ID_BYTES_MAX} in length"
    );
    Err(Fault::value(parameter, text, reason))
}

/// What a queue or topic demands of the ids of its messages.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Order {
    /// `queue` or `topic`.
    pub of: &'static str,
    pub is_fifo: bool,
    pub is_content_based: bool,
}

impl Order {
    /// Checks that the ids are there that FIFO needs.
    pub(crate) fn check(self, input: Input<'_>) -> Result<(), Fault> {
        if !self.is_fifo {
            return Ok(());
        }
        input.required("MessageGroupId")?;
        if self.is_content_based || input.text("MessageDeduplicationId")?.is_some() {
            return Ok(());
        }
        Err(Fault::invalid(format!(
            "The {} should either have ContentBasedDeduplication enabled or \
             MessageDeduplicationId provided explicitly",
            self.of
        )))
    }

    /// The group and the deduplication id of a message; empty where it has none.
    pub(crate) fn ids(self, input: Input<'_>, body: &[u8]) -> Result<(String, String), Fault> {
        self.check(input)?;
        let deduplication_id = match (token(input, "MessageDeduplicationId")?, self.is_fifo) {
            (Some(id), true) => id.to_owned(),
            (Some(id), false) => return Err(self.misplaced("MessageDeduplicationId", id)),
            // Receivers are shown this id, and another sender may give it explicitly.
            (None, true) => hex(digest::digest(&digest::SHA256, body)),
            (None, false) => String::new(),
        };
        Ok((token(input, "MessageGroupId")?.unwrap_or_default().to_owned(), deduplication_id))
    }

    /// A parameter is for the other type. The grammar is that of SQS.
    pub(crate) fn misplaced(self, parameter: &str, value: &str) -> Fault {
        let of = self.of;
        let reason = format!("The request include parameter that is not valid for this {of} type");
        Fault::value(parameter, value, reason)
    }
}
