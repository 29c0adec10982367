//! Tests of `kontiki.v1.Transactions` on an in-memory node.

use std::sync::Arc;

use kontiki_broker::Code;
use kontiki_broker::testing::{self, Disk, TestNode};
use kontiki_proto::{details, v1};
use tonic::{Request, Response, Status};
use v1::describe_transaction_request::Subject;
use v1::queue_server::Queue;
use v1::topics_server::Topics;
use v1::unit_write::offset::Expected;
use v1::unit_write::{self, Write};
use v1::unit_write_result::Result as WireResult;
use v1::{ErrorKind, TransactionDecision, TransactionState};

use super::*;
use crate::{Options, Service};

/// Starts a node with the topic `t` and the queue `q`.
async fn start(options: Options) -> Service {
    let node = TestNode::start(testing::start(&Disk::new(), 1_700_000_000_000)).await;
    let service = Service {
        session: node.session(),
        options: Arc::new(options),
        fetch_count: Arc::default(),
        definitions: None,
    };
    let topic = v1::CreateTopicRequest { topic: "t".to_owned(), ..Default::default() };
    service.create_topic(Request::new(topic)).await.expect("the topic is new");
    let queue = v1::CreateQueueRequest { queue: "q".to_owned(), ..Default::default() };
    service.create_queue(Request::new(queue)).await.expect("the queue is new");
    service
}

fn produce(topic: &str) -> Write {
    let set = v1::RecordSet { records: vec![v1::Record::default(); 2], ..Default::default() };
    let data = Some(v1::partition_records::Data::Records(set));
    Write::Produce(v1::PartitionRecords { topic: topic.to_owned(), partition: 0, data })
}

fn send(messages: Vec<v1::OutgoingMessage>) -> Write {
    let mut send = unit_write::Send::default();
    (send.queue, send.messages) = ("q".to_owned(), messages);
    Write::Send(send)
}

fn send_one() -> Write {
    send(vec![v1::OutgoingMessage::default()])
}

fn settle(action: Option<v1::settlement::Action>) -> Write {
    let settle = unit_write::Settle {
        queue: "q".to_owned(),
        settlements: vec![v1::Settlement { receipt: "no receipt".to_owned(), action }],
    };
    Write::Settle(settle)
}

/// Returns a write of offset 2 for the group `g`, by a member with this epoch if there is one.
fn offsets(expected: Expected, epoch: Option<i32>) -> Write {
    let offset = v1::GroupOffset { topic: "t".to_owned(), offset: 2, ..Default::default() };
    let offset = unit_write::Offset { offset: Some(offset), expected: Some(expected) };
    let mut offsets = unit_write::Offsets::default();
    (offsets.group, offsets.offsets) = ("g".to_owned(), vec![offset]);
    offsets.member = epoch.map(|epoch| {
        let mut member = unit_write::Member::default();
        (member.member_id, member.epoch) = ("m".to_owned(), epoch);
        member
    });
    Write::Offsets(offsets)
}

fn unit(writes: Vec<Write>, key: Option<&str>) -> v1::Unit {
    let wrap = |write| v1::UnitWrite { write: Some(write) };
    v1::Unit {
        writes: writes.into_iter().map(wrap).collect(),
        key: key.map(|name| {
            let mut key = v1::IdempotencyKey::default();
            (key.name, key.result) = (name.to_owned(), "result".into());
            key
        }),
        ..Default::default()
    }
}

fn outcome<T>(result: Result<Response<T>, Status>) -> Result<T, v1::Error> {
    let detail = |status| details::error(&status).expect("the status has details");
    result.map(Response::into_inner).map_err(detail)
}

async fn commit(service: &Service, unit: v1::Unit) -> Result<v1::CommitUnitResponse, v1::Error> {
    let request = v1::CommitUnitRequest { unit: Some(unit) };
    outcome(service.commit(Request::new(request)).await)
}

async fn prepare(service: &Service, unit: v1::Unit) -> Result<String, v1::Error> {
    let request = v1::PrepareUnitRequest { unit: Some(unit) };
    Ok(outcome(service.prepare(Request::new(request)).await)?.transaction_id)
}

async fn decide(service: &Service, id: &str, decision: i32) -> Result<(), v1::Error> {
    let mut request = v1::DecideTransactionRequest::default();
    (request.transaction_id, request.decision) = (id.to_owned(), decision);
    outcome(service.decide(Request::new(request)).await).map(drop)
}

async fn describe(
    service: &Service,
    subject: Option<Subject>,
) -> Result<v1::DescribeTransactionResponse, v1::Error> {
    let request = v1::DescribeTransactionRequest { subject };
    outcome(service.describe(Request::new(request)).await)
}

async fn list(service: &Service, after: &str) -> Result<(Vec<String>, bool), v1::Error> {
    let mut request = v1::ListTransactionsRequest::default();
    (request.only_prepared, request.after, request.limit) = (true, after.to_owned(), 1);
    let page = outcome(service.list(Request::new(request)).await)?;
    Ok((page.transactions.into_iter().map(|one| one.transaction_id).collect(), page.more))
}

/// Returns the committed offset of the group `g`, and whether another one is pending.
async fn position(service: &Service) -> (Option<u64>, bool) {
    let request = v1::FetchStableOffsetsRequest {
        group: "g".to_owned(),
        partitions: vec![v1::TopicPartition { topic: "t".to_owned(), partition: 0 }],
    };
    let response = outcome(service.fetch_offsets(Request::new(request)).await).expect("is valid");
    (response.positions[0].offset, response.positions[0].pending)
}

async fn available(service: &Service) -> u64 {
    let request = Request::new(v1::DescribeQueueRequest { queue: "q".to_owned() });
    outcome(service.describe_queue(request).await).expect("the queue exists").available
}

#[tokio::test]
async fn a_commit_returns_each_result_and_its_repeat_is_a_duplicate() {
    let service = start(Options::default()).await;
    let first_offset = offsets(Expected::ExpectedNone(true), None);
    let unit = unit(vec![produce("t"), send_one(), first_offset, produce("t")], Some("k"));
    let first = commit(&service, unit.clone()).await.expect("the unit is valid");
    let results: Vec<_> = first.results.iter().map(|one| one.result.clone()).collect();
    assert!(matches!(&results[1], Some(WireResult::Sent(sent)) if sent.results.len() == 1));
    assert_eq!(results[0], Some(WireResult::BaseOffset(0)));
    assert_eq!(results[2..], [None, Some(WireResult::BaseOffset(2))]);
    assert_eq!((first.duplicate, position(&service).await), (None, (Some(2), false)));

    let repeat = commit(&service, unit).await.expect("a repeat succeeds");
    assert_eq!(repeat.transaction_id, first.transaction_id);
    assert_eq!((repeat.duplicate, available(&service).await), (Some("result".into()), 1));
    let key = describe(&service, Some(Subject::Key("k".to_owned()))).await.expect("is valid").key;
    assert!(key.is_some_and(|key| key.committed && key.result == "result"));
    let other = describe(&service, Some(Subject::Key("other".to_owned()))).await;
    assert_eq!(other.expect("an unknown key is not an error").key, None);
}

#[tokio::test]
async fn a_prepared_unit_is_listed_and_pending_until_it_is_decided() {
    let service = start(Options::default()).await;
    let writes = vec![send_one(), offsets(Expected::ExpectedNone(true), None)];
    let id = prepare(&service, unit(writes, Some("a"))).await.expect("the unit is valid");
    let other = prepare(&service, unit(vec![send_one()], Some("b"))).await.expect("it is valid");
    let mut ids = [id.clone(), other.clone()];
    ids.sort();
    assert_eq!(list(&service, "").await, Ok((vec![ids[0].clone()], true)));
    assert_eq!(list(&service, &ids[0]).await.expect("the id is valid").0, [ids[1].clone()]);
    let described = describe(&service, Some(Subject::TransactionId(id.clone()))).await;
    let described = described.expect("the unit exists").transaction.expect("it is described");
    assert_eq!((described.state(), described.name.as_str()), (TransactionState::Prepared, "a"));
    assert_eq!((available(&service).await, position(&service).await), (0, (None, true)));

    assert_eq!(decide(&service, &other, TransactionDecision::Abort.into()).await, Ok(()));
    assert_eq!(decide(&service, &id, TransactionDecision::Commit.into()).await, Ok(()));
    assert_eq!((available(&service).await, position(&service).await), (1, (Some(2), false)));
    let opposite = decide(&service, &id, TransactionDecision::Abort.into()).await;
    assert_eq!(opposite.expect_err("it is committed").code, Code::TRANSACTION_DECIDED.0);
}

#[tokio::test]
async fn a_refused_write_is_named_and_nothing_is_stored() {
    let service = start(Options::default()).await;
    let urgent = v1::OutgoingMessage { priority: 256, ..Default::default() };
    let no_data = v1::PartitionRecords { topic: "t".to_owned(), ..Default::default() };
    let extend = v1::settlement::Action::Extend(v1::settlement::Extended { lease_ms: 1 });
    let invalid = ErrorKind::Invalid;
    let cases = [
        (produce(""), invalid, "writes[1]: produce.topic is empty"),
        (Write::Produce(no_data), invalid, "writes[1]: produce.data is absent"),
        (send(vec![urgent]), invalid, "writes[1]: messages[0]: priority is 256"),
        (Write::Send(unit_write::Send::default()), invalid, "writes[1]: send.queue is empty"),
        (settle(None), invalid, "writes[1]: settlements.action is empty"),
        (settle(Some(extend)), invalid, "queue \"q\""),
        (offsets(Expected::ExpectedNone(false), None), invalid, "expected_none is false"),
        (offsets(Expected::ExpectedOffset(1), Some(-1)), invalid, "member.epoch is -1"),
        (offsets(Expected::ExpectedOffset(1), None), ErrorKind::Conflict, "expected 1"),
        (produce("missing"), ErrorKind::NotFound, "missing"),
    ];
    for (write, kind, text) in cases {
        let error = commit(&service, unit(vec![send_one(), write], None)).await.expect_err(text);
        assert!(error.kind() == kind && error.message.contains(text), "{text}: {error:?}");
    }
    let mut without_write = unit(vec![send_one()], None);
    without_write.writes.push(v1::UnitWrite::default());
    let error = commit(&service, without_write).await.expect_err("a write is empty");
    assert!(error.message.starts_with("writes[1]: write is absent"), "{error:?}");
    assert_eq!(available(&service).await, 0);
}

#[tokio::test]
async fn invalid_requests_name_the_field() {
    let service = start(Options::default()).await;
    let id = "00000001000000000000000000000001";
    let mut endless = unit(vec![send_one()], None);
    endless.timeout_ms = u32::MAX;
    let cases = [
        (outcome(service.commit(Request::new(Default::default())).await).map(drop), "unit is"),
        (commit(&service, endless).await.map(drop), "timeout"),
        (prepare(&service, unit(vec![send_one()], None)).await.map(drop), "key"),
        (decide(&service, "17", 1).await, "transaction_id is \"17\""),
        (decide(&service, id, 0).await, "decision is 0"),
        (decide(&service, id, 9).await, "decision is 9"),
        (describe(&service, None).await.map(drop), "subject is absent"),
        (list(&service, "x").await.map(drop), "after is \"x\""),
    ];
    for (result, text) in cases {
        let error = result.expect_err(text);
        assert!(error.kind() == ErrorKind::Invalid && error.message.contains(text), "{error:?}");
    }
    // The second id names a shard that does not exist.
    for id in [id.to_owned(), "f".repeat(32)] {
        let error = describe(&service, Some(Subject::TransactionId(id))).await.expect_err("absent");
        assert_eq!(error.kind(), ErrorKind::NotFound, "{error:?}");
    }
}

#[tokio::test]
async fn results_that_exceed_the_response_limit_are_omitted() {
    let service = start(Options { answer_bytes_max: 1 << 10, ..Options::default() }).await;
    let many = send(vec![v1::OutgoingMessage::default(); 500]);
    let response = commit(&service, unit(vec![many], None)).await.expect("the unit is valid");
    assert_eq!((response.results.len(), available(&service).await), (0, 500));
}
