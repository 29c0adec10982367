# Alerting rules. Each alert has a runbook in docs/runbooks and a test in deploy/prometheus/tests.
# The runbooks have no public address, so the annotation `runbook_url` exists only if the Helm chart
# is given one; see docs/runbooks/README.md.
#
# Severity: `critical` - clients are affected, or will be within hours; `warning` - investigate
# within a day; `info` - not urgent.
#
# A rolling restart fires no alert: each node is down for less than 5 minutes, and restarting seven
# nodes takes less than 15 minutes.
#
# Each node reports its own view of the cluster. `min` requires all nodes to agree, so that one
# isolated node does not fire alerts about the others. `without (instance, pod)` keeps the labels
# that distinguish clusters. The Helm chart limits its copy of each rule to one release, by adding
# `namespace` and `service` to every selector of `up` or a `kontiki_` metric.
#
# An alert cannot fire while its metrics are missing, so missing metrics fire an alert of their own:
# KontikiDown for a whole cluster, and KontikiNodeDown or KontikiNodeNotReady for one node.
groups:
  - name: kontiki-cluster
    rules:
      # Service discovery removes the targets of deleted pods. `absent` notices that only if no other
      # cluster is scraped, so a cluster is also expected for a day after its last scrape.
      #
      # A cluster whose labels have changed is not missing. It is recognized by a target with the
      # same pod name, or with the same address if it has no pod. Clusters can share those, so the
      # number of such targets must not have dropped. Ten minutes exceed the time for which
      # Prometheus returns both the old and the new series. Only the targets of a cluster's last ten
      # minutes count, because earlier ones may have moved to another cluster.
      - alert: KontikiDown
        expr: |
          sum without (instance, pod) (up{job="kontiki"}) == 0
            or (
              group without (instance, pod) (last_over_time(up{job="kontiki"}[1d]))
                unless group without (instance, pod) (
                  up{job="kontiki"}
                    or (
                      max_over_time(timestamp(up{job="kontiki"})[1d:5m]) + 600
                        >= ignoring (instance, pod) group_left ()
                        max without (instance, pod) (max_over_time(timestamp(up{job="kontiki"})[1d:5m]))
                    ) and (
                      last_over_time(up{job="kontiki", pod!=""}[1d]) and on (namespace, pod) (
                        count by (namespace, pod) (up{job="kontiki"}) >= max_over_time(
                          min_over_time(count by (namespace, pod) (up{job="kontiki"})[10m:1m])[1d:5m]
                        )
                      )
                      or last_over_time(up{job="kontiki", pod=""}[1d]) and on (instance) (
                        count by (instance) (up{job="kontiki"}) >= max_over_time(
                          min_over_time(count by (instance) (up{job="kontiki"})[10m:1m])[1d:5m]
                        )
                      )
                    )
                )
            )
            or (absent(up{job="kontiki"}) unless on () last_over_time(up{job="kontiki"}[1d]))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape any Kontiki node
          runbook_page: docs/runbooks/node-down.md

      # The Helm chart adds `peer_pod`, the pod of the node with the id in `node`.
      - alert: KontikiNodeDown
        expr: min without (instance, pod) (kontiki_cluster_node_unreachable_seconds) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ or $labels.peer_pod $labels.node }} is unreachable from all other nodes
          runbook_page: docs/runbooks/node-down.md

      # The value -1 marks a target without metrics that the two alerts above do not explain.
      - alert: KontikiNodeNotReady
        expr: |
          kontiki_node_ready == 0
            or (
              (0 * up{job="kontiki"} - 1 unless ignoring (job) kontiki_node_ready)
                unless ignoring (instance, pod) sum without (instance, pod) (up{job="kontiki"}) == 0
                unless ignoring (job, instance, pod, node, peer_pod)
                  min without (instance, pod) (kontiki_cluster_node_unreachable_seconds) > 0
            )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            Node {{ or $labels.pod $labels.instance }}
            {{ if lt $value 0.0 }}has no metrics in Prometheus{{ else }}is running but not ready{{ end }}
          runbook_page: docs/runbooks/node-not-ready.md

      # An election takes one or two seconds. A node that has just started may report no shards yet.
      - alert: KontikiShardsWithoutLeader
        expr: |
          min without (instance, pod) (
            kontiki_cluster_shards_without_leader and kontiki_cluster_shards > 0
          ) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} shards have no leader and cannot be read or written"
          runbook_page: docs/runbooks/shards-without-leader.md

      # A shard without a quorum does not count as at risk, but its loss must not resolve the alert.
      - alert: KontikiShardsAtRisk
        expr: |
          max without (instance, pod) (kontiki_cluster_shards_at_risk) > 0
            or min without (instance, pod) (
              kontiki_cluster_shards_without_quorum and kontiki_cluster_shards > 0
            ) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} shards have lost quorum, or will if one more node fails"
          runbook_page: docs/runbooks/missing-replicas.md

      # Replicas on unreachable nodes are covered by KontikiNodeDown.
      - alert: KontikiShardsUnderReplicated
        expr: |
          max without (instance, pod) (
            kontiki_cluster_shards_under_replicated and kontiki_cluster_nodes_unreachable == 0
          ) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} shards are under-replicated although all nodes are reachable"
          runbook_page: docs/runbooks/missing-replicas.md

      # A replica is rebuilt within seconds, but a disk that has returned corrupt data is likely to
      # do so again. `increase` misses what a starting node counts before its first scrape.
      - alert: KontikiReplicaFailed
        expr: |
          increase(kontiki_raft_damaged_replicas_total[15m]) > 0
            or increase(kontiki_storage_rows_repaired_pages_total[15m]) > 0
            or (kontiki_raft_damaged_replicas_total > 0 or kontiki_storage_rows_repaired_pages_total > 0)
              and kontiki_process_uptime_seconds < 900
            or kontiki_raft_failed_replicas > 0
            or kontiki_raft_lost_batches > 0
        labels: {severity: warning}
        annotations:
          summary: Node {{ or $labels.pod $labels.instance }} has detected corrupt data
          runbook_page: docs/runbooks/missing-replicas.md

      # A rolling restart changes each shard's leader up to three times, and the subsequent leader
      # balancing up to three more.
      - alert: KontikiLeadersUnstable
        expr: |
          sum without (instance, pod) (increase(kontiki_raft_elections_won_total[15m]))
            > 6 * max without (instance, pod) (kontiki_cluster_shards)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Shard leaders are changing frequently
          runbook_page: docs/runbooks/unstable-leaders.md

      # The threshold matches raft.clocks_apart_ms_max, above which the offset is logged.
      - alert: KontikiClockOff
        expr: abs(kontiki_raft_clock_offset_seconds) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The clock of node {{ or $labels.pod $labels.instance }} differs from cluster time by more than 1 second
          runbook_page: docs/runbooks/clock.md

      - alert: KontikiVersionsMixed
        expr: count without (version, commit) (count without (instance, pod, profile) (kontiki_build_info)) > 1
        for: 1h
        labels: {severity: info}
        annotations:
          summary: Nodes are running {{ $value }} different versions
          runbook_page: docs/runbooks/mixed-versions.md

      # Keeps firing while a replica is halted after a panic.
      - alert: KontikiPanicked
        expr: |
          increase(kontiki_process_panics_total[15m]) > 0
            or kontiki_process_panics_total > 0 and kontiki_process_uptime_seconds < 900
            or kontiki_raft_halted_replicas > 0
        labels: {severity: warning}
        annotations:
          summary: A task on node {{ or $labels.pod $labels.instance }} has panicked
          runbook_page: docs/runbooks/panic.md

  - name: kontiki-storage
    rules:
      # Topics also grow while their compaction, or the index for lookups that it waits for, fails.
      # The second window excludes a short series of failures.
      - alert: KontikiDiskLow
        expr: |
          kontiki_storage_free_bytes / kontiki_storage_total_bytes < 0.15
            or label_replace(
              increase(kontiki_broker_compaction_failures_total[30m]) > 0
                and increase(kontiki_broker_compaction_failures_total[30m] offset 50m) > 0
              or increase(kontiki_broker_lookup_index_failures_total[30m]) > 0
                and increase(kontiki_broker_lookup_index_failures_total[30m] offset 50m) > 0,
              "cause", "compaction", "", ""
            )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if $labels.cause }}Log compaction on node {{ or $labels.pod $labels.instance }} keeps failing{{ else -}}
            Node {{ or $labels.pod $labels.instance }} has {{ $value | humanizePercentage }} free disk space left{{ end }}
          runbook_page: docs/runbooks/disk-space.md

      # Below 512 MiB of free space (raft.free_bytes_propose_min), a node rejects new records.
      - alert: KontikiDiskFullSoon
        expr: |
          predict_linear(kontiki_storage_free_bytes[6h], 4 * 3600) < 512 * 1024 * 1024
            and kontiki_storage_free_bytes / kontiki_storage_total_bytes < 0.5
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: The disk of node {{ or $labels.pod $labels.instance }} will be full within 4 hours
          runbook_page: docs/runbooks/disk-space.md

      # Replication to a quorum normally takes a few milliseconds. The alert names a node only if
      # it is overloaded or unfit, or its disk is stalled.
      - alert: KontikiWritesSlow
        expr: |
          histogram_quantile(0.99,
            sum without (instance, pod) (rate(kontiki_raft_replicate_seconds_bucket[5m]))
          ) > 0.25
            or kontiki_raft_disk_stalled == 1
            or kontiki_node_overloaded == 1
            or kontiki_node_unfit == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with or $labels.pod $labels.instance }}{{ if $labels.resource -}}
            Node {{ . }} is overloaded: {{ $labels.resource }}{{ else if $labels.problem -}}
            Node {{ . }} cannot do its work: {{ $labels.problem }}{{ else -}}
            The disk of node {{ . }} is stalled{{ end }}{{ else -}}
            p99 write latency is {{ $value | humanizeDuration }}{{ end }}
          runbook_page: docs/runbooks/slow-writes.md

      # The limit is cluster.backup_age_ms_max. The time of the last backup is 0 if there is none.
      - alert: KontikiBackupOld
        expr: |
          max without (instance, pod) (kontiki_backup_age_limit_seconds) > 0
            unless time() - max without (instance, pod) (kontiki_backup_last_seconds > 0)
              <= max without (instance, pod) (kontiki_backup_age_limit_seconds)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The cluster has no backup from the last {{ $value | humanizeDuration }}
          runbook_page: docs/runbooks/backup-old.md

  - name: kontiki-clients
    rules:
      # Clients transparently retry isolated failures, such as those during a restart.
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
          summary: "{{ $value | humanizePercentage }} of requests are failing"
          runbook_page: docs/runbooks/failing-requests.md

      # It also warns before a limit is reached. Nodes log the affected object at the same threshold.
      - alert: KontikiRequestsThrottled
        expr: |
          sum without (instance, pod, protocol, verb, outcome) (
            rate(kontiki_broker_requests_total{outcome="throttled"}[5m])
          ) / sum without (instance, pod, protocol, verb, outcome) (
            rate(kontiki_broker_requests_total[5m])
          ) > 0.05
            or max without (instance, pod) (kontiki_broker_limit_usage_ratio) >= 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if $labels.limit }}The limit {{ $labels.limit }} is {{ $value | humanizePercentage }} used{{ else -}}
            {{ $value | humanizePercentage }} of requests are being throttled{{ end }}
          runbook_page: docs/runbooks/throttled-requests.md

      # Six failures per minute is more than one user's typos. The audit log drops entries only
      # above 100 denials per second. `rate` ignores the first value of a series, so a series that
      # was missing from a scrape counts in full.
      - alert: KontikiAccessDenied
        expr: |
          sum without (instance, pod, protocol, verb, outcome) (
            kontiki_broker_requests_total{outcome="denied"} / 900
              and count_over_time(kontiki_broker_requests_total{outcome="denied"}[15m])
                < ignoring (protocol, verb, outcome) group_left () count_over_time(kontiki_node_ready[15m])
              or rate(kontiki_broker_requests_total{outcome="denied"}[15m])
          ) > 0.1
            or sum without (instance, pod, outcome) (
              rate(kontiki_access_logins_total{outcome="refused"}[15m])
            ) > 0.1
            or sum without (instance, pod) (rate(kontiki_access_audit_dropped_total[15m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Clients are repeatedly failing authentication or authorization
          runbook_page: docs/runbooks/denied-access.md

      # Producers may use up to 50% of the client memory limit, and connections 75%.
      - alert: KontikiClientMemoryShort
        expr: rate(kontiki_broker_client_memory_refused_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ or $labels.pod $labels.instance }} is rejecting clients because it is low on client memory
          runbook_page: docs/runbooks/client-memory.md

      - alert: KontikiCertificateExpiring
        expr: kontiki_tls_certificate_expires_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The certificate of node {{ or $labels.pod $labels.instance }} expires within 14 days
          runbook_page: docs/runbooks/certificate.md

      - alert: KontikiCertificateExpiresNow
        expr: kontiki_tls_certificate_expires_seconds - time() < 3 * 86400
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: The certificate of node {{ or $labels.pod $labels.instance }} expires within 3 days
          runbook_page: docs/runbooks/certificate.md

  # kontiki_broker_finding has the findings of the console and of `kontiki diagnose`. A range of three
  # minutes covers the time that a restarted node needs to find them again.
  - name: kontiki-queues
    rules:
      # Old messages are normal in dead-letter queues, which have no consumers, and in queues where
      # most messages are scheduled. The value 0 marks a finding.
      - alert: KontikiQueueOld
        expr: |
          max without (instance, pod) (
            kontiki_broker_queue_oldest_seconds > 3600
              and kontiki_broker_queue_consumers > 0
              and kontiki_broker_queue_available > kontiki_broker_queue_scheduled
          )
            or max without (instance, pod, name, kind) (label_replace(
              max_over_time(kontiki_broker_finding{kind=~"stalled|failing|poison|hung_consumer|breaker|queue_behind|full"}[3m]),
              "queue", "$1", "name", "(.+)"
            )) * 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if $value }}The oldest message in queue {{ $labels.queue }} is {{ $value | humanizeDuration }} old{{ else -}}
            The consumers of queue {{ $labels.queue }} hang, fail or fall behind{{ end }}
          runbook_page: docs/runbooks/waiting-messages.md

      # For queues that had consumers within the last day, or have the finding. Other queues, such as
      # dead-letter queues, need no consumers.
      - alert: KontikiQueueWithoutConsumers
        expr: |
          max without (instance, pod) (kontiki_broker_queue_available) > 0
            and max without (instance, pod) (kontiki_broker_queue_consumers) == 0
            and max without (instance, pod) (max_over_time(kontiki_broker_queue_consumers[1d])) > 0
            or max without (instance, pod, name, kind) (label_replace(
              max_over_time(kontiki_broker_finding{kind="no_consumer"}[3m]),
              "queue", "$1", "name", "(.+)"
            ))
        for: 15m
        labels: {severity: info}
        annotations:
          summary: Queue {{ $labels.queue }} has messages but no longer has consumers
          runbook_page: docs/runbooks/waiting-messages.md

      # Fires only if dead-lettering continues or is blocked for more than 15 minutes, not for a single message.
      # Dropped messages are lost, so any drop fires it, with the label kind="dropping". So do records that a reader
      # has missed, with the kind of their finding. A series that was missing from a scrape counts in full, if the
      # node's total has grown by as much.
      - alert: KontikiDeadLetters
        expr: |
          sum without (instance, pod) (
            kontiki_broker_queue_dead_letters_total
              <= ignoring (queue) group_left () increase(kontiki_broker_queue_dead_lettered_total[15m])
              and count_over_time(kontiki_broker_queue_dead_letters_total[15m])
                < ignoring (queue) group_left () count_over_time(kontiki_broker_queue_dead_lettered_total[15m])
              or increase(kontiki_broker_queue_dead_letters_total[15m])
          ) > 0
            or max without (instance, pod) (kontiki_broker_queue_parked) > 0
            or max without (instance, pod, name, kind) (label_replace(
              max_over_time(kontiki_broker_finding{kind=~"stuck|kept"}[3m]),
              "queue", "$1", "name", "(.+)"
            ))
            or max without (instance, pod, name) (label_replace(
              max_over_time(kontiki_broker_finding{kind="dropping"}[30m]),
              "queue", "$1", "name", "(.+)"
            ))
            or max without (instance, pod) (max_over_time(
              kontiki_broker_finding{kind=~"group_missed|subscription_missed|subscription_filter|binding_filter|policy_denied|overtaken"}[30m]
            ))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if $labels.name }}{{ $value }} records of {{ $labels.name }} have not reached a reader: {{ $labels.kind }}{{ else if $labels.kind -}}
            Queue {{ $labels.queue }} has dropped {{ $value }} messages{{ else -}}
            Messages in queue {{ $labels.queue }} are being dead-lettered continuously, or wait for their target{{ end }}
          runbook_page: docs/runbooks/dead-letters.md

      - alert: KontikiConsumersBehind
        expr: |
          max without (instance, pod) (kontiki_broker_subscription_behind_seconds) > 3600
            or max without (instance, pod) (kontiki_broker_group_behind_seconds) > 3600
            or max without (instance, pod, name, kind) (label_replace(
              max_over_time(kontiki_broker_finding{kind=~"group_stopped|group_stalled|group_behind"}[3m]),
              "group", "$1", "name", "(.+)"
            )) * 0
            or max without (instance, pod, name, kind) (label_replace(
              max_over_time(kontiki_broker_finding{kind="subscription"}[3m]),
              "subscription", "$1", "name", "(.+)"
            )) * 0
            or min without (instance, pod) (
              (kontiki_link_behind_seconds > bool kontiki_link_behind_limit_seconds) + kontiki_link_problems
            ) > 0
            or min without (instance, pod) (kontiki_standby_behind_seconds - kontiki_standby_behind_limit_seconds) > 0
            or max without (instance, pod) (up{job="kontiki-link"}) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if or $labels.subscription $labels.group -}}
            {{ with $labels.subscription }}Subscription {{ . }}{{ else }}Group {{ $labels.group }}{{ end }}
            is {{ with $value }}{{ . | humanizeDuration }} {{ end }}behind
            {{- else }}{{ with $labels.link }}Link {{ . }}{{ else }}A link{{ end }} is behind, failing or stopped{{ end }}
          runbook_page: docs/runbooks/consumers-behind.md

      # The threshold is the default of broker.transactions.timeout_ms_max. An older transaction is
      # prepared, or cannot finish.
      - alert: KontikiTransactionOld
        expr: max without (instance, pod) (kontiki_broker_transaction_oldest_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The oldest unfinished transaction is {{ $value | humanizeDuration }} old
          runbook_page: docs/runbooks/old-transactions.md
