title: Overview
about: Cluster health, client traffic and resource usage.
panels:
  - title: Nodes down
    kind: stat
    unit: short
    about: >-
      Nodes that are unreachable from all other nodes, or that Prometheus cannot scrape, whichever are more.
      Should be 0. Restart them or repair the network.
    queries:
      nodes: >-
        count(up{@, job=~".*kontiki.*"} == 0)
        > count(min by (job, namespace, node) (kontiki_cluster_node_unreachable_seconds{@}) > 0)
        or count(min by (job, namespace, node) (kontiki_cluster_node_unreachable_seconds{@}) > 0)
        or count(up{@, job=~".*kontiki.*"} == 0)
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
      shards: 'sum(min by (job, namespace) (kontiki_cluster_shards_without_leader{@} and kontiki_cluster_shards{@} > 0))'
    red: 1
    runbook: shards-without-leader
  - title: Shards at risk
    kind: stat
    unit: short
    about: Shards that will lose quorum if one more node fails. Do not stop any node until this is 0.
    queries: {shards: 'max(kontiki_cluster_shards_at_risk{@} and kontiki_cluster_shards{@} > 0)'}
    red: 1
    runbook: missing-replicas
  - title: Highest disk usage
    kind: stat
    unit: percentunit
    about: Used share of the fullest disk. Should be below 85%; otherwise delete data or enlarge the disk.
    queries: {used: 'max(1 - kontiki_storage_free_bytes{@} / kontiki_storage_total_bytes{@})'}
    red: 0.85
    runbook: disk-space
  - title: Server error rate
    kind: stat
    unit: percentunit
    about: Share of requests that failed with a server-side error. Should be below 1%. See the Clients dashboard.
    queries:
      errors: >-
        sum(rate(kontiki_broker_requests_total{@, outcome=~"unavailable|unknown|internal"}[@]))
        / (sum(rate(kontiki_broker_requests_total{@}[@])) > 0)
        or 0 * count(kontiki_broker_requests_total{@})
    red: 0.05
    runbook: failing-requests
  - title: Alerts
    kind: table
    unit: none
    about: Kontiki alerts that are currently firing, if this Prometheus has loaded the rules. Each alert has a runbook.
    queries:
      # An alert about absent targets has no namespace.
      "": >-
        sum by (alertname, severity) (ALERTS{alertname=~"Kontiki.+", alertstate="firing", namespace=~"$namespace|"})
        or on () label_replace(
        0 * count(kontiki_node_ready{@}), "alertname", "None, or the rules are not loaded", "", "")
  - title: Findings
    unit: short
    empty: None
    about: >-
      Objects that need attention, with the number of affected messages or records. Should be empty.
      `kontiki diagnose` names their consumers and the next step.
    queries: {"{{name}}: {{kind}}": 'topk(10, max by (kind, name) (kontiki_broker_finding{@}))'}
    runbook: waiting-messages
  - title: Requests
    unit: reqps
    about: Completed client requests by outcome. Most should be ok. docs/reference/errors.md describes the other outcomes.
    queries: {"{{outcome}}": 'sum by (outcome) (rate(kontiki_broker_requests_total{@}[@]))'}
  - title: Produce latency
    unit: s
    about: >-
      Time from a produce request to its response, normally a few milliseconds. If it rises, see the Raft and
      storage dashboard.
    queries:
      p50: 'histogram_quantile(0.5, sum by (le) (rate(kontiki_broker_produce_seconds_bucket{@}[@])))'
      p99: 'histogram_quantile(0.99, sum by (le) (rate(kontiki_broker_produce_seconds_bucket{@}[@])))'
    red: 0.25
    runbook: slow-writes
  - title: Topic throughput
    unit: recps
    about: Records written to and read from topics. A sudden drop to 0 indicates that a client has stopped.
    queries:
      written: 'sum(rate(kontiki_broker_produced_records_total{@}[@]))'
      read: 'sum(rate(kontiki_topic_fetched_records_total{@}[@]))'
  - title: Queue throughput
    unit: mps
    about: >-
      Message rates of all queues. The three rates should match; otherwise queues are growing or messages are
      being redelivered.
    queries:
      sent: 'sum(rate(kontiki_broker_queue_sent_total{@}[@]))'
      delivered: 'sum(rate(kontiki_broker_queue_delivered_total{@}[@]))'
      acknowledged: 'sum(rate(kontiki_broker_queue_acknowledged_total{@}[@]))'
  - title: Queue depth
    unit: short
    about: Messages in the longest queues, by state. If the number keeps growing, add consumers.
    queries:
      available: 'sum(kontiki_broker_queue_available{@})'
      leased: 'sum(kontiki_broker_queue_leased{@})'
      scheduled: 'sum(kontiki_broker_queue_scheduled{@})'
      moving: 'sum(kontiki_broker_queue_moving{@})'
    runbook: waiting-messages
  - title: Oldest message age
    unit: s
    about: >-
      Age of the oldest message, for the 5 queues with the oldest messages. If it exceeds the delay that your
      application tolerates, check the consumers.
    queries: {"{{queue}}": 'topk(5, max by (queue) (kontiki_broker_queue_oldest_seconds{@}))'}
    red: 3600
    runbook: waiting-messages
  - title: Dead-lettered messages
    unit: mps
    empty: None
    about: Messages moved to dead-letter queues, by source queue. Should be 0.
    queries: {"{{queue}}": 'topk(5, sum by (queue) (rate(kontiki_broker_queue_dead_letters_total{@}[@])))'}
    runbook: dead-letters
  - title: Dropped messages
    unit: mps
    about: >-
      Messages that a queue removed without processing or dead-lettering them: expired, rejected, or over a
      limit. Should be 0.
    queries:
      "{{queue}}": 'topk(5, max by (queue) (rate(kontiki_broker_queue_messages_dropped_total{@}[@])))'
    runbook: dead-letters
  - title: Consumer group lag (records)
    unit: short
    about: Records that a consumer group has not committed, for the 5 groups with the most. Should not keep growing.
    queries: {"{{group}}": 'topk(5, max by (group) (kontiki_broker_group_behind_records{@}))'}
    runbook: consumers-behind
  - title: Subscription lag (time)
    unit: s
    about: Age of the oldest record that a durable subscription has not acknowledged. Should be a few seconds at most.
    queries:
      "{{subscription}}": 'topk(5, max by (subscription) (kontiki_broker_subscription_behind_seconds{@}))'
    red: 3600
    runbook: consumers-behind
  - title: CPU usage
    unit: short
    about: CPU cores used by each node. If usage approaches the available cores, add nodes or CPUs.
    queries: {"{{instance}}": 'rate(kontiki_process_cpu_seconds_total{@}[@])'}
  - title: Memory
    unit: bytes
    about: Resident memory of each node. Should be stable and below the node's memory limit.
    queries: {"{{instance}}": 'kontiki_process_resident_bytes{@}'}
  - title: Free disk space
    unit: bytes
    about: Free space on the disk that contains the data directory. Below 512 MiB, a node rejects new records.
    queries: {"{{instance}}": 'kontiki_storage_free_bytes{@}'}
    runbook: disk-space
  - title: Transactions
    unit: cps
    about: >-
      Units of work and Kafka transactions, by outcome. Occasional aborts and duplicates are normal. Timeouts
      indicate that a client has failed or is too slow.
    queries: {"{{kind}} {{outcome}}": 'sum by (kind, outcome) (rate(kontiki_broker_transactions_total{@}[@]))'}
  - title: Unfinished transactions
    unit: short
    about: >-
      Transactions in progress, and prepared units of work that wait for a decision. Neither should keep
      growing.
    queries:
      open: 'sum(kontiki_broker_transactions_open{@})'
      prepared: 'sum(kontiki_broker_transactions_prepared{@})'
    runbook: old-transactions
  - title: Oldest transaction
    unit: s
    about: >-
      Age of the oldest unfinished transaction, normally a few seconds at most. An old transaction can block
      consumers, and a prepared one never times out.
    queries: {age: 'max(kontiki_broker_transaction_oldest_seconds{@})'}
    red: 900
    runbook: old-transactions
  - title: Backup age
    unit: s
    about: >-
      Age of the last complete backup. Should drop to about 0 with each scheduled backup. There is no data if the
      cluster has no backup.
    queries: {"{{job}} {{namespace}}": 'time() - max by (job, namespace) (kontiki_backup_last_seconds{@} > 0)'}
    runbook: backup-old
