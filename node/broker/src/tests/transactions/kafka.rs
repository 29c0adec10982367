//! The requests of Kafka's transactional producers: atomicity, fencing, timeouts and recovery.

use bytes::Bytes;
use kontiki_state::transaction::Step;
use kontiki_storage::id::{ProducerId, ShardId};

use super::pipeline::{Layout, Pipeline, TOPIC, name_in, offset, pass_seconds};
use super::producer::{Producer, committed, partitions};
use crate::records::DeleteTarget;
use crate::tests::commit_counts::commits;
use crate::tests::log_lines::LogLines;
use crate::transactions::Decision::{Abort, Commit};
use crate::transactions::State;
use crate::{Code, Error, Kind, Options, Protocol, Routing};

const LONG_MS: i64 = 600_000;

async fn start(timeout_ms: i64) -> (Pipeline, Producer) {
    let pipeline = Box::pin(Pipeline::start(Layout::TwoShards)).await;
    let name = name_in(&pipeline.node, ShardId(1), "app");
    let producer = Producer::start(&pipeline, &name, timeout_ms).await;
    (pipeline, producer)
}

/// Returns the result of [`committed`] for these values if no transaction is open.
fn stable(values: &[&'static str]) -> (Vec<Bytes>, bool) {
    (values.iter().map(|value| Bytes::from(*value)).collect(), false)
}

#[track_caller]
fn assert_fenced<T: std::fmt::Debug>(result: Result<T, Error>) {
    let error = result.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Fenced, Code::TRANSACTION_FENCED), "{error}");
}

#[tokio::test(start_paused = true)]
async fn records_and_offsets_appear_together_at_the_commit() {
    let (pipeline, mut producer) = start(LONG_MS).await;
    for (decision, value, values, offset) in
        [(Abort, "aborted", stable(&[]), None), (Commit, "kept", stable(&["kept"]), Some(7))]
    {
        producer.process(value).await;
        assert_eq!(committed(&pipeline).await, (Vec::new(), true));
        assert_eq!(pipeline.stable_offset().await, (None, true));
        producer.end(decision).await.unwrap();
        assert_eq!(committed(&pipeline).await, values);
        assert_eq!(pipeline.stable_offset().await, (offset, false));
    }
}

#[tokio::test(start_paused = true)]
async fn each_request_takes_one_commit_on_one_shard() {
    for (is_kip_890, requests) in [(false, 4), (true, 3)] {
        let pipeline = Box::pin(Pipeline::start(Layout::OneShard)).await;
        let (node, group) = (&pipeline.node, &pipeline.group);
        let (session, name) = (&node.session, &name_in(node, ShardId(1), "app"));
        let mut id = session.init_transactions(name, None, LONG_MS).await.unwrap();
        let mut transact = async || {
            let partitions = vec![(TOPIC.to_owned(), pipeline.partition)];
            session.add_partitions_to_transaction(name, id, partitions).await.unwrap();
            if !is_kip_890 {
                session.add_group_to_transaction(name, id, group).await.unwrap();
            }
            let (by, offsets) = (Default::default(), vec![offset()]);
            let staged =
                session.commit_transactional_offsets(name, id, is_kip_890, group, by, offsets);
            assert_eq!(staged.await, Ok(vec![Ok(())]));
            id = session.end_transaction(name, id, Commit, is_kip_890).await.unwrap();
            assert_eq!(pipeline.stable_offset().await, (Some(7), false));
        };
        // The first transaction also stores the group.
        Box::pin(transact()).await;
        assert_eq!(commits(node, Box::pin(transact())).await, requests);
        assert_eq!(node.state(TOPIC, pipeline.partition).unwrap().log_end_offset.0, 2, "markers");
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_end_succeeds_and_writes_no_second_marker() {
    let (pipeline, mut producer) = start(LONG_MS).await;
    producer.write("kept").await;
    for _ in 0..3 {
        producer.end(Commit).await.unwrap();
        assert_eq!(producer.end(Abort).await.unwrap_err().code, Code::TRANSACTION_NOT_OPEN);
        assert_eq!(pipeline.node.state(TOPIC, 0).unwrap().log_end_offset.0, 2);
        pass_seconds(1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_cannot_overtake_the_first_one_of_a_new_epoch() {
    // The first transaction after initialization, after a raised epoch, and in a reused epoch.
    for raises_epoch in [None, Some(true), Some(false)] {
        let (_pipeline, mut producer) = start(LONG_MS).await;
        if let Some(raises) = raises_epoch {
            producer.add_group().await.unwrap();
            let Producer { session, name, identity, .. } = &producer;
            let next = session.end_transaction(name, *identity, Commit, raises).await.unwrap();
            producer.adopt(next);
        }
        assert_eq!(producer.add_partitions().await, Ok(vec![None, None]));
        producer.sequence = 1;
        let early = producer.produce("second").await.map_err(|error| error.code);
        if raises_epoch == Some(false) {
            assert_eq!(early, Ok(()), "the state of this epoch may have expired");
            continue;
        }
        assert_eq!(early, Err(Code(106)), "out of order");
        producer.sequence = 0;
        producer.produce("first").await.unwrap();
        producer.produce("second").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_outside_an_open_transaction_is_refused() {
    let (pipeline, mut producer) = start(LONG_MS).await;
    assert_eq!(producer.produce("early").await.unwrap_err().code, Code::NOT_IN_TRANSACTION);
    producer.write("aborted").await;
    producer.end(Abort).await.unwrap();
    assert_eq!(producer.produce("late").await.unwrap_err().code, Code::NOT_IN_TRANSACTION);
    assert_eq!(producer.commit_offset().await.unwrap_err().code, Code::TRANSACTION_NOT_OPEN);
    pipeline.wait_until_complete().await;
    assert_eq!(committed(&pipeline).await, stable(&[]));
}

#[tokio::test(start_paused = true)]
async fn a_new_producer_aborts_and_fences_the_old_one() {
    let (pipeline, mut old) = start(LONG_MS).await;
    old.process("old").await;
    let mut new = Producer::start(&pipeline, &old.name, LONG_MS).await;
    assert!(new.identity.id == old.identity.id && new.identity.epoch > old.identity.epoch);
    assert_eq!(committed(&pipeline).await, stable(&[]));
    assert_eq!(pipeline.stable_offset().await, (None, false));

    new.write("new").await;
    old.produce("zombie").await.unwrap_err();
    assert_fenced(old.add_partitions().await);
    assert_fenced(old.add_group().await);
    assert_fenced(old.commit_offset().await);
    assert_fenced(old.end(Abort).await);
    assert_fenced(old.session.init_transactions(&old.name, Some(old.identity), LONG_MS).await);
    new.end(Commit).await.unwrap();
    assert_eq!(committed(&pipeline).await, stable(&["new"]));
}

#[tokio::test(start_paused = true)]
async fn a_timeout_aborts_the_transaction_and_the_producer_can_recover() {
    let (pipeline, mut producer) = start(5_000).await;
    producer.process("slow").await;
    pass_seconds(3).await;
    assert_eq!(committed(&pipeline).await, (Vec::new(), true));
    pipeline.wait_until_complete().await;
    assert_eq!(committed(&pipeline).await, stable(&[]));
    assert_fenced(producer.end(Commit).await);

    let (session, current) = (&pipeline.node.session, Some(producer.identity));
    let identity = session.init_transactions(&producer.name, current, LONG_MS).await.unwrap();
    producer.adopt(identity);
    producer.write("again").await;
    producer.end(Commit).await.unwrap();
    assert_eq!(committed(&pipeline).await, stable(&["again"]));
    assert_eq!(pipeline.stable_offset().await, (None, false));
}

#[tokio::test(start_paused = true)]
async fn a_timeout_is_logged_whether_recovery_or_a_request_detects_it() {
    // Columns: the interval of recovery, and whether the producer commits late or starts again.
    for (check_ms, commits, restarts) in
        [(1_000, false, false), (20_000, true, false), (20_000, true, true)]
    {
        let (log, mut options) = (LogLines::capture(), Options::default());
        options.transactions.check_ms = check_ms;
        let pipeline = Pipeline::start_with(Layout::TwoShards, options).await;
        let mut producer = Producer::start(&pipeline, "slow-billing", 2_000).await;
        producer.write("aborted in time").await;
        producer.end(Abort).await.unwrap();
        producer.write("slow").await;
        pass_seconds(3).await;
        if commits {
            assert_fenced(producer.end(Commit).await);
        }
        if restarts {
            Producer::start(&pipeline, &producer.name, LONG_MS).await;
        }
        pass_seconds(if commits { 25 } else { 2 }).await;
        assert_eq!(log.count(&["timed out", "slow-billing"]), 1, "{commits} {restarts}");
    }
}

#[tokio::test(start_paused = true)]
async fn with_rising_epochs_delayed_requests_do_not_reach_the_next_transaction() {
    let (pipeline, mut producer) = start(LONG_MS).await;
    let session = &pipeline.node.session;
    producer.write("first").await;
    let mut delayed = producer.clone();
    let (name, first) = (producer.name.clone(), producer.identity);
    let second = session.end_transaction(&name, first, Commit, true).await.unwrap();
    assert_eq!(session.end_transaction(&name, first, Commit, true).await, Ok(second));
    producer.adopt(second);
    producer.write("second").await;

    delayed.produce("delayed").await.unwrap_err();
    assert_fenced(session.end_transaction(&name, first, Commit, true).await);
    assert_eq!(committed(&pipeline).await, (stable(&["first"]).0, true));
    session.end_transaction(&name, second, Commit, true).await.unwrap();
    assert_eq!(committed(&pipeline).await, stable(&["first", "second"]));
}

#[tokio::test(start_paused = true)]
async fn a_decision_is_finished_by_recovery_or_by_the_next_request() {
    let (pipeline, mut producer) = start(LONG_MS).await;
    let end = Step::End {
        name: producer.name.clone(),
        producer: producer.identity,
        decision: Commit,
        raises_epoch: false,
        spare: None,
        expected: None,
    };
    producer.process("first").await;
    pipeline.apply(ShardId(1), vec![end.clone()], Vec::new()).await;
    assert_eq!(committed(&pipeline).await, (Vec::new(), true));
    pipeline.wait_until_complete().await;
    assert_eq!(committed(&pipeline).await, stable(&["first"]));
    assert_eq!(pipeline.stable_offset().await, (Some(7), false));

    producer.write("second").await;
    pipeline.apply(ShardId(1), vec![end], Vec::new()).await;
    producer.write("third").await;
    producer.end(Abort).await.unwrap();
    assert_eq!(committed(&pipeline).await, stable(&["first", "second"]));
}

#[tokio::test(start_paused = true)]
async fn a_commit_succeeds_if_a_new_producer_starts_between_two_copies_of_its_step() {
    let (pipeline, mut producer) = start(LONG_MS).await;
    producer.write("kept").await;
    let name = producer.name.clone();
    let first_copy = Step::End {
        name: name.clone(),
        producer: producer.identity,
        decision: Commit,
        raises_epoch: false,
        spare: None,
        expected: None,
    };
    let (spare, timeout_ms, expiry_ms) = (ProducerId(1 << 40), LONG_MS, LONG_MS);
    let init = Step::Init { name, current: None, spare, timeout_ms, expiry_ms, ids_max: 1 };
    // These steps are proposed before the request's read, and applied after it.
    let earlier = pipeline.apply(ShardId(1), vec![first_copy, init], Vec::new());
    let ((), ended) = tokio::join!(biased; earlier, producer.end(Commit));
    assert_eq!(ended, Ok(()));
    assert_eq!(committed(&pipeline).await, stable(&["kept"]));
    assert_fenced(producer.end(Commit).await);
}

#[tokio::test(start_paused = true)]
async fn an_open_transaction_commits_after_a_restart() {
    let (mut pipeline, mut producer) = start(LONG_MS).await;
    producer.process("before").await;
    pipeline.restart().await;
    producer.session = pipeline.node.session.clone();
    producer.produce("after").await.unwrap();
    assert_eq!(committed(&pipeline).await, (Vec::new(), true));
    producer.end(Commit).await.unwrap();
    assert_eq!(committed(&pipeline).await, stable(&["before", "after"]));
    assert_eq!(pipeline.stable_offset().await, (Some(7), false));
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_was_open_in_a_backup_cannot_commit_after_the_restore() {
    let (mut pipeline, mut producer) = start(10_000).await;
    producer.write("kept").await;
    producer.end(Commit).await.unwrap();
    producer.process("open").await;
    pipeline.restore().await;
    producer.session = pipeline.node.session.clone();
    assert_fenced(producer.end(Commit).await);
    pipeline.wait_until_complete().await;
    assert_eq!(pipeline.stable_offset().await, (None, false));

    let mut new = Producer::start(&pipeline, &producer.name, LONG_MS).await;
    new.write("new").await;
    new.end(Commit).await.unwrap();
    assert_eq!(committed(&pipeline).await, stable(&["kept", "new"]));
}

#[tokio::test(start_paused = true)]
async fn an_operator_sees_an_open_transaction_and_fences_its_producer_by_aborting_it() {
    let (pipeline, mut producer) = start(LONG_MS).await;
    let session = &pipeline.node.session;
    producer.write("stuck").await;
    let open = pipeline.unfinished().await.remove(0);
    assert_eq!((&open.name, open.producer), (&producer.name, Some(producer.identity)));
    assert_eq!(
        (open.deadline_ms, open.partitions),
        (Some(open.started_ms + LONG_MS), partitions())
    );
    let described = session.describe_transactional_id(&producer.name).await.unwrap().unwrap();
    assert_eq!((described.state, &described.partitions), (Some(State::Open), &partitions()));
    assert_eq!(session.list_transactional_ids(&|_| true).await, Ok(vec![described]));
    assert_eq!(session.list_transactional_ids(&|_| false).await, Ok(Vec::new()));
    assert_eq!(session.transaction_coordinator(&producer.name), Ok(Some(session.node())));

    let error = session.decide_transaction(open.id, Commit).await.unwrap_err();
    assert_eq!(error.code, Code::NOT_PREPARED);
    session.decide_transaction(open.id, Abort).await.unwrap();
    assert_eq!(committed(&pipeline).await, stable(&[]));
    assert_fenced(producer.end(Commit).await);
}

#[tokio::test(start_paused = true)]
async fn invalid_requests_begin_no_transaction() {
    let (pipeline, producer) = start(LONG_MS).await;
    let Producer { session, name, identity, .. } = &producer;
    for timeout_ms in [-1, 0, i64::MAX] {
        let error = session.init_transactions(name, None, timeout_ms).await.unwrap_err();
        assert_eq!(error.code, Code::TRANSACTION_TIMEOUT);
    }
    let named = [TOPIC, "missing", pipeline.output.as_str()].map(|topic| (topic.to_owned(), 0));
    let errors = session.add_partitions_to_transaction(name, *identity, named.to_vec()).await;
    let codes: Vec<_> = errors.unwrap().into_iter().map(|it| it.map(|error| error.code)).collect();
    assert_eq!(codes, [None, Some(Code::UNKNOWN_TOPIC), Some(Code::NOT_A_TOPIC)]);
    let error = session.add_group_to_transaction("other", *identity, "g").await.unwrap_err();
    assert_eq!(error.code, Code::PRODUCER_MISMATCH);
    assert!(pipeline.unfinished().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn deleting_records_the_group_or_the_topic_leaves_no_transaction_stuck() {
    for decision in [Commit, Abort] {
        let (pipeline, mut producer) = start(LONG_MS).await;
        let session = &pipeline.node.session;
        producer.process("trimmed").await;
        let all = DeleteTarget { topic: TOPIC.to_owned(), partition: 0, before: None };
        session.delete_records(vec![all]).await.unwrap().remove(0).unwrap();
        session.delete_group(&pipeline.group, Routing::Forward).await.unwrap();
        producer.end(decision).await.unwrap();
        let state = pipeline.node.state(TOPIC, 0).unwrap();
        assert_eq!(state.last_stable_offset(), state.log_end_offset);
        assert_eq!(pipeline.stable_offset().await, (None, false));

        producer.process("deleted").await;
        session.delete_topic(TOPIC).await.unwrap();
        pass_seconds(2).await;
        producer.end(decision).await.unwrap();
        pipeline.wait_until_complete().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_transactional_id_expires_only_while_it_is_idle_and_then_frees_its_place() {
    let mut options = Options::default();
    (options.transactions.id_expiry_ms, options.transactions.ids_max) = (2_000, 1);
    let pipeline = Pipeline::start_with(Layout::TwoShards, options).await;
    let session = &pipeline.node.session;
    let [first, second] = ["a", "b"].map(|prefix| name_in(&pipeline.node, ShardId(1), prefix));
    let mut producer = Producer::start(&pipeline, &first, LONG_MS).await;
    producer.write("slow").await;
    pass_seconds(6).await;
    producer.end(Commit).await.unwrap();

    pass_seconds(15).await;
    assert_eq!(producer.add_partitions().await.unwrap_err().code, Code::PRODUCER_MISMATCH);
    session.init_transactions(&second, None, LONG_MS).await.unwrap();
    assert_eq!(committed(&pipeline).await, stable(&["slow"]));
}

#[tokio::test(start_paused = true)]
async fn new_transactional_ids_replace_the_least_recently_used_ones() {
    let mut options = Options::default();
    options.transactions.ids_max = 2;
    let pipeline = Pipeline::start_with(Layout::TwoShards, options).await;
    let mut producers = Vec::new();
    for prefix in ["a", "b", "c", "d"] {
        let name = name_in(&pipeline.node, ShardId(1), prefix);
        let mut producer = Producer::start(&pipeline, &name, 30_000).await;
        producer.write(prefix).await;
        producer.end(Commit).await.unwrap();
        producers.push(producer);
        pass_seconds(1).await;
    }
    // Within its timeout, even the oldest commit can be repeated.
    producers[0].end(Commit).await.unwrap();

    pass_seconds(35).await;
    let mut repeats = Vec::new();
    for producer in &mut producers {
        repeats.push(producer.end(Commit).await.map_err(|error| error.code));
    }
    let removed = Err(Code::PRODUCER_MISMATCH);
    assert_eq!(repeats, [removed, removed, Ok(()), Ok(())]);
    producers[0].produce("zombie").await.unwrap_err();
    assert_eq!(committed(&pipeline).await, stable(&["a", "b", "c", "d"]));
}

#[tokio::test(start_paused = true)]
async fn another_protocol_cannot_write_into_an_open_transaction() {
    let (pipeline, mut producer) = start(LONG_MS).await;
    producer.write("kept").await;
    let error = producer.produce_over(Protocol::Grpc, "refused").await.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Invalid, Code::INVALID_BATCH));
    producer.end(Commit).await.unwrap();
    assert_eq!(committed(&pipeline).await, stable(&["kept"]));
}
