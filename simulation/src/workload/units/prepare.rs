//! Two-phase commit with an outside database: one client prepares units and decides most of them,
//! and another finds the rest, as after a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kontiki_client::transactions::{Decision, Prepared};
use kontiki_client::v1;
use parking_lot::Mutex;
use rand::Rng as _;
use tokio::time::sleep;

use super::draft::Drafts;
use super::interruption::{Interruption, JOB_LEASE_MS, beyond_lease};
use super::pipelines::add_job_outputs;
use super::{complete, describe};
use crate::history::{Call, OpResponse, UnitCall, UnitResponse};
use crate::workload::{Context, UNIT_JOBS, record};

/// The start of the keys of all prepared units.
pub(super) const KEY_PREFIX: &str = "prepared-";

/// The outside database: whether to commit each transaction id. Clones share their rows.
#[derive(Debug, Clone, Default)]
pub struct Decisions(Arc<Mutex<BTreeMap<String, bool>>>);

impl Decisions {
    /// Inserts a row unless the id has one. Returns whether the row says to commit.
    fn insert(&self, id: &str, commit: bool) -> bool {
        let mut rows = self.0.lock();
        *rows.entry(id.to_owned()).or_insert(commit)
    }
}

pub(in crate::workload) async fn run(mut context: Context) {
    let mut drafts = Drafts::default();
    while !context.stopped() {
        let key = drafts.unique_key(&context, KEY_PREFIX);
        if let Some(id) = Box::pin(prepare(&mut context, &mut drafts, &key)).await {
            Box::pin(finish(&mut context, &id, &key)).await;
        }
        context.pause().await;
    }
}

/// Prepares a unit, which often processes a job too. Returns the transaction id.
async fn prepare(context: &mut Context, drafts: &mut Drafts, key: &str) -> Option<String> {
    let (mut unit, mut spec) = drafts.next(context, Some(key.to_owned()));
    if context.rng.random_bool(0.7)
        && let Some(job) = receive_job(context).await
    {
        spec.job = Some(describe(&job.body));
        add_job_outputs(&mut unit, job.body);
        unit.acknowledge(UNIT_JOBS, &job.receipt);
    }
    let interruption = Interruption::random(&mut context.rng);
    let op = context.invoke(Call::Unit(UnitCall::Prepare(spec)));
    let result = interruption.apply(async {}, Box::pin(unit.prepare())).await;
    let response = |prepared: Prepared| match prepared.duplicate {
        Some(result) => UnitResponse::Duplicate(record::name(Some(&result))),
        None => UnitResponse::Prepared(prepared.id),
    };
    complete(context, op, result.clone().map(|result| result.map(response)));
    Some(result?.ok()?.id)
}

async fn receive_job(context: &Context) -> Option<v1::IncomingMessage> {
    let request = v1::ReceiveRequest {
        queue: UNIT_JOBS.to_owned(),
        max_messages: 1,
        lease_ms: JOB_LEASE_MS,
        wait_ms: 1_000,
        // Otherwise the pipeline's workers, which are always waiting, would get nearly all jobs.
        priority: 1,
        ..v1::ReceiveRequest::default()
    };
    context.client.admin().receive(request).await.ok()?.messages.pop()
}

/// Stores a decision in the database and applies it, unless the client crashes before either step.
async fn finish(context: &mut Context, id: &str, key: &str) {
    if context.rng.random_bool(0.1) {
        return;
    }
    let commit = context.decisions.insert(id, context.rng.random_bool(0.7));
    if context.rng.random_bool(0.2) {
        return;
    }
    if context.rng.random_bool(0.5) {
        sleep(beyond_lease(&mut context.rng)).await;
    }
    if decide(context, id, key, commit).await && context.rng.random_bool(0.3) {
        // A repeated decision must change nothing, and neither must the opposite one.
        let commit = context.rng.random_bool(0.5);
        decide(context, id, key, commit).await;
    }
}

/// Returns whether the decision was accepted.
async fn decide(context: &Context, id: &str, key: &str, commit: bool) -> bool {
    let decision = if commit { Decision::Commit } else { Decision::Abort };
    let call = UnitCall::Decide { id: id.to_owned(), key: key.to_owned(), commit };
    let work = async {
        context.client.decide_transaction(id, decision).await?;
        Ok(OpResponse::Done)
    };
    context.op(Call::Unit(call), Box::pin(work)).await.is_some()
}

/// Decides the units that are prepared in two listings in a row. Their client may only be slow.
pub(in crate::workload) async fn recover(mut context: Context) {
    let mut listed_before = BTreeSet::new();
    while !context.stopped() {
        for unit in context.client.list_prepared(KEY_PREFIX).await.unwrap_or_default() {
            if !listed_before.insert(unit.transaction_id.clone()) && !context.stopped() {
                resolve(&context, &unit).await;
            }
        }
        context.pause().await;
    }
}

/// Decides a prepared unit as the database says. A unit without a row is aborted.
pub(super) async fn resolve(context: &Context, unit: &v1::TransactionDescription) {
    let commit = context.decisions.insert(&unit.transaction_id, false);
    decide(context, &unit.transaction_id, &unit.name, commit).await;
}
