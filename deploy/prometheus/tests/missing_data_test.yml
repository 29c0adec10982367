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
            exp_annotations:
              summary: Prometheus cannot scrape any Kontiki node
              runbook_url: docs/runbooks/node-down.md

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
              runbook_url: docs/runbooks/node-not-ready.md
          - exp_labels: {severity: warning, job: kontiki, instance: c}
            exp_annotations:
              summary: Node c has no metrics in Prometheus
              runbook_url: docs/runbooks/node-not-ready.md
