//! Consumer groups and their offsets.

use std::pin::pin;

use kontiki_access::{Client, Kind, Right};
use kontiki_base::Error;
use kontiki_groups::admin::GroupPage;
use kontiki_groups::coordinator::{
    Committer, CoordinatorRequest, CoordinatorResponse, GroupDescription, GroupState, Heartbeat,
    MemberDescription, PatternUser, Subscription,
};
use kontiki_groups::membership::{Join, Membership};
use kontiki_groups::offsets::{CommitOrder, Lag, Offset, Position};
use kontiki_shards::{Routing, boxed};
use kontiki_storage::id::NodeId;

use crate::activity::GroupUse;
use crate::counters::Verb;
use crate::session::Session;

/// Describes new offsets for the audit log.
pub(super) fn describe_offsets(offsets: &[Offset]) -> String {
    let each = offsets.iter().map(|it| format!("{:?}/{}={}", it.topic, it.partition, it.offset));
    each.collect::<Vec<_>>().join(" ")
}

impl Session {
    /// Returns the node that coordinates a group, if known.
    pub fn group_coordinator(&self, group: &str) -> Result<Option<NodeId>, Error> {
        let call = self.caller.start(Verb::DescribeGroup, group)?;
        let shard = self.services.groups.shard_of(group);
        let result = shard.map(|shard| self.services.node.router.advertised_leader(shard).0);
        call.finish(result)
    }

    /// Whether this node believes that it is the coordinator of a consumer group. It does not ask
    /// other nodes.
    pub fn coordinates(&self, group: &str) -> bool {
        self.services.groups.coordinator(group).is_ok_and(|node| node == Some(self.node()))
    }

    /// Sends a member's request (such as join, heartbeat or leave) to the group's coordinator. The
    /// response may be delayed until all other members have joined.
    ///
    /// # Errors
    /// The coordinator rejects the request or is unavailable, or a subscribed topic is denied.
    pub async fn group_request(
        &self,
        group: &str,
        mut request: CoordinatorRequest,
        routing: Routing,
    ) -> Result<CoordinatorResponse, Error> {
        let mut call = self.caller.start(Verb::JoinGroup, group)?;
        if let CoordinatorRequest::Heartbeat(Heartbeat {
            subscription: Some(subscription), ..
        }) = &mut request
        {
            call = call.ensure(self.check_subscription(subscription))?;
        }
        self.record_client(Kind::Group, group);
        let permits = |client: &Client| client.allowed(Right::Read, Kind::Group, group);
        let result = self
            .while_permitted(
                permits,
                pin!(self.services.groups.call_coordinator(group, request, routing)),
            )
            .await;
        call.finish(result)
    }

    /// Checks that the client may read the topics that it subscribes to. A pattern is restricted to
    /// topics that it may read.
    fn check_subscription(&self, subscription: &mut Subscription) -> Result<(), Error> {
        for topic in &subscription.topics {
            self.caller.authorize_for(Verb::JoinGroup, Right::Read, Kind::Topic, topic)?;
        }
        let client = &self.caller.client;
        if let Some(pattern) = &mut subscription.pattern
            && !client.may_do_everything()
        {
            let (user, roles) = (client.principal().name().to_owned(), client.roles().to_vec());
            pattern.reader = Some(Box::new(PatternUser { user, roles }));
        }
        Ok(())
    }

    /// Makes the client a member of a group for as long as it is connected.
    ///
    /// # Errors
    /// The name is invalid, or the client lacks permission to join the group or read a topic.
    pub fn join_group(&self, mut join: Join) -> Result<Membership, Error> {
        let call = self.caller.start(Verb::JoinGroup, &join.group)?;
        let call = call.ensure(self.check_subscription(&mut join.subscription))?;
        self.record_client(Kind::Group, &join.group);
        call.finish(self.services.groups.membership(join))
    }

    /// Commits a group's offsets, which never expire. Returns a result for each offset.
    ///
    /// # Errors
    /// The client is not a member that may commit, or there are too many permanent groups. No
    /// offset is committed then.
    pub async fn commit_offsets(
        &self,
        group: &str,
        committer: Committer,
        mut offsets: Vec<Offset>,
        routing: Routing,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let call = self.caller.start(Verb::CommitOffsets, group)?;
        self.record_commit(group, &committer);
        let denied = self.caller.take_denied(Verb::Fetch, &mut offsets, |one| &one.topic);
        let result = match denied.covers_all() {
            true => Ok(Vec::new()),
            false => self.services.groups.commit(group, committer, offsets, routing).await,
        };
        let result = result.map(|result| denied.merge(result, |_, error| Err(error)));
        call.finish_all(result)
    }

    /// Like [`commit_offsets`](Self::commit_offsets), for a Kafka connection, which pipelines its
    /// commits. These offsets expire, as in Kafka.
    ///
    /// # Errors
    /// The client is not a member that may commit.
    pub async fn commit_offsets_in_order(
        &self,
        group: &str,
        by: Committer,
        mut offsets: Vec<Offset>,
        order: Box<dyn CommitOrder>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let call = self.caller.start(Verb::CommitOffsets, group)?;
        self.record_commit(group, &by);
        let denied = self.caller.take_denied(Verb::Fetch, &mut offsets, |one| &one.topic);
        let result = match denied.covers_all() {
            true => Ok(Vec::new()),
            false => self.services.groups.commit_in_order(group, by, offsets, order).await,
        };
        call.finish_all(result.map(|result| denied.merge(result, |_, error| Err(error))))
    }

    /// Returns a group's committed offsets for `partitions`, or for all partitions if `None`.
    #[boxed]
    pub async fn committed_offsets(
        &self,
        group: &str,
        partitions: Option<Vec<(String, u32)>>,
        routing: Routing,
    ) -> Result<Vec<Position>, Error> {
        let call = self.caller.start(Verb::FetchOffsets, group)?;
        let is_named = partitions.is_some();
        if is_named {
            self.record_group(group, GroupUse::Query);
        }
        let result = self.services.groups.committed(group, partitions, routing).await;
        let visible = self.caller.visible(Right::Describe, &[Kind::Topic]);
        let result = result.map(|mut found| {
            found.retain(|one| is_named || visible.allows(&one.topic));
            found
                .iter_mut()
                .filter(|one| !visible.allows(&one.topic))
                .for_each(|one| one.committed = None);
            found
        });
        call.finish(result)
    }

    /// Like [`committed_offsets`](Self::committed_offsets), and also returns for each position
    /// whether a transaction has a pending offset there. A consumer must not start at such a
    /// position (KIP-447).
    #[boxed]
    pub async fn fetch_stable_offsets(
        &self,
        group: &str,
        partitions: Option<Vec<(String, u32)>>,
        routing: Routing,
    ) -> Result<Vec<(Position, bool)>, Error> {
        let call = self.caller.start(Verb::FetchOffsets, group)?;
        let is_named = partitions.is_some();
        if is_named {
            self.record_group(group, GroupUse::Query);
        }
        let mut result = self.services.groups.committed_stable(group, partitions, routing).await;
        let visible = self.caller.visible(Right::Describe, &[Kind::Topic]);
        if let Ok(found) = &mut result {
            found.retain(|(one, _)| is_named || visible.allows(&one.topic));
        }
        for (position, is_pending) in result.iter_mut().flatten() {
            if !visible.allows(&position.topic) {
                (position.committed, *is_pending) = (None, false);
            }
        }
        call.finish(result)
    }

    /// Checks that the client may reset a group's offsets, before a preview of that.
    pub fn authorize_reset(&self, group: &str) -> Result<(), Error> {
        self.caller.authorize(Verb::ResetOffsets.name(), Right::Alter, Kind::Group, group)
    }

    /// Sets the committed offsets of a group that has no members.
    ///
    /// # Errors
    /// The group has members, a transaction has a pending offset in one of the partitions, or the
    /// coordinator is unavailable.
    #[boxed]
    pub async fn reset_offsets(
        &self,
        group: &str,
        offsets: Vec<Offset>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        if self.services.feeds.has_shares(group) {
            return self.reset_share_offsets(group, offsets).await;
        }
        let call =
            self.caller.start_with(Verb::ResetOffsets, group, || describe_offsets(&offsets))?;
        let call = call.ensure(self.check_offset_topics(offsets.iter().map(|it| &it.topic)))?;
        let result = self.services.groups.reset(group, offsets).await;
        call.finish_all(result)
    }

    /// Deletes the committed offsets of some partitions from a group that has no members.
    ///
    /// # Errors
    /// The group has members or does not exist, or the coordinator is unavailable.
    #[boxed]
    pub async fn delete_offsets(
        &self,
        group: &str,
        partitions: Vec<(String, u32)>,
        routing: Routing,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let detail = || format!("delete={partitions:?}");
        let call = self.caller.start_with(Verb::ResetOffsets, group, detail)?;
        let call = call.ensure(self.check_offset_topics(partitions.iter().map(|it| &it.0)))?;
        let result = self.services.groups.delete_offsets(group, partitions, routing).await;
        call.finish_all(result)
    }

    /// Deletes the committed offsets of some partitions, except in topics that a member of the
    /// group subscribes to. Returns a result for each partition.
    ///
    /// # Errors
    /// The group does not exist or has members that are not consumers, or the coordinator is
    /// unavailable.
    #[boxed]
    pub async fn delete_unsubscribed_offsets(
        &self,
        group: &str,
        partitions: Vec<(String, u32)>,
        routing: Routing,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let detail = || format!("delete={partitions:?}");
        let call = self.caller.start_with(Verb::ResetOffsets, group, detail)?;
        // With only `delete` on the group, the client must be able to read the topics, as in Kafka.
        let client = &self.caller.client;
        let may_read = |(topic, _): &(String, u32)| client.may(Right::Read, Kind::Topic, topic);
        let checked = match client.allowed(Right::Alter, Kind::Group, group) {
            true => self.check_offset_topics(partitions.iter().map(|it| &it.0)),
            false => partitions.iter().try_for_each(may_read),
        };
        if let Err(error) = checked {
            return call.finish_all(Ok(vec![Err(error); partitions.len()]));
        }
        let groups = &self.services.groups;
        call.finish_all(groups.delete_unsubscribed_offsets(group, partitions, routing).await)
    }

    /// A group's offsets in a topic cannot be changed by a client to which a rule denies the topic.
    fn check_offset_topics<'a>(
        &self,
        topics: impl Iterator<Item = &'a String>,
    ) -> Result<(), Error> {
        let rights = topics.flat_map(|topic| [(Right::Read, topic), (Right::Describe, topic)]);
        rights
            .filter(|(right, topic)| self.client().is_denied(*right, Kind::Topic, topic))
            .try_for_each(|(right, topic)| self.client().may(right, Kind::Topic, topic))
    }

    /// Returns a page of a group's lag in the partitions after `after`, and whether more follow.
    /// Covers all partitions of the topics that members subscribe to or have committed in.
    #[boxed]
    pub async fn group_lag(
        &self,
        group: &str,
        after: Option<(String, u32)>,
    ) -> Result<(Vec<Lag>, bool), Error> {
        if self.services.feeds.has_shares(group) {
            return self.share_lag(group, after).await;
        }
        let call = self.caller.start(Verb::FetchOffsets, group)?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Topic]);
        let result = self.services.groups.lag(group, after, &visible).await;
        call.finish(result)
    }

    /// Returns the state and members of a group, without the topics that the client may not see.
    #[boxed]
    pub async fn describe_group(
        &self,
        group: &str,
        routing: Routing,
    ) -> Result<GroupDescription, Error> {
        let call = self.caller.start(Verb::DescribeGroup, group)?;
        let mut found = call.finish(self.services.groups.describe(group, routing).await)?;
        if !self.client().may_do_everything() {
            let visible = self.caller.visible(Right::Describe, &[Kind::Topic]);
            self.services.groups.retain_topics(&mut found, &visible);
        }
        Ok(found)
    }

    /// Returns the state of a group that [`list_groups`](Self::list_groups) has returned, if its
    /// coordinator responds. It is part of that request, so it does not count toward rate limits.
    #[boxed]
    pub async fn group_state(&self, group: &str) -> Option<GroupState> {
        if !self.client().allowed(Right::Describe, Kind::Group, group) {
            return None;
        }
        Some(self.services.groups.describe(group, Routing::Forward).await.ok()?.state)
    }

    /// Returns the partitions assigned to a member, limited to topics that the client may see.
    pub fn partitions_of(&self, member: &MemberDescription) -> Vec<(String, u32)> {
        let visible = self.caller.visible(Right::Describe, &[Kind::Topic]);
        let mut partitions = self.services.groups.partitions_of(member);
        partitions.retain(|(topic, _)| visible.allows(topic));
        partitions
    }

    /// Returns a page of groups sorted by name.
    #[boxed]
    pub async fn list_groups(&self, after: &str, limit: u32) -> Result<GroupPage, Error> {
        let call = self.caller.start(Verb::ListGroups, "")?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Group]);
        let result = self.services.groups.list(after, limit, &visible).await;
        call.finish(result)
    }

    /// Deletes a group with its offsets, if it has no members.
    ///
    /// # Errors
    /// The group has members or does not exist, or the coordinator is unavailable.
    #[boxed]
    pub async fn delete_group(&self, group: &str, routing: Routing) -> Result<(), Error> {
        let call = self.caller.start(Verb::DeleteGroup, group)?;
        let call = call.ensure(self.delete_shares(group, routing).await)?;
        let result = self.services.groups.delete(group, routing).await;
        call.finish(result)
    }
}
