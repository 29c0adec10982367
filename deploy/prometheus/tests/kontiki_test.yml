# promtool test rules deploy/prometheus/tests/kontiki_test.yml
#
# Each alert must fire for a failure, and must not fire just below its threshold (the `good` series)
# or before its `for` duration has elapsed.
rule_files: [../rules/kontiki.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="kontiki", namespace="bad", instance="a"}', values: 0x20}
      - {series: 'up{job="kontiki", namespace="good", instance="a"}', values: 0x20}
      - {series: 'up{job="kontiki", namespace="good", instance="b"}', values: 1x20}
    alert_rule_test:
      - {eval_time: 4m, alertname: KontikiDown, exp_alerts: []}
      - eval_time: 5m
        alertname: KontikiDown
        exp_alerts:
          - exp_labels: {severity: critical, job: kontiki, namespace: bad}
            exp_annotations: &down
              summary: Prometheus cannot scrape any Kontiki node
              runbook_page: docs/runbooks/node-down.md

  # No scrape targets exist.
  - interval: 1m
    input_series: [{series: 'up{job="other"}', values: 1x20}]
    alert_rule_test:
      - eval_time: 5m
        alertname: KontikiDown
        exp_alerts: [{exp_labels: {severity: critical, job: kontiki}, exp_annotations: *down}]

  # Node 3 is isolated: it cannot reach nodes 1 and 2, which can reach each other.
  - interval: 1m
    input_series:
      - {series: 'kontiki_cluster_node_unreachable_seconds{instance="a", node="2"}', values: 0x20}
      - {series: 'kontiki_cluster_node_unreachable_seconds{instance="a", node="3"}', values: 0+60x20}
      - {series: 'kontiki_cluster_node_unreachable_seconds{instance="b", node="1"}', values: 0x20}
      - {series: 'kontiki_cluster_node_unreachable_seconds{instance="b", node="3"}', values: 0+60x20}
      - {series: 'kontiki_cluster_node_unreachable_seconds{instance="c", node="1"}', values: 0+60x20}
      - {series: 'kontiki_cluster_node_unreachable_seconds{instance="c", node="2"}', values: 0+60x20}
    alert_rule_test:
      - {eval_time: 5m, alertname: KontikiNodeDown, exp_alerts: []}
      - eval_time: 6m
        alertname: KontikiNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, node: 3}
            exp_annotations:
              summary: Node 3 is unreachable from all other nodes
              runbook_page: docs/runbooks/node-down.md

  # A pod that is down fires one alert, which names it.
  - interval: 1m
    input_series:
      - {series: 'up{job="kontiki", instance="k-0", pod="k-0"}', values: 1x20}
      - {series: 'up{job="kontiki", instance="k-1", pod="k-1"}', values: 0x20}
      - {series: 'kontiki_node_ready{job="kontiki", instance="k-0", pod="k-0"}', values: 1x20}
      - series: 'kontiki_cluster_node_unreachable_seconds{job="kontiki", instance="k-0", pod="k-0", node="2", peer_pod="k-1"}'
        values: 1+60x20
    alert_rule_test:
      - {eval_time: 16m, alertname: KontikiNodeNotReady, exp_alerts: []}
      - eval_time: 16m
        alertname: KontikiNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: kontiki, node: 2, peer_pod: k-1}
            exp_annotations:
              summary: Node k-1 is unreachable from all other nodes
              runbook_page: docs/runbooks/node-down.md

  - interval: 1m
    input_series:
      - {series: 'kontiki_node_ready{instance="a", pod="kontiki-0"}', values: 0x20}
      - {series: 'kontiki_node_ready{instance="b"}', values: 0x20}
      - {series: 'kontiki_node_ready{instance="c"}', values: 1x20}
    alert_rule_test:
      - {eval_time: 14m, alertname: KontikiNodeNotReady, exp_alerts: []}
      - eval_time: 15m
        alertname: KontikiNodeNotReady
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, pod: kontiki-0}
            exp_annotations:
              summary: Node kontiki-0 is running but not ready
              runbook_page: docs/runbooks/node-not-ready.md
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: Node b is running but not ready
              runbook_page: docs/runbooks/node-not-ready.md

  # In `bad`, one node has just started and reports no shards. In `good`, one node is isolated.
  - interval: 1m
    input_series:
      - {series: 'kontiki_cluster_shards{namespace="bad", instance="a"}', values: 5x20}
      - {series: 'kontiki_cluster_shards{namespace="bad", instance="b"}', values: 0x20}
      - {series: 'kontiki_cluster_shards{namespace="good", instance="a"}', values: 5x20}
      - {series: 'kontiki_cluster_shards{namespace="good", instance="b"}', values: 5x20}
      - {series: 'kontiki_cluster_shards_without_leader{namespace="bad", instance="a"}', values: 2x20}
      - {series: 'kontiki_cluster_shards_without_leader{namespace="bad", instance="b"}', values: 0x20}
      - {series: 'kontiki_cluster_shards_without_leader{namespace="good", instance="a"}', values: 0x20}
      - {series: 'kontiki_cluster_shards_without_leader{namespace="good", instance="b"}', values: 5x20}
    alert_rule_test:
      - {eval_time: 1m, alertname: KontikiShardsWithoutLeader, exp_alerts: []}
      - eval_time: 2m
        alertname: KontikiShardsWithoutLeader
        exp_alerts:
          - exp_labels: {severity: critical, namespace: bad}
            exp_annotations:
              summary: "2 shards have no leader and cannot be read or written"
              runbook_page: docs/runbooks/shards-without-leader.md

  - interval: 1m
    input_series:
      - {series: 'kontiki_cluster_shards_at_risk{namespace="bad", instance="a"}', values: 5x20}
      - {series: 'kontiki_cluster_shards_at_risk{namespace="bad", instance="b"}', values: 0x20}
      - {series: 'kontiki_cluster_shards_at_risk{namespace="good", instance="a"}', values: 0x20}
      # In `lost`, a second node fails after 10 minutes.
      - {series: 'kontiki_cluster_shards{namespace="lost", instance="a"}', values: 5x20}
      - {series: 'kontiki_cluster_shards_at_risk{namespace="lost", instance="a"}', values: 5x9 0x10}
      - {series: 'kontiki_cluster_shards_without_quorum{namespace="lost", instance="a"}', values: 0x9 5x10}
    alert_rule_test:
      - {eval_time: 14m, alertname: KontikiShardsAtRisk, exp_alerts: []}
      - eval_time: 15m
        alertname: KontikiShardsAtRisk
        exp_alerts:
          - exp_labels: {severity: warning, namespace: bad}
            exp_annotations: &risk
              summary: 5 shards have lost quorum, or will if one more node fails
              runbook_page: docs/runbooks/missing-replicas.md
          - {exp_labels: {severity: warning, namespace: lost}, exp_annotations: *risk}

  # In `good`, a node is unreachable.
  - interval: 1m
    input_series:
      - {series: 'kontiki_cluster_shards_under_replicated{namespace="bad"}', values: 3x40}
      - {series: 'kontiki_cluster_nodes_unreachable{namespace="bad"}', values: 0x40}
      - {series: 'kontiki_cluster_shards_under_replicated{namespace="good"}', values: 3x40}
      - {series: 'kontiki_cluster_nodes_unreachable{namespace="good"}', values: 1x40}
    alert_rule_test:
      - {eval_time: 29m, alertname: KontikiShardsUnderReplicated, exp_alerts: []}
      - eval_time: 30m
        alertname: KontikiShardsUnderReplicated
        exp_alerts:
          - exp_labels: {severity: warning, namespace: bad}
            exp_annotations:
              summary: 3 shards are under-replicated although all nodes are reachable
              runbook_page: docs/runbooks/missing-replicas.md

  - interval: 1m
    input_series:
      - {series: 'kontiki_raft_failed_replicas{instance="a"}', values: 0x40}
      - {series: 'kontiki_raft_failed_replicas{instance="b"}', values: 0x40}
      - {series: 'kontiki_raft_failed_replicas{instance="c"}', values: 0x9 1x30}
      - {series: 'kontiki_raft_damaged_replicas_total{instance="a"}', values: 0x9 1x30}
      - {series: 'kontiki_raft_damaged_replicas_total{instance="b"}', values: 1x40}
    alert_rule_test:
      - {eval_time: 9m, alertname: KontikiReplicaFailed, exp_alerts: []}
      - eval_time: 11m
        alertname: KontikiReplicaFailed
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: Node a has detected corrupt data
              runbook_page: docs/runbooks/missing-replicas.md
          - &waits
            exp_labels: {severity: warning, instance: c}
            exp_annotations:
              summary: Node c has detected corrupt data
              runbook_page: docs/runbooks/missing-replicas.md
      - {eval_time: 30m, alertname: KontikiReplicaFailed, exp_alerts: [*waits]}

  - interval: 1m
    input_series:
      - {series: 'kontiki_raft_lost_batches{instance="a"}', values: 0x20}
      - {series: 'kontiki_raft_lost_batches{instance="c"}', values: 0x9 2x10}
    alert_rule_test:
      - {eval_time: 9m, alertname: KontikiReplicaFailed, exp_alerts: []}
      - {eval_time: 11m, alertname: KontikiReplicaFailed, exp_alerts: [*waits]}

  # Elections in 15 minutes: 45 in `bad`, 30 in `good`.
  - interval: 1m
    input_series:
      - {series: 'kontiki_cluster_shards{namespace="bad"}', values: 5x40}
      - {series: 'kontiki_raft_elections_won_total{namespace="bad", instance="a"}', values: 0+2x40}
      - {series: 'kontiki_raft_elections_won_total{namespace="bad", instance="b"}', values: 0+1x40}
      - {series: 'kontiki_cluster_shards{namespace="good"}', values: 5x40}
      - {series: 'kontiki_raft_elections_won_total{namespace="good", instance="a"}', values: 0+1x40}
      - {series: 'kontiki_raft_elections_won_total{namespace="good", instance="b"}', values: 0+1x40}
    alert_rule_test:
      - eval_time: 40m
        alertname: KontikiLeadersUnstable
        exp_alerts:
          - exp_labels: {severity: warning, namespace: bad}
            exp_annotations:
              summary: Shard leaders are changing frequently
              runbook_page: docs/runbooks/unstable-leaders.md

  - interval: 1m
    input_series:
      - {series: 'kontiki_node_unfit{instance="a", problem="slow_node"}', values: 1x20}
      - {series: 'kontiki_node_unfit{instance="b", problem="link_down"}', values: 0x10 1x10}
    alert_rule_test:
      - eval_time: 15m
        alertname: KontikiWritesSlow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, problem: slow_node}
            exp_annotations:
              summary: 'Node a cannot do its work: slow_node'
              runbook_page: docs/runbooks/slow-writes.md

  - interval: 1m
    input_series:
      - {series: 'kontiki_raft_clock_offset_seconds{instance="a"}', values: -1.1x20}
      - {series: 'kontiki_raft_clock_offset_seconds{instance="b"}', values: -0.9x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: KontikiClockOff
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: The clock of node a differs from cluster time by more than 1 second
              runbook_page: docs/runbooks/clock.md

  - interval: 1m
    input_series:
      - {series: 'kontiki_build_info{namespace="bad", instance="a", version="0.1.0"}', values: 1x70}
      - {series: 'kontiki_build_info{namespace="bad", instance="b", version="0.2.0", commit="aaa"}', values: 1x70}
      - {series: 'kontiki_build_info{namespace="good", instance="a", version="0.2.0", commit="aaa"}', values: 1x70}
      - {series: 'kontiki_build_info{namespace="good", instance="b", version="0.2.0", commit="aaa"}', values: 1x70}
      - {series: 'kontiki_build_info{namespace="commits", instance="a", version="0.2.0", commit="aaa"}', values: 1x70}
      - {series: 'kontiki_build_info{namespace="commits", instance="b", version="0.2.0", commit="bbb"}', values: 1x70}
    alert_rule_test:
      - {eval_time: 59m, alertname: KontikiVersionsMixed, exp_alerts: []}
      - eval_time: 60m
        alertname: KontikiVersionsMixed
        exp_alerts:
          - exp_labels: {severity: info, namespace: bad}
            exp_annotations:
              summary: Nodes are running 2 different versions
              runbook_page: docs/runbooks/mixed-versions.md
          - exp_labels: {severity: info, namespace: commits}
            exp_annotations:
              summary: Nodes are running 2 different versions
              runbook_page: docs/runbooks/mixed-versions.md

  - interval: 1m
    input_series:
      - {series: 'kontiki_process_panics_total{instance="a"}', values: 0x5 1x20}
      - {series: 'kontiki_process_panics_total{instance="b"}', values: 1x20}
    alert_rule_test:
      - eval_time: 7m
        alertname: KontikiPanicked
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: A task on node a has panicked
              runbook_page: docs/runbooks/panic.md

  - interval: 1m
    input_series:
      - {series: 'kontiki_process_panics_total{instance="a"}', values: 1x40}
      - {series: 'kontiki_raft_halted_replicas{instance="a"}', values: 1x40}
      - {series: 'kontiki_raft_halted_replicas{instance="b"}', values: 0x40}
    alert_rule_test:
      - eval_time: 30m
        alertname: KontikiPanicked
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: A task on node a has panicked
              runbook_page: docs/runbooks/panic.md

  - interval: 1m
    input_series:
      - {series: 'kontiki_storage_free_bytes{instance="a"}', values: 14x20}
      - {series: 'kontiki_storage_total_bytes{instance="a"}', values: 100x20}
      - {series: 'kontiki_storage_free_bytes{instance="b"}', values: 16x20}
      - {series: 'kontiki_storage_total_bytes{instance="b"}', values: 100x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: KontikiDiskLow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: Node a has 14% free disk space left
              runbook_page: docs/runbooks/disk-space.md

  # 40 of 100 GB are free. In four hours, `a` would write 36 GB, and `b` 24 GB.
  - interval: 1m
    input_series:
      - {series: 'kontiki_storage_free_bytes{instance="a"}', values: 40000000000-150000000x70}
      - {series: 'kontiki_storage_total_bytes{instance="a"}', values: 100000000000x70}
      - {series: 'kontiki_storage_free_bytes{instance="b"}', values: 40000000000-100000000x70}
      - {series: 'kontiki_storage_total_bytes{instance="b"}', values: 100000000000x70}
    alert_rule_test:
      - {eval_time: 30m, alertname: KontikiDiskFullSoon, exp_alerts: []}
      - eval_time: 60m
        alertname: KontikiDiskFullSoon
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: The disk of node a will be full within 4 hours
              runbook_page: docs/runbooks/disk-space.md

  - interval: 1m
    input_series:
      - {series: 'kontiki_raft_disk_stalled{instance="a"}', values: 1x20}
      - {series: 'kontiki_raft_disk_stalled{instance="b"}', values: 1 1 0x18}
    alert_rule_test:
      - eval_time: 10m
        alertname: KontikiWritesSlow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: The disk of node a is stalled
              runbook_page: docs/runbooks/slow-writes.md

  # Writes slower than 0.2 s, per 1,000: 20 in `bad`, 5 in `good`.
  - interval: 1m
    input_series:
      - {series: 'kontiki_raft_replicate_seconds_bucket{namespace="bad", le="0.2"}', values: 0+980x20}
      - {series: 'kontiki_raft_replicate_seconds_bucket{namespace="bad", le="0.4"}', values: 0+1000x20}
      - {series: 'kontiki_raft_replicate_seconds_bucket{namespace="bad", le="+Inf"}', values: 0+1000x20}
      - {series: 'kontiki_raft_replicate_seconds_bucket{namespace="good", le="0.2"}', values: 0+995x20}
      - {series: 'kontiki_raft_replicate_seconds_bucket{namespace="good", le="0.4"}', values: 0+1000x20}
      - {series: 'kontiki_raft_replicate_seconds_bucket{namespace="good", le="+Inf"}', values: 0+1000x20}
    alert_rule_test:
      - eval_time: 15m
        alertname: KontikiWritesSlow
        exp_alerts:
          - exp_labels: {severity: warning, namespace: bad}
            exp_annotations:
              summary: p99 write latency is 300ms
              runbook_page: docs/runbooks/slow-writes.md

  # Failed requests: 10% in `bad`, 4% in `good`.
  - interval: 1m
    input_series:
      - {series: 'kontiki_broker_requests_total{namespace="bad", verb="send", outcome="ok"}', values: 0+90x20}
      - {series: 'kontiki_broker_requests_total{namespace="bad", verb="send", outcome="unavailable"}', values: 0+6x20}
      - {series: 'kontiki_broker_requests_total{namespace="bad", verb="fetch", outcome="internal"}', values: 0+4x20}
      - {series: 'kontiki_broker_requests_total{namespace="good", verb="send", outcome="ok"}', values: 0+96x20}
      - {series: 'kontiki_broker_requests_total{namespace="good", verb="send", outcome="unknown"}', values: 0+4x20}
      - {series: 'kontiki_broker_requests_total{namespace="refused", verb="send", outcome="invalid"}', values: 0+9x20}
    alert_rule_test:
      - eval_time: 15m
        alertname: KontikiRequestsFailing
        exp_alerts:
          - exp_labels: {severity: critical, namespace: bad}
            exp_annotations:
              summary: 10% of requests are failing
              runbook_page: docs/runbooks/failing-requests.md

  - interval: 1m
    input_series:
      - {series: 'kontiki_broker_requests_total{namespace="bad", outcome="ok"}', values: 0+90x20}
      - {series: 'kontiki_broker_requests_total{namespace="bad", outcome="throttled"}', values: 0+10x20}
      - {series: 'kontiki_broker_requests_total{namespace="good", outcome="ok"}', values: 0+96x20}
      - {series: 'kontiki_broker_requests_total{namespace="good", outcome="throttled"}', values: 0+4x20}
    alert_rule_test:
      - eval_time: 20m
        alertname: KontikiRequestsThrottled
        exp_alerts:
          - exp_labels: {severity: warning, namespace: bad}
            exp_annotations:
              summary: 10% of requests are being throttled
              runbook_page: docs/runbooks/throttled-requests.md

  # Per minute: 7 denied requests in `bad`, 5 in `good`, and 7 failed logins in `guessed`. In
  # `worse`, the audit log drops entries.
  - interval: 1m
    input_series:
      - {series: 'kontiki_broker_requests_total{namespace="bad", outcome="denied"}', values: 0+7x40}
      - {series: 'kontiki_access_audit_dropped_total{namespace="bad"}', values: 0x40}
      - {series: 'kontiki_broker_requests_total{namespace="good", outcome="denied"}', values: 0+5x40}
      - {series: 'kontiki_access_audit_dropped_total{namespace="good"}', values: 0x40}
      - {series: 'kontiki_access_logins_total{namespace="good", outcome="refused"}', values: 0+5x40}
      - {series: 'kontiki_access_logins_total{namespace="good", outcome="ok"}', values: 0+90x40}
      - {series: 'kontiki_access_logins_total{namespace="guessed", outcome="refused"}', values: 0+7x40}
      - {series: 'kontiki_access_audit_dropped_total{namespace="guessed"}', values: 0x40}
      - {series: 'kontiki_access_audit_dropped_total{namespace="worse"}', values: 0+100x40}
    alert_rule_test:
      - eval_time: 30m
        alertname: KontikiAccessDenied
        exp_alerts:
          - exp_labels: {severity: warning, namespace: bad}
            exp_annotations: &denied
              summary: Clients are repeatedly failing authentication or authorization
              runbook_page: docs/runbooks/denied-access.md
          - {exp_labels: {severity: warning, namespace: guessed}, exp_annotations: *denied}
          - {exp_labels: {severity: warning, namespace: worse}, exp_annotations: *denied}

  - interval: 1m
    input_series:
      - {series: 'kontiki_broker_client_memory_refused_total{instance="a"}', values: 0+1x20}
      - {series: 'kontiki_broker_client_memory_refused_total{instance="b"}', values: 0x2 9x20}
    alert_rule_test:
      - eval_time: 15m
        alertname: KontikiClientMemoryShort
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: Node a is rejecting clients because it is low on client memory
              runbook_page: docs/runbooks/client-memory.md

  # The certificates in the next two tests expire in 13, 15, 2 and 4 days. Test time starts at 0.
  - interval: 1m
    input_series:
      - {series: 'kontiki_tls_certificate_expires_seconds{instance="a"}', values: 1123200x70}
      - {series: 'kontiki_tls_certificate_expires_seconds{instance="b"}', values: 1296000x70}
    alert_rule_test:
      - eval_time: 60m
        alertname: KontikiCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: The certificate of node a expires within 14 days
              runbook_page: docs/runbooks/certificate.md
  - interval: 1m
    input_series:
      - {series: 'kontiki_tls_certificate_expires_seconds{instance="a"}', values: 172800x70}
      - {series: 'kontiki_tls_certificate_expires_seconds{instance="b"}', values: 345600x70}
    alert_rule_test:
      - eval_time: 60m
        alertname: KontikiCertificateExpiresNow
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: The certificate of node a expires within 3 days
              runbook_page: docs/runbooks/certificate.md

  # The leader of `jobs` changes after 10 minutes.
  - interval: 1m
    input_series:
      - {series: 'kontiki_broker_queue_oldest_seconds{instance="a", queue="jobs"}', values: 7200x10 stale}
      - {series: 'kontiki_broker_queue_consumers{instance="a", queue="jobs"}', values: 1x10 stale}
      - {series: 'kontiki_broker_queue_available{instance="a", queue="jobs"}', values: 9x10 stale}
      - {series: 'kontiki_broker_queue_scheduled{instance="a", queue="jobs"}', values: 1x10 stale}
      - {series: 'kontiki_broker_queue_oldest_seconds{instance="b", queue="jobs"}', values: _x11 7200x10}
      - {series: 'kontiki_broker_queue_consumers{instance="b", queue="jobs"}', values: _x11 1x10}
      - {series: 'kontiki_broker_queue_available{instance="b", queue="jobs"}', values: _x11 9x10}
      - {series: 'kontiki_broker_queue_scheduled{instance="b", queue="jobs"}', values: _x11 1x10}
      - {series: 'kontiki_broker_queue_oldest_seconds{instance="a", queue="young"}', values: 3500x20}
      - {series: 'kontiki_broker_queue_consumers{instance="a", queue="young"}', values: 1x20}
      - {series: 'kontiki_broker_queue_available{instance="a", queue="young"}', values: 9x20}
      - {series: 'kontiki_broker_queue_scheduled{instance="a", queue="young"}', values: 0x20}
      - {series: 'kontiki_broker_queue_oldest_seconds{instance="a", queue="delayed"}', values: 7200x20}
      - {series: 'kontiki_broker_queue_consumers{instance="a", queue="delayed"}', values: 1x20}
      - {series: 'kontiki_broker_queue_available{instance="a", queue="delayed"}', values: 1x20}
      - {series: 'kontiki_broker_queue_scheduled{instance="a", queue="delayed"}', values: 9x20}
      - {series: 'kontiki_broker_queue_oldest_seconds{instance="a", queue="dead"}', values: 7200x20}
      - {series: 'kontiki_broker_queue_consumers{instance="a", queue="dead"}', values: 0x20}
      - {series: 'kontiki_broker_queue_available{instance="a", queue="dead"}', values: 9x20}
      - {series: 'kontiki_broker_queue_scheduled{instance="a", queue="dead"}', values: 0x20}
    alert_rule_test:
      - {eval_time: 14m, alertname: KontikiQueueOld, exp_alerts: []}
      - eval_time: 15m
        alertname: KontikiQueueOld
        exp_alerts:
          - exp_labels: {severity: warning, queue: jobs}
            exp_annotations:
              summary: The oldest message in queue jobs is 2h 0m 0s old
              runbook_page: docs/runbooks/waiting-messages.md

  - interval: 1m
    input_series:
      - {series: 'kontiki_broker_queue_consumers{queue="jobs"}', values: 2x9 0x30}
      - {series: 'kontiki_broker_queue_available{queue="jobs"}', values: 5x40}
      - {series: 'kontiki_broker_queue_consumers{queue="idle"}', values: 2x9 0x30}
      - {series: 'kontiki_broker_queue_available{queue="idle"}', values: 0x40}
      - {series: 'kontiki_broker_queue_consumers{queue="dead"}', values: 0x40}
      - {series: 'kontiki_broker_queue_available{queue="dead"}', values: 5x40}
    alert_rule_test:
      - {eval_time: 24m, alertname: KontikiQueueWithoutConsumers, exp_alerts: []}
      - eval_time: 25m
        alertname: KontikiQueueWithoutConsumers
        exp_alerts:
          - exp_labels: {severity: info, queue: jobs}
            exp_annotations:
              summary: Queue jobs has messages but no longer has consumers
              runbook_page: docs/runbooks/waiting-messages.md

  # In `once`, a single message fails.
  - interval: 1m
    input_series:
      - {series: 'kontiki_broker_queue_dead_letters_total{queue="jobs"}', values: 0+1x40}
      - {series: 'kontiki_broker_queue_dead_letters_total{queue="once"}', values: 0x4 1x40}
    alert_rule_test:
      - eval_time: 16m
        alertname: KontikiDeadLetters
        exp_alerts: &dead
          - exp_labels: {severity: warning, queue: jobs}
            exp_annotations:
              summary: Messages in queue jobs are being dead-lettered continuously, or wait for their target
              runbook_page: docs/runbooks/dead-letters.md
      - {eval_time: 20m, alertname: KontikiDeadLetters, exp_alerts: *dead}

  - interval: 1m
    input_series:
      - {series: 'kontiki_broker_queue_parked{instance="a", queue="jobs"}', values: 7x20}
      - {series: 'kontiki_broker_queue_parked{instance="a", queue="brief"}', values: 7x5 0x15}
    alert_rule_test:
      - {eval_time: 14m, alertname: KontikiDeadLetters, exp_alerts: []}
      - eval_time: 16m
        alertname: KontikiDeadLetters
        exp_alerts:
          - exp_labels: {severity: warning, queue: jobs}
            exp_annotations:
              summary: Messages in queue jobs are being dead-lettered continuously, or wait for their target
              runbook_page: docs/runbooks/dead-letters.md

  - interval: 1m
    input_series:
      - {series: 'kontiki_broker_subscription_behind_seconds{instance="a", subscription="audit"}', values: 0x20}
      - {series: 'kontiki_broker_subscription_behind_seconds{instance="b", subscription="audit"}', values: 5400x20}
      - {series: 'kontiki_broker_subscription_behind_seconds{instance="b", subscription="good"}', values: 3500x20}
      # The group's coordinator moves to another node.
      - {series: 'kontiki_broker_group_behind_seconds{instance="a", group="billing"}', values: 7200x9 stale}
      - {series: 'kontiki_broker_group_behind_seconds{instance="b", group="billing"}', values: _x10 7200x10}
      - {series: 'kontiki_broker_group_behind_seconds{instance="b", group="good"}', values: 3500x20}
    alert_rule_test:
      - {eval_time: 14m, alertname: KontikiConsumersBehind, exp_alerts: []}
      - eval_time: 15m
        alertname: KontikiConsumersBehind
        exp_alerts:
          - exp_labels: {severity: warning, subscription: audit}
            exp_annotations:
              summary: Subscription audit is 1h 30m 0s behind
              runbook_page: docs/runbooks/consumers-behind.md
          - exp_labels: {severity: warning, group: billing}
            exp_annotations:
              summary: Group billing is 2h 0m 0s behind
              runbook_page: docs/runbooks/consumers-behind.md

  # The shard with many keys moves from `a` to `b`. A queue is full for only 3 minutes.
  - interval: 1m
    input_series:
      - {series: 'kontiki_broker_limit_usage_ratio{limit="idempotency_keys", instance="a"}', values: 0.8x2 0x20}
      - {series: 'kontiki_broker_limit_usage_ratio{limit="idempotency_keys", instance="b"}', values: 0x2 0.8x17 0.5x10}
      - {series: 'kontiki_broker_limit_usage_ratio{limit="queue_length", instance="a"}', values: 0x2 1x2 0x20}
      - {series: 'kontiki_broker_limit_usage_ratio{limit="topics", instance="a"}', values: 0.79x20}
    alert_rule_test:
      - {eval_time: 14m, alertname: KontikiRequestsThrottled, exp_alerts: []}
      - eval_time: 15m
        alertname: KontikiRequestsThrottled
        exp_alerts:
          - exp_labels: {severity: warning, limit: idempotency_keys}
            exp_annotations:
              summary: The limit idempotency_keys is 80% used
              runbook_page: docs/runbooks/throttled-requests.md
      - {eval_time: 22m, alertname: KontikiRequestsThrottled, exp_alerts: []}

  # In `stuck`, a unit stays prepared while its shard's leader moves from `a` to `b`, and is decided
  # after 30 minutes. In `slow`, a transaction is aborted just after the longest timeout.
  - interval: 1m
    input_series:
      - {series: 'kontiki_broker_transaction_oldest_seconds{namespace="stuck", instance="a"}', values: 0+60x18 0x20}
      - {series: 'kontiki_broker_transaction_oldest_seconds{namespace="stuck", instance="b"}', values: 0x18 1140+60x10 0x10}
      - {series: 'kontiki_broker_transaction_oldest_seconds{namespace="slow", instance="c"}', values: 1+60x15 0x20}
    alert_rule_test:
      - {eval_time: 20m, alertname: KontikiTransactionOld, exp_alerts: []}
      - eval_time: 21m
        alertname: KontikiTransactionOld
        exp_alerts:
          - exp_labels: {severity: warning, namespace: stuck}
            exp_annotations:
              summary: The oldest unfinished transaction is 21m 0s old
              runbook_page: docs/runbooks/old-transactions.md
      - {eval_time: 30m, alertname: KontikiTransactionOld, exp_alerts: []}

  # A rolling restart of three nodes, each down for 3 minutes and not ready for 1 more, fires no
  # alert. No scrape observes the healthy state between two restarts.
  - interval: 1m
    input_series:
      - {series: 'up{job="kontiki", instance="a"}', values: 1x4 0x2 1x50}
      - {series: 'up{job="kontiki", instance="b"}', values: 1x8 0x2 1x50}
      - {series: 'up{job="kontiki", instance="c"}', values: 1x12 0x2 1x50}
      - {series: 'kontiki_node_ready{instance="a"}', values: 1x4 stale _x2 0 1x50}
      - {series: 'kontiki_node_ready{instance="b"}', values: 1x8 stale _x2 0 1x50}
      - {series: 'kontiki_node_ready{instance="c"}', values: 1x12 stale _x2 0 1x50}
      - {series: 'kontiki_cluster_node_unreachable_seconds{instance="b", node="1"}', values: 0x4 0+60x2 0x50}
      - {series: 'kontiki_cluster_node_unreachable_seconds{instance="c", node="2"}', values: 0x8 0+60x2 0x50}
      - {series: 'kontiki_cluster_node_unreachable_seconds{instance="a", node="3"}', values: 0x12 0+60x2 0x50}
      - {series: 'kontiki_cluster_shards{instance="a"}', values: 5x4 stale _x2 0 5x50}
      - {series: 'kontiki_cluster_shards{instance="b"}', values: 5x8 stale _x2 0 5x50}
      - {series: 'kontiki_cluster_shards_without_leader{instance="a"}', values: 0x4 stale _x2 0 0x50}
      - {series: 'kontiki_cluster_shards_without_leader{instance="b"}', values: 0x4 2 0x50}
      - {series: 'kontiki_cluster_shards_at_risk{instance="a"}', values: 0x8 5x7 0x50}
      - {series: 'kontiki_cluster_shards_at_risk{instance="b"}', values: 0x4 5x3 0x50}
      - {series: 'kontiki_cluster_shards_under_replicated{instance="b"}', values: 0x4 5x11 0x50}
      - {series: 'kontiki_cluster_nodes_unreachable{instance="b"}', values: 0x4 1x2 0x50}
      - {series: 'kontiki_raft_elections_won_total{instance="a"}', values: 9x4 0x3 5x4 10x50}
      - {series: 'kontiki_raft_elections_won_total{instance="b"}', values: 4x4 9x4 0x3 5x50}
      - {series: 'kontiki_broker_requests_total{instance="a", outcome="ok"}', values: 0+600x60}
      - {series: 'kontiki_broker_requests_total{instance="a", outcome="unavailable"}', values: 0x4 20x3 40x3 60x50}
      - {series: 'kontiki_build_info{instance="a", version="0.1.0"}', values: 1x4 stale}
      - {series: 'kontiki_build_info{instance="a", version="0.2.0"}', values: _x8 1x50}
      - {series: 'kontiki_build_info{instance="b", version="0.1.0"}', values: 1x8 stale}
      - {series: 'kontiki_build_info{instance="b", version="0.2.0"}', values: _x12 1x50}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="pending"}) > 0', eval_time: 6m, exp_samples: [{labels: '{}', value: 2}]}
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 60m, exp_samples: []}

  # One node of `good` lags behind the catalog. `unknown` does not report its last backup.
  - interval: 1m
    input_series:
      - {series: 'kontiki_backup_age_limit_seconds{namespace="old", instance="a"}', values: 600x40}
      - {series: 'kontiki_backup_last_seconds{namespace="old", instance="a"}', values: 1x40}
      - {series: 'kontiki_backup_age_limit_seconds{namespace="never", instance="a"}', values: 600x40}
      - {series: 'kontiki_backup_last_seconds{namespace="never", instance="a"}', values: 0x40}
      - {series: 'kontiki_backup_age_limit_seconds{namespace="unknown", instance="a"}', values: 600x40}
      - {series: 'kontiki_backup_age_limit_seconds{namespace="good", instance="a"}', values: 600x40}
      - {series: 'kontiki_backup_last_seconds{namespace="good", instance="a"}', values: 1+60x40}
      - {series: 'kontiki_backup_last_seconds{namespace="good", instance="b"}', values: 0x40}
      - {series: 'kontiki_backup_age_limit_seconds{namespace="unscheduled", instance="a"}', values: 0x40}
      - {series: 'kontiki_backup_last_seconds{namespace="unscheduled", instance="a"}', values: 0x40}
    alert_rule_test:
      - {eval_time: 14m, alertname: KontikiBackupOld, exp_alerts: []}
      - eval_time: 25m
        alertname: KontikiBackupOld
        exp_alerts:
          - exp_labels: {severity: warning, namespace: never}
            exp_annotations: &backup
              summary: The cluster has no backup from the last 10m 0s
              runbook_page: docs/runbooks/backup-old.md
          - {exp_labels: {severity: warning, namespace: unknown}, exp_annotations: *backup}
      - eval_time: 26m
        alertname: KontikiBackupOld
        exp_alerts:
          - {exp_labels: {severity: warning, namespace: never}, exp_annotations: *backup}
          - {exp_labels: {severity: warning, namespace: unknown}, exp_annotations: *backup}
          - {exp_labels: {severity: warning, namespace: old}, exp_annotations: *backup}

  # The link `shared` has two copies, of which one works.
  - interval: 1m
    input_series:
      - {series: 'kontiki_link_behind_seconds{link="slow", instance="a"}', values: 0+60x30}
      - {series: 'kontiki_link_behind_seconds{link="failing", instance="a"}', values: 0x30}
      - {series: 'kontiki_link_behind_seconds{link="shared", instance="a"}', values: 0x30}
      - {series: 'kontiki_link_behind_seconds{link="shared", instance="b"}', values: 0x30}
      - {series: 'kontiki_link_behind_limit_seconds{link="slow", instance="a"}', values: 600x30}
      - {series: 'kontiki_link_behind_limit_seconds{link="failing", instance="a"}', values: 600x30}
      - {series: 'kontiki_link_behind_limit_seconds{link="shared", instance="a"}', values: 600x30}
      - {series: 'kontiki_link_behind_limit_seconds{link="shared", instance="b"}', values: 600x30}
      - {series: 'kontiki_link_problems{link="slow", instance="a"}', values: 0x30}
      - {series: 'kontiki_link_problems{link="failing", instance="a"}', values: 1x2 0x8 1x20}
      - {series: 'kontiki_link_problems{link="shared", instance="a"}', values: 1x30}
      - {series: 'kontiki_link_problems{link="shared", instance="b"}', values: 0x30}
      - {series: 'kontiki_standby_behind_seconds{namespace="standby", instance="a"}', values: 0+60x30}
      - {series: 'kontiki_standby_behind_limit_seconds{namespace="standby", instance="a"}', values: 600x30}
      - {series: 'kontiki_standby_behind_seconds{namespace="primary", instance="a"}', values: 0x30}
      - {series: 'kontiki_standby_behind_limit_seconds{namespace="primary", instance="a"}', values: 0x30}
      - {series: 'up{job="kontiki-link", instance="c"}', values: 1x10 0x20}
    alert_rule_test:
      - {eval_time: 24m, alertname: KontikiConsumersBehind, exp_alerts: []}
      - eval_time: 29m
        alertname: KontikiConsumersBehind
        exp_alerts:
          - exp_labels: {severity: warning, link: slow}
            exp_annotations: {summary: "Link slow is behind, failing or stopped", runbook_page: docs/runbooks/consumers-behind.md}
          - exp_labels: {severity: warning, link: failing}
            exp_annotations: {summary: "Link failing is behind, failing or stopped", runbook_page: docs/runbooks/consumers-behind.md}
          - exp_labels: {severity: warning, namespace: standby}
            exp_annotations: &link {summary: "A link is behind, failing or stopped", runbook_page: docs/runbooks/consumers-behind.md}
          - {exp_labels: {severity: warning, job: kontiki-link}, exp_annotations: *link}

  # The node `good` has a few failures, which then stop.
  - interval: 1m
    input_series:
      - {series: 'kontiki_broker_compaction_failures_total{instance="a"}', values: 0+2x80}
      - {series: 'kontiki_broker_lookup_index_failures_total{instance="b"}', values: 0+12x80}
      - {series: 'kontiki_broker_compaction_failures_total{instance="good"}', values: 0+1x9 10x70}
    alert_rule_test:
      - {eval_time: 55m, alertname: KontikiDiskLow, exp_alerts: []}
      - eval_time: 70m
        alertname: KontikiDiskLow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, cause: compaction}
            exp_annotations:
              summary: Log compaction on node a keeps failing
              runbook_page: docs/runbooks/disk-space.md
          - exp_labels: {severity: warning, instance: b, cause: compaction}
            exp_annotations:
              summary: Log compaction on node b keeps failing
              runbook_page: docs/runbooks/disk-space.md

  - name: an overloaded node
    interval: 1m
    input_series:
      - {series: 'kontiki_node_overloaded{instance="a", resource="network"}', values: 1x15}
      - {series: 'kontiki_node_overloaded{instance="a", resource="cpu"}', values: 0x5 1x9}
    alert_rule_test:
      - eval_time: 12m
        alertname: KontikiWritesSlow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, resource: network}
            exp_annotations:
              summary: "Node a is overloaded: network"
              runbook_page: docs/runbooks/slow-writes.md

  # Counts before the first scrape. Only `a` has just started.
  - interval: 1m
    input_series:
      - {series: 'kontiki_process_uptime_seconds{instance="a"}', values: 10+60x20}
      - {series: 'kontiki_process_uptime_seconds{instance="b"}', values: 9000+60x20}
      - {series: 'kontiki_process_panics_total{instance="a"}', values: 1x20}
      - {series: 'kontiki_process_panics_total{instance="b"}', values: 1x20}
      - {series: 'kontiki_raft_damaged_replicas_total{instance="a"}', values: 1x20}
      - {series: 'kontiki_raft_damaged_replicas_total{instance="b"}', values: 1x20}
    alert_rule_test:
      - eval_time: 1m
        alertname: KontikiPanicked
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: A task on node a has panicked
              runbook_page: docs/runbooks/panic.md
      - eval_time: 1m
        alertname: KontikiReplicaFailed
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: Node a has detected corrupt data
              runbook_page: docs/runbooks/missing-replicas.md
      - {eval_time: 16m, alertname: KontikiPanicked, exp_alerts: []}
      - {eval_time: 16m, alertname: KontikiReplicaFailed, exp_alerts: []}

  # Series that begin with a burst. The total of the queue `old` is exported again after a pause.
  - interval: 1m
    input_series:
      - {series: 'kontiki_node_ready{instance="a"}', values: 1x20}
      - {series: 'kontiki_broker_requests_total{instance="a", verb="delete_topic", outcome="denied"}', values: _x2 500x18}
      - {series: 'kontiki_broker_queue_dead_lettered_total{instance="a"}', values: 9000x1 9500x9 9600x8}
      - {series: 'kontiki_broker_queue_dead_letters_total{instance="a", queue="new"}', values: _x2 500x9 600x8}
      - {series: 'kontiki_broker_queue_dead_letters_total{instance="a", queue="old"}', values: _x2 9000x18}
    alert_rule_test:
      - eval_time: 13m
        alertname: KontikiAccessDenied
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Clients are repeatedly failing authentication or authorization
              runbook_page: docs/runbooks/denied-access.md
      - eval_time: 18m
        alertname: KontikiDeadLetters
        exp_alerts:
          - exp_labels: {severity: warning, queue: new}
            exp_annotations:
              summary: Messages in queue new are being dead-lettered continuously, or wait for their target
              runbook_page: docs/runbooks/dead-letters.md
