title: Queues
about: >-
  Queue backlog, consumers and failed messages. Select queues at the top; a panel shows at most 10 of them. By default,
  each node reports up to 100 queues.
selectors: [queue]
panels:
  - row: Backlog of the selected queues
  - title: Queue depth
    unit: short
    about: Messages in the selected queues, by state. If the number keeps growing, add consumers.
    queries:
      available: 'sum(kontiki_broker_queue_available{@, queue=~"$queue"})'
      leased: 'sum(kontiki_broker_queue_leased{@, queue=~"$queue"})'
      scheduled: 'sum(kontiki_broker_queue_scheduled{@, queue=~"$queue"})'
      moving: 'sum(kontiki_broker_queue_moving{@, queue=~"$queue"})'
      held: 'sum(kontiki_broker_queue_held{@, queue=~"$queue"})'
    runbook: waiting-messages
  - title: Oldest message age
    unit: s
    about: >-
      Age of the oldest message in each queue. Should be within the delay that your application tolerates. Old
      messages are normal in dead-letter queues.
    queries: {"{{queue}}": 'topk(10, max by (queue) (kontiki_broker_queue_oldest_seconds{@, queue=~"$queue"}))'}
    red: 3600
    runbook: waiting-messages
  - title: Consumers
    unit: short
    about: >-
      Consumers per queue. Every queue except dead-letter queues should have at least one. If the number drops
      to 0, restart the consumers.
    queries: {"{{queue}}": 'max by (queue) (kontiki_broker_queue_consumers{@, queue=~"$queue"})'}
    runbook: waiting-messages
  - title: Available messages
    unit: short
    about: Messages that consumers can receive. If the number keeps growing, add consumers.
    queries: {"{{queue}}": 'topk(10, max by (queue) (kontiki_broker_queue_available{@, queue=~"$queue"}))'}
    runbook: waiting-messages
  - title: Leased messages
    unit: short
    about: >-
      Messages that consumers have received but not yet acknowledged, released or rejected. If the number
      stays high, consumers are slow or stuck.
    queries: {"{{queue}}": 'topk(10, max by (queue) (kontiki_broker_queue_leased{@, queue=~"$queue"}))'}
    runbook: waiting-messages
  - title: Scheduled messages
    unit: short
    about: >-
      Messages that become available later, because of a delivery delay or a retry backoff. Compare with the
      Failed messages panel.
    queries: {"{{queue}}": 'topk(10, max by (queue) (kontiki_broker_queue_scheduled{@, queue=~"$queue"}))'}
  - row: Throughput of the selected queues
  - title: Sent by queue
    unit: mps
    about: >-
      Messages stored in each queue, excluding duplicates. Compare with the Processed by queue panel.
    queries:
      "{{queue}}": 'topk(10, @rate(kontiki_broker_queue_messages_sent_total{@, queue=~"$queue"}))'
  - title: Processed by queue
    unit: mps
    about: >-
      Messages acknowledged in each queue. Should match the rate at which they are sent.
    queries:
      "{{queue}}": 'topk(10, @rate(kontiki_broker_queue_messages_processed_total{@, queue=~"$queue"}))'
    runbook: waiting-messages
  - title: Average processing time
    unit: s
    about: >-
      Time from the last delivery of a message to its acknowledgment. Should be well below the lease duration;
      otherwise raise lease_ms.
    queries:
      "{{queue}}": 'topk(10, @rate(kontiki_broker_queue_processing_seconds_total{@, queue=~"$queue"}) / (@rate(kontiki_broker_queue_processing_timed_total{@, queue=~"$queue"}) > 0))'
    runbook: waiting-messages
  - row: Failures of the selected queues
  - title: Dead-lettered messages
    unit: mps
    empty: None
    about: Messages moved to dead-letter queues, by source queue. Should be 0.
    queries: {"{{queue}}": 'topk(10, sum by (queue) (@rate(kontiki_broker_queue_dead_letters_total{@, queue=~"$queue"})) > 0)'}
    runbook: dead-letters
  - title: Failed by queue
    unit: mps
    about: >-
      Deliveries that were rejected or released as failed, or whose lease expired. Should be close to 0.
      `kontiki where ID` shows why a message failed.
    queries:
      "{{queue}}": 'topk(10, @rate(kontiki_broker_queue_messages_failed_total{@, queue=~"$queue"}))'
    runbook: dead-letters
  - title: Dropped messages
    unit: mps
    about: >-
      Messages that a queue removed without processing or dead-lettering them: expired, rejected, or over a
      limit. Should be 0.
    queries:
      "{{queue}}": 'topk(10, @rate(kontiki_broker_queue_messages_dropped_total{@, queue=~"$queue"}))'
    runbook: dead-letters
  - title: Success rate
    unit: percentunit
    about: >-
      Processed messages divided by sent messages since each queue was created, lowest first. Should be close
      to 100%, except in dead-letter queues. Waiting messages lower it.
    queries:
      "{{queue}}": 'bottomk(10, max by (queue) (kontiki_broker_queue_success_ratio{@, queue=~"$queue"}) and max by (queue) (kontiki_broker_queue_messages_sent_total{@, queue=~"$queue"}) > 0)'
    runbook: waiting-messages
  - title: Open circuit breakers
    unit: none
    empty: None
    about: >-
      Queues whose delivery is paused or limited because too many messages fail (2: open, 3: half-open).
      Should be empty.
    queries: {"{{queue}}": 'max by (queue) (kontiki_broker_queue_breaker{@, queue=~"$queue"}) > 1'}
    runbook: waiting-messages
  - row: Traffic of all queues
  - title: Sent, delivered, acknowledged
    unit: mps
    about: >-
      Message rates of all queues. The three rates should match. More deliveries than acknowledgments indicate
      redeliveries.
    queries:
      sent: 'sum(rate(kontiki_broker_queue_sent_total{@}[@]))'
      delivered: 'sum(rate(kontiki_broker_queue_delivered_total{@}[@]))'
      acknowledged: 'sum(rate(kontiki_broker_queue_acknowledged_total{@}[@]))'
  - title: Send latency
    unit: s
    empty: No sends
    about: Time until a quorum has stored a send or publish, normally a few milliseconds.
    queries:
      p50: 'histogram_quantile(0.5, sum by (le) (rate(kontiki_broker_queue_send_seconds_bucket{@}[@])))'
      p99: 'histogram_quantile(0.99, sum by (le) (rate(kontiki_broker_queue_send_seconds_bucket{@}[@])))'
    red: 0.25
    runbook: slow-writes
  - title: Published to exchanges
    unit: mps
    about: >-
      Messages published to exchanges. None should be unroutable or rejected by a queue; otherwise check the
      bindings and queue limits.
    queries:
      published: 'sum(rate(kontiki_broker_published_messages_total{@}[@]))'
      unroutable: 'sum(rate(kontiki_broker_unroutable_messages_total{@}[@]))'
      rejected by a queue: 'sum(rate(kontiki_broker_publish_failures_total{@}[@]))'
  - title: Duplicates
    unit: mps
    about: Messages that were sent more than once and stored only once. Some duplicates are normal after failures.
    queries: {messages: 'sum(rate(kontiki_broker_queue_duplicates_total{@}[@]))'}
  - title: Queues without metrics
    unit: short
    about: >-
      Queues that the selector and the panels by queue leave out. If yours is missing, raise
      broker.queues.gauges_max.
    queries: {queues: 'sum(kontiki_broker_queues_omitted{@})'}
  - row: Failures of all queues
  - title: Failed messages
    unit: mps
    about: >-
      Messages that consumers reported as failed, rejected or released. Should be close to 0. Check the
      consumer logs for the cause.
    queries:
      failed: 'sum(rate(kontiki_broker_queue_failed_total{@}[@]))'
      rejected: 'sum(rate(kontiki_broker_queue_rejected_total{@}[@]))'
      released: 'sum(rate(kontiki_broker_queue_released_total{@}[@]))'
    runbook: dead-letters
  - title: Leases
    unit: cps
    about: >-
      Leases that expired, were settled after expiry, or were extended. Only extensions are normal. Expired
      leases indicate that consumers crash or need more time; raise lease_ms.
    queries:
      expired: 'sum(rate(kontiki_broker_queue_leases_ended_total{@}[@]))'
      settled after expiry: 'sum(rate(kontiki_broker_queue_settled_late_total{@}[@]))'
      extended: 'sum(rate(kontiki_broker_queue_extended_total{@}[@]))'
  - title: Discards by reason
    unit: mps
    about: >-
      Messages that queues dropped or refused, and records that readers missed because of retention or a
      failing filter. Should be 0. `kontiki diagnose` names the objects.
    queries:
      "dropped: {{reason}}": 'sum by (reason) (@rate(kontiki_broker_queue_discards_total{@}))'
      "{{reason}}": 'sum by (reason) (rate(kontiki_broker_discards_total{@}[@]))'
    runbook: dead-letters
  - title: Dropped dead letters
    unit: mps
    about: >-
      Dead-lettered messages that were lost because they were unroutable or in a cycle. Should be 0. Fix the
      dead-letter exchange or the cycle of dead-letter queues.
    queries:
      unroutable: 'sum(rate(kontiki_broker_unroutable_dead_letters_total{@}[@]))'
      dead-letter cycle: 'sum(rate(kontiki_broker_queue_went_round_total{@}[@]))'
    runbook: dead-letters
  - title: Redrives
    unit: mps
    about: >-
      Messages that an operator moved with a redrive. A message returns to its source queue if the target
      queue is full or deleted.
    queries:
      moved: 'sum(rate(kontiki_broker_queue_redriven_total{@}[@]))'
      returned: 'sum(rate(kontiki_broker_queue_came_back_total{@}[@]))'
    runbook: dead-letters
  - title: Filter errors
    unit: mps
    about: >-
      Messages on which a filter could not be evaluated; they are treated as not matching. Should be 0;
      otherwise fix the filter.
    queries:
      bindings: 'sum(rate(kontiki_broker_binding_filter_errors_total{@}[@]))'
      redrives: 'sum(rate(kontiki_broker_queue_filter_errors_total{@}[@]))'
