//! The SNS JSON envelope, for subscriptions without raw message delivery.
//!
//! The envelope is built on receive. The stored body is the published one, so filter policies and
//! other protocols see the original message.

use chrono::{DateTime, SecondsFormat};
use kontiki_broker::queues::Header;
use serde_json::json;
use uuid::Uuid;

use super::attributes::Attributes;
use super::header;
use crate::wire::json::Document;

/// The header that holds the envelope as JSON, without the message and its attributes.
const HEADER: &str = "kontiki.sqs.notification";

/// Builds the header that marks a message as a notification.
pub(crate) fn envelope_header(topic: &str, id: Uuid, subject: Option<&str>, now_ms: i64) -> Header {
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

/// Returns the message wrapped in its envelope, or `None` if it is not a notification.
pub(crate) fn body(headers: &[Header], message: &str) -> Option<String> {
    let mut fields: Document = serde_json::from_str(header(headers, HEADER)?).ok()?;
    fields.insert("Message".to_owned(), message.into());
    let Attributes(attributes) = Attributes::from_headers(headers, |_| true);
    if !attributes.is_empty() {
        let all = attributes.iter();
        let all = all.map(|(name, it)| (*name, json!({"Type": it.data_type, "Value": it.text()})));
        fields.insert("MessageAttributes".to_owned(), all.collect());
    }
    serde_json::to_string(&fields).ok()
}
