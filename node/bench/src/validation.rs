//! `kontiki bench validation`: compares producing JSON to a topic that requires a schema with the
//! same load on one that does not. The topics alternate, so that a temporary slowdown of the
//! machine affects both.

use std::time::Instant;

use anyhow::ensure;
use bytes::Bytes;
use kontiki_client::{Client, v1};
use serde_json::{Value, json};

use crate::comparison::{Row, table};
use crate::produce::Load;
use crate::stats::Latencies;
use crate::{BenchArgs, Environment, progress};

/// Number of rounds. The median is reported.
const ROUNDS: usize = 5;
const IN_FLIGHT: usize = 1_024;
/// The lowest desired ratio to the throughput without validation.
const TARGET: f64 = 0.5;
const SUBJECT: &str = "orders";
/// The size of an order's fixed members, and of each of its items.
const FIXED_BYTES: usize = 160;
const ITEM_BYTES: usize = 93;

/// Runs the benchmark on a new cluster, and prints the results.
pub async fn run(args: &BenchArgs, environment: Environment) -> anyhow::Result<()> {
    args.reject_variants("validation")?;
    progress("measuring the throughput with validation");
    let cluster = args.cluster().await?;
    let client = cluster.client()?;
    let mut definition = v1::Schema::default();
    definition.set_format(v1::SchemaFormat::Json);
    definition.text = schema().to_string();
    let mut request = v1::RegisterSchemaRequest::default();
    (request.subject, request.schema) = (SUBJECT.to_owned(), Some(definition));
    client.admin().register_schema(request).await?;
    let value = order(args.record_bytes);
    let mut loads = Vec::new();
    for (topic, subject) in [("plain", None), ("validated", Some(SUBJECT))] {
        create_topic(&client, topic, subject).await?;
        loads.push(load(&client, topic, value.clone()).await?);
    }
    let mut invalid = load(&client, "validated", Bytes::from("{}")).await?;
    let refused = invalid.send(1, 1, &mut Latencies::default()).await.is_err();
    ensure!(refused, "the topic accepted an invalid record, so it does not validate");
    let records = args.records(None, 40_000, 200_000);
    let mut rates = [[0.0; 2]; ROUNDS];
    for round in &mut rates {
        for (rate, load) in round.iter_mut().zip(&mut loads) {
            let started = Instant::now();
            load.send(records, IN_FLIGHT, &mut Latencies::default()).await?;
            *rate = records as f64 / started.elapsed().as_secs_f64();
        }
    }
    let rows = [Row::measured("produce: records/s", 0, &rates).with_target_min(TARGET)];
    environment.print_rows(&rows, table)
}

async fn load(client: &Client, topic: &str, value: Bytes) -> anyhow::Result<Load> {
    Ok(Load::start(client, 1, 0, None).await?.with_value(topic, value))
}

async fn create_topic(client: &Client, topic: &str, subject: Option<&str>) -> anyhow::Result<()> {
    let setting = |subject: &str| ("schema_subject".to_owned(), subject.to_owned());
    let request = v1::CreateTopicRequest {
        topic: topic.to_owned(),
        partitions: 1,
        settings: subject.map(setting).into_iter().collect(),
        ..Default::default()
    };
    client.admin().create_topic(request).await?;
    Ok(())
}

/// Returns a schema that constrains every member of an [`order`].
fn schema() -> Value {
    let object = |properties: Value| {
        let required: Vec<_> =
            properties.as_object().into_iter().flat_map(|it| it.keys()).collect();
        json!({ "type": "object", "required": required, "properties": properties,
                "additionalProperties": false })
    };
    let text = json!({ "type": "string", "maxLength": 200 });
    let item = object(json!({
        "sku": text, "name": text,
        "quantity": { "type": "integer", "minimum": 1 },
        "price": { "type": "number", "minimum": 0 },
    }));
    object(json!({
        "id": text, "customer": text, "created": text, "note": text,
        "status": { "enum": ["created", "paid", "shipped"] },
        "items": { "type": "array", "items": item },
    }))
}

/// Returns an order of `bytes` bytes, unless that is too few for its fixed members.
fn order(bytes: usize) -> Bytes {
    let item = |number: usize| {
        json!({ "sku": format!("SKU-{number:08}"), "name": "Stainless steel water bottle, 1 l",
                "quantity": 2, "price": 19.99 })
    };
    let items: Vec<_> = (0..bytes.saturating_sub(FIXED_BYTES) / ITEM_BYTES).map(item).collect();
    let mut order = json!({
        "id": "3f2c8a54-7d1e-4b6a-9c0f-5e8d2a7b1c43", "customer": "customer-000042",
        "created": "2026-01-01T12:00:00Z", "status": "paid", "items": items, "note": "",
    });
    order["note"] = "x".repeat(bytes.saturating_sub(order.to_string().len())).into();
    order.to_string().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_has_the_requested_size_and_a_note_within_the_schema() {
        for bytes in [256, 1_024, 65_536] {
            let text = order(bytes);
            let note = serde_json::from_slice::<Value>(&text).expect("JSON")["note"].to_string();
            assert_eq!(text.len(), bytes);
            assert!(note.len() <= 200, "{bytes}: {}", note.len());
        }
    }
}
