//! Consumer groups and their offsets.

use std::pin::pin;

use kontiki_access::{Client, Kind, Right};
use kontiki_groups::admin::Listed;
use kontiki_groups::coordinator::{
    Answer, Ask, Committer, Described, Description, Heartbeat, Reader, Subscription,
};
use kontiki_groups::membership::{Join, Membership};
use kontiki_groups::offsets::{Lag, Offset, Position};
use kontiki_shards::{Error, Kind as ErrorKind, Routing};
use kontiki_state::catalog::FeatureLevel;
use kontiki_storage::id::NodeId;

use crate::counts::Verb;
use crate::session::Session;

impl Session {
    /// Returns the node that coordinates a group, if known.
    ///
    /// # Errors
    /// The name is invalid, or the client lacks permission to describe the group.
    pub fn group_coordinator(&self, group: &str) -> Result<Option<NodeId>, Error> {
        let call = self.caller.may(Verb::DescribeGroup, group)?;
        let done = self.rooms.groups.coordinator(group);
        call.done(done)
    }

    /// Whether this node coordinates a group, according to its local state.
    #[must_use]
    pub fn coordinates(&self, group: &str) -> bool {
        self.rooms.groups.coordinator(group).is_ok_and(|node| node == Some(self.node()))
    }

    /// Sends a member's request (such as join, heartbeat or leave) to the group's coordinator. The
    /// response may be delayed until all other members have joined.
    ///
    /// # Errors
    /// The coordinator rejects the request or is unavailable, or a subscribed topic is denied.
    pub async fn ask_group(
        &self,
        group: &str,
        mut ask: Ask,
        routing: Routing,
    ) -> Result<Answer, Error> {
        let mut call = self.caller.may(Verb::JoinGroup, group)?;
        if let Ask::Heartbeat(Heartbeat { subscription: Some(subscription), .. }) = &mut ask {
            call = call.admit(self.may_read(subscription))?;
        }
        let permits = |client: &Client| client.allowed(Right::Read, Kind::Group, group);
        let done =
            self.while_permitted(permits, pin!(self.rooms.groups.ask(group, ask, routing))).await;
        call.done(done)
    }

    /// Checks the named topics, and limits a pattern to the topics that the client may read.
    fn may_read(&self, subscription: &mut Subscription) -> Result<(), Error> {
        for topic in &subscription.topics {
            self.caller.permit_to(Verb::JoinGroup, Right::Read, Kind::Topic, topic)?;
        }
        let client = &self.caller.client;
        let pattern = subscription.pattern.as_mut().filter(|_| !client.may_do_everything());
        let Some(pattern) = pattern else { return Ok(()) };
        if self.is_at(FeatureLevel::PATTERN_READER) {
            let (user, roles) = (client.principal().name().to_owned(), client.roles().to_vec());
            pattern.reader = Some(Box::new(Reader { user, roles }));
            return Ok(());
        }
        // A coordinator of an older release would assign all matching topics, even unreadable ones.
        let may_read = |topic: &str| client.allowed(Right::Read, Kind::Topic, topic);
        self.rooms.groups.check_pattern(pattern, may_read).inspect_err(|error| {
            if error.kind == ErrorKind::Denied {
                self.caller.audit_refusal(
                    Verb::JoinGroup.name(),
                    Kind::Topic.name(),
                    &pattern.text,
                );
            }
        })
    }

    /// Makes the client a member of a group for as long as it is connected.
    ///
    /// # Errors
    /// The name is invalid, or the client lacks permission to join the group or read a topic.
    pub fn join_group(&self, mut join: Join) -> Result<Membership, Error> {
        let call = self.caller.may(Verb::JoinGroup, &join.group)?;
        let call = call.admit(self.may_read(&mut join.subscription))?;
        call.done(self.rooms.groups.attend(join))
    }

    /// Commits a group's offsets. Returns a result for each offset.
    ///
    /// # Errors
    /// The client is not a member that may commit. No offset is committed then.
    pub async fn commit_offsets(
        &self,
        group: &str,
        by: Committer,
        mut offsets: Vec<Offset>,
        routing: Routing,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let call = self.caller.may(Verb::CommitOffsets, group)?;
        let sifted = self.caller.sift(Verb::Fetch, &mut offsets, |one| &one.topic);
        let done = match sifted.is_all() {
            true => Ok(Vec::new()),
            false => self.rooms.groups.commit(group, by, offsets, routing).await,
        };
        let done = done.map(|done| sifted.merge(done, |_, error| Err(error)));
        call.all_done(done)
    }

    /// Returns a group's committed offsets for `partitions`, or for all partitions if `None`.
    ///
    /// # Errors
    /// The coordinator is unavailable.
    pub async fn committed_offsets(
        &self,
        group: &str,
        partitions: Option<Vec<(String, u32)>>,
        routing: Routing,
    ) -> Result<Vec<Position>, Error> {
        let call = self.caller.may(Verb::FetchOffsets, group)?;
        let done = self.rooms.groups.committed(group, partitions, routing).await;
        let seen = self.caller.seen(Right::Describe, &[Kind::Topic]);
        let done = done.map(|mut found| {
            found
                .iter_mut()
                .filter(|one| !seen.has(&one.topic))
                .for_each(|one| one.committed = None);
            found
        });
        call.done(done)
    }

    /// Sets the committed offsets of a group that has no members.
    ///
    /// # Errors
    /// The group has members, or the coordinator is unavailable.
    pub async fn reset_offsets(
        &self,
        group: &str,
        offsets: Vec<Offset>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let detail = || {
            let each =
                offsets.iter().map(|it| format!("{:?}/{}={}", it.topic, it.partition, it.offset));
            each.collect::<Vec<_>>().join(" ")
        };
        let call = self.caller.may_with(Verb::ResetOffsets, group, detail)?;
        let by = Committer::default();
        let done = self.rooms.groups.commit(group, by, offsets, Routing::Forward).await;
        call.all_done(done)
    }

    /// Deletes the committed offsets of some partitions from a group that has no members.
    ///
    /// # Errors
    /// The group has members or does not exist, or the coordinator is unavailable.
    pub async fn forget_offsets(
        &self,
        group: &str,
        partitions: Vec<(String, u32)>,
        routing: Routing,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let detail = || format!("delete={partitions:?}");
        let call = self.caller.may_with(Verb::ResetOffsets, group, detail)?;
        let done = self.rooms.groups.forget(group, partitions, routing).await;
        call.all_done(done)
    }

    /// Returns a page of a group's lag in the partitions after `after`, and whether more follow.
    /// Covers the partitions with a committed offset and those that members subscribe to.
    ///
    /// # Errors
    /// The coordinator is unavailable.
    pub async fn group_lag(
        &self,
        group: &str,
        after: Option<(String, u32)>,
    ) -> Result<(Vec<Lag>, bool), Error> {
        let call = self.caller.may(Verb::FetchOffsets, group)?;
        let seen = self.caller.seen(Right::Describe, &[Kind::Topic]);
        let done = self.rooms.groups.lag(group, after).await.map(|(mut lags, more)| {
            lags.retain(|lag| seen.has(&lag.position.topic));
            (lags, more)
        });
        call.done(done)
    }

    /// Returns the state and members of a group.
    ///
    /// # Errors
    /// The group does not exist, or the coordinator is unavailable.
    pub async fn describe_group(
        &self,
        group: &str,
        routing: Routing,
    ) -> Result<Description, Error> {
        let call = self.caller.may(Verb::DescribeGroup, group)?;
        let done = self.rooms.groups.describe(group, routing).await;
        call.done(done)
    }

    /// Returns the partitions assigned to a member, limited to topics that the client may see.
    #[must_use]
    pub fn partitions_of(&self, member: &Described) -> Vec<(String, u32)> {
        let seen = self.caller.seen(Right::Describe, &[Kind::Topic]);
        let mut partitions = self.rooms.groups.partitions_of(member);
        partitions.retain(|(topic, _)| seen.has(topic));
        partitions
    }

    /// Returns a page of groups sorted by name.
    ///
    /// # Errors
    /// `limit` is out of range, or the node has no catalog yet.
    pub async fn list_groups(&self, after: &str, limit: u32) -> Result<Listed, Error> {
        let call = self.caller.may(Verb::ListGroups, "")?;
        let seen = self.caller.seen(Right::Describe, &[Kind::Group]);
        let done = self.rooms.groups.list(after, limit, &seen).await;
        call.done(done)
    }

    /// Deletes a group with its offsets, if it has no members.
    ///
    /// # Errors
    /// The group has members or does not exist, or the coordinator is unavailable.
    pub async fn delete_group(&self, group: &str, routing: Routing) -> Result<(), Error> {
        let call = self.caller.may(Verb::DeleteGroup, group)?;
        let done = self.rooms.groups.delete(group, routing).await;
        call.done(done)
    }
}
