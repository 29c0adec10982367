//! Statistics that the console polls. Objects that the client may not see are omitted instead of
//! causing a denial, so an open page does not fill the audit log.

use std::sync::Arc;

use kontiki_access::{Kind, Right, Scope};
use kontiki_base::Error;
use kontiki_cluster::ClusterDescription;
use kontiki_cluster::backup::BackupStatus;
use kontiki_shards::boxed;

use crate::activity::{Activity, VisibleActivity};
use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Returns the cached cluster description (health, nodes and shards), about a second old;
    /// `None` if the client may not see it. Sends no requests to other nodes.
    pub fn overview(&self) -> Result<Option<Arc<ClusterDescription>>, Error> {
        let admitted = self.caller.admit_client();
        self.caller.finish(Verb::Overview, admitted)?;
        let allowed = self.caller.client.allowed_on(Right::Describe, Scope::Cluster);
        Ok(allowed.then(|| self.cluster.latest()))
    }

    /// Returns the state of backups and restores; `None` if the client may not describe the
    /// cluster.
    pub fn backup_status(&self) -> Option<BackupStatus> {
        let allowed = self.caller.client.allowed_on(Right::Describe, Scope::Cluster);
        allowed.then(|| self.cluster.backup_status())
    }

    /// Returns the end of the cluster's last grace period, if one is running. As with
    /// [`describe_grace`](Self::describe_grace), this needs no permission.
    pub fn grace_until_ms(&self) -> Option<i64> {
        let until_ms = self.services.node.catalog.read(|catalog| catalog.grace().until_ms);
        (self.time_ms() < until_ms).then_some(until_ms)
    }

    /// Returns the end of the running grace period of a topic or queue that the client may see.
    pub fn grace_until_ms_of(&self, name: &str) -> Option<i64> {
        let (kind, until_ms) = self.services.node.catalog.read(|catalog| {
            let topic = catalog.topic_named(name)?;
            let kind = if topic.queue.is_some() { Kind::Queue } else { Kind::Topic };
            Some((kind, topic.overrides.grace?.until_ms))
        })?;
        (self.time_ms() < until_ms && self.caller.may_see(kind, name)).then_some(until_ms)
    }

    /// Returns cluster-wide throughput, queue depths and lag, a few seconds old. While clients poll
    /// this, sampling costs each node 1% of a core.
    #[boxed]
    pub async fn activity(&self) -> Result<VisibleActivity, Error> {
        let admitted = self.caller.admit_client();
        self.caller.finish(Verb::Activity, admitted)?;
        Ok(self.visible_activity(self.services.monitoring.activity().await))
    }

    pub(super) fn visible_activity(&self, all: Arc<Activity>) -> VisibleActivity {
        let visible = |kinds: &'static [Kind]| self.caller.visible(Right::Describe, kinds);
        VisibleActivity::new(all, visible, |pattern| self.redact_pattern(pattern))
    }
}
