title: Overview
about: Is the cluster healthy, and do clients get what they ask for?
panels:
  - title: Nodes down
    kind: stat
    unit: short
    about: Nodes that no other node can reach. Good is 0. Start them again, or repair their network.
    queries: {nodes: 'count(min by (node) (kontiki_cluster_node_unreachable_seconds{@}) > 0) or vector(0)'}
    red: 1
    runbook: node-down
  - title: Nodes not ready
    kind: stat
    unit: short
    about: Nodes that run and don't serve clients. Good is 0, but for the minute after a start. /readyz says why.
    queries: {nodes: 'count(kontiki_node_ready{@} == 0) or vector(0)'}
    red: 1
    runbook: node-not-ready
  - title: Shards without leader
    kind: stat
    unit: short
    about: Shards whose data can't be read or written. Good is 0. Start the nodes that are missing.
    queries: {shards: 'min(kontiki_cluster_shards_without_leader{@} and kontiki_cluster_shards{@} > 0)'}
    red: 1
    runbook: shards-without-leader
  - title: Shards at risk
    kind: stat
    unit: short
    about: Shards that stop if one more node fails. Good is 0. Stop no node before it is 0 again.
    queries: {shards: 'max(kontiki_cluster_shards_at_risk{@})'}
    red: 1
    runbook: missing-replicas
  - title: Fullest disk
    kind: stat
    unit: percentunit
    about: Used space of the fullest disk. Good is below 85%. Delete data or enlarge the disk.
    queries: {used: 'max(1 - kontiki_storage_free_bytes{@} / kontiki_storage_total_bytes{@})'}
    red: 0.85
    runbook: disk-space
  - title: Failing requests
    kind: stat
    unit: percentunit
    about: Requests that failed through no fault of the client. Good is below 1%. See the dashboard Clients.
    queries:
      failing: >-
        (sum(rate(kontiki_broker_requests_total{@, outcome=~"unavailable|unknown|internal"}[@])) or vector(0))
        / sum(rate(kontiki_broker_requests_total{@}[@]))
    red: 0.05
    runbook: failing-requests
  - title: Alerts
    kind: table
    unit: none
    empty: None
    about: Alerts that fire now, if this Prometheus has the rules. Good is none. Each has a runbook.
    queries:
      "": 'sum by (alertname, severity) (ALERTS{alertname=~"Kontiki.+", alertstate="firing", namespace=~"$namespace"})'
  - title: Requests
    unit: reqps
    about: Answered requests of clients, by outcome. Good is mostly ok. docs/errors.md explains the others.
    queries: {"{{outcome}}": 'sum by (outcome) (rate(kontiki_broker_requests_total{@}[@]))'}
  - title: Time to write records
    unit: s
    about: From a produce request to its answer. Good is some milliseconds. If it rises, look at Raft and storage.
    queries:
      half of them: 'histogram_quantile(0.5, sum by (le) (rate(kontiki_broker_produce_seconds_bucket{@}[@])))'
      99 of 100: 'histogram_quantile(0.99, sum by (le) (rate(kontiki_broker_produce_seconds_bucket{@}[@])))'
    red: 0.25
    runbook: slow-writes
  - title: Records of topics
    unit: recps
    about: Records written to topics and read from them. A sudden zero means that a program has stopped.
    queries:
      written: 'sum(rate(kontiki_broker_produced_records_total{@}[@]))'
      read: 'sum(rate(kontiki_topic_fetched_records_total{@}[@]))'
  - title: Messages of queues
    unit: mps
    about: Good is when as many are acknowledged as are sent. Otherwise the queues grow, or messages come again.
    queries:
      sent: 'sum(rate(kontiki_broker_queue_sent_total{@}[@]))'
      delivered: 'sum(rate(kontiki_broker_queue_delivered_total{@}[@]))'
      acknowledged: 'sum(rate(kontiki_broker_queue_acknowledged_total{@}[@]))'
  - title: Messages in queues
    unit: short
    about: In the longest queues. Good is a number that doesn't grow. Otherwise start more consumers.
    queries:
      available: 'sum(kontiki_broker_queue_available{@})'
      with consumers: 'sum(kontiki_broker_queue_leased{@})'
      scheduled: 'sum(kontiki_broker_queue_scheduled{@})'
    runbook: waiting-messages
  - title: Oldest messages
    unit: s
    about: Queues with the oldest messages. Good is what your application can wait for. Look at their consumers.
    queries: {"{{queue}}": 'topk(5, max by (queue) (kontiki_broker_queue_oldest_seconds{@}))'}
    red: 3600
    runbook: waiting-messages
  - title: Dead letters
    unit: mps
    empty: None
    about: Messages that were moved to dead-letter queues, by the queue that they come from. Good is 0.
    queries: {"{{queue}}": 'topk(5, sum by (queue) (rate(kontiki_broker_queue_dead_letters_total{@}[@])))'}
    runbook: dead-letters
  - title: Subscriptions behind
    unit: s
    about: Age of the oldest record that a durable subscription hasn't acknowledged. Good is seconds.
    queries:
      "{{subscription}}": 'topk(5, max by (subscription) (kontiki_broker_subscription_behind_seconds{@}))'
    red: 3600
    runbook: consumers-behind
  - title: Processor time
    unit: short
    about: Processors that each node uses. Good is below what it has. Otherwise add nodes or processors.
    queries: {"{{instance}}": 'rate(kontiki_process_cpu_seconds_total{@}[@])'}
  - title: Memory
    unit: bytes
    about: Resident memory of each node. Good is a flat line below its limit.
    queries: {"{{instance}}": 'kontiki_process_resident_bytes{@}'}
  - title: Free disk space
    unit: bytes
    about: On the disk of the data directory. Below 512 MiB, a node takes no new records.
    queries: {"{{instance}}": 'kontiki_storage_free_bytes{@}'}
    runbook: disk-space
