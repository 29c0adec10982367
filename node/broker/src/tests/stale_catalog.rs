//! An isolated node sends no response that depends on an object being absent from its catalog.

use std::time::Duration;

use kontiki_access::{Credentials, Kind as Thing, Names, NewUser, Right, Rights, Rule, Who};
use kontiki_state::settings::Overrides;
use kontiki_storage::id::ShardId;

use super::cluster::{TestCluster, three};
use super::exchanges::{bind, exchange, publication, publish, queue};
use super::logins::door;
use super::node::{TestNode, eventually};
use crate::exchanges::{CreateExchange, Ends, ExchangeKind, Publish};
use crate::{Kind, Options, Routing};

/// Returns the catalog's leader, and the id of another node with that node.
fn roles(cluster: &TestCluster) -> (&TestNode, u32, &TestNode) {
    let leader = cluster.nodes[&1].server.node().router.leader(ShardId::CATALOG).unwrap().0;
    let other = leader % 3 + 1;
    (&cluster.nodes[&leader], other, &cluster.nodes[&other])
}

#[tokio::test]
async fn a_publish_sees_every_acknowledged_binding_or_is_refused() {
    let cluster = three(Options::default()).await;
    let (leader, number, isolated) = roles(&cluster);
    exchange(leader, "x", ExchangeKind::Fanout).await;
    queue(leader, "q", &[]).await;
    cluster.silence(number);
    bind(leader, "x", "q", "").await;

    let messages = vec![publication("", "m")];
    let request = Publish { exchange: "x".to_owned(), messages, timeout: Duration::from_secs(1) };
    let refused = isolated.broker.publish(request).await.expect_err("stale bindings");
    assert_eq!(refused.kind, Kind::Unavailable, "{refused}");

    cluster.reach(number);
    eventually("the lease is renewed", || isolated.server.node().catalog.is_current()).await;
    // The queue's shard may still be changing its leader.
    let copies = loop {
        if let Ok(published) = publish(isolated, "x", vec![publication("", "m")]).await.remove(0) {
            break published.copies;
        }
    };
    assert_eq!(copies.len(), 1);
}

#[tokio::test]
async fn an_isolated_node_reports_nothing_as_missing() {
    let cluster = three(Options::default()).await;
    let (leader, number, isolated) = roles(&cluster);
    cluster.cut(number);
    exchange(leader, "x", ExchangeKind::Fanout).await;
    leader.create("t", 1, Overrides::default()).await;

    let session = &isolated.broker;
    let offsets =
        session.committed_offsets("g", Some(vec![("t".to_owned(), 0)]), Routing::Forward).await;
    let errors = [
        session.exchange_info("x").err(),
        session.queue_info("q").err(),
        session.queue_infos("", "", 0).err(),
        session.list_exchanges("", "", 0).err(),
        session.list_bindings(&Ends::default()).err(),
        session.has_host("h").err(),
        isolated.server.node().catalog.place("t", 0).err(),
        offsets.err(),
    ];
    for (at, error) in errors.into_iter().enumerate() {
        assert_eq!(error.map(|error| error.kind), Some(Kind::Unavailable), "request {at}");
    }
    assert!(isolated.server.is_ready().is_err());
}

#[tokio::test]
async fn an_isolated_node_permits_only_a_look_at_the_cluster() {
    let cluster = three(Options::default()).await;
    let (leader, number, isolated) = roles(&cluster);
    let roles = vec!["administrator".to_owned()];
    let user = NewUser { name: "ann".to_owned(), roles, ..NewUser::default() };
    leader.broker.create_user(user).await.unwrap();
    let ann = door(isolated).enter(Credentials::Certificate("ann"), None).await.unwrap().client;
    ann.may(Right::Write, Thing::Queue, "q").expect("ann is an administrator");

    cluster.cut(number);
    leader.broker.delete_user("ann".to_owned()).await.unwrap();
    let refused = ann.may(Right::Write, Thing::Queue, "q").expect_err("the catalog may be stale");
    assert_eq!(refused.kind, Kind::Unavailable);
    ann.may(Right::Describe, Thing::Cluster, "").expect("operators need it in an outage");
}

#[tokio::test]
async fn a_new_rule_is_in_force_on_an_isolated_node_when_it_is_acknowledged() {
    let cluster = three(Options::default()).await;
    let (leader, number, isolated) = roles(&cluster);
    let (rights, names) = (Rights::of(&[Right::Write]), Names::Exactly("q".to_owned()));
    let allow = Rule { who: Who::Everybody, allow: true, rights, kind: Some(Thing::Queue), names };
    leader.broker.add_rule(allow.clone()).await.unwrap();
    let ann = door(isolated).enter(Credentials::Certificate("ann"), None).await.unwrap().client;
    ann.may(Right::Write, Thing::Queue, "q").expect("the rule permits it");

    cluster.cut(number);
    leader.broker.add_rule(Rule { allow: false, ..allow }).await.unwrap();
    assert!(ann.may(Right::Write, Thing::Queue, "q").is_err());
    let login = Credentials::Password { name: "bob", password: "unknown here" };
    assert_eq!(door(isolated).enter(login, None).await.unwrap_err().kind, Kind::Unavailable);
}

#[tokio::test]
async fn already_exists_is_answered_only_when_every_serving_node_knows_it() {
    let cluster = three(Options::default()).await;
    let (leader, number, isolated) = roles(&cluster);
    cluster.cut(number);
    let create = |kind| leader.broker.create_exchange(CreateExchange::new("x", kind));
    let created = || leader.broker.exchange_info("x").is_ok();
    let second = async {
        eventually("the first request is committed", created).await;
        let refused = create(ExchangeKind::Direct).await.unwrap_err();
        (refused.kind, isolated.server.node().catalog.is_current())
    };
    let (first, second) = tokio::join!(create(ExchangeKind::Fanout), second);
    assert_eq!((first, second), (Ok(true), (Kind::Exists, false)));
}
