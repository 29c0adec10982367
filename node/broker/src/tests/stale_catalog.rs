//! Tests that an isolated node never responds as if an object did not exist just because its stale
//! catalog lacks it.

use std::time::Duration;

use kontiki_access::{
    Credentials, Kind as ResourceKind, NewUser, ResourceNames, Right, Rights, Rule, RuleSubject,
};
use kontiki_state::settings::Overrides;
use kontiki_storage::id::ShardId;
use kontiki_storage::memory::Device;

use super::cluster::{TestCluster, three_nodes, three_nodes_with};
use super::exchanges::{bind, bound, exchange, publication, publish, queue};
use super::logins::authenticator;
use super::node::{TestNode, eventually};
use crate::exchanges::{BindingQuery, CreateExchange, ExchangeKind, Publish};
use crate::testing::orders;
use crate::{FeatureLevel, Kind, Options, Routing};

/// Returns the node that leads the catalog, followed by the id and handle of a different node.
fn roles(cluster: &TestCluster) -> (&TestNode, u32, &TestNode) {
    let leader = cluster.nodes[&1].broker.node().router.leader(ShardId::CATALOG).unwrap().0;
    let other = leader % 3 + 1;
    (&cluster.nodes[&leader], other, &cluster.nodes[&other])
}

#[tokio::test]
async fn a_publish_sees_every_acknowledged_binding_or_is_rejected() {
    let cluster = three_nodes(Options::default()).await;
    let (leader, number, isolated) = roles(&cluster);
    exchange(leader, "x", ExchangeKind::Fanout).await;
    queue(leader, "q", &[]).await;
    cluster.stall(number);
    bind(leader, "x", "q", "").await;

    let messages = vec![publication("", "m")];
    let request = Publish { exchange: "x".to_owned(), messages, timeout: Duration::from_secs(1) };
    let error = isolated.session.publish(request).await.expect_err("stale bindings");
    assert_eq!(error.kind, Kind::Unavailable, "{error}");

    cluster.heal(number);
    eventually("the lease is renewed", || isolated.broker.node().catalog.is_current()).await;
    // The queue's shard may still be changing its leader.
    let copies = loop {
        if let Ok(published) = publish(isolated, "x", vec![publication("", "m")]).await.remove(0) {
            break published.copies;
        }
    };
    assert_eq!(copies.len(), 1);
}

#[tokio::test]
async fn a_stale_copy_does_not_confirm_a_removed_exchange_or_binding() {
    let cluster = three_nodes(Options::default()).await;
    let (leader, number, isolated) = roles(&cluster);
    exchange(leader, "x", ExchangeKind::Fanout).await;
    queue(leader, "q", &[]).await;
    bind(leader, "x", "q", "").await;
    cluster.stall(number);
    leader.session.delete_exchange("x", false).await.unwrap();
    let (created, rebound, ()) = tokio::join!(
        isolated.session.create_exchange(CreateExchange::new("x", ExchangeKind::Fanout)),
        isolated.session.bind(bound("x", "q", "")),
        async { cluster.heal(number) },
    );
    assert!(created != Ok(false) && rebound != Ok(false), "{created:?}, {rebound:?}");
}

#[tokio::test]
async fn leases_are_renewed_while_the_leader_waits_for_its_disk() {
    // The leader must stay: its disk never counts as stalled, and elections are slow.
    let raft = kontiki_raft::Options {
        sync_stall_ms: 3_600_000,
        election_timeout_ms_min: 1_000,
        election_timeout_ms_max: 1_200,
        ..kontiki_raft::Options::default()
    };
    let cluster = three_nodes_with(FeatureLevel::NEWEST, Options::default(), &raft).await;
    let (leader, _, sound) = roles(&cluster);
    let catalog = &sound.broker.node().catalog;
    leader.disk.faults().set_stalled(Device::Rows, true);
    let renewals = async {
        eventually("the change is committed", || sound.session.exchange_info("x").is_ok()).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        eventually("the lease is renewed", || catalog.is_current()).await;
        sound.session.catalog_barrier().await.expect("the leader responds");
        assert!(leader.session.exchange_info("x").is_err(), "the leader has not applied it");
        assert!(!leader.broker.node().catalog.is_current());
        leader.disk.faults().set_stalled(Device::Rows, false);
    };
    let create = sound.session.create_exchange(CreateExchange::new("x", ExchangeKind::Fanout));
    // The response may time out, because it waits for the leader's disk.
    let _ = tokio::join!(create, renewals);
}

#[tokio::test]
async fn an_isolated_node_reports_nothing_as_missing() {
    let cluster = three_nodes(Options::default()).await;
    let (leader, number, isolated) = roles(&cluster);
    cluster.cut(number);
    exchange(leader, "x", ExchangeKind::Fanout).await;
    leader.create("t", 1, Overrides::default()).await;

    let session = &isolated.session;
    let offsets =
        session.committed_offsets("g", Some(vec![("t".to_owned(), 0)]), Routing::Forward).await;
    let errors = [
        session.exchange_info("x").err(),
        session.queue_info("q").err(),
        session.queue_infos("", "", 0).err(),
        session.list_exchanges("", "", 0).err(),
        session.list_bindings(&BindingQuery::default()).err(),
        session.has_host("h").err(),
        isolated.broker.node().catalog.locate("t", 0).err(),
        offsets.err(),
    ];
    for (index, error) in errors.into_iter().enumerate() {
        assert_eq!(error.map(|error| error.kind), Some(Kind::Unavailable), "request {index}");
    }
    assert!(isolated.broker.is_ready().is_err());
}

#[tokio::test]
async fn an_isolated_node_decodes_no_values() {
    let cluster = three_nodes(Options::default()).await;
    let (leader, number, isolated) = roles(&cluster);
    let mut reader = isolated.session.value_reader(None, 1 << 10).await.unwrap();
    cluster.cut(number);
    orders::register(&leader.session).await;
    let error = isolated.session.refresh_value_reader(&mut reader, false).await.unwrap_err();
    assert_eq!(error.kind, Kind::Unavailable, "{error}");
}

#[tokio::test]
async fn an_isolated_node_permits_only_describing_the_cluster() {
    let cluster = three_nodes(Options::default()).await;
    let (leader, number, isolated) = roles(&cluster);
    let roles = vec!["administrator".to_owned()];
    let user = NewUser { name: "CN=ann".to_owned(), roles, ..NewUser::default() };
    leader.session.create_user(user).await.unwrap();
    let ann = authenticator(isolated)
        .authenticate(Credentials::Certificate("ann"), None)
        .await
        .unwrap()
        .client;
    ann.may(Right::Write, ResourceKind::Queue, "q").expect("ann is an administrator");

    cluster.cut(number);
    leader.session.delete_user("CN=ann".to_owned()).await.unwrap();
    let error =
        ann.may(Right::Write, ResourceKind::Queue, "q").expect_err("the catalog may be stale");
    assert_eq!(error.kind, Kind::Unavailable);
    ann.may(Right::Describe, ResourceKind::Cluster, "").expect("operators need it in an outage");
}

#[tokio::test]
async fn a_new_rule_is_in_force_on_an_isolated_node_when_it_is_acknowledged() {
    let cluster = three_nodes(Options::default()).await;
    let (leader, number, isolated) = roles(&cluster);
    let (rights, names) = (Rights::of(&[Right::Write]), ResourceNames::Exact("q".to_owned()));
    let allow = Rule {
        subject: RuleSubject::AllUsers,
        allow: true,
        rights,
        kind: Some(ResourceKind::Queue),
        names,
    };
    leader.session.add_rule(allow.clone()).await.unwrap();
    let ann = authenticator(isolated)
        .authenticate(Credentials::Certificate("ann"), None)
        .await
        .unwrap()
        .client;
    ann.may(Right::Write, ResourceKind::Queue, "q").expect("the rule permits it");

    cluster.cut(number);
    leader.session.add_rule(Rule { allow: false, ..allow }).await.unwrap();
    assert!(ann.may(Right::Write, ResourceKind::Queue, "q").is_err());
    let login = Credentials::Password { name: "bob", password: "unknown here" };
    assert_eq!(
        authenticator(isolated).authenticate(login, None).await.unwrap_err().kind,
        Kind::Unavailable
    );
}

#[tokio::test]
async fn already_exists_is_returned_only_when_every_serving_node_has_the_object() {
    let cluster = three_nodes(Options::default()).await;
    let (leader, number, isolated) = roles(&cluster);
    cluster.cut(number);
    let create = |kind| leader.session.create_exchange(CreateExchange::new("x", kind));
    let created = || leader.session.exchange_info("x").is_ok();
    let second = async {
        eventually("the first request is committed", created).await;
        let error = create(ExchangeKind::Direct).await.unwrap_err();
        (error.kind, isolated.broker.node().catalog.is_current())
    };
    let (first, second) = tokio::join!(create(ExchangeKind::Fanout), second);
    assert_eq!((first, second), (Ok(true), (Kind::Exists, false)));
}
