//! `Decide`, `Describe`, `List` and `FetchOffsets`.

use kontiki_broker::groups::offsets::Position;
use kontiki_broker::transactions::admin::{KeyInfo, ListTransactions, TransactionInfo};
use kontiki_broker::transactions::{Decision, State, TransactionId};
use kontiki_broker::{Error, Routing};
use kontiki_proto::v1;
use v1::describe_transaction_request::Subject;

use crate::groups::partition_from_wire;
use crate::{Service, fields, size};

pub(super) async fn decide(
    service: &Service,
    request: v1::DecideTransactionRequest,
) -> Result<v1::DecideTransactionResponse, Error> {
    let id = parse_id("transaction_id", &request.transaction_id)?;
    let decision = match v1::TransactionDecision::try_from(request.decision) {
        Ok(v1::TransactionDecision::Commit) => Decision::Commit,
        Ok(v1::TransactionDecision::Abort) => Decision::Abort,
        Ok(v1::TransactionDecision::Unspecified) | Err(_) => {
            let expected = "TRANSACTION_DECISION_COMMIT (1) or TRANSACTION_DECISION_ABORT (2)";
            return Err(Error::invalid("decision", request.decision, expected));
        }
    };
    let decided = service.session.decide_transaction(id, decision).await?;
    Ok(v1::DecideTransactionResponse { transaction: Some(transaction_to_wire(decided)) })
}

pub(super) async fn describe(
    service: &Service,
    request: v1::DescribeTransactionRequest,
) -> Result<v1::DescribeTransactionResponse, Error> {
    let mut response = v1::DescribeTransactionResponse::default();
    match request.subject {
        Some(Subject::TransactionId(id)) => {
            let id = parse_id("transaction_id", &id)?;
            let described = service.session.describe_transaction(id).await?;
            response.transaction = Some(transaction_to_wire(described));
        }
        Some(Subject::Key(key)) => {
            fields::non_empty("key", &key)?;
            response.key = service.session.describe_key(&key).await?.map(key_to_wire);
        }
        None => return Err(Error::invalid("subject", "absent", "transaction_id or key")),
    }
    Ok(response)
}

pub(super) async fn list(
    service: &Service,
    request: v1::ListTransactionsRequest,
) -> Result<v1::ListTransactionsResponse, Error> {
    let v1::ListTransactionsRequest { prefix, only_prepared, after, limit, .. } = request;
    let after = (!after.is_empty()).then(|| parse_id("after", &after)).transpose()?;
    let list = ListTransactions { prefix, only_prepared, after, limit };
    let (listed, more) = service.session.list_transactions(list).await?;
    let listed = listed.into_iter().map(transaction_to_wire).collect();
    let (transactions, truncated) = size::page(listed, service.options.answer_bytes_max);
    let mut response = v1::ListTransactionsResponse::default();
    (response.transactions, response.more) = (transactions, more || truncated);
    Ok(response)
}

pub(super) async fn fetch_offsets(
    service: &Service,
    request: v1::FetchStableOffsetsRequest,
) -> Result<v1::FetchStableOffsetsResponse, Error> {
    let v1::FetchStableOffsetsRequest { group, partitions, .. } = request;
    fields::non_empty("group", &group)?;
    fields::check_count("partitions", partitions.len())?;
    let wanted = Some(partitions.into_iter().map(partition_from_wire).collect());
    let found = service.session.fetch_stable_offsets(&group, wanted, Routing::Forward).await?;
    let position = |(position, is_pending): (Position, bool)| {
        let wire = v1::fetch_stable_offsets_response::Position {
            offset: position.committed.as_ref().map(|committed| committed.offset),
            pending: is_pending,
        };
        (wire, position.committed.map(|committed| committed.metadata).unwrap_or_default())
    };
    let mut response = v1::FetchStableOffsetsResponse::default();
    (response.positions, response.metadata) = found.into_iter().map(position).unzip();
    Ok(response)
}

fn parse_id(field: &str, text: &str) -> Result<TransactionId, Error> {
    let expected = "a transaction id of 32 hexadecimal digits";
    text.parse().map_err(|_| Error::invalid(field, format_args!("{text:?}"), expected))
}

fn transaction_to_wire(info: TransactionInfo) -> v1::TransactionDescription {
    let TransactionInfo { id, name, producer, state, started_ms, deadline_ms, shards, partitions } =
        info;
    let mut wire = v1::TransactionDescription::default();
    (wire.transaction_id, wire.name) = (id.to_string(), name);
    (wire.started_ms, wire.deadline_ms, wire.shards) = (started_ms, deadline_ms, shards);
    wire.set_state(match state {
        State::Open => v1::TransactionState::Open,
        State::Prepared => v1::TransactionState::Prepared,
        State::Decided(Decision::Commit) => v1::TransactionState::Committing,
        State::Decided(Decision::Abort) => v1::TransactionState::Aborting,
        State::Complete(Decision::Commit) => v1::TransactionState::Committed,
        State::Complete(Decision::Abort) => v1::TransactionState::Aborted,
    });
    if let Some(producer) = producer {
        wire.producer_id = Some(producer.id.0);
        wire.producer_epoch = u32::try_from(producer.epoch.0).unwrap_or(0);
    }
    let partition = |(topic, partition)| v1::TopicPartition { topic, partition };
    wire.partitions = partitions.into_iter().map(partition).collect();
    wire
}

fn key_to_wire(KeyInfo { id, expires_ms, result }: KeyInfo) -> v1::IdempotencyKeyDescription {
    let mut wire = v1::IdempotencyKeyDescription::default();
    (wire.transaction_id, wire.result) = (id.to_string(), result);
    (wire.committed, wire.expires_ms) = (expires_ms.is_some(), expires_ms.unwrap_or(0));
    wire
}
