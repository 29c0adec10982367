//! Tests how a node reports the loss of its peers to operators, scripts and orchestrators.

use kontiki_it::{Cluster, http, wait};

use crate::command_line::{expect_success, kontiki};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_node_reports_lost_quorum_in_readyz_metrics_cli_and_log() {
    let mut cluster = Cluster::start_three("last-node").await;
    let wait_healthy = ["cluster", "health", "--nodes", "3", "--wait", "1min"];
    let stdout =
        expect_success(&kontiki(&cluster, &wait_healthy).output().expect("the command starts"));
    assert!(stdout.contains("healthy: all 5 shards"), "{stdout}");

    cluster.node(1).kill();
    cluster.node(2).kill();
    let http_address = cluster.node(3).spec.http;
    // The node detects each shard and each peer separately, so wait until the report lists all.
    let no_quorum = "shards 0, 1, 2, 3 and 4 have no quorum";
    let parts = [no_quorum, "node 1 (", "node 2 (", "(for "];
    wait::until("a complete report", || async {
        match http::get(http_address, "/readyz").await {
            Ok((503, body)) if parts.iter().all(|part| body.contains(part)) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    let (_, metrics) = http::get(http_address, "/metrics").await.expect("the node responds");
    let metric = |name: &str| http::metric(&metrics, name);
    assert_eq!(metric("kontiki_cluster_shards_without_quorum"), Some(5.0));
    assert_eq!(metric("kontiki_cluster_nodes_unreachable"), Some(2.0));
    assert_eq!(metric("kontiki_node_ready"), Some(0.0));

    let output = kontiki(&cluster, &["cluster", "health"]).output().expect("the command starts");
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(4), "{stdout}");
    assert!(stdout.contains("NOT HEALTHY (reported by node 3)"), "{stdout}");
    assert!(stdout.contains("restart nodes 1 and 2"), "{stdout}");
    let described =
        kontiki(&cluster, &["cluster", "describe"]).output().expect("the command starts");
    let stdout = expect_success(&described);
    assert_eq!(stdout.matches("NO QUORUM").count(), 5, "{stdout}");
    assert_eq!(stdout.matches("NO, for ").count(), 2, "{stdout}");

    let log = cluster.node(3).spec.log.clone();
    let times_logged = || {
        let log = std::fs::read_to_string(&log).expect("the log file exists");
        log.lines().filter(|line| line.contains(no_quorum)).count()
    };
    wait::until("a line in the log", || async {
        if times_logged() > 0 { Ok(()) } else { Err("none") }
    })
    .await;
    assert_eq!(times_logged(), 1, "a persistent condition must be logged only once");

    cluster.node(1).start();
    cluster.node(2).start();
    expect_success(&kontiki(&cluster, &wait_healthy).output().expect("the command starts"));
    cluster.wait_ready().await;
}
