//! Translates SQS attributes into changes of a queue's settings.

use std::collections::BTreeMap;

use kontiki_broker::access::policy::Service;
use kontiki_broker::{HIDDEN, Kind};

use super::attributes::{self, RETENTION_S_MAX, lease_ms};
use super::{DELAY_S_MAX, MESSAGE_BYTES_MAX, VISIBILITY_S_MAX, WAIT_S_MAX, dead_letters};
use crate::call::{AuthorizedQueue, RequestContext};
use crate::fault::{Code, Fault};
use crate::policy;
use crate::wire::json;

/// Settings that give a queue created through SQS the defaults of Amazon SQS, where those differ
/// from Kontiki's.
const NEW_QUEUE_SETTINGS: [(&str, &str); 7] = [
    ("attempts_counted", "deliveries"),
    ("backoff_base_ms", "0"),
    ("in_flight_max", "120000"),
    // A record batch may hold 1 MiB of messages, plus 128 KiB for headers that the broker adds.
    ("message_bytes_max", "1179648"),
    ("purge_interval_ms", "60000"),
    ("purge_scope", "all"),
    ("retention_ms", "345600000"),
];
/// Maximum attempts to apply a change that conflicts with concurrent updates.
pub(super) const ATTEMPTS_MAX: usize = 8;

/// Queue settings to set and to reset.
#[derive(Debug, Default)]
pub(super) struct SettingsChange {
    pub set: BTreeMap<String, String>,
    pub reset: Vec<String>,
    /// Each requested attribute's value in the form that `GetQueueAttributes` returns; empty if the
    /// attribute ends up unset.
    pub normalized: BTreeMap<String, String>,
}

impl SettingsChange {
    pub(super) fn for_new_queue(fifo: bool) -> Self {
        let mut change = Self::default();
        NEW_QUEUE_SETTINGS.iter().for_each(|(name, value)| change.setting(name, value));
        change.setting("fifo", fifo);
        change.setting("fair_groups", !fifo);
        change
    }

    pub(super) fn setting(&mut self, name: &str, value: impl ToString) {
        self.set.insert(name.to_owned(), value.to_string());
    }

    /// Stores an SQS attribute as free-form text on the queue. An empty value removes the
    /// attribute.
    pub(super) fn label(&mut self, attribute: &str, value: impl ToString) {
        let (name, value) = (format!("label.sqs.{attribute}"), value.to_string());
        if value.is_empty() { self.reset.push(name) } else { self.setting(&name, value) }
    }

    /// Validates the request's attributes for `queue` and adds them to this change.
    pub(super) fn read(
        &mut self,
        call: &RequestContext<'_>,
        queue: &str,
        fifo: bool,
    ) -> Result<(), Fault> {
        // Only the change that creates a queue sets its type.
        let creates = self.set.contains_key("fifo");
        for (name, value) in call.input.text_map(attributes::MEMBER)? {
            let normalized = match name {
                // SQS refuses this, but programs written for Kontiki may pass `false`.
                "FifoQueue" if creates && !fifo => String::new(),
                // A standard queue has no such attributes, whatever their value.
                "FifoQueue" | "ContentBasedDeduplication" if !fifo => {
                    if parse_bool(name, value)? {
                        return Err(attributes::unknown(name));
                    }
                    attributes::check_unknown(name, call.options())?;
                    continue;
                }
                "FifoQueue" if !parse_bool(name, value)? => {
                    return Err(Fault::invalid_attribute(
                        name,
                        "Modifying queue type is not supported",
                    ));
                }
                "FifoQueue" => "true".to_owned(),
                "ContentBasedDeduplication" | "DeduplicationScope" | "FifoThroughputLimit" => {
                    self.set_fifo_attribute(name, value, fifo)?
                }
                "RedrivePolicy" => self.set_redrive_policy(call, queue, fifo, value)?,
                "VisibilityTimeout" | "DelaySeconds" | "MessageRetentionPeriod" => {
                    self.set_duration(name, value)?.to_string()
                }
                _ => {
                    let Some(value) = label_value(call, queue, name, value)? else { continue };
                    self.label(name, &value);
                    value
                }
            };
            self.normalized.insert(name.to_owned(), normalized);
        }
        self.choose_encryption()
    }

    fn set_duration(&mut self, name: &str, value: &str) -> Result<u32, Fault> {
        let ms = |seconds| i64::from(seconds) * 1_000;
        let (setting, low, high, in_ms): (_, _, _, fn(u32) -> i64) = match name {
            "VisibilityTimeout" => ("lease_ms", 0, VISIBILITY_S_MAX, lease_ms),
            "DelaySeconds" => ("delay_ms", 0, DELAY_S_MAX, ms),
            _ => ("retention_ms", 60, RETENTION_S_MAX, ms),
        };
        parse_number(name, value, low, high)
            .inspect(|seconds| self.setting(setting, in_ms(*seconds)))
    }

    fn set_fifo_attribute(&mut self, name: &str, value: &str, fifo: bool) -> Result<String, Fault> {
        if !fifo {
            let text = format!("You can specify the {name} only when FifoQueue is set to true.");
            return Err(Code::InvalidAttributeName.with(text));
        }
        let (setting, sqs_values, native_values) = match name {
            "DeduplicationScope" => {
                ("deduplication_scope", ["queue", "messageGroup"], ["queue", "group"])
            }
            "FifoThroughputLimit" => {
                ("send_rate_scope", ["perQueue", "perMessageGroupId"], ["queue", "group"])
            }
            _ => ("deduplication", ["false", "true"], ["explicit", "content"]),
        };
        let chosen = parse_choice(name, value, sqs_values)?;
        self.setting(setting, native_values[chosen]);
        Ok(sqs_values[chosen].to_owned())
    }

    fn set_redrive_policy(
        &mut self,
        call: &RequestContext<'_>,
        queue: &str,
        fifo: bool,
        value: &str,
    ) -> Result<String, Fault> {
        let mut text = String::new();
        if !value.is_empty() {
            let (target, count) = dead_letters::read_policy(call, queue, fifo, value)?;
            text = dead_letters::format_policy(&target, count, call.options());
            if target != queue {
                self.setting("dead_letter", &target);
                self.setting("attempts_max", count);
                self.setting("attempts_counted", "deliveries");
                self.label("RedrivePolicy", "");
                return Ok(text);
            }
        }
        // A queue that is its own dead-letter queue keeps its messages, as one without a policy
        // does, so only the text is stored.
        self.reset.extend(["dead_letter", "attempts_max"].map(str::to_owned));
        self.label("RedrivePolicy", &text);
        Ok(text)
    }

    /// SSE-KMS and SSE-SQS are mutually exclusive: enabling one disables the other.
    fn choose_encryption(&mut self) -> Result<(), Fault> {
        let has_key = self.normalized.get("KmsMasterKeyId").is_some_and(|key| !key.is_empty());
        let is_managed = self.normalized.get("SqsManagedSseEnabled").is_some_and(|it| it == "true");
        match (has_key, is_managed) {
            (true, true) => {
                let text = "You can use one type of server-side encryption (SSE) at one time. \
                            You can either enable KMS SSE or SQS SSE.";
                return Err(Code::InvalidAttributeName.with(text));
            }
            (true, false) => self.label("SqsManagedSseEnabled", false),
            (false, true) => self.label("KmsMasterKeyId", ""),
            (false, false) => {}
        }
        Ok(())
    }

    /// Applies the change to the queue, retrying on conflicts.
    pub(super) async fn apply(&self, queue: &AuthorizedQueue<'_>) -> Result<(), Fault> {
        for _ in 0..ATTEMPTS_MAX {
            let (set, reset) = (self.set.clone(), self.reset.clone());
            match queue.session.alter_queue(&queue.info.name, set, reset, false).await {
                Err(error) if error.kind == Kind::Conflict => {}
                result => return Ok(result.map(drop)?),
            }
        }
        Err(contention())
    }
}

/// Creates the error for a change that conflicted [`ATTEMPTS_MAX`] times.
pub(super) fn contention() -> Fault {
    Code::RequestThrottled.with("The queue is being modified concurrently. Retry the request.")
}

/// Validates an SQS attribute that has no matching queue setting, and returns the text to store for
/// it; `None` to ignore it.
fn label_value(
    call: &RequestContext<'_>,
    queue: &str,
    name: &str,
    value: &str,
) -> Result<Option<String>, Fault> {
    let invalid = |reason| Fault::invalid_attribute(name, reason);
    // Normalize whitespace and key order, so that equal documents compare equal as text.
    let compact =
        || json::parse_document(value).map(|it| serde_json::Value::Object(it).to_string());
    Ok(Some(match name {
        "MaximumMessageSize" => parse_number(name, value, 1_024, MESSAGE_BYTES_MAX)?.to_string(),
        "ReceiveMessageWaitTimeSeconds" => parse_number(name, value, 0, WAIT_S_MAX)?.to_string(),
        "KmsDataKeyReusePeriodSeconds" => parse_number(name, value, 60, 86_400)?.to_string(),
        "SqsManagedSseEnabled" => parse_bool(name, value)?.to_string(),
        "KmsMasterKeyId" => value.to_owned(),
        "Policy" | "RedriveAllowPolicy" if value.is_empty() => String::new(),
        "Policy" => {
            let text = compact().map_err(invalid)?;
            policy::parse(Service::Sqs, &text, queue, call.options()).map_err(invalid)?;
            text
        }
        "RedriveAllowPolicy" => {
            let sources = dead_letters::allowed_sources(value, call.options()).map_err(invalid)?;
            if sources.iter().flatten().any(|source| source == HIDDEN) {
                return Err(invalid(format!("Replace {HIDDEN} with the actual name of the queue")));
            }
            compact().map_err(invalid)?
        }
        _ => return attributes::check_unknown(name, call.options()).map(|()| None),
    }))
}

fn parse_number(name: &str, value: &str, low: u32, high: u32) -> Result<u32, Fault> {
    let number = value.parse().ok().filter(|number| (low..=high).contains(number));
    number.ok_or_else(|| {
        Fault::invalid_attribute(name, format!("Must be an integer from {low} to {high}"))
    })
}

pub(super) fn parse_bool(name: &str, value: &str) -> Result<bool, Fault> {
    Ok(parse_choice(name, value, ["false", "true"])? == 1)
}

fn parse_choice(name: &str, value: &str, options: [&str; 2]) -> Result<usize, Fault> {
    let chosen = options.iter().position(|word| word.eq_ignore_ascii_case(value));
    chosen
        .ok_or_else(|| Fault::invalid_attribute(name, format!("Must be {}", options.join(" or "))))
}
