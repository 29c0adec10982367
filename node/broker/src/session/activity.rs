//! What is shown to people who look at the cluster for long. Where others refuse, this leaves out
//! what the client may not see: nobody fills the audit log by leaving a page open.

use std::sync::Arc;

use kontiki_access::{Kind, Right, Scope};
use kontiki_cluster::ClusterDescription;
use kontiki_shards::Error;

use crate::activity::SeenActivity;
use crate::counts::Verb;
use crate::session::Session;

impl Session {
    /// Health, nodes and shards as this node saw them about a second ago, if the client may see
    /// them. Costs next to nothing, and asks nobody.
    ///
    /// # Errors
    /// The client asks too often.
    pub fn overview(&self) -> Result<Option<Arc<ClusterDescription>>, Error> {
        let begun = self.caller.begin();
        self.caller.done(Verb::Overview, begun)?;
        let allowed = self.caller.client.allowed_on(Right::Describe, Scope::Cluster);
        Ok(allowed.then(|| self.cluster.latest()))
    }

    /// What comes and goes in topics and queues, what waits there, and how far subscriptions are
    /// behind: some seconds ago, for the whole cluster. While somebody asks, it costs the nodes a
    /// hundredth of a core.
    ///
    /// # Errors
    /// The client asks too often.
    pub async fn activity(&self) -> Result<SeenActivity, Error> {
        let begun = self.caller.begin();
        self.caller.done(Verb::Activity, begun)?;
        let seen = |kinds| self.caller.seen(Right::Describe, kinds);
        let (topics, queues) = (seen(&[Kind::Topic]), seen(&[Kind::Queue]));
        let subscriptions = seen(&[Kind::Subscription]);
        Ok(SeenActivity { all: self.rooms.activity().await, topics, queues, subscriptions })
    }
}
