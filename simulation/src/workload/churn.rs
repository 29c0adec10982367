//! Creates, alters, describes and deletes topics.

use std::collections::BTreeMap;

use kontiki_client::{Client, Error, v1};
use rand::Rng as _;
use rand::seq::IndexedRandom as _;

use super::Context;
use crate::history::{Call, OpResponse};

pub(super) async fn run(mut context: Context) {
    while !context.stopped() {
        let names = &context.topics.churned;
        let topic = names.choose(&mut context.rng).expect("the list is not empty").clone();
        let retention_ms = context.rng.random_range(60_000..10_000_000_u64);
        let settings = BTreeMap::from([("retention_ms".to_owned(), retention_ms.to_string())]);
        let partitions = context.rng.random_range(1..4);
        let call = match context.rng.random_range(0..10) {
            0..=2 => Call::CreateTopic { topic, partitions, settings },
            3..=4 => Call::AlterTopic { topic, settings },
            5 => Call::AddPartitions { topic, partitions: partitions + 1 },
            6..=7 => Call::DescribeTopic { topic },
            _ => Call::DeleteTopic { topic },
        };
        let client = context.client.clone();
        context.op(call.clone(), execute(&client, call)).await;
        context.pause().await;
    }
}

pub(super) async fn execute(client: &Client, call: Call) -> Result<OpResponse, Error> {
    let admin = client.admin();
    match call {
        Call::CreateTopic { topic, partitions, settings } => {
            let settings = settings.into_iter().collect();
            let request =
                v1::CreateTopicRequest { topic, partitions, settings, ..Default::default() };
            let created = admin.create_topic(request).await?;
            let settings = BTreeMap::new();
            Ok(OpResponse::Topic { id: created.topic_id, partitions: created.partitions, settings })
        }
        Call::AlterTopic { topic, settings } => {
            let set = settings.into_iter().collect();
            let request = v1::AlterTopicRequest { topic, set, ..Default::default() };
            let altered = admin.alter_topic(request).await?;
            Ok(OpResponse::Settings(altered.settings.into_iter().collect()))
        }
        Call::AddPartitions { topic, partitions } => {
            let request = v1::AddPartitionsRequest { topic, partitions };
            Ok(OpResponse::Partitions(admin.add_partitions(request).await?.partitions))
        }
        Call::DescribeTopic { topic } => {
            let found = admin.describe_topic(v1::DescribeTopicRequest { topic }).await?;
            Ok(OpResponse::Topic {
                id: found.topic_id,
                partitions: u32::try_from(found.partitions.len())
                    .expect("the partition count fits in u32"),
                settings: found.settings.into_iter().collect(),
            })
        }
        Call::DeleteTopic { topic } => {
            admin.delete_topic(v1::DeleteTopicRequest { topic }).await?;
            Ok(OpResponse::Done)
        }
        Call::Produce { .. }
        | Call::Fetch { .. }
        | Call::Earliest { .. }
        | Call::Latest { .. }
        | Call::Send { .. }
        | Call::Receive { .. }
        | Call::Settle { .. }
        | Call::Publish { .. }
        | Call::StartRedrive { .. }
        | Call::ListRedrives { .. }
        | Call::Bind { .. }
        | Call::Unbind { .. }
        | Call::Subscribe { .. }
        | Call::Follow
        | Call::Unsubscribe { .. }
        | Call::Count { .. }
        | Call::Kafka(_)
        | Call::Amqp(_)
        | Call::Consumer(_)
        | Call::Ledger(_)
        | Call::Compaction(_)
        | Call::Unit(_)
        | Call::Events(_)
        | Call::Schemas(_)
        | Call::Group { .. }
        | Call::DeleteRecords { .. } => unreachable!("not a topic administration call"),
    }
}
