//! Members of a share group that reads the committed records of the input. They use any node,
//! release or abandon some records, and send no heartbeats, which leases do not depend on.

use std::time::Duration;

use kafka_protocol::messages::describe_share_group_offsets_request as describe;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, GroupId, IncrementalAlterConfigsRequest, MetadataRequest,
    ShareAcknowledgeRequest, ShareFetchRequest, TopicName,
};
use kontiki_checks::history::kafka::{INPUT, KafkaCall, KafkaRead};
use kontiki_checks::history::{OpResponse, PartitionName};
use rand::Rng as _;
use tokio::time::Instant;

use crate::clients::kafka::actor::{Actor, Failure};
use crate::clients::kafka::client::{Client, Target, first_error, text};
use crate::clients::kafka::consumer::drop_aborted;

const GROUP: &str = "kafka-share";
/// No record fails, so every one must be accepted. Few locks make the copiers wait for demand.
const CONFIGS: [(&str, &str); 5] = [
    ("share.partition.max.record.locks", "100"),
    ("share.auto.offset.reset", "earliest"),
    ("share.isolation.level", "read_committed"),
    ("share.record.lock.duration.ms", "3000"),
    ("share.delivery.count.limit", "32767"),
];
const GROUP_RESOURCE: i8 = 32;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
/// Time limit for processing the remaining records after the faults.
const DRAINED_WITHIN: Duration = Duration::from_secs(40);

struct Member {
    client: Client,
    id: String,
    /// The input with its id, once the group is configured.
    topic: Option<FetchTopic>,
}

pub(crate) async fn run(actor: Actor) {
    let mut member = Member::new(actor);
    while !member.client.actor.is_stopped() {
        let partition = member.client.actor.rng.random_range(0..INPUT.partitions);
        let _ = Box::pin(member.process(&INPUT.partition(partition), true)).await;
        member.client.actor.pause(50..=500).await;
    }
}

/// Accepts records until the group has no lag. The input must be complete.
pub(crate) async fn drain(actor: Actor) {
    let (op, deadline) = (actor.invoke(KafkaCall::ShareDrain), Instant::now() + DRAINED_WITHIN);
    let mut member = Member::new(actor);
    let result = loop {
        for at in INPUT.all() {
            while Box::pin(member.process(&at, false)).await.is_ok_and(|count| count > 0) {}
        }
        let lags = member.lags().await;
        if lags.as_ref().is_ok_and(|it| *it == [0; INPUT.partitions as usize]) {
            break Ok(());
        }
        if Instant::now() >= deadline {
            break Err(Failure::Rejected(format!("the lags are {lags:?}")));
        }
        member.client.actor.pause(100..=300).await;
    };
    let _ = op.complete(result, |()| OpResponse::Done);
}

impl Member {
    fn new(actor: Actor) -> Self {
        let id = format!("member-{}", actor.unique_number());
        Self { client: Client::new(actor), id, topic: None }
    }

    /// Configures the group before the first fetch, and returns the input without partitions.
    async fn prepare(&mut self) -> Result<FetchTopic, Failure> {
        if let Some(topic) = &self.topic {
            return Ok(topic.clone());
        }
        let config = |(name, value)| {
            AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        let group = AlterConfigsResource::default().with_resource_type(GROUP_RESOURCE);
        let group = group.with_resource_name(text(GROUP)).with_configs(CONFIGS.map(config).into());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![group]);
        let node = Target::Node(self.client.any_node());
        self.client.call_once(&node, 1, &request, |it| it.responses[0].error_code).await?;
        let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(INPUT.name))));
        let request = MetadataRequest::default().with_topics(Some(vec![topic]));
        let request = request.with_allow_auto_topic_creation(false);
        let found =
            self.client.call_once(&node, 12, &request, |it| it.topics[0].error_code).await?;
        Ok(self.topic.insert(FetchTopic::default().with_topic_id(found.topics[0].topic_id)).clone())
    }

    /// Leases records in a new session, and acknowledges them. Returns their number.
    async fn process(&mut self, at: &PartitionName, may_fail: bool) -> Result<usize, Failure> {
        let (topic, index) = (self.prepare().await?, at.partition.cast_signed());
        let is_at_leader = !may_fail || self.client.actor.rng.random_bool(0.7);
        let target = if is_at_leader {
            Target::Leader(at.clone())
        } else {
            Target::Node(self.client.any_node())
        };
        let partition = FetchPartition::default().with_partition_index(index);
        let (group, member) = (Some(GroupId(text(GROUP))), Some(text(&self.id)));
        let request = ShareFetchRequest::default()
            .with_group_id(group.clone())
            .with_member_id(member.clone())
            .with_max_wait_ms(100)
            .with_max_bytes(64 << 10)
            .with_max_records(if may_fail { 20 } else { 500 })
            .with_topics(vec![topic.clone().with_partitions(vec![partition])]);
        let op = self.client.actor.invoke(KafkaCall::ShareFetch(at.clone()));
        let fetching = self.client.call_once(&target, 1, &request, |it| {
            let partitions = it.responses.iter().flat_map(|topic| &topic.partitions);
            first_error(partitions.map(|partition| partition.error_code).chain([it.error_code]))
        });
        let read = fetching.await.map(|response| {
            let records = response.responses[0].partitions[0].records.clone();
            drop_aborted(records.unwrap_or_default(), &[], 0)
        });
        let KafkaRead { records, .. } =
            op.complete(read, |it| OpResponse::KafkaRead(it.clone()))?;
        let (mut batches, mut accepted) = (Vec::new(), Vec::new());
        for (offset, _) in &records {
            let kind = match self.client.actor.rng.random_range(0..20_u32) {
                0 if may_fail => continue,
                1 | 2 if may_fail => RELEASE,
                _ => ACCEPT,
            };
            accepted.extend((kind == ACCEPT).then_some(*offset));
            let batch = AcknowledgementBatch::default().with_acknowledge_types(vec![kind]);
            let offset = offset.cast_signed();
            batches.push(batch.with_first_offset(offset).with_last_offset(offset));
        }
        if batches.is_empty() {
            return Ok(0);
        }
        let partition = AcknowledgePartition::default().with_partition_index(index);
        let topic = AcknowledgeTopic::default()
            .with_topic_id(topic.topic_id)
            .with_partitions(vec![partition.with_acknowledgement_batches(batches)]);
        let request = ShareAcknowledgeRequest::default().with_share_session_epoch(1);
        let request = request.with_group_id(group).with_member_id(member).with_topics(vec![topic]);
        let op = self.client.actor.invoke(KafkaCall::ShareAccept(at.clone(), accepted));
        let acknowledging = self.client.call_once(&target, 1, &request, |it| match it.error_code {
            0 => it.responses[0].partitions[0].error_code,
            code => code,
        });
        // After an error, some of the records may be settled.
        let result = acknowledging.await.map_err(|it| Failure::Unknown(format!("{it:?}")));
        op.complete(result.map(|_| records.len()), |_| OpResponse::Done)
    }

    async fn lags(&mut self) -> Result<Vec<i64>, Failure> {
        let group = describe::DescribeShareGroupOffsetsRequestGroup::default().with_topics(None);
        let group = group.with_group_id(GroupId(text(GROUP)));
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
        let target = Target::GroupCoordinator(GROUP.to_owned());
        let found = self.client.call(&target, 1, &request, |it| it.groups[0].error_code).await?;
        let partitions = found.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
        Ok(partitions.map(|partition| partition.lag).collect())
    }
}
