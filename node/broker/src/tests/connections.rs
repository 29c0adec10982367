//! Listing and closing the client connections of several nodes.

use std::future::poll_fn;
use std::net::SocketAddr;

use super::cluster::three_nodes;
use super::node::eventually;
use crate::Options;
use crate::connections::{ConnectionOrder, ConnectionQuery, ConnectionRegistry};

#[tokio::test]
async fn connections_of_all_nodes_are_merged_closed_and_missed() {
    let cluster = three_nodes(Options::default()).await;
    let mut open = Vec::new();
    for (id, node) in &cluster.nodes {
        let registry = ConnectionRegistry::default();
        node.broker.set_connections(registry.clone());
        for port in [1, 2] {
            let address = SocketAddr::from(([127, 0, 0, 1], port));
            let registration = registry.register("amqp", address, false);
            registration.record().count_written(10 * usize::from(port) + *id as usize);
            open.push(registration);
        }
    }
    let first = &cluster.nodes[&1];
    eventually("all nodes are reachable", || {
        first.broker.overview().nodes.iter().filter(|node| node.reachable).count() == 3
    })
    .await;
    let order = ConnectionOrder::BytesOut.into();
    let query = ConnectionQuery { order, descending: true, limit: 4, ..ConnectionQuery::default() };
    let list = first.session.list_connections(query.clone()).await.unwrap();
    let rows: Vec<_> = list.connections.iter().map(|it| (it.node, it.bytes_out)).collect();
    assert_eq!(rows, [(3, 23), (2, 22), (1, 21), (3, 13)]);
    assert_eq!((list.found, list.protocols["amqp"], list.unresponsive.len()), (6, 6, 0));

    let id = list.connections[0].id;
    let close = |node, address| first.session.close_connection(node, id, address);
    assert_eq!(close(3, "127.0.0.1:1").await, Ok(false), "another client has this address");
    assert_eq!(close(3, "127.0.0.1:2").await, Ok(true));
    poll_fn(|context| open[5].poll_closed(context)).await;
    assert!(close(9, "127.0.0.1:2").await.is_err());

    cluster.stall(3);
    let list = first.session.list_connections(query).await.unwrap();
    assert_eq!((list.found, list.unresponsive), (4, vec![3]));
}
