# The alerts on the broker's findings.
rule_files: [../rules/kontiki.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      # The kind of a finding and the node that reports it can change, with a gap.
      - {series: 'kontiki_broker_finding{instance="a", kind="stalled", name="jobs"}', values: 9x9 stale}
      - {series: 'kontiki_broker_finding{instance="b", kind="failing", name="jobs"}', values: _x11 9x10}
      - {series: 'kontiki_broker_finding{instance="a", kind="stalled", name="brief"}', values: 9x5 stale}
      - {series: 'kontiki_broker_finding{instance="a", kind="no_consumer", name="emails"}', values: 9x20}
      - {series: 'kontiki_broker_finding{instance="a", kind="dropping", name="prices"}', values: 45x5 stale}
      - {series: 'kontiki_broker_finding{instance="a", kind="dead_letters", name="dead"}', values: 9x20}
      - {series: 'kontiki_broker_finding{instance="a", kind="group_stalled", name="billing"}', values: 9x20}
    alert_rule_test:
      - eval_time: 16m
        alertname: KontikiQueueOld
        exp_alerts:
          - exp_labels: {severity: warning, queue: jobs}
            exp_annotations:
              summary: The consumers of queue jobs hang, fail or fall behind
              runbook_page: docs/runbooks/waiting-messages.md
      - eval_time: 16m
        alertname: KontikiQueueWithoutConsumers
        exp_alerts:
          - exp_labels: {severity: info, queue: emails}
            exp_annotations:
              summary: Queue emails has messages but no longer has consumers
              runbook_page: docs/runbooks/waiting-messages.md
      - eval_time: 16m
        alertname: KontikiDeadLetters
        exp_alerts:
          - exp_labels: {severity: warning, queue: prices, kind: dropping}
            exp_annotations:
              summary: Queue prices has dropped 45 messages
              runbook_page: docs/runbooks/dead-letters.md
      - {eval_time: 40m, alertname: KontikiDeadLetters, exp_alerts: []}
      - eval_time: 16m
        alertname: KontikiConsumersBehind
        exp_alerts:
          - exp_labels: {severity: warning, group: billing}
            exp_annotations:
              summary: Group billing is behind
              runbook_page: docs/runbooks/consumers-behind.md
  - interval: 1m
    input_series:
      - {series: 'kontiki_broker_finding{instance="a", kind="group_missed", name="billing"}', values: 100x15 stale}
      - {series: 'kontiki_broker_finding{instance="b", kind="group_missed", name="billing"}', values: 100x15 stale}
      - {series: 'kontiki_broker_finding{instance="a", kind="subscription_filter", name="large"}', values: 7x15 stale}
      - {series: 'kontiki_broker_finding{instance="a", kind="full", name="jobs"}', values: 73x20}
      - {series: 'kontiki_broker_finding{instance="a", kind="full", name="brief"}', values: 1x2 stale}
    alert_rule_test:
      - eval_time: 16m
        alertname: KontikiDeadLetters
        exp_alerts:
          - exp_labels: {severity: warning, name: billing, kind: group_missed}
            exp_annotations:
              summary: '100 records of billing have not reached a reader: group_missed'
              runbook_page: docs/runbooks/dead-letters.md
          - exp_labels: {severity: warning, name: large, kind: subscription_filter}
            exp_annotations:
              summary: '7 records of large have not reached a reader: subscription_filter'
              runbook_page: docs/runbooks/dead-letters.md
      - {eval_time: 50m, alertname: KontikiDeadLetters, exp_alerts: []}
      - eval_time: 16m
        alertname: KontikiQueueOld
        exp_alerts:
          - exp_labels: {severity: warning, queue: jobs}
            exp_annotations:
              summary: The consumers of queue jobs hang, fail or fall behind
              runbook_page: docs/runbooks/waiting-messages.md
