//! Durable subscriptions and feeds, including KurrentDB's persistent subscriptions.

use kontiki_broker::feeds::{CreateFeed, EventFilter, FeedFilter, NewFeed, NewOwner};
use kontiki_broker::subscriptions::{
    NewSubscription, PatternSyntax, Start, compile_pattern, matching_topics,
};
use kontiki_state::catalog::{self, Catalog, Command, CreateSubscription, Feed, FeedOwner};
use kontiki_storage::id::TopicId;
use serde::{Deserialize, Serialize};

use super::filter::{self, FilterLanguage, Names, Syntax};
use super::owner::Owner;
use super::{find_topic, is_default, is_unmanaged, undefined};
use crate::edit::{Edit, Object, Refusal, invalid};

/// The definition of a durable subscription or of a feed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Subscription<const IS_FEED: bool> {
    name: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pattern: Option<String>,
    /// The only source of a persistent subscription's feed, instead of a pattern.
    #[serde(default, skip_serializing_if = "is_default")]
    store: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    syntax: Option<Syntax>,
    #[serde(default, skip_serializing_if = "is_default")]
    queue: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    from: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    filter: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    filter_language: FilterLanguage,
    #[serde(default, skip_serializing_if = "is_default")]
    system_events: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    label: String,
    #[serde(default, skip_serializing_if = "is_default")]
    streams: Names,
    #[serde(default, skip_serializing_if = "is_default")]
    event_types: Names,
    #[serde(default, skip_serializing_if = "is_default")]
    owner: Option<Owner>,
    /// Whether a feed with wildcards reads every matching topic, whoever creates it.
    #[serde(default, skip_serializing_if = "is_default")]
    no_owner: bool,
}

fn has_wildcards(pattern: &str) -> bool {
    pattern.contains(['*', '#', '>'])
}

impl<const IS_FEED: bool> Subscription<IS_FEED> {
    /// A start offset is not exported, because it would skip records in another cluster.
    fn of(row: &catalog::Subscription, catalog: &Catalog) -> Self {
        let Feed { queue, events, label, is_exact, owner, .. } =
            *row.feed.clone().unwrap_or_default();
        let (filter, filter_language) = filter::exported(row.filter.as_ref());
        let from = match row.start {
            Start::Latest => None,
            Start::Earliest => Some("earliest".to_owned()),
            Start::Timestamp(ms) => Some(format!("@{ms}")),
        };
        let can_have_owner = row.feed.is_some() && !is_exact && has_wildcards(&row.pattern);
        let no_owner = can_have_owner && owner.is_none();
        Self {
            name: row.name.clone(),
            pattern: (!is_exact).then(|| row.pattern.clone()),
            store: is_exact.then(|| row.pattern.clone()),
            syntax: (!is_exact && row.syntax == PatternSyntax::Amqp).then_some(Syntax::Amqp),
            queue: row.feed.is_some().then_some(queue),
            from: from.filter(|_| !is_exact),
            filter,
            filter_language,
            system_events: events.include_system,
            label,
            streams: Names::of(events.stream),
            event_types: Names::of(events.event_type),
            owner: owner.map(|it| Owner::of(it, catalog)),
            no_owner,
        }
    }

    /// Returns those that an export has, or else the others.
    pub(crate) fn listed(catalog: &Catalog, is_exported: bool) -> Vec<Self> {
        // A feed cannot be created without its queue.
        let has_queue = |feed: &Feed| {
            let found = catalog.topic_named(&feed.queue);
            found.is_some_and(|row| row.queue.is_some() && !is_unmanaged(row))
        };
        let rows = catalog.subscriptions_after("").filter(|row| row.feed.is_some() == IS_FEED);
        let rows = rows.filter(|row| row.feed.as_deref().is_none_or(has_queue) == is_exported);
        rows.map(|row| Self::of(row, catalog)).collect()
    }

    /// Returns this definition with the filters of `other`.
    fn with_filters_of(&self, other: &Self) -> Self {
        let Self { filter, filter_language, system_events, streams, event_types, .. } =
            other.clone();
        Self { filter, filter_language, system_events, streams, event_types, ..self.clone() }
    }

    fn start(&self) -> Result<Start, Refusal> {
        match self.from.as_deref() {
            None | Some("latest") => Ok(Start::Latest),
            Some("earliest") => Ok(Start::Earliest),
            Some(text) => {
                let ms = text.strip_prefix('@').and_then(|ms| ms.parse().ok());
                ms.map(Start::Timestamp).ok_or_else(|| {
                    invalid(format!("from is {text:?}, expected earliest, latest or @MILLISECONDS"))
                })
            }
        }
    }

    /// An omitted owner is kept, so that replacing a feed does not widen what it reads.
    fn owner(&self, catalog: &Catalog) -> Result<Option<FeedOwner>, Refusal> {
        if self.no_owner {
            let is_valid = IS_FEED
                && self.owner.is_none()
                && self.pattern.as_deref().is_some_and(has_wildcards);
            let refusal = || invalid("no_owner needs a [[feed]] with wildcards and without owner");
            return is_valid.then_some(None).ok_or_else(refusal);
        }
        let row = catalog.subscription_named(&self.name);
        let current = row.and_then(|row| row.feed.as_ref()?.owner.as_ref());
        match (&self.owner, IS_FEED && self.store.is_none()) {
            (Some(owner), true) => owner.stored(current, catalog).map(Some),
            (Some(_), false) => Err(invalid("owner needs a [[feed]] with a pattern")),
            (None, true) => Ok(current.cloned()),
            (None, false) => Ok(None),
        }
    }

    fn feed(&self, catalog: &Catalog) -> Result<Option<Box<Feed>>, Refusal> {
        let (stream, event_type) = (self.streams.stored(), self.event_types.stored());
        let feed = Feed {
            queue: self.queue.clone().unwrap_or_default(),
            events: EventFilter { stream, event_type, include_system: self.system_events },
            label: self.label.clone(),
            is_exact: self.store.is_some(),
            owner: self.owner(catalog)?,
            ..Feed::default()
        };
        if !IS_FEED {
            let refusal = || invalid("queue, store and event filters need a [[feed]]");
            return is_default(&feed).then_some(None).ok_or_else(refusal);
        }
        let queue = self.queue.as_ref().ok_or_else(|| invalid("missing field `queue`"))?;
        find_topic(catalog, queue, true)?.ok_or_else(|| undefined("queue", queue))?;
        Ok(Some(Box::new(feed)))
    }

    fn command(&self, catalog: &Catalog) -> Result<CreateSubscription, Refusal> {
        let has_options = self.syntax.is_some() || self.from.is_some() || self.filter.is_some();
        let (pattern, syntax) = match (&self.pattern, &self.store) {
            (Some(_), None) if !self.label.is_empty() => {
                return Err(invalid("label needs a store"));
            }
            (Some(pattern), None) => (pattern.clone(), self.syntax.unwrap_or(Syntax::Nats)),
            (None, Some(store)) if store.is_empty() => return Err(undefined("store", store)),
            (None, Some(store)) if !has_options => (store.clone(), Syntax::Amqp),
            (None, None) => return Err(invalid("missing field `pattern`")),
            (_, Some(_)) => return Err(invalid("store excludes pattern, syntax, from and filter")),
        };
        if IS_FEED {
            find_topic(catalog, &pattern, false).map_err(|refusal| refusal.at("pattern"))?;
        }
        Ok(CreateSubscription {
            name: self.name.clone(),
            pattern,
            syntax: syntax.stored(),
            filter: filter::stored(self.filter.as_ref(), self.filter_language),
            start: self.start()?,
            request: None,
            feed: self.feed(catalog)?,
        })
    }
}

fn create(edit: &mut Edit, create: CreateSubscription, no_owner: bool) {
    let CreateSubscription { name, pattern, syntax, filter, start, feed, .. } = create.clone();
    let new = NewSubscription { name, pattern, syntax, filter, start, if_not_exists: false };
    edit.step(Command::CreateSubscription(create), async move |session| match feed.map(|it| *it) {
        None => session.create_subscription(new).await,
        Some(Feed { queue, events, label, is_exact: true, .. }) => {
            let (name, topic) = (new.name, new.pattern);
            let feed = NewFeed { name, topic, queue, start_offset: 0, events, label };
            session.create_topic_feed(feed).await
        }
        Some(Feed { queue, events, owner, .. }) => {
            let feed = CreateFeed { subscription: new, queue, start_offset: None, events };
            if owner.is_some() || no_owner {
                session.create_feed_for(feed, owner).await
            } else {
                session.create_feed(feed).await
            }
        }
    });
}

/// Describes a pattern that matches no topic. The topic may follow, but the name may be wrong.
fn missing_source(create: &CreateSubscription, catalog: &Catalog) -> Option<String> {
    let pattern = &create.pattern;
    let is_found = if has_wildcards(pattern) {
        let compiled = compile_pattern(pattern, create.syntax).ok()?;
        !matching_topics(catalog, &compiled, TopicId(0)).is_empty()
    } else {
        catalog.topic_named(pattern).is_some()
    };
    (!is_found).then(|| format!("no topic matches {pattern:?}"))
}

fn delete(edit: &mut Edit, name: String, loss: &str) {
    edit.report.data_loss.push(loss.to_owned());
    let command = Command::DeleteSubscription { name: name.clone() };
    edit.step(command, async move |session| session.delete_managed_subscription(&name).await);
}

impl<const IS_FEED: bool> Object for Subscription<IS_FEED> {
    fn all(catalog: &Catalog) -> Vec<Self> {
        Self::listed(catalog, true)
    }

    fn name(&self) -> String {
        self.name.clone()
    }

    fn edit(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let command = self.command(catalog)?;
        let found = catalog.subscription_named(&self.name);
        let Some(old) = found.map(|row| Self::of(row, catalog)) else {
            let mut edit = Edit::between(None, self, &["name"]);
            edit.report.warnings.extend(missing_source(&command, catalog));
            create(&mut edit, command, self.no_owner);
            return Ok(edit);
        };
        if old.queue.is_some() != IS_FEED {
            let other = if IS_FEED { "subscription" } else { "feed" };
            return Err(invalid(format!("name belongs to a {other}: choose another name")));
        }
        // The start matters only at creation.
        let syntax = self.syntax.filter(|syntax| *syntax != Syntax::Nats);
        let mut new = Self { from: old.from.clone(), syntax, ..self.clone() };
        (new.filter, new.filter_language) = filter::exported(command.filter.as_ref());
        let owner = self.owner(catalog)?;
        new.owner = owner.clone().map(|it| Owner::of(it, catalog));
        new.no_owner |= old.no_owner
            && new.owner.is_none()
            && new.pattern.as_deref().is_some_and(has_wildcards);
        let (mut edit, name) = (Edit::between(Some(&old), &new, &[]), self.name());
        let label = std::mem::replace(&mut new.label, old.label.clone());
        new.owner.clone_from(&old.owner);
        let no_owner = std::mem::replace(&mut new.no_owner, old.no_owner);
        if old != new && !(IS_FEED && old == new.with_filters_of(&old)) {
            let loss = "it is replaced and starts again, skipping or repeating records";
            edit.report.warnings.extend(missing_source(&command, catalog));
            delete(&mut edit, name, loss);
            create(&mut edit, command, no_owner);
            return Ok(edit);
        }
        if owner.as_ref() != found.and_then(|row| row.feed.as_ref()?.owner.as_ref()) {
            if edit.report.differences.is_empty() {
                edit.report.differences.push("owner: now the stored user of that name".to_owned());
            }
            let name = name.clone();
            let command = Command::SetFeedOwner(name.clone(), owner.clone().map(Box::new));
            let owner = NewOwner::Defined(owner);
            edit.step(command, async move |session| session.set_feed_owner(&name, owner).await);
        }
        if old != new {
            let (filter, events) = (command.filter, command.feed.unwrap_or_default().events);
            let change = FeedFilter { name: name.clone(), filter, events };
            let command = Command::SetFeedFilter(Box::new(change.clone()));
            edit.step(command, async move |session| session.set_feed_filter(change).await);
        }
        if label != old.label {
            let command = Command::SetFeedLabel { name: name.clone(), label: label.clone() };
            edit.step(command, async move |session| session.set_feed_label(&name, label).await);
        }
        Ok(edit)
    }

    fn deletion(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let mut edit = Edit::default();
        if catalog.subscription_named(&self.name).is_some_and(|it| it.feed.is_some() == IS_FEED) {
            delete(&mut edit, self.name(), "its positions are deleted");
        }
        Ok(edit)
    }

    fn needs(&self) -> Vec<String> {
        let topics = self.pattern.iter().chain(&self.store).map(|name| format!("topic {name}"));
        topics.chain(self.queue.iter().map(|name| format!("queue {name}"))).collect()
    }

    fn likenesses(&self) -> Vec<String> {
        let route = self.pattern.as_ref().zip(self.queue.as_ref());
        route.iter().map(|(from, to)| format!("feed from {from:?} to {to}")).collect()
    }

    fn missing_target(&self, catalog: &Catalog) -> Option<String> {
        self.owner.as_ref()?.missing(catalog)
    }
}
