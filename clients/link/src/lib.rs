//! `kontiki link`: a client process that connects a cluster to other systems.
//!
//! A link keeps no state of its own. It reads, writes durably, and only then advances, and each
//! write is conditional. It can thus be killed at any time, and several copies can run at once.
//!
//! | module | purpose |
//! |---|---|
//! | `config` | reads and validates the file |
//! | `push` | posts the messages of a queue to a URL |
//! | `kafka` | copies the topics, group offsets and schemas of a Kafka cluster |
//! | `standby` | applies the backups of one cluster to another |
//! | `findings` | the results of the checks of a dry run, a status or a promotion |
//! | `monitor`, `server` | the status and metrics of running links, and their HTTP port |
//! | `http`, `tls`, `rate` | outgoing connections and rate limits |

mod config;
mod error;
mod findings;
mod http;
mod kafka;
mod monitor;
mod push;
mod rate;
mod server;
mod standby;
mod tls;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::sync::watch;
use tokio::time::timeout;

pub use self::config::Defaults;
pub use self::error::Error;
pub use self::findings::{Finding, Outcome};
use self::monitor::Monitor;
pub use self::monitor::{State, Status};
pub use self::server::Port;
use self::server::Report;

/// The links of one file.
pub struct Links {
    /// The port at which the running process serves its status and metrics.
    pub port: Port,
    links: Vec<Link>,
}

struct Link {
    name: String,
    kind: Kind,
}

enum Kind {
    Push(Arc<push::Push>),
    Kafka(Arc<kafka::Migration>),
    Standby(Arc<standby::Standby>),
}

/// The options of [`Links::promote`].
#[derive(Debug, Clone, Default)]
pub struct Promotion {
    /// How long to wait for the source or the store.
    pub timeout: Duration,
    /// Kafka: promote without reading the source.
    pub force: bool,
    /// Kafka: promote although groups have members in the source.
    pub allow_members: bool,
    /// Kafka: accept that the source has grown by this many offsets since an earlier promotion.
    pub allow_late: Option<u64>,
    /// Let retention delete promoted data at once, even if it is unconsumed.
    pub allow_expiry: bool,
    /// Standby: the operator confirms that the primary is stopped or isolated.
    pub is_primary_stopped: bool,
    /// Standby: stop the primary's writes, and copy the rest first.
    pub is_planned: bool,
    /// Standby: cancel an unfinished planned switch.
    pub is_undo: bool,
}

/// Receives the progress and warnings of a command.
pub type Notice<'a> = &'a (dyn Fn(&str) + Sync);

impl Link {
    fn monitor(&self) -> Arc<Monitor> {
        let (kind, behind_max) = match &self.kind {
            Kind::Push(link) => ("push", link.behind_max),
            Kind::Kafka(link) => ("kafka", link.behind_max),
            Kind::Standby(link) => ("standby", link.behind_max),
        };
        Arc::new(Monitor::new(&self.name, kind, behind_max))
    }

    /// Runs the link's checks, which change nothing.
    async fn checks(&self, monitor: &Monitor) -> Vec<Finding> {
        let findings = match &self.kind {
            Kind::Push(link) => Box::pin(link.dry_run()).await,
            Kind::Kafka(link) => Box::pin(link.checks(monitor)).await,
            Kind::Standby(link) => Box::pin(link.checks()).await,
        };
        findings.unwrap_or_else(|error| vec![Finding::failed("link", &error)])
    }

    /// Asks the clusters, because no process reports on the link.
    async fn measure(&self, monitor: &Monitor) -> Status {
        let measured = match &self.kind {
            Kind::Push(link) => link.measure(monitor).await,
            Kind::Kafka(link) => link.measure(monitor).await,
            Kind::Standby(link) => link.measure(monitor).await.map(drop),
        };
        monitor.report("status", measured);
        let status = monitor.status();
        let state = if status.state == State::Promoted { State::Promoted } else { State::Stopped };
        Status { state, ..status }
    }

    /// Adds the checks of a promotion to the status that the running process reports, if any.
    async fn status(&self, report: Option<Report>, limit: Duration) -> Status {
        let monitor = self.monitor().without_log();
        let slow = Error::Unavailable("the checks did not finish within --timeout".to_owned());
        let findings = match self.kind {
            Kind::Push(_) => Ok(Vec::new()),
            Kind::Kafka(_) | Kind::Standby(_) => timeout(limit, self.checks(&monitor)).await,
        };
        let mut status = match report {
            Some(Report::Status(it)) => {
                Status { backlog: monitor.status().backlog.or(it.backlog), ..it }
            }
            Some(Report::Refused { is_ready, reason }) => {
                let mut status = Box::pin(self.measure(&monitor)).await;
                if !is_ready {
                    status.state = State::Failing;
                    status.problems.push(format!("the process hides its problems: {reason}"));
                } else if status.state == State::Stopped {
                    status.state = State::Running;
                }
                status
            }
            None => Box::pin(self.measure(&monitor)).await,
        };
        status.add(findings.unwrap_or_else(|_| vec![Finding::failed("link", &slow)]));
        status
    }
}

impl Links {
    /// Reads a file, and the files that it names. With `only`, just that link is loaded.
    ///
    /// # Errors
    /// [`Error::Config`], with the line of the mistake.
    pub fn load(path: &Path, defaults: &Defaults, only: Option<&str>) -> Result<Self, Error> {
        config::load(path, defaults, only)
    }

    /// Runs all links until `stop` is true. Failures are retried, and reported in the status.
    ///
    /// # Errors
    /// The port is unprotected, or its address or files are unusable.
    pub async fn run(self, stop: watch::Receiver<bool>, notice: Notice<'_>) -> Result<(), Error> {
        let monitors: Vec<Arc<Monitor>> = self.links.iter().map(Link::monitor).collect();
        let (tls, listener) = (self.port.check()?, self.port.bind().await?);
        let address = listener.local_addr().unwrap_or(self.port.address);
        let names: Vec<&str> = self.links.iter().map(|link| link.name.as_str()).collect();
        let (names, scheme) = (names.join(", "), self.port.scheme());
        notice(&format!("running {names}; metrics at {scheme}://{address}/metrics"));
        // Each link has its own task, so that a busy one delays no other.
        let mut tasks = tokio::task::JoinSet::new();
        for (link, monitor) in self.links.into_iter().zip(monitors.clone()) {
            match link.kind {
                Kind::Push(link) => tasks.spawn(link.run(monitor, stop.clone())),
                Kind::Kafka(link) => tasks.spawn(link.run(monitor, stop.clone())),
                Kind::Standby(link) => tasks.spawn(link.run(monitor, stop.clone())),
            };
        }
        tokio::select! {
            // This resumes a panic, so that the process exits and is restarted.
            _ = tasks.join_all() => Ok(()),
            never = self.port.serve(listener, tls, monitors) => match never {},
        }
    }

    /// Returns the status of each link: from the running process, or else from the clusters.
    /// The checks of its promotion can take up to `limit`.
    pub async fn status(&self, limit: Duration) -> Result<Vec<Status>, Error> {
        let statuses = self.links.iter().map(|link| {
            Box::pin(
                async move { Ok(link.status(self.port.query(&link.name).await?, limit).await) },
            )
        });
        try_join_all(statuses).await
    }

    /// Returns what each link would do, by its name. Changes nothing.
    ///
    /// # Errors
    /// The port is unprotected, or its files are unusable.
    pub async fn dry_run(&self) -> Result<Vec<(String, Vec<Finding>)>, Error> {
        self.port.check()?;
        let mut all = Vec::new();
        for link in &self.links {
            all.push((link.name.clone(), link.checks(&Monitor::temporary()).await));
        }
        Ok(all)
    }

    /// Ends the only Kafka or standby link, so that its destination accepts writes. Returns a
    /// summary. Repeating it is safe.
    ///
    /// # Errors
    /// There is not exactly one such link, or a condition for the promotion does not hold.
    pub async fn promote(&self, options: &Promotion, notice: Notice<'_>) -> Result<String, Error> {
        let mut links = self.links.iter().filter(|link| !matches!(link.kind, Kind::Push(_)));
        let invalid = |text: &str| Err(Error::Config(text.to_owned()));
        let link = match (links.next(), links.next()) {
            (Some(link), None) => link,
            (None, _) => return invalid("only Kafka and standby links can be promoted"),
            (Some(_), Some(_)) => return invalid("the file has several links: name one"),
        };
        match &link.kind {
            Kind::Kafka(_)
                if options.is_primary_stopped || options.is_planned || options.is_undo =>
            {
                invalid("--primary-stopped, --planned and --undo apply only to a standby link")
            }
            Kind::Kafka(migration) => {
                if options.force {
                    let backlog = match self.port.query(&link.name).await {
                        Ok(Some(Report::Status(status))) => status.backlog,
                        Ok(Some(Report::Refused { .. }) | None) | Err(_) => None,
                    };
                    let backlog =
                        backlog.map_or("an unknown number of".to_owned(), |it| it.to_string());
                    notice(&format!("warning: the mirrors last lacked {backlog} offsets"));
                }
                Box::pin(migration.promote(link.monitor().without_log(), options, notice)).await
            }
            Kind::Standby(_)
                if options.force || options.allow_members || options.allow_late.is_some() =>
            {
                invalid("--force, --allow-members and --allow-late apply only to a Kafka link")
            }
            Kind::Standby(standby) => Box::pin(standby.promote(options, notice)).await,
            Kind::Push(_) => invalid("a push link cannot be promoted"),
        }
    }
}

/// Resolves once `stop` is true, or its sender is dropped.
async fn stopped(mut stop: watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Returns the time in milliseconds since 1970.
fn now_ms() -> i64 {
    let elapsed = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX)
}
