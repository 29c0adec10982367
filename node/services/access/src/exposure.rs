//! Compares two catalogs, to find the rights that a plan adds on objects that exist in both.
//!
//! It compares effective rights, so the cause does not matter: a rule, an ACL, a permission, an
//! inherited denial that ends, or a new route that copies data to a place that others may read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kontiki_base::dead_letter_targets::TargetFinder;
use kontiki_base::filters;
use kontiki_routing::Pattern;
use kontiki_state::catalog::access::{Access, Kind, READER, Right, RuleSubject, WRITER};
use kontiki_state::catalog::{Catalog, Component};

use crate::feeds::{feed_topics, is_feed_owner_active};
use crate::grants::Grants;
use crate::inheritance::{Inheritance, InheritanceCache, reachable};

/// Maximum number of routes that are compared, and of results.
const ROUTES_MAX: usize = 200_000;
const OPENINGS_MAX: usize = 1_000;
/// Maximum number of pairs of a user and an object that are compared, which takes seconds.
const COMPARISONS_MAX: usize = 5_000_000;

type Object = (Kind, Arc<str>);

/// The objects of a catalog, and everything that decides who may use them.
pub struct Exposure {
    access: Arc<Access>,
    inheritance: Arc<Inheritance>,
    /// The users with a permission in a virtual host, who need not be stored.
    permitted: Vec<String>,
    objects: BTreeSet<Object>,
    /// Each source of a feed or of dead letters, with a queue or topic that gets its data.
    routes: BTreeSet<(Object, Object)>,
}

/// Rights that are added on an object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Opening {
    /// The object's kind.
    pub kind: Kind,
    /// The object's name; empty for the cluster and for access control.
    pub name: Arc<str>,
    /// False if the rights are only no longer denied. A token with further roles may then get them.
    pub is_granted: bool,
    /// The rights, without those that they imply.
    pub rights: Vec<Right>,
    /// The queue or topic in which the object's data becomes readable, if it is another one.
    pub through: Option<(Kind, Arc<str>)>,
}

impl Exposure {
    /// Describes a catalog.
    pub fn of(catalog: &Catalog) -> Self {
        let named = |kind| move |name: &str| (kind, Arc::from(name));
        let stored = catalog.active_topics().filter_map(|row| stored(catalog, &row.name));
        let mut objects: BTreeSet<Object> = stored.collect();
        let routes = routes(catalog, &objects);
        objects.extend(catalog.routes().exchanges().map(|it| &*it.name).map(named(Kind::Exchange)));
        let subscriptions = catalog.subscriptions_after("").map(|it| &*it.name);
        objects.extend(subscriptions.map(named(Kind::Subscription)));
        let subjects = catalog.schemas().subjects("", "", true);
        objects.extend(subjects.map(|(name, _)| named(Kind::Subject)(name)));
        objects.extend([named(Kind::Cluster)(""), named(Kind::Access)("")]);
        let inheritance = InheritanceCache::default().get(catalog);
        let permissions = catalog.parameters().of(Component::Permission, None);
        let permitted = permissions.map(|row| row.key.name.clone()).collect();
        Self { access: Arc::clone(catalog.access()), inheritance, permitted, objects, routes }
    }

    /// Returns the rights that `later` adds, each with those who get it, and whether that list is
    /// complete.
    pub fn opened_in(&self, later: &Self) -> (BTreeMap<Opening, Vec<Arc<RuleSubject>>>, bool) {
        let remaining: Vec<&Object> = self.objects.intersection(&later.objects).collect();
        let mut routes: Vec<_> = later.routes.difference(&self.routes).collect();
        routes.retain(|(source, _)| self.objects.contains(source));
        let (mut opened, mut comparisons) = (BTreeMap::<_, Vec<_>>::new(), 0);
        let is_same = Arc::ptr_eq(&self.access, &later.access)
            && self.inheritance == later.inheritance
            && routes.is_empty();
        let mut subjects = BTreeSet::new();
        subjects.extend([self, later].into_iter().filter(|_| !is_same).flat_map(Self::subjects));
        // Everybody and the roles come first, in case the comparison stops early.
        for subject in subjects.into_iter().rev().map(Arc::new) {
            let [old, new] = [self, later].map(|it| it.grants(&subject));
            let objects = if old == new { &[] } else { &remaining[..] };
            comparisons += objects.len() + routes.len();
            let direct = objects.iter().flat_map(|object| added(&old, &new, object));
            let indirect = routes.iter().filter_map(|((kind, name), target)| {
                let reads = |it: &Grants, kind, name: &str| it.allow(Right::Browse, kind, name);
                (reads(&new, target.0, &target.1) && !reads(&old, *kind, name)).then(|| Opening {
                    kind: *kind,
                    name: Arc::clone(name),
                    is_granted: true,
                    rights: vec![Right::Read],
                    through: Some(target.clone()),
                })
            });
            for opening in direct.chain(indirect) {
                if opened.len() < OPENINGS_MAX || opened.contains_key(&opening) {
                    opened.entry(opening).or_default().push(Arc::clone(&subject));
                }
            }
            if comparisons > COMPARISONS_MAX {
                return (opened, false);
            }
        }
        let is_complete = opened.len() < OPENINGS_MAX && later.routes.len() < ROUTES_MAX;
        (opened, is_complete)
    }

    /// Returns everybody whose rights can differ from those of the others.
    fn subjects(&self) -> impl Iterator<Item = RuleSubject> {
        let users = self.access.users_after("").map(|user| &user.name).chain(&self.permitted);
        let users = users.cloned().map(RuleSubject::User);
        let roles = [READER, WRITER].map(|name| RuleSubject::Role(name.to_owned()));
        users.chain(roles).chain(self.access.rules().map(|row| row.rule.subject.clone()))
    }

    fn grants(&self, subject: &RuleSubject) -> Grants {
        let (name, roles) = match subject {
            RuleSubject::User(name) => (&**name, self.access.user(name).map(|it| &it.roles[..])),
            RuleSubject::Role(role) => ("", Some(std::slice::from_ref(role))),
            RuleSubject::AllUsers => ("", None),
        };
        self.inheritance.apply(name, Grants::of(&self.access, name, roles.unwrap_or_default()))
    }
}

/// Returns the rights on an object that `new` grants, and those that it only no longer denies.
fn added(old: &Grants, new: &Grants, (kind, name): &Object) -> impl Iterator<Item = Opening> {
    [true, false].into_iter().filter_map(move |is_granted| {
        let is_added = |right: &Right| match (is_granted, new.allow(*right, *kind, name)) {
            (true, true) => !old.allow(*right, *kind, name),
            (false, false) => {
                old.is_denied(*right, *kind, name) && !new.is_denied(*right, *kind, name)
            }
            (true, false) | (false, true) => false,
        };
        let all = Right::ALL.iter().copied().filter(|right| *right != Right::Create);
        let mut rights: Vec<Right> = all.filter(is_added).collect();
        let (reads, count) = (rights.contains(&Right::Read), rights.len());
        rights.retain(|it| !(*it == Right::Browse && reads || *it == Right::Describe && count > 1));
        let (kind, name) = (*kind, Arc::clone(name));
        (count > 0).then_some(Opening { kind, name, is_granted, rights, through: None })
    })
}

fn stored(catalog: &Catalog, name: &str) -> Option<Object> {
    let is_queue = catalog.topic_named(name)?.queue.is_some();
    Some((if is_queue { Kind::Queue } else { Kind::Topic }, name.into()))
}

/// Returns the routes from the topics and queues in `objects`.
fn routes(catalog: &Catalog, objects: &BTreeSet<Object>) -> BTreeSet<(Object, Object)> {
    let (mut routes, mut finder) = (BTreeSet::new(), TargetFinder::default());
    let mut add = |sources: &[&Object], queue: &str| {
        for target in reachable(catalog, &mut finder, queue) {
            let Some(target) = stored(catalog, &target) else { continue };
            let others = sources.iter().filter(|source| ***source != target);
            let room = ROUTES_MAX - routes.len();
            routes.extend(others.take(room).map(|it| (Object::clone(it), target.clone())));
        }
    };
    let of_kind = |kind| objects.iter().filter(move |it| it.0 == kind);
    for row in catalog.subscriptions_after("") {
        let Some(feed) = &row.feed else { continue };
        if feed.owner.as_ref().is_some_and(|it| !is_feed_owner_active(catalog.access(), it)) {
            continue;
        }
        let readable = feed.owner.as_ref().map(|it| feed_topics(catalog.access(), it));
        let may_read = |name: &str| readable.as_ref().is_none_or(|it| it(name));
        if feed.is_exact || !row.pattern.contains(['*', '#', '>']) {
            let topic = objects.get(&(Kind::Topic, row.pattern.as_str().into()));
            add(topic.filter(|it| may_read(&it.1)).as_slice(), &feed.queue);
        } else if let Ok(pattern) = Pattern::compile(&row.pattern, filters::syntax(row.syntax)) {
            let is_copied = |(_, name): &&Object| pattern.matches(name) && may_read(name);
            add(&of_kind(Kind::Topic).filter(is_copied).collect::<Vec<_>>(), &feed.queue);
        }
    }
    of_kind(Kind::Queue).for_each(|queue| add(&[queue], &queue.1));
    routes
}
