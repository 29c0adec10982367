//! Creates the workload's topics, with settings that the seed chooses.

use kontiki_checks::history::kafka::{INPUT, KafkaTopic, OUTPUTS, TABLE};
use kontiki_checks::names::DELETE_RETENTION_MS;
use kontiki_client::v1;
use rand::Rng as _;

use crate::clients::kafka::actor::Actor;

pub(crate) async fn create(actor: &mut Actor) -> Result<(), String> {
    let mut input = Vec::new();
    // Neither setting may weaken a transaction.
    if actor.rng.random_bool(0.3) {
        input.push(("durability", "leader".to_owned()));
    }
    if actor.rng.random_bool(0.3) {
        input.push(("compression", "lz4".to_owned()));
    }
    let table = vec![
        ("cleanup_policy", "compact".to_owned()),
        ("delete_retention_ms", DELETE_RETENTION_MS.to_string()),
        ("compaction_lag_ms_max", actor.rng.random_range(500..=2_000_u32).to_string()),
        ("dirty_ratio_min", "0.01".to_owned()),
    ];
    let outputs = OUTPUTS.map(|topic| (topic, Vec::new()));
    for (topic, settings) in [(INPUT, input), (TABLE, table)].into_iter().chain(outputs) {
        create_one(actor, topic, settings).await?;
    }
    Ok(())
}

/// Retries for as long as faults can explain a failure.
async fn create_one(
    actor: &mut Actor,
    topic: KafkaTopic,
    settings: Vec<(&str, String)>,
) -> Result<(), String> {
    let request = v1::CreateTopicRequest {
        topic: topic.name.to_owned(),
        partitions: topic.partitions,
        settings: settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
        if_not_exists: true,
        ..v1::CreateTopicRequest::default()
    };
    let native = actor.environment.native.clone();
    loop {
        let is_last = actor.is_stopped();
        match Box::pin(native.admin().create_topic(request.clone())).await {
            Ok(_) => return Ok(()),
            Err(error) if is_last => {
                return Err(format!("failed to create topic {}: {error}", topic.name));
            }
            Err(_) => actor.pause(100..=300).await,
        }
    }
}
