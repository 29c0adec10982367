//! Statistics that the console polls. Objects that the client may not see are omitted instead of
//! causing a denial, so an open page does not fill the audit log.

use std::sync::{Arc, OnceLock};

use kontiki_access::{Kind, Right, Scope};
use kontiki_cluster::ClusterDescription;
use kontiki_shards::{Error, boxed};

use crate::activity::{Activity, SubscriptionActivity, VisibleActivity};
use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Returns the cached cluster description (health, nodes and shards), about a second old;
    /// `None` if the client may not see it. Sends no requests to other nodes.
    ///
    /// # Errors
    /// The client exceeds its request rate limit.
    pub fn overview(&self) -> Result<Option<Arc<ClusterDescription>>, Error> {
        let admitted = self.caller.admit_client();
        self.caller.finish(Verb::Overview, admitted)?;
        let allowed = self.caller.client.allowed_on(Right::Describe, Scope::Cluster);
        Ok(allowed.then(|| self.cluster.latest()))
    }

    /// Returns cluster-wide throughput, queue depths and lag, a few seconds old. While clients poll
    /// this, sampling costs each node 1% of a core.
    ///
    /// # Errors
    /// The client exceeds its request rate limit.
    #[boxed]
    pub async fn activity(&self) -> Result<VisibleActivity, Error> {
        let admitted = self.caller.admit_client();
        self.caller.finish(Verb::Activity, admitted)?;
        Ok(self.visible_activity(self.services.activity().await))
    }

    pub(super) fn visible_activity(&self, all: Arc<Activity>) -> VisibleActivity {
        let visible = |kinds| self.caller.visible(Right::Describe, kinds);
        let (topics, queues) = (visible(&[Kind::Topic]), visible(&[Kind::Queue]));
        let subscriptions = visible(&[Kind::Subscription]);
        let (groups, redacted) = (visible(&[Kind::Group]), OnceLock::new());
        let redact = |one: &SubscriptionActivity| {
            let mut pattern = one.pattern.clone();
            self.redact_pattern(&mut pattern);
            (pattern != one.pattern).then(|| {
                (one.subscription.clone(), SubscriptionActivity { pattern, ..one.clone() })
            })
        };
        let redacted_subscriptions = all.subscriptions.iter().filter_map(redact).collect();
        VisibleActivity {
            all,
            topics,
            queues,
            exchanges: visible(&[Kind::Exchange]),
            subscriptions,
            redacted_subscriptions,
            groups,
            redacted,
            transactions: visible(&[Kind::Transaction]),
        }
    }
}
