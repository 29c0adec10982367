//! One step of a redrive (a bulk move to other queues): the source queue's leader selects the next
//! messages and their destinations.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::filters::{self, NamedHeaders, YieldBudget};
use kontiki_base::headers::properties::plain_copies;
use kontiki_base::options::bounds;
use kontiki_base::violation::without_index;
use kontiki_base::{Code, Error, Kind, NameFilter, ScanFilter};
use kontiki_filter::{Evaluation, Meta};
use kontiki_raft::Shard;
use kontiki_records::Header;
use kontiki_shards::validation::Validation;
use kontiki_state::queue::{
    Command, QueueSettings, RedriveMove, RedriveProgress, RedriveSpec, RedriveStatus, RedriveStep,
    RedriveTask, Reply, read as rows, redrive_limits as limits,
};
use kontiki_storage::id::{Offset, PartitionId, TopicId};

use crate::delivery::peek::{DeliveryState, PeekPage};
use crate::delivery::receive::Message;
use crate::lookup::unexpected_reply;
use crate::messages::origin::{ORIGIN, origin};
use crate::messages::receipt::offset_of;
use crate::requests::caller_deadline;
use crate::state::Queues;
use crate::transfer::redrive::Redrive;
use crate::transfer::redrive_wait::must_wait;

/// Maximum number of messages that a redrive (a bulk move to other queues) examines in one step.
const PAGE_SIZE: u32 = 200;
/// Pause of a redrive that waits for its messages in transfer.
const TRANSFER_PAUSE: Duration = Duration::from_millis(100);
/// Pause after the last step of a redrive. It also delays the queue's next redrive, which often
/// follows a dry run at once.
const END_PAUSE: Duration = Duration::from_millis(10);

/// Runs one step of a queue's redrive (a bulk move to other queues). Returns the delay until the
/// next step, or `None` if there is nothing to do.
///
/// # Errors
/// All errors are transient: retry the same step.
pub(crate) async fn advance(
    queues: &Arc<Queues>,
    shard: &Shard,
    queue: PartitionId,
) -> Result<Option<Duration>, Error> {
    let name = queues.node.catalog.read(|catalog| {
        let topic = catalog.partition(queue).and_then(|found| catalog.topic(found.topic));
        topic.filter(|topic| topic.is_active()).map(|topic| topic.name.clone())
    });
    // The queue is being deleted, or is not in the local catalog yet.
    let Some(name) = name else { return Ok(None) };
    let (view, space) = shard.view();
    let tasks = rows::redrives(view.as_ref(), space, queue)?;
    let found = tasks.into_iter().rev().find(|(_, task)| task.status.is_active());
    let Some((number, task)) = found else { return Ok(None) };
    if must_wait(view.as_ref(), space, queue, &task)? {
        return Ok(Some(TRANSFER_PAUSE));
    }
    drop(view);
    let left_ms = task.not_before_ms.saturating_sub(shard.time_ms());
    if task.status == RedriveStatus::Running && left_ms > 0 {
        return Ok(Some(Duration::from_millis(left_ms.unsigned_abs())));
    }
    let step = match task.status {
        // To finish canceling a redrive, propose one more step that moves no messages.
        RedriveStatus::Cancelling => empty_step(number, &task),
        RedriveStatus::Running
        | RedriveStatus::Completed
        | RedriveStatus::Cancelled
        | RedriveStatus::Failed => next_step(queues, shard, (queue, &name), number, &task).await?,
    };
    queues.metrics.queue.filter_errors.inc_by(step.counted.filter_errors);
    let command = Command::StepRedrive { queue, step };
    let reply = queues
        .node
        .call_queue(shard.id(), command, Vec::new(), queues.node.default_deadline())
        .await?;
    let Reply::Redriving { status, .. } = reply else { return Err(unexpected_reply(&reply)) };
    Ok(Some(if status.is_active() { Duration::ZERO } else { END_PAUSE }))
}

/// Completes the cancellation of a redrive whose messages cannot return now. They stay parked.
pub(crate) async fn finish_cancel(
    queues: &Arc<Queues>,
    shard: &Shard,
    queue: PartitionId,
) -> Result<(), Error> {
    let (view, space) = shard.view();
    let newest = rows::redrives(view.as_ref(), space, queue)?.pop();
    drop(view);
    let newest = newest.filter(|(_, task)| task.status == RedriveStatus::Cancelling);
    let Some((number, task)) = newest else { return Ok(()) };
    let failure = Some("the messages in transfer cannot return".to_owned());
    let step = RedriveStep { failure, ..empty_step(number, &task) };
    let (command, deadline) =
        (Command::StepRedrive { queue, step }, queues.node.default_deadline());
    queues.node.call_queue(shard.id(), command, Vec::new(), deadline).await?;
    Ok(())
}

fn empty_step(redrive: u64, task: &RedriveTask) -> RedriveStep {
    RedriveStep {
        redrive,
        from: task.position,
        to: Offset(task.position.0.saturating_add(1)),
        counted: RedriveProgress::default(),
        moves: Vec::new(),
        failure: None,
    }
}

/// Compiles a redrive's filter, with the schemas that its user may read.
async fn compile_filter(
    queues: &Queues,
    queue: &str,
    spec: &RedriveSpec,
) -> Result<Option<ScanFilter>, Error> {
    let Some(filter) = &spec.filter else { return Ok(None) };
    let node = &queues.node;
    let subjects = match &spec.user {
        Some(user) => {
            // With stale rules or schemas, the redrive would skip matching messages.
            node.ensure_current_catalog(node.default_deadline()).await?;
            let access = node.catalog.read(|catalog| Arc::clone(catalog.access()));
            (queues.readable_subjects)(&access, &user.name, &user.roles)
        }
        None => NameFilter::matching(|_| false),
    };
    ScanFilter::new(node.validator(), queue, Some(filter), None, subjects).map(Some)
}

async fn next_step(
    queues: &Arc<Queues>,
    shard: &Shard,
    (queue, name): (PartitionId, &str),
    redrive: u64,
    task: &RedriveTask,
) -> Result<RedriveStep, Error> {
    let failed = |cause: String| {
        let cause = cause.chars().take(limits::FAILURE_BYTES_MAX / 4).collect();
        Ok(RedriveStep { failure: Some(cause), ..empty_step(redrive, task) })
    };
    let filter = match Box::pin(compile_filter(queues, name, &task.spec)).await {
        Ok(filter) => filter,
        Err(error) if error.kind == Kind::Invalid => return failed(error.detail),
        Err(error) => return Err(error),
    };
    if let Some(target) = &task.spec.target
        && let Err(error) = queues.queue(target)
    {
        // The local catalog may be stale, so confirm that the target does not exist.
        match queues.node.with_current_topic(target, queues.node.default_deadline(), |_| ()).await {
            Err(gone) if gone.kind == Kind::NotFound => return failed(error.detail),
            Err(other) => return Err(other),
            Ok(()) => {
                queues.queue(target)?;
            }
        }
    }
    let page = queues.peek_at(shard.id(), queue, task.position.0, PAGE_SIZE).await?;
    let mut selector = MessageSelector {
        queues,
        name,
        spec: &task.spec,
        now_ms: shard.time_ms(),
        reports_moving: all_redrives_wait(shard, queue)?,
        validation: Validation::new(&queues.node),
        matcher: RedriveFilter { filter, turn: YieldBudget::default() },
        counted: RedriveProgress::default(),
        moves: BTreeMap::new(),
    };
    let to = match selector.select(task, page).await {
        Err(error) if error.code == Code::SCHEMA_VIOLATION || filters::is_limit(&error) => {
            return failed(error.detail);
        }
        selected => selected?,
    };
    let MessageSelector { mut counted, moves, .. } = selector;
    if !task.spec.dry_run {
        // Leave the moved count to the state machine: some of the selected messages may have left
        // the queue before this step is applied.
        counted.moved = 0;
    }
    let to = Offset(to.max(task.position.0.saturating_add(1)));
    let moves = moves.into_iter().map(|(target, offsets)| RedriveMove { target, offsets });
    let moves = if task.spec.dry_run { Vec::new() } else { moves.collect() };
    Ok(RedriveStep { redrive, from: task.position, to, counted, moves, failure: None })
}

/// Whether each of a queue's redrives has waited for its transfers. One of an early feature level
/// completes while its messages are on their way, and these are not stranded.
fn all_redrives_wait(shard: &Shard, queue: PartitionId) -> Result<bool, Error> {
    let (view, space) = shard.view();
    let tasks = rows::redrives(view.as_ref(), space, queue)?;
    Ok(tasks.iter().all(|(_, task)| task.in_transfer.is_some()))
}

struct MessageSelector<'a> {
    queues: &'a Queues,
    name: &'a str,
    spec: &'a RedriveSpec,
    /// The time of the queue's shard.
    now_ms: i64,
    /// Whether messages that are already in transfer count as stranded.
    reports_moving: bool,
    validation: Validation<'a>,
    matcher: RedriveFilter,
    counted: RedriveProgress,
    moves: BTreeMap<String, Vec<Offset>>,
}

/// The filter that selects the messages to redrive, with a work budget after which evaluation
/// yields to other async tasks.
struct RedriveFilter {
    filter: Option<ScanFilter>,
    turn: YieldBudget,
}

impl MessageSelector<'_> {
    /// Selects the messages in `page` that the redrive moves, within its count and rate limits.
    /// Returns the offset at which the next step continues. Fails at a message that violates its
    /// target's schema, or on which the filter reaches a resource limit.
    async fn select(&mut self, task: &RedriveTask, page: PeekPage) -> Result<u64, Error> {
        let left = match self.spec.max {
            0 => u64::MAX,
            max => max.saturating_sub(task.progress.moved),
        };
        // With a rate limit, one step moves at most one second's worth of messages.
        let quota = match self.spec.per_second {
            0 => u64::MAX,
            per_second => per_second.into(),
        };
        let PeekPage { messages, next } = page;
        let mut position = task.position.0;
        for (message, standing) in messages {
            let Some(offset) = offset_of(&message.message_id) else { continue };
            if offset >= task.end {
                return Ok(task.end.0);
            }
            if self.counted.moved >= left.min(quota) {
                return Ok(position);
            }
            position = offset.0 + 1;
            if !self.is_candidate(task, &message, standing) {
                continue;
            }
            let matches = match self.matcher.matches(self.name, &message).await {
                Ok(matches) => matches,
                // A failed step moves nothing, so end this one before the message.
                Err(_) if self.counted.examined > 0 => return Ok(offset.0),
                Err(error) => return Err(error),
            };
            self.counted.examined += 1;
            self.counted.filter_errors += u64::from(matches.is_none());
            if matches == Some(true)
                && let Some((target, validated)) = self.target_of(&message, standing)
            {
                if let Err(error) = self.check_schema(validated, &message) {
                    if self.counted.examined == 1 {
                        let id = &message.message_id;
                        return Err(without_index(error).about(format_args!("message {id}")));
                    }
                    // A failed step moves nothing, so end this one before the message.
                    self.counted.examined -= 1;
                    self.counted.moved -= 1;
                    return Ok(offset.0);
                }
                self.moves.entry(target).or_default().push(offset);
            }
        }
        Ok(next.map_or(task.end.0, |next| next.min(task.end.0)))
    }

    /// Whether the redrive examines a message. One that returns a queue's kept messages leaves the
    /// queue's ordinary work alone, and does not report it as stranded.
    fn is_candidate(&self, task: &RedriveTask, message: &Message, state: DeliveryState) -> bool {
        let is_work = || origin(&message.headers, self.name).is_none_or(|it| it == self.name);
        // An SQS move task ignores what is not available. Other redrives report it at every level.
        let reports_all =
            self.spec.selects_all || self.spec.remove_headers != Redrive::SQS_REMOVED_HEADERS;
        let is_selectable = match state {
            DeliveryState::Kept => return true,
            DeliveryState::Available => true,
            DeliveryState::Scheduled | DeliveryState::Leased => reports_all,
            // The redrive's own transfers are behind its position.
            DeliveryState::Moving => reports_all && self.reports_moving,
        };
        is_selectable && !(task.has_kept && self.spec.target.is_none() && is_work())
    }

    /// Checks a message, with the redrive's header changes, against the schema of `validated`.
    fn check_schema(&mut self, validated: Option<TopicId>, message: &Message) -> Result<(), Error> {
        let RedriveSpec { set_headers, remove_headers, .. } = self.spec;
        let own = message.headers.iter().map(|one| (&one.name[..], one.value.as_deref()));
        let kept = own.filter(|(name, _)| remove_headers.iter().all(|it| it.as_bytes() != *name));
        // The last header of a name applies.
        let set = set_headers.iter().map(|(name, value)| (name.as_bytes(), Some(&value[..])));
        self.validation.check_borrowed(validated.as_slice(), 0, &message.body, kept.chain(set))
    }

    /// Returns the queue to which a redrive should move a message, and its id if it requires a
    /// schema. Counts the message as `moved`, or as `stranded` if it cannot be moved.
    fn target_of(
        &mut self,
        message: &Message,
        standing: DeliveryState,
    ) -> Option<(String, Option<TopicId>)> {
        // A held message appears as scheduled, without a time.
        let due_ms = (standing == DeliveryState::Scheduled).then_some(message.lease_until_ms);
        // Skip a request/reply message whose sender has timed out: the reply would be discarded.
        let is_abandoned = caller_deadline(&message.headers)
            .is_some_and(|until_ms| until_ms <= self.queues.node.wall_ms());
        let is_movable = match standing {
            DeliveryState::Available | DeliveryState::Kept => true,
            // Without `selects_all`, the state machine would not keep the due time.
            DeliveryState::Scheduled => self.spec.selects_all && due_ms != Some(0),
            DeliveryState::Leased | DeliveryState::Moving => false,
        };
        if is_abandoned || !is_movable {
            self.counted.stranded += 1;
            return None;
        }
        let target = self.spec.target.clone().or_else(|| origin(&message.headers, self.name));
        let is_kept = standing == DeliveryState::Kept;
        let target = target.filter(|name| is_kept || name != self.name).and_then(|name| {
            let (at, settings) = self.queues.queue(&name).ok()?;
            let validated = settings.schema_subject.as_ref().map(|_| at.topic);
            // Such a queue would drop the message on arrival, so waiting for room cannot help.
            let is_dropped = settings.overflow.evicts()
                && (settings.length_max == 0
                    || u64::try_from(settings.bytes_max)
                        .is_ok_and(|max| message.body.len() as u64 > max));
            let keeps_due = due_ms.is_none_or(|at| allows_delay(&settings, at - self.now_ms));
            (!is_dropped && keeps_due && self.fits(at.topic, message)).then_some((name, validated))
        });
        match &target {
            Some(_) => self.counted.moved += 1,
            None => self.counted.stranded += 1,
        }
        target
    }

    /// Whether the queue `target` allows the message's size. The size includes headers that the
    /// redrive adds, but not the broker's reserved headers.
    fn fits(&self, target: TopicId, message: &Message) -> bool {
        let limit = self.queues.node.catalog.settings_of(target).message_bytes_max as usize;
        let set = self.spec.set_headers.iter().map(|(name, value)| name.len() + value.len());
        let reserved = bounds::RESERVED_PREFIX.as_bytes();
        let own = (message.headers.iter())
            .filter(|one| !one.name.starts_with(reserved))
            .map(|one| one.name.len() + one.value.as_ref().map_or(0, bytes::Bytes::len));
        let key = message.key.as_ref().map_or(0, bytes::Bytes::len);
        let bytes = message.body.len() + key + set.chain(own).sum::<usize>();
        bytes <= limit
    }
}

/// Whether a queue can delay one message for this long, and then still has it.
fn allows_delay(settings: &QueueSettings, delay_ms: i64) -> bool {
    let outlasts = |limit_ms: i64| limit_ms < 0 || delay_ms < limit_ms;
    !settings.fifo && outlasts(settings.retention_ms) && outlasts(settings.time_to_live_ms)
}

impl RedriveFilter {
    /// Returns whether a message matches the filter, as [`filters::verdict`] does.
    async fn matches(&mut self, queue: &str, message: &Message) -> Result<Option<bool>, Error> {
        let Some(filter) = &mut self.filter else { return Ok(Some(true)) };
        let Evaluation { matches, steps } = evaluate_filter(filter, queue, message).await;
        self.turn.consume(steps).await;
        filters::verdict(matches)
            .map_err(|it| it.about(format_args!("message {}", message.message_id)))
    }
}

/// Evaluates the filter of a redrive or scan on a message of `queue`, with its origin as a header.
pub async fn evaluate_filter(
    filter: &mut ScanFilter,
    queue: &str,
    message: &Message,
) -> Evaluation {
    let meta = Meta {
        topic: queue,
        partition: 0,
        offset: offset_of(&message.message_id).map_or(0, |offset| offset.0),
        timestamp_ms: message.sent_ms,
        priority: message.priority,
        attempts: message.acquired,
    };
    let mut headers = Cow::from(&message.headers);
    if let Some(origin) = origin(&message.headers, queue) {
        headers.to_mut().push(Header::new(ORIGIN, origin));
    }
    // Clients see these headers, so a filter must see them too.
    for (name, value) in plain_copies(&message.headers).into_iter().flatten() {
        headers.to_mut().push(Header::new(name, value));
    }
    let names = NamedHeaders(&headers);
    let key = message.key.as_deref();
    filter.evaluate(&names, key, &message.body, meta).await
}

#[cfg(test)]
mod tests {
    use kontiki_base::filters::counting_yields;

    use super::*;

    fn message(body: &str) -> Message {
        Message {
            message_id: "1-1".to_owned(),
            receipt: String::new(),
            key: None,
            body: body.to_owned().into(),
            headers: Vec::new(),
            sent_ms: 0,
            acquired: 0,
            failed: 0,
            lease_until_ms: 0,
            first_received_ms: 0,
            group: String::new(),
            priority: 0,
        }
    }

    /// Evaluates a filter on `count` messages. Returns the results and the number of yields.
    async fn evaluate_many(filter: &str, body: &str, count: usize) -> (Vec<Result<bool, ()>>, u64) {
        let filter = kontiki_filter::Filter::cel(filter).expect("valid filter").into();
        let mut matcher = RedriveFilter { filter: Some(filter), turn: YieldBudget::default() };
        let message = message(body);
        let all = async {
            let mut all = Vec::new();
            for _ in 0..count {
                let verdict = matcher.matches("dead", &message).await;
                all.push(verdict.map(|matches| matches == Some(true)).map_err(|_| ()));
            }
            all
        };
        counting_yields(all).await
    }

    #[tokio::test]
    async fn an_expensive_filter_yields() {
        let filter = "body.l.all(x, body.l.all(y, x + y > 0))";
        let body = |count: usize| format!("{{\"l\": [{}]}}", vec!["1"; count].join(","));
        assert_eq!(evaluate_many(filter, &body(80), 20).await, (vec![Ok(true); 20], 20));
        // With a larger body, the filter exceeds its cost limit and fails.
        assert_eq!(evaluate_many(filter, &body(800), 3).await, (vec![Err(()); 3], 3));
        assert_eq!(evaluate_many(filter, &body(2), 20).await, (vec![Ok(true); 20], 0));
    }
}
