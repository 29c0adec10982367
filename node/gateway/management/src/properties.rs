//! Converts message properties to and from JSON.

use amq_protocol::protocol::BasicProperties;
use amq_protocol::types::ShortString;
use kontiki_amqp::topology::{arguments, table};
use serde_json::{Value, json};

use crate::fields;
use crate::response::{ApiError, Result};

/// Parses the field `properties`. Unknown properties are ignored, as in RabbitMQ.
pub(crate) fn read(body: &Value) -> Result<BasicProperties> {
    let (given, mut all) = (&body["properties"], BasicProperties::default());
    for name in fields::object(body, "properties")?.keys().filter(|name| !given[*name].is_null()) {
        let short = || {
            ShortString::try_new(fields::text(given, name)?)
                .map_err(|_| ApiError::bad_request(format!("property {name} exceeds 255 bytes")))
        };
        all = match name.as_str() {
            "content_type" => all.with_content_type(short()?),
            "content_encoding" => all.with_content_encoding(short()?),
            "correlation_id" => all.with_correlation_id(short()?),
            "reply_to" => all.with_reply_to(short()?),
            "expiration" => all.with_expiration(short()?),
            "message_id" => all.with_message_id(short()?),
            "type" => all.with_type(short()?),
            "user_id" => all.with_user_id(short()?),
            "app_id" => all.with_app_id(short()?),
            "cluster_id" => all.with_cluster_id(short()?),
            "delivery_mode" => all.with_delivery_mode(fields::number(given, name)?),
            "priority" => all.with_priority(fields::number(given, name)?),
            "timestamp" => all.with_timestamp(fields::number(given, name)?),
            "headers" => all.with_headers(table(&fields::object(given, name)?)),
            _ => all,
        };
    }
    Ok(all)
}

pub(crate) fn to_json(all: &BasicProperties) -> Value {
    let named = [
        ("content_type", json!(all.content_type())),
        ("content_encoding", json!(all.content_encoding())),
        ("correlation_id", json!(all.correlation_id())),
        ("reply_to", json!(all.reply_to())),
        ("expiration", json!(all.expiration())),
        ("message_id", json!(all.message_id())),
        ("type", json!(all.kind())),
        ("user_id", json!(all.user_id())),
        ("app_id", json!(all.app_id())),
        ("cluster_id", json!(all.cluster_id())),
        ("delivery_mode", json!(all.delivery_mode())),
        ("priority", json!(all.priority())),
        ("timestamp", json!(all.timestamp())),
        ("headers", all.headers().as_ref().map(arguments).into()),
    ];
    named.into_iter().filter(|(_, value)| !value.is_null()).collect()
}
