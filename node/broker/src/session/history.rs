//! The recorded statistics that the console polls. Objects that the client may not see are omitted
//! instead of causing a denial.

use std::collections::HashSet;

use kontiki_access::{Kind as Resource, Right, Scope};
use kontiki_base::{Error, NameFilter};
use kontiki_monitoring::history::{Columns, Kind, Store};
use kontiki_shards::boxed;
use kontiki_state::catalog::host;

use crate::activity::history::{History, Peaks};
use crate::counters::Verb;
use crate::session::Session;

/// The objects of one kind whose history a client may see.
enum Visible {
    All,
    Some(NameFilter),
}

impl Visible {
    fn allows(&self, name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Some(names) => names.allows(name),
        }
    }
}

impl Session {
    /// Returns an object's history for the last `range_ms`; `None` if the node records none. For
    /// [`Kind::Cluster`], `name` is ignored, and totals cover the objects that the client may see.
    #[boxed]
    pub async fn history(
        &self,
        kind: Kind,
        name: &str,
        range_ms: i64,
    ) -> Result<Option<History>, Error> {
        let admitted = self.caller.admit_client();
        self.caller.finish(Verb::Activity, admitted)?;
        if kind == Kind::Cluster {
            return self.cluster_history(range_ms).await;
        }
        let is_visible = self.visible_history(kind).await?.allows(name);
        let id = self.services.node.catalog.read(|catalog| match kind {
            Kind::Queue | Kind::Topic => catalog.topic_named(name).map(|it| it.topic.0),
            Kind::Subscription => catalog.subscription_named(name).map(|it| it.id.0),
            Kind::Cluster | Kind::Group => None,
        });
        Ok(self.services.monitoring.sampler.with_history(|store| {
            let (mut history, window) = (empty_history(store, range_ms), store.window(range_ms));
            if is_visible {
                add_metrics(&mut history, kind, store.columns(kind, name, id, window));
                history.may_be_incomplete = store.may_lack(kind, name, window);
            }
            history
        }))
    }

    async fn cluster_history(&self, range_ms: i64) -> Result<Option<History>, Error> {
        let mut kinds = Vec::new();
        for kind in Kind::ALL {
            kinds.push((kind, self.visible_history(kind).await?));
        }
        Ok(self.services.monitoring.sampler.with_history(|store| {
            let (mut history, window) = (empty_history(store, range_ms), store.window(range_ms));
            for (kind, visible) in kinds {
                let Visible::Some(names) = visible else {
                    let totals = store.columns(Kind::Cluster, kind.name(), None, window);
                    add_metrics(&mut history, kind, totals);
                    continue;
                };
                let sums = store.sum(kind, |name| names.allows(name), window);
                if sums.iter().flatten().any(Option::is_some) {
                    add_metrics(&mut history, kind, sums);
                    history.may_be_incomplete = store.dropped_ms().is_some();
                }
                history.is_filtered |= kind != Kind::Cluster;
            }
            history
        }))
    }

    /// Returns up to `count` queues, groups and subscriptions with the highest peaks in the last
    /// `range_ms`; `None` if the node records no history.
    #[boxed]
    pub async fn history_peaks(&self, range_ms: i64, count: usize) -> Result<Option<Peaks>, Error> {
        let admitted = self.caller.admit_client();
        self.caller.finish(Verb::Activity, admitted)?;
        let queues = self.visible_history(Kind::Queue).await?;
        let groups = self.visible_history(Kind::Group).await?;
        let subscriptions = self.visible_history(Kind::Subscription).await?;
        let sees_cluster = self.caller.client.allowed_on(Right::Describe, Scope::Cluster);
        Ok(self.services.monitoring.sampler.with_history(|store| {
            let peaks = |kind, visible: &Visible| {
                store.peaks(kind, |name| visible.allows(name), store.window(range_ms), count)
            };
            Peaks {
                queues: peaks(Kind::Queue, &queues),
                groups: peaks(Kind::Group, &groups),
                subscriptions: peaks(Kind::Subscription, &subscriptions),
                usage: sees_cluster.then(|| store.usage()),
                dropped_ms: store.dropped_ms(),
            }
        }))
    }

    async fn visible_history(&self, kind: Kind) -> Result<Visible, Error> {
        let client = &self.caller.client;
        let resources: &'static [Resource] = match kind {
            Kind::Cluster if client.allowed_on(Right::Describe, Scope::Cluster) => &[],
            Kind::Cluster => return Ok(Visible::Some(NameFilter::matching(|_| false))),
            Kind::Queue => &[Resource::Queue],
            Kind::Topic => &[Resource::Topic],
            Kind::Group => &[Resource::Group, Resource::Topic],
            Kind::Subscription => &[Resource::Subscription],
        };
        // Only a rule for all names covers the whole default virtual host.
        let sees_all = |resource: &Resource| {
            client.is_granted_all(Right::Describe, *resource, host::DEFAULT)
                && !client.is_denied_any(Right::Describe, *resource, None)
        };
        if resources.iter().all(sees_all) {
            return Ok(Visible::All);
        }
        if kind != Kind::Group {
            return Ok(Visible::Some(self.caller.visible(Right::Describe, resources)));
        }
        // A group's recorded lag covers all its topics, so the client must be able to see them too.
        let activity = self.activity().await?;
        let groups = activity.groups().filter(|group| !group.has_hidden_topics);
        let names: HashSet<String> = groups.map(|group| group.group.clone()).collect();
        Ok(Visible::Some(NameFilter::matching(move |name| names.contains(name))))
    }
}

fn empty_history(store: &Store, range_ms: i64) -> History {
    let window = store.window(range_ms);
    History {
        start_ms: window.start_ms(),
        step_ms: window.step_ms(),
        interval_ms: store.interval_ms(),
        metrics: Vec::new(),
        is_filtered: false,
        may_be_incomplete: false,
    }
}

fn add_metrics(history: &mut History, kind: Kind, columns: Columns) {
    history.metrics.extend(kind.metrics().iter().copied().zip(columns));
}
