//! A JSON schema and values for the tests of validation.

use std::collections::BTreeMap;

use crate::Session;
use crate::schemas::{Definition, Format, Registration, Version};

/// The subject that [`register`] creates.
pub const SUBJECT: &str = "orders-value";
/// The subject's schema.
pub const SCHEMA: &str =
    r#"{"type":"object","properties":{"price":{"type":"number"}},"required":["price"]}"#;
/// A value that matches [`SCHEMA`].
pub const VALID: &str = r#"{"price":7}"#;
/// A value whose field `/price` violates [`SCHEMA`].
pub const INVALID: &str = r#"{"price":"seven"}"#;

/// Registers [`SCHEMA`], and returns the settings with which a topic or queue requires it.
pub async fn register(session: &Session) -> BTreeMap<String, String> {
    register_as(session, SUBJECT, Format::Json, SCHEMA, "").await;
    [("schema_subject".to_owned(), SUBJECT.to_owned())].into()
}

/// Makes an existing queue require [`SCHEMA`].
///
/// # Panics
/// The queue does not exist.
pub async fn require(session: &Session, queue: &str) {
    let settings = register(session).await;
    let altered = session.alter_queue(queue, settings, Vec::new(), false).await;
    altered.expect("the queue exists");
}

/// Registers a schema without references.
///
/// # Panics
/// The registry refuses the schema.
pub async fn register_as(
    session: &Session,
    subject: &str,
    format: Format,
    text: &str,
    label: &str,
) -> Version {
    let definition = Definition {
        format,
        text: text.to_owned(),
        references: Vec::new(),
        metadata: String::new(),
        rule_set: String::new(),
    };
    let (subject, label) = (subject.to_owned(), label.to_owned());
    let registration =
        Registration { subject, definition, label, normalize: false, id: None, version: None };
    session.register_schema(registration).await.expect("the schema is valid")
}
