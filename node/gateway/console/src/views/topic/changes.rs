//! Changes to a topic, and sending a record.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_broker::metadata::TopicSelector;
use kontiki_broker::options::bounds;
use kontiki_broker::produce::{
    self, Acks, Compression, Data, PartitionRecords, Record, RecordSet, partition_for_key,
};
use kontiki_broker::records::DeleteTarget;
use kontiki_broker::topics::NewTopic;
use kontiki_broker::{Error, Routing, Session};
use serde::Deserialize;
use serde_json::json;

use crate::encoding::{NewContent, Parts};
use crate::request::{ViewRequest, json};

const SEND_TIMEOUT: Duration = Duration::from_secs(30);

fn partition_count(session: &Session, name: &str) -> Result<u32, Error> {
    let mut metadata = session.metadata(TopicSelector::ByName(vec![name.to_owned()]))?;
    let (_, partitions) =
        metadata.topics.pop().ok_or_else(|| Error::unknown_topic(name))?.outcome?;
    Ok(partitions.last().map_or(0, |last| last.partition + 1))
}

pub(super) async fn create(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Input {
        name: String,
        partitions: u32,
        #[serde(default)]
        settings: BTreeMap<String, String>,
    }
    let Input { name: topic, partitions, settings } = request.input()?;
    let (validate_only, if_not_exists) = (false, false);
    let topic = NewTopic { topic, partitions, settings, validate_only, if_not_exists, queue: None };
    request.session.create_topic(topic).await?;
    json(&json!({}))
}

pub(super) async fn alter(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Input {
        name: String,
        set: BTreeMap<String, String>,
        reset: Vec<String>,
    }
    let Input { name, set, reset } = request.input()?;
    request.session.alter_topic(&name, set, reset, false).await?;
    json(&json!({}))
}

pub(super) async fn add_partitions(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Input {
        name: String,
        total: u32,
    }
    let Input { name, total } = request.input()?;
    request.session.add_partitions(&name, total, false).await?;
    json(&json!({}))
}

pub(super) async fn send(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Input {
        name: String,
        /// The default is the partition that producers choose for the key, or 0 without a key.
        partition: Option<u32>,
        content: NewContent,
    }
    let Input { name, partition, content } = request.input()?;
    let Parts { key, value, headers } =
        content.encode(request.session, std::slice::from_ref(&name)).await?;
    let count = partition_count(request.session, &name)?;
    let partition = partition.or_else(|| partition_for_key(key.as_deref()?, count)).unwrap_or(0);
    let records = vec![Record { key, value, headers, timestamp_ms: 0 }];
    let data = Data::Records(RecordSet { records, compression: Compression::None, producer: None });
    let produced = request.session.produce(produce::Request {
        acks: Acks::Quorum,
        timeout: SEND_TIMEOUT,
        routing: Routing::Forward,
        partitions: vec![PartitionRecords { topic: name.clone(), partition, data }],
    })?;
    let ack = Box::pin(produced).await.pop().transpose()?;
    request.session.audit_change("produce", "topic", &name);
    let offset = ack.and_then(|ack| ack.base_offset).map(|offset| offset.to_string());
    json(&json!({ "partition": partition, "offset": offset }))
}

pub(super) async fn purge(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Input {
        name: String,
        /// The default is all partitions.
        partition: Option<u32>,
        /// The first offset to keep; the default is to keep none.
        before: Option<String>,
    }
    let Input { name, partition, before } = request.input()?;
    let before = before.map(|text| text.parse::<u64>()).transpose();
    let before = before.map_err(|_| Error::invalid("the offset", "invalid", "0 or more"))?;
    let partitions: Vec<u32> = match partition {
        Some(one) => vec![one],
        None if before.is_some() => {
            return Err(Error::invalid("the partition", "missing", "one for the offset"));
        }
        None => (0..partition_count(request.session, &name)?).collect(),
    };
    let mut purged = 0;
    for some in partitions.chunks(bounds::PARTITIONS_MAX) {
        let mut targets = Vec::with_capacity(some.len());
        for &partition in some {
            targets.push(DeleteTarget { topic: name.clone(), partition, before });
        }
        let results = request.session.delete_records(targets).await;
        let results = results.unwrap_or_else(|error| vec![Err(error)]);
        purged += results.iter().flatten().count();
        if let Some(error) = results.into_iter().find_map(Result::err) {
            let all = partitions.len();
            let progress = format!("purged only {purged} of {all} partitions: {}", error.detail);
            return Err(if purged == 0 { error } else { Error { detail: progress, ..error } });
        }
    }
    json(&json!({}))
}

pub(super) async fn delete(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Input {
        name: String,
    }
    let Input { name } = request.input()?;
    request.session.delete_topic(&name).await?;
    json(&json!({}))
}
