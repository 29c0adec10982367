//! Feeds: durable subscriptions that copy their records to a queue.
//!
//! A feed is a route, so its creator needs `read` on the topics and `write` on the queue. The
//! creator becomes its owner, whose `read` permission the feed checks for as long as it runs. The
//! feeds of persistent subscriptions and share groups have no owner, because they serve all of a
//! group's consumers, and each of those needs `read` on the topic itself.

use kontiki_access::{Kind, Right, feed_topics, protected_only_by_feed};
use kontiki_base::{Error, violation};
use kontiki_events::visibility::{EventKey, Visibilities};
use kontiki_feeds::{
    CreateFeed, FeedFilter, FeedInfo, FeedOwner, FeedPartition, NewFeed, NewOwner, denied_feeds,
};
use kontiki_log::subscriptions::NewSubscription;
use kontiki_shards::boxed;

use crate::counters::Verb;
use crate::session::Session;
use crate::session::redaction::HIDDEN;
use crate::session::routes::Destination;

const NAMES_IN_ERROR_MAX: usize = 10;

impl Session {
    /// Creates a feed from all topics that match a pattern.
    /// [`delete_subscription`](Self::delete_subscription) deletes it.
    ///
    /// # Errors
    /// A permission is missing, the name is in use, the queue does not exist, or an argument is
    /// invalid.
    #[boxed]
    pub async fn create_feed(&self, create: CreateFeed) -> Result<(), Error> {
        let _turn = self.turn().await;
        let (subscription, queue) = (&create.subscription, &create.queue);
        let detail = || format!("pattern={:?} queue={queue:?}", subscription.pattern);
        let call = self.caller.start_with(Verb::CreateFeed, &subscription.name, detail)?;
        let owner = self.client().feed_owner();
        let call = call.ensure(self.check_feed_queue(&subscription.name, queue))?;
        let call = call.ensure(self.check_feed_pattern(subscription, owner.as_ref()))?;
        let result = self.services.feeds.create(create, owner).await;
        call.finish(result)
    }

    /// Like [`create_feed`](Self::create_feed), but the feed reads with the permissions of `owner`
    /// instead of the client's. Without an owner, it reads every matching topic.
    ///
    /// # Errors
    /// As [`create_feed`](Self::create_feed), or the client is not an administrator.
    #[boxed]
    pub async fn create_feed_for(
        &self,
        create: CreateFeed,
        owner: Option<FeedOwner>,
    ) -> Result<(), Error> {
        let _turn = self.turn().await;
        let (NewSubscription { name, pattern, .. }, queue) = (&create.subscription, &create.queue);
        let detail = || {
            let owner =
                owner.as_ref().map(|it| format!(" owner={:?} roles={:?}", it.user, it.roles));
            format!("pattern={pattern:?} queue={queue:?}{}", owner.unwrap_or_default())
        };
        let call = self.caller.start_with(Verb::CreateFeed, name, detail)?;
        let result = if self.client().may_do_everything() {
            self.services.feeds.create(create, owner).await
        } else {
            Err(self.denied(format_args!("choose the owner of a feed: use the role administrator")))
        };
        call.finish(result)
    }

    /// Creates the feed of a persistent subscription, which reads one topic and has no owner.
    ///
    /// # Errors
    /// As [`create_feed`](Self::create_feed). The kind is [`Exists`](crate::Kind::Exists) if the
    /// name is in use.
    #[boxed]
    pub async fn create_topic_feed(&self, feed: NewFeed) -> Result<(), Error> {
        let _turn = self.turn().await;
        let (verb, NewFeed { name, topic, queue, .. }) = (Verb::CreateFeed, &feed);
        let detail = || format!("topic={topic:?} queue={queue:?}");
        let call = self.caller.start_with(verb, name, detail)?;
        let call = call.ensure(self.check_feed_queue(name, queue))?;
        let call = call.ensure(self.caller.authorize_for(verb, Right::Read, Kind::Topic, topic))?;
        let result = self.services.feeds.create_for_topic(feed).await;
        call.finish(result)
    }

    /// Replaces the label of a feed.
    ///
    /// # Errors
    /// The feed does not exist, the label is too long, or the catalog is unavailable.
    #[boxed]
    pub async fn set_feed_label(&self, name: &str, label: String) -> Result<(), Error> {
        let call = self.caller.start(Verb::SetFeedLabel, name)?;
        let result = self.services.feeds.set_label(name, label).await;
        call.finish(result)
    }

    /// Replaces the filters of a feed, which keeps its positions.
    ///
    /// # Errors
    /// The client is not an administrator, the feed does not exist, or a filter is invalid.
    #[boxed]
    pub async fn set_feed_filter(&self, change: FeedFilter) -> Result<(), Error> {
        let name = change.name.clone();
        let call = self.caller.start(Verb::SetFeedFilter, &name)?;
        // A wider filter copies more records with the permissions of the feed's owner.
        let result = if self.client().may_do_everything() {
            self.services.feeds.set_filter(change).await
        } else {
            Err(self
                .denied(format_args!("change the filter of a feed: use the role administrator")))
        };
        call.finish(result)
    }

    /// Replaces the owner of a feed, which keeps its positions.
    ///
    /// # Errors
    /// The client is not an administrator, or the feed or the user does not exist.
    #[boxed]
    pub async fn set_feed_owner(&self, name: &str, owner: NewOwner) -> Result<(), Error> {
        let detail = || match &owner {
            NewOwner::User(user) => format!("owner={user:?}"),
            NewOwner::Defined(Some(it)) => format!("owner={:?} roles={:?}", it.user, it.roles),
            NewOwner::Defined(None) => "no_owner=true".to_owned(),
        };
        let call = self.caller.start_with(Verb::SetFeedOwner, name, detail)?;
        let result = if self.client().may_do_everything() {
            self.services.feeds.set_owner(name, owner).await
        } else {
            Err(self.denied(format_args!("choose the owner of a feed: use the role administrator")))
        };
        call.finish(result)
    }

    /// Returns the feeds of `user` that are paused because of that owner, and that the client may
    /// describe. Not counted as a request: it completes the response to the user's deletion.
    pub fn paused_feeds_of(&self, user: &str) -> Vec<String> {
        let mut all = self.services.node.catalog.read(denied_feeds);
        // The certificate of `ops` also has the rights of the user `CN=ops`.
        all.retain(|_, it| it.user == user || user.strip_prefix("CN=") == Some(&it.user));
        all.retain(|name, _| self.caller.may_see(Kind::Subscription, name));
        all.into_keys().collect()
    }

    /// Omits the record at which a feed is paused because its queue refuses that record.
    ///
    /// # Errors
    /// The feed does not exist, it is not paused at this record, or a shard is unavailable.
    #[boxed]
    pub async fn skip_feed_record(
        &self,
        name: &str,
        topic: &str,
        partition: u32,
        offset: u64,
    ) -> Result<(), Error> {
        let detail = || format!("topic={topic:?} partition={partition} offset={offset}");
        let call = self.caller.start_with(Verb::SkipFeedRecord, name, detail)?;
        let result = self.services.feeds.skip(name, topic, partition, offset).await;
        call.finish(result)
    }

    /// Returns the feeds with this name prefix that the client may describe, sorted by name.
    #[boxed]
    pub async fn list_feeds(&self, name_prefix: &str) -> Result<Vec<FeedInfo>, Error> {
        let call = self.caller.start(Verb::ListFeeds, "")?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Subscription]);
        let result = self.services.feeds.list(name_prefix, &visible).await;
        call.finish(result)
    }

    /// Returns the definition of a feed, and its progress in the topics that the client may see.
    ///
    /// # Errors
    /// The feed does not exist, or the catalog or all of its partitions are unavailable.
    #[boxed]
    pub async fn describe_feed(&self, name: &str) -> Result<(FeedInfo, Vec<FeedPartition>), Error> {
        let call = self.caller.start(Verb::DescribeFeed, name)?;
        let described = self.services.feeds.describe(name).await;
        let (mut feed, mut partitions) = call.finish(described)?;
        partitions.retain(|one| self.caller.may_see(Kind::Topic, &one.topic));
        self.redact_pattern(&mut feed.pattern);
        self.caller.redact_queue(&mut feed.queue, partitions.iter_mut().map(|it| &mut it.error));
        for one in &mut partitions {
            self.caller.redact_text(&self.services.node, &mut one.error);
            if !self.client().allowed(Right::Read, Kind::Topic, &one.topic) {
                violation::redact(&mut one.error);
            }
        }
        Ok((feed, partitions))
    }

    /// Tells whether events that a feed has copied from a store are still visible there. Not
    /// counted as a request: a gateway calls it while it delivers them.
    ///
    /// # Errors
    /// The client may not read the store, or the store is unavailable.
    pub async fn event_visibility(
        &self,
        store: &str,
        keys: &[EventKey],
    ) -> Result<Visibilities, Error> {
        self.caller.authorize_verb(Verb::PollEvents, store)?;
        self.services.events.visibility(store, keys).await
    }

    /// Checks that deleting a feed opens its copies to nobody whom a rule denies the originals.
    pub(super) fn check_queues_stay_denied(&self, name: &str) -> Result<(), Error> {
        let exposed = self.services.node.catalog.read(|it| protected_only_by_feed(it, name));
        if exposed.is_empty() {
            return Ok(());
        }
        let mut names = Vec::new();
        for (kind, name) in exposed.iter().take(NAMES_IN_ERROR_MAX) {
            names.push(if self.caller.may_see(*kind, name) { name.as_str() } else { HIDDEN });
        }
        let expected = format!(
            "a feed whose copies stay protected: only through this feed do the deny rules of its \
             topics apply to {names:?}. Delete those first, or deny `read` on them too"
        );
        Err(Error::invalid("feed", format_args!("{name:?}"), &expected))
    }

    fn check_feed_queue(&self, name: &str, queue: &str) -> Result<(), Error> {
        let destination = Some(Destination::Queue(queue));
        self.check_route(Verb::CreateFeed, (Kind::Subscription, name), destination)
    }

    /// Checks that the client may read the matching topics, also as the feed's `owner`.
    fn check_feed_pattern(
        &self,
        create: &NewSubscription,
        owner: Option<&FeedOwner>,
    ) -> Result<(), Error> {
        let (client, pattern) = (self.client(), &create.pattern);
        let sources = if pattern.contains(['*', '#', '>']) {
            self.services.feeds.sources(pattern, create.syntax)?
        } else {
            self.caller.authorize_for(Verb::CreateFeed, Right::Read, Kind::Topic, pattern)?;
            vec![pattern.clone()]
        };
        // The errors name no topic, because the client may not know that it exists.
        if !sources.iter().all(|topic| client.allowed(Right::Read, Kind::Topic, topic)) {
            return Err(self.denied(format_args!(
                "read every topic that matches {pattern:?}: use a narrower pattern"
            )));
        }
        // A program may repeat the creation at each start, which changes no owner.
        let catalog = &self.services.node.catalog;
        let is_new = catalog.read(|it| it.subscription_named(&create.name).is_none());
        let Some(owner) = owner.filter(|_| is_new) else { return Ok(()) };
        let may_read = catalog.read(|it| feed_topics(it.access(), owner));
        if !sources.iter().all(|topic| may_read(topic)) {
            return Err(self.denied(format_args!(
                "own a feed of {pattern:?} through the roles of a token, because the feed would \
                 outlast them: grant `read` on its topics to the user {:?} in this cluster",
                owner.user
            )));
        }
        Ok(())
    }
}
