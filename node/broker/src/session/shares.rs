//! Kafka's share groups. A member needs `read` on the group and on its topics, and no permission on
//! the queues that implement them.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::join_all;
use kontiki_access::{Client, Kind, Principal, Right};
use kontiki_base::options::bounds;
use kontiki_base::{Code, Error, Kind as ErrorKind};
use kontiki_feeds::share::{
    Acknowledgement, Acquired, Consumer, Fetch, Progress, QueueNames, Settings,
};
use kontiki_groups::coordinator::{CoordinatorRequest, GroupKind, TopicPartition};
use kontiki_groups::offsets::{Lag, Offset, Position};
use kontiki_queues::Recipient;
use kontiki_shards::{Routing, boxed};
use kontiki_state::catalog::Catalog;
use kontiki_state::group::CommittedOffset;
use kontiki_storage::id::TopicId;

use crate::counters::Verb;
use crate::session::audit::Call;
use crate::session::caller::ItemResults;
use crate::session::groups::describe_offsets;
use crate::session::{Protocol, Session};

impl Session {
    /// Returns the effective configs of a share group. Like metadata, this needs no permission.
    pub fn share_settings(&self, group: &str) -> Settings {
        self.services.feeds.share_settings(group)
    }

    /// Returns the names of a share group's queues for a partition of a visible topic.
    pub fn share_queues(&self, group: &str, topic: &str, partition: u32) -> Option<QueueNames> {
        let names =
            |catalog: &Catalog| Some(QueueNames::of(group, catalog.topic_named(topic)?, partition));
        self.services.node.catalog.read(names).filter(|_| self.caller.may_see(Kind::Topic, topic))
    }

    /// Checks that the client may be a member of a share group.
    pub fn check_share_member(&self, group: &str) -> Result<(), Error> {
        self.caller.check(Verb::ShareFetch, group)?;
        self.services.groups.check_share(group)
    }

    /// Creates the consumer with which a member of a share group leases records on this node.
    pub fn share_consumer(&self, group: &str, member: &str) -> Arc<Consumer> {
        let client = &self.caller.client;
        let user = if let Principal::User(name) = client.principal() { Some(name) } else { None };
        let recipient = Recipient {
            name: Some(member.into()),
            user: user.cloned(),
            protocol: Some(self.caller.protocol.name()),
            address: client.from(),
        };
        self.services.feeds.share_consumer(group, recipient)
    }

    fn check_share_topic(&self, verb: Verb, topic: TopicId) -> Result<(), Error> {
        let name = self.topic_name(topic.0);
        let name = name.ok_or_else(|| Error::unknown_topic(&format!("id {}", topic.0)))?;
        self.caller.authorize_for(verb, Right::Read, Kind::Topic, &name)
    }

    /// Leases records for a member. Returns only the partitions that have records or an error.
    ///
    /// # Errors
    /// The client may not read the group, or has lost a permission while it waited.
    #[boxed]
    pub async fn share_fetch(
        &self,
        consumer: &Arc<Consumer>,
        mut fetch: Fetch,
    ) -> Result<Vec<(TopicPartition, Result<Acquired, Error>)>, Error> {
        let call = self.caller.start(Verb::ShareFetch, consumer.group())?;
        let (mut checked, mut refused) = (BTreeMap::new(), Vec::new());
        for at in fetch.partitions.iter() {
            let check = || self.check_share_topic(Verb::ShareFetch, at.topic);
            let result = checked.entry(at.topic).or_insert_with(check);
            refused.extend(result.as_ref().err().map(|error| (*at, Err(error.clone()))));
        }
        for (at, _) in &refused {
            Arc::make_mut(&mut fetch.partitions).remove(at);
        }
        let readable = checked.iter().filter(|(_, result)| result.is_ok());
        let names = Vec::from_iter(readable.filter_map(|(topic, _)| self.topic_name(topic.0)));
        let permits = |client: &Client| {
            client.allowed(Right::Read, Kind::Group, consumer.group())
                && names.iter().all(|name| client.allowed(Right::Read, Kind::Topic, name))
        };
        let fetching = pin!(async { Ok(consumer.fetch(&fetch).await) });
        let fetched = call.finish(self.while_permitted(permits, fetching).await)?;
        refused.extend(fetched);
        Ok(refused)
    }

    /// Applies a member's decisions on the records that it holds in one partition.
    ///
    /// # Errors
    /// A permission is missing, the member does not hold a record, or a shard is unavailable.
    #[boxed]
    pub async fn share_acknowledge(
        &self,
        consumer: &Consumer,
        at: TopicPartition,
        all: &[Acknowledgement],
    ) -> Result<(), Error> {
        let call = self.caller.start(Verb::ShareAcknowledge, consumer.group())?;
        let call = call.ensure(self.check_share_topic(Verb::ShareAcknowledge, at.topic))?;
        call.finish(consumer.acknowledge(at, all).await)
    }

    /// Returns a share group's progress in the selected partitions that the client may see. Another
    /// type of group has none.
    #[boxed]
    pub async fn share_progress(
        &self,
        group: &str,
        selects: &(dyn Fn(&str, u32) -> bool + Sync),
    ) -> Result<Vec<Progress>, Error> {
        let call = self.caller.start(Verb::FetchOffsets, group)?;
        let selects = |topic: &str, partition| {
            self.caller.may_see(Kind::Topic, topic) && selects(topic, partition)
        };
        call.finish(self.services.feeds.share_progress(group, &selects).await)
    }

    /// Like [`group_lag`](Self::group_lag), for a share group.
    pub(super) async fn share_lag(
        &self,
        group: &str,
        after: Option<(String, u32)>,
    ) -> Result<(Vec<Lag>, bool), Error> {
        let after = after.as_ref().map(|(topic, partition)| (topic.as_str(), *partition));
        let all = self.share_progress(group, &|topic, at| Some((topic, at)) > after).await?;
        let more = all.len() > bounds::PARTITIONS_MAX;
        // Clients take an offset without a time for none.
        let committed_ms = self.time_ms();
        let lag = |Progress { topic, at, start, end, waiting, oldest_ms, .. }| {
            let committed =
                Some(CommittedOffset { offset: start, committed_ms, ..CommittedOffset::default() });
            let position = Position { topic, partition: at.partition, committed };
            let mut lag = Lag::counted(position, (start, end), waiting);
            lag.oldest_ms = oldest_ms;
            lag
        };
        Ok((all.into_iter().take(bounds::PARTITIONS_MAX).map(lag).collect(), more))
    }

    /// Sets the start offsets of a share group without members, which is created if necessary.
    ///
    /// # Errors
    /// Permission is denied, or the group has members or another type.
    #[boxed]
    pub async fn reset_share_offsets(&self, group: &str, offsets: Vec<Offset>) -> ItemResults<()> {
        // Kafka lets a group's readers set its offsets.
        let right =
            if self.caller.protocol == Protocol::Kafka { Right::Read } else { Right::Alter };
        let call =
            Call::new(&self.caller, Verb::ResetOffsets, group, || describe_offsets(&offsets));
        let call = call.ensure(
            self.caller.admit().and_then(|()| self.client().may(right, Kind::Group, group)),
        )?;
        if offsets.is_empty() && !self.services.feeds.has_shares(group) {
            return call.finish_all(Ok(Vec::new()));
        }
        let locate = |topic: &str, partition| {
            self.client().may(Right::Read, Kind::Topic, topic)?;
            self.services.node.catalog.locate(topic, partition)
        };
        // As in Kafka, a request without a usable topic creates no group.
        let errors = offsets.iter().map(|it| locate(&it.topic, 0).err().map(Err));
        if let Some(errors) = errors.collect::<Option<Vec<_>>>()
            && let Err(error) = self.services.groups.describe(group, Routing::Forward).await
        {
            let is_unknown = error.code == Code::UNKNOWN_GROUP;
            return call.finish_all(if is_unknown { Ok(errors) } else { Err(error) });
        }
        let call = call.ensure(self.services.groups.ensure_share(group).await.map(drop))?;
        let call = call.ensure(self.check_empty(group, Routing::Forward).await)?;
        let reset = async |Offset { topic, partition, offset, .. }| {
            let topic = locate(&topic, partition)?.topic;
            self.services
                .feeds
                .reset_share(group, TopicPartition { topic, partition }, offset)
                .await
        };
        call.finish_all(Ok(join_all(offsets.into_iter().map(reset)).await))
    }

    /// Deletes the start offsets and failed records of a share group without members, in these
    /// topics. Returns the id of each topic.
    ///
    /// # Errors
    /// Permission is denied, or the group has members or is no share group.
    #[boxed]
    pub async fn delete_share_offsets(&self, group: &str, topics: &[String]) -> ItemResults<u64> {
        let call =
            self.caller.start_with(Verb::ResetOffsets, group, || format!("delete={topics:?}"))?;
        let described = self.services.groups.describe(group, Routing::Forward).await;
        let call = call.ensure(described.and_then(|it| require_share(group, it.kind)))?;
        let call = call.ensure(self.check_empty(group, Routing::Forward).await)?;
        let mut results = Vec::new();
        for name in topics {
            let deleting = async {
                self.client().may(Right::Read, Kind::Topic, name)?;
                let topic = self.services.node.catalog.locate(name, 0)?.topic;
                if self.services.feeds.delete_shares(group, Some(topic)).await? {
                    return Ok(topic.0);
                }
                let detail = format!("group {group:?} has no offsets in topic {name:?}");
                Err(Error::new(ErrorKind::NotFound, Code::UNKNOWN_TOPIC, detail))
            };
            results.push(deleting.await);
        }
        call.finish_all(Ok(results))
    }

    async fn check_empty(&self, group: &str, routing: Routing) -> Result<(), Error> {
        let request = CoordinatorRequest::CheckEmpty;
        self.services.groups.call_coordinator(group, request, routing).await.map(drop)
    }

    /// Deletes the feeds and queues of a share group that is about to be deleted. The group goes
    /// last, so that an interrupted deletion can be repeated.
    pub(super) async fn delete_shares(&self, group: &str, routing: Routing) -> Result<(), Error> {
        if self.services.feeds.has_shares(group) {
            match self.check_empty(group, routing).await {
                Err(error) if error.code != Code::UNKNOWN_GROUP => return Err(error),
                Ok(()) | Err(_) => self.services.feeds.delete_shares(group, None).await?,
            };
        }
        Ok(())
    }
}

/// Refuses another type of group as if it did not exist, as Kafka does.
///
/// # Errors
/// `kind` is not that of a share group.
pub fn require_share(group: &str, kind: GroupKind) -> Result<(), Error> {
    let detail = || format!("group {group:.255} is not a share group: check the name");
    let refusal = || Error::new(ErrorKind::NotFound, Code::UNKNOWN_GROUP, detail());
    (kind == GroupKind::Share).then_some(()).ok_or_else(refusal)
}
