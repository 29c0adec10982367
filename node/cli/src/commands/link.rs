//! `kontiki link`: migrates from Kafka, pushes messages to URLs, and keeps a standby cluster.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use kontiki_link::{Defaults, Error, Links, Outcome, Promotion, State, Status};
use serde_json::json;
use tokio::sync::watch;

use super::backup::Signals;
use super::topic::print_result;
use super::{CommandError, Globals, output};

/// Subcommands of `kontiki link`.
#[derive(Debug, Subcommand)]
pub enum LinkCommand {
    /// Run the links of a file until SIGINT or SIGTERM
    ///
    /// The process keeps no state: it can be killed at any time, and several copies can run.
    Run {
        #[command(flatten)]
        file: LinkFile,
        /// List what would be copied or delivered, and what would not; change nothing
        #[arg(long)]
        dry_run: bool,
        /// Private key of --listen-cert, in PEM format
        #[arg(long, env = "KONTIKI_LINK_LISTEN_KEY", value_name = "FILE")]
        listen_key: Option<PathBuf>,
        /// Start even if other machines can reach --listen without TLS or --metrics-token-file
        #[arg(long, env = "KONTIKI_INSECURE")]
        insecure: bool,
    },
    /// Show how far behind each link is, its problems, and what would prevent its promotion
    ///
    /// The exit status is 4 if a link fails, is stopped, is blocked, or is further behind than its
    /// behind_max. A promoted Kafka link fails if its source has received records.
    Status(LinkFile),
    /// End a Kafka migration, or make a standby an ordinary cluster
    ///
    /// It waits for up to --timeout until the conditions hold, and can be repeated safely.
    Promote(PromoteArgs),
}

/// The arguments that select links.
#[derive(Debug, Args)]
pub struct LinkFile {
    /// File that defines the links, in TOML format
    file: PathBuf,
    /// Use only the link with this name
    name: Option<String>,
    /// Address of the running process's status and metrics [default: the file's `listen`, or
    /// 127.0.0.1:9690]
    #[arg(long, env = "KONTIKI_LINK_LISTEN", value_name = "ADDRESS:PORT")]
    listen: Option<SocketAddr>,
    /// Certificate with which that address serves HTTPS, in PEM format; reloaded when it changes
    #[arg(long, env = "KONTIKI_LINK_LISTEN_CERT", value_name = "FILE")]
    listen_cert: Option<PathBuf>,
    /// File with the bearer tokens that may read the status and metrics, one per line; reloaded
    /// when it changes
    #[arg(long, env = "KONTIKI_LINK_METRICS_TOKEN_FILE", value_name = "FILE")]
    metrics_token_file: Option<PathBuf>,
}

/// Arguments of `kontiki link promote`.
#[derive(Debug, Args)]
pub struct PromoteArgs {
    #[command(flatten)]
    file: LinkFile,
    /// Kafka: do not read the source, because it is lost; records that are not copied are missing
    #[arg(long, conflicts_with_all = ["allow_members", "allow_expiry", "allow_late"])]
    force: bool,
    /// Kafka: do not wait until stopped consumers have left their groups in the source
    #[arg(long)]
    allow_members: bool,
    /// Kafka: stop reporting the records that the source has received since an earlier promotion,
    /// if they are still as many as the status reported
    #[arg(long, value_name = "NUMBER")]
    allow_late: Option<u64>,
    /// Let retention and expiry delete promoted data without a grace period, even if it is
    /// unconsumed
    #[arg(long)]
    allow_expiry: bool,
    /// Standby: confirm that the primary is stopped, or isolated from all its clients
    #[arg(long)]
    primary_stopped: bool,
    /// Standby: stop the writes of the primary, copy the rest, and promote; loses nothing
    #[arg(long, conflicts_with = "primary_stopped")]
    planned: bool,
    /// Standby: cancel an unfinished planned switch, so that the primary accepts writes again
    #[arg(long, conflicts_with_all = ["planned", "primary_stopped", "allow_expiry"])]
    undo: bool,
}

impl LinkFile {
    fn load(&self, globals: &Globals) -> Result<Links, CommandError> {
        let defaults =
            Defaults { bootstrap: globals.addresses(), security: globals.security.load()? };
        let mut links = Links::load(&self.file, &defaults, self.name.as_deref())?;
        links.port.address = self.listen.unwrap_or(links.port.address);
        links.port.certificate_file.clone_from(&self.listen_cert);
        links.port.token_file.clone_from(&self.metrics_token_file);
        Ok(links)
    }
}

pub(super) async fn run(command: LinkCommand, globals: &Globals) -> Result<(), CommandError> {
    match command {
        LinkCommand::Run { file, dry_run: is_dry_run, listen_key, insecure } => {
            let mut links = file.load(globals)?;
            (links.port.key_file, links.port.is_insecure) = (listen_key, insecure);
            match is_dry_run {
                true => Box::pin(dry_run(&links, globals.is_json())).await,
                false => Box::pin(serve(links)).await,
            }
        }
        LinkCommand::Status(file) => Box::pin(status(&file.load(globals)?, globals)).await,
        LinkCommand::Promote(args) => {
            let options = Promotion {
                timeout: Duration::from_millis(globals.timeout_ms),
                force: args.force,
                allow_members: args.allow_members,
                allow_expiry: args.allow_expiry,
                is_primary_stopped: args.primary_stopped,
                allow_late: args.allow_late,
                is_planned: args.planned,
                is_undo: args.undo,
            };
            let links = args.file.load(globals)?;
            let summary = Box::pin(links.promote(&options, &output::notice)).await?;
            print_result(
                globals.is_json(),
                &summary,
                || json!({ "promoted": !args.undo, "summary": summary }),
            )
        }
    }
}

async fn serve(links: Links) -> Result<(), CommandError> {
    let (mut signals, (stop, stopped)) = (Signals::new()?, watch::channel(false));
    let interrupted_twice = async {
        signals.recv().await;
        stop.send_replace(true);
        signals.recv().await;
    };
    tokio::select! {
        result = Box::pin(links.run(stopped, &output::notice)) => Ok(result?),
        () = interrupted_twice => Err(CommandError::failed("interrupted twice")),
    }
}

async fn dry_run(links: &Links, is_json: bool) -> Result<(), CommandError> {
    let all = links.dry_run().await?;
    let findings =
        || all.iter().flat_map(|(link, findings)| findings.iter().map(move |it| (link, it)));
    if is_json {
        output::json(
            &all.iter().map(|(name, it)| json!({ "name": name, "findings": it })).collect(),
        )?;
    } else {
        let rows = findings().map(|(link, it)| {
            vec![link.clone(), it.subject.clone(), lowercase(it.outcome), it.detail.clone()]
        });
        output::table(&["LINK", "SUBJECT", "OUTCOME", "DETAIL"], &rows.collect::<Vec<_>>())?;
    }
    match findings().find(|(_, it)| it.outcome == Outcome::Blocked) {
        Some((link, it)) => {
            Err(CommandError::conflict(format!("link {link} is blocked: {}", it.detail)))
        }
        None => Ok(()),
    }
}

async fn status(links: &Links, globals: &Globals) -> Result<(), CommandError> {
    let all = links.status(Duration::from_millis(globals.timeout_ms)).await?;
    if globals.is_json() {
        output::json(&json!(all))?;
    } else {
        let row = |it: &Status| {
            let behind =
                it.behind_seconds.map(|it| humantime::format_duration(Duration::from_secs(it)));
            let [backlog, behind] =
                [it.backlog.map(|it| it.to_string()), behind.map(|it| it.to_string())]
                    .map(|text| text.unwrap_or_else(|| "-".to_owned()));
            vec![it.name.clone(), it.kind.clone(), lowercase(it.state), backlog, behind]
        };
        let head = ["LINK", "KIND", "STATE", "BACKLOG", "BEHIND"];
        output::table(&head, &all.iter().map(row).collect::<Vec<_>>())?;
        for Status { name, kind, behind_seconds, problems, findings, .. } in &all {
            if let Some(seconds) = behind_seconds.filter(|_| kind == "standby") {
                output::line(&format!(
                    "{name}: a failover would lose the last {seconds} s of writes"
                ))?;
            }
            // The blocked findings are among the problems.
            for it in findings
                .iter()
                .filter(|it| !matches!(it.outcome, Outcome::Included | Outcome::Blocked))
            {
                output::line(&format!("{name}: {it}"))?;
            }
            problems.iter().try_for_each(|problem| output::line(&format!("{name}: {problem}")))?;
        }
    }
    let problem = |it: &Status| match it.state {
        State::Stopped => {
            let (address, name) = (links.port.address, &it.name);
            let hint = "if it has --listen-cert, pass the same file";
            Some(format!("no process at {address} runs link {name}; {hint}"))
        }
        State::Failing => Some(format!("link {} is failing", it.name)),
        State::Running | State::Promoted => (it.behind_seconds > Some(it.behind_limit_seconds))
            .then(|| format!("link {} is further behind than its behind_max", it.name)),
    };
    all.iter().find_map(problem).map_or(Ok(()), |problem| Err(CommandError::conflict(problem)))
}

fn lowercase(variant: impl std::fmt::Debug) -> String {
    format!("{variant:?}").to_lowercase()
}

impl From<Error> for CommandError {
    fn from(error: Error) -> Self {
        match error {
            Error::Config(message) => Self::usage(message),
            Error::Conflict(message) => Self::conflict(message),
            Error::Unavailable(message) => Self::timed_out(message),
            Error::Cluster(error) => error.into(),
            Error::Backup(error) => error.into(),
        }
    }
}
