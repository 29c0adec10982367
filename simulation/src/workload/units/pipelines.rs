//! Workers of two exactly-once pipelines, which use the client's processors: one from a queue to a
//! queue and a topic, and one from a topic to a topic.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use kontiki_client::transactions::{Step, Unit};
use kontiki_client::{Error, Failure, Fetched, GroupOptions, NewRecord, WorkerOptions, v1};
use rand::Rng as _;
use rand::rngs::SmallRng;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::draft::random_timeout;
use super::interruption::{Interruption, JOB_LEASE_MS};
use super::{commit_response, complete, describe, message};
use crate::history::{Call, OpId, OpRejection, Outcome, UnitCall, UnitRecord};
use crate::workload::{Context, UNIT_AUDIT, UNIT_COPY, UNIT_JOBS, UNIT_RESULTS, UNIT_SOURCE};

/// The consumer group of the topic pipeline.
pub(super) const GROUP: &str = "units-copiers";

pub(super) fn worker_options() -> WorkerOptions {
    WorkerOptions { concurrency: 4, lease_ms: JOB_LEASE_MS, wait_ms: 500, ..Default::default() }
}

/// Returns options with which a paused member can lose its partitions.
pub(super) fn group_options(rng: &mut SmallRng) -> GroupOptions {
    GroupOptions {
        session_ms: rng.random_range(1_000..4_000),
        busy_ms: rng.random_range(1_000..4_000),
        ..GroupOptions::new(GROUP, &[UNIT_SOURCE.0])
    }
}

/// Adds the queue pipeline's outputs for one job.
pub(super) fn add_job_outputs(unit: &mut Unit, body: Bytes) {
    unit.send(UNIT_RESULTS, message(body.clone())).produce(NewRecord::new(UNIT_AUDIT, body));
}

/// Adds the topic pipeline's outputs for the records of one partition.
pub(super) fn add_copies(unit: &mut Unit, fetched: Fetched) {
    let partition = fetched.partition % UNIT_COPY.1;
    for value in fetched.records.into_iter().filter_map(|record| record.value) {
        unit.produce(NewRecord::new(UNIT_COPY.0, value).partition(partition));
    }
}

pub(in crate::workload) async fn run_queue(mut context: Context) {
    let processor = context.client.queue_processor(UNIT_JOBS, worker_options());
    let processor = processor.expect("the options are valid");
    while !context.stopped() {
        let attempt = Attempt::new(&mut context.rng);
        let step = processor.step(|job: v1::IncomingMessage, mut unit: Unit| {
            let inputs = vec![describe(&job.body)];
            add_job_outputs(&mut unit, job.body);
            attempt.handle(&context, inputs, unit)
        });
        let result = attempt.interruption.apply(attempt.started.notified(), Box::pin(step)).await;
        attempt.record(&context, result);
        context.pause().await;
    }
}

pub(in crate::workload) async fn run_topic(mut context: Context) {
    while !context.stopped() {
        Box::pin(run_member(&mut context)).await;
        context.pause().await;
    }
}

/// Joins the group, processes a random number of batches, and leaves or disappears.
async fn run_member(context: &mut Context) {
    let options = group_options(&mut context.rng);
    let Ok(mut processor) = context.client.topic_processor(options).await else { return };
    let mut stop = context.stop.clone();
    for _ in 0..context.rng.random_range(2..20) {
        let attempt = Attempt::new(&mut context.rng);
        let step = Box::pin(processor.step(|fetched: Fetched, mut unit: Unit| {
            let values = fetched.records.iter().filter_map(|record| record.value.as_ref());
            let inputs = values.map(describe).collect();
            add_copies(&mut unit, fetched);
            attempt.handle(context, inputs, unit)
        }));
        // A step waits for records without a time limit.
        let result = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => None,
            result = attempt.interruption.apply(attempt.started.notified(), step) => result,
        };
        let (is_killed, has_failed) = (result.is_none(), matches!(result, Some(Err(_))));
        attempt.record(context, result);
        // A processor must also be able to continue after a cancelled step.
        if is_killed && context.rng.random_bool(0.5) {
            return;
        }
        if has_failed || context.stopped() {
            break;
        }
    }
    processor.close().await;
}

/// The random choices for one step of a processor, and its operation in the history.
struct Attempt {
    interruption: Interruption,
    handling_time: Duration,
    timeout: Duration,
    fails: bool,
    /// Notified when the handler gets its input, so that interruptions do not hit idle workers.
    started: Notify,
    op: Cell<Option<OpId>>,
}

impl Attempt {
    fn new(rng: &mut SmallRng) -> Self {
        Self {
            interruption: Interruption::random(rng),
            handling_time: Duration::from_millis(rng.random_range(0..40)),
            timeout: random_timeout(rng),
            fails: rng.random_bool(0.05),
            started: Notify::new(),
            op: Cell::new(None),
        }
    }

    /// The part of a handler that follows adding the outputs to `unit`.
    async fn handle(
        &self,
        context: &Context,
        inputs: Vec<UnitRecord>,
        mut unit: Unit,
    ) -> Result<Unit, Failure> {
        self.op.set(Some(context.invoke(Call::Unit(UnitCall::Process(inputs)))));
        self.started.notify_one();
        sleep(self.handling_time).await;
        unit.timeout(self.timeout);
        if self.fails { Err(Failure::new("simulated", "the handler failed")) } else { Ok(unit) }
    }

    /// Records the result of the step, if the handler ran.
    fn record(&self, context: &Context, result: Option<Result<Step, Error>>) {
        let Some(op) = self.op.get() else { return };
        let result = match result {
            Some(Ok(Step::Committed(done))) => Some(Ok(commit_response(done))),
            Some(Ok(Step::Dropped(error)) | Err(error)) => Some(Err(error)),
            Some(Ok(Step::Failed(Failure { class: kind, error: text }))) => {
                return context.complete(op, Outcome::Rejected(OpRejection { kind, text }));
            }
            Some(Ok(_)) | None => None,
        };
        complete(context, op, result);
    }
}
