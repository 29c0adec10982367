//! Tests of persistent subscriptions that need a node: permissions, quotas and interleaved calls.

use kontiki_broker::access::{
    Credentials, NewUser, Quota, ResourceNames, Rights, Rule, RuleSubject,
};
use kontiki_broker::events::event::{Event, NewEvent};
use kontiki_broker::events::request::Append;
use kontiki_broker::queues::{Action, Receive, Redrive, Settle};
use kontiki_broker::testing::{self, Disk, TestNode, eventually};
use kontiki_broker::{BrokerConfig, Code, Listener, Protocol, access};

use super::*;
use crate::link;
use crate::persistent::read;

const STORE: &str = "_events";
const SETTINGS: &str = r#"{"start":{"at":0},"strategy":"Pinned","resolve_links":true,
    "consumers_max":0,"timeout_ms":30000,"retries_max":10,"extra_statistics":false,
    "checkpoint_ms":0,"checkpoint_count_min":0,"checkpoint_count_max":0,"live_buffer_size":0,
    "read_batch_size":0,"history_buffer_size":0}"#;

fn key() -> Key {
    Key { stream: None, group: "billing".to_owned() }
}

fn settings() -> Settings {
    serde_json::from_str(SETTINGS).unwrap()
}

fn admin(node: &TestNode) -> Admin {
    Admin { session: node.session(), store: STORE.to_owned() }
}

/// Starts a node with one event in the stream `s`, and the subscription [`key`].
async fn node() -> TestNode {
    let access = access::Options { enabled: true, ..access::Options::default() };
    let config = BrokerConfig { access, ..testing::start(&Disk::new(), 1_700_000_000_000) };
    let node = Box::pin(TestNode::start(config)).await;
    let (stream, event_type) = ("s".to_owned(), "Paid".to_owned());
    let events = vec![NewEvent { stream, event_type, ..NewEvent::default() }];
    let append = Append { events, ..Append::default() };
    node.session().append_events(STORE, vec![append]).await.unwrap().remove(0).unwrap();
    Box::pin(admin(&node).create(key(), settings(), EventFilter::default())).await.unwrap();
    node
}

/// Creates the reader `ann`.
async fn create_reader(node: &TestNode, quota: Option<Quota>) {
    let (name, roles) = ("ann".to_owned(), vec!["reader".to_owned()]);
    let user = NewUser { name, roles, quota, ..NewUser::default() };
    node.session().create_user(user).await.unwrap();
}

async fn log_in(node: &TestNode) -> Session {
    let credentials = Credentials::Certificate("ann");
    let login = node.broker.authenticator().authenticate(credentials, None).await.unwrap();
    node.broker.session(Listener::unnamed(Protocol::Kurrent), login.client)
}

#[tokio::test(start_paused = true)]
async fn a_consumer_must_be_allowed_to_read_the_store() {
    let node = Box::pin(node()).await;
    create_reader(&node, None).await;
    let connected = log_in(&node).await;
    Box::pin(read::register(&connected, STORE, &key())).await.unwrap();
    let rule = Rule {
        subject: RuleSubject::User("ann".to_owned()),
        allow: false,
        rights: Rights::of(&[Right::Read]),
        kind: Some(Resource::Topic),
        names: ResourceNames::Exact(STORE.to_owned()),
    };
    node.session().add_rule(rule).await.unwrap();
    let ended = tokio::time::timeout(std::time::Duration::from_secs(10), connected.ended()).await;
    assert_eq!(ended.unwrap().code, Code::PERMISSIONS_CHANGED);
    let refused = Box::pin(read::register(&log_in(&node).await, STORE, &key())).await;
    assert_eq!(refused.err().map(|it| it.code()), Some(tonic::Code::PermissionDenied));
}

#[tokio::test(start_paused = true)]
async fn links_are_resolved_above_the_request_quota() {
    let node = Box::pin(node()).await;
    create_reader(&node, Some(Quota { connections: 0, requests_per_s: 1, bytes_per_s: 0 })).await;
    let session = log_in(&node).await;
    for _ in 0..5 {
        let event_type = link::LINK_TYPE.to_owned();
        let content = NewEvent { event_type, data: "0@s".into(), ..NewEvent::default() };
        let event = Event { content, ..Event::default() };
        let resolved = link::resolve(&session, STORE, event, true).await.unwrap();
        assert_eq!(resolved.event.map(|target| target.position), Some(1));
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_that_is_replayed_into_a_replaced_queue_is_not_lost() {
    let node = Box::pin(node()).await;
    let session = node.session();
    let receive = async |queue: &str| {
        let queue = queue.to_owned();
        let receive = Receive { queue, max: 1, wait_ms: 10_000, ..Receive::default() };
        Box::pin(session.receive(receive)).await.unwrap().pop().expect("an event arrives")
    };
    let has_event =
        async |queue: &str| session.describe_queue(queue).await.unwrap().counts.available == 1;
    let old = subscription::find(&session, STORE, &key()).await.unwrap();
    let (target, parked) = (old.queue.clone(), old.definition.parked.clone());
    let receipt = receive(&target).await.receipt;
    let park = Settle { receipt, action: Action::Reject, cause: None };
    Box::pin(session.settle(&target, vec![park])).await.unwrap();
    eventually("the event is parked", async || has_event(&parked).await).await;

    // An update installs a generation after the event, while a replay still names the old queue.
    Box::pin(admin(&node).restart(&mut old.clone(), 1)).await.unwrap();
    let replay = Redrive { queue: parked, target: target.clone(), ..Redrive::default() };
    session.start_redrive(replay).await.unwrap();
    eventually("the event is replayed", async || has_event(&target).await).await;
    Box::pin(admin(&node).update(key(), settings())).await.unwrap();

    let new = subscription::find(&session, STORE, &key()).await.unwrap();
    let event = offsets::event(STORE, &receive(&new.queue).await);
    assert_eq!(event.map(|event| event.position), Some(1));
    assert!(session.queue_info(&old.queue).is_err());
}
