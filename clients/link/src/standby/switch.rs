//! A planned switch: copies the bulk, fences the primary, copies the rest, and promotes.
//!
//! The two clusters store all progress and check every step. Each attempt therefore starts by
//! reading their states, whether it follows an error, a killed command or a concurrent one.

use std::future::pending;
use std::time::Duration;

use kontiki_archive::Error as BackupError;
use kontiki_archive::standby::{self, State};
use kontiki_client::v1::{SwitchPrimaryRequest, SwitchStatus, SwitchStep};
use kontiki_client::{Admin, v1};
use tokio::time::{Instant, sleep, timeout};

use super::{PRIMARY_TIMEOUT, Standby, check_primary, has_taken_over, is_refusal};
use crate::{Error, Notice, Outcome, Promotion, findings};

/// A copy that takes less than this leaves little for the time without writes.
const SHORT_COPY: Duration = Duration::from_secs(2);
/// Maximum number of copies before the fence.
const COPIES_MAX: u32 = 5;
/// The first and the longest pause between attempts, each of which may store a backup.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// The state that one command keeps between its attempts.
#[derive(Default)]
struct Attempts {
    /// The number of its switch. After an undo, the command must not begin another one.
    number: Option<u64>,
    may_have_fenced: bool,
    needs_full: bool,
    /// The time of the first failure. The fence resets it, because the bulk can take hours.
    failing_since: Option<Instant>,
}

impl Standby {
    pub(super) async fn switch(
        &self,
        options: &Promotion,
        notice: Notice<'_>,
    ) -> Result<String, Error> {
        let state = standby::describe(&self.standby).await?;
        if has_taken_over(&state) {
            // The old primary may be gone, but another cluster at its address was never copied.
            if let Ok(Ok(primary)) =
                timeout(PRIMARY_TIMEOUT, Box::pin(self.primary.metadata(&[]))).await
            {
                check_primary(&state, &primary.cluster_id)?;
            }
        } else {
            findings::conclude(&self.check_clusters(Outcome::Blocked).await, notice)?;
        }
        let (mut attempts, mut pause) = (Attempts::default(), PAUSE_MIN);
        while let Err(error) = Box::pin(self.try_switch(&mut attempts, notice)).await {
            let since = *attempts.failing_since.get_or_insert_with(Instant::now);
            if is_final(&error) || since.elapsed() >= options.timeout {
                if attempts.may_have_fenced {
                    notice("warning: the primary may be fenced: repeat the command, or use --undo");
                }
                return Err(error);
            }
            notice(&format!("retrying: {error}"));
            sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
        let state = standby::describe(&self.standby).await?;
        let (new, old) = (status(&state)?, state.backup.unwrap_or_default().cluster_id);
        // The switch is complete without this step. The old primary may be gone.
        let (admin, number) = (self.primary.admin(), new.decided_number);
        let finish = take_step(&admin, SwitchStep::Finish, number, &old, &new);
        if !matches!(timeout(PRIMARY_TIMEOUT, Box::pin(finish)).await, Ok(Ok(()))) {
            notice("the old primary has not recorded the end of the switch: ignore its advice");
        }
        Ok(format!("Promoted the standby; it has all writes of cluster {old}, which stays fenced"))
    }

    async fn try_switch(&self, attempts: &mut Attempts, notice: Notice<'_>) -> Result<(), Error> {
        let state = standby::describe(&self.standby).await?;
        let new = status(&state)?;
        if new.accepted {
            return Ok(standby::promote(&self.standby, &state.backup.unwrap_or_default()).await?);
        } else if state.promoted {
            let text =
                "the standby was promoted by a failover, so it may lack writes of the primary";
            return Err(Error::Conflict(text.to_owned()));
        }
        let primary = self.primary.admin();
        let old = status(&standby::describe(&primary).await?)?;
        let is_fenced = old.fenced_for == new.cluster_id;
        let is_open = is_fenced && old.fence_number > new.decided_number;
        let number = *attempts.number.get_or_insert(old.fence_number + u64::from(!is_open));
        if number <= new.decided_number {
            attempts.may_have_fenced = is_fenced;
            return Err(Error::Conflict(format!("switch {number} was undone")));
        }
        if !is_fenced {
            notice("copying while the primary accepts writes");
            self.copy_bulk(attempts).await?;
        }
        if !std::mem::replace(&mut attempts.may_have_fenced, true) {
            attempts.failing_since = None;
        }
        notice("fencing the primary");
        take_step(&primary, SwitchStep::Fence, number, &old.cluster_id, &new).await?;
        notice("the primary is fenced; applying the final backup");
        self.copy(attempts).await?;
        take_step(&self.standby, SwitchStep::Accept, number, &old.cluster_id, &new).await?;
        let backup = standby::describe(&self.standby).await?.backup.unwrap_or_default();
        Ok(standby::promote(&self.standby, &backup).await?)
    }

    /// Copies until that takes little time, or stops getting faster. This also proves that the
    /// store, the keys and the permissions work.
    async fn copy_bulk(&self, attempts: &mut Attempts) -> Result<(), Error> {
        let mut previous = Duration::MAX;
        for _ in 0..COPIES_MAX {
            let started = Instant::now();
            self.copy(attempts).await?;
            if started.elapsed() < SHORT_COPY || started.elapsed() > previous / 4 * 3 {
                break;
            }
            previous = started.elapsed();
        }
        Ok(())
    }

    /// Makes a backup, and brings the standby to it or to a later one.
    async fn copy(&self, attempts: &mut Attempts) -> Result<(), Error> {
        let (primary, target) = (self.primary.admin(), self.target(true)?);
        let before = standby::describe(&self.standby).await?.complete_ms;
        let full_every = if attempts.needs_full { Duration::ZERO } else { Duration::MAX };
        let create = standby::create(&primary, &target, full_every, self.credentials, pending());
        let manifest = Box::pin(create).await?.manifest;
        let apply = standby::catch_up_to(&self.standby, &target, &manifest, self.behind_max);
        let mut applied = Box::pin(apply).await;
        if applied.as_ref().is_err_and(is_refusal) {
            // Join the link that was faster. While another backup is made, it could be again.
            let primary = &manifest.cluster_id;
            let join = standby::catch_up(&self.standby, &target, primary, self.behind_max);
            applied = Box::pin(join).await;
        }
        // A running link or a second command may have been faster, which fails this one's steps.
        let after = standby::describe(&self.standby).await?.complete_ms;
        let is_done = after > before && after >= Some(manifest.time_ms);
        attempts.needs_full =
            !is_done && matches!(applied, Err(BackupError::Corrupt(_) | BackupError::NotFound(_)));
        if is_done {
            return Ok(());
        }
        applied?;
        let text = "the standby has not taken the new backup: if this persists, check the clocks";
        Err(Error::Unavailable(text.to_owned()))
    }

    /// Cancels an unfinished switch.
    pub(super) async fn undo(&self) -> Result<String, Error> {
        let (primary, state) = (self.primary.admin(), standby::describe(&self.standby).await?);
        let (old, new) = (status(&standby::describe(&primary).await?)?, status(&state)?);
        check_primary(&state, &old.cluster_id)?;
        if old.fenced_for == new.cluster_id {
            take_step(&self.standby, SwitchStep::Refuse, old.fence_number, &old.cluster_id, &new)
                .await?;
            take_step(&primary, SwitchStep::Lift, old.fence_number, &old.cluster_id, &new).await?;
            return Ok("Undid the switch; the primary accepts writes again".to_owned());
        }
        Err(Error::Conflict(match old.fenced_for.as_str() {
            "" if has_taken_over(&state) => "the standby is promoted, which is final".to_owned(),
            "" => {
                let text = "Nothing to undo; the primary is not fenced (a running `--planned` \
                            command would still fence it)";
                return Ok(text.to_owned());
            }
            other => format!("only cluster {other} can refuse the switch: use its link"),
        }))
    }
}

fn status(state: &State) -> Result<SwitchStatus, Error> {
    let text = "a cluster reports no status of planned switches: check that it is healthy";
    state.switch_status.clone().ok_or_else(|| Error::Conflict(text.to_owned()))
}

async fn take_step(
    admin: &Admin,
    step: SwitchStep,
    number: u64,
    primary_id: &str,
    standby: &SwitchStatus,
) -> Result<(), Error> {
    let mut request = SwitchPrimaryRequest::default();
    (request.step, request.number) = (step.into(), number);
    primary_id.clone_into(&mut request.primary_id);
    request.standby_id.clone_from(&standby.cluster_id);
    admin.switch_primary(request).await?;
    Ok(())
}

/// Most other errors, including conflicts, can be caused by a restart or by a concurrent link.
fn is_final(error: &Error) -> bool {
    if let Error::Cluster(error) | Error::Backup(BackupError::Cluster(error)) = error {
        return matches!(error.kind, v1::ErrorKind::Denied | v1::ErrorKind::Invalid);
    }
    matches!(
        error,
        Error::Conflict(_) | Error::Backup(BackupError::Target(_) | BackupError::Key(_))
    )
}
