//! A standby link: backs up the primary at intervals, and applies each backup to the standby.

mod checks;
mod switch;

use std::io;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_archive::standby::{self, State};
use kontiki_archive::{CreatedBackup, Error as BackupError, Manifest, Target};
use kontiki_client::v1::ErrorKind;
use kontiki_client::{Admin, Client, codes};
use kontiki_encryption::KeyFile;
use serde::Deserialize;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use toml::Spanned;

use crate::config::{Connection, Loader};
use crate::monitor::Monitor;
use crate::{Error, Finding, Notice, Outcome, Promotion, findings, now_ms, stopped};

/// The longest wait before the standby's state is read again, and before a retry.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The number of backups that pruning keeps, besides those that they build on.
const KEEP: NonZeroUsize = NonZeroUsize::new(2).expect("2 is not 0");
/// A primary that does not respond within this time counts as unreachable.
const PRIMARY_TIMEOUT: Duration = Duration::from_secs(4);

/// A table `[standby.NAME]`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Section {
    primary: Connection,
    cluster: Connection,
    store: Spanned<String>,
    key_file: Spanned<PathBuf>,
    interval: Option<Spanned<String>>,
    full_every: Option<Spanned<String>>,
    credentials: Option<bool>,
    #[serde(default)]
    allow_unencrypted: bool,
    behind_max: Option<Spanned<String>>,
}

pub(crate) struct Standby {
    primary: Client,
    primary_addresses: Vec<String>,
    standby: Admin,
    store: String,
    keys: KeyFile,
    /// The reason why the key must not encrypt. A failover can still read backups with it.
    key_problem: Option<String>,
    interval: Duration,
    full_every: Duration,
    credentials: bool,
    allows_unencrypted: bool,
    pub behind_max: Duration,
}

/// The backups that this process has made.
#[derive(Default)]
struct Schedule {
    /// The start and the manifest of the last one.
    last: Option<(Instant, Manifest)>,
    needs_full: bool,
    /// The number of them since the standby last caught up.
    unapplied: u32,
    /// Whether all shards are known to have finished a promotion.
    is_finished: bool,
}

impl Section {
    pub(crate) fn load(
        &self,
        loader: &Loader<'_>,
        name: &Spanned<String>,
    ) -> Result<Standby, Error> {
        // A default address could make the wrong cluster a standby.
        if self.primary.bootstrap.is_none() || self.cluster.bootstrap.is_none() {
            return Err(loader.error(name, "both primary and cluster need bootstrap"));
        }
        let mut store = self.store.get_ref().clone();
        if store.is_empty() || store.contains("://") || Target::check_address(&store).is_err() {
            let opened = Target::open(&store, false);
            opened.map_err(|error| loader.error(&self.store, format!("store: {error}")))?;
        } else {
            store = loader.resolve(Path::new(&store)).display().to_string();
        }
        let key_file = loader.resolve(self.key_file.get_ref());
        let interval = loader.duration(("interval", &self.interval), 1_000..=86_400_000)?;
        let interval = interval.unwrap_or(Duration::from_secs(300));
        let full_every =
            loader.duration(("full_every", &self.full_every), 1_000..=2_592_000_000)?;
        let behind_min = if self.behind_max.is_none() { 3 * interval } else { Duration::ZERO };
        Ok(Standby {
            primary: loader.client(name, Some(&self.primary))?,
            primary_addresses: loader.addresses(&self.primary)?.unwrap_or_default(),
            standby: loader.client(name, Some(&self.cluster))?.admin(),
            store,
            keys: KeyFile::load(&key_file).map_err(|error| loader.error(&self.key_file, error))?,
            key_problem: KeyFile::load_to_encrypt(&key_file).err().map(|it| it.to_string()),
            interval,
            full_every: full_every.unwrap_or(Duration::from_secs(86_400)),
            credentials: self.credentials.unwrap_or(true),
            allows_unencrypted: self.allow_unencrypted,
            behind_max: loader.behind_max(&self.behind_max)?.max(behind_min),
        })
    }
}

impl Standby {
    fn target(&self, create: bool) -> Result<Target, Error> {
        if create && let Some(problem) = &self.key_problem {
            return Err(Error::Config(problem.clone()));
        }
        Ok(Target::open(&self.store, create)?.with_keys(Some(self.keys.clone())))
    }

    pub(crate) async fn run(self: Arc<Self>, monitor: Arc<Monitor>, stop: watch::Receiver<bool>) {
        let mut schedule = Schedule::default();
        loop {
            let round = Box::pin(self.round(&monitor, &stop, &mut schedule)).await;
            if *stop.borrow() {
                return;
            }
            monitor.report("standby", round);
            let _ = timeout(POLL_INTERVAL.min(self.interval / 4), stopped(stop.clone())).await;
        }
    }

    /// Makes a backup if one is due, and applies what the standby lacks.
    async fn round(
        &self,
        monitor: &Monitor,
        stop: &watch::Receiver<bool>,
        schedule: &mut Schedule,
    ) -> Result<(), Error> {
        let state = self.measure(monitor).await?;
        if has_taken_over(&state) {
            if !schedule.is_finished {
                // The command may have been interrupted before it reached the data shards.
                standby::promote(&self.standby, &state.backup.unwrap_or_default()).await?;
                schedule.is_finished = true;
            }
            return Ok(());
        }
        // Backups that cannot be applied are not pruned, and would fill the store.
        let interval = self.interval * (1 << schedule.unapplied.saturating_sub(2).min(6));
        let (target, mut created) = (self.target(true)?, None);
        let is_old = |time_ms| u128::from(now_ms().abs_diff(time_ms)) >= self.interval.as_millis();
        // The standby's time lets several links share the work.
        let is_due = state.backup.as_ref().is_none_or(|current| is_old(current.time_ms))
            && schedule.last.as_ref().is_none_or(|(at, _)| at.elapsed() >= interval);
        if is_due {
            let result = self.back_up(&state, &target, stop, schedule).await;
            created = monitor.report("primary", result);
            schedule.unapplied += u32::from(created.is_some());
        }
        let (last, current) = (schedule.last.as_ref().map(|it| &it.1), state.backup.as_ref());
        let primary = current.map(|it| &it.cluster_id).or(last.map(|it| &it.cluster_id));
        let is_behind = created.is_some()
            || !standby::is_complete(&state)
            || last.map(|it| it.time_ms) > state.complete_ms;
        let Some(primary) = primary.filter(|_| is_behind) else {
            schedule.unapplied = 0;
            return Ok(());
        };
        let applied = self.catch_up(monitor, stop, &target, primary).await;
        // The next incremental backup would use the same damaged files.
        schedule.needs_full = matches!(
            applied,
            Err(Error::Backup(BackupError::Corrupt(_) | BackupError::NotFound(_)))
        );
        let complete_ms = applied?;
        schedule.unapplied = 0;
        // The standby needs no backup that is older than its last complete one.
        if let Some(created) = created.filter(|it| Some(it.manifest.time_ms) <= complete_ms) {
            let errors = kontiki_archive::prune(&target, &created, KEEP).await.errors;
            monitor.report("old backups", errors.first().map_or(Ok(()), Err));
        }
        Ok(())
    }

    async fn back_up(
        &self,
        state: &State,
        target: &Target,
        stop: &watch::Receiver<bool>,
        schedule: &mut Schedule,
    ) -> Result<CreatedBackup, Error> {
        check_primary(state, &self.primary.metadata(&[]).await?.cluster_id)?;
        if self.needs_encryption(state) {
            self.check_encryption().await?;
        }
        let full_every = if schedule.needs_full { Duration::ZERO } else { self.full_every };
        let (admin, started, stop) = (self.primary.admin(), Instant::now(), stopped(stop.clone()));
        let create = standby::create(&admin, target, full_every, self.credentials, stop);
        let created = Box::pin(create).await?;
        schedule.last = Some((started, created.manifest.clone()));
        Ok(created)
    }

    /// Returns the point in time of the standby's last complete backup.
    async fn catch_up(
        &self,
        monitor: &Monitor,
        stop: &watch::Receiver<bool>,
        target: &Target,
        primary: &str,
    ) -> Result<Option<i64>, Error> {
        let before = standby::describe(&self.standby).await?;
        let applied = tokio::select! {
            it = Box::pin(standby::catch_up(&self.standby, target, primary, self.behind_max)) => it,
            () = stopped(stop.clone()) => return Err(BackupError::Interrupted.into()),
        };
        let after = self.measure(monitor).await?;
        monitor
            .delivered
            .fetch_add((after.complete_ms > before.complete_ms).into(), Ordering::Relaxed);
        match applied {
            // Another link has moved the standby on, or it was promoted.
            Err(error)
                if is_refusal(&error) && (after.promoted || after.backup != before.backup) => {}
            applied => applied?,
        }
        Ok(after.complete_ms)
    }

    /// Reads the standby's state, and records how much a failover would lose.
    pub(crate) async fn measure(&self, monitor: &Monitor) -> Result<State, Error> {
        let state = standby::describe(&self.standby).await?;
        match state.complete_ms {
            _ if state.promoted => monitor.set_promoted(),
            Some(time_ms) => monitor.set_caught_up(time_ms),
            None => monitor.set_connected(),
        }
        Ok(state)
    }

    pub(crate) async fn promote(
        &self,
        options: &Promotion,
        notice: Notice<'_>,
    ) -> Result<String, Error> {
        let summary = if options.is_undo {
            return Box::pin(self.undo()).await;
        } else if options.is_planned {
            Box::pin(self.switch(options, notice)).await?
        } else {
            Box::pin(self.fail_over(options, notice)).await?
        };
        kontiki_archive::users::in_doubt(&self.standby).await.iter().for_each(|line| notice(line));
        for line in
            kontiki_archive::grace::conclude(&self.standby, None, options.allow_expiry).await?
        {
            notice(&line);
        }
        Ok(summary)
    }

    async fn fail_over(&self, options: &Promotion, notice: Notice<'_>) -> Result<String, Error> {
        let state = standby::describe(&self.standby).await?;
        if !state.promoted {
            let mut all = self.check_failover(&state).await;
            all.extend(self.check_primary_is_stopped(options).await);
            findings::conclude(&all, notice)?;
        }
        let deadline = Instant::now() + options.timeout;
        let time_ms = loop {
            match Box::pin(self.try_promote(options, notice)).await {
                Err(Error::Backup(error)) if is_refusal(&error) && Instant::now() < deadline => {}
                Err(error) if error.is_retryable() && Instant::now() < deadline => {}
                promoted => break promoted?,
            }
            sleep(Duration::from_millis(200)).await;
        };
        let time = std::time::UNIX_EPOCH + Duration::from_millis(time_ms.unsigned_abs());
        let time = humantime::format_rfc3339_millis(time);
        Ok(format!("Promoted the standby; it has the primary's data as of {time}"))
    }

    /// Returns the point in time of the promoted backup.
    async fn try_promote(&self, options: &Promotion, notice: Notice<'_>) -> Result<i64, Error> {
        let mut state = standby::describe(&self.standby).await?;
        let primary = state.backup.clone().unwrap_or_default().cluster_id;
        if !has_taken_over(&state) {
            // A complete standby must not wait long for a store that was lost with the primary.
            let listed = async { Ok(kontiki_archive::list(&self.target(false)?).await?) };
            let listed = timeout(options.timeout / 4, listed).await;
            let slow = || Err(Error::Unavailable(format!("{} does not respond", self.store)));
            let applied = match listed.unwrap_or_else(|_| slow()) {
                Ok(_) => {
                    let target = self.target(false)?;
                    let applied =
                        standby::catch_up(&self.standby, &target, &primary, self.behind_max);
                    Box::pin(applied).await.map_err(Error::from)
                }
                Err(error) => Err(error),
            };
            state = standby::describe(&self.standby).await?;
            match applied {
                Err(error) if error.is_retryable() && matches!(error, Error::Backup(_)) => {
                    return Err(error);
                }
                Err(Error::Backup(error)) if is_refusal(&error) => return Err(error.into()),
                Err(error) if standby::is_complete(&state) => {
                    notice(&format!("warning: a newer backup may exist, but is unusable: {error}"));
                }
                applied => applied?,
            }
        }
        let backup = state.backup.unwrap_or_default();
        standby::promote(&self.standby, &backup).await?;
        Ok(backup.time_ms)
    }

    /// A failover cannot fence the primary, and two clusters that accept writes would diverge.
    async fn check_primary_is_stopped(&self, options: &Promotion) -> Option<Finding> {
        let (mut trouble, primary) = (self.primary.trouble(), self.primary.metadata(&[]));
        // Only the errors of a node have a code. INVALID is the error for a node without TLS.
        let is_from_node =
            |error: &kontiki_client::Error| error.code != 0 || error.kind == ErrorKind::Invalid;
        let responds = async {
            let connections = join_all(self.primary_addresses.iter().map(TcpStream::connect));
            let is_refused = |it: &io::Result<_>| {
                it.as_ref().is_err_and(|it| it.kind() == io::ErrorKind::ConnectionRefused)
            };
            // The client would retry until the timeout.
            let has_no_process = async { connections.await.iter().all(is_refused).then_some(()) };
            tokio::select! {
                Some(()) = has_no_process => false,
                result = Box::pin(primary) => result.as_ref().map_or_else(is_from_node, |_| true),
                it = trouble.wait_for(|it| it.as_ref().is_some_and(is_from_node)) => it.is_ok(),
            }
        };
        let problem = if timeout(PRIMARY_TIMEOUT, responds).await == Ok(true) {
            "the primary responds: pass --planned to lose nothing, or stop all its nodes first"
        } else if !options.is_primary_stopped {
            "the primary does not respond here, but its clients may still reach it: make sure that \
             it is stopped or isolated, and pass --primary-stopped"
        } else {
            return None;
        };
        Some(Finding::new("failover", Outcome::Blocked, problem))
    }
}

/// Whether the standby is promoted, or has accepted a switch, after which it can only be promoted.
fn has_taken_over(state: &State) -> bool {
    state.promoted || state.switch_status.as_ref().is_some_and(|it| it.accepted)
}

/// Refuses a primary that was replaced, for example by an empty cluster.
fn check_primary(state: &State, primary: &str) -> Result<(), Error> {
    match state.backup.as_ref().filter(|current| current.cluster_id != primary) {
        None => Ok(()),
        Some(current) => Err(Error::Conflict(format!(
            "the standby follows cluster {}, but the primary's address is cluster {primary}: \
             correct the address, or use a new standby",
            current.cluster_id
        ))),
    }
}

fn is_refusal(error: &BackupError) -> bool {
    matches!(error, BackupError::Cluster(error) if error.code == codes::STATE_NOT_RESTORABLE)
}
