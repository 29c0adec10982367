//! Copies the other nodes' history to a node that has started, so that restarts leave no gaps.

use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_proto::node::history_response::Series;
use kontiki_proto::node::{HistoryRequest, HistoryResponse};
use kontiki_state::catalog::NodeState;
use kontiki_storage::id::NodeId;
use tokio::time::{sleep, timeout};

use crate::history::{EncodedSeries, Kind};
use crate::state::Monitoring;

/// Timeout for one page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Limits a copy of one kind to about 1 GiB, whatever the other node's memory limit.
const PAGES_MAX: usize = 8_192;
/// The delay before the second copy.
const SECOND_DELAY: Duration = Duration::from_secs(15);

/// Answers another node's request. The response is empty if this node records no history.
pub fn export(monitoring: &Monitoring, request: &HistoryRequest) -> HistoryResponse {
    let Some(kind) = Kind::ALL.get(request.kind as usize) else {
        return HistoryResponse::default();
    };
    let found = monitoring.sampler.with_history(|store| {
        (store.export(*kind, request.after.as_deref(), request.since_ms), store.dropped_ms())
    });
    let (page, dropped_ms) = found.unwrap_or_default();
    let series = page.into_iter().map(|EncodedSeries { name, id, tracks: [fine, coarse] }| {
        Series { name, id, fine: fine.into(), coarse: coarse.into() }
    });
    HistoryResponse { series: series.collect(), dropped_ms }
}

/// Copies the history of all other nodes. Their next samples, at most `interval_max` later, cover
/// the time until this node's first one, so the newest slots are copied twice more. That also
/// retries the nodes that did not respond.
pub(super) async fn import(monitoring: &Monitoring, interval_max: Duration) {
    let interval_ms = i64::try_from(interval_max.as_millis()).expect("the interval is minutes");
    let recent_ms = monitoring.node.time_ms() - interval_ms;
    let mut copied = BTreeSet::new();
    for delay in [Duration::ZERO, SECOND_DELAY, interval_max] {
        sleep(delay).await;
        let nodes: Vec<NodeId> = monitoring.node.catalog.read(|catalog| {
            let members = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            members.map(|node| node.spec.node).filter(|node| *node != monitoring.node.id).collect()
        });
        for node in nodes {
            let since_ms = if copied.contains(&node.0) { recent_ms } else { 0 };
            if Box::pin(copy(monitoring, node, since_ms)).await.is_some() {
                copied.insert(node.0);
            } else {
                tracing::debug!(%node, "failed to copy the console's history");
            }
        }
    }
}

/// Returns `None` if the node is unreachable, or too old to support the request.
async fn copy(monitoring: &Monitoring, node: NodeId, since_ms: i64) -> Option<()> {
    let mut peer = monitoring.node.router.peer(node)?;
    for kind in Kind::ALL {
        let mut after = None;
        for _ in 0..PAGES_MAX {
            let request = HistoryRequest { kind: kind as u32, after, since_ms };
            let page = timeout(PAGE_TIMEOUT, peer.history(request)).await.ok()?.ok()?.into_inner();
            after = page.series.last().map(|series| series.name.clone());
            monitoring.sampler.with_history(|store| {
                for Series { name, id, fine, coarse } in page.series {
                    let tracks = [fine.into(), coarse.into()];
                    store.import(kind, &EncodedSeries { name, id, tracks });
                }
                if let Some(dropped_ms) = page.dropped_ms {
                    store.import_dropped(dropped_ms);
                }
            });
            if after.is_none() {
                break;
            }
        }
    }
    Some(())
}
