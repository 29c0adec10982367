//! Fetches from followers.

use std::time::Duration;

use kontiki_state::settings::Overrides;

use super::cluster::three_nodes;
use super::node::{TestNode, at, record, records};
use crate::{Kind, Options, Routing, fetch};

/// Returns the number of records from `offset` on.
async fn read(node: &TestNode, routing: Routing, offset: u64) -> Result<usize, Kind> {
    let (partitions, max_wait) = (vec![at("t", 0, offset)], Duration::from_millis(300));
    let isolation = fetch::Isolation::Committed;
    let request =
        fetch::Request { partitions, min_bytes: 1, max_bytes: 0, max_wait, isolation, routing };
    let outcome = node.session.fetch(request).await.unwrap().remove(0).outcome;
    outcome.map(|it| records(&it.batches).len()).map_err(|error| error.kind)
}

#[tokio::test]
async fn a_follower_serves_records_only_while_it_keeps_up_and_forwards_other_fetches() {
    let cluster = three_nodes(Options::default()).await;
    cluster.nodes[&1].create("t", 1, Overrides::default()).await;
    cluster.nodes[&1].produce("t", 0, vec![record(b"a"); 2]).await.unwrap();
    let (leader, follower) = (&cluster.nodes[&cluster.leader("t")], cluster.follower("t"));
    let serves = async |offset, count| read(follower, Routing::Replica, offset).await == Ok(count);
    crate::testing::eventually("the follower serves", async || serves(0, 2).await).await;
    assert_eq!(read(follower, Routing::LeaderOnly, 0).await, Err(Kind::NotLeader));
    let out_of_range = read(leader, Routing::LeaderOnly, 9).await;
    assert!(out_of_range.is_err_and(|kind| kind != Kind::NotLeader));
    assert_eq!(read(follower, Routing::Replica, 9).await, out_of_range);

    cluster.cut(follower.session.node().0);
    leader.produce("t", 0, vec![record(b"b"); 2]).await.unwrap();
    // The client has read on the leader. It must not be told that its offset does not exist.
    let is_refused = async |offset| {
        let outcome = read(follower, Routing::Replica, offset).await;
        matches!(outcome, Err(Kind::NotLeader | Kind::Unavailable))
    };
    assert!(is_refused(4).await);
    assert!(is_refused(2).await, "it has noticed that it is cut off");
    cluster.heal(follower.session.node().0);
    crate::testing::eventually("it has caught up", async || serves(2, 2).await).await;
}
