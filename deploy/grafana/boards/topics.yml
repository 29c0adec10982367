title: Topics and subscriptions
about: Which topics are busy, and do subscriptions and consumer groups keep up? Topics are the 100 busiest.
panels:
  - title: Records written
    unit: recps
    about: The busiest topics. A sudden zero means that a producer has stopped.
    queries: {"{{topic}}": 'topk(10, sum by (topic) (rate(kontiki_topic_produced_records_total{@}[@])))'}
  - title: Bytes written
    unit: binBps
    about: The busiest topics. Times the retention, this is the disk space that each replica needs.
    queries: {"{{topic}}": 'topk(10, sum by (topic) (rate(kontiki_topic_produced_bytes_total{@}[@])))'}
    runbook: disk-space
  - title: Records in a batch
    unit: short
    about: Records that producers send together. More make writing cheaper; raise the producers' linger time if it is 1.
    queries:
      records: >-
        sum(rate(kontiki_broker_produced_records_total{@}[@])) / sum(rate(kontiki_broker_produced_batches_total{@}[@]))
  - title: Records read
    unit: recps
    about: The busiest topics. Each reader counts. A sudden zero means that a consumer has stopped.
    queries: {"{{topic}}": 'topk(10, sum by (topic) (rate(kontiki_topic_fetched_records_total{@}[@])))'}
  - title: Bytes read
    unit: binBps
    about: The busiest topics. Each reader counts. If the network is the limit, filter in subscriptions.
    queries: {"{{topic}}": 'topk(10, sum by (topic) (rate(kontiki_topic_fetched_bytes_total{@}[@])))'}
  - title: Batches removed by retention
    unit: cps
    about: Normal is a steady rate. A jump follows a shorter retention; readers that were behind miss these records.
    queries: {"{{instance}}": 'rate(kontiki_broker_retained_batches_total{@}[@])'}
  - title: Time to write
    unit: s
    about: From a produce request to its answer. Good is some milliseconds. If it rises, look at Raft and storage.
    queries:
      half of them: 'histogram_quantile(0.5, sum by (le) (rate(kontiki_broker_produce_seconds_bucket{@}[@])))'
      99 of 100: 'histogram_quantile(0.99, sum by (le) (rate(kontiki_broker_produce_seconds_bucket{@}[@])))'
    red: 0.25
    runbook: slow-writes
  - title: Time to read
    unit: s
    empty: No requests
    about: >-
      From a fetch request to its answer. It includes the wait for new records, so a quiet topic has long times. Consumers
      that read over a stream send no requests.
    queries:
      half of them: 'histogram_quantile(0.5, sum by (le) (rate(kontiki_broker_fetch_seconds_bucket{@}[@])))'
      99 of 100: 'histogram_quantile(0.99, sum by (le) (rate(kontiki_broker_fetch_seconds_bucket{@}[@])))'
  - title: Refused or failed
    unit: cps
    about: Partitions of requests that were refused or failed. Good is 0. The dashboard Clients shows the reasons.
    queries:
      write: 'sum(rate(kontiki_broker_produce_failures_total{@}[@]))'
      read: 'sum(rate(kontiki_broker_fetch_failures_total{@}[@]))'
    runbook: failing-requests
  - title: Subscriptions behind, in time
    unit: s
    about: Age of the oldest record that a durable subscription hasn't acknowledged. Good is seconds.
    queries:
      "{{subscription}}": 'topk(10, max by (subscription) (kontiki_broker_subscription_behind_seconds{@}))'
    red: 3600
    runbook: consumers-behind
  - title: Subscriptions behind, in records
    unit: short
    about: Records that a durable subscription hasn't acknowledged. Good is a number that doesn't grow.
    queries:
      "{{subscription}}": 'topk(10, sum by (subscription) (kontiki_broker_subscription_behind_records{@}))'
    runbook: consumers-behind
  - title: Open subscriptions
    unit: short
    about: Subscriptions with a connected consumer. If it falls, consumers have stopped.
    queries: {"{{instance}}": 'kontiki_broker_subscriptions_open{@}'}
  - title: Groups behind, in time
    unit: s
    about: Age of the oldest record that a consumer group hasn't committed. Good is seconds.
    queries: {"{{group}}": 'topk(10, max by (group) (kontiki_broker_group_behind_seconds{@}))'}
    red: 3600
    runbook: consumers-behind
  - title: Groups behind, in records
    unit: short
    about: Records that a consumer group hasn't committed. Good is a number that doesn't grow.
    queries: {"{{group}}": 'topk(10, max by (group) (kontiki_broker_group_behind_records{@}))'}
    runbook: consumers-behind
  - title: Changes of groups
    unit: cps
    about: Members that come and go, and new assignments. Good is 0 between deployments; if it stays up, members keep failing.
    queries: {changes: 'sum(rate(kontiki_broker_group_changes_total{@}[@]))'}
    runbook: consumers-behind
  - title: Records for subscriptions
    unit: recps
    about: What filters let through and leave out. If most is left out, a narrower pattern saves processor time.
    queries:
      delivered: 'sum(rate(kontiki_broker_subscription_delivered_total{@}[@]))'
      matching: 'sum(rate(kontiki_broker_subscription_matched_total{@}[@]))'
      left out: 'sum(rate(kontiki_broker_subscription_unmatched_total{@}[@]))'
  - title: Filters that fail
    unit: recps
    about: Records on which a filter could not be evaluated, and which therefore don't match. Good is 0. Correct the filter.
    queries: {records: 'sum(rate(kontiki_broker_subscription_filter_errors_total{@}[@]))'}
  - title: Trouble with consumers
    unit: cps
    about: Good is 0. Take-overs mean that two consumers use one subscription.
    queries:
      positions not saved: 'sum(rate(kontiki_broker_subscription_commit_failures_total{@}[@]))'
      taken over: 'sum(rate(kontiki_broker_subscription_taken_over_total{@}[@]))'
    runbook: consumers-behind
