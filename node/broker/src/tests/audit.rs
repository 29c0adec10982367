//! Tests that the audit log records every change and every denied request, in all protocols.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use kontiki_access::{Credentials, NewUser, UserChange};
use kontiki_cluster::backup::{Switch, SwitchStep};
use kontiki_log::mirror::MirrorRange;
use kontiki_state::partition::ProducerEpoch;
use kontiki_state::restore::Standby;
use kontiki_storage::id::{NodeId, ProducerId, ShardId, TopicId};

use super::exchanges::{bound, publication};
use super::node::at;
use super::routes::{create, rule};
use super::transactions::pipeline::keyed;
use crate::backup::{BackupContents, BackupId};
use crate::configs::ConfigResource;
use crate::counters::Verb;
use crate::events::request::{Expected, LimitChanges, Poll, Read};
use crate::exchanges::{AlterExchange, CreateExchange, ExchangeKind, Publish};
use crate::feeds::share;
use crate::groups::coordinator::{Committer, CoordinatorRequest, Heartbeat, TopicPartition};
use crate::inspection::QueueScan;
use crate::produce::{Acks, Data, PartitionRecords, RecordSet};
use crate::queues::{Receive, Redrive, Send};
use crate::requests::{Reply, Request};
use crate::schemas::{ConfigChange, Converter, Definition, Format, Registration, Selector};
use crate::testing::{self, AuditFile, Disk};
use crate::topics::grace::GraceRequest;
use crate::transactions::{Decision, ProducerIdentity, TransactionId};
use crate::{
    Broker, BrokerConfig, Client, Component, Listener, Parameter, ParameterKey, Protocol, Routing,
    Session, fetch, offsets, produce, records, subscriptions, topics,
};

const ROUTING: Routing = Routing::Forward;
const BACKUP: BackupId = BackupId([0; 16]);
const PASSWORD: &str = "correct horse";

/// Awaits each call and ignores its result.
macro_rules! call {
    ($($call:expr;)*) => { $(let _ = Box::pin($call).await;)* };
}

async fn start() -> (Broker, AuditFile) {
    let file = AuditFile::default();
    let start =
        BrokerConfig { access: file.options(), ..testing::start(&Disk::new(), 1_700_000_000_000) };
    (testing::run(start).await, file)
}

fn x() -> String {
    "x".to_owned()
}

async fn change_data(session: &Session) {
    let (validate_only, if_not_exists, settings) = (false, false, BTreeMap::new());
    let topic = topics::NewTopic {
        topic: x(),
        partitions: 1,
        settings,
        validate_only,
        if_not_exists,
        queue: None,
    };
    let subscribe = subscriptions::SubscribeParams::default();
    let subscription = subscriptions::NewSubscription {
        name: x(),
        pattern: x(),
        syntax: subscribe.syntax,
        filter: None,
        start: subscriptions::Start::Earliest,
        if_not_exists,
    };
    let alter = AlterExchange { name: x(), alternate: None, labels: BTreeMap::new() };
    let key = ParameterKey::new(Component::Host, "x", "");
    call! {
        session.create_topic(topic);
        session.add_partitions("x", 2, false);
        session.alter_topic("x", BTreeMap::new(), Vec::new(), false);
        session.delete_records(vec![records::DeleteTarget {
            topic: x(),
            partition: 0,
            before: None,
        }]);
        session.delete_topic("x");
        session.create_subscription(subscription);
        session.delete_subscription("x");
        session.create_topic_feed(crate::feeds::NewFeed { name: x(), ..Default::default() });
        session.set_feed_label("x", x());
        session.set_feed_filter(crate::feeds::FeedFilter { name: x(), ..Default::default() });
        session.set_feed_owner("x", crate::feeds::NewOwner::User(x()));
        session.skip_feed_record("x", "x", 0, 0);
        session.describe_feed("x");
        session.reset_offsets("x", Vec::new());
        session.delete_group("x", ROUTING);
        session.create_queue(create("x", &[]));
        session.alter_queue("x", BTreeMap::new(), Vec::new(), false);
        session.purge_queue("x");
        session.delete_messages("x", vec!["1-0".to_owned()]);
        session.start_redrive(Redrive { queue: x(), ..Redrive::default() });
        session.cancel_redrive("x", 1);
        session.create_exchange(CreateExchange::new("x", ExchangeKind::Fanout));
        session.alter_exchange(alter);
        session.bind(bound("x", "x", ""));
        session.unbind(bound("x", "x", ""));
        session.delete_exchange("x", false);
        session.delete_queue("x");
        session.set_parameter(Parameter { key: key.clone(), value: "{}".to_owned() });
        session.clear_parameter(key);
    }
}

/// Creates a queue, because the verb of a skip depends on what its name refers to.
async fn create_jobs(broker: &Broker, file: &mut AuditFile) {
    let session = broker.session(Listener::unnamed(Protocol::Grpc), Client::anonymous());
    session.create_queue(create("jobs", &[])).await.expect("the queue is new");
    file.take(broker);
}

async fn skip_batches(session: &Session) {
    call! {
        session.skip_damaged("x", 0, 0);
        session.skip_damaged("jobs", 0, 0);
    }
}

async fn use_links(session: &Session) {
    let spec = kontiki_topics::mirrors::MirrorSpec {
        topic: topics::NewTopic {
            topic: x(),
            partitions: 1,
            settings: BTreeMap::new(),
            validate_only: false,
            if_not_exists: false,
            queue: None,
        },
        source: x(),
        reset: Vec::new(),
        kafka_configs: Default::default(),
    };
    let (primary, base, complete_ms) = (x(), None, None);
    let standby =
        Standby { primary, time_ms: 1, shard_count: 0, base, behind_ms_max: 1, complete_ms };
    let (part, range) = ((ShardId::CATALOG, 0), Default::default());
    call! {
        session.sync_mirror(spec);
        session.append_mirror(MirrorRange { topic: x(), ..Default::default() });
        session.copy_offsets("x", 1, Vec::new());
        session.promote_mirror("x", None);
        session.read_backup_secrets(BACKUP, NodeId(9), Bytes::new(), true);
        session.change_grace(GraceRequest::EndAll);
        session.change_grace(GraceRequest::EndTopic("x"));
        session.change_grace(GraceRequest::EndQueue("x"));
        session.change_grace(GraceRequest::DeliverExpired("x"));
        session.describe_standby();
        session.follow_backup(BACKUP, standby, 0);
        session.replace_range(BACKUP, part, range, (Vec::new(), 0), true);
        session.complete_backup(BACKUP, BTreeMap::new());
        session.switch_primary(SwitchStep::Fence, Switch { number: 1, primary: x(), standby: x() });
    }
}

async fn change_cluster(session: &Session) {
    let (node, shard) = (NodeId(9), ShardId(9));
    call! {
        session.alter_kafka_configs(ConfigResource::Group, "x", BTreeMap::new(), false);
        session.alter_kafka_configs(ConfigResource::Broker, "", BTreeMap::new(), false);
        session.remove_node(node);
        session.keep_node(node);
        session.move_shard(shard, vec![node]);
        session.transfer_leadership(shard, node);
        session.set_autopilot(kontiki_state::catalog::AutopilotMode::Off);
        session.add_shards(2);
        session.rebalance(crate::v1::RebalanceRequest { dry_run: true });
        session.move_partition(Default::default());
        session.cancel_partition_moves(None, None, true);
        session.rebalance_partitions(true);
        session.raise_feature_level(None);
        session.begin_backup();
        session.record_backup(1);
        session.begin_restore(BackupContents { backup: BACKUP, shard_count: 0, feature_level: 0 });
        session.restore_part(BACKUP, (ShardId::CATALOG, 0), Vec::new(), 0);
        session.finish_restore(BACKUP, BTreeMap::new());
        session.create_user(NewUser { name: x(), ..NewUser::default() });
        session.alter_user(UserChange { name: x(), disabled: Some(true), ..UserChange::default() });
        session.create_access_key(x());
        session.delete_access_key(x(), x());
        session.delete_user(x());
        session.create_role(x());
        session.delete_role(x());
        session.add_rule(rule("allow read topic other"));
        session.delete_rule(0);
        session.close_connection(9, 0, "x");
    }
}

async fn read_and_write(session: &Session) {
    let (timeout, routing) = (Duration::from_secs(1), ROUTING);
    let compression = kontiki_records::Compression::None;
    let data = Data::Records(RecordSet { records: Vec::new(), compression, producer: None });
    let partitions = vec![PartitionRecords { topic: x(), partition: 0, data }];
    let produce = produce::Request { acks: Acks::Quorum, timeout, routing, partitions };
    let partitions = vec![at("x", 0, 0)];
    let fetch = fetch::Request {
        partitions,
        min_bytes: 1,
        max_bytes: 0,
        max_wait: timeout,
        routing,
        isolation: fetch::Isolation::Uncommitted,
    };
    let query = offsets::Query { topic: x(), partition: 0, at: offsets::OffsetSpec::Latest };
    if let Ok(produced) = session.produce(produce) {
        produced.await;
    }
    let _ = session.read_definitions(|_| ()).await;
    let _ = (session.list_users("", 0), session.list_roles(), session.list_rules());
    call! {
        session.describe_topic("x");
        session.fetch(fetch);
        session.get_records(crate::lookups::Get { topic: x(), ..Default::default() });
        session.list_records(crate::lookups::List { topic: x(), ..Default::default() });
        session.describe_processing("x");
        session.list_offsets(vec![query], routing);
        session.describe_producers("x", 0);
        session.subscribe(subscriptions::SubscribeParams { name: x(), ..Default::default() });
        session.group_request("x", CoordinatorRequest::Heartbeat(Heartbeat::default()), routing);
        session.commit_offsets("x", Committer::default(), Vec::new(), routing);
        session.committed_offsets("x", None, routing);
        session.describe_group("x", routing);
        session.describe_queue("x");
        session.send(Send { queue: x(), messages: Vec::new(), timeout });
        session.receive(Receive { queue: x(), ..Receive::default() });
        session.settle("x", Vec::new());
        session.peek("x", 0, 1);
        session.scan_queue(QueueScan { queue: x(), ..QueueScan::default() });
        session.summarize_queue(QueueScan { queue: x(), ..QueueScan::default() });
        session.redrives("x");
        session.describe_exchange("x");
        session.publish(Publish { exchange: x(), messages: vec![publication("", "")], timeout });
        session.request(Request { queue: x(), ..Request::default() });
        session.reply(Reply { reply_to: "queue:x".to_owned(), ..Reply::default() });
        session.describe_cluster();
        session.keep_backup(BACKUP, Vec::new());
        session.read_backup(BACKUP, (ShardId::CATALOG, NodeId(1)), Bytes::new());
        session.end_backup(BACKUP, Vec::new());
    }
}

/// Prepares a unit of work, because a decision is authorized only for an existing transaction.
async fn prepared(broker: &Broker) -> TransactionId {
    let session = broker.session(Listener::unnamed(Protocol::Grpc), Client::anonymous());
    session.prepare_unit(keyed("prepared")).await.expect("the key is new").id
}

async fn use_transactions(session: &Session, prepared: TransactionId) {
    let producer = ProducerIdentity { id: ProducerId(1), epoch: ProducerEpoch(0) };
    let by = Committer::default();
    call! {
        session.commit_unit(keyed("x"));
        session.prepare_unit(keyed("y"));
        session.describe_transaction(prepared);
        session.list_transactions(Default::default());
        session.decide_transaction(prepared, Decision::Abort);
        session.init_transactions("x", None, 1_000);
        session.add_group_to_transaction("x", producer, "x");
        session.commit_transactional_offsets("x", producer, false, "x", by, Vec::new());
        session.end_transaction("x", producer, Decision::Abort, false);
    }
}

async fn use_events(session: &Session) {
    let _ = session.open_event_subscription("store");
    call! {
        session.create_event_store("store");
        session.append_events("store", Vec::new());
        session.read_events("store", Read::default());
        session.poll_events("store", Poll::default());
        session.describe_stream("store", "x");
        session.alter_stream("store", "x", LimitChanges::default());
        session.delete_stream("store", "x", Expected::Any, false);
    }
}

async fn use_shares(session: &Session) {
    let (consumer, at) =
        (session.share_consumer("x", "x"), TopicPartition { topic: TopicId(1), partition: 0 });
    let fetch = share::Fetch {
        partitions: std::sync::Arc::new([at].into()),
        records_max: 1,
        bytes_max: 1,
        wait: Duration::ZERO,
    };
    call! {
        session.share_fetch(&consumer, fetch);
        session.share_acknowledge(&consumer, at, &[]);
    }
}

async fn use_schemas(session: &Session) {
    let schema = || Definition::new(Format::Json, "{}");
    let converter = Converter { from: x(), to: "y".to_owned(), patch: "[]".to_owned() };
    call! {
        session.register_schema(Registration::new("x", schema()));
        session.check_schema("x", schema(), None, false);
        session.lookup_schema("x", schema(), false, false);
        session.get_schema_version("x", Selector::Latest, false);
        session.list_schema_versions("x", false);
        session.schema_referenced_by("x", Selector::Latest);
        session.schema_config("x");
        session.schema_config("");
        session.alter_schema_config("x", ConfigChange::default());
        session.alter_schema_config("", ConfigChange::default());
        session.set_converter("x", converter);
        session.list_converters("x");
        session.delete_converter("x", "x", "y");
        session.delete_schemas("x", None, false);
    }
}

/// Returns the operation names in these audit log entries, and asserts that none occurs twice.
fn verbs(entries: &[String]) -> BTreeSet<&str> {
    let verbs: BTreeSet<_> = entries.iter().filter_map(|entry| entry.split(' ').nth(2)).collect();
    assert_eq!(verbs.len(), entries.len(), "{entries:#?}");
    verbs
}

fn names(is_wanted: impl Fn(Verb) -> bool) -> BTreeSet<&'static str> {
    Verb::ALL.iter().copied().filter(|verb| is_wanted(*verb)).map(Verb::name).collect()
}

#[tokio::test(start_paused = true)]
async fn every_denial_is_logged_once_in_every_protocol() {
    let (broker, mut file) = start().await;
    let eve = broker
        .authenticator()
        .authenticate(Credentials::Certificate("eve"), None)
        .await
        .unwrap()
        .client;
    create_jobs(&broker, &mut file).await;
    let prepared = prepared(&broker).await;
    for protocol in Protocol::ALL {
        let session = broker.session(Listener::unnamed(protocol), eve.clone());
        Box::pin(change_data(&session)).await;
        Box::pin(change_cluster(&session)).await;
        Box::pin(read_and_write(&session)).await;
        // All calls together exceed the number of denials that are logged per second.
        tokio::time::sleep(Duration::from_secs(1)).await;
        Box::pin(use_transactions(&session, prepared)).await;
        Box::pin(use_events(&session)).await;
        Box::pin(use_schemas(&session)).await;
        Box::pin(skip_batches(&session)).await;
        Box::pin(use_links(&session)).await;
        Box::pin(use_shares(&session)).await;
        assert!(session.preview_route("x", publication("", "")).await.is_err());
        assert!(session.add_node(NodeId(9), "").await.is_err());
        let entries = file.take(&broker);
        let is_checked = |verb: Verb| {
            verb.permission().is_some() || verb.changed_kind().is_some() || verb == Verb::Reply
        };
        assert_eq!(verbs(&entries), names(is_checked));
        let actor = format!("eve {} ", protocol.name());
        for entry in entries {
            assert!(entry.starts_with(&actor) && entry.contains(" denied: "), "{entry}");
        }
        // Audit entries for denials are rate limited per second.
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn every_change_and_nothing_else_is_logged_once_in_every_protocol() {
    for protocol in Protocol::ALL {
        let (broker, mut file) = start().await;
        let session = broker.session(Listener::unnamed(protocol), Client::anonymous());
        create_jobs(&broker, &mut file).await;
        Box::pin(skip_batches(&session)).await;
        Box::pin(use_links(&session)).await;
        Box::pin(change_data(&session)).await;
        Box::pin(read_and_write(&session)).await;
        Box::pin(use_transactions(&session, prepared(&broker).await)).await;
        Box::pin(use_events(&session)).await;
        Box::pin(use_schemas(&session)).await;
        Box::pin(change_cluster(&session)).await;
        // `AddNode` is not exercised, because this test has only one node.
        let expected = names(|verb| verb.changed_kind().is_some() && verb != Verb::AddNode);
        assert_eq!(verbs(&file.take(&broker)), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_has_the_object_and_the_outcome_but_no_secret() {
    let (broker, mut file) = start().await;
    let session = broker.session(Listener::unnamed(Protocol::Grpc), Client::anonymous());
    let (name, password) = ("ann".to_owned(), PASSWORD.to_owned());
    let new = NewUser { name: name.clone(), password: password.clone(), ..NewUser::default() };
    session.create_user(new).await.unwrap();
    let (password, roles) = (Some(password), Some(vec!["administrator".to_owned()]));
    let change = UserChange { name: name.clone(), password, roles, ..UserChange::default() };
    session.alter_user(change).await.unwrap();
    let (key, _secret) = session.create_access_key(name).await.unwrap();
    let (number, _) = session.add_rule(rule("deny read topic a*")).await.unwrap();
    session.delete_rule(number).await.unwrap();
    session.delete_queue("a\n\"b").await.unwrap_err();
    assert!(session.create_role("abandoned".to_owned()).now_or_never().is_none());
    let expected = [
        "create_user user ann ok: roles=[] quota=None".to_owned(),
        r#"alter_user user ann ok: password=changed roles=["administrator"]"#.to_owned(),
        format!("create_access_key user ann ok: key={key:?}"),
        format!("add_rule rule {number} ok: deny ann read topic a*"),
        format!("delete_rule rule {number} ok: deny ann read topic a*"),
        "delete_queue queue a\n\"b not_found: ".to_owned(),
        "create_role role abandoned unknown: ".to_owned(),
    ];
    assert_eq!(file.take(&broker), expected.map(|entry| format!("anonymous grpc {entry}")));
}
