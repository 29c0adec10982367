//! Statistics that the console polls. Objects that the client may not see are omitted instead of
//! causing a denial, so an open page does not fill the audit log.

use std::sync::Arc;

use kontiki_access::{Kind, Right, Scope};
use kontiki_cluster::ClusterDescription;
use kontiki_shards::Error;

use crate::activity::SeenActivity;
use crate::counts::Verb;
use crate::session::Session;

impl Session {
    /// Returns the cached cluster description (health, nodes and shards), about a second old;
    /// `None` if the client may not see it. Sends no requests to other nodes.
    ///
    /// # Errors
    /// The client exceeds its request rate limit.
    pub fn overview(&self) -> Result<Option<Arc<ClusterDescription>>, Error> {
        let begun = self.caller.begin();
        self.caller.done(Verb::Overview, begun)?;
        let allowed = self.caller.client.allowed_on(Right::Describe, Scope::Cluster);
        Ok(allowed.then(|| self.cluster.latest()))
    }

    /// Returns cluster-wide throughput, queue depths and subscription lag, a few seconds old. While
    /// clients poll this, sampling costs each node 1% of a core.
    ///
    /// # Errors
    /// The client exceeds its request rate limit.
    pub async fn activity(&self) -> Result<SeenActivity, Error> {
        let begun = self.caller.begin();
        self.caller.done(Verb::Activity, begun)?;
        let seen = |kinds| self.caller.seen(Right::Describe, kinds);
        let (topics, queues) = (seen(&[Kind::Topic]), seen(&[Kind::Queue]));
        let subscriptions = seen(&[Kind::Subscription]);
        Ok(SeenActivity { all: self.rooms.activity().await, topics, queues, subscriptions })
    }
}
