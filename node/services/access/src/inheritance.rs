//! Applies the deny rules of a topic to the objects that hold copies of its records: its feeds,
//! their queues, and the queues and streams that their dead letters can reach.
//!
//! Inherited denials become part of a user's [`Grants`]. They therefore apply in every protocol,
//! end open consumers like any changed rule, and cost nothing per request.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_base::dead_letter_targets::{DeadLetterRoute, TargetFinder};
use kontiki_base::{Error, filters};
use kontiki_routing::Pattern;
use kontiki_state::catalog::access::{
    Access, Kind, ResourceNames, Right, Rights, Rule, RuleSubject,
};
use kontiki_state::catalog::{Catalog, CatalogVersion, FeedOwner};

use crate::claims::OTHER_USER;
use crate::grants::Grants;

/// A feed from topics that a rule denies somebody to read.
#[derive(Debug, Clone, PartialEq, Eq)]
struct RestrictedFeed {
    name: String,
    has_wildcards: bool,
    /// The owner of a feed with wildcards, who must not lose the queue to any topic that matches.
    owner: Option<String>,
    topics: Arc<[Arc<str>]>,
    queue: String,
    /// `queue`, and the queues that its dead letters can reach.
    queues: BTreeSet<String>,
    /// The topics that those dead letters can reach.
    streams: BTreeSet<String>,
    /// The exchanges that those dead letters can pass through.
    exchanges: BTreeSet<String>,
}

/// The feeds that inherit deny rules.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Inheritance(Vec<RestrictedFeed>);

impl Inheritance {
    /// Adds the denials that `user` inherits from the topics that it may not read.
    pub(crate) fn apply(&self, user: &str, mut grants: Grants) -> Grants {
        // A feed copies only records that its owner may read.
        for feed in self.0.iter().filter(|feed| feed.owner.as_deref() != Some(user)) {
            let is_denied = |right, topic: &str| grants.is_denied(right, Kind::Topic, topic);
            let unreadable = || feed.topics.iter().filter(|topic| is_denied(Right::Read, topic));
            let mut denied = Right::ALL.to_vec();
            denied.retain(|right| unreadable().any(|topic| is_denied(*right, topic)));
            if denied.is_empty() {
                continue;
            }
            // Otherwise the user could end the inheritance by removing the route.
            let changes = [Right::Alter, Right::Delete];
            denied.extend(changes);
            let of_feed = if feed.has_wildcards { &changes[..] } else { &denied };
            grants.add(&denial(of_feed, Kind::Subscription, &feed.name));
            feed.queues.iter().for_each(|queue| grants.add(&denial(&denied, Kind::Queue, queue)));
            feed.streams.iter().for_each(|it| grants.add(&denial(&denied, Kind::Topic, it)));
            feed.exchanges.iter().for_each(|it| grants.add(&denial(&changes, Kind::Exchange, it)));
        }
        grants
    }
}

/// Checks that `owner` may take over the feed `name`. The owner of a feed with wildcards inherits
/// no denials, so it would get the denied records that the feed has already copied.
///
/// # Errors
/// A rule denies the new owner a topic that the feed matches.
pub fn check_feed_owner(catalog: &Catalog, name: &str, owner: &FeedOwner) -> Result<(), Error> {
    let stored = catalog.access().user(&owner.user).map(|user| user.roles.clone());
    let roles = [stored.unwrap_or_default(), owner.roles.clone()].concat();
    let grants = Grants::of(catalog.access(), &owner.user, &roles);
    let is_taken_over = |feed: &RestrictedFeed| {
        feed.name == name && feed.has_wildcards && feed.owner.as_ref() != Some(&owner.user)
    };
    let feed = restricted_feeds(catalog).into_iter().find(is_taken_over);
    let mut topics = feed.iter().flat_map(|feed| feed.topics.iter());
    let Some(topic) = topics.find(|it| grants.is_denied(Right::Read, Kind::Topic, it)) else {
        return Ok(());
    };
    let expected = format!(
        "a user whom no rule denies topic {topic:?}, whose records may be in the feed's queue"
    );
    Err(Error::invalid("owner", format_args!("{:?}", owner.user), &expected))
}

/// Returns the queues and streams that lose an inherited denial if the feed `name` is deleted.
pub fn protected_only_by_feed(catalog: &Catalog, name: &str) -> Vec<(Kind, String)> {
    let (own, others): (Vec<_>, Vec<_>) =
        restricted_feeds(catalog).into_iter().partition(|feed| feed.name == name);
    let Some(feed) = own.first() else { return Vec::new() };
    let others = others.iter().filter(|other| other.queue == feed.queue);
    let kept: BTreeSet<_> = others.flat_map(|other| other.topics.iter()).collect();
    let subjects = catalog.access().rules().filter(|it| !it.rule.allow).map(|it| &it.rule.subject);
    let mut denied: Vec<Grants> = BTreeSet::from_iter(subjects)
        .into_iter()
        .map(|own| denials(catalog, |it| it == own || *it == RuleSubject::AllUsers))
        .collect();
    denied.retain(|grants| {
        let mut topics = feed.topics.iter().filter(|topic| !kept.contains(topic));
        topics.any(|topic| grants.is_denied(Right::Read, Kind::Topic, topic))
    });
    let is_exposed = |(kind, name): &(Kind, String)| {
        denied.iter().any(|grants| !grants.is_denied(Right::Read, *kind, name))
    };
    let with_kind = |name: String| {
        let is_queue = catalog.topic_named(&name)?.queue.is_some();
        Some((if is_queue { Kind::Queue } else { Kind::Topic }, name))
    };
    let names = reachable(catalog, &mut TargetFinder::default(), &feed.queue);
    names.into_iter().filter_map(with_kind).filter(is_exposed).collect()
}

/// Returns the deny rules and ACLs of the subjects that `is_included` selects.
fn denials(catalog: &Catalog, is_included: impl Fn(&RuleSubject) -> bool) -> Grants {
    let mut denials = Grants::default();
    for row in catalog.access().rules().filter(|it| !it.rule.allow && is_included(&it.rule.subject))
    {
        denials.add(&row.rule);
        // The rights of a Kafka ACL are not part of its rule.
        row.acls().iter().for_each(|acl| denials.add(&acl.rule(acl.named_rights())));
    }
    denials
}

fn denial(rights: &[Right], kind: Kind, name: &str) -> Rule {
    let (rights, names) = (Rights::of(rights), ResourceNames::Exact(name.to_owned()));
    Rule { subject: RuleSubject::AllUsers, allow: false, rights, kind: Some(kind), names }
}

/// The [`Inheritance`] of the latest catalog.
#[derive(Default)]
pub(crate) struct InheritanceCache {
    access: Arc<Access>,
    streams_version: CatalogVersion,
    version: CatalogVersion,
    current: Arc<Inheritance>,
}

impl InheritanceCache {
    /// Returns the same `Arc` for as long as its contents are unchanged.
    pub(crate) fn get(&mut self, catalog: &Catalog) -> Arc<Inheritance> {
        let has_same_feeds = Arc::ptr_eq(&self.access, catalog.access())
            && self.streams_version == catalog.streams_version();
        if !has_same_feeds || self.version != catalog.version() {
            let mut feeds =
                if has_same_feeds { self.current.0.clone() } else { restricted_feeds(catalog) };
            let mut finder = TargetFinder::default();
            for feed in &mut feeds {
                let is_stream =
                    |name: &String| catalog.topic_named(name).is_some_and(|it| it.queue.is_none());
                let names = reachable(catalog, &mut finder, &feed.queue);
                (feed.streams, feed.queues) = names.into_iter().partition(is_stream);
                feed.exchanges = finder.take_exchanges();
            }
            if feeds != self.current.0 {
                self.current = Arc::new(Inheritance(feeds));
            }
            self.access = Arc::clone(catalog.access());
            (self.streams_version, self.version) = (catalog.streams_version(), catalog.version());
        }
        Arc::clone(&self.current)
    }
}

/// Returns the restricted feeds, without the objects that they reach.
fn restricted_feeds(catalog: &Catalog) -> Vec<RestrictedFeed> {
    let denials = denials(catalog, |_| true);
    if !denials.is_denied_any(Right::Read, Kind::Topic, None) {
        return Vec::new();
    }
    let is_restricted = |topic: &&str| denials.is_denied(Right::Read, Kind::Topic, topic);
    let restricted = std::cell::LazyCell::new(|| -> Vec<Arc<str>> {
        let topics = catalog.active_topics().filter(|topic| topic.queue.is_none());
        topics.map(|topic| topic.name.as_str()).filter(is_restricted).map(Arc::from).collect()
    });
    let feeds = catalog.subscriptions_after("").filter_map(|row| {
        let feed = row.feed.as_ref()?;
        let has_wildcards = !feed.is_exact && row.pattern.contains(['*', '#', '>']);
        let topics: Arc<[Arc<str>]> = if has_wildcards {
            let pattern = Pattern::compile(&row.pattern, filters::syntax(row.syntax)).ok()?;
            restricted.iter().filter(|topic| pattern.matches(topic)).cloned().collect()
        } else {
            std::iter::once(row.pattern.as_str()).filter(is_restricted).map(Arc::from).collect()
        };
        // A local user does not own the feed of a token with its name.
        let owner = feed.owner.as_ref().filter(|it| !it.roles.iter().any(|it| it == OTHER_USER));
        let owner = owner.filter(|_| has_wildcards);
        (!topics.is_empty()).then(|| RestrictedFeed {
            name: row.name.clone(),
            has_wildcards,
            owner: owner.map(|owner| owner.user.clone()),
            topics,
            queue: feed.queue.clone(),
            queues: BTreeSet::new(),
            streams: BTreeSet::new(),
            exchanges: BTreeSet::new(),
        })
    });
    feeds.collect()
}

/// Returns `first` and the queues and topics that its dead letters can reach, also indirectly.
pub(crate) fn reachable(
    catalog: &Catalog,
    finder: &mut TargetFinder,
    first: &str,
) -> BTreeSet<String> {
    let (mut found, mut pending) = (BTreeSet::new(), vec![first.to_owned()]);
    while let Some(name) = pending.pop() {
        let queue = catalog.topic_named(&name);
        if !found.insert(name) {
            continue;
        }
        match queue.and_then(|it| DeadLetterRoute::of(catalog, it.topic, it.queue.as_ref()?)) {
            // Dead letters wait for a missing queue, so its name is covered in advance.
            Some(DeadLetterRoute::Queue(next)) => pending.push(next),
            Some(route @ DeadLetterRoute::Exchange(..)) => {
                let targets = finder.find(catalog, &route).into_iter();
                pending.extend(targets.filter_map(|id| Some(catalog.topic(id)?.name.clone())));
            }
            None => {}
        }
    }
    found
}
