title: Overview
about: Whether the cluster is up, whether data is at risk, and whether anyone is falling behind.
panels:
  - row: Health
  - title: Nodes down
    kind: stat
    unit: short
    about: >-
      Nodes that are unreachable from all other nodes, or that Prometheus cannot scrape, whichever are more.
      Should be 0. Restart them or repair the network.
    queries:
      nodes: >-
        count(up{@, job=~".*kontiki.*", job!~".*-link"} == 0)
        > count(min by (job, namespace, service, node) (kontiki_cluster_node_unreachable_seconds{@}) > 0)
        or count(min by (job, namespace, service, node) (kontiki_cluster_node_unreachable_seconds{@}) > 0)
        or count(up{@, job=~".*kontiki.*", job!~".*-link"} == 0)
        or 0 * count(kontiki_node_ready{@})
    red: 1
    runbook: node-down
  - title: Nodes not ready
    kind: stat
    unit: short
    about: >-
      Nodes that are running but not serving clients. Should be 0, except for a minute after a node starts.
      /readyz reports the reason.
    queries: {nodes: 'sum(kontiki_node_ready{@} == bool 0)'}
    red: 1
    runbook: node-not-ready
  - title: Shards without leader
    kind: stat
    unit: short
    about: Shards that have no leader and cannot be read or written. Should be 0. Start the nodes that are down.
    queries:
      shards: 'sum(min by (job, namespace, service) (kontiki_cluster_shards_without_leader{@} and kontiki_cluster_shards{@} > 0))'
    red: 1
    runbook: shards-without-leader
  - title: Server error rate
    kind: stat
    unit: percentunit
    about: Share of requests that failed with a server-side error. Should be below 1%. See the Clients dashboard.
    queries:
      errors: >-
        sum(@rate(kontiki_broker_requests_total{@, outcome=~"unavailable|unknown|internal"}))
        / (sum(@rate(kontiki_broker_requests_total{@})) > 0)
        or 0 * count(kontiki_broker_requests_total{@})
    red: 0.05
    needs_leaders: true
    runbook: failing-requests
  - title: Shards at risk
    kind: stat
    unit: short
    about: Shards that have lost quorum, or will if one more node fails. Do not stop any node until this is 0.
    queries:
      shards: >-
        max(kontiki_cluster_shards_at_risk{@} + kontiki_cluster_shards_without_quorum{@}
        and kontiki_cluster_shards{@} > 0)
    red: 1
    runbook: missing-replicas
  - title: Highest disk usage
    kind: stat
    unit: percentunit
    about: Used share of the fullest disk. Should be below 85%; otherwise delete data or enlarge the disk.
    queries: {used: 'max(1 - kontiki_storage_free_bytes{@} / kontiki_storage_total_bytes{@})'}
    red: 0.85
    runbook: disk-space
  - row: Throughput and latency
  - title: Queue throughput
    unit: mps
    about: Message rates of all queues. If fewer are acknowledged than sent, see the Queues dashboard.
    queries:
      sent: 'sum(rate(kontiki_broker_queue_sent_total{@}[@]))'
      acknowledged: 'sum(rate(kontiki_broker_queue_acknowledged_total{@}[@]))'
      dead-lettered: 'sum(rate(kontiki_broker_queue_dead_lettered_total{@}[@]))'
  - title: Topic throughput
    unit: recps
    about: Records written to topics, records read from the busiest ones, and events appended to event stores.
    queries:
      written: 'sum(rate(kontiki_broker_produced_records_total{@}[@]))'
      read: 'sum(@rate(kontiki_topic_fetched_records_total{@}))'
      events appended: 'sum(rate(kontiki_broker_events_appended_total{@}[@]))'
  - title: Write latency (p99)
    unit: s
    empty: No writes
    about: 99th percentile of the time that a node takes for a write, normally a few milliseconds.
    queries:
      send to a queue: 'histogram_quantile(0.99, sum by (le) (rate(kontiki_broker_queue_send_seconds_bucket{@}[@])))'
      produce to a topic: 'histogram_quantile(0.99, sum by (le) (rate(kontiki_broker_produce_seconds_bucket{@}[@])))'
      commit of a unit or transaction: 'histogram_quantile(0.99, sum by (le) (rate(kontiki_broker_transaction_commit_seconds_bucket{@}[@])))'
    red: 0.25
    runbook: slow-writes
  - row: Consumers
  - title: Findings
    unit: short
    empty: None
    about: >-
      Objects that need attention, with the number of affected messages or records. Should be empty.
      `kontiki diagnose` names their consumers and the next step.
    queries: {"{{name}}: {{kind}}": 'topk(10, max by (kind, name) (kontiki_broker_finding{@}))'}
    runbook: waiting-messages
  - title: Oldest message age
    unit: s
    about: >-
      Age of the oldest message, for the 5 queues with the oldest messages. If it exceeds the delay that your
      application tolerates, check the consumers.
    queries: {"{{queue}}": 'topk(5, max by (queue) (kontiki_broker_queue_oldest_seconds{@}))'}
    red: 3600
    runbook: waiting-messages
  - title: Consumer lag
    unit: s
    about: >-
      Age of the oldest record that a consumer group has not committed, or a durable subscription has not
      acknowledged, for the 5 slowest of each. Should be a few seconds at most.
    queries:
      "group {{group}}": 'topk(5, max by (group) (kontiki_broker_group_behind_seconds{@}))'
      "subscription {{subscription}}": 'topk(5, max by (subscription) (kontiki_broker_subscription_behind_seconds{@}))'
    red: 3600
    runbook: consumers-behind
  - row: Alerts and history
  - title: Alerts
    kind: table
    unit: none
    about: Alerts of this cluster that are firing, if this Prometheus has loaded the rules. Each alert has a runbook.
    queries:
      "": >-
        sum by (alertname, severity) (ALERTS{job=~"$job(-link)?", namespace=~"$namespace", service=~"$service",
        alertname=~"Kontiki.+", alertstate="firing"})
        or on () label_replace(
        0 * count(kontiki_node_ready{@} == 1), "alertname", "None, or the rules are not loaded", "", "")
  - title: Health history
    unit: short
    about: Unhealthy nodes and shards over time. All should be 0, except during a restart.
    queries:
      nodes unreachable: 'sum(min by (job, namespace, service) (kontiki_cluster_nodes_unreachable{@}))'
      nodes not ready: 'sum(kontiki_node_ready{@} == bool 0)'
      shards without leader: 'sum(min by (job, namespace, service) (kontiki_cluster_shards_without_leader{@} and kontiki_cluster_shards{@} > 0))'
      shards at risk: >-
        max(kontiki_cluster_shards_at_risk{@} + kontiki_cluster_shards_without_quorum{@}
        and kontiki_cluster_shards{@} > 0)
    red: 1
    runbook: node-down
  - title: Server errors
    unit: reqps
    empty: None
    about: Requests that failed with a server-side error. A few are normal during an election.
    queries:
      "{{outcome}}": 'sum by (outcome) (@rate(kontiki_broker_requests_total{@, outcome=~"unavailable|unknown|internal"})) > 0'
    runbook: failing-requests
  - row: Backups and links
  - title: Backup age
    unit: s
    about: >-
      Age of the last complete backup. Should drop to about 0 with each scheduled backup. There is no data if the
      cluster has no backup.
    queries: {age: 'time() - max by (job, namespace, service) (kontiki_backup_last_seconds{@} > 0)'}
    runbook: backup-old
  - title: Link and standby lag
    unit: s
    empty: No link is reporting
    about: >-
      Time since each link last caught up. For a standby, it is the writes that a failover would lose. Should stay
      below the link's behind_max.
    queries:
      "link {{link}}": 'min by (link) (kontiki_link_behind_seconds{@links})'
      standby: 'min(kontiki_standby_behind_seconds{@} and kontiki_standby_behind_limit_seconds{@} > 0)'
    runbook: links
