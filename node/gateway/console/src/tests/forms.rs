//! Checks the descriptions of settings against the broker.

use kontiki_broker::access::Options as AccessOptions;
use kontiki_broker::queues::QueueSettings;
use kontiki_broker::topics::{queue_settings, settings};
use serde_json::json;

use super::node::node;

#[tokio::test]
async fn forms_have_every_setting_with_its_default_and_its_keywords() {
    let node = node(AccessOptions::default()).await;
    node.create_topic("topic").await;
    node.create_queue("queue").await;
    for kind in ["topic", "queue"] {
        let form = node.view(&format!("/api/form/settings?kind={kind}"), "").await;
        let object = node.view(&format!("/api/{kind}?name={kind}"), "").await;
        let [described, actual] =
            [(&form, "default"), (&object["settings"], "value")].map(|(rows, field)| {
                let rows = rows.as_array().unwrap().iter();
                let mut pairs: Vec<_> =
                    rows.map(|it| json!([it["name"], it[field]]).to_string()).collect();
                pairs.sort();
                pairs
            });
        assert_eq!(described, actual, "{kind}");
        for row in form.as_array().unwrap() {
            let (name, usual) = (row["name"].as_str().unwrap(), QueueSettings::default());
            for choice in row["choices"].as_array().unwrap().iter().map(|it| it.as_str().unwrap()) {
                let is_valid = settings::normalize(name, choice).is_some()
                    || queue_settings::set(&mut usual.clone(), name, Some(choice), &usual).is_ok();
                assert!(is_valid, "{name}={choice}");
            }
        }
    }
}
