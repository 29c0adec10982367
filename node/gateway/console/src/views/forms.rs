//! The data of forms: the settings of topics and queues, and the schemas of a destination.

mod layout;
mod settings;

use std::collections::BTreeMap;

use kontiki_broker::schemas::writing::Part;
use kontiki_broker::topics::{queue_settings, settings as topic_settings};
use kontiki_broker::{Error, FeatureLevel};
use serde::Deserialize;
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
    let mut overrides = topic_settings::parse(&BTreeMap::new())?;
    overrides.keep_by_default(FeatureLevel::NEWEST);
    let defaults = topic_settings::show(&overrides.effective());
    let (mut rows, common, others) = match request.params()? {
        Params::Topic => (Vec::new(), settings::TOPIC_COMMON, settings::TOPIC),
        Params::Queue => (layout::QUEUE.fields(queue_settings::describe()), &[][..], &[][..]),
    };
    let all = common.iter().chain(others).chain(settings::SHARED).enumerate();
    rows.extend(all.map(|(index, (name, choices, description))| {
        json!({
            "name": name,
            "description": description,
            "default": defaults.get(*name),
            "choices": choices.split_whitespace().collect::<Vec<_>>(),
            "is_common": index < common.len(),
        })
    }));
    json(&rows)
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
        Some(json!({
            "subject": schema.subject,
            "version": schema.version,
            "format": format!("{:?}", schema.format),
            "is_automatic": Encoding::Auto.applies_to(&schema),
        }))
    });
    json(&json!({ "key": key, "value": value }))
}
