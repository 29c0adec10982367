//! Prints received and peeked messages: as text with readable times, or as JSON.

use kontiki_client::v1;
use kontiki_client::v1::peek_response::Standing;
use kontiki_text::escape;
use serde_json::{Map, Value, json};

use crate::commands::message::headers_json;
use crate::commands::output::{format_time, line};
use crate::commands::{CommandError, output};

pub(super) fn print_message(message: &v1::IncomingMessage) -> Result<(), CommandError> {
    if message.receipt.is_empty() {
        line(&message.message_id)?;
    } else {
        line(&format!("{}  receipt {}", message.message_id, message.receipt))?;
    }
    let v1::IncomingMessage { deliveries, failures, sent_ms, .. } = message;
    let sent = format_time(*sent_ms);
    line(&format!("  sent {sent}, deliveries {deliveries}, failures {failures}"))?;
    for header in &message.headers {
        let value = header.value.as_deref().unwrap_or_default();
        let readable = str::from_utf8(value).ok().and_then(|it| with_times(&header.name, it));
        let value = readable.as_ref().map_or(value, String::as_bytes);
        line(&format!("  {}: {}", header.name, escape(value)))?;
    }
    line(&format!("  {}", escape(&message.body)))
}

/// Returns the value of a broker header with its times in RFC 3339; `None` if it has no times.
fn with_times(name: &str, value: &str) -> Option<String> {
    let time = |text: &str| text.parse().ok().map(format_time);
    let in_entries = |position: usize| {
        let entry = |entry: &str| {
            let mut words: Vec<String> = entry.split(' ').map(str::to_owned).collect();
            let word = words.get_mut(position)?;
            *word = time(word.as_str())?;
            Some(words.join(" "))
        };
        value.split(", ").map(entry).collect::<Option<Vec<_>>>().map(|all| all.join(", "))
    };
    match name.strip_prefix("kontiki.")? {
        "dlq.failed-at" | "dlq.first-failed-at" | "dlq.original-sent-at" => time(value),
        "deliver-at" | "expires-at" => time(value),
        "dlq.routes" => in_entries(0),
        "dlq.first-routes" => in_entries(2),
        "dlq.attempts" => {
            let attempt = |text: &str| {
                let (ms, rest) = text.split_once(',')?;
                Some(format!("\"at\":\"{}\",{rest}", time(ms)?))
            };
            let mut parts = value.split("\"at_ms\":");
            let start = parts.next().map(str::to_owned);
            std::iter::once(start).chain(parts.map(attempt)).collect()
        }
        _ => None,
    }
}

pub(super) fn message_json(message: &v1::IncomingMessage) -> Value {
    let mut object = Map::new();
    object.insert("message_id".to_owned(), Value::from(message.message_id.clone()));
    if !message.receipt.is_empty() {
        object.insert("receipt".to_owned(), Value::from(message.receipt.clone()));
    }
    output::put_bytes(&mut object, "key", message.key.as_deref());
    output::put_bytes(&mut object, "body", Some(&message.body));
    object.insert("headers".to_owned(), headers_json(&message.headers));
    for (name, value) in [
        ("sent_ms", Value::from(message.sent_ms)),
        ("deliveries", Value::from(message.deliveries)),
        ("failures", Value::from(message.failures)),
        ("until_ms", Value::from(message.until_ms)),
        ("group", Value::from(message.group.clone())),
        ("priority", Value::from(message.priority)),
    ] {
        object.insert(name.to_owned(), value);
    }
    Value::from(object)
}

pub(super) fn print_peeked(page: &v1::PeekResponse) -> Result<(), CommandError> {
    for peeked in &page.messages {
        if let Some(message) = &peeked.message {
            print_message(message)?;
            line(&format!("  {}", message_state(peeked)))?;
        }
    }
    if page.more {
        line(&format!("more: --from {}", page.next))?;
    }
    Ok(())
}

pub(super) fn peeked_json(page: &v1::PeekResponse) -> Value {
    let messages = page.messages.iter().map(|peeked| {
        let mut document = peeked.message.as_ref().map_or(Value::Null, message_json);
        document["standing"] = Value::from(message_state(peeked));
        document
    });
    json!({ "messages": messages.collect::<Value>(), "next": page.more.then_some(page.next) })
}

fn message_state(peeked: &v1::peek_response::Peeked) -> String {
    let name = Standing::try_from(peeked.standing).unwrap_or_default().as_str_name();
    name.strip_prefix("STANDING_").unwrap_or(name).to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_times_in_broker_headers_are_rewritten() {
        let attempts = r#"[{"at_ms":1000,"how":"released","class":"a"},{"at_ms":1000,"how":"x"}]"#;
        let readable = r#"[{"at":"@","how":"released","class":"a"},{"at":"@","how":"x"}]"#;
        for (name, value, expected) in [
            ("kontiki.dlq.failed-at", "1000", Some("@")),
            ("kontiki.dlq.routes", "1000 direct  7, 1000 routed", Some("@ direct  7, @ routed")),
            ("kontiki.dlq.first-routes", "7 expired 1000 direct", Some("7 expired @ direct")),
            ("kontiki.dlq.attempts", attempts, Some(readable)),
            ("kontiki.dlq.attempts", r#"[{"at_ms":"soon","how":"x"}]"#, None),
            ("kontiki.dlq.failed-at", "soon", None),
            ("kontiki.dlq.deliveries", "1000", None),
            ("expires-at", "1000", None),
        ] {
            let expected = expected.map(|text| text.replace('@', "1970-01-01T00:00:01.000Z"));
            assert_eq!(with_times(name, value), expected, "{name}");
        }
    }
}
