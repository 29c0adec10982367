//! Unfinished units of work and Kafka transactions, and an operator's decisions on them.

use futures_util::future::join_all;
use kontiki_broker::diagnosis::transaction_symptom;
use kontiki_broker::transactions::admin::TransactionInfo;
use kontiki_broker::transactions::inspection::{Holding, HoldingKind, Inspection};
use kontiki_broker::transactions::{Decision, State, TransactionId};
use kontiki_broker::{Error, Operation, Session};
use serde::{Deserialize, Serialize};

use super::deadline::in_time;
use super::seconds;
use crate::list::{ListPage, ListQuery};
use crate::request::{Route, ViewRequest, json, route};

pub(super) const ROUTES: &[Route] = &[
    route!(Status "transactions" => list),
    route!(Status "transaction" => describe),
    route!(Full "transaction/decide" => decide),
];

/// The number of rows of a list whose holdings are read. Each costs a read per shard.
const INSPECTED_MAX: usize = 10;
/// The number of holdings that are returned for one transaction.
const HOLDINGS_MAX: usize = 100;

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Transaction"))]
struct Row {
    id: String,
    /// The idempotency key or the transactional id; may be empty.
    name: String,
    is_kafka: bool,
    #[cfg_attr(
        test,
        ts(type = "'open' | 'prepared' | 'committing' | 'aborting' | 'committed' | 'aborted'")
    )]
    state: &'static str,
    started_ms: i64,
    age: u64,
    /// Whether the broker has a finding on the transaction.
    is_stalled: bool,
    /// The seconds until an open transaction is aborted.
    timeout: Option<u64>,
    shards: Vec<u32>,
    /// Null if they were not read.
    holdings: Option<Holdings>,
    can: Can,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "TransactionPermissions"))]
struct Can {
    decide: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Holdings {
    rows: Vec<HoldingRow>,
    /// The number of further holdings.
    omitted: usize,
    /// The shards that did not respond.
    unavailable: Vec<u32>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Holding"))]
struct HoldingRow {
    count: u64,
    #[cfg_attr(test, ts(type = "'partitions' | 'leases' | 'offsets' | 'messages' | 'records'"))]
    kind: &'static str,
    name: String,
}

impl Row {
    fn of(session: &Session, transaction: &TransactionInfo) -> Self {
        let now_ms = session.time_ms();
        let may_decide = session.can(Operation::DecideTransaction, &transaction.name);
        Self {
            id: transaction.id.to_string(),
            name: transaction.name.clone(),
            is_kafka: transaction.producer.is_some(),
            state: match transaction.state {
                State::Open => "open",
                State::Prepared => "prepared",
                State::Decided(Decision::Commit) => "committing",
                State::Decided(Decision::Abort) => "aborting",
                State::Complete(Decision::Commit) => "committed",
                State::Complete(Decision::Abort) => "aborted",
            },
            started_ms: transaction.started_ms,
            age: seconds(transaction.started_ms, now_ms),
            is_stalled: transaction_symptom(transaction, now_ms).is_some(),
            timeout: transaction.deadline_ms.map(|deadline_ms| seconds(now_ms, deadline_ms)),
            shards: transaction.shards.clone(),
            holdings: None,
            can: Can { decide: may_decide },
        }
    }

    fn with_holdings(session: &Session, inspection: Inspection) -> Self {
        let Inspection { transaction, holdings, omitted, unavailable } = inspection;
        let omitted = omitted + holdings.len().saturating_sub(HOLDINGS_MAX);
        let rows = holdings.iter().take(HOLDINGS_MAX).map(holding).collect();
        let holdings = Some(Holdings { rows, omitted, unavailable });
        Self { holdings, ..Self::of(session, &transaction) }
    }
}

fn holding(holding: &Holding) -> HoldingRow {
    let kind = match holding.kind {
        HoldingKind::Partitions => "partitions",
        HoldingKind::Leases => "leases",
        HoldingKind::Offsets => "offsets",
        HoldingKind::Messages => "messages",
        HoldingKind::Records => "records",
    };
    HoldingRow { count: holding.count, kind, name: holding.name.clone() }
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Unfinished {
    list: ListPage<Row>,
    is_truncated: bool,
    /// The shards that did not respond.
    unavailable: Vec<u32>,
}

/// Lists transactions, oldest first.
async fn list(request: &ViewRequest<'_>) -> Result<String, Error> {
    let (query, session) = (ListQuery::parse(request.query)?, request.session);
    let oldest = session.oldest_transactions().await?;
    let row = |one: &TransactionInfo| Row::of(session, one);
    let mut page = query.select(oldest.transactions.iter(), |one| &one.name, &[], row)?;
    let mut reads = Vec::new();
    for row in page.rows.iter().take(INSPECTED_MAX) {
        reads.push(inspect(session, &row.id));
    }
    let inspected = join_all(reads).await;
    // A read fails if its transaction has ended in the meantime.
    for (row, inspected) in page.rows.iter_mut().zip(inspected) {
        if let Ok(inspected) = inspected {
            *row = inspected;
        }
    }
    json(&Unfinished {
        list: page,
        is_truncated: oldest.is_truncated,
        unavailable: oldest.unavailable,
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Params {
    id: String,
}

async fn describe(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Params { id } = request.params()?;
    json(&inspect(request.session, &id).await?)
}

async fn inspect(session: &Session, id: &str) -> Result<Row, Error> {
    let read = session.inspect_transaction(parse_id(id)?);
    Ok(Row::with_holdings(session, in_time("the transaction's coordinator", read).await?))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Input {
    id: String,
    decision: Choice,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Choice {
    Commit,
    Abort,
}

async fn decide(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Input { id, decision } = request.input()?;
    let decision = match decision {
        Choice::Commit => Decision::Commit,
        Choice::Abort => Decision::Abort,
    };
    let id = parse_id(&id)?;
    let decided = request.session.decide_transaction(id, decision).await?;
    json(&Row::of(request.session, &decided))
}

fn parse_id(text: &str) -> Result<TransactionId, Error> {
    text.parse().map_err(|_| Error::invalid("the id", "malformed", "32 hexadecimal digits"))
}
