//! Names the topics that can fill a disk. Cached problems name no topic, because `/readyz` shows
//! them to everyone.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use kontiki_cluster::{ClusterDescription, Problem, ProblemKind};
use kontiki_shards::boxed;
use tokio::time::{Instant, sleep};

use crate::activity::{Activity, VisibleActivity};
use crate::session::Session;

/// Maximum number of topics that a problem names.
const NAMED_MAX: usize = 5;
/// Maximum wait for the first sample of the statistics, which has the sizes.
const SAMPLE_WAIT: Duration = Duration::from_secs(1);
const SAMPLE_CHECK: Duration = Duration::from_millis(50);

/// Whether the statistics have only the names of the topics, as they do before the first sample.
fn lacks_sizes(activity: &Activity) -> bool {
    !activity.topics.is_empty() && activity.topics.iter().all(|topic| topic.stored.is_none())
}

impl Session {
    /// Adds the largest topics without retention that the client may describe to the advice for
    /// low disk space.
    #[boxed]
    pub async fn explain_low_disks(
        &self,
        mut cluster: Arc<ClusterDescription>,
    ) -> Arc<ClusterDescription> {
        let is_low = |problem: &Problem| problem.kind == ProblemKind::LowDisk;
        if !cluster.problems.iter().any(is_low) {
            return cluster;
        }
        let deadline = Instant::now() + SAMPLE_WAIT;
        let mut activity = self.services.monitoring.activity().await;
        while lacks_sizes(&activity) && Instant::now() < deadline {
            sleep(SAMPLE_CHECK).await;
            activity = self.services.monitoring.activity().await;
        }
        let largest = self.largest_without_retention(&self.visible_activity(activity));
        if !largest.is_empty() {
            let advice = format!(
                ". The largest topics without retention are {}: set `retention_ms` or \
                 `retention_bytes` with `kontiki topic alter` (docs/runbooks/disk-space.md)",
                largest.join(", ")
            );
            let problems = Arc::make_mut(&mut cluster).problems.iter_mut();
            problems.filter(|it| is_low(it)).for_each(|it| it.advice.push_str(&advice));
        }
        cluster
    }

    /// Returns the name and the size of each topic.
    fn largest_without_retention(&self, activity: &VisibleActivity) -> Vec<String> {
        let sizes = activity.topics().filter_map(|it| Some((Reverse(it.stored?.1), &it.topic)));
        let mut sizes: Vec<_> = sizes.filter(|(Reverse(bytes), _)| *bytes > 0).collect();
        sizes.sort_unstable();
        let is_unlimited = |name: &str| {
            self.services.node.catalog.read(|catalog| {
                catalog.topic_named(name).is_some_and(|topic| topic.settings().lacks_retention())
            })
        };
        let largest = sizes.into_iter().filter(|(_, name)| is_unlimited(name)).take(NAMED_MAX);
        largest
            .map(|(Reverse(bytes), name)| format!("{name} ({} MiB)", bytes.div_ceil(1 << 20)))
            .collect()
    }
}
