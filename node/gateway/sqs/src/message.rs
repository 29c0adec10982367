//! Conversion between SQS messages and the protocol-independent stored form.
//!
//! * `attributes`: message attributes, stored as headers
//! * `forwarding`: messages from other protocols, and messages that are sent again
//! * `trace`: `AWSTraceHeader`, mapped to `traceparent`
//! * `handle`: receipt handles
//! * `notification`: the SNS JSON envelope

pub(crate) mod attributes;
pub(crate) mod forwarding;
pub(crate) mod handle;
pub(crate) mod notification;
pub(crate) mod trace;

use bytes::Bytes;
use kontiki_broker::queues::{Header, ID_BYTES_MAX};
use ring::digest;

use crate::fault::{Code, Fault};
use crate::wire::Input;
use crate::wire::text::{as_xml_text, hex, is_xml_char};

/// The header that holds the name of the sending user.
pub(crate) const SENDER: &str = "kontiki.sqs.sender";

/// Returns the value of the last header called `name`, if it is UTF-8.
pub(crate) fn header<'a>(headers: &'a [Header], name: &str) -> Option<&'a str> {
    let found = headers.iter().rev().find(|header| header.name == name)?;
    str::from_utf8(found.value.as_deref()?).ok()
}

/// Returns the validated body of a message to send or publish.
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

/// Returns a validated message group ID, deduplication ID or receive attempt ID.
pub(crate) fn id_parameter<'a>(
    input: Input<'a>,
    parameter: &str,
) -> Result<Option<&'a str>, Fault> {
    let Some(text) = input.text(parameter)? else { return Ok(None) };
    if (1..=ID_BYTES_MAX).contains(&text.len()) && text.bytes().all(|it| it.is_ascii_graphic()) {
        return Ok(Some(text));
    }
    let reason = format!(
        "{parameter} can only include alphanumeric and punctuation characters. 1 to \
         {ID_BYTES_MAX} in length"
    );
    Err(Fault::invalid_value(parameter, text, reason))
}

/// The FIFO settings of a queue or topic, which determine the IDs that a message requires.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FifoRules {
    /// `queue` or `topic`.
    pub resource: &'static str,
    pub is_fifo: bool,
    pub is_content_based: bool,
}

impl FifoRules {
    /// Checks that the IDs required for FIFO are present.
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
            self.resource
        )))
    }

    /// Returns the message group ID and the deduplication ID; each is empty if absent.
    pub(crate) fn ids(self, input: Input<'_>, body: &[u8]) -> Result<(String, String), Fault> {
        self.check(input)?;
        let deduplication_id = match (id_parameter(input, "MessageDeduplicationId")?, self.is_fifo)
        {
            (Some(id), true) => id.to_owned(),
            (Some(id), false) => return Err(self.invalid_for_type("MessageDeduplicationId", id)),
            // Derive the deduplication ID exactly as SQS does: consumers see it, and other senders
            // may pass the same ID explicitly.
            (None, true) => hex(digest::digest(&digest::SHA256, body)),
            (None, false) => String::new(),
        };
        Ok((
            id_parameter(input, "MessageGroupId")?.unwrap_or_default().to_owned(),
            deduplication_id,
        ))
    }

    /// Creates the error for a parameter that this type of queue or topic does not accept. The
    /// error text is copied from SQS, including its grammar mistake.
    pub(crate) fn invalid_for_type(self, parameter: &str, value: &str) -> Fault {
        let resource = self.resource;
        let reason =
            format!("The request include parameter that is not valid for this {resource} type");
        Fault::invalid_value(parameter, value, reason)
    }
}
