//! The `RedrivePolicy` and `RedriveAllowPolicy` attributes.

use kontiki_broker::HIDDEN;
use kontiki_broker::access::{Kind, Right};
use kontiki_broker::queues::QueueSettings;
use serde_json::{Value, json};

use crate::call::RequestContext;
use crate::fault::Fault;
use crate::options::Options;
use crate::wire::json::parse_document;

const RECEIVES_DEFAULT: u32 = 10;
const RECEIVES_MAX: u32 = 1_000;
const SOURCES_MAX: usize = 10;

pub(super) fn format_policy(target: &str, count: u32, options: &Options) -> String {
    json!({"deadLetterTargetArn": options.arn("sqs", target), "maxReceiveCount": count}).to_string()
}

pub(super) fn policy_of(settings: &QueueSettings, options: &Options) -> Option<String> {
    let target = settings.dead_letter.as_ref().filter(|_| settings.attempts_max > 0)?;
    Some(format_policy(target, settings.attempts_max, options))
}

/// Validates a `RedrivePolicy`. Returns the dead-letter queue and `maxReceiveCount`.
pub(super) fn read_policy(
    call: &RequestContext<'_>,
    queue: &str,
    fifo: bool,
    text: &str,
) -> Result<(String, u32), Fault> {
    let invalid = |reason: &str| Fault::invalid_value("RedrivePolicy", text, reason);
    let (name, count) = parse_policy(text, call.options()).map_err(|reason| invalid(&reason))?;
    // A client that sends back a redacted policy keeps the target.
    if name == HIDDEN {
        let current = call.gateway.catalog.queue_info(queue).ok();
        let target = current.and_then(|it| it.settings.dead_letter.as_deref().map(str::to_owned));
        let target = target.ok_or_else(|| invalid("Specify the actual name of the target"))?;
        return Ok((target, count));
    }
    call.authorize(call.session, Right::Write, Kind::Queue, &name)?;
    let target = call.gateway.catalog.queue_info(&name);
    let target = target.map_err(|_| invalid("Dead letter target does not exist"))?;
    if target.settings.fifo != fifo {
        return Err(invalid("Dead-letter queue must be same type of queue as the source"));
    }
    if let Some(allow) = target.settings.labels.get("sqs.RedriveAllowPolicy") {
        let sources = allowed_sources(allow, call.options()).map_err(|reason| invalid(&reason))?;
        if sources.is_some_and(|sources| sources.iter().all(|source| source != queue)) {
            return Err(invalid("The target's RedriveAllowPolicy does not allow this queue"));
        }
    }
    Ok((name, count))
}

fn parse_policy(text: &str, options: &Options) -> Result<(String, u32), String> {
    let mut fields = parse_document(text)?;
    let arn = fields.remove("deadLetterTargetArn").unwrap_or_default();
    let arn = arn.as_str().ok_or("Redrive policy does not contain deadLetterTargetArn")?;
    let count = match fields.remove("maxReceiveCount") {
        None => Ok(RECEIVES_DEFAULT),
        Some(Value::String(text)) => text.parse(),
        Some(other) => other.to_string().parse(),
    };
    let count = count.ok().filter(|count| (1..=RECEIVES_MAX).contains(count));
    let count = count.ok_or_else(|| format!("maxReceiveCount must be from 1 to {RECEIVES_MAX}"))?;
    if !fields.is_empty() {
        return Err("Only deadLetterTargetArn and maxReceiveCount are supported".to_owned());
    }
    Ok((options.name_in_arn("sqs", arn)?.to_owned(), count))
}

/// Returns the source queues that a `RedriveAllowPolicy` allows; `None`: all queues.
pub(super) fn allowed_sources(
    text: &str,
    options: &Options,
) -> Result<Option<Vec<String>>, String> {
    let mut fields = parse_document(text)?;
    let permission = fields.remove("redrivePermission").unwrap_or_default();
    // Generated policies often have this field without a value.
    let is_empty = |arns: &Value| arns.is_null() || arns.as_array().is_some_and(Vec::is_empty);
    let arns = fields.remove("sourceQueueArns").filter(|arns| !is_empty(arns));
    let name = |arn: &Value| {
        options.name_in_arn("sqs", arn.as_str().unwrap_or_default()).map(str::to_owned)
    };
    match (permission.as_str().filter(|_| fields.is_empty()), arns) {
        (Some("allowAll"), None) => Ok(None),
        (Some("denyAll"), None) => Ok(Some(Vec::new())),
        (Some("byQueue"), Some(Value::Array(arns))) if (1..=SOURCES_MAX).contains(&arns.len()) => {
            arns.iter().map(name).collect::<Result<_, _>>().map(Some)
        }
        _ => Err(format!(
            "Must contain only redrivePermission: allowAll, denyAll, or byQueue with 1 to \
             {SOURCES_MAX} sourceQueueArns"
        )),
    }
}
