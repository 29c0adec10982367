//! Watches one replica's Raft metrics for leader changes and for termination.

use std::sync::Arc;

use kontiki_storage::id::ReplicaId;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::Fatal;

use crate::metrics::Metrics;
use crate::probe::Probe;
use crate::shard::Shard;
use crate::supervisor::Supervisor;

/// Tracks who leads the shard, for routing and metrics, until the local replica stops. Reports it
/// if the replica stops unexpectedly.
pub(crate) async fn observe(shard: Shard, observers: (Supervisor, Arc<dyn Probe>, Metrics)) {
    let (supervisor, probe, counts) = observers;
    let mut server = shard.0.raft.server_metrics();
    let mut led_term = None;
    let mut last_leader = None;
    let mut last_seen = None;
    loop {
        'update: {
            let metrics = server.borrow_watched();
            // The metrics also change with every request from the leader.
            let members = *metrics.membership_config.log_id();
            let seen = Some((metrics.state, metrics.vote, metrics.current_leader, members));
            if std::mem::replace(&mut last_seen, seen) == seen {
                break 'update;
            }
            let leader = metrics.current_leader.map(ReplicaId);
            let leads = metrics.state.is_leader() && leader == Some(shard.replica());
            let term = metrics.vote.leader_id.term;
            *shard.0.progress.voters() =
                match &metrics.membership_config.membership().get_joint_config()[..] {
                    [voters] => voters.iter().copied().map(ReplicaId).collect(),
                    _ => Vec::new(),
                };
            shard.0.progress.set_leader(leader, term, leads);
            if leader.is_some() && leader != last_leader {
                // The first leader that this replica sees is not counted as a leader change.
                counts.leader_changes.inc_by(u64::from(last_leader.is_some()));
                last_leader = leader;
            }
            if leads && led_term != Some(term) {
                led_term = Some(term);
                counts.elections_won.inc();
                probe.leads(shard.id(), shard.replica(), term);
            }
        }
        tokio::select! {
            changed = server.changed() => {
                if changed.is_err() {
                    break;
                }
            }
            // The replica failed to read its own state, so it cannot send snapshots. Stop it, so
            // that another replica can lead while it recovers.
            () = shard.0.progress.unreadable.notified() => {
                shard.suspend("failed to read the replica's state for a snapshot").await;
            }
        }
    }
    report_stop(&shard, &supervisor, &counts);
}

/// Marks a stopped replica as corrupt or fails the node, unless the stop was requested.
fn report_stop(shard: &Shard, supervisor: &Supervisor, counts: &Metrics) {
    let state = shard.0.raft.metrics().borrow_watched().running_state.clone();
    shard.0.progress.set_leader(None, shard.role().term, false);
    if shard.halted_at().is_some() {
        return;
    }
    let is_corrupt = shard.0.progress.is_corrupt() || shard.0.log.is_corrupt();
    counts.corrupt.inc_by(u64::from(is_corrupt));
    // openraft reports a clean stop if it notices the end of the state machine before its error.
    let machine_error = shard.0.progress.machine_error.get().filter(|_| !supervisor.is_stopping());
    let reason = match (state, machine_error) {
        (Ok(()) | Err(Fatal::Stopped), None) => return,
        (Ok(()) | Err(Fatal::Stopped), Some(error)) => error.clone(),
        (Err(fatal), _) => fatal.to_string(),
    };
    if is_corrupt {
        if shard.0.log.is_unreadable() {
            shard.0.progress.suspend();
        }
        shard.0.progress.mark_corrupt();
        tracing::error!(shard = %shard.id(), %reason, "replica is corrupt and must be rebuilt");
    } else {
        supervisor.fail(reason);
    }
}
