title: Nodes
about: Status and resource usage per node. Select one node at the top, or compare several.
panels:
  - row: Status
  - title: Up
    unit: bool_yes_no
    about: Whether Prometheus can scrape the node. If not, the node is down or its HTTP port is unreachable.
    # A job with another name may include the targets of other programs.
    queries:
      "{{instance}}": 'up{@, job=~".*kontiki.*", job!~".*-link"} or (up{@} and kontiki_node_ready{@})'
    runbook: node-down
  - title: Ready
    unit: bool_yes_no
    about: >-
      Whether the node is serving clients. A node may be unready for a minute after it starts. /readyz reports
      the reason.
    queries: {"{{instance}}": 'kontiki_node_ready{@}'}
    runbook: node-not-ready
  - title: Unreachable nodes
    unit: s
    about: Time for which a node has been unreachable from the selected nodes. Should be 0.
    queries:
      "{{peer_pod}} node {{node}}": >-
        min by (job, namespace, service, node, peer_pod) (kontiki_cluster_node_unreachable_seconds{@})
    red: 300
    runbook: node-down
  - title: Overloaded
    unit: short
    about: 1 while a node is short of CPU, network bandwidth, or disk capacity for syncs or reads. Should be 0.
    queries: {"{{instance}} {{resource}}": 'kontiki_node_overloaded{@}'}
    runbook: slow-writes
  - title: Panics
    unit: short
    about: Tasks that have panicked since the node started. Should be 0. Every panic is a bug in Kontiki.
    queries: {"{{instance}}": 'kontiki_process_panics_total{@}'}
    red: 1
    runbook: panic
  - title: Versions
    unit: short
    about: Number of nodes running each version. There should be only one version, except during an upgrade.
    queries: {"{{version}} {{commit}}": 'count by (version, commit) (kontiki_build_info{@})'}
    runbook: mixed-versions
  - row: Resources
  - title: CPU usage
    unit: short
    about: CPU cores used by each node. If usage approaches the available cores, add nodes or CPUs.
    queries: {"{{instance}}": 'rate(kontiki_process_cpu_seconds_total{@}[@])'}
  - title: Memory
    unit: bytes
    about: Resident memory of each node. Should be stable and below the node's memory limit.
    queries: {"{{instance}}": 'kontiki_process_resident_bytes{@}'}
  - title: Disk usage
    unit: percentunit
    about: Used share of the disk that contains the data directory. Should be below 85%.
    queries: {"{{instance}}": '1 - kontiki_storage_free_bytes{@} / kontiki_storage_total_bytes{@}'}
    red: 0.85
    runbook: disk-space
  - title: Disk sync latency (p99)
    unit: s
    about: >-
      99th percentile of the time to write and sync a group commit. A node that is slower than the others has
      a slow disk.
    queries:
      "{{instance}}": >-
        histogram_quantile(0.99, sum by (le, instance) (rate(kontiki_raft_commit_seconds_bucket{@}[@])))
    red: 0.25
    runbook: slow-writes
  - title: Open files
    unit: percentunit
    about: Open files as a share of the limit. Should be below 80%; otherwise raise the limit (ulimit -n, LimitNOFILE).
    queries: {"{{instance}}": 'kontiki_process_open_files{@} / kontiki_process_open_files_limit{@}'}
    red: 0.8
  - title: Threads
    unit: short
    about: Threads per node. Should be stable. server.worker_threads sets the number of threads that serve clients.
    queries: {"{{instance}}": 'kontiki_process_threads{@}'}
  - row: Load and clocks
  - title: Requests
    unit: reqps
    about: >-
      Request rate per node. Should be balanced. If one node receives most requests, configure clients with
      the addresses of all nodes.
    queries: {"{{instance}}": 'sum by (instance) (@rate(kontiki_broker_requests_total{@}))'}
  - title: Connections
    unit: short
    about: Open client, peer and HTTP connections per node.
    queries: {"{{instance}}": 'sum by (instance) (kontiki_connections{@})'}
  - title: Replicas
    unit: short
    about: Replicas per node. If they are unevenly distributed, run `kontiki cluster rebalance`.
    queries: {"{{instance}}": 'kontiki_raft_replicas{@}'}
  - title: Clock offset
    unit: s
    about: Time by which the node's clock is ahead of cluster time. Should be less than 1 second.
    queries: {"{{instance}}": 'kontiki_raft_clock_offset_seconds{@}'}
    runbook: clock
