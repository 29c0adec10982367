title: Topics and subscriptions
about: >-
  Topic throughput, lag of subscriptions and consumer groups, event stores, lookups and feeds. Select objects at the
  top; a panel shows at most 10 of them. By default, each node reports up to 100 of each kind.
selectors: [topic, group, subscription]
panels:
  - row: Selected topics
  - title: Records written
    unit: recps
    about: Records written to the busiest topics. A sudden drop to 0 indicates that a producer has stopped.
    queries: {"{{topic}}": 'topk(10, sum by (topic) (@rate(kontiki_topic_produced_records_total{@, topic=~"$topic"})))'}
  - title: Records read
    unit: recps
    about: >-
      Records read from the busiest topics, summed over all consumers. A sudden drop to 0 indicates that a
      consumer has stopped.
    queries: {"{{topic}}": 'topk(10, sum by (topic) (@rate(kontiki_topic_fetched_records_total{@, topic=~"$topic"})))'}
  - title: Bytes written
    unit: binBps
    about: >-
      Bytes written to the busiest topics. Multiply by the retention time to estimate the disk space that each
      replica needs.
    queries: {"{{topic}}": 'topk(10, sum by (topic) (@rate(kontiki_topic_produced_bytes_total{@, topic=~"$topic"})))'}
    runbook: disk-space
  - title: Bytes read
    unit: binBps
    about: >-
      Bytes read from the busiest topics, summed over all consumers. If the network is the bottleneck, use
      subscription filters.
    queries: {"{{topic}}": 'topk(10, sum by (topic) (@rate(kontiki_topic_fetched_bytes_total{@, topic=~"$topic"})))'}
  - row: Lag of the selected groups and subscriptions
  - title: Consumer group lag (records)
    unit: short
    about: Records that a consumer group has not committed. Should not keep growing.
    queries: {"{{group}}": 'topk(10, max by (group) (kontiki_broker_group_behind_records{@, group=~"$group"}))'}
    runbook: consumers-behind
  - title: Consumer group lag (time)
    unit: s
    about: Age of the oldest record that a consumer group has not committed. Should be a few seconds at most.
    queries: {"{{group}}": 'topk(10, max by (group) (kontiki_broker_group_behind_seconds{@, group=~"$group"}))'}
    red: 3600
    runbook: consumers-behind
  - title: Subscription lag (records)
    unit: short
    about: Records that a durable subscription has not acknowledged. Should not keep growing.
    queries:
      "{{subscription}}": 'topk(10, sum by (subscription) (kontiki_broker_subscription_behind_records{@, subscription=~"$subscription"}))'
    runbook: consumers-behind
  - title: Subscription lag (time)
    unit: s
    about: Age of the oldest record that a durable subscription has not acknowledged. Should be a few seconds at most.
    queries:
      "{{subscription}}": 'topk(10, max by (subscription) (kontiki_broker_subscription_behind_seconds{@, subscription=~"$subscription"}))'
    red: 3600
    runbook: consumers-behind
  - row: All topics
  - title: Produce latency
    unit: s
    about: >-
      Time from a produce request to its response, normally a few milliseconds. If it rises, see the Raft and
      storage dashboard.
    queries:
      p50: 'histogram_quantile(0.5, sum by (le) (rate(kontiki_broker_produce_seconds_bucket{@}[@])))'
      p99: 'histogram_quantile(0.99, sum by (le) (rate(kontiki_broker_produce_seconds_bucket{@}[@])))'
    red: 0.25
    runbook: slow-writes
  - title: Fetch latency
    unit: s
    empty: No requests
    about: >-
      Time from a fetch request to its response. Includes the wait for new records, so idle topics show high
      values. Streaming consumers send no fetch requests.
    queries:
      p50: 'histogram_quantile(0.5, sum by (le) (rate(kontiki_broker_fetch_seconds_bucket{@}[@])))'
      p99: 'histogram_quantile(0.99, sum by (le) (rate(kontiki_broker_fetch_seconds_bucket{@}[@])))'
  - title: Produce and fetch errors
    unit: cps
    about: >-
      Per-partition rejections and failures in produce and fetch requests. Should be 0. The Clients dashboard
      shows the reasons.
    queries:
      produce: 'sum(rate(kontiki_broker_produce_failures_total{@}[@]))'
      fetch: 'sum(rate(kontiki_broker_fetch_failures_total{@}[@]))'
    runbook: failing-requests
  - title: Records per batch
    unit: short
    about: >-
      Average number of records per produced batch. Larger batches are cheaper to write. If the average is 1,
      raise the producers' linger time.
    queries:
      records: >-
        sum(rate(kontiki_broker_produced_records_total{@}[@])) / sum(rate(kontiki_broker_produced_batches_total{@}[@]))
  - title: Batches removed by retention
    unit: cps
    about: >-
      Record batches deleted by retention, normally at a steady rate. Reducing the retention causes a spike,
      and lagging consumers miss the deleted records.
    queries: {"{{instance}}": 'rate(kontiki_broker_retained_batches_total{@}[@])'}
  - title: Log compaction
    unit: cps
    about: >-
      Finished and failed compaction sweeps, and the records that they removed. If sweeps keep failing,
      compacted topics grow; see the leader's log.
    queries:
      sweeps: 'sum(rate(kontiki_broker_compaction_sweeps_total{@}[@]))'
      failures: 'sum(rate(kontiki_broker_compaction_failures_total{@}[@]))'
      records removed: 'sum(rate(kontiki_broker_compacted_records_total{@}[@]))'
    runbook: disk-space
  - row: All groups and subscriptions
  - title: Consumer group changes
    unit: cps
    about: >-
      Member joins, member departures and new partition assignments. Should be 0 between deployments. A
      sustained rate indicates that members keep failing.
    queries: {changes: 'sum(rate(kontiki_broker_group_changes_total{@}[@]))'}
    runbook: consumers-behind
  - title: Open subscriptions
    unit: short
    about: Subscriptions with a connected consumer. A drop indicates that consumers have stopped.
    queries: {"{{instance}}": 'kontiki_broker_subscriptions_open{@}'}
  - title: Subscription records
    unit: recps
    about: >-
      Records that subscriptions delivered, matched or filtered out. If most records are filtered out, a
      narrower topic pattern saves CPU.
    queries:
      delivered: 'sum(rate(kontiki_broker_subscription_delivered_total{@}[@]))'
      matched: 'sum(rate(kontiki_broker_subscription_matched_total{@}[@]))'
      filtered out: 'sum(rate(kontiki_broker_subscription_unmatched_total{@}[@]))'
  - title: Subscription errors
    unit: cps
    about: >-
      Failed position commits and consumer takeovers. Should be 0. Takeovers indicate that two consumers are
      using the same subscription.
    queries:
      commit failures: 'sum(rate(kontiki_broker_subscription_commit_failures_total{@}[@]))'
      takeovers: 'sum(rate(kontiki_broker_subscription_taken_over_total{@}[@]))'
    runbook: consumers-behind
  - title: Filter errors
    unit: recps
    about: >-
      Records on which a filter could not be evaluated; they are treated as not matching. Should be 0;
      otherwise fix the filter.
    queries: {records: 'sum(rate(kontiki_broker_subscription_filter_errors_total{@}[@]))'}
  - row: Event stores, feeds and lookups
  - title: Events
    unit: cps
    about: >-
      Events appended to event stores, read from them, and removed after a deletion or truncation. If appends
      continue while reads drop to 0, subscribers and projectors have stopped.
    queries:
      appended: 'sum(rate(kontiki_broker_events_appended_total{@}[@]))'
      read: 'sum(rate(kontiki_broker_events_read_total{@}[@]))'
      removed: 'sum(rate(kontiki_broker_events_removed_total{@}[@]))'
    runbook: consumers-behind
  - title: Event conflicts and duplicates
    unit: cps
    about: >-
      Appends that were refused because of a condition, or were already stored. Some are normal. Many conflicts
      indicate that writers compete for one stream or tag.
    queries:
      conflicts: 'sum(rate(kontiki_broker_event_conflicts_total{@}[@]))'
      duplicates: 'sum(rate(kontiki_broker_event_duplicates_total{@}[@]))'
  - title: Paused feeds
    unit: short
    about: >-
      Partitions in which a feed is paused, for example because its queue is full. Should be 0.
      `kontiki subscription describe` shows the reason.
    queries: {partitions: 'sum(kontiki_broker_feeds_paused{@})'}
    red: 1
    runbook: consumers-behind
  - title: Feed records
    unit: recps
    about: >-
      Records that feeds copied to queues, or omitted because they had returned to their source topic. If records
      are omitted, check the dead-letter routes.
    queries:
      copied: 'sum(rate(kontiki_broker_feed_copied_total{@}[@]))'
      omitted: 'sum(rate(kontiki_broker_feed_loops_total{@}[@]))'
  - title: Lookups
    unit: cps
    about: >-
      Keys that Get and List looked up, reads that waited for the index, and failed index updates. If failures
      continue, see the leader's log.
    queries:
      keys: 'sum(rate(kontiki_broker_lookup_keys_total{@}[@]))'
      waits: 'sum(rate(kontiki_broker_lookup_waits_total{@}[@]))'
      index failures: 'sum(rate(kontiki_broker_lookup_index_failures_total{@}[@]))'
  - title: Lookup index lag
    unit: short
    about: >-
      Offsets that the index of keys has not reached. Should be close to 0, except just after lookups are enabled
      on a large topic. Reads wait for the index.
    queries: {"{{instance}}": 'kontiki_broker_lookup_index_lag{@}'}
