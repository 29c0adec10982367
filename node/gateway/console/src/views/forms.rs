//! The data of forms: the settings of topics and queues, and the schemas of a destination.

pub(super) mod layout;

use kontiki_broker::Error;
use kontiki_broker::schemas::writing::Part;
use kontiki_broker::topics::{queue_settings, settings as topic_settings};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::encoding::Encoding;
use crate::request::{Route, ViewRequest, json, route};

pub(super) const ROUTES: &[Route] =
    &[route!(Status "form/settings" => sync fields), route!(Status "form/schemas" => sync schemas)];

/// Lists the settings of a kind of object, the common ones first.
fn fields(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    #[serde(tag = "kind", rename_all = "lowercase")]
    enum Params {
        Topic,
        Queue,
    }
    let mut settings = topic_settings::describe();
    let layout = match request.params()? {
        Params::Topic => layout::TOPIC,
        Params::Queue => {
            settings.retain(|setting| queue_settings::is_topic_setting(setting.name));
            settings.extend(queue_settings::describe());
            layout::QUEUE
        }
    };
    json(&layout.fields(settings))
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "DestinationSchema"))]
pub(super) struct Schema {
    subject: String,
    version: u32,
    #[cfg_attr(test, ts(type = "'Avro' | 'Json' | 'Protobuf'"))]
    format: String,
    /// False if the destination validates plain JSON, which its consumers probably expect.
    is_automatic: bool,
}

/// Returns the schemas with which a message for a topic or queue can be encoded.
fn schemas(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Params {
        name: String,
    }
    let Params { name } = request.params()?;
    let [key, value] = [Part::Key, Part::Value].map(|part| {
        let schema = request.session.destination_schema(&name, part)?;
        Some(Schema {
            is_automatic: Encoding::Auto.applies_to(&schema),
            subject: schema.subject,
            version: schema.version,
            format: format!("{:?}", schema.format),
        })
    });
    json(&json!({ "key": key, "value": value }))
}
