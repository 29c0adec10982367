//! Redrives: move a queue's messages to another queue or back to their original queue,
//! typically out of a dead-letter queue after the cause of the failures is fixed.
//!
//! A redrive is stored in its queue's replicated state. The queue's leader moves the messages
//! (`redrive_runner`, `redrive_step`); this module starts, describes and cancels a redrive from any
//! node.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_base::options::bounds;
use kontiki_base::{Backoff, Code, Error, Kind, NameFilter, ScanFilter};
use kontiki_shards::wire::call;
use kontiki_shards::{Node, PartitionLocation, boxed};
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::filter::FilterText;
pub use kontiki_state::filter::Language;
use kontiki_state::queue::{Command, RedriveSpec, RedriveTask, RedriveUser, Reply};
pub use kontiki_state::queue::{RedriveProgress as Progress, RedriveStatus as Status};

use crate::lookup::{queue_error, unexpected_reply};
use crate::state::Queues;

/// Prefix of the reserved headers that a redrive may remove.
const REMOVABLE: &str = "kontiki.dlq.";
/// The intervals for polling a redrive's progress.
const POLL_BACKOFF: Backoff = Backoff::from_millis(20, 500);

/// A request to start a redrive.
#[derive(Debug, Clone, Default)]
pub struct Redrive {
    /// The source queue.
    pub queue: String,
    /// The target queue; empty: each message's original queue.
    pub target: String,
    /// Only messages that match this filter are moved; empty: all.
    pub filter: String,
    /// The filter's language; `None`: CEL, over `headers`, `key`, `body` and `meta`.
    pub filter_kind: Option<Language>,
    /// Maximum messages per second; 0: unlimited.
    pub per_second: u32,
    /// Maximum number of messages to move; 0: unlimited.
    pub max: u64,
    /// Whether to only count the messages without moving them.
    pub dry_run: bool,
    /// Headers to set on the moved messages, replacing headers of the same names.
    pub set_headers: Vec<(String, Bytes)>,
    /// Headers to remove from the moved messages.
    pub remove_headers: Vec<String>,
    /// Only messages below this offset are moved.
    pub before: Option<u64>,
    /// Whether scheduled, leased and held messages are ignored, as by an SQS move task.
    pub only_available: bool,
}

impl Redrive {
    /// Maximum number of messages that are read to authorize a redrive to their origins.
    pub const ORIGINS_MESSAGES_MAX: usize = 100_000;

    /// The headers that an SQS move task removes, so that the next dead-lettering sets them afresh.
    /// They also identify such a task in stored state.
    pub const SQS_REMOVED_HEADERS: [&str; 3] =
        ["kontiki.dlq.original-id", "kontiki.dlq.original-queue", "kontiki.dlq.original-sent-at"];

    /// Whether the redrive changes headers other than those that dead-lettering has added.
    pub fn changes_messages(&self) -> bool {
        !self.set_headers.is_empty()
            || self.remove_headers.iter().any(|name| !name.starts_with(REMOVABLE))
    }
}

/// The current state of a redrive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Task {
    /// The redrive's number, unique within its queue.
    pub number: u64,
    /// The redrive's status.
    pub status: Status,
    /// The progress counters.
    pub progress: Progress,
    /// The target queue; `None`: each message's original queue.
    pub target: Option<String>,
    /// Whether the redrive only counts messages.
    pub dry_run: bool,
    /// Start time, in milliseconds since 1970.
    pub started_ms: i64,
    /// Time of the last change, in milliseconds since 1970; the end time of a finished redrive.
    pub changed_ms: i64,
    /// Maximum messages per second; 0: unlimited.
    pub per_second: u32,
    /// Number of messages waiting in the queue when the redrive started.
    pub total: u64,
    /// The error message of a failed redrive, or the reason why a running one waits.
    pub failure: Option<String>,
    /// Whether the redrive ran to its end, and has failed only because messages are stranded.
    pub is_partial: bool,
}

/// Removes from a task what a client may not see.
type Redaction = Box<dyn Fn(&mut Task) + Send + Sync>;

/// A handle for following the progress of a redrive.
pub struct RedriveHandle {
    queues: Arc<Queues>,
    queue: String,
    number: u64,
    last_progress: Option<Progress>,
    redact: Redaction,
}

impl Queues {
    /// Starts a redrive of the messages that are in a queue now. Returns the redrive's number.
    /// Its filter decodes with the schemas that `user` may read.
    ///
    /// # Errors
    /// Unknown source or target queue, invalid filter, reserved header name, another redrive of the
    /// queue is still running, or no leader in time.
    #[boxed]
    pub async fn start_redrive(
        self: &Arc<Self>,
        redrive: Redrive,
        user: RedriveUser,
    ) -> Result<u64, Error> {
        let (location, _) = self.queue(&redrive.queue)?;
        if !redrive.target.is_empty() {
            self.queue(&redrive.target)?;
            if redrive.target == redrive.queue {
                let expected = "a queue other than the source";
                return Err(Error::invalid("target", redrive.target, expected));
            }
        }
        let name = redrive.queue.clone();
        let command = Command::StartRedrive {
            queue: location.partition,
            spec: spec(&self.node, redrive, user)?,
        };
        self.propose_redrive(&name, location, command).await.map(|(number, _)| number)
    }

    /// Returns a queue's running redrive and its last ten finished ones, newest first.
    ///
    /// # Errors
    /// Unknown queue, or no leader in time.
    #[boxed]
    pub async fn redrives(self: &Arc<Self>, queue: &str) -> Result<Vec<Task>, Error> {
        let (location, _) = self.queue(queue)?;
        let request = call::Redrives(location.partition.0);
        let result =
            self.node.read_partition(location, request, self.node.default_deadline()).await;
        let (tasks, _) = result.map_err(|error| queue_error(queue, error))?;
        Ok(tasks.into_iter().rev().map(to_task).collect())
    }

    /// Returns one redrive of a queue.
    ///
    /// # Errors
    /// As [`Broker::redrives`]; or the redrive does not exist or is no longer retained.
    #[boxed]
    pub async fn describe_redrive(
        self: &Arc<Self>,
        queue: &str,
        number: u64,
    ) -> Result<Task, Error> {
        let tasks = self.redrives(queue).await?;
        let found = tasks.into_iter().find(|task| task.number == number);
        found.ok_or_else(|| {
            let detail = format!(
                "queue {queue} has no redrive {number} (only the last ten redrives are retained)"
            );
            Error::new(Kind::NotFound, Code::UNKNOWN_REDRIVE, detail)
        })
    }

    /// Cancels a redrive unless it has finished, and returns its status. Messages that were already
    /// moved stay in the target, and those that wait for room return to the end of the queue.
    #[boxed]
    pub async fn cancel_redrive(
        self: &Arc<Self>,
        queue: &str,
        number: u64,
    ) -> Result<Status, Error> {
        self.describe_redrive(queue, number).await?;
        let (location, _) = self.queue(queue)?;
        let command = Command::CancelRedrive { queue: location.partition, redrive: number };
        self.propose_redrive(queue, location, command).await.map(|(_, status)| status)
    }

    /// Starts a redrive and returns a handle for following its progress.
    #[boxed]
    pub async fn redrive(
        self: &Arc<Self>,
        redrive: Redrive,
        user: RedriveUser,
        redact: Redaction,
    ) -> Result<RedriveHandle, Error> {
        let queue = redrive.queue.clone();
        let number = self.start_redrive(redrive, user).await?;
        Ok(RedriveHandle { queues: Arc::clone(self), queue, number, last_progress: None, redact })
    }

    async fn propose_redrive(
        self: &Arc<Self>,
        name: &str,
        location: PartitionLocation,
        command: Command,
    ) -> Result<(u64, Status), Error> {
        let deadline = self.node.default_deadline();
        let reply = self.node.call_queue(location.shard, command, Vec::new(), deadline).await;
        let reply = reply.map_err(|error| queue_error(name, error))?;
        let Reply::Redriving { redrive, status, .. } = reply else {
            return Err(unexpected_reply(&reply));
        };
        Ok((redrive, status))
    }
}

impl RedriveHandle {
    /// Returns the redrive's number.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Waits for progress. Returns the counters and whether the redrive has completed.
    ///
    /// # Errors
    /// The redrive was canceled or failed, or polling failed (the redrive then keeps running).
    pub async fn step(&mut self) -> Result<(Progress, bool), Error> {
        let mut backoff = POLL_BACKOFF;
        loop {
            let mut task = self.queues.describe_redrive(&self.queue, self.number).await?;
            (self.redact)(&mut task);
            let ended = match task.status {
                Status::Running | Status::Cancelling => None,
                Status::Completed => return Ok((task.progress, true)),
                Status::Cancelled => Some("was cancelled".to_owned()),
                Status::Failed => Some(format!("failed ({})", task.failure.unwrap_or_default())),
            };
            let is_new = self.last_progress != Some(task.progress);
            // The final counts of a partial redrive precede its error.
            if let Some(how) = ended.filter(|_| !(task.is_partial && is_new)) {
                let detail = format!(
                    "redrive {} of queue {} {how} after {} messages, which remain in the target",
                    self.number, self.queue, task.progress.moved
                );
                return Err(Error::new(Kind::Conflict, Code::REDRIVE_ENDED, detail));
            }
            if is_new {
                self.last_progress = Some(task.progress);
                return Ok((task.progress, false));
            }
            backoff.wait().await;
        }
    }

    /// Cancels the redrive.
    ///
    /// # Errors
    /// No leader in time; the redrive keeps running.
    #[boxed]
    pub async fn cancel(&self) -> Result<(), Error> {
        self.queues.cancel_redrive(&self.queue, self.number).await.map(drop)
    }
}

fn spec(node: &Node, redrive: Redrive, user: RedriveUser) -> Result<RedriveSpec, Error> {
    let Redrive { target, filter, filter_kind, per_second, max, dry_run, .. } = redrive;
    let Redrive { queue, set_headers, remove_headers, before, only_available, .. } = redrive;
    let filter = (!filter.is_empty()).then(|| {
        let kind = filter_kind.unwrap_or(Language::Cel);
        FilterText { language: kind, text: filter }
    });
    let decodes = match &filter {
        Some(filter) => {
            ScanFilter::new(node.validator(), &queue, Some(filter), None, NameFilter::all())?
                .decodes()
        }
        None => false,
    };
    let invalid =
        |field: &str, name: &String, expected: &str| Err(Error::invalid(field, name, expected));
    for (name, _) in &set_headers {
        if name.is_empty() || name.starts_with(bounds::RESERVED_PREFIX) {
            let expected = format!("a name without the prefix {}", bounds::RESERVED_PREFIX);
            return invalid("the name of a header to set", name, &expected);
        }
    }
    for name in &remove_headers {
        if name.starts_with(bounds::RESERVED_PREFIX) && !name.starts_with(REMOVABLE) {
            let expected = format!("an unreserved name or {REMOVABLE}*");
            return invalid("the name of a header to remove", name, &expected);
        }
    }
    let set_headers = set_headers.into_iter().map(|(name, value)| (name, value.to_vec().into()));
    Ok(RedriveSpec {
        target: (!target.is_empty()).then_some(target),
        filter,
        per_second,
        max,
        dry_run,
        set_headers: set_headers.collect(),
        remove_headers,
        before,
        user: decodes.then(|| Box::new(user)),
        selects_all: !only_available && node.supports(FeatureLevel::COMPLETE_REDRIVES),
    })
}

fn to_task((number, task): (u64, RedriveTask)) -> Task {
    let RedriveTask { spec, status, progress, started_ms, changed_ms, failure, .. } = task;
    let RedriveSpec { target, dry_run, per_second, selects_all, .. } = spec;
    let total = task.total.unwrap_or(0);
    // A caller that sees a success may delete the queue, so every client must see a failure.
    let is_partial = status == Status::Completed && progress.stranded > 0 && !dry_run;
    let status = if is_partial { Status::Failed } else { status };
    let scheduled =
        if selects_all { "" } else { ". Scheduled messages move only from feature level 12" };
    let stranded = || {
        format!(
            "{} of the selected messages could not be moved. Such a message is leased, held, in \
             transfer or an expired request, or its target is missing or cannot keep its size or \
             due time{scheduled}. Find them with `kontiki queue peek`",
            progress.stranded
        )
    };
    let failure = is_partial.then(stranded).or(failure);
    Task {
        number,
        status,
        progress,
        target,
        dry_run,
        started_ms,
        changed_ms,
        per_second,
        total,
        failure,
        is_partial,
    }
}
