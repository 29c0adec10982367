//! `ReceiveMessage`. A long poll waits on the queue's leader and is canceled when its future is
//! dropped.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::FutureExt as _;
use kontiki_broker::Code;
use kontiki_broker::access::policy::Sqs;
use kontiki_broker::feeds::Origin;
use kontiki_broker::headers::properties::CORRELATION_ID;
use kontiki_broker::queues::{Action, Message, Receive, Settle};
use md5::{Digest as _, Md5};

use super::{VISIBILITY_S_MAX, WAIT_S_MAX, attributes, offset, sequence_number};
use crate::call::{AuthorizedQueue, RequestContext};
use crate::fault::Fault;
use crate::message::attributes::{Attributes, ENCODING};
use crate::message::handle::ReceiptHandle;
use crate::message::{self, SENDER, header, notification, trace};
use crate::wire::text::{as_xml_text, hex};
use crate::wire::{Member, Writer};

const MESSAGES: Member = Member::new("Messages", "Message");
const NAMES: Member = Member::new("MessageAttributeNames", "MessageAttributeName");
const SYSTEM_NAMES: Member =
    Member::new("MessageSystemAttributeNames", "MessageSystemAttributeName");
/// Typical response bytes per message, excluding the body.
const MESSAGE_OVERHEAD_BYTES: usize = 320;

pub(super) async fn receive(
    call: &RequestContext<'_>,
    queue: &AuthorizedQueue<'_>,
    out: &mut Writer,
) -> Result<(), Fault> {
    let (input, settings) = (call.input, &queue.info.settings);
    let wait_s = input.number("WaitTimeSeconds", 0..=WAIT_S_MAX)?;
    let wait_ms = wait_s.unwrap_or_else(|| attributes::wait_s(&queue.info)) * 1_000;
    let lease_ms =
        input.number("VisibilityTimeout", 0..=VISIBILITY_S_MAX)?.map(attributes::lease_ms);
    let attempt =
        message::id_parameter(input, "ReceiveRequestAttemptId")?.filter(|_| settings.fifo);
    let names = input.texts(NAMES)?;
    let system_names = [input.texts(SYSTEM_NAMES)?, input.texts(attributes::NAMES)?].concat();
    let receive = Receive {
        queue: queue.info.name.clone(),
        max: input.number("MaxNumberOfMessages", 1..=10)?.unwrap_or(1),
        lease_ms,
        wait_ms,
        attempt_id: attempt.unwrap_or_default().to_owned(),
        fail_at_limit: wait_ms == 0 && !settings.fifo,
        is_sqs: true,
        ..Receive::default()
    };
    // A draining node ends the receive itself, after the time for a response that is on its way.
    let is_draining = || call.session.check_serving().is_err();
    let messages = tokio::select! {
        biased;
        received = queue.session.receive(receive) => match received {
            Err(error) if error.code == Code::PERMISSIONS_CHANGED => Vec::new(),
            Err(_) if wait_ms > 0 && is_draining() => Vec::new(),
            received => received?,
        },
        // End the long poll with no messages. The client polls again with its new permissions.
        false = call.session.ended().map(|_| is_draining()), if wait_ms > 0 => Vec::new(),
    };
    if messages.is_empty() {
        return Ok(());
    }
    // The queue's policy may have changed during a long poll.
    let name = &queue.info.name;
    if wait_ms > 0
        && let Err(fault) = call.queue_named(name, Sqs::ReceiveMessage, None).map(drop)
    {
        Box::pin(queue.session.return_undelivered(name, messages)).await;
        return Err(fault);
    }
    if lease_ms.unwrap_or(settings.lease_ms) == attributes::lease_ms(0) {
        Box::pin(release(queue, &messages)).await;
    }
    // Receipt handles contain the receive time. Use 0 if the request has a
    // `ReceiveRequestAttemptId`, so that a retry gets the same handles.
    let received_s = if attempt.is_some() { 0 } else { call.session.time_ms() / 1_000 };
    let message_writer = MessageWriter {
        call,
        queue: name,
        is_fifo: settings.fifo,
        names,
        system_names,
        received_s,
    };
    out.reserve(messages.iter().map(|message| message.body.len() + MESSAGE_OVERHEAD_BYTES).sum());
    out.list(MESSAGES, &messages, |out, message| message_writer.write(message, out));
    Ok(())
}

/// Makes received messages available again at once. Used when their visibility timeout is 0.
async fn release(queue: &AuthorizedQueue<'_>, messages: &[Message]) {
    let action = Action::Release { delay_ms: Some(0), failed: false };
    let settle =
        |message: &Message| Settle { receipt: message.receipt.clone(), action, cause: None };
    // If the release fails, the leases expire almost immediately anyway.
    let _ = queue.session.settle(&queue.info.name, messages.iter().map(settle).collect()).await;
}

/// Writes received messages with the attributes that the consumer requested.
struct MessageWriter<'a> {
    call: &'a RequestContext<'a>,
    queue: &'a str,
    is_fifo: bool,
    names: Vec<&'a str>,
    system_names: Vec<&'a str>,
    received_s: i64,
}

impl MessageWriter<'_> {
    fn write(&self, message: &Message, out: &mut Writer) {
        let Message { message_id, receipt, headers, .. } = message;
        let id = dead_letter_header(message, "kontiki.dlq.original-id").unwrap_or(message_id);
        out.unescaped("MessageId", self.call.gateway.message_id(id.as_bytes()));
        let handle =
            ReceiptHandle { receipt, offset: offset(message_id), received_s: self.received_s };
        out.unescaped("ReceiptHandle", handle);
        // Properties come last, so that they displace none of a feed's attributes.
        let mut origin = Origin::of(message.key.as_deref(), headers);
        let of_event = origin.event.as_ref().and_then(|_| header(headers, CORRELATION_ID));
        origin.headers.extend(of_event.map(|id| (CORRELATION_ID, id.to_owned())));
        let is_own = |name: &str| of_event.is_none() || name != CORRELATION_ID;
        let requested =
            || Attributes::from_headers(headers, |name| is_own(name) && self.is_requested(name));
        let (body, mut attributes): (Cow<'_, str>, _) = match as_xml_text(&message.body) {
            Some(text) => match notification::body(self.call, self.queue, headers, text) {
                Some(notification) => (notification.into(), Attributes::default()),
                None => (text.into(), requested()),
            },
            None => {
                // Add the encoding attribute even if it was not requested: the client needs it to
                // decode the body.
                let mut attributes = requested();
                attributes.add(ENCODING, "String", "base64");
                (BASE64_STANDARD.encode(&message.body).into(), attributes)
            }
        };
        for (name, value) in origin.headers {
            if self.is_requested(name) {
                attributes.add_if_room(name, value);
            }
        }
        message::forwarding::add_properties(&mut attributes, headers, |it| self.is_requested(it));
        out.unescaped("MD5OfBody", hex(Md5::digest(body.as_bytes())));
        out.text("Body", &body);
        if !self.system_names.is_empty() {
            self.write_system(message, out);
        }
        attributes.write(out);
    }

    fn is_requested(&self, name: &str) -> bool {
        self.names.iter().any(|requested| match requested.strip_suffix(".*") {
            Some(prefix) => name.starts_with(prefix),
            None => ["All", "*", name].contains(requested),
        })
    }

    fn write_system(&self, message: &Message, out: &mut Writer) {
        let (headers, options) = (&message.headers, self.call.options());
        let earlier =
            |name| dead_letter_header(message, name).and_then(|it| it.parse::<i64>().ok());
        let count = i64::from(message.acquired) + earlier("kontiki.dlq.deliveries").unwrap_or(0);
        let sent_ms = earlier("kontiki.dlq.original-sent-at").filter(|_| !self.is_fifo);
        let source = dead_letter_header(message, "kontiki.dlq.source");
        let number = |number: i64| Some(Cow::from(number.to_string()));
        let all = [
            ("SenderId", Some(header(headers, SENDER).unwrap_or(&options.account).into())),
            ("SentTimestamp", number(sent_ms.unwrap_or(message.sent_ms))),
            ("ApproximateReceiveCount", number(count)),
            ("ApproximateFirstReceiveTimestamp", number(message.first_received_ms)),
            ("SequenceNumber", self.is_fifo.then(|| sequence_number(&message.message_id).into())),
            ("MessageGroupId", Some(Cow::from(&message.group)).filter(|it| !it.is_empty())),
            ("MessageDeduplicationId", header(headers, "kontiki.dedup-id").map(Cow::from)),
            (trace::ATTRIBUTE, trace::from_headers(headers)),
            ("DeadLetterQueueSourceArn", source.map(|name| options.arn("sqs", name).into())),
        ];
        let is_requested = |name| self.system_names.iter().any(|it| ["All", name].contains(it));
        let requested = all.into_iter().filter(|(name, _)| is_requested(*name));
        out.text_map(
            attributes::MEMBER,
            requested.filter_map(|(name, value)| Some((name, value?))),
        );
    }
}

/// Returns a `kontiki.dlq.*` header of a dead-lettered message. Returns `None` once the message has
/// been redriven, because it then counts as new.
fn dead_letter_header<'a>(message: &'a Message, name: &str) -> Option<&'a str> {
    header(&message.headers, "kontiki.dlq.path").and_then(|_| header(&message.headers, name))
}
