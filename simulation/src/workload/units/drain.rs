//! The end of a run: decides the remaining prepared units, runs the pipelines until their inputs
//! are empty, and reads everything.

use std::future::ready;
use std::time::Duration;

use kontiki_client::transactions::Unit;
use kontiki_client::{Client, Error, Fetched, v1};
use tokio::sync::watch;

use super::pipelines::{GROUP, add_copies, add_job_outputs, group_options, worker_options};
use super::prepare::{KEY_PREFIX, resolve};
use super::read::{peek, read};
use super::{complete, readable};
use crate::history::{Call, PartitionName, UnitCall, UnitRecord, UnitResponse};
use crate::workload::{Context, UNIT_JOBS, UNIT_SOURCE, UNITS_FINISH_MS};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The records of each readable partition and queue.
type Contents = Vec<(PartitionName, Vec<UnitRecord>)>;

/// Finishes all work of the unit clients, and records the final reads.
///
/// # Errors
/// Fails if a call fails although the cluster is healthy.
pub async fn drain_units(mut context: Context) -> Result<(), String> {
    let text = |error: Error| error.to_string();
    let jobs = context.client.queue_processor(UNIT_JOBS, worker_options()).map_err(text)?;
    let options = group_options(&mut context.rng);
    let copier = Box::pin(context.client.topic_processor(options)).await.map_err(text)?;
    // The processors run until they are dropped.
    let (_running, stop) = watch::channel(false);
    let jobs = Box::pin(jobs.run(stop.clone(), |job: v1::IncomingMessage, mut unit: Unit| {
        add_job_outputs(&mut unit, job.body);
        ready(Ok(unit))
    }));
    let copier = Box::pin(copier.run(stop, |fetched: Fetched, mut unit: Unit| {
        add_copies(&mut unit, fetched);
        ready(Ok(unit))
    }));
    let op = context.invoke(Call::Unit(UnitCall::Drain));
    let (contents, unfinished) = tokio::select! {
        biased;
        result = Box::pin(wait_until_finished(&context)) => result?,
        result = jobs => return Err(format!("the queue processor stopped: {result:?}")),
        result = copier => return Err(format!("the topic processor stopped: {result:?}")),
    };
    complete(&context, op, Some(Ok(UnitResponse::Unfinished(unfinished))));
    for (at, records) in contents {
        let op = context.invoke(Call::Unit(UnitCall::Read { at, is_final: true }));
        complete(&context, op, Some(Ok(UnitResponse::Records(records))));
    }
    Ok(())
}

/// Returns the final contents, and the work that was left at the time limit.
///
/// A unit with an unknown outcome can still commit during the reads. The contents are consistent if
/// they are the same before and after a moment at which no work was left.
async fn wait_until_finished(context: &Context) -> Result<(Contents, Vec<String>), String> {
    let (client, deadline) = (&context.client, context.trace.now() + UNITS_FINISH_MS);
    let mut before = read_all(client).await?;
    loop {
        let is_overdue = context.trace.now() >= deadline;
        for unit in client.list_prepared(KEY_PREFIX).await.unwrap_or_default() {
            resolve(context, &unit).await;
        }
        let unfinished = find_unfinished(client, &before).await;
        let mut unfinished = unfinished.unwrap_or_else(|error| vec![error.to_string()]);
        let after = read_all(client).await?;
        if after != before {
            unfinished.push("records are still being written".to_owned());
        }
        if unfinished.is_empty() || is_overdue {
            return Ok((after, unfinished));
        }
        before = after;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn read_all(client: &Client) -> Result<Contents, String> {
    let mut contents = Contents::new();
    for at in readable() {
        let records = Box::pin(read(client, &at)).await;
        let records = records.map_err(|error| format!("{}/{}: {error}", at.topic, at.partition))?;
        contents.push((at, records));
    }
    Ok(contents)
}

/// Describes the unfinished units, and the inputs that the pipelines have not consumed.
async fn find_unfinished(client: &Client, contents: &Contents) -> Result<Vec<String>, Error> {
    let mut found = Vec::new();
    // Kafka transactions have a producer, and belong to other clients.
    for unit in client.list_transactions("").await?.iter().filter(|it| it.producer_id.is_none()) {
        let state = unit.state().as_str_name();
        found.push(format!("unit {} with key {:?} is {state}", unit.transaction_id, unit.name));
    }
    if let Some(job) = peek(client, UNIT_JOBS).await?.first() {
        found.push(format!("{job} is still in queue {UNIT_JOBS}"));
    }
    for (at, records) in contents.iter().filter(|(at, _)| at.topic == UNIT_SOURCE.0) {
        let partition = v1::TopicPartition { topic: at.topic.clone(), partition: at.partition };
        for position in client.fetch_stable_offsets(GROUP, vec![partition]).await? {
            let (offset, end) = (position.offset.unwrap_or(0), records.len() as u64);
            if position.pending || offset < end {
                let PartitionName { topic, partition } = at;
                let note = if position.pending { ", with a pending offset" } else { "" };
                found.push(format!("{topic}/{partition} is copied up to {offset} of {end}{note}"));
            }
        }
    }
    Ok(found)
}
