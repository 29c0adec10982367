title: Raft and storage
about: Replica health, replication latency and disk performance.
panels:
  - row: Shards
  - title: Without leader
    kind: stat
    unit: short
    about: Shards that have no leader and cannot be read or written. Should be 0. Start the nodes that are down.
    queries:
      shards: 'sum(min by (job, namespace, service) (kontiki_cluster_shards_without_leader{@} and kontiki_cluster_shards{@} > 0))'
    red: 1
    runbook: shards-without-leader
  - title: Without quorum
    kind: stat
    unit: short
    about: Shards that cannot elect a leader because too few of their nodes are reachable. Should be 0.
    queries:
      shards: 'sum(min by (job, namespace, service) (kontiki_cluster_shards_without_quorum{@} and kontiki_cluster_shards{@} > 0))'
    red: 1
    runbook: shards-without-leader
  - title: Under-replicated
    kind: stat
    unit: short
    about: Shards with missing or lagging replicas. Should be 0, except for a few minutes after a restart.
    queries: {shards: 'max(kontiki_cluster_shards_under_replicated{@} and kontiki_cluster_shards{@} > 0)'}
    red: 1
    runbook: missing-replicas
  - title: Failed replicas
    kind: stat
    unit: short
    about: Replicas with corrupt data, which are rebuilt from the other nodes. Should be 0; otherwise check the disk.
    queries: {replicas: 'sum(kontiki_raft_failed_replicas{@})'}
    red: 1
    runbook: missing-replicas
  - title: Moving
    kind: stat
    unit: short
    about: Shards being moved to other nodes by the autopilot or an operator. Returns to 0 unless a move is blocked.
    queries: {shards: 'max(kontiki_cluster_shards_moving{@} and kontiki_cluster_shards{@} > 0)'}
  - title: Shards
    kind: stat
    unit: short
    about: Number of shards (Raft groups), including the catalog. The number never decreases.
    queries: {shards: 'max(kontiki_cluster_shards{@} > 0)'}
  - row: Replication
  - title: Replication latency
    unit: s
    about: Time until an entry is stored by a quorum and applied, normally a few milliseconds.
    queries:
      p50: 'histogram_quantile(0.5, sum by (le) (rate(kontiki_raft_replicate_seconds_bucket{@}[@])))'
      p99: 'histogram_quantile(0.99, sum by (le) (rate(kontiki_raft_replicate_seconds_bucket{@}[@])))'
    red: 0.25
    runbook: slow-writes
  - title: Replication lag
    unit: short
    about: >-
      Log entries by which the slowest replica of each shard trails its leader. Should be close to 0. If the
      lag grows, a node is too slow.
    queries: {"shard {{shard}}": 'topk(10, max by (shard) (kontiki_shard_behind_entries{@}))'}
    runbook: missing-replicas
  - title: Pending commands
    unit: bytes
    about: >-
      Bytes of Raft commands that are queued or being replicated. If the value stays high, the disks or the
      network are too slow.
    queries: {"{{instance}}": 'kontiki_raft_waiting_bytes{@}'}
    runbook: slow-writes
  - row: Disks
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
  - title: Free disk space
    unit: bytes
    about: Free space on the disk that contains the data directory. Below 512 MiB, a node rejects new records.
    queries: {"{{instance}}": 'kontiki_storage_free_bytes{@}'}
    runbook: disk-space
  - title: Stored data
    unit: bytes
    about: >-
      Bytes on disk across all nodes. Payloads are records and messages; rows are all other data, stored in
      RocksDB.
    queries:
      payloads: 'sum(kontiki_storage_segments_disk_bytes{@})'
      rows: 'sum(kontiki_storage_rows_disk_bytes{@})'
    runbook: disk-space
  - title: Disk write throughput
    unit: binBps
    about: >-
      Bytes written across all nodes. Writes slow down as this approaches the disks' bandwidth. Compaction I/O
      follows the load with a delay.
    queries:
      payloads: 'sum(rate(kontiki_storage_segments_appended_bytes_total{@}[@]))'
      row WAL: 'sum(rate(kontiki_storage_rows_wal_bytes_total{@}[@]))'
      row compaction: 'sum(rate(kontiki_storage_rows_compaction_bytes_total{@}[@]))'
      payload compaction: 'sum(rate(kontiki_raft_compacted_bytes_total{@}[@]))'
    runbook: slow-writes
  - title: Syncs
    unit: ops
    about: >-
      Disk syncs per second on each node. Under load, syncs run back to back, so the rate reflects the speed
      of the disk.
    queries:
      "{{instance}}": >-
        rate(kontiki_storage_rows_syncs_total{@}[@]) + rate(kontiki_storage_segments_syncs_total{@}[@])
  - title: Operations per sync
    unit: short
    about: Average number of log operations that share one disk sync. It is expected to rise with load.
    queries:
      "{{instance}}": >-
        rate(kontiki_raft_commit_operations_sum{@}[@]) / rate(kontiki_raft_commit_operations_count{@}[@])
  - title: Storage memory
    unit: bytes
    about: Memory used by the storage layer across all nodes. It has its own limits, so usage levels off.
    queries:
      recent log entries: 'sum(kontiki_raft_tail_bytes{@})'
      row memtables: 'sum(kontiki_storage_rows_memory_bytes{@})'
      row block cache: 'sum(kontiki_storage_rows_cache_bytes{@})'
  - row: Leaders and moves
  - title: Leaders
    unit: short
    about: Shards led by each node. If they are unevenly distributed, run `kontiki cluster rebalance`.
    queries: {"{{instance}}": 'kontiki_raft_leaders{@}'}
  - title: Elections
    unit: short
    about: Elections won by each node per interval, including leadership transfers. Should be 0, except during restarts.
    queries: {"{{instance}}": 'increase(kontiki_raft_elections_won_total{@}[@])'}
    runbook: unstable-leaders
  - title: Replica moves
    unit: short
    about: >-
      Shards being moved, and necessary moves that may wait until an operator acts. Blocked moves should be 0;
      `kontiki cluster autopilot` shows what they wait for.
    queries:
      moving: 'max(kontiki_cluster_shards_moving{@} and kontiki_cluster_shards{@} > 0)'
      blocked: 'max(kontiki_cluster_moves_blocked{@} and kontiki_cluster_shards{@} > 0)'
    runbook: missing-replicas
  - title: Autopilot mode
    unit: short
    about: >-
      0 is off, 1 is repair, and 2 is balance. At 0, the replicas of a node that stays down are not replaced.
      Below 2, new nodes are not filled. Set it with `kontiki cluster autopilot`.
    queries:
      "0 off, 1 repair, 2 balance": 'min(kontiki_cluster_autopilot_mode{@} and kontiki_cluster_shards{@} > 0)'
  - title: Clock offset
    unit: s
    about: >-
      Time by which each node's clock is ahead of cluster time. Should be less than 1 second. Run an NTP
      service on every node.
    queries: {"{{instance}}": 'kontiki_raft_clock_offset_seconds{@}'}
    runbook: clock
