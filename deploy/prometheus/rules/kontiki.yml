# Alerts. Each has a page in docs/runbooks and a test in deploy/prometheus/tests.
#
# severity: `critical` - clients are affected, or will be within hours; `warning` - within a day;
# `info` - when there is time.
#
# A rolling restart fires nothing: each node is away for less than 5 minutes, and the whole restart of
# seven nodes takes less than 15.
#
# Each node reports the cluster as it sees it. `min` asks whether all nodes agree, so that a single node
# that is cut off doesn't alarm for the others. `without (instance, pod)` keeps the labels that tell
# clusters apart.
groups:
  - name: kontiki-cluster
    rules:
      - alert: KontikiDown
        expr: sum without (instance, pod) (up{job="kontiki"}) == 0 or absent(up{job="kontiki"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No node of Kontiki answers Prometheus
          runbook_url: docs/runbooks/node-down.md

      - alert: KontikiNodeDown
        expr: min without (instance, pod) (kontiki_cluster_node_unreachable_seconds) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No other node can reach node {{ $labels.node }}
          runbook_url: docs/runbooks/node-down.md

      - alert: KontikiNodeNotReady
        expr: kontiki_node_ready == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Node {{ or $labels.pod $labels.instance }} runs, but isn't ready
          runbook_url: docs/runbooks/node-not-ready.md

      # An election takes a second or two. A node that has just started may not know any shards yet.
      - alert: KontikiShardsWithoutLeader
        expr: |
          min without (instance, pod) (
            kontiki_cluster_shards_without_leader and kontiki_cluster_shards > 0
          ) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} shards have no leader: their data can't be read or written"
          runbook_url: docs/runbooks/shards-without-leader.md

      - alert: KontikiShardsAtRisk
        expr: max without (instance, pod) (kontiki_cluster_shards_at_risk) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} shards stop if one more node fails"
          runbook_url: docs/runbooks/missing-replicas.md

      # KontikiNodeDown speaks for replicas on nodes that are away.
      - alert: KontikiShardsUnderReplicated
        expr: |
          max without (instance, pod) (
            kontiki_cluster_shards_under_replicated and kontiki_cluster_nodes_unreachable == 0
          ) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} shards lack replicas that are caught up, though all nodes are there"
          runbook_url: docs/runbooks/missing-replicas.md

      # A replica is rebuilt within seconds, but a disk that returns wrong data once does so again.
      - alert: KontikiReplicaFailed
        expr: increase(kontiki_raft_damaged_replicas_total[15m]) > 0 or kontiki_raft_failed_replicas > 0
        labels: {severity: warning}
        annotations:
          summary: Node {{ or $labels.pod $labels.instance }} has found damaged data
          runbook_url: docs/runbooks/missing-replicas.md

      # A rolling restart moves each shard up to three times, and the balancing after it as often.
      - alert: KontikiLeadersUnstable
        expr: |
          sum without (instance, pod) (increase(kontiki_raft_elections_won_total[15m]))
            > 6 * max without (instance, pod) (kontiki_cluster_shards)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Shards change their leaders again and again
          runbook_url: docs/runbooks/unstable-leaders.md

      # As raft.clocks_apart_ms_max, from which the log names the node.
      - alert: KontikiClockOff
        expr: abs(kontiki_raft_clock_offset_seconds) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The clock of node {{ or $labels.pod $labels.instance }} is wrong
          runbook_url: docs/runbooks/clock.md

      - alert: KontikiVersionsMixed
        expr: count without (version) (count without (instance, pod, profile) (kontiki_build_info)) > 1
        for: 1h
        labels: {severity: info}
        annotations:
          summary: Nodes run {{ $value }} different releases
          runbook_url: docs/runbooks/mixed-versions.md

      - alert: KontikiPanicked
        expr: increase(kontiki_process_panics_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A task of node {{ or $labels.pod $labels.instance }} has panicked
          runbook_url: docs/runbooks/panic.md

  - name: kontiki-storage
    rules:
      - alert: KontikiDiskLow
        expr: kontiki_storage_free_bytes / kontiki_storage_total_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ or $labels.pod $labels.instance }} has {{ $value | humanizePercentage }} of its disk left
          runbook_url: docs/runbooks/disk-space.md

      # Below 512 MiB (raft.free_bytes_propose_min), a node takes no new records.
      - alert: KontikiDiskFullSoon
        expr: |
          predict_linear(kontiki_storage_free_bytes[6h], 4 * 3600) < 512 * 1024 * 1024
            and kontiki_storage_free_bytes / kontiki_storage_total_bytes < 0.5
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: The disk of node {{ or $labels.pod $labels.instance }} will be full within 4 hours
          runbook_url: docs/runbooks/disk-space.md

      # A quorum on ordinary disks takes some milliseconds. Only a stalled disk names a node.
      - alert: KontikiWritesSlow
        expr: |
          histogram_quantile(0.99,
            sum without (instance, pod) (rate(kontiki_raft_replicate_seconds_bucket[5m]))
          ) > 0.25
            or kontiki_raft_disk_stalled == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with or $labels.pod $labels.instance }}The disk of node {{ . }} is stalled{{ else -}}
            One write in a hundred takes longer than {{ $value | humanizeDuration }}{{ end }}
          runbook_url: docs/runbooks/slow-writes.md

  - name: kontiki-clients
    rules:
      # Clients repeat single failures, such as those of a restart, without anybody noticing.
      - alert: KontikiRequestsFailing
        expr: |
          sum without (instance, pod, protocol, verb, outcome) (
            rate(kontiki_broker_requests_total{outcome=~"unavailable|unknown|internal"}[5m])
          ) / sum without (instance, pod, protocol, verb, outcome) (
            rate(kontiki_broker_requests_total[5m])
          ) > 0.05
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of all requests fail"
          runbook_url: docs/runbooks/failing-requests.md

      - alert: KontikiRequestsThrottled
        expr: |
          sum without (instance, pod, protocol, verb, outcome) (
            rate(kontiki_broker_requests_total{outcome="throttled"}[5m])
          ) / sum without (instance, pod, protocol, verb, outcome) (
            rate(kontiki_broker_requests_total[5m])
          ) > 0.05
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of all requests are refused because of a limit"
          runbook_url: docs/runbooks/throttled-requests.md

      # Six a minute are more than one person's typing errors. Entries are missing in the audit log only
      # after more than 100 refusals in a second.
      - alert: KontikiAccessDenied
        expr: |
          sum without (instance, pod, protocol, verb, outcome) (
            rate(kontiki_broker_requests_total{outcome="denied"}[15m])
          ) > 0.1
            or sum without (instance, pod, outcome) (
              rate(kontiki_access_logins_total{outcome="refused"}[15m])
            ) > 0.1
            or sum without (instance, pod) (rate(kontiki_access_audit_dropped_total[15m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Clients keep trying what they may not do
          runbook_url: docs/runbooks/denied-access.md

      # Producers are refused from half of the memory on, new connections from three quarters.
      - alert: KontikiClientMemoryShort
        expr: rate(kontiki_broker_client_memory_refused_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ or $labels.pod $labels.instance }} refuses clients, because memory is short
          runbook_url: docs/runbooks/client-memory.md

      - alert: KontikiCertificateExpiring
        expr: kontiki_tls_certificate_expires_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The certificate of node {{ or $labels.pod $labels.instance }} expires within 14 days
          runbook_url: docs/runbooks/certificate.md

      - alert: KontikiCertificateExpiresNow
        expr: kontiki_tls_certificate_expires_seconds - time() < 3 * 86400
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: The certificate of node {{ or $labels.pod $labels.instance }} expires within 3 days
          runbook_url: docs/runbooks/certificate.md

  - name: kontiki-queues
    rules:
      # Old messages are normal in dead-letter queues, which have no consumers, and where most messages
      # are delayed.
      - alert: KontikiQueueOld
        expr: |
          max without (instance, pod) (
            kontiki_broker_queue_oldest_seconds > 3600
              and kontiki_broker_queue_consumers > 0
              and kontiki_broker_queue_available > kontiki_broker_queue_scheduled
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Messages in queue {{ $labels.queue }} wait for {{ $value | humanizeDuration }}
          runbook_url: docs/runbooks/waiting-messages.md

      # A queue that had consumers within the last day. Others, such as dead-letter queues, need none.
      - alert: KontikiQueueWithoutConsumers
        expr: |
          max without (instance, pod) (kontiki_broker_queue_available) > 0
            and max without (instance, pod) (kontiki_broker_queue_consumers) == 0
            and max without (instance, pod) (max_over_time(kontiki_broker_queue_consumers[1d])) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: Queue {{ $labels.queue }} has messages, and no consumers any more
          runbook_url: docs/runbooks/waiting-messages.md

      # For longer than 15 minutes: not for a single message.
      - alert: KontikiDeadLetters
        expr: sum without (instance, pod) (increase(kontiki_broker_queue_dead_letters_total[15m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Messages of queue {{ $labels.queue }} keep failing and become dead letters
          runbook_url: docs/runbooks/dead-letters.md

      - alert: KontikiConsumersBehind
        expr: |
          max without (instance, pod) (kontiki_broker_subscription_behind_seconds) > 3600
            or max without (instance, pod) (kontiki_broker_group_behind_seconds) > 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with $labels.subscription }}Subscription {{ . }}{{ else }}Group {{ $labels.group }}{{ end }}
            is {{ $value | humanizeDuration }} behind
          runbook_url: docs/runbooks/consumers-behind.md
