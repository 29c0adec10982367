//! Writes a result or an error directly into the response body, as JSON or XML.

use std::fmt::Display;
use std::io::Write as _;

use kontiki_broker::access::policy::{Action, Service};

use super::text::escape_xml;
use super::{Member, WireProtocol};
use crate::fault::{Code, Fault};

/// A response body under construction. As in SQS, empty maps are omitted.
pub(crate) struct Writer {
    protocol: WireProtocol,
    /// Whether the body is JSON. In the Query protocol, JSON has the same envelope as XML.
    is_json: bool,
    /// Whether the response to a batch without failures has no `Failed` list.
    pub omits_empty_failures: bool,
    action: Option<Action>,
    out: Vec<u8>,
}

impl Writer {
    /// Creates a writer. With `prefers_json`, SQS responses of the Query protocol are JSON too.
    pub(crate) fn new(protocol: WireProtocol, prefers_json: bool) -> Self {
        let is_json = prefers_json || protocol == WireProtocol::Json;
        let out = Vec::with_capacity(256);
        Self { protocol, is_json, omits_empty_failures: false, action: None, out }
    }

    pub(crate) fn protocol(&self) -> WireProtocol {
        self.protocol
    }

    pub(crate) fn service(&self) -> Service {
        self.action.map_or(Service::Sqs, Action::service)
    }

    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.out.reserve(bytes);
    }

    /// Writes the opening of a successful response to an SQS or SNS action.
    pub(crate) fn begin(&mut self, action: Action) {
        self.action = Some(action);
        if self.protocol == WireProtocol::Json {
            return self.raw(&["{"]);
        }
        self.is_json &= action.service() == Service::Sqs;
        if self.is_json {
            self.raw(&["{\"", action.name(), "Response\":{"]);
        } else {
            self.root(action.name());
        }
        match (action.has_result(), self.is_json) {
            (true, true) => self.raw(&["\"", action.name(), "Result\":{"]),
            (true, false) => self.raw(&["<", action.name(), "Result>"]),
            (false, _) => {}
        }
    }

    /// Completes the result and returns the body.
    pub(crate) fn finish(mut self, request_id: &str) -> Vec<u8> {
        let action = self.action.expect("the result has been started");
        if self.protocol == WireProtocol::Json {
            self.raw(&["}"]);
            return self.out;
        }
        if action.has_result() {
            self.end_result(action);
        }
        self.member("ResponseMetadata", |out| {
            out.structure(|out| out.text("RequestId", request_id));
        });
        if self.is_json {
            self.raw(&["}}"]);
        } else {
            self.raw(&["</", action.name(), "Response>"]);
        }
        self.out
    }

    /// Closes the result of a Query response. Scripts match SQS's forms of an empty result.
    fn end_result(&mut self, action: Action) {
        if self.is_json {
            if self.out.ends_with(b"{") {
                match action.name() {
                    "ReceiveMessage" => self.literal("messages", "null"),
                    "ListQueues" => self.literal("queueUrls", "null"),
                    _ => {}
                }
            }
            self.raw(&["}"]);
        } else if self.out.strip_suffix(b"Result>").is_some_and(|rest| {
            rest.strip_suffix(action.name().as_bytes()).is_some_and(|rest| rest.ends_with(b"<"))
        }) {
            self.out.pop();
            self.raw(&["/>"]);
        } else {
            self.raw(&["</", action.name(), "Result>"]);
        }
    }

    /// Discards the output so far and returns an error body.
    pub(crate) fn fail(mut self, fault: &Fault, request_id: &str) -> Vec<u8> {
        self.out.clear();
        if self.protocol == WireProtocol::Json {
            self.structure(|out| {
                out.unescaped("__type", format_args!("com.amazonaws.sqs#{}", fault.code.shape()));
                out.text("message", &fault.message);
            });
            return self.out;
        }
        if fault.code == Code::UnknownOperationException {
            return b"<UnknownOperationException/>".to_vec();
        }
        let message =
            match *fault == Fault::queue_does_not_exist() && self.service() == Service::Sqs {
                true => "The specified queue does not exist for this wsdl version.",
                false => &fault.message,
            };
        let error = |out: &mut Self| {
            out.text("Type", fault.code.error_type());
            out.text("Code", fault.code.name(out.service()));
            out.text("Message", message);
            if !out.is_json {
                out.raw(&["<Detail/>"]);
            }
        };
        let fields = |out: &mut Self| {
            out.member("Error", |out| out.structure(error));
            out.text("RequestId", request_id);
        };
        if self.is_json {
            self.structure(fields);
        } else {
            self.root("Error");
            fields(&mut self);
            self.raw(&["</ErrorResponse>"]);
        }
        self.out
    }

    pub(crate) fn text(&mut self, name: &str, text: &str) {
        self.member(name, |out| out.string(text));
    }

    /// Writes a generated string that needs no escaping, such as an ID.
    pub(crate) fn unescaped(&mut self, name: &str, text: impl Display) {
        if self.is_json {
            self.literal(name, format_args!("\"{text}\""));
        } else {
            self.literal(name, text);
        }
    }

    /// Writes a number or a boolean.
    pub(crate) fn literal(&mut self, name: &str, value: impl Display) {
        self.member(name, |out| write!(out.out, "{value}").expect("writing to a Vec cannot fail"));
    }

    /// Writes a list of structures. `fields` writes the fields of one element.
    pub(crate) fn list<T>(
        &mut self,
        member: Member,
        items: impl IntoIterator<Item = T>,
        mut fields: impl FnMut(&mut Self, T),
    ) {
        self.elements(member, items, |out, item| out.structure(|out| fields(out, item)));
    }

    pub(crate) fn texts(&mut self, member: Member, texts: impl IntoIterator<Item = String>) {
        self.elements(member, texts, |out, text| out.string(&text));
    }

    /// Writes a map of structures. `fields` writes the fields of one value.
    pub(crate) fn map<'a, T>(
        &mut self,
        member: Member,
        entries: impl IntoIterator<Item = (&'a str, T)>,
        mut fields: impl FnMut(&mut Self, T),
    ) {
        self.entries(member, entries, |out, item| out.structure(|out| fields(out, item)));
    }

    pub(crate) fn text_map<'a>(
        &mut self,
        member: Member,
        entries: impl IntoIterator<Item = (&'a str, impl AsRef<str>)>,
    ) {
        self.entries(member, entries, |out, text| out.string(text.as_ref()));
    }

    fn elements<T>(
        &mut self,
        member: Member,
        items: impl IntoIterator<Item = T>,
        mut value: impl FnMut(&mut Self, T),
    ) {
        let items = items.into_iter();
        let json_name = match (self.protocol, member.json) {
            (WireProtocol::Query, "Messages") => "messages",
            (WireProtocol::Query, "QueueUrls") => "queueUrls",
            (_, name) => name,
        };
        match (self.is_json, member.query.split_once('.')) {
            (true, _) => self.member(json_name, |out| {
                out.raw(&["["]);
                for item in items {
                    out.comma();
                    value(out, item);
                }
                out.raw(&["]"]);
            }),
            (false, Some((around, each))) => self.member(around, |out| {
                items.for_each(|item| out.member(each, |out| value(out, item)));
            }),
            (false, None) => {
                items.for_each(|item| self.member(member.query, |out| value(out, item)));
            }
        }
    }

    fn entries<'a, T>(
        &mut self,
        member: Member,
        entries: impl IntoIterator<Item = (&'a str, T)>,
        mut value: impl FnMut(&mut Self, T),
    ) {
        let mut entries = entries.into_iter().peekable();
        if entries.peek().is_none() {
            return;
        }
        match self.protocol {
            WireProtocol::Json => self.member(member.json, |out| {
                out.structure(|out| {
                    entries.for_each(|(key, item)| out.member(key, |out| value(out, item)));
                });
            }),
            WireProtocol::Query => self.list(member, entries, |out, (key, item)| {
                out.text(member.entry.0, key);
                out.member(member.entry.1, |out| value(out, item));
            }),
        }
    }

    /// Writes a named member. `name` is escaped only in JSON, where it may be a client's map key;
    /// XML element names are constants.
    fn member(&mut self, name: &str, value: impl FnOnce(&mut Self)) {
        if self.is_json {
            self.comma();
            self.string(name);
            self.raw(&[":"]);
            value(self);
        } else {
            self.raw(&["<", name, ">"]);
            value(self);
            self.raw(&["</", name, ">"]);
        }
    }

    fn structure(&mut self, fields: impl FnOnce(&mut Self)) {
        let (open, close) = if self.is_json { ("{", "}") } else { ("", "") };
        self.raw(&[open]);
        fields(self);
        self.raw(&[close]);
    }

    fn string(&mut self, text: &str) {
        if self.is_json {
            serde_json::to_writer(&mut self.out, text).expect("writing to a Vec cannot fail");
        } else {
            escape_xml(text, &mut self.out);
        }
    }

    fn comma(&mut self) {
        if !matches!(self.out.last(), Some(b'{' | b'[')) {
            self.out.push(b',');
        }
    }

    fn root(&mut self, name: &str) {
        let namespace = match self.service() {
            Service::Sqs => "http://queue.amazonaws.com/doc/2012-11-05/",
            Service::Sns if self.action == Some(Action::GetCallerIdentity) => {
                "https://sts.amazonaws.com/doc/2011-06-15/"
            }
            Service::Sns => "http://sns.amazonaws.com/doc/2010-03-31/",
        };
        self.raw(&["<?xml version=\"1.0\"?><", name, "Response xmlns=\"", namespace, "\">"]);
    }

    fn raw(&mut self, parts: &[&str]) {
        parts.iter().for_each(|part| self.out.extend_from_slice(part.as_bytes()));
    }
}
