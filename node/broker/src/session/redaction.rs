//! Replaces the names of objects that a client may not describe, where the description of another
//! object or an error refers to them.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_access::{Kind, Right};
use kontiki_queues::exchanges::Exchange;
use kontiki_shards::{Error, Kind as ErrorKind, Node};
use kontiki_state::catalog::host;

use super::caller::{Caller, ItemResults};
use super::routes::{DECLARATION_LABEL, kind_of};
use super::{Protocol, Session};

/// The text that replaces a name.
const HIDDEN: &str = "(hidden)";
/// The queue settings whose value can be replaced.
pub(super) const REDACTED_SETTINGS: [&str; 3] =
    ["dead_letter", "dead_letter_exchange", "dead_letter_routing_key"];
/// The words that precede a name in errors.
const NOUNS: [(&str, Kind); 4] = [
    ("queue ", Kind::Queue),
    ("topic ", Kind::Topic),
    ("event store ", Kind::Topic),
    ("subject ", Kind::Subject),
];
/// The length of the longest queue name.
const NAME_BYTES_MAX: usize = 1_024;

impl Caller {
    pub(super) fn may_see(&self, kind: Kind, name: &str) -> bool {
        self.client.allowed(Right::Describe, kind, name)
    }

    /// Replaces the name of a hidden object, and returns whether it did.
    pub(super) fn redact_name(&self, kind: Kind, name: &mut String) -> bool {
        let is_hidden = !name.is_empty() && !self.may_see(kind, name);
        if is_hidden {
            HIDDEN.clone_into(name);
        }
        is_hidden
    }

    /// Replaces the name of a hidden queue, which may have been deleted, also in `statuses`.
    pub(super) fn redact_queue<'a>(
        &self,
        name: &mut String,
        statuses: impl IntoIterator<Item = &'a mut String>,
    ) {
        let mention = format!("queue {name} ");
        if self.redact_name(Kind::Queue, name) {
            for status in statuses {
                *status = status.replace(&mention, &format!("queue {HIDDEN} "));
            }
        }
    }

    /// Replaces hidden names in a text from a service. Such texts can come from other nodes and
    /// from storage, where their reader is not known.
    pub(super) fn redact_text(&self, node: &Node, text: &mut String) {
        if self.client.may_do_everything() {
            return;
        }
        for (noun, kind) in NOUNS {
            // A subject is a setting of its destination, and is hidden only together with it.
            if kind == Kind::Subject && !text.contains(HIDDEN) {
                continue;
            }
            let mut start = 0;
            while let Some(at) = text[start..].find(noun) {
                start += at + noun.len();
                let Some((len, kind, name)) = leading_name(node, kind, &text[start..]) else {
                    continue;
                };
                if self.may_see(kind, &name) {
                    start += len;
                } else {
                    text.replace_range(start..start + len, HIDDEN);
                }
            }
        }
    }

    /// Redacts the error of a write that an exchange has routed.
    pub(super) fn redact_error(&self, node: &Node, error: &mut Error) {
        // These errors only repeat names from the request.
        if !matches!(error.kind, ErrorKind::Denied | ErrorKind::NotFound) {
            self.redact_text(node, &mut error.detail);
        }
    }

    pub(super) fn redact_errors<T>(&self, node: &Node, results: &mut ItemResults<T>) {
        for error in results.iter_mut().flatten().filter_map(|result| result.as_mut().err()) {
            self.redact_error(node, error);
        }
    }

    /// Whether settings are redacted. SQS and AMQP clients compare them with their declarations.
    fn redacts_settings(&self) -> bool {
        matches!(self.protocol, Protocol::Grpc | Protocol::Http)
    }

    /// Whether the client has sent back the text that replaced a name in a setting.
    pub(super) fn is_placeholder(&self, value: &str) -> bool {
        value == HIDDEN && self.redacts_settings()
    }

    /// Refuses that text for a new object, which has no value to keep.
    pub(super) fn refuse_placeholder(
        &self,
        setting: &str,
        value: Option<&str>,
    ) -> Result<(), Error> {
        if value.is_some_and(|it| self.is_placeholder(it)) {
            return Err(Error::invalid(setting, HIDDEN, "the actual name of the destination"));
        }
        Ok(())
    }

    pub(super) fn redact_exchange(&self, exchange: &mut Arc<Exchange>) {
        let is_hidden = |name: &String| !self.may_see(Kind::Exchange, name);
        if self.redacts_settings() && exchange.alternate.as_ref().is_some_and(is_hidden) {
            let exchange = Arc::make_mut(exchange);
            exchange.alternate = Some(HIDDEN.to_owned());
            exchange.labels.remove(DECLARATION_LABEL);
        }
    }
}

/// Returns the name with which `text` starts, with its length there and its kind. A name without
/// quotes may contain spaces, so it is the longest one that exists.
fn leading_name(node: &Node, kind: Kind, text: &str) -> Option<(usize, Kind, String)> {
    let mut quoted = serde_json::Deserializer::from_str(text).into_iter::<String>();
    if let Some(Ok(name)) = quoted.next() {
        return Some((quoted.byte_offset(), kind, name));
    }
    let ends = text.match_indices([':', ' ', ',']).map(|(end, _)| end).chain([text.len()]);
    let ends = ends.filter(|end| *end <= NAME_BYTES_MAX && kind != Kind::Subject);
    ends.rev().find_map(|end| Some((end, kind_of(node, &text[..end])?, text[..end].to_owned())))
}

impl Session {
    /// Replaces a subscription's pattern if it is the name of a hidden topic.
    pub(super) fn redact_pattern(&self, pattern: &mut String) {
        if !pattern.contains(['*', '#', '>']) {
            self.caller.redact_name(Kind::Topic, pattern);
        }
    }

    /// Replaces a hidden dead-letter destination in a queue's settings.
    pub fn redact_queue_settings(&self, settings: &mut BTreeMap<String, String>) {
        let caller = &self.caller;
        if !caller.redacts_settings() {
            return;
        }
        let exchange = settings.get("dead_letter_exchange").filter(|name| !name.is_empty());
        let host = exchange.and_then(|name| Some(host::of_default_exchange(name)?.to_string()));
        let (setting, kind) = match (exchange, &host) {
            (None, _) => ("dead_letter", Kind::Queue),
            (Some(_), None) => ("dead_letter_exchange", Kind::Exchange),
            (Some(_), Some(_)) => ("dead_letter_routing_key", Kind::Queue),
        };
        let Some(value) = settings.get_mut(setting).filter(|it| !it.is_empty()) else { return };
        let name = host.map_or_else(|| value.clone(), |it| host::native(&it, value).into_owned());
        if !caller.may_see(kind, &name) {
            HIDDEN.clone_into(value);
            settings.remove(&format!("label.{DECLARATION_LABEL}"));
        }
    }
}
