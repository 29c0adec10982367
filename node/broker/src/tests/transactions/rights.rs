//! Transactions give a client no more access than its plain requests, and reveal no hidden names.

use kontiki_access::LoginKind::Token;
use kontiki_access::{Credentials, NewUser, Quota, UserChange};
use kontiki_records::Header;

use super::operations::audited;
use super::pipeline::{
    ALL, Layout, NONE, Pipeline, RESULT, TOPIC, keyed, keyless, message, produce, send,
};
use super::producer::{Producer, partitions};
use crate::exchanges::{ExchangeKind, Publication};
use crate::produce::Record;
use crate::queues::NewMessage;
use crate::tests::exchanges::{bind, bodies, exchange, publication};
use crate::tests::logins::authenticator;
use crate::tests::node::{node, record};
use crate::tests::routes::{ann, rule};
use crate::transactions::Decision::{Abort, Commit};
use crate::transactions::admin::ListTransactions;
use crate::transactions::unit::{Unit, UnitWrite};
use crate::{Code, Error, Kind, Listener, Protocol, Session};

#[track_caller]
fn denial<T: std::fmt::Debug>(result: Result<T, Error>) -> String {
    let error = result.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Denied, Code::NOT_PERMITTED), "{error}");
    error.detail
}

fn publish(exchange: &str, message: Publication) -> UnitWrite {
    UnitWrite::Publish { exchange: exchange.to_owned(), messages: vec![message] }
}

async fn listed_names(session: &Session) -> Vec<String> {
    let (found, _) = session.list_transactions(ListTransactions::default()).await.unwrap();
    found.into_iter().map(|one| one.name).collect()
}

#[tokio::test(start_paused = true)]
async fn each_write_needs_the_right_of_its_plain_request() {
    let pipeline = Pipeline::start(Layout::TwoShards).await;
    let (node, unit) = (&pipeline.node, pipeline.unit(&pipeline.lease().await));
    let needed = [
        ("write transaction key-*", "permission denied: ann may not write transaction"),
        ("write queue output-*", "write 0: permission denied: ann may not write queue"),
        ("write topic orders", "write 1: permission denied: ann may not write topic"),
        ("read queue input-*", "write 2: permission denied: ann may not read queue"),
        ("read group group-*", "write 3: permission denied: ann may not read group"),
        ("read topic orders", "write 3: permission denied: ann may not read topic"),
    ];
    for (right, _) in needed {
        node.session.add_rule(rule(&format!("allow {right}"))).await.unwrap();
    }
    let detail = denial(ann(node, &[]).await.prepare_unit(unit.clone()).await);
    assert!(detail.contains("may not alter transaction"), "{detail}");
    node.session.add_rule(rule("allow alter transaction key-*")).await.unwrap();
    for (right, expected) in needed {
        let (number, _) = node.session.add_rule(rule(&format!("deny {right}"))).await.unwrap();
        let ann = ann(node, &[]).await;
        for result in [ann.commit_unit(unit.clone()).await, ann.prepare_unit(unit.clone()).await] {
            let detail = denial(result);
            assert!(detail.starts_with(expected), "{detail}");
        }
        node.session.delete_rule(number).await.unwrap();
    }
    assert_eq!(pipeline.effects().await, NONE);
    let ann = ann(node, &[]).await;
    let id = ann.prepare_unit(unit).await.unwrap().id;
    ann.decide_transaction(id, Commit).await.unwrap();
    assert_eq!(pipeline.effects().await, ALL);
}

#[tokio::test(start_paused = true)]
async fn a_unit_without_a_key_needs_no_right_on_transactions() {
    let pipeline = Pipeline::start(Layout::TwoShards).await;
    let ann = ann(&pipeline.node, &["allow all any *", "deny all transaction *"]).await;
    let unit = pipeline.unit(&pipeline.lease().await);
    denial(ann.commit_unit(unit.clone()).await);
    ann.commit_unit(keyless(unit.writes)).await.unwrap();
    assert_eq!(pipeline.effects().await.acknowledged, 1);
}

#[tokio::test(start_paused = true)]
async fn a_publish_needs_the_exchange_or_every_queue_that_a_default_exchange_reaches() {
    let node = node().await;
    for queue in ["jobs", "ledger"] {
        node.create_queue(queue, &[]).await;
    }
    for name in ["open", "closed"] {
        exchange(&node, name, ExchangeKind::Fanout).await;
        bind(&node, name, "ledger", "").await;
    }
    let ann = ann(&node, &["allow write queue jobs", "allow write exchange open"]).await;
    let (denied, ledger) = (|key| publication(key, "denied"), || vec!["ledger".to_owned()]);
    for write in [
        publish("closed", denied("")),
        publish("", denied("ledger")),
        publish("", Publication { cc: ledger(), ..denied("jobs") }),
        publish("", Publication { bcc: ledger(), ..denied("jobs") }),
        publish("vhost:shop:", denied("jobs")),
    ] {
        denial(ann.commit_unit(keyless(vec![send("jobs", b"denied"), write])).await);
    }
    let writes = vec![publish("", publication("jobs", "a")), publish("open", publication("", "b"))];
    ann.commit_unit(keyless(writes)).await.unwrap();
    assert_eq!([bodies(&node, "jobs").await, bodies(&node, "ledger").await], [["a"], ["b"]]);
}

#[tokio::test(start_paused = true)]
async fn unknown_reserved_headers_are_refused_in_every_output() {
    let pipeline = Pipeline::start(Layout::TwoShards).await;
    let headers = vec![Header::new("kontiki.other", "1")];
    let reserved = NewMessage { headers: headers.clone(), ..message(b"x") };
    let routed = Publication { message: reserved.clone(), ..publication(&pipeline.output, "") };
    for write in [
        UnitWrite::Send { queue: pipeline.output.clone(), messages: vec![reserved] },
        publish("", routed),
        produce(TOPIC, pipeline.partition, Record { headers, ..record(b"x") }),
    ] {
        let error = pipeline.node.session.commit_unit(keyless(vec![write])).await.unwrap_err();
        assert!(error.kind == Kind::Invalid && error.detail.contains("header name"), "{error}");
    }
    assert_eq!(pipeline.effects().await, NONE);
}

#[tokio::test(start_paused = true)]
async fn a_unit_counts_as_one_request_and_needs_a_valid_login() {
    let (pipeline, _file) = audited().await;
    let (node, name) = (&pipeline.node, "ann".to_owned());
    let (roles, quota) =
        (vec!["writer".to_owned()], Quota { requests_per_s: 1, ..Quota::default() });
    let user = NewUser { name: name.clone(), roles, quota: Some(quota), ..NewUser::default() };
    node.session.create_user(user).await.unwrap();
    let login = node.broker.authenticator().authenticate(Credentials::Certificate("ann"), None);
    let ann = node.broker.session(Listener::unnamed(Protocol::Grpc), login.await.unwrap().client);

    let writes = vec![publish("", publication(&pipeline.output, "a")), send(&pipeline.input, b"b")];
    ann.commit_unit(Unit { writes, ..keyed("first") }).await.unwrap();
    assert_eq!(ann.commit_unit(keyed("second")).await.unwrap_err().code, Code::THROTTLED);

    let disable = UserChange { name, disabled: Some(true), ..UserChange::default() };
    node.session.alter_user(disable).await.unwrap();
    let ended = ann.ended().await;
    assert_eq!(ann.commit_unit(keyed("second")).await, Err(ended));
    assert_eq!(node.session.describe_key("second").await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn a_stored_result_is_shown_only_to_readers_and_writers_of_its_key() {
    let node = node().await;
    let rules = [
        "allow describe transaction seen",
        "allow read transaction read",
        "allow write transaction written",
    ];
    let ann = ann(&node, &rules).await;
    for name in ["hidden", "seen", "read", "written"] {
        node.session.commit_unit(keyed(name)).await.unwrap();
    }
    denial(ann.describe_key("hidden").await);
    for (name, result) in [("seen", "".into()), ("read", RESULT), ("written", RESULT)] {
        assert_eq!(ann.describe_key(name).await.unwrap().unwrap().result, result, "{name}");
    }
    for name in ["hidden", "seen", "read"] {
        denial(ann.commit_unit(keyed(name)).await);
    }
    assert_eq!(ann.commit_unit(keyed("written")).await.unwrap().duplicate, Some(RESULT));
}

#[tokio::test(start_paused = true)]
async fn users_share_a_key_only_with_a_fingerprint() {
    let node = node().await;
    node.session.add_rule(rule("allow write transaction *")).await.unwrap();
    let (ann, auth) = (ann(&node, &[]).await, authenticator(&node));
    let roles = vec!["writer".to_owned()];
    let bob = auth.client_of("bob", Token { roles }).unwrap();
    let bob = node.broker.session(Listener::unnamed(Protocol::Grpc), bob);
    ann.commit_unit(keyed("own")).await.unwrap();
    let error = bob.commit_unit(keyed("own")).await.unwrap_err();
    assert!(error.code == Code::FINGERPRINT_MISMATCH && error.detail.contains("another user"));
    assert_eq!(ann.commit_unit(keyed("own")).await.unwrap().duplicate, Some(RESULT));

    let mut shared = keyed("shared");
    shared.key.as_mut().unwrap().fingerprint = "request".into();
    ann.commit_unit(shared.clone()).await.unwrap();
    assert_eq!(bob.commit_unit(shared).await.unwrap().duplicate, Some(RESULT));
}

#[tokio::test(start_paused = true)]
async fn an_id_is_authorized_by_its_name_which_a_denial_does_not_reveal() {
    let node = node().await;
    let mut ids = Vec::new();
    for name in ["secret", "seen", "own"] {
        ids.push(node.session.prepare_unit(keyed(name)).await.unwrap().id);
    }
    let [secret, seen, own] = ids[..] else { unreachable!() };
    let ann = ann(&node, &["allow write transaction seen", "allow alter transaction own"]).await;
    let described = ann.describe_transaction(secret).await;
    for result in [described, ann.decide_transaction(secret, Abort).await] {
        let detail = denial(result);
        assert!(detail.contains(&secret.to_string()) && !detail.contains("secret"), "{detail}");
    }
    assert_eq!(ann.describe_transaction(seen).await.unwrap().name, "seen");
    denial(ann.decide_transaction(seen, Abort).await);
    ann.decide_transaction(own, Abort).await.unwrap();
    assert_eq!(listed_names(&ann).await, ["seen"]);
    assert_eq!(listed_names(&node.session).await.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn only_a_rule_for_all_names_covers_a_unit_without_a_key() {
    let pipeline = Pipeline::start(Layout::TwoShards).await;
    let (node, unit) = (&pipeline.node, pipeline.unit(&pipeline.lease().await));
    let id = node.session.commit_unit(keyless(unit.writes)).await.unwrap().id;
    denial(ann(node, &["allow all transaction key-*"]).await.describe_transaction(id).await);
    let found = ann(node, &["allow describe transaction *"]).await.describe_transaction(id).await;
    assert_eq!(found.unwrap().name, "");
}

#[tokio::test(start_paused = true)]
async fn a_kafka_producer_needs_its_id_the_topics_and_the_group() {
    let pipeline = Pipeline::start(Layout::TwoShards).await;
    let (node, mut producer) = (&pipeline.node, Producer::start(&pipeline, "app", 60_000).await);
    node.create("open", 1, Default::default()).await;
    producer.session = ann(node, &["allow describe transaction app"]).await;
    producer.session.transaction_coordinator("app").unwrap();
    denial(producer.session.transaction_coordinator("other"));
    denial(producer.session.authorize_transactional_id("app"));
    denial(producer.session.init_transactions("app", None, 60_000).await);
    denial(producer.add_partitions().await);
    denial(producer.end(Abort).await);

    producer.session = ann(node, &["allow write transaction app", "allow write topic open"]).await;
    producer.session.authorize_transactional_id("app").unwrap();
    let named = ["open", TOPIC].map(|topic| (topic.to_owned(), 0)).to_vec();
    let errors = producer.session.add_partitions_to_transaction("app", producer.identity, named);
    let kinds: Vec<_> = errors.await.unwrap().into_iter().map(|it| it.map(|it| it.kind)).collect();
    assert_eq!(kinds, [None, Some(Kind::Denied)]);
    assert!(denial(producer.add_group().await).contains("read group"));
    assert!(denial(producer.commit_offset().await).contains("read group"));
    assert!(pipeline.unfinished().await.is_empty(), "nothing was added");

    producer.session = ann(node, &["allow read group group-*", "allow write topic orders"]).await;
    producer.write("kept").await;
    producer.add_group().await.unwrap();
    assert!(denial(producer.commit_offset().await.unwrap().remove(0)).contains("read topic"));
    assert_eq!(pipeline.stable_offset().await, (None, false));
    producer.session = ann(node, &["allow read topic orders"]).await;
    assert_eq!(producer.commit_offset().await, Ok(vec![Ok(())]));
    producer.end(Commit).await.unwrap();
    assert_eq!(pipeline.stable_offset().await, (Some(7), false));
}

#[tokio::test(start_paused = true)]
async fn descriptions_omit_hidden_topics_and_transactional_ids() {
    let pipeline = Pipeline::start(Layout::TwoShards).await;
    Producer::start(&pipeline, "app", 60_000).await.write("open").await;
    Producer::start(&pipeline, "hidden", 60_000).await;
    let id = pipeline.unfinished().await[0].id;
    for (rule, expected) in [
        ("allow describe transaction app", Vec::new()),
        ("allow describe topic orders", partitions()),
    ] {
        let ann = ann(&pipeline.node, &[rule]).await;
        denial(ann.describe_transactional_id("hidden").await);
        let described = ann.describe_transactional_id("app").await.unwrap().unwrap();
        assert_eq!(described.partitions, expected);
        assert_eq!(ann.list_transactional_ids(&|_| true).await, Ok(vec![described]));
        let described = ann.describe_transaction(id).await.unwrap();
        assert_eq!(described.partitions, expected);
        let listed = ann.list_transactions(ListTransactions::default()).await;
        assert_eq!(listed, Ok((vec![described], false)));
    }
}
