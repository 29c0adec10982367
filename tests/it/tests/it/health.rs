//! Tests how a node reports the loss of its peers to operators, scripts and orchestrators.

use kontiki_it::{Cluster, http, wait};

use crate::command_line::{kontiki, succeeded};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_of_three_nodes_says_so_everywhere() {
    let mut cluster = Cluster::of_three("last-node").await;
    let wait_for_it = ["cluster", "health", "--nodes", "3", "--wait", "1min"];
    let said = succeeded(&kontiki(&cluster, &wait_for_it).output().expect("the command starts"));
    assert!(said.contains("healthy: all 5 shards"), "{said}");

    cluster.node(1).kill();
    cluster.node(2).kill();
    let pages = cluster.node(3).spec.http;
    // The node detects each shard and each peer separately, so wait until the report lists all.
    let no_quorum = "shards 0, 1, 2, 3 and 4 have no quorum";
    let parts = [no_quorum, "node 1 (", "node 2 (", "(for "];
    wait::until("a complete report", || async {
        match http::get(pages, "/readyz").await {
            Ok((503, body)) if parts.iter().all(|part| body.contains(part)) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    let (_, page) = http::get(pages, "/metrics").await.expect("the node responds");
    let figure = |name: &str| http::metric(&page, name);
    assert_eq!(figure("kontiki_cluster_shards_without_quorum"), Some(5.0));
    assert_eq!(figure("kontiki_cluster_nodes_unreachable"), Some(2.0));
    assert_eq!(figure("kontiki_node_ready"), Some(0.0));

    let ended = kontiki(&cluster, &["cluster", "health"]).output().expect("the command starts");
    let said = String::from_utf8_lossy(&ended.stdout).into_owned();
    assert_eq!(ended.status.code(), Some(4), "{said}");
    assert!(said.contains("NOT HEALTHY (says node 3)"), "{said}");
    assert!(said.contains("start nodes 1 and 2 again"), "{said}");
    let described =
        kontiki(&cluster, &["cluster", "describe"]).output().expect("the command starts");
    let said = succeeded(&described);
    assert_eq!(said.matches("NO QUORUM").count(), 5, "{said}");
    assert_eq!(said.matches("NO, for ").count(), 2, "{said}");

    let log = cluster.node(3).spec.log.clone();
    let told = || {
        let log = std::fs::read_to_string(&log).expect("the log file exists");
        log.lines().filter(|line| line.contains(no_quorum)).count()
    };
    wait::until("a line in the log", || async { if told() > 0 { Ok(()) } else { Err("none") } })
        .await;
    assert_eq!(told(), 1, "a persistent condition must be logged only once");

    cluster.node(1).start();
    cluster.node(2).start();
    succeeded(&kontiki(&cluster, &wait_for_it).output().expect("the command starts"));
    cluster.ready().await;
}
