//! The problems about the grace period of restored or promoted data.

use kontiki_state::catalog::Catalog;
use kontiki_state::grace::PERIOD_MS;

use super::problems::{Problem, ProblemKind, problem};
use crate::Cluster;

impl Cluster {
    /// Returns the notice about a running grace period. It is no fault, so [`latest`](Self::latest)
    /// omits it.
    pub fn grace_notice(&self) -> Option<Problem> {
        let now_ms = self.0.shards.time_ms();
        self.with_catalog(|catalog| running(catalog, now_ms))
    }
}

fn running(catalog: &Catalog, now_ms: i64) -> Option<Problem> {
    let minutes = u64::try_from(catalog.grace().until_ms - now_ms).ok()? / 60_000;
    let text = format!(
        "retention and expiry spare restored or promoted data for another {} h {} min",
        minutes / 60,
        minutes % 60
    );
    let advice = "run `kontiki grace show` to see what is deleted then, and raise the limits of \
                  the data that you need. `kontiki queue list` counts expired messages as held";
    Some(Problem { since_ms: now_ms, ..problem(ProblemKind::GracePeriod, text, advice) })
}

/// Returns the warning about a period that low disk space has ended. It outlasts the shortage,
/// which the deletions may have removed.
pub(super) fn ended(catalog: &Catalog, now_ms: i64) -> Option<Problem> {
    let (node, _) = catalog.grace().low_disk.filter(|(_, at_ms)| now_ms < at_ms + PERIOD_MS)?;
    let text = format!(
        "low disk space on node {node} ended the grace period of restored or promoted data, so \
         retention and expiry apply to it again"
    );
    let advice = "if you need the expired data, keep its backup or source, and copy it to larger \
                  disks. `kontiki grace end --all` clears this warning";
    Some(problem(ProblemKind::GraceEnded, text, advice))
}
