//! Consumer groups and their offsets.

use std::pin::pin;

use kontiki_access::{Client, Kind, Right};
use kontiki_groups::admin::Listed;
use kontiki_groups::coordinator::{
    Answer, Ask, Committer, Described, Description, Heartbeat, Subscription,
};
use kontiki_groups::membership::{Join, Membership};
use kontiki_groups::offsets::{Lag, Offset, Position};
use kontiki_shards::{Error, Routing};
use kontiki_storage::id::NodeId;

use crate::counts::Verb;
use crate::session::Session;

impl Session {
    /// The node that coordinates a group, where it is known.
    ///
    /// # Errors
    /// A name that can't be, or that the client may not know.
    pub fn group_coordinator(&self, group: &str) -> Result<Option<NodeId>, Error> {
        self.caller.may(Verb::DescribeGroup, group)?;
        let done = self.rooms.groups.coordinator(group);
        self.caller.done(Verb::DescribeGroup, done)
    }

    /// Whether this node coordinates a group, as far as it knows.
    #[must_use]
    pub fn coordinates(&self, group: &str) -> bool {
        self.rooms.groups.coordinator(group).is_ok_and(|node| node == Some(self.node()))
    }

    /// Asks the coordinator of a group as one of its members: to join, to go on, to leave. It may
    /// take until all others are there.
    ///
    /// # Errors
    /// It refuses, or can't be asked; or the client may not read a topic that it subscribes to.
    pub async fn ask_group(
        &self,
        group: &str,
        ask: Ask,
        routing: Routing,
    ) -> Result<Answer, Error> {
        self.caller.may(Verb::JoinGroup, group)?;
        if let Ask::Heartbeat(Heartbeat { subscription: Some(subscription), .. }) = &ask {
            self.may_read(subscription)?;
        }
        let permits = |client: &Client| client.allowed(Right::Read, Kind::Group, group);
        let done =
            self.while_permitted(permits, pin!(self.rooms.groups.ask(group, ask, routing))).await;
        self.caller.done(Verb::JoinGroup, done)
    }

    fn may_read(&self, subscription: &Subscription) -> Result<(), Error> {
        for topic in &subscription.topics {
            self.caller.permit_to(Verb::JoinGroup, Right::Read, Kind::Topic, topic)?;
        }
        match &subscription.pattern {
            Some(pattern) if !self.caller.client.may_do_everything() => {
                let client = &self.caller.client;
                let may_read = |topic: &str| client.allowed(Right::Read, Kind::Topic, topic);
                self.rooms.groups.check_pattern(pattern, may_read)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The client takes part in a group for as long as it is connected.
    ///
    /// # Errors
    /// A name that can't be, or the client may not join the group or read a topic.
    pub fn join_group(&self, join: Join) -> Result<Membership, Error> {
        self.caller.may(Verb::JoinGroup, &join.group)?;
        self.may_read(&join.subscription)?;
        self.caller.done(Verb::JoinGroup, self.rooms.groups.attend(join))
    }

    /// Commits how far a group has come: one answer for each offset.
    ///
    /// # Errors
    /// The client isn't a member that may say so; then nothing is committed.
    pub async fn commit_offsets(
        &self,
        group: &str,
        by: Committer,
        mut offsets: Vec<Offset>,
        routing: Routing,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        self.caller.may(Verb::CommitOffsets, group)?;
        let sifted = self.caller.sift(Verb::Fetch, &mut offsets, |one| &one.topic);
        let done = match sifted.is_all() {
            true => Ok(Vec::new()),
            false => self.rooms.groups.commit(group, by, offsets, routing).await,
        };
        let done = done.map(|done| sifted.merge(done, |_, error| Err(error)));
        self.caller.all_done(Verb::CommitOffsets, done)
    }

    /// How far a group has come: in these partitions, or in all of them.
    ///
    /// # Errors
    /// Its leader can't be asked.
    pub async fn committed_offsets(
        &self,
        group: &str,
        partitions: Option<Vec<(String, u32)>>,
        routing: Routing,
    ) -> Result<Vec<Position>, Error> {
        self.caller.may(Verb::FetchOffsets, group)?;
        let done = self.rooms.groups.committed(group, partitions, routing).await;
        let seen = self.caller.seen(Right::Describe, &[Kind::Topic]);
        let done = done.map(|mut found| {
            found
                .iter_mut()
                .filter(|one| !seen.has(&one.topic))
                .for_each(|one| one.committed = None);
            found
        });
        self.caller.done(Verb::FetchOffsets, done)
    }

    /// Sets how far a group without members has come.
    ///
    /// # Errors
    /// It has members, or its leader can't be asked.
    pub async fn reset_offsets(
        &self,
        group: &str,
        offsets: Vec<Offset>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        self.caller.may(Verb::ResetOffsets, group)?;
        let by = Committer::default();
        let done = self.rooms.groups.commit(group, by, offsets, Routing::Forward).await;
        self.caller.all_done(Verb::ResetOffsets, done)
    }

    /// Forgets how far a group without members has come in some partitions.
    ///
    /// # Errors
    /// It has members, doesn't exist, or its leader can't be asked.
    pub async fn forget_offsets(
        &self,
        group: &str,
        partitions: Vec<(String, u32)>,
        routing: Routing,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        self.caller.may(Verb::ResetOffsets, group)?;
        let done = self.rooms.groups.forget(group, partitions, routing).await;
        self.caller.all_done(Verb::ResetOffsets, done)
    }

    /// How far a group is behind, wherever it has committed anything after this partition, a page;
    /// and whether more follow.
    ///
    /// # Errors
    /// Its leader can't be asked.
    pub async fn group_lag(
        &self,
        group: &str,
        after: Option<(String, u32)>,
    ) -> Result<(Vec<Lag>, bool), Error> {
        self.caller.may(Verb::FetchOffsets, group)?;
        let seen = self.caller.seen(Right::Describe, &[Kind::Topic]);
        let done = self.rooms.groups.lag(group, after).await.map(|(mut lags, more)| {
            lags.retain(|lag| seen.has(&lag.position.topic));
            (lags, more)
        });
        self.caller.done(Verb::FetchOffsets, done)
    }

    /// How a group is, and who its members are.
    ///
    /// # Errors
    /// There is none of that name, or its leader can't be asked.
    pub async fn describe_group(
        &self,
        group: &str,
        routing: Routing,
    ) -> Result<Description, Error> {
        self.caller.may(Verb::DescribeGroup, group)?;
        let done = self.rooms.groups.describe(group, routing).await;
        self.caller.done(Verb::DescribeGroup, done)
    }

    /// The partitions that a member has, as far as the client may know of them.
    #[must_use]
    pub fn partitions_of(&self, member: &Described) -> Vec<(String, u32)> {
        let seen = self.caller.seen(Right::Describe, &[Kind::Topic]);
        let mut partitions = self.rooms.groups.partitions_of(member);
        partitions.retain(|(topic, _)| seen.has(topic));
        partitions
    }

    /// Groups by name, a page.
    ///
    /// # Errors
    /// A limit out of bounds, or no catalog yet.
    pub async fn list_groups(&self, after: &str, limit: u32) -> Result<Listed, Error> {
        self.caller.may(Verb::ListGroups, "")?;
        let seen = self.caller.seen(Right::Describe, &[Kind::Group]);
        let done = self.rooms.groups.list(after, limit, &seen).await;
        self.caller.done(Verb::ListGroups, done)
    }

    /// Deletes a group with its offsets, if it has no members.
    ///
    /// # Errors
    /// It has members, doesn't exist, or its leader can't be asked.
    pub async fn delete_group(&self, group: &str, routing: Routing) -> Result<(), Error> {
        self.caller.may(Verb::DeleteGroup, group)?;
        let done = self.rooms.groups.delete(group, routing).await;
        self.caller.done(Verb::DeleteGroup, done)
    }
}
