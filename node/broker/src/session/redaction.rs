//! Replaces the names of objects that a client may not describe, where the description of another
//! object or an error refers to them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_access::{Kind, Right};
use kontiki_base::{Error, Kind as ErrorKind};
use kontiki_queues::exchanges::{Argument, Exchange, sns};
use kontiki_shards::Node;
use kontiki_state::catalog::host;
use serde_json::{Map, Value};

use super::caller::{Caller, ItemResults};
use super::routes::{DECLARATION_LABEL, kind_of, resolve};
use super::{Protocol, Session};

/// The text that replaces the name of an object that the client may not describe.
pub const HIDDEN: &str = "(hidden)";
/// The settings whose value can be replaced.
const REDACTED_SETTINGS: [&str; 4] =
    ["dead_letter", "dead_letter_exchange", "dead_letter_routing_key", SCHEMA_SUBJECT];
pub(super) const SCHEMA_SUBJECT: &str = "schema_subject";
/// The setting in which the SQS gateway stores the queues that may send dead letters to a queue.
const ALLOWED_SOURCES: &str = "label.sqs.RedriveAllowPolicy";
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

    /// Whether the destination of a route is hidden. A client that may set the route to any name
    /// must be able to read it back, so only a deny rule hides it then.
    fn hides_destination(&self, kind: Kind, name: &str, may_set_any: bool) -> bool {
        !self.may_see(kind, name)
            && (!may_set_any || self.client.is_denied(Right::Describe, kind, name))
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

    /// Redacts an error that can name objects other than those of the request.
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

    /// Whether the settings of queues and exchanges are redacted. The SQS and AMQP gateways compare
    /// the true values with declarations, and have them redacted when they write a response.
    fn redacts_settings(&self) -> bool {
        matches!(self.protocol, Protocol::Grpc | Protocol::Http)
    }

    pub(super) fn redact_subject(&self, settings: &mut BTreeMap<String, String>) {
        if let Some(subject) = settings.get_mut(SCHEMA_SUBJECT) {
            self.redact_name(Kind::Subject, subject);
        }
    }

    /// Returns the arguments to show for a binding, if they name a hidden dead-letter queue.
    pub(super) fn redacted_binding(&self, arguments: &[Argument]) -> Option<Vec<Argument>> {
        if self.may_see(Kind::Queue, sns::dead_letter_queue(arguments)?) {
            return None;
        }
        let mut shown = arguments.to_vec();
        let argument = shown.iter_mut().find(|it| it.name == sns::DEAD_LETTER_ARGUMENT)?;
        argument.value = Some(HIDDEN.as_bytes().to_vec());
        Some(shown)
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

/// Refuses [`HIDDEN`] where there is no current value to keep.
pub(super) fn refuse_placeholder(setting: &str, value: Option<&str>) -> Result<(), Error> {
    if value == Some(HIDDEN) {
        return Err(Error::invalid(setting, HIDDEN, "the actual name"));
    }
    Ok(())
}

/// Refuses [`HIDDEN`] in the settings of a new queue or topic.
pub(super) fn refuse_placeholders(settings: &BTreeMap<String, String>) -> Result<(), Error> {
    REDACTED_SETTINGS
        .into_iter()
        .try_for_each(|key| refuse_placeholder(key, settings.get(key).map(String::as_str)))
}

/// Removes the redacted settings that a client has sent back, so that they keep their values.
pub(super) fn remove_placeholders(set: &mut BTreeMap<String, String>, reset: &mut Vec<String>) {
    for key in REDACTED_SETTINGS {
        if set.get(key).is_some_and(|value| value == HIDDEN) {
            set.remove(key);
            // A value overrides a reset in the same request.
            reset.retain(|other| other != key);
        }
    }
}

/// Removes the value from the error for a setting that conflicts with another one. It may be a
/// stored, hidden name, and any other value would conflict too.
pub(super) fn omit_conflicting_value(mut error: Error) -> Error {
    if let Some((setting, rest)) = error.detail.split_once(" is ")
        && REDACTED_SETTINGS.iter().any(|it| setting.ends_with(*it))
        && let Some(at) = rest.rfind(", expected no value")
    {
        error.detail = format!("{setting} is set{}", &rest[at..]);
    }
    error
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

    /// Whether responses may name this object.
    pub fn may_describe(&self, kind: Kind, name: &str) -> bool {
        self.caller.may_see(kind, name)
    }

    /// Returns the text to show for a `RedrivePolicy` or `RedriveAllowPolicy` of SQS or SNS, if it
    /// names a hidden queue.
    pub fn redacted_redrive_policy(&self, text: &str) -> Option<String> {
        let mut fields: Map<String, Value> = serde_json::from_str(text).ok()?;
        let mut is_changed = false;
        let mut redact = |arn: &mut Value| {
            let parts: Vec<&str> = arn.as_str().unwrap_or_default().splitn(6, ':').collect();
            if parts.get(5).is_some_and(|name| !self.may_describe(Kind::Queue, name)) {
                let shown = format!("{}:{HIDDEN}", parts[..5].join(":"));
                *arn = shown.into();
                is_changed = true;
            }
        };
        if let Some(target) = fields.get_mut("deadLetterTargetArn") {
            redact(target);
        }
        if let Some(Value::Array(sources)) = fields.get_mut("sourceQueueArns") {
            sources.iter_mut().for_each(redact);
        }
        is_changed.then(|| Value::Object(fields).to_string())
    }

    /// Returns AMQP arguments, or the policy in effect, with hidden destinations replaced.
    pub fn redacted_arguments(
        &self,
        virtual_host: &str,
        arguments: &Map<String, Value>,
    ) -> Map<String, Value> {
        self.redacted_routes(virtual_host, arguments, false)
    }

    /// Returns the definition of a policy with hidden destinations replaced.
    pub fn redacted_policy(
        &self,
        virtual_host: &str,
        definition: &Map<String, Value>,
    ) -> Map<String, Value> {
        let may_set = self.is_policymaker(virtual_host)
            || self.client().allowed(Right::Alter, Kind::Cluster, "");
        self.redacted_routes(virtual_host, definition, may_set)
    }

    fn redacted_routes(
        &self,
        virtual_host: &str,
        arguments: &Map<String, Value>,
        may_set_any: bool,
    ) -> Map<String, Value> {
        let mut shown = arguments.clone();
        for (key, value) in &mut shown {
            let Some(name) = value.as_str().filter(|name| !name.is_empty()) else { continue };
            let mut name: Cow<'_, str> = Cow::Owned(host::native(virtual_host, name).into_owned());
            let kind = match key.strip_prefix("x-").unwrap_or(key) {
                "alternate-exchange" | "dead-letter-exchange" => Some(Kind::Exchange),
                "dead-letter-routing-key" => {
                    let exchange = arguments.get(&key.replace("routing-key", "exchange"));
                    match exchange.and_then(Value::as_str) {
                        Some("") => resolve(&self.services.node, &mut name).or(Some(Kind::Queue)),
                        Some(_) => None,
                        // A queue may combine a policy's key with the default exchange.
                        None => resolve(&self.services.node, &mut name),
                    }
                }
                _ => None,
            };
            let Some(kind) = kind else { continue };
            let may_set_any = may_set_any
                || kind != Kind::Exchange && self.client().may_use_default_exchange(virtual_host);
            if self.caller.hides_destination(kind, &name, may_set_any) {
                *value = HIDDEN.into();
            }
        }
        shown
    }

    /// Whether a queue's AMQP declaration names a hidden destination. That need not be the one in
    /// effect, because arguments override a policy.
    fn declares_hidden(&self, queue: &str, declaration: &str) -> bool {
        let declaration: Value = serde_json::from_str(declaration).unwrap_or_default();
        let (virtual_host, _) = host::split(queue);
        ["arguments", "policy"]
            .into_iter()
            .filter_map(|field| declaration[field].as_object())
            .any(|it| self.redacted_arguments(&virtual_host, it) != *it)
    }

    /// Replaces hidden names in a queue's settings. Labels that contain one are omitted, so that
    /// writing the settings back leaves them unchanged.
    pub fn redact_queue_settings(&self, queue: &str, settings: &mut BTreeMap<String, String>) {
        let caller = &self.caller;
        if !caller.redacts_settings() {
            return;
        }
        caller.redact_subject(settings);
        let declaration = format!("label.{DECLARATION_LABEL}");
        if settings.get(&declaration).is_some_and(|it| self.declares_hidden(queue, it)) {
            settings.remove(&declaration);
        }
        if settings.get(ALLOWED_SOURCES).and_then(|it| self.redacted_redrive_policy(it)).is_some() {
            settings.remove(ALLOWED_SOURCES);
        }
        let exchange = settings.get("dead_letter_exchange").filter(|name| !name.is_empty());
        let host = exchange.and_then(|name| Some(host::of_default_exchange(name)?.to_string()));
        let (setting, kind) = match (exchange, &host) {
            (None, _) => ("dead_letter", Kind::Queue),
            (Some(_), None) => ("dead_letter_exchange", Kind::Exchange),
            (Some(_), Some(_)) => ("dead_letter_routing_key", Kind::Queue),
        };
        let Some(value) = settings.get_mut(setting).filter(|it| !it.is_empty()) else { return };
        let may_set_any =
            host.as_ref().is_some_and(|it| caller.client.may_use_default_exchange(it));
        let name = host.map_or_else(|| value.clone(), |it| host::native(&it, value).into_owned());
        if caller.hides_destination(kind, &name, may_set_any) {
            HIDDEN.clone_into(value);
            settings.remove(&declaration);
        }
    }
}
