//! The JSON that SNS puts around a message for subscriptions without raw delivery.
//!
//! It is put together when the message is received. The stored body is the one that was published,
//! so filter policies and other protocols see that.

use chrono::{DateTime, SecondsFormat};
use kontiki_broker::queues::Header;
use serde_json::json;
use uuid::Uuid;

use super::attributes::Attributes;
use super::header;
use crate::wire::json::Document;

/// The header with all of a notification but its message and attributes, as JSON.
const HEADER: &str = "kontiki.sqs.notification";

/// The header that makes a message a notification.
pub(crate) fn mark(topic: &str, id: Uuid, subject: Option<&str>, now_ms: i64) -> Header {
    let time = DateTime::from_timestamp_millis(now_ms).unwrap_or_default();
    let mut fields = json!({
        "Type": "Notification",
        "MessageId": id.to_string(),
        "TopicArn": topic,
        "Timestamp": time.to_rfc3339_opts(SecondsFormat::Millis, true),
    });
    if let Some(subject) = subject {
        fields["Subject"] = subject.into();
    }
    Header::new(HEADER, fields.to_string())
}

/// The body that a receiver gets, if the message is a notification.
pub(crate) fn body(headers: &[Header], message: &str) -> Option<String> {
    let mut fields: Document = serde_json::from_str(header(headers, HEADER)?).ok()?;
    fields.insert("Message".to_owned(), message.into());
    let Attributes(attributes) = Attributes::of(headers, |_| true);
    if !attributes.is_empty() {
        let all = attributes.iter();
        let all = all.map(|(name, it)| (*name, json!({"Type": it.data_type, "Value": it.text()})));
        fields.insert("MessageAttributes".to_owned(), all.collect());
    }
    serde_json::to_string(&fields).ok()
}
