//! Reports a cluster that serves no clients, because it is a standby, fenced or being restored.
//!
//! Its nodes stay ready: otherwise a load balancer would not pass on the rest of the backup.

use kontiki_state::catalog::Catalog;
use kontiki_state::switch::{Fence, Phase};

use super::problems::{Problem, ProblemKind, problem};

pub(super) fn unfinished(catalog: &Catalog) -> Option<Problem> {
    let progress = catalog.restore_progress().filter(|it| !it.done.finished)?;
    Some(match &progress.standby {
        Some(standby) => problem(
            ProblemKind::Standby,
            format!("this is a standby of cluster {}, and serves no clients", standby.primary),
            "to switch to it, run `kontiki link promote` (docs/operate/standby.md)",
        ),
        None => problem(
            ProblemKind::Restoring,
            format!(
                "the restore of backup {} is unfinished, so clients are refused",
                progress.backup
            ),
            "wait for `kontiki backup restore`, or run it again if it was interrupted",
        ),
    })
}

pub(super) fn fenced(Fence { phase, standby, .. }: &Fence) -> Problem {
    let text = format!("a planned switch to cluster {standby} has stopped this cluster's writes");
    let advice = match phase {
        Phase::Finished => {
            "the switch is finished: move the clients and the backup schedule to that cluster, and \
             stop this one"
        }
        Phase::Lifting | Phase::Lifted => {
            "repeat `kontiki link promote --undo`, which is unfinished"
        }
        Phase::Fencing | Phase::Fenced => {
            "finish it with `kontiki link promote --planned` and move the clients, or cancel it \
             with --undo (docs/operate/standby.md)"
        }
    };
    problem(ProblemKind::Fenced, text, advice)
}
