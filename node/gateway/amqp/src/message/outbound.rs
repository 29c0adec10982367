//! Converts a stored message to its AMQP form. Any client may have written its headers, so they are
//! untrusted.

use std::collections::BTreeMap;
use std::str::FromStr;

use amq_protocol::types::AMQPValue;
use bytes::Bytes;
use kontiki_broker::feeds::{Origin, SOURCE_TOPIC_HEADER};
use kontiki_broker::options::bounds::RESERVED_PREFIX;
use kontiki_broker::queues::Message;
use kontiki_broker::requests;
use kontiki_records::Header;

use super::{GROUP, KEY, PROPERTY_HEADERS, deaths, header_text, reply_name};
use crate::topology;
use crate::wire::fields::{self, put_entry, put_short, put_sized};
use crate::wire::properties::{
    self, CONTENT_TYPE, CORRELATION_ID, DELIVERY_MODE, EXPIRATION, HEADERS, MESSAGE_ID, PRIORITY,
    Properties, REPLY_TO, TIMESTAMP, TYPE,
};

/// A message to deliver: a queue message, a stream record or a direct reply.
#[derive(Debug, Default)]
pub(crate) struct OutboundMessage {
    pub(crate) key: Option<Bytes>,
    pub(crate) headers: Vec<Header>,
    pub(crate) body: Bytes,
    pub(crate) redelivered: bool,
    /// Receipt of the message's lease, if it is leased.
    pub(crate) receipt: Option<String>,
    /// Numeric headers to add on delivery: delivery counts for a queue message, or the offset for a
    /// stream record.
    pub(crate) counters: [Option<(&'static str, i64)>; 2],
}

impl From<Message> for OutboundMessage {
    fn from(message: Message) -> Self {
        let Message { key, headers, body, receipt, acquired, .. } = message;
        let (redelivered, receipt) = (acquired > 1, Some(receipt));
        Self { key, headers, body, redelivered, receipt, counters: [None; 2] }
    }
}

/// A message with its reserved headers parsed.
pub(crate) struct MessageView<'a> {
    message: &'a OutboundMessage,
    pub(crate) exchange: &'a str,
    pub(crate) routing_key: Option<&'a str>,
    /// The message's AMQP properties in text form, as they are stored in internal headers.
    texts: Properties<'a>,
    /// The reply address, if the message is a request sent by a client that does not use AMQP.
    requester: Option<&'a str>,
    is_dead_letter: bool,
    has_cc: bool,
    /// Whether a feed has copied the message from a topic.
    is_copied: bool,
}

impl OutboundMessage {
    pub(crate) fn view(&self) -> MessageView<'_> {
        let mut view = MessageView {
            message: self,
            exchange: "",
            routing_key: None,
            texts: Properties::default(),
            requester: None,
            is_dead_letter: false,
            has_cc: false,
            is_copied: false,
        };
        for header in self.headers.iter().filter(|header| is_reserved(header)) {
            let value = header.value.as_deref();
            let text = || str::from_utf8(value?).ok();
            match str::from_utf8(&header.name).unwrap_or_default() {
                "kontiki.exchange" => view.exchange = topology::local(text().unwrap_or_default()),
                "kontiki.routing-key" => view.routing_key = text(),
                "kontiki.cc" => view.has_cc = true,
                "kontiki.dlq.source" => view.is_dead_letter = true,
                "kontiki.priority" => view.texts[PRIORITY] = view.texts[PRIORITY].or(value),
                SOURCE_TOPIC_HEADER => view.is_copied = true,
                requests::REPLY_TO => view.requester = text(),
                requests::CORRELATION_ID => view.texts[CORRELATION_ID] = value,
                name => {
                    if let Some(at) = PROPERTY_HEADERS.iter().position(|known| *known == name) {
                        view.texts[at] = value;
                    }
                }
            }
        }
        view
    }
}

fn is_reserved(header: &Header) -> bool {
    header.name.starts_with(RESERVED_PREFIX.as_bytes())
}

impl MessageView<'_> {
    pub(crate) fn write_properties(&self, out: &mut Vec<u8>) {
        let OutboundMessage { key, headers, .. } = self.message;
        let origin = self.is_copied.then(|| Origin::of(key.as_deref(), headers));
        let table = self.table(origin.as_ref());
        let (mode, priority) = (self.number::<u8>(DELIVERY_MODE), self.number::<u8>(PRIORITY));
        let timestamp = self.number(TIMESTAMP).map(u64::to_be_bytes);
        let requester = self.requester.map(reply_name);
        let mut all = self.texts;
        all[HEADERS] = (all[HEADERS].is_some() || !table.is_empty()).then_some(&table);
        all[DELIVERY_MODE] = mode.as_ref().map(std::slice::from_ref);
        all[PRIORITY] = priority.as_ref().map(std::slice::from_ref);
        all[TIMESTAMP] = timestamp.as_ref().map(|bytes| &bytes[..]);
        all[REPLY_TO] = all[REPLY_TO].or(requester.as_deref().map(str::as_bytes));
        all[EXPIRATION] = all[EXPIRATION].filter(|_| !self.is_dead_letter);
        if let Some(event) = origin.as_ref().and_then(|origin| origin.event.as_ref()) {
            all[TYPE] = Some(event.content.event_type.as_bytes());
            all[MESSAGE_ID] = Some(event.content.id.as_bytes());
            all[CONTENT_TYPE] = Some(event.content.content_type.as_bytes());
        }
        properties::write(&all, out);
    }

    fn number<T: FromStr>(&self, at: usize) -> Option<T> {
        str::from_utf8(self.texts[at]?).ok()?.parse().ok()
    }

    /// Returns the AMQP headers that the broker adds on delivery, such as `x-death`. They replace
    /// the message's own headers of the same name.
    fn broker_headers(&self, origin: Option<&Origin>) -> Vec<(&'static str, AMQPValue)> {
        let OutboundMessage { key, headers, counters, .. } = self.message;
        let mut added = Vec::new();
        if self.is_dead_letter {
            added = deaths::entries(headers, self.texts[EXPIRATION]);
        }
        added.extend(counters.iter().flatten().map(|&(name, count)| (name, count.into())));
        added.extend(key.as_deref().map(|key| (KEY, AMQPValue::LongString(key.into()))));
        for (name, value) in origin.into_iter().flat_map(|origin| &origin.headers) {
            added.push((*name, AMQPValue::LongString(value.as_bytes().into())));
        }
        added
    }

    fn table(&self, origin: Option<&Origin>) -> Vec<u8> {
        let types = self.texts[HEADERS].filter(|types| fields::check(b'F', types, 1).is_ok());
        // Headers are stored as text, with their original AMQP types kept separately. A header that
        // was modified since is delivered as a string.
        let typed: BTreeMap<_, _> = fields::entries(types.unwrap_or_default())
            .map(|(name, value)| ((name.as_bytes(), header_text(&value.decode())), value))
            .collect();
        let added = self.broker_headers(origin);
        let mut table = Vec::new();
        for header in &self.message.headers {
            let Header { name, value } = header;
            let hidden = is_reserved(header) && name != GROUP
                || name == "CC" && self.is_dead_letter && !self.has_cc
                || added.iter().any(|(added, _)| name == added);
            if hidden {
                continue;
            }
            put_short(&mut table, name);
            match (typed.get(&(&name[..], value.clone())), value) {
                (Some(typed), _) => table.extend_from_slice(typed.0),
                (None, Some(text)) => {
                    table.push(b'S');
                    put_sized(&mut table, |table| table.extend_from_slice(text));
                }
                (None, None) => table.push(b'V'),
            }
        }
        for (name, value) in &added {
            put_entry(&mut table, name, value);
        }
        table
    }
}
