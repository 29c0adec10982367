//! Topics and metadata.

use std::collections::BTreeMap;

use kontiki_access::{Kind, Right};
use kontiki_shards::{Error, Kind as ErrorKind, Routing};
use kontiki_topics::metadata::{Metadata, Which};
use kontiki_topics::settings::Setting;
use kontiki_topics::{Create, Description, Listed, Visible};

use crate::counts::Verb;
use crate::session::{Session, audit};

/// Settings, as texts.
type Texts = BTreeMap<String, String>;

impl Session {
    /// Creates a topic: its id and its number of partitions.
    ///
    /// # Errors
    /// A name, number or setting that can't be, a topic that exists, or the catalog can't be asked.
    pub async fn create_topic(&self, create: Create) -> Result<(u64, u32), Error> {
        let detail = || audit::settings(&create.settings, &[], create.validate_only);
        let call = self.caller.may_with(Verb::CreateTopic, &create.topic, detail)?;
        let done = self.rooms.topics.create_topic(create).await;
        call.done(done)
    }

    /// Gives a topic more partitions, or only checks whether that could be done: how many it has
    /// then.
    ///
    /// # Errors
    /// No such topic, a number that can't be, or the catalog can't be asked.
    pub async fn add_partitions(
        &self,
        topic: &str,
        total: u32,
        validate_only: bool,
    ) -> Result<u32, Error> {
        let detail = || format!("partitions={total} validate_only={validate_only}");
        let call = self.caller.may_with(Verb::AddPartitions, topic, detail)?;
        let done = self.rooms.topics.add_partitions(topic, total, validate_only).await;
        call.done(done)
    }

    /// Changes settings of a topic: all that it has then.
    ///
    /// # Errors
    /// No such topic, a setting that can't be, or the catalog can't be asked.
    pub async fn alter_topic(
        &self,
        topic: &str,
        set: Texts,
        reset: Vec<String>,
        validate_only: bool,
    ) -> Result<Texts, Error> {
        let detail = || audit::settings(&set, &reset, validate_only);
        let call = self.caller.may_with(Verb::AlterTopic, topic, detail)?;
        let done = self.rooms.topics.alter_topic(topic, set, reset, validate_only).await;
        call.done(done)
    }

    /// Deletes a topic with its records; when it returns, its name is free.
    ///
    /// # Errors
    /// No such topic, or the catalog can't be asked.
    pub async fn delete_topic(&self, topic: &str) -> Result<(), Error> {
        let call = self.caller.may(Verb::DeleteTopic, topic)?;
        let done = self.rooms.topics.delete_topic(topic).await;
        call.done(done)
    }

    /// Settings, and where each partition is and how much is in it.
    ///
    /// # Errors
    /// No such topic, or the catalog can't be asked.
    pub async fn describe_topic(&self, topic: &str) -> Result<Description, Error> {
        let call = self.caller.may(Verb::DescribeTopic, topic)?;
        let done = self.rooms.topics.describe_topic(topic).await;
        call.done(done)
    }

    /// The settings of a topic, with those that somebody has chosen.
    ///
    /// # Errors
    /// No such topic, or a queue.
    pub async fn topic_settings(&self, topic: &str) -> Result<Vec<Setting>, Error> {
        let call = self.caller.may(Verb::DescribeTopic, topic)?;
        let done = self.rooms.topics.topic_settings(topic).await;
        call.done(done)
    }

    /// Topics by name, a page; and whether more follow.
    ///
    /// # Errors
    /// A limit out of bounds, or no catalog yet.
    pub fn list_topics(
        &self,
        prefix: &str,
        after: &str,
        limit: u32,
    ) -> Result<(Vec<Listed>, bool), Error> {
        let call = self.caller.may(Verb::ListTopics, "")?;
        let seen = self.visible();
        let done = self.rooms.topics.list_topics(prefix, after, limit, &seen);
        call.done(done)
    }

    fn visible(&self) -> Visible {
        let seen = |kinds| self.caller.seen(Right::Describe, kinds);
        Visible { topics: seen(&[Kind::Topic]), queues: seen(&[Kind::Queue]) }
    }

    /// The cluster's id, once there is a cluster.
    #[must_use]
    pub fn cluster_id(&self) -> Option<String> {
        self.rooms.topics.cluster_id()
    }

    /// The same, but a restored cluster has the id of the one in which its data began.
    #[must_use]
    pub fn origin_id(&self) -> Option<String> {
        self.rooms.node.catalog.look(|catalog| Some(catalog.cluster()?.origin_id().to_owned()))
    }

    /// How its requests are routed best, if it goes on to another node when it is told to: where it
    /// can't reach each node at an address of its own, they are forwarded.
    #[must_use]
    pub fn routing(&self) -> Routing {
        match self.rooms.topics.are_apart(|node| self.listener.address(node)) {
            true => Routing::LeaderOnly,
            false => Routing::Forward,
        }
    }

    /// The name of the topic with this id, whatever the client may do with it.
    #[must_use]
    pub fn topic_name(&self, id: u64) -> Option<String> {
        self.rooms.topics.name_of(id)
    }

    /// Nodes, topics, and who leads which partition.
    ///
    /// # Errors
    /// No catalog yet.
    pub fn metadata(&self, which: Which) -> Result<Metadata, Error> {
        let call = self.caller.may(Verb::Metadata, "")?;
        let seen = self.visible();
        let done = self.rooms.topics.metadata(which, |node| self.listener.address(node), &seen);
        if let Ok(metadata) = &done {
            let is_denied = |error: &Error| error.kind == ErrorKind::Denied;
            for topic in
                metadata.topics.iter().filter(|it| it.outcome.as_ref().is_err_and(is_denied))
            {
                self.caller.audit_refusal(Verb::Metadata.name(), Kind::Topic.name(), &topic.topic);
            }
        }
        call.done(done)
    }
}
