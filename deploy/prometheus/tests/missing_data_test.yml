# promtool test rules deploy/prometheus/tests/missing_data_test.yml
#
# Missing metrics must fire an alert.
rule_files: [../rules/kontiki.yml]
evaluation_interval: 1m
tests:
  # The targets of one cluster disappear while another cluster is scraped.
  - interval: 1m
    input_series:
      - {series: 'up{job="kontiki", namespace="bad", instance="a"}', values: 1x9 stale}
      - {series: 'up{job="kontiki", namespace="good", instance="a"}', values: 1x9 stale}
      - {series: 'up{job="kontiki", namespace="good", instance="b"}', values: _x10 1x120}
    alert_rule_test:
      - {eval_time: 14m, alertname: KontikiDown, exp_alerts: []}
      - eval_time: 2h
        alertname: KontikiDown
        exp_alerts:
          - exp_labels: {severity: critical, job: kontiki, namespace: bad}
            exp_annotations: &down
              summary: Prometheus cannot scrape any Kontiki node
              runbook_page: docs/runbooks/node-down.md

  # The labels of running clusters change.
  - interval: 1m
    input_series:
      # A label is added. After a restart of Prometheus, the old series has no staleness marker.
      - {series: 'up{job="kontiki", instance="a"}', values: 1x29}
      - {series: 'up{job="kontiki", instance="a", namespace="added"}', values: _x30 1x90}
      # A change is reverted.
      - {series: 'up{job="kontiki", instance="b", team="x"}', values: 1x29 stale _x29 1x60}
      - {series: 'up{job="kontiki", instance="b", team="y"}', values: _x30 1x29 stale}
      # A slow rolling restart changes a label and the addresses, and the cluster shrinks.
      - {series: 'up{job="kontiki", namespace="n", pod="k-0", instance="c", v="1"}', values: 1x49 stale}
      - {series: 'up{job="kontiki", namespace="n", pod="k-1", instance="d", v="1"}', values: 1x29 stale}
      - {series: 'up{job="kontiki", namespace="n", pod="k-2", instance="e", v="1"}', values: 1x19 stale}
      - {series: 'up{job="kontiki", namespace="n", pod="k-0", instance="f", v="2"}', values: _x52 1x68}
      - {series: 'up{job="kontiki", namespace="n", pod="k-1", instance="g", v="2"}', values: _x32 1x88}
    alert_rule_test:
      - {eval_time: 45m, alertname: KontikiDown, exp_alerts: []}
      - {eval_time: 58m, alertname: KontikiDown, exp_alerts: []}
      - {eval_time: 2h, alertname: KontikiDown, exp_alerts: []}

  # Failures that resemble a change of labels.
  - interval: 1m
    input_series:
      # Another cluster has the same pod names, or the same addresses.
      - {series: 'up{job="kontiki", site="bad", namespace="n", pod="k-0"}', values: 1x29 stale}
      - {series: 'up{job="kontiki", site="good", namespace="n", pod="k-0"}', values: 1x120}
      - {series: 'up{job="kontiki", site="bad", instance="a"}', values: 1x29 stale}
      - {series: 'up{job="kontiki", site="good", instance="a"}', values: 1x120}
      # A pod of a new cluster gets the address of a deleted pod.
      - {series: 'up{job="kontiki", namespace="bad", pod="k-0", instance="b"}', values: 1x29 stale}
      - {series: 'up{job="kontiki", namespace="good", pod="k-0", instance="b"}', values: _x30 1x90}
      # Another cluster took over an address or a pod name long before the failure.
      - {series: 'up{job="kontiki", zone="bad", instance="d"}', values: 1x4 stale}
      - {series: 'up{job="kontiki", zone="bad", instance="e"}', values: 1x29 stale}
      - {series: 'up{job="kontiki", zone="good", instance="d"}', values: _x5 1x115}
      - {series: 'up{job="kontiki", zone="bad", namespace="m", pod="k-1"}', values: 1x4 stale}
      - {series: 'up{job="kontiki", zone="bad", namespace="m", pod="k-0"}', values: 1x29 stale}
      - {series: 'up{job="kontiki", zone="good", namespace="m", pod="k-1"}', values: _x5 1x115}
      # The target cannot be scraped with its new labels.
      - {series: 'up{job="kontiki", team="old", instance="c"}', values: 1x29 stale}
      - {series: 'up{job="kontiki", team="new", instance="c"}', values: _x30 0x90}
    alert_rule_test:
      - eval_time: 35m
        alertname: KontikiDown
        exp_alerts: &failed
          - {exp_labels: {severity: critical, job: kontiki, site: bad, namespace: n}, exp_annotations: *down}
          - {exp_labels: {severity: critical, job: kontiki, site: bad}, exp_annotations: *down}
          - {exp_labels: {severity: critical, job: kontiki, namespace: bad}, exp_annotations: *down}
          - {exp_labels: {severity: critical, job: kontiki, zone: bad}, exp_annotations: *down}
          - {exp_labels: {severity: critical, job: kontiki, zone: bad, namespace: m}, exp_annotations: *down}
          - {exp_labels: {severity: critical, job: kontiki, team: new}, exp_annotations: *down}
      - {eval_time: 2h, alertname: KontikiDown, exp_alerts: *failed}

  # Node b cannot be scraped and node c returns no metrics, although the cluster is healthy. Other
  # alerts cover the namespaces `one-down` and `all-down`.
  - interval: 1m
    input_series:
      - {series: 'up{job="kontiki", instance="a"}', values: 1x20}
      - {series: 'kontiki_node_ready{job="kontiki", instance="a"}', values: 1x20}
      - {series: 'up{job="kontiki", instance="b"}', values: 0x20}
      - {series: 'up{job="kontiki", instance="c"}', values: 1x20}
      - {series: 'up{job="kontiki", namespace="all-down", instance="a"}', values: 0x20}
      - {series: 'up{job="kontiki", namespace="one-down", instance="a"}', values: 1x20}
      - {series: 'up{job="kontiki", namespace="one-down", instance="b"}', values: 0x20}
      - {series: 'kontiki_node_ready{job="kontiki", namespace="one-down", instance="a"}', values: 1x20}
      - series: 'kontiki_cluster_node_unreachable_seconds{job="kontiki", namespace="one-down", instance="a", node="2"}'
        values: 1+60x20
    alert_rule_test:
      - {eval_time: 14m, alertname: KontikiNodeNotReady, exp_alerts: []}
      - eval_time: 15m
        alertname: KontikiNodeNotReady
        exp_alerts:
          - exp_labels: {severity: warning, job: kontiki, instance: b}
            exp_annotations:
              summary: Node b has no metrics in Prometheus
              runbook_page: docs/runbooks/node-not-ready.md
          - exp_labels: {severity: warning, job: kontiki, instance: c}
            exp_annotations:
              summary: Node c has no metrics in Prometheus
              runbook_page: docs/runbooks/node-not-ready.md
